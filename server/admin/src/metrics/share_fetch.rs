//! The delivery of records to share groups: sessions, acknowledgements and locks.

use corelane_server::counters::share::ShareReport;
use corelane_server::metrics::report::ShardReport;

use super::names as n;
use super::page::Page;

/// In the order of their numbers. Kafka does not count gaps.
const ACKNOWLEDGE_TYPES: [&str; 5] = ["Gap", "Accept", "Release", "Reject", "Renew"];

pub(super) fn write(page: &mut Page, shards: &[ShardReport]) {
    let sum = |count: &dyn Fn(&ShareReport) -> u64| shards.iter().map(|shard| count(&shard.share)).sum::<u64>();
    let mut acknowledged = page.metric(&n::SHARE_ACKNOWLEDGEMENTS);
    for (number, name) in ACKNOWLEDGE_TYPES.iter().enumerate() {
        acknowledged.add(&[("ackType", name)], sum(&|share| share.counts.acknowledged[number]));
    }
    page.single(&n::SHARE_SESSIONS, sum(&|share| share.sessions as u64));
    page.single(&n::SHARE_SESSION_PARTITIONS, sum(&|share| share.session_partitions as u64));
    page.single(&n::SHARE_PARTITIONS, sum(&|share| share.partitions as u64));
    page.single(&n::SHARE_RANGES, shards.iter().map(|shard| shard.share.ranges).max().unwrap_or(0));
    page.single(&n::SHARE_LOCK_TIMEOUTS, sum(&|share| share.counts.lock_timeouts));
    page.single(&n::SHARE_STATE_WRITES, sum(&|share| share.counts.state_writes));
    page.single(&n::SHARE_FAILED_STATE_WRITES, sum(&|share| share.counts.failed_state_writes));
}
