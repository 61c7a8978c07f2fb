//! Waits for the syncs of a partition, acknowledges appends when a sync ends, and fences the log when one fails.

use std::io;
use std::rc::Rc;

use corelane_core::protocol::ErrorCode;
use corelane_core::record::AppendError;

use super::PartitionLog;
use crate::storage::disk::failed_sync;
use crate::storage::local::LogObserver;
use crate::storage::state::State;
use crate::sys::Sys;

impl<S: Sys> LogObserver for PartitionLog<S> {
    fn persisted(&self, has_moved: bool) {
        if has_moved {
            self.progressed();
            self.notify_readers();
        }
        self.acknowledge();
    }

    fn device_failed(&self, what: &str, error: &io::Error) {
        self.fence(what, error);
    }

    fn start_moved(&self) {
        self.notify_readers();
    }

    fn files_replaced(&self) {
        self.interrupt_readers();
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Syncs the acknowledged records, unless other replicas have them too. Returns false if that fails.
    pub(crate) async fn sync_if_alone(self: &Rc<Self>) -> bool {
        let end = self.machine.borrow().high_watermark();
        !self.is_alone() || self.local.sync_below(end).await
    }

    /// Waits until this follower may fetch from its log's end, which acknowledges all of the log. The records must be
    /// in the page cache, or on the device if the topic is strict. False if the log is fenced or closed, or a
    /// truncation has failed.
    pub(crate) async fn can_be_continued(self: &Rc<Self>) -> bool {
        self.local.appends_drained().await;
        if self.jobs.truncation.has_failed.get() {
            return false;
        }
        self.local.wait_for_own_end().await
    }

    /// Refuses all reads and appends until the broker is started again, because the contents of the device are unknown.
    ///
    /// A sync is never retried: the kernel may have dropped the pages that failed, and a later sync would succeed
    /// without them.
    pub(in crate::storage) fn fence(&self, what: &str, error: &io::Error) {
        tracing::error!(partition = %self.name, %error, "{what} failed; the log is fenced");
        self.state.set(State::Fenced);
        let sys = self.sys.clone();
        let directory = self.local.files.directory().clone();
        self.sys.spawn("failed sync", async move { failed_sync::note(&sys, &directory).await });
        self.schedule_housekeeping();
        self.notify_readers();
        self.local.give_up_syncs();
        let message = format!("{what} of {} failed: {error}", self.name);
        self.pending.refuse_all(&AppendError::new(ErrorCode::KAFKA_STORAGE_ERROR, message));
    }

    /// Starts a sync of the ended segments. They can be uploaded only after it.
    pub(crate) fn sync_ended_segments(&self) {
        if self.state() == State::Serving {
            self.local.sync_ended_segments();
        }
    }
}
