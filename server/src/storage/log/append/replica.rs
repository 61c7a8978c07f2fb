//! The operations of a partition's log for replication, as a follower and as the leader.
//!
//! | a follower | in memory | in the page cache | on the device | the leader knows |
//! | --- | --- | --- | --- | --- |
//! | receives batches | the response | – | – | nothing new |
//! | writes them as they are | its log's end | the batches | perhaps | nothing new |
//! | of a strict topic: syncs or journals | the same | the batches | the batches | nothing new |
//! | fetches the next ones | | | | that it has them: they may become visible, and be acknowledged |
//!
//! So the next fetch is the acknowledgement, and it leaves only after the append has been answered here.

use std::io;
use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::limits::APPEND_GROUP_BATCHES_MAX;
use corelane_core::partition::{Leadership, Partition};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::{AppendError, Batch, EndMarker};

use super::{Acks, Incoming};
use crate::storage::log::{LedSince, OnProgress, PartitionLog};
use crate::sys::Sys;

impl<S: Sys> PartitionLog<S> {
    /// Appends batches of the leader's log, as they are. Returns once all of them are acknowledged by this node: in the
    /// page cache, or on the device if the topic is strict.
    ///
    /// # Errors
    /// A batch does not continue the log, the log takes no appends, or this node leads the partition now.
    pub(crate) async fn append_replicated(
        self: &Rc<Self>,
        batches: impl IntoIterator<Item = Batch>,
    ) -> Result<(), AppendError> {
        let results = self.write_batcher.idle_results.take().unwrap_or_default();
        let mut previous_end = self.machine.borrow().log_end();
        // The batches of one response share their writes. None counts as replicated before its write has ended.
        self.write_batcher.set_enabled(true);
        for batch in batches {
            let marker = marker_of(&batch);
            let end = batch.header().last_offset().plus(1);
            let queued =
                self.queued(Incoming::Replicated { batch, marker, previous_end }, Acks::Leader, results.slot());
            previous_end = end;
            self.enqueue(queued);
        }
        self.write_batcher.set_enabled(false);
        self.write_batcher.write_all(&self.sys);
        results.complete().await;
        let (count, appended) = results.take(|all| (all.len(), all.flatten().try_for_each(|result| result.map(drop))));
        if count <= APPEND_GROUP_BATCHES_MAX {
            self.write_batcher.idle_results.set(Some(results));
        }
        appended
    }

    /// Applies a change of leadership. Changes nothing once `is_current` reports newer metadata.
    ///
    /// An election waits for no file, unless the log is being truncated. The epoch reaches its checkpoint file before
    /// the recovery point or a producer snapshot passes it. Until then a start finds it in the batches.
    pub(crate) async fn set_leadership(
        self: &Rc<Self>,
        leadership: Leadership,
        is_current: impl Fn() -> bool,
    ) -> io::Result<()> {
        self.truncations_ended().await;
        self.check_truncation()?;
        if !is_current() {
            return Ok(());
        }
        self.switch_to(leadership);
        if let Leadership::Theirs(_) = leadership {
            // Finish the writes in progress, so that the next fetch starts at the log's final end.
            self.local.appends_drained().await;
        }
        self.high_watermark_moved();
        Ok(())
    }

    /// Ends the leadership of this node without a wait for the disk. False if it does not lead.
    pub(crate) fn step_down(&self) -> bool {
        let Leadership::Ours(epoch) = self.machine.borrow().leadership() else { return false };
        self.switch_to(Leadership::Theirs(epoch));
        true
    }

    fn switch_to(&self, leadership: Leadership) {
        // Each epoch has one leader, so nobody has led between two consecutive epochs of this node.
        let goes_on = matches!(
            (self.machine.borrow().leadership(), leadership),
            (Leadership::Ours(before), Leadership::Ours(after)) if before.0.checked_add(1) == Some(after.0)
        );
        self.machine.change(|machine| machine.set_leadership(leadership));
        self.takeover.note_leadership(&self.machine.borrow());
        if !goes_on {
            let end = self.machine.borrow().log_end();
            self.led_since.set(LedSince { at: self.sys.now(), end, epoch: leadership.epoch() });
        }
        self.notify_readers();
        if let Leadership::Theirs(_) = leadership {
            // The new leader may or may not have these batches, so their producers must retry there.
            self.pending.refuse_all(&self.led_elsewhere());
        }
    }

    /// Whether the high watermark follows from this log alone.
    pub(crate) fn is_alone(&self) -> bool {
        self.on_progress.borrow().is_none()
    }

    /// Makes the high watermark depend on other replicas from now on, without moving it.
    pub(crate) fn begin_replication(&self, on_progress: OnProgress<S>) {
        self.on_progress.replace(Some(on_progress));
        let high_watermark = self.machine.borrow().high_watermark();
        self.set_replicated(high_watermark);
        self.notify_readers();
    }

    /// Makes the high watermark follow from this log alone.
    pub(crate) fn end_replication(&self) {
        self.on_progress.take();
        self.has_min_isr.set(true);
        self.machine.change(Partition::clear_replicated);
        self.high_watermark_moved();
    }

    /// Records the offset up to which the log is on enough replicas.
    pub(crate) fn set_replicated(&self, offset: Offset) {
        if self.machine.change(|machine| machine.set_replicated(offset)) {
            self.high_watermark_moved();
        }
    }

    /// Records the high watermark of a leader's response. Call it before appending the batches of that response.
    pub(crate) fn expect_replicated(&self, leader_high_watermark: Offset) {
        self.machine.change(|machine| machine.expect_replicated(leader_high_watermark, self.sys.recent_wall()));
    }

    /// Whether a follower's start has risen, and the caller must write it to the checkpoint.
    pub(crate) fn begin_storing_start(&self) -> bool {
        self.machine.change(Partition::begin_storing_start)
    }

    /// Records whether the log start was written to the checkpoint. Only a stored start is reported to the leader.
    pub(crate) fn end_storing_start(&self, is_stored: bool) {
        self.machine.change(|machine| machine.end_storing_start(is_stored));
    }

    pub(crate) fn has_min_isr(&self) -> bool {
        self.has_min_isr.get()
    }

    pub(crate) fn set_has_min_isr(&self, has_min_isr: bool) {
        self.has_min_isr.set(has_min_isr);
    }

    /// Fails unless this node leads the partition.
    pub(crate) fn check_leads(&self) -> Result<(), AppendError> {
        match self.machine.borrow().leadership() {
            Leadership::Ours(_) => Ok(()),
            Leadership::Theirs(_) => Err(self.led_elsewhere()),
        }
    }

    /// The error for appends that only the leader takes, or only a follower.
    pub(in crate::storage) fn led_elsewhere(&self) -> AppendError {
        AppendError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, format!("the leader of {} has changed", self.name))
    }
}

/// The transaction marker in a control batch.
fn marker_of(batch: &Batch) -> Option<EndMarker> {
    if batch.header().attributes().is_control() { EndMarker::parse(&batch.payload()) } else { None }
}
