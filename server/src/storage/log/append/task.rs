//! The task that takes batches from the append queue, assigns their offsets and writes them.
//!
//! Only one such task runs for a partition. While it waits for a codec on a helper thread, for a new segment or for a
//! stalled device, all later batches stay queued, so order is kept.
//!
//! A write that fails leaves an unknown number of bytes behind the last good one. Its appends get an error, the file is
//! truncated, and the log is opened again before the next append ([`write_failure`](super::write_failure)). A sync that
//! fails fences the partition until the broker is started again.

use std::io;
use std::mem::take;

use corelane_core::base::FilePosition;
use corelane_core::limits::{APPEND_GROUP_BATCHES_MAX, APPEND_GROUP_BYTES_MAX};
use corelane_core::log::roll::segment_base_for;
use corelane_core::partition::{Admission, Admitted};
use corelane_core::record::{AppendError, ProducedRecords, StampedBatch};

use super::pending::PendingAppend;
use super::queue::QueuedBatch;
use super::{Appended, Incoming};
use crate::counters::latency::Stage;
use crate::storage::local::WriteError;
use crate::storage::log::locks::Appender;
use crate::storage::state::State;
use crate::sys::Sys;
use crate::task_sync::{Either, LocalBoxFuture};

/// Batches that were admitted for one write.
#[derive(Default)]
pub(in crate::storage) struct WriteGroup {
    position: Option<FilePosition>,
    batches: Vec<StampedBatch>,
    bytes: usize,
    appends: Vec<PendingAppend>,
    /// Records and bytes from producers. Markers and batches fetched from a leader do not count.
    client_records: u64,
    client_bytes: u64,
}

impl WriteGroup {
    /// Resets the group after its write, and keeps its memory.
    fn clear(&mut self) {
        *self = Self { batches: take(&mut self.batches), appends: take(&mut self.appends), ..Self::default() };
    }

    fn is_full(&self) -> bool {
        self.bytes >= APPEND_GROUP_BYTES_MAX || self.appends.len() >= APPEND_GROUP_BATCHES_MAX
    }
}

impl<S: Sys> Appender<S> {
    /// Handles everything in the queue, and releases the append lock.
    pub(in crate::storage) fn drain(self) -> LocalBoxFuture<'static, ()> {
        Box::pin(async move { self.drain_with(&mut WriteGroup::default()).await })
    }

    pub(super) async fn drain_with(mut self, group: &mut WriteGroup) {
        // A small batch may still fit into the segment's last block, and would keep its deleted records on a full disk.
        if self.state.get() == State::Serving
            && self.local.wholly_deleted().is_some()
            && self.local.disk_is_full().await
        {
            self.queue.request_roll();
        }
        loop {
            let is_roll_requested = self.queue.take_roll_request();
            // An empty segment does not end: the next would have its name.
            let mut must_roll = is_roll_requested && self.machine.borrow().active().bytes > 0;
            while !must_roll && !group.is_full() {
                let Some(mut queued) = self.queue.pop() else { break };
                if let Incoming::Unopened(..) = queued.batch {
                    if !group.appends.is_empty() {
                        // The admitted batches are written first, so that no codec delays them.
                        self.queue.put_back(queued);
                        break;
                    }
                    let Some(opened) = self.open_payload(queued).await else { continue };
                    queued = opened;
                }
                must_roll = !self.admit(group, queued);
            }
            // Order: nothing is taken from the queue while the write or the roll is in progress.
            if !group.batches.is_empty() {
                let written = self.write(group).await;
                group.clear();
                match written {
                    Ok(()) => {}
                    Err(WriteError::Recoverable(what, error)) => self = self.write_failed(what, &error).await,
                    Err(WriteError::Torn(error)) => self.fence("write", &error),
                }
            }
            if must_roll
                && self.state.get() == State::Serving
                && let Err(error) = self.roll().await
            {
                self = self.write_failed("roll", &error).await;
            }
            if is_roll_requested {
                self.queue.note_roll_attempt();
            }
            let Some(appender) = self.release() else { return };
            self = appender;
            self.sys.pace().await;
        }
    }

    /// Opens and checks the payload of a batch on a helper thread. `None` if the batch was refused.
    async fn open_payload(&self, queued: QueuedBatch) -> Option<QueuedBatch> {
        let QueuedBatch { batch, since, acks, follows, result } = queued;
        let Incoming::Unopened(records, rules, validate) = batch else {
            return Some(QueuedBatch { batch, since, acks, follows, result });
        };
        let wall = self.sys.wall();
        let open = move |records: &ProducedRecords| validate(records, &rules, wall);
        let opening = async {
            let usual = move || {
                if records.has_wide_window() { Either::Second((open, records)) } else { Either::First(open(&records)) }
            };
            match self.sys.spawn_blocking(usual).await {
                Either::First(opened) => opened,
                Either::Second((open, records)) => {
                    let _permit = self.wide_windows.acquire(&self.sys).await;
                    self.sys.spawn_blocking(move || open(&records)).await
                }
            }
        };
        match self.excuse_wait(opening).await {
            Ok(batch) => Some(QueuedBatch { batch: Incoming::Valid(batch), since, acks, follows, result }),
            Err(rejection) => {
                result.fill(Err(rejection));
                None
            }
        }
    }

    /// Has the partition's state decide on a batch, which may be refused. False if the batch was put back because the
    /// segment must end first.
    fn admit(&self, group: &mut WriteGroup, queued: QueuedBatch) -> bool {
        if let Some(error) = self.refusal(&queued) {
            queued.refuse(error);
            return true;
        }
        let wall = self.sys.recent_wall();
        let admission = self.machine.change(|machine| match &queued.batch {
            Incoming::Valid(valid) => machine.admit(valid, wall),
            Incoming::Marker { batch, marker, raises_epoch } => {
                machine.admit_marker(batch, *marker, *raises_epoch, wall)
            }
            Incoming::Replicated { batch, marker, previous_end } => {
                machine.admit_replicated(batch, *marker, *previous_end, wall)
            }
            Incoming::Unopened(..) => unreachable!("it was opened when it was taken from the queue"),
        });
        self.counted_producers.update(&self.machine.borrow());
        let log_start = self.machine.borrow().log_start();
        match admission {
            Admission::Roll => {
                self.queue.put_back(queued);
                return false;
            }
            Admission::Refused(error) => queued.refuse(AppendError::new(error.code, error.message)),
            Admission::Duplicate { base_offset, log_append_time, end } => {
                let appended = Appended { base_offset, log_append_time, log_start };
                group.appends.push(PendingAppend::new(queued, end, appended));
                if group.batches.is_empty() {
                    // A duplicate waits only for its original, and no write follows that would acknowledge it.
                    self.pending.add(&mut group.appends);
                    self.acknowledge();
                }
            }
            Admission::Admitted(Admitted { base_offset, end, log_append_time, position, batch }) => {
                let appended = Appended { base_offset, log_append_time, log_start };
                group.position.get_or_insert(position);
                let bytes = batch.size_bytes();
                group.bytes += bytes;
                if matches!(queued.batch, Incoming::Valid(_)) {
                    group.client_records += u64::try_from(end.0 - base_offset.0).unwrap_or(0);
                    group.client_bytes += bytes as u64;
                }
                group.batches.push(batch);
                group.appends.push(PendingAppend::new(queued, end, appended));
            }
        }
        true
    }

    async fn write(&self, group: &mut WriteGroup) -> Result<(), WriteError> {
        let WriteGroup { position, ref mut batches, bytes, ref mut appends, client_records, client_bytes } = *group;
        let position = position.expect("a group with bytes has a place");
        let begun = self.sys.recent();
        appends.iter().for_each(|append| self.stages.add(Stage::Queue, append.since(), begun));
        self.pending.add(appends);
        let on_written = |written, has_moved| {
            self.stages.add(Stage::Append, begun, written);
            // Followers may read what consumers may not see yet.
            self.notify_readers();
            if has_moved {
                self.progressed();
            }
            self.acknowledge();
            self.traffic.add(|it| &it.messages_in, client_records);
            self.traffic.add(|it| &it.bytes_in, client_bytes);
            if client_bytes > 0 {
                self.traffic.partitions.add(self.key.index, client_bytes, 0, begun);
            }
            self.load.note_write(bytes as u64);
        };
        self.writer.append(position, batches, bytes, on_written).await.inspect_err(|_| batches.clear())
    }

    /// Ends the active segment and begins the next at the log's end. An empty segment ends only in front of a large gap
    /// in the leader's offsets, and the next one begins behind that gap.
    pub(in crate::storage) async fn roll(&self) -> io::Result<()> {
        let base = {
            let machine = self.machine.borrow();
            let waiting = if machine.active().bytes == 0 { self.queue.next_replicated() } else { None };
            waiting.map_or(machine.log_end(), |header| segment_base_for(&header).max(machine.log_end()))
        };
        // A follower may have skipped a gap.
        self.writer.roll(base, || self.notify_readers()).await
    }
}
