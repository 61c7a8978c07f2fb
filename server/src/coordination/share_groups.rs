//! The calls from the coordinator of a share group to the share coordinators.

use std::rc::Rc;

use corelane_core::group::{GroupCoordinator, GroupProgress, StateChange, StateJob};
use corelane_core::limits::{COORDINATOR_CHECK_INTERVAL_MS, SHARE_PROGRESS_GROUPS_AT_ONCE_MAX, SHARE_PROGRESS_MS_MAX};
use corelane_core::protocol::KafkaString;

use super::{Coordination, Coordinator, Stage};
use crate::shard::ShardSys;
use crate::task_sync::{Either, all_of, first_of};

impl<S: ShardSys> Coordinator<S, GroupCoordinator> {
    /// Runs a job, and reports its results to the machine.
    pub(super) async fn change_share_state(self: Rc<Self>, StateJob { group_id, change }: StateJob) {
        let Some(client) = self.coordination.upgrade().map(|it| Rc::clone(&it.share_state)) else { return };
        let changed = async {
            match change {
                StateChange::Initialize(partitions) => ("initialized", client.initialize(&group_id, partitions).await),
                StateChange::Delete(partitions) => ("deleted", client.delete(&group_id, partitions).await),
            }
        };
        // No epoch fences a deletion, so a former coordinator must stop repeating it.
        let resigned = async {
            while matches!(*self.stage.borrow(), Stage::Serving(_)) {
                self.sys.sleep_until(self.sys.now().plus_ms(COORDINATOR_CHECK_INTERVAL_MS)).await;
            }
        };
        let Either::Second((action, results)) = first_of(resigned, changed).await else { return };
        if let Some(error) = results.iter().find_map(|result| result.as_ref().err()) {
            tracing::warn!(group = ?group_id.as_str(), %error, "the state of a share group was not {action}");
        }
        self.advance(|machine, now| machine.on_share_state(now, &group_id, results));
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
                sys.yield_now().await;
            }
        };
        first_of(added, sys.sleep_until(sys.now().plus_ms(SHARE_PROGRESS_MS_MAX))).await;
    }

    async fn add_start_offsets(&self, group: &mut GroupProgress) {
        let summaries = self.share_state.summaries(&group.group, group.share_partitions.clone()).await;
        let catalog = self.shard.catalog();
        for (partition, summary) in group.share_partitions.iter().zip(summaries) {
            if let (Some(topic), Ok(summary)) = (catalog.image.topic_by_id(partition.topic), summary)
                && summary.start.0 >= 0
            {
                group.committed.push((KafkaString::copied(&topic.name), partition.index, summary.start));
                group.completed.insert(*partition, summary.delivery_complete_count.max(0));
            }
        }
    }
}
