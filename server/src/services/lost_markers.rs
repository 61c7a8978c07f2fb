//! Has a new leader of a tiered partition [restore its lost markers](tiered::restore_markers).

use std::rc::Rc;

use corelane_core::limits::{REMOTE_RESTORE_BACKOFF_MS_MAX, REMOTE_RESTORE_BACKOFF_MS_MIN, REMOTE_RESTORE_WARNING_MS};

use super::Services;
use crate::shard::ShardSys;
use crate::storage::{Doubted, PartitionLog, State, tiered};
use crate::sys::Class;

impl<S: ShardSys> Services<S> {
    /// Must precede the first record of a leadership.
    pub(super) fn seek_lost_markers(self: &Rc<Self>, log: &Rc<PartitionLog<S>>) {
        if let Some(doubted) = log.begin_doubting(self.was_elected_uncleanly(log)) {
            let restore = Box::pin(Rc::clone(self).restore_markers(Rc::clone(log), doubted));
            self.shard.sys.spawn_as(Class::Light, "lost markers", restore);
        }
    }

    async fn restore_markers(self: Rc<Self>, log: Rc<PartitionLog<S>>, doubted: Doubted) {
        let sys = &self.shard.sys;
        let is_wanted = || {
            log.doubts(&doubted) && matches!(log.state(), State::Serving | State::Paused) && !self.shard.stopping.get()
        };
        let mut warn_at = Some(sys.now().plus_ms(REMOTE_RESTORE_WARNING_MS));
        let mut backoff_ms = REMOTE_RESTORE_BACKOFF_MS_MIN;
        // Order: the role change that has begun this task ends first.
        sys.yield_now().await;
        while is_wanted() {
            let Err(error) = tiered::restore_markers(&log, &doubted).await else { return };
            if is_wanted() && warn_at.take_if(|at| sys.now() >= *at).is_some() {
                tracing::warn!(partition = %log.name, %error,
                    "open transactions may have lost their markers, so their producers wait; trying again");
            }
            sys.sleep_until(sys.now().plus_ms(backoff_ms)).await;
            backoff_ms = (backoff_ms * 2).min(REMOTE_RESTORE_BACKOFF_MS_MAX);
        }
    }
}
