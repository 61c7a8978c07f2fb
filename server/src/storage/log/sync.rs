//! The meaning of syncs for a partition: the waits for them, and the answers when they end or fail.

use std::io;
use std::rc::Rc;

use corelane_core::protocol::ErrorCode;
use corelane_core::record::AppendError;

use super::{PartitionLog, State};
use crate::storage::disk::failed_sync;
use crate::storage::local::{TruncationState, WriteObserver};
use crate::sys::Sys;

impl<S: Sys> WriteObserver for PartitionLog<S> {
    fn persisted(&self, has_moved: bool) {
        if has_moved {
            self.progressed();
            self.notify_readers();
        }
        self.acknowledge();
    }

    fn sync_failed(&self, error: &io::Error) {
        self.fence("sync", error);
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Waits until no append is queued. A busy log may never get there.
    pub(crate) async fn appends_drained(&self) {
        self.queue.drained().await;
    }

    /// Syncs the acknowledged records, unless other replicas have them too. Returns false if that fails.
    pub(crate) async fn sync_if_alone(self: &Rc<Self>) -> bool {
        let end = self.machine.borrow().high_watermark();
        !self.is_alone() || self.writer.sync_below(end).await
    }

    /// Waits until this follower may fetch from its log's end, which acknowledges all of the log. The records must be
    /// in the page cache, or on the device if the topic is strict. False if the log is fenced or closed, or a
    /// truncation has failed.
    pub(crate) async fn can_be_continued(self: &Rc<Self>) -> bool {
        self.queue.drained().await;
        if self.truncation.get() == TruncationState::Failed {
            return false;
        }
        self.writer.wait_for_own_end().await
    }

    /// Refuses all reads and appends until the broker is started again, because the contents of the device are unknown.
    ///
    /// A sync is never retried: the kernel may have dropped the pages that failed, and a later sync would succeed
    /// without them.
    pub(in crate::storage) fn fence(&self, what: &str, error: &io::Error) {
        tracing::error!(partition = %self.name, %error, "{what} failed; the log is fenced");
        self.state.set(State::Fenced);
        let sys = self.sys.clone();
        let directory = self.files.directory().clone();
        self.sys.spawn("failed sync", async move { failed_sync::note(&sys, &directory).await });
        self.schedule_housekeeping();
        self.notify_readers();
        self.writer.unsynced.close_logs();
        let message = format!("{what} of {} failed: {error}", self.name);
        self.pending.refuse_all(&AppendError::new(ErrorCode::KAFKA_STORAGE_ERROR, message));
    }
}
