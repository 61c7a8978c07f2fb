//! Takes from a silent broker only what a pause of it cannot harm. The rest waits for its session, as in Kafka.
//!
//! | the broker keeps | because |
//! | --- | --- |
//! | the lead of a partition with [recent writes](corelane_core::failover::write_reports) that wait for no follower | no other replica may have them |
//! | its place in an ISR of two, with `min.insync.replicas=1` | `acks=all` would go on with one copy |
//!
//! A broker that keeps anything stays unfenced. Kafka has no fenced leaders, and any other controller may be the one
//! that ends the session.

use std::collections::BTreeSet;

use corelane_core::base::{NodeId, PartitionIndex};
use corelane_core::metadata::{MetadataRecord, Partition, Topic};
use corelane_core::replication::PartitionKey;

use super::changes::{Cause, Changes};
use super::partition_change::LEADER_UNCHANGED;
use super::requests::Context;

/// The records that move what the broker does not keep; `None` if it keeps nothing. Without a report of its writes, it
/// keeps every lead that another replica could take.
pub(super) fn move_partly(
    context: &Context<'_>,
    id: NodeId,
    written: Option<&BTreeSet<PartitionKey>>,
) -> Option<Vec<MetadataRecord>> {
    let mut changes = Changes::new(context);
    let keeps_lead = |topic: &Topic, index: PartitionIndex, partition: &Partition| {
        partition.leader == Some(id) && written.is_none_or(|it| it.contains(&PartitionKey { topic: topic.id, index }))
    };
    let is_second_copy =
        |changes: &Changes<'_>, topic, partition: &Partition| partition.isr.len() == 2 && changes.min_isr(topic) <= 1;
    let shared = || {
        let all = context.image.topics().flat_map(|topic| topic.partitions().map(move |it| (&**topic, it.0, it.1)));
        all.filter(|(_, _, it)| it.isr.contains(&id) && it.isr.len() + it.eligible_leader_replicas.len() > 1)
    };
    if !shared().any(|(topic, index, it)| keeps_lead(topic, index, it) || is_second_copy(&changes, topic, it)) {
        return None;
    }
    for (topic, index, partition) in shared().filter(|(topic, index, it)| !keeps_lead(topic, *index, it)) {
        let leaves = |changes: &Changes<'_>| {
            let mut change = changes.begin(topic, index, partition);
            change.cause = Some(Cause::Leaves(id));
            if !is_second_copy(changes, topic, partition) {
                change.isr.retain(|member| *member != id);
            }
            change
        };
        // The broker stays where nobody can follow it, because only an unfencing would elect it again.
        let record = leaves(&changes).into_record(context.image);
        if record.is_some_and(|it| it.leader == LEADER_UNCHANGED || it.leader.0 >= 0) {
            changes.finish(leaves(&changes));
        }
    }
    Some(changes.into_records())
}
