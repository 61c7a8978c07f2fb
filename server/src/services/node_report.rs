//! Collects the report in which this node describes itself.

use std::sync::PoisonError;

use corelane_control::controller::metadata_percent;
use corelane_control::health::{Blocked, Certificate, Disk, NodeReport, Operations, Usage};
use corelane_core::config::queues;
use corelane_core::limits::{PRODUCER_ENTRY_BYTES, percent};

use super::{Services, remote_report};
use crate::settings::program_version;
use crate::shard::calls::{MeasureUsage, RecentRates};
use crate::shard::partitions::OpenFailure;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::sys::DiskSpace;
use crate::task_sync::all_of;
use crate::tls;

/// Nanoseconds of work in a second that make one percent.
const PERCENT_NS: u64 = 10_000_000;

/// Asks every disk and every shard.
pub(crate) async fn collect<S: ShardSys>(shard: &Shard<S>) -> NodeReport {
    let spaces = all_of(shard.directories().all().iter().map(|directory| directory.space(&shard.sys)).collect()).await;
    let rates = all_of(shard.all_shards().map(|to| shard.call(to, RecentRates)).collect()).await;
    let usages = all_of(shard.all_shards().map(|to| shard.call(to, MeasureUsage)).collect()).await;
    let (work_ns, busiest_shard) = rates.iter().map(|it| it.work_ns).zip(0..).max().unwrap_or_default();
    NodeReport {
        bytes_in_per_second: rates.iter().map(|it| it.bytes_in).sum(),
        bytes_out_per_second: rates.iter().map(|it| it.bytes_out).sum(),
        busiest_shard,
        busiest_shard_percent: (work_ns / PERCENT_NS).min(100),
        usage: usages.iter().fold(Usage::default(), |sum, it| sum.with(it)),
        clock_ms: Some(shard.sys.wall().0),
        ..without_rates(shard, &spaces)
    }
}

/// `spaces` are those of the data directories, in their order.
pub(crate) fn without_rates<S: ShardSys>(shard: &Shard<S>, spaces: &[Option<DiskSpace>]) -> NodeReport {
    let catalog = shard.catalog();
    let disks = shard.directories().all().iter().zip(spaces).map(|(directory, space)| Disk {
        path: directory.path.display().to_string(),
        total_bytes: space.and_then(DiskSpace::known).map(|space| space.total_bytes),
        usable_bytes: space.and_then(DiskSpace::known).map(|space| space.usable_bytes),
        floor_bytes: directory.floor_bytes(),
        is_below_floor: directory.is_below_floor(),
        is_failing: space.is_none() || directory.is_failing(),
        is_cordoned: directory.is_cordoned(),
    });
    let certificates = tls::expiries().into_iter().map(|expiry| Certificate {
        name: expiry.name,
        expires_seconds: expiry.certificate_seconds,
        authority_expires_seconds: expiry.authority_seconds,
        is_renewal_refused: expiry.is_renewal_refused,
    });
    let progress = shard.node().control.plan_progress.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let mut operations = Operations { progress, ..Operations::of(&catalog.image) };
    operations.old_keys.take_if(|_| !catalog.broker.has_cluster_keys());
    NodeReport {
        node_id: catalog.broker.node_id,
        version: program_version().to_owned(),
        disks: disks.collect(),
        certificates: certificates.collect(),
        operations,
        ignoring_queue_settings: queues::ignored(&catalog.image, catalog.broker.node_id).unwrap_or_default().0,
        ..NodeReport::default()
    }
}

/// The partitions of one shard that this node should serve, and does not. Faults of a disk have their own findings.
async fn blocked<S: ShardSys>(services: &Services<S>) -> Blocked {
    let shard = &services.shard;
    let catalog = shard.catalog();
    let topic_if_led = |key: PartitionKey| {
        let topic = catalog.image.topic_by_id(key.topic)?;
        (topic.partition(key.index)?.leader == Some(catalog.broker.node_id)).then_some(&*topic.name)
    };
    let mut blocked = Blocked { full_windows: services.shares.stuck_windows().await, ..Blocked::default() };
    for (_, log) in &shard.partitions.all() {
        if (log.is_refused() || !log.has_min_isr())
            && let Some(topic) = topic_if_led(log.key)
        {
            let affected = if log.is_refused() { &mut blocked.offline_logs } else { &mut blocked.below_min_isr };
            affected.add(topic);
        }
        shard.sys.pace_small_step().await;
    }
    for (key, log) in shard.partitions.unopened().into_iter().zip(shard.partitions.open_failures()) {
        if let Some(topic) = topic_if_led(key).filter(|_| log.cause != OpenFailure::Device) {
            blocked.offline_logs.add(topic);
        }
        shard.sys.pace_small_step().await;
    }
    blocked
}

/// The usage of one shard, which serves that many connections.
pub(crate) async fn usage<S: ShardSys>(services: &Services<S>, connections: usize) -> Usage {
    let Services { shard, coordination, .. } = services;
    let catalog = shard.catalog();
    let machine = shard.settings.machine;
    let mut producers = Vec::new();
    for (_, log) in &shard.partitions.all() {
        producers.push(log.machine().producers().len());
        shard.sys.pace_small_step().await;
    }
    let total = &services.shard.node().storage.producer_total;
    let producers_max = total.limit(catalog.broker.broker_producers_max());
    Usage {
        blocked: Box::pin(blocked(services)).await,
        remote: Box::pin(remote_report::collect(shard)).await,
        groups_percent: coordination.groups.all().iter().map(|it| it.used_percent()).fold(0, u64::max),
        transactions_percent: coordination.transactions.all().iter().map(|it| it.used_percent()).fold(0, u64::max),
        producers_percent: percent(total.producers(), producers_max),
        connections_percent: percent(connections, catalog.broker.shard_connections_max()),
        metadata_percent: metadata_percent(&catalog.image, &catalog.broker),
        descriptors: (producers.len() + connections) as u64,
        descriptors_max: machine.descriptors.map(|limit| limit as u64),
        producer_bytes: (producers.iter().sum::<usize>() * PRODUCER_ENTRY_BYTES) as u64,
        producer_warning_bytes: Some((machine.producers() * PRODUCER_ENTRY_BYTES) as u64),
    }
}
