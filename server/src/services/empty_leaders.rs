//! Restores the remote history of a tiered partition whose new leader has an empty log.
//!
//! The election and the publication of its result do not wait for this. The metadata topic may need them first.
//!
//! | step | on this disk | clients and followers | after a crash here |
//! | --- | --- | --- | --- |
//! | the metadata topic is read, and the newest segment's state is downloaded | an empty log | get NOT_LEADER_OR_FOLLOWER | the next empty leader does the same |
//! | that state is installed | an empty log, or the new state | the same | the same, or the next step follows |
//! | the transactions that it leaves open [get their markers](super::lost_markers) | the new state | are served, except for those producers | the next leader writes them |

use std::rc::Rc;

use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::limits::{REMOTE_RESTORE_BACKOFF_MS_MAX, REMOTE_RESTORE_BACKOFF_MS_MIN, REMOTE_RESTORE_WARNING_MS};
use corelane_core::partition::Leadership;

use super::Services;
use crate::shard::ShardSys;
use crate::storage::{PartitionLog, State, tiered};
use crate::sys::Class;

/// The recovery state of a leader that was elected in sync (KIP-704).
const RECOVERED: i8 = 0;

impl<S: ShardSys> Services<S> {
    /// Whether the log of a leader serves. If not, it gets its role again once it does.
    pub(super) fn may_serve(self: &Rc<Self>, log: &Rc<PartitionLog<S>>) -> bool {
        if log.remote.is_none() {
            return true;
        }
        if let Some(epoch) = log.begin_seeking_history() {
            if self.may_lack_history(log, epoch) {
                let restore = Box::pin(Rc::clone(self).restore_history(Rc::clone(log), epoch));
                self.shard.sys.spawn_as(Class::Light, "remote history", restore);
            } else {
                log.end_seeking_history();
            }
        }
        if log.awaits_remote_history() {
            return false;
        }
        self.seek_lost_markers(log);
        true
    }

    fn may_lack_history(&self, log: &PartitionLog<S>, epoch: LeaderEpoch) -> bool {
        if log.machine().log_end() == Offset(0) {
            // No other process has led a partition that was created while this one ran, and is in its first epoch.
            return epoch > LeaderEpoch(0) || self.shard.node().storage.locations.get(log.key).is_of_start;
        }
        // A replica that was in sync is empty because its records are deleted. Later offsets in the store are those
        // that an unclean election has left aside.
        self.was_elected_uncleanly(log)
    }

    pub(super) fn was_elected_uncleanly(&self, log: &PartitionLog<S>) -> bool {
        let catalog = self.shard.catalog();
        let partition = catalog.topic_by_id(log.key.topic).and_then(|topic| topic.image.partition(log.key.index));
        partition.is_none_or(|partition| partition.leader_recovery_state != RECOVERED)
    }

    async fn restore_history(self: Rc<Self>, log: Rc<PartitionLog<S>>, epoch: LeaderEpoch) {
        let sys = &self.shard.sys;
        let is_wanted = || {
            log.awaits_remote_history()
                && log.machine().leadership() == Leadership::Ours(epoch)
                && matches!(log.state(), State::Serving | State::Paused)
                && !self.shard.stopping.get()
        };
        let mut warn_at = Some(sys.now().plus_ms(REMOTE_RESTORE_WARNING_MS));
        let mut backoff_ms = REMOTE_RESTORE_BACKOFF_MS_MIN;
        // Order: the role change that has begun this task ends first.
        sys.yield_now().await;
        while is_wanted() {
            match tiered::lead_behind_remote(&log, &is_wanted).await {
                _ if !is_wanted() => return,
                Ok(()) => {
                    log.end_seeking_history();
                    self.seek_lost_markers(&log);
                    log.interrupt_readers();
                    return self.lead_or_step_down(Rc::clone(&log));
                }
                Err(error) if warn_at.take_if(|at| sys.now() >= *at).is_some() => {
                    tracing::warn!(partition = %log.name, %error,
                        "the leader's log is empty, and serves nobody until its remote history is known; trying again");
                }
                Err(_) => {}
            }
            sys.sleep_until(sys.now().plus_ms(backoff_ms)).await;
            backoff_ms = (backoff_ms * 2).min(REMOTE_RESTORE_BACKOFF_MS_MAX);
        }
    }
}
