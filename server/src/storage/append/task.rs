//! The task that takes batches from the append queue, assigns their offsets and writes them.
//!
//! Only one such task runs for a partition. While it waits for a codec on a helper thread, for a new segment or for a
//! stalled device, all later batches stay queued, so order is kept.
//!
//! A write that fails leaves an unknown number of bytes behind the last good one. Its appends get an error, the file is
//! truncated, and the log is opened again before the next append ([`write_failure`](super::write_failure)). A sync that
//! fails fences the partition until the broker is started again.

use std::mem::take;
use std::rc::Rc;

use corelane_core::base::FilePosition;
use corelane_core::limits::{APPEND_GROUP_BATCHES_MAX, APPEND_GROUP_BYTES_MAX};
use corelane_core::partition::{Admission, Admitted, Leadership};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::StampedBatch;

use super::direct_io::DirectWriteError;
use super::pending::PendingAppend;
use super::queue::QueuedBatch;
use super::{AppendError, Appended, BEHIND_REFUSAL, Incoming};
use crate::counters::latency::Stage;
use crate::storage::journal::entries::LogWrite;
use crate::storage::{PartitionLog, State};
use crate::sys::Sys;

const LOGGER: &str = "corelane_server::storage::append_task";

/// Batches that were admitted for one write.
#[derive(Default)]
pub(super) struct WriteGroup {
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

impl<S: Sys> PartitionLog<S> {
    /// Handles everything in the queue. The caller has noted there that the task starts.
    pub(in crate::storage) async fn drain(self: Rc<Self>) {
        self.drain_with(&mut WriteGroup::default()).await;
    }

    pub(super) async fn drain_with(self: &Rc<Self>, group: &mut WriteGroup) {
        // A small batch may still fit into the segment's last block, and would keep its deleted records on a full disk.
        if self.state.get() == State::Serving && self.wholly_deleted().is_some() && self.disk_is_full().await {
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
                self.write(group).await;
                group.clear();
            }
            if must_roll
                && self.state.get() == State::Serving
                && let Err(error) = self.roll().await
            {
                self.write_failed("roll", &error).await;
            }
            if is_roll_requested {
                self.queue.note_roll_attempt();
            }
            if self.queue.end_if_empty() {
                return;
            }
        }
    }

    /// Opens and checks the payload of a batch on a helper thread. `None` if the batch was refused.
    async fn open_payload(&self, queued: QueuedBatch) -> Option<QueuedBatch> {
        let QueuedBatch { batch, since, acks, follows, result } = queued;
        let Incoming::Unopened(records, rules, validate) = batch else {
            return Some(QueuedBatch { batch, since, acks, follows, result });
        };
        let wall = self.sys.wall();
        let opened = self.sys.spawn_blocking(move || validate(&records, &rules, wall)).await;
        self.note_opened_payload();
        match opened {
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
        if self.state.get() != State::Serving {
            queued.refuse(self.unavailable());
            return true;
        }
        let (admission, log_start) = {
            let wall = self.sys.recent_wall();
            let mut machine = self.machine.borrow_mut();
            // Leadership may have changed since the batch was queued.
            let is_led = matches!(machine.leadership(), Leadership::Ours(_));
            if is_led == matches!(queued.batch, Incoming::Replicated(..)) {
                queued.refuse(self.led_elsewhere());
                return true;
            }
            if queued.follows && queued.header().is_some_and(|it| machine.producers().may_lack_predecessor(&it)) {
                queued.refuse(AppendError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, BEHIND_REFUSAL));
                return true;
            }
            if !self.credit.spend(queued.batch.bytes() as u64)
                && let Some(error) = self.floor_refusal(&machine, &queued.batch)
            {
                queued.refuse(error);
                return true;
            }
            let admission = match &queued.batch {
                Incoming::Valid(valid) => machine.admit(valid, wall),
                Incoming::Marker(valid, marker, raises_epoch) => {
                    machine.admit_marker(valid, *marker, *raises_epoch, wall)
                }
                Incoming::Replicated(batch, marker, after) => machine.admit_replicated(batch, *marker, *after, wall),
                Incoming::Unopened(..) => unreachable!("it was opened when it was taken from the queue"),
            };
            (admission, machine.log_start())
        };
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
                    // It waits for its original only: no write will follow that answers it.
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

    async fn write(self: &Rc<Self>, group: &mut WriteGroup) {
        let WriteGroup { position, ref mut batches, bytes, ref mut appends, client_records, client_bytes } = *group;
        let position = position.expect("a group with bytes has a place");
        let begun = self.sys.recent();
        appends.iter().for_each(|append| self.stages.add(Stage::Queue, append.since(), begun));
        self.pending.add(appends);
        self.tail.note_write(self.machine.borrow().active().base, position, bytes, batches);
        let uses_journal = self.chooses_journal(bytes);
        if uses_journal && self.lacks_token() {
            self.create_token().await;
        }
        let outcome = self.write_at_end(position, batches, !uses_journal && self.uses_direct_io()).await;
        let Some(is_durable) = self.complete_write(outcome, batches).await else { return };
        let written = self.sys.recent();
        self.stages.add(Stage::Append, begun, written);
        let after = self.machine.borrow().written();
        let is_sync_due = self.note_written(is_durable) && !uses_journal;
        let is_much_unsynced = self.unsynced.add_bytes(bytes as u64);
        self.traffic.add(|it| &it.messages_in, client_records);
        self.traffic.add(|it| &it.bytes_in, client_bytes);
        self.load.note_write(bytes as u64);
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
            self.sync_with_snapshot();
        } else if is_sync_due {
            self.request_sync();
        }
        if !is_durable {
            self.start_writeback(position.plus(bytes as u64), written);
        }
        if (is_much_unsynced || self.index_is_due())
            && let Err(error) = self.flush_index().await
        {
            self.write_failed("index write", &error).await;
        }
    }

    /// Writes the transactions that the batches have aborted. Handles a failure of either write, and returns `None`.
    async fn complete_write(
        self: &Rc<Self>,
        outcome: Result<bool, DirectWriteError>,
        batches: &mut Vec<StampedBatch>,
    ) -> Option<bool> {
        let (what, error) = match outcome {
            // Order: a reader of committed data looks there as soon as it sees that a marker has ended its transaction.
            Ok(is_durable) => match self.write_aborted().await {
                Ok(()) => return Some(is_durable),
                Err(error) => ("write of aborted transactions", DirectWriteError::Before(error)),
            },
            Err(error) => ("write", error),
        };
        batches.clear();
        match error {
            DirectWriteError::Before(error) => self.write_failed(what, &error).await,
            DirectWriteError::Within(error) => self.fence(what, &error),
        }
        None
    }

    /// Writes batches at the log's end. True if they are on the device then.
    async fn write_at_end(
        self: &Rc<Self>,
        position: FilePosition,
        batches: &[StampedBatch],
        is_direct: bool,
    ) -> Result<bool, DirectWriteError> {
        let slices = || batches.iter().flat_map(StampedBatch::to_bytes).collect::<Vec<_>>();
        if is_direct {
            if self.write_direct(position, &slices()).await? {
                return Ok(true);
            }
        } else {
            self.leave_direct_io(false).await.map_err(DirectWriteError::Before)?;
        }
        let log = self.files.active_log();
        let borrowed = batches.iter().flat_map(StampedBatch::slices);
        if !self.sys.try_write_at(&log, position, borrowed).map_err(DirectWriteError::Before)? {
            self.sys.write_at(&log, position, slices()).await.map_err(DirectWriteError::Before)?;
        }
        Ok(false)
    }

    /// Notes that all admitted batches were written, and answers the appends that this acknowledges. True if the
    /// topic's `flush.messages` requires a sync.
    fn note_written(&self, is_durable: bool) -> bool {
        // A write to the device makes the log durable only if all before it is on the device too.
        let was_durable = self.is_all_durable();
        let (has_moved, is_sync_due) = {
            let mut machine = self.machine.borrow_mut();
            let mut has_moved = machine.wrote();
            if is_durable
                && was_durable
                && let Some(target) = machine.sync_target()
            {
                has_moved |= machine.synced(target);
            }
            (has_moved, machine.unsynced_records() >= machine.settings().flush_messages)
        };
        // Followers may read what consumers may not see yet.
        self.notify_readers();
        if has_moved {
            self.progressed();
        }
        self.acknowledge();
        is_sync_due
    }

    /// Writes a producer snapshot and requests a sync, so that a recovery has little to read behind them.
    fn sync_with_snapshot(self: &Rc<Self>) {
        let this = Rc::clone(self);
        let snapshot = self.machine.borrow().producers().to_snapshot();
        let end = self.machine.borrow().log_end();
        self.sys.spawn("snapshot", async move {
            if let Err(error) = this.store_producer_snapshot(end, snapshot).await {
                tracing::warn!(target: LOGGER, partition = %this.name, %error, "producer snapshot could not be written");
            }
            this.request_sync();
        });
    }
}
