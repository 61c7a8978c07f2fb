//! The calls from the coordinator of a share group to the share coordinators.

use std::collections::BTreeMap;
use std::rc::Rc;

use corelane_coordinators::group::{GroupCoordinator, GroupProgress, StateChange, StateJob};
use corelane_coordinators::share::state::refusal;
use corelane_core::limits::{
    COORDINATOR_CHECK_INTERVAL_MS, COORDINATOR_TIMEOUT_MS, SHARE_PROGRESS_GROUPS_AT_ONCE_MAX, SHARE_PROGRESS_MS_MAX,
};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::{Coordination, Coordinator};
use crate::inter_node::retries::Retries;
use crate::logging::Printable;
use crate::shard::ShardSys;
use crate::task_sync::{Either, all_of, first_of};

impl<S: ShardSys> Coordinator<S, GroupCoordinator> {
    /// Runs a job, and reports its results to the machine.
    pub(super) async fn change_share_state(self: Rc<Self>, StateJob { group_id, change }: StateJob) {
        let Some(client) = self.coordination.upgrade().map(|it| Rc::clone(&it.share_state)) else { return };
        let action = if matches!(change, StateChange::Initialize(_)) { "initialized" } else { "deleted" };
        let changed = async {
            // Order: after a power loss, the group must still know its state epoch, and which state it has deleted.
            if !self.log.sync_if_alone().await {
                return vec![Err(refusal(ErrorCode::COORDINATOR_NOT_AVAILABLE)); change.partitions().len()];
            }
            match change {
                StateChange::Initialize(partitions) => client.initialize(&group_id, partitions).await,
                StateChange::Delete(partitions) => client.delete(&group_id, partitions).await,
            }
        };
        // No epoch fences a deletion, so a former coordinator must stop repeating it.
        let resigned = async {
            while self.is_serving() {
                self.sys.sleep_until(self.sys.now().plus_ms(COORDINATOR_CHECK_INTERVAL_MS)).await;
            }
        };
        let Either::Second(results) = first_of(resigned, changed).await else { return };
        if let Some(error) = results.iter().find_map(|result| result.as_ref().err()) {
            tracing::warn!(group = %Printable::name(&group_id), %error, "the state of a share group was not {action}");
        }
        let partition_count = results.len();
        self.advance_by_cost(
            move |_| partition_count,
            move |machine, now, _| machine.on_share_state(now, &group_id, results),
        );
        self.caught_up().await;
        // A group that loses the record of the results initializes its partitions again, which erases their progress.
        let deadline = self.sys.now().plus_ms(COORDINATOR_TIMEOUT_MS);
        first_of(self.log.local.appends_drained(), self.sys.sleep_until(deadline)).await;
        self.log.sync_if_alone().await;
    }
}

impl<S: ShardSys> Coordination<S> {
    /// Adds the start offsets of the share groups among `groups`. A group whose share coordinators are late gets none.
    pub(crate) async fn add_share_progress(&self, groups: &mut [GroupProgress]) {
        let sys = &self.shard.sys;
        let mut groups: Vec<_> = groups.iter_mut().filter(|group| !group.share_partitions.is_empty()).collect();
        let added = async {
            for some in groups.chunks_mut(SHARE_PROGRESS_GROUPS_AT_ONCE_MAX) {
                all_of(some.iter_mut().map(|group| self.add_start_offsets(group)).collect()).await;
                sys.pace().await;
            }
        };
        first_of(added, sys.sleep_until(sys.now().plus_ms(SHARE_PROGRESS_MS_MAX))).await;
    }

    async fn add_start_offsets(&self, group: &mut GroupProgress) {
        // Retries for one absent coordinator would use up the time of all groups.
        let once = Retries::within(&self.shard.sys, 0);
        let summaries = self.share_state.summaries(&group.group, group.share_partitions.clone(), once).await;
        let catalog = self.shard.catalog();
        let mut starts = BTreeMap::<&str, Vec<_>>::new();
        for (partition, summary) in group.share_partitions.iter().zip(summaries) {
            if let (Some(topic), Ok(summary)) = (catalog.image.topic_by_id(partition.topic), summary) {
                if summary.start.0 >= 0 {
                    starts.entry(&topic.name).or_default().push((partition.index, summary.start));
                }
                // The metrics count a partition without this entry as left out.
                group.completed.insert(*partition, summary.delivery_complete_count.max(0));
            }
        }
        group.committed.extend(starts.into_iter().map(|(topic, starts)| (KafkaString::copied(topic), starts)));
    }
}
