//! Handles a failed write: the partition refuses appends until its log was opened again, and serves reads meanwhile.
//!
//! The partition's state includes batches that were never written, so appends cannot continue from it. It still knows
//! where the log ends and which records are visible, and those bytes are intact. So readers use the old state until the
//! log is reopened from its files. On a full disk, the next write would fail too, or succeed for one batch. So the log
//! is reopened only once a trial reservation shows that the disk has free space.
//!
//! Retention goes on meanwhile, because it may be the only thing that frees space on a full disk:
//!
//! | step | in memory | in the page cache | on the device | clients see |
//! | --- | --- | --- | --- | --- |
//! | the write fails | the producers' states count the batches that were not written | a part of them behind the good end | any part of that | their producers: an error |
//! | ended segments are removed (`local::removal`) | the log's start is raised | their files are gone | gone, the oldest first | readers: `OFFSET_OUT_OF_RANGE` below the start |
//! | the active segment has expired too: the log is reopened and the segment ends | the next segment, after the last written batch | the part is truncated, an empty segment is there | the ended segment, synced before it is removed | nothing |
//! | space is free: the log is reopened | the state from the files | the part is truncated | likewise, before the next write | producers: nothing, they are served again |
//!
//! A crash at any step leaves a log that begins where it did or later, and ends with the last batch that was written
//! whole.
//!
//! A log also waits here after a failed [truncation](Exclusive::truncate), and while its checkpoints
//! cannot be lowered.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;

use corelane_core::base::{Monotonic, TopicId};
use corelane_core::limits::RESUME_INTERVAL_MS;
use corelane_core::partition::Segment;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::AppendError;

use crate::error_hints::{WithRemedy, lacks_space};
use crate::storage::log::PartitionLog;
use crate::storage::log::locks::{Appender, Exclusive};
use crate::storage::state::State;
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

/// Catches up with the metadata, and returns whether the shard's logs have the newest settings of a topic.
pub(crate) type ConfirmSettings = Rc<dyn Fn(TopicId) -> LocalBoxFuture<'static, bool>>;

/// The state of a log after a failed write.
pub(in crate::storage) struct WriteFailure {
    /// The partition's state remembers records that are not in the files: the log must be opened again before a write.
    needs_reopen: Cell<bool>,
    /// The answer to producers that are refused.
    message: RefCell<String>,
    /// The time of the last attempt to reopen the log.
    tried_at: Cell<Monotonic>,
    /// The last attempt to reopen the log failed.
    is_lasting: Cell<bool>,
    confirm_settings: Option<ConfirmSettings>,
}

impl WriteFailure {
    /// No write has failed.
    pub(in crate::storage) fn none(now: Monotonic, confirm_settings: Option<ConfirmSettings>) -> Self {
        Self {
            needs_reopen: Cell::new(false),
            message: RefCell::default(),
            tried_at: Cell::new(now),
            is_lasting: Cell::new(false),
            confirm_settings,
        }
    }

    pub(in crate::storage) fn message(&self) -> String {
        self.message.borrow().clone()
    }

    pub(in crate::storage) fn needs_reopen(&self) -> bool {
        self.needs_reopen.get()
    }

    /// Notes that the partition's state matches the files again.
    pub(in crate::storage::log) fn note_reopened(&self) {
        self.needs_reopen.set(false);
    }

    /// Whether the log could not be opened again at once, as on a full disk.
    pub(in crate::storage::log) fn is_lasting(&self) -> bool {
        self.is_lasting.get()
    }

    fn is_retry_due(&self, now: Monotonic) -> bool {
        now.since_ns(self.tried_at.get()) >= RESUME_INTERVAL_MS * 1_000_000
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Lowers the checkpoints of a log that is not served yet. If that fails, the log takes no records until it
    /// succeeds.
    pub(crate) async fn lower_checkpoints_or_pause(self: &Rc<Self>) {
        let appender = self.appender(self.local.next_writer().await);
        if let Err(error) = appender.lower_checkpoints().await {
            appender.write_failed("checkpoint write", &error).await.drain().await;
        } else if let Some(appender) = appender.release() {
            appender.drain().await;
        }
    }

    /// Tries again to open the log, if it is time.
    pub(in crate::storage::log) fn reopen_if_due(self: &Rc<Self>) {
        if !self.write_failure.is_retry_due(self.sys.now()) {
            return;
        }
        let Some(appender) = self.local.idle_writer().map(|writer| self.appender(writer)) else { return };
        self.sys.spawn("resume", async move {
            let exclusive = appender.into_exclusive().await;
            // The error was logged when the write failed, and a disk may be full for days.
            let _still_failing = exclusive.try_reopen().await;
            exclusive.into_appender().drain().await;
        });
    }

    /// Waits for the newest settings of the topic. Returns whether the log has them and is still paused.
    async fn confirms_settings(&self) -> bool {
        let Some(confirm) = &self.write_failure.confirm_settings else { return true };
        confirm(self.key.topic).await && self.state.get() == State::Paused
    }

    /// Changes the state if it is still `from`.
    fn change_state(&self, from: State, to: State) {
        if self.state.get() == from {
            self.state.set(to);
        }
    }

    /// Whether the state counts records that a failed write has not stored.
    pub(in crate::storage) fn needs_reopen(&self) -> bool {
        self.write_failure.needs_reopen()
    }
}

impl<S: Sys> Appender<S> {
    /// Refuses all appends that were not written, and tries to open the log again.
    #[inline(never)]
    pub(in crate::storage) fn write_failed<'a>(self, what: &'a str, error: &'a io::Error) -> LocalBoxFuture<'a, Self> {
        Box::pin(async move {
            let error = WithRemedy(error);
            tracing::error!(partition = %self.name, %error, "{what} failed");
            self.change_state(State::Serving, State::Paused);
            self.write_failure.needs_reopen.set(true);
            self.writer.discard_failed_write();
            self.interrupt_readers();
            self.schedule_housekeeping();
            self.queue.wake_roll_requesters();
            // Nothing else may write to the file while it is recovered.
            self.writer.stop_direct_io().await;
            let answer =
                AppendError::new(ErrorCode::KAFKA_STORAGE_ERROR, format!("{what} of {} failed: {error}", self.name));
            self.refuse_unwritten(&answer);
            // The queued batches would fail on the same device.
            for queued in self.queue.take_all() {
                queued.refuse(answer.clone());
            }
            *self.write_failure.message.borrow_mut() = answer.message;
            // The cleaner must not replace files while they are recovered.
            let exclusive = self.into_exclusive().await;
            if let Err(error) = exclusive.try_reopen().await {
                tracing::warn!(partition = %exclusive.name, %error, every_ms = RESUME_INTERVAL_MS, "takes no records until the log can be opened again");
            }
            let appender = exclusive.into_appender();
            appender.high_watermark_moved();
            appender
        })
    }
}

impl<S: Sys> Exclusive<S> {
    /// Reopens the log if the disk has free space, unless it is fenced.
    #[inline(never)]
    fn try_reopen(&self) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            if self.state.get() == State::Paused
                && let Err(error) = self.apply_retention_while_paused().await
            {
                tracing::debug!(partition = %self.name, %error, "old segments could not be deleted; tried again");
            }
            self.stall.is_probing.set(true);
            let probed = self.writer().check_free_space().await;
            self.stall.is_probing.set(false);
            if self.state.get() == State::Fenced {
                // A recovery would trust the page cache, which may differ from the device.
                return Ok(());
            }
            let reopened = async {
                probed?;
                self.reopen().await?;
                self.lower_checkpoints().await
            };
            let reopened = reopened.await;
            self.write_failure.tried_at.set(self.sys.now());
            self.write_failure.is_lasting.set(reopened.is_err());
            self.local.was_disk_full.set(reopened.as_ref().is_err_and(lacks_space));
            reopened?;
            tracing::warn!(partition = %self.name, "log opened again after a failed write");
            // The state is no longer `Paused` if a sync has failed meanwhile, or the log is being closed.
            self.change_state(State::Paused, State::Serving);
            Ok(())
        })
    }

    /// Removes expired segments. The active segment can end here too.
    async fn apply_retention_while_paused(&self) -> io::Result<()> {
        if self.maintenance.expired(&self.retention_clock).await?.is_none() || !self.confirms_settings().await {
            return Ok(());
        }
        // The settings may have changed during the wait.
        let Some(expired) = self.maintenance.expired(&self.retention_clock).await? else { return Ok(()) };
        self.local.sync_ended_segments();
        self.maintenance.remove_segments_below(expired.log_start).await?;
        if !expired.includes_active {
            return Ok(());
        }
        self.reopen().await?;
        let Segment { base, bytes, .. } = *self.machine.borrow().active();
        if bytes > 0 {
            if let Err(error) = self.roll().await {
                // Files of the next segment may be there.
                self.write_failure.needs_reopen.set(true);
                return Err(error);
            }
            self.local.wait_until_durable(base).await;
        }
        self.maintenance.remove_segments_below(expired.log_start).await
    }
}
