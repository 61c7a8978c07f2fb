//! The state of tiered storage on one shard, for the health report. It makes no call to the store.

use corelane_control::health::{Outage, Remote};
use corelane_core::config::TopicConfig;
use corelane_core::limits::REMOTE_COPY_WARNING_MS;
use corelane_core::remote::METADATA_TOPIC;

use crate::catalog::Catalog;
use crate::counters::remote::{Failing, Failures};
use crate::shard::{Shard, ShardSys};

/// `None` if tiered storage is off.
pub(super) async fn collect<S: ShardSys>(shard: &Shard<S>) -> Option<Remote> {
    let counters = &shard.storage.remote_tier.as_ref()?.counters;
    let catalog = shard.catalog();
    let now = shard.sys.now();
    let outage = |it: &Failing| Outage::new(now.since_ns(it.since) / 1_000_000, &it.cause);
    let of_store = |failures: &Failures| failures.longest(now).map(|(ms, cause)| Outage::new(ms, &cause));
    let mut remote = Remote {
        reads: of_store(&counters.reads),
        writes: of_store(&counters.writes),
        deletions: of_store(&counters.deletions),
        foreign: counters.foreign.borrow().as_ref().map(outage),
        metadata: counters.metadata_failing.borrow().as_ref().map(outage),
        is_metadata_expiring: is_metadata_expiring(&catalog),
        listed_segments: counters.listed_segments.get() as u64,
        ..Remote::default()
    };
    for (key, state) in &*counters.partitions.borrow() {
        let is_behind = state.copy_due_since.is_some_and(|since| now >= since.plus_ms(REMOTE_COPY_WARNING_MS));
        let is_affected = is_behind || state.missing.is_some() || state.diverged_segments > 0;
        let Some(topic) = is_affected.then(|| catalog.image.topic_by_id(key.topic)).flatten() else { continue };
        if let Some(object) = &state.missing {
            remote.add_missing(&topic.name, object);
        }
        if is_behind {
            remote.behind.add(&topic.name);
        }
        if state.diverged_segments > 0 {
            remote.diverged.add(&topic.name);
        }
    }
    for (key, log) in &shard.partitions.all() {
        let is_short = log.machine().lacks_records();
        if is_short && let Some(topic) = catalog.image.topic_by_id(key.topic) {
            remote.short.add(&topic.name);
        }
        shard.sys.pace_small_step().await;
    }
    Some(remote)
}

/// Whether the shard cannot read the store, or the list of remote segments.
pub(crate) fn are_reads_failing<S: ShardSys>(shard: &Shard<S>) -> bool {
    let counters = &shard.counters.remote;
    counters.reads.do_all_fail(shard.sys.now())
        || counters.foreign.borrow().is_some()
        || counters.metadata_failing.borrow().is_some()
}

/// The reason why the store has not passed its check since the start. Call it on shard 0.
pub(crate) fn first_failure<S: ShardSys>(shard: &Shard<S>) -> Option<String> {
    let has_list = shard.catalog().topic_by_name(METADATA_TOPIC).is_some();
    let outcome = shard.storage.remote_tier.as_ref()?.counters.first_check.borrow().clone();
    match outcome {
        Some(Ok(is_known)) if is_known || !has_list => None,
        Some(Err(cause)) => Some(Outage::new(0, &cause).cause),
        _ => Some("it has not answered yet".to_owned()),
    }
}

/// This broker ignores these settings, but Kafka and d5c024a7 do not. Kafka creates the topic without
/// `retention.bytes`, so a broker's default can apply.
fn is_metadata_expiring(catalog: &Catalog) -> bool {
    let Some(topic) = catalog.topic_by_name(METADATA_TOPIC) else { return false };
    let config = TopicConfig::resolve(&catalog.broker, &topic.settings.overrides);
    config.cleanup_compact || (config.cleanup_delete && (config.retention_bytes >= 0 || config.retention_ms >= 0))
}
