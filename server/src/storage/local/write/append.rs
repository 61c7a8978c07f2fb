//! Writes admitted batches at the end of a log, and starts the work that makes them durable.

use std::io;
use std::rc::Rc;

use corelane_core::base::{FilePosition, Monotonic};
use corelane_core::record::StampedBatch;

use super::direct_io::DirectWriteError;
use super::journaling::LogWrite;
use crate::storage::local::locks::Writer;
use crate::storage::local::{LocalLog, Snapshot};
use crate::sys::{Class, Sys};

/// An append that failed.
pub(in crate::storage) enum WriteError {
    /// The named step failed. Earlier records are intact, so the log can be opened again.
    Recoverable(&'static str, io::Error),
    /// Any part of the log's last block may have been overwritten, or the segment lacks acknowledged records.
    Torn(io::Error),
}

impl From<DirectWriteError> for WriteError {
    fn from(error: DirectWriteError) -> Self {
        match error {
            DirectWriteError::Before(error) => Self::Recoverable("write", error),
            DirectWriteError::Within(error) => Self::Torn(error),
        }
    }
}

impl<S: Sys> Writer<S> {
    /// Writes all admitted batches. `on_written` receives the time at which they count as written, and whether that has
    /// raised the end that this replica guarantees.
    pub(in crate::storage) async fn append(
        &self,
        position: FilePosition,
        batches: &mut Vec<StampedBatch>,
        bytes: usize,
        on_written: impl FnOnce(Monotonic, bool),
    ) -> Result<(), WriteError> {
        assert_eq!(position.0, self.machine.borrow().written_bytes(), "a write continues the last one");
        let tail = self.behind.tail();
        let is_wanted = self.wants_behind(bytes, tail.is_some());
        let is_behind = match tail.or_else(|| is_wanted.then(|| self.begin_tail(position)).flatten()) {
            Some(tail) => self.write_behind(&tail, is_wanted, position, batches, bytes).await?,
            None => false,
        };
        if is_behind {
            self.tail.forget();
        } else {
            self.tail.note_write(self.machine.borrow().active().base, position, bytes, batches);
        }
        let uses_journal = !is_behind && self.chooses_journal(bytes);
        if uses_journal && self.lacks_token() {
            self.create_token().await;
        }
        let is_durable =
            !is_behind && self.write_at_end(position, batches, !uses_journal && self.uses_direct_io()).await?;
        // Order: a reader of committed data searches the transaction index as soon as it sees that a marker has ended
        // its transaction.
        self.write_aborted().await.map_err(|error| WriteError::Recoverable("write of aborted transactions", error))?;
        let written = self.sys.recent();
        let after = self.machine.borrow().written();
        let has_moved = self.note_written(is_durable);
        self.assert_order();
        on_written(written, has_moved);
        let is_much_unsynced = self.unsynced.add_bytes(bytes as u64);
        if uses_journal {
            self.persist(LogWrite { after, position, batches, bytes }).await;
        } else if self.machine.borrow().sync_target().is_some() {
            self.unsynced.note_record(written);
        } else {
            self.unsynced.note_on_device(self.unsynced.appended_bytes());
        }
        // The batches keep their requests' frames, whose memory is no longer counted once they are answered.
        batches.clear();
        if is_much_unsynced {
            Box::pin(self.sync_with_snapshot()).await;
        } else if !uses_journal && self.has_reached_flush_messages() {
            self.request_sync();
        }
        if !is_durable && !is_behind {
            self.start_writeback(position.plus(bytes as u64), written);
        }
        if is_much_unsynced || self.index_is_due() {
            self.flush_index().await.map_err(|error| WriteError::Recoverable("index write", error))?;
        }
        Ok(())
    }

    /// Writes batches at the log's end. Returns true if the write has made them durable.
    async fn write_at_end(
        &self,
        position: FilePosition,
        batches: &[StampedBatch],
        is_direct: bool,
    ) -> Result<bool, DirectWriteError> {
        let slices = || batches.iter().flat_map(StampedBatch::to_bytes).collect::<Vec<_>>();
        if is_direct && !self.takes_reserve {
            if self.write_direct(position, &slices()).await? {
                return Ok(true);
            }
        } else {
            self.leave_direct_io(false).await.map_err(DirectWriteError::Before)?;
        }
        if self.takes_reserve || self.reserved_space.includes(position) {
            Box::pin(self.write_reserved(position, batches)).await.map_err(DirectWriteError::Before)?;
            return Ok(false);
        }
        let log = self.files.active_log();
        let borrowed = batches.iter().flat_map(StampedBatch::slices);
        if !self.sys.try_write_at(&log, position, borrowed).map_err(DirectWriteError::Before)? {
            self.sys.write_at(&log, position, slices()).await.map_err(DirectWriteError::Before)?;
        }
        Ok(false)
    }

    /// Notes that all admitted batches were written. True if the end that this replica guarantees has risen.
    fn note_written(&self, is_durable: bool) -> bool {
        // A write to the device makes the log durable only if all before it is on the device too.
        let is_all_durable = is_durable && self.is_all_durable();
        self.machine.change(|machine| {
            let mut has_moved = machine.wrote();
            if is_all_durable && let Some(target) = machine.sync_target() {
                has_moved |= machine.synced(target);
            }
            has_moved
        })
    }

    fn has_reached_flush_messages(&self) -> bool {
        let machine = self.machine.borrow();
        machine.unsynced_records() >= machine.settings().flush_messages
    }

    /// Writes a producer snapshot and requests a sync, so that a recovery has few batches to read.
    async fn sync_with_snapshot(&self) {
        let this = Rc::<LocalLog<S>>::clone(self);
        let Snapshot { end, contents } = self.take_producer_snapshot().await;
        self.background_snapshots.update(|count| count + 1);
        self.sys.spawn_as(Class::Background, "snapshot", async move {
            if let Err(error) = this.store_producer_snapshot(end, contents).await {
                tracing::warn!(partition = %this.name, %error, "producer snapshot could not be written");
            }
            this.background_snapshots.update(|count| count - 1);
            this.request_sync();
        });
    }

    /// Waits for the tasks that write producer snapshots. Only a writer starts one.
    pub(in crate::storage) async fn background_snapshots_ended(&self) {
        while self.background_snapshots.get() > 0 {
            self.sys.sleep_until(self.sys.now().plus_ms(1)).await;
        }
    }
}
