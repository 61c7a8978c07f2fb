//! The task of a stream. It outlives the fetch that has started it.
//!
//! Three loops run side by side: one starts the downloads, one verifies them in order, and one reads the indexes of
//! aborted transactions. The first failure ends them all.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::Offset;
use corelane_core::limits::{
    REMOTE_FAILURE_WAIT_MS, REMOTE_FIRST_RANGE_BYTES, REMOTE_RANGE_BYTES_MIN, REMOTE_RANGES_MAX,
};
use corelane_core::log::aborted::{ABORTED_BYTES, parse};
use corelane_core::log::index::{OFFSET_ENTRY_BYTES, OffsetIndex};
use corelane_core::remote::history::Readable;
use corelane_core::remote::manifest::StoredRange;
use corelane_core::remote::run::Assembler;
use corelane_core::remote::store::{StoreCall, StoreError};

use super::RemoteTier;
use super::memory::Reservation;
use super::objects::{OpenSegment, Part, ReadFailure};
use super::reader::RemoteReader;
use super::stream::{Phase, Stream};
use crate::sys::Sys;
use crate::task_sync::{Either, Slot, first_of};

/// Downloads the records of one stream.
pub(in crate::storage) struct Downloader<S: Sys> {
    reader: Rc<RemoteReader<S>>,
    tier: Rc<RemoteTier<S>>,
    stream: Rc<Stream>,
    /// The segments after the one that is being read.
    opening: RefCell<VecDeque<Opening>>,
    queue: RefCell<VecDeque<Download>>,
    pending: Cell<PendingRanges>,
}

/// A segment while it is read.
struct Reading {
    segment: OpenSegment,
    assembler: RefCell<Assembler>,
    /// The memory of the incomplete batch that the assembler carries over to the next range.
    carried: RefCell<Reservation>,
}

/// A range on its way. Its memory stays reserved until the store has answered.
struct Download {
    reading: Rc<Reading>,
    range: StoredRange,
    answer: Rc<Slot<Answer>>,
}

/// The store's response for a range, and the memory that was reserved for it.
struct Answer {
    stored: Result<Bytes, StoreError>,
    memory: Reservation,
}

/// The ranges that are queued or being verified.
#[derive(Clone, Copy, Default)]
struct PendingRanges {
    count: usize,
    /// Their size after decoding.
    bytes: u64,
}

/// A segment whose manifest is on its way.
struct Opening {
    readable: Readable,
    answer: Rc<Slot<Result<OpenSegment, ReadFailure>>>,
}

impl<S: Sys> Downloader<S> {
    pub(in crate::storage) fn new(reader: &Rc<RemoteReader<S>>, stream: &Rc<Stream>) -> Self {
        let tier = Rc::clone(&reader.tier);
        Self {
            reader: Rc::clone(reader),
            tier,
            stream: Rc::clone(stream),
            opening: RefCell::default(),
            queue: RefCell::default(),
            pending: Cell::default(),
        }
    }

    /// Runs until the stream is closed.
    pub(in crate::storage) async fn run(self) {
        // Order: let the reader register its watch before any notification.
        self.reader.sys.yield_now().await;
        first_of(self.stream.until(|| self.stream.is_closed()), self.work()).await;
        self.reader.reads.streams.borrow_mut().retain(|stream| !stream.is_closed());
        self.reader.notify_readers();
    }

    async fn work(&self) {
        let Self { reader, stream, .. } = self;
        let records = first_of(self.request_ranges(), self.assemble_ranges());
        let (failure, is_awaited) = match first_of(records, self.list_aborts()).await {
            Either::First(Either::First(failure) | Either::Second(failure)) => (failure, stream.is_starving()),
            Either::Second(failure) => (failure, true),
        };
        self.queue.take();
        Box::pin(reader.note_failure(&failure)).await;
        if is_awaited {
            reader.sys.sleep_until(reader.sys.now().plus_ms(REMOTE_FAILURE_WAIT_MS)).await;
        }
        stream.phase.replace(if is_awaited { Phase::Failed { failure, reported_at: None } } else { Phase::Broken });
        reader.notify_readers();
        std::future::pending().await
    }

    async fn request_ranges(&self) -> ReadFailure {
        let Self { reader, stream, .. } = self;
        let mut from = stream.end();
        loop {
            let is_wanted = || self.is_needed() || stream.passed_bytes.get() > 0;
            stream.is_at_end.set(!reader.machine.borrow().is_remote(from));
            stream.until(|| is_wanted() && reader.machine.borrow().is_remote(from)).await;
            stream.is_at_end.set(false);
            let reading = match self.open(from).await {
                Ok(reading) => Rc::new(reading),
                Err(failure) => {
                    // The earlier records are delivered first.
                    stream.until(|| self.pending.get().count == 0).await;
                    return failure;
                }
            };
            let mut position = reading.assembler.borrow().next_range(0).start;
            // An empty object must be looked at too.
            while let Some((range, memory)) = self.admit(&reading, position).await {
                position = range.original.end;
                self.start(&reading, range, memory);
                if position >= reading.segment.manifest.log_bytes() {
                    break;
                }
            }
            from = reading.segment.readable.end;
        }
    }

    /// Whether a reader waits while no download is in progress.
    fn is_needed(&self) -> bool {
        self.stream.is_starving() && self.pending.get().count == 0
    }

    async fn find_segment(&self, offset: Offset) -> Result<Readable, ReadFailure> {
        let readable = Box::pin(self.reader.find_segment(offset)).await?;
        self.stream.rely_on(readable.end, self.reader.machine.borrow().lineage());
        Ok(readable)
    }

    async fn open(&self, from: Offset) -> Result<Reading, ReadFailure> {
        let readable = self.find_segment(from).await?;
        let early = self.opening.borrow_mut().pop_front().filter(|it| it.readable == readable);
        if early.is_none() {
            self.opening.take();
        }
        self.open_ahead(&readable);
        let opened = match early {
            Some(early) => early.answer.take().await.ok(),
            None => None,
        };
        let segment = match opened {
            Some(segment) => segment,
            None => self.reader.open_segment(readable, from).await?,
        };
        let base = segment.readable.segment.start;
        let log_bytes = segment.manifest.log_bytes();
        let mut entry = None;
        if from > base && log_bytes > REMOTE_RANGE_BYTES_MIN {
            let lies_before = |entry: &[u8]| OffsetIndex::new(base, entry).last().is_some_and(|it| it.offset <= from);
            let index = segment.manifest.offset_index();
            let window = self.reader.search_index(&segment, index, OFFSET_ENTRY_BYTES, &lies_before).await?;
            let index = OffsetIndex::new(base, &window.entries);
            entry = index.at_or_before(index.walk_start(from));
        }
        let assembler = RefCell::new(Assembler::new(&segment.readable, log_bytes, from, entry));
        Ok(Reading { segment, assembler, carried: RefCell::new(self.tier.cache.memory.nothing()) })
    }

    /// Asks for the manifests of the segments after `current`, as far as its reader is read ahead. Small segments would
    /// otherwise cost a round trip each.
    fn open_ahead(&self, current: &Readable) {
        let Self { reader, stream, .. } = self;
        let ahead_bytes = self.tier.cache.read_ahead(stream, reader.sys.now()).ahead_bytes;
        let history = reader.history().unwrap_or_default();
        let mut opening = self.opening.borrow_mut();
        while opening.len() < REMOTE_RANGES_MAX
            && current.segment.bytes + opening.iter().map(|it| it.readable.segment.bytes).sum::<u64>() < ahead_bytes
        {
            let from = opening.back().map_or(current.end, |last| last.readable.end);
            let next = history.find(from, reader.machine.borrow().lineage());
            let Some(readable) = next.filter(|_| reader.machine.borrow().is_remote(from)) else { return };
            let answer = Rc::new(Slot::default());
            opening.push_back(Opening { readable: readable.clone(), answer: Rc::clone(&answer) });
            let owner = Rc::clone(reader);
            reader.sys.spawn("remote manifest", async move { answer.fill(owner.open_segment(readable, from).await) });
        }
    }

    /// Waits until the range at `position` is wanted, and has memory and quota. `None` if the rest of the segment is
    /// not part of the log.
    async fn admit(&self, reading: &Reading, position: u64) -> Option<(StoredRange, Reservation)> {
        let Self { reader, stream, tier, .. } = self;
        let manifest = &reading.segment.manifest;
        let memory_bytes = |range: &StoredRange| {
            length(&range.original) + if manifest.is_compressed() { length(&range.stored) } else { 0 }
        };
        while !self.is_needed() && !reading.assembler.borrow().is_done() {
            let now = reader.sys.now();
            let own = tier.cache.read_ahead(stream, now);
            let far = tier.cache.read_far_ahead(stream, now);
            let PendingRanges { count, bytes } = self.pending.get();
            for (ahead, may_borrow) in [(far, far != own), (own, false)] {
                let range = manifest.locate(position..position + ahead.range_bytes);
                if count < REMOTE_RANGES_MAX
                    && stream.unread_bytes() + bytes + length(&range.original) <= ahead.ahead_bytes
                    && let Some(memory) = tier.cache.reserve_ahead(memory_bytes(&range), may_borrow, now)
                {
                    tier.cache.node().charge_quota(length(&range.stored), now);
                    return Some((range, memory));
                }
            }
            stream.changed.next().await;
        }
        if reading.assembler.borrow().is_done() {
            return None;
        }
        first_of(stream.until(|| stream.is_searched.get()), tier.cache.await_quota(&reader.sys)).await;
        let range_bytes = tier.cache.read_ahead(stream, reader.sys.now()).range_bytes;
        let next = || manifest.locate(reading.assembler.borrow().next_range(range_bytes));
        let range = next();
        tier.cache.node().charge_quota(length(&range.stored), reader.sys.now());
        if let Some(memory) = tier.cache.reserve_at_once(memory_bytes(&range)) {
            return Some((range, memory));
        }
        // Drop the incomplete batch first. Streams that kept theirs while waiting could fill the cache and deadlock.
        reading.assembler.borrow_mut().drop_carry();
        reading.carried.replace(tier.cache.memory.nothing());
        let range = next();
        let memory = tier.cache.reserve(&reader.sys, memory_bytes(&range)).await;
        Some((range, memory))
    }

    fn start(&self, reading: &Rc<Reading>, range: StoredRange, memory: Reservation) {
        let bytes_max = length(&range.stored);
        let call =
            StoreCall::Get { key: reading.segment.keys.log.clone(), range: Some(range.stored.clone()), bytes_max };
        let answer = Rc::new(Slot::default());
        self.pending.update(|it| PendingRanges { count: it.count + 1, bytes: it.bytes + length(&range.original) });
        self.queue.borrow_mut().push_back(Download { reading: Rc::clone(reading), range, answer: Rc::clone(&answer) });
        self.stream.changed.raise();
        let tier = Rc::clone(&self.tier);
        let topic = self.reader.topic.clone();
        self.reader.sys.spawn("remote range", async move {
            tier.counters.count(&topic, |totals| totals.fetch_requests += 1);
            let result = if bytes_max == 0 { Ok(Bytes::new()) } else { tier.call(call).await };
            if result.is_ok() {
                tier.counters.count(&topic, |totals| totals.fetched_bytes += bytes_max);
            }
            answer.fill(Answer { stored: result, memory });
        });
    }

    async fn assemble_ranges(&self) -> ReadFailure {
        loop {
            self.stream.until(|| !self.queue.borrow().is_empty()).await;
            let Some(download) = self.queue.borrow_mut().pop_front() else { continue };
            let bytes = length(&download.range.original);
            if let Err(failure) = self.assemble(download).await {
                return failure;
            }
            self.pending.update(|it| PendingRanges { count: it.count - 1, bytes: it.bytes - bytes });
            self.stream.changed.raise();
        }
    }

    async fn assemble(&self, Download { reading, range, answer }: Download) -> Result<(), ReadFailure> {
        let Self { reader, stream, .. } = self;
        let mut assembler = reading.assembler.borrow().clone();
        if assembler.is_done() {
            return Ok(());
        }
        let Answer { stored, mut memory } = answer.take().await;
        let stored = stored.map_err(|error| ReadFailure::of_store(error, Part::Log, stream.end()))?;
        let manifest = Arc::clone(&reading.segment.manifest);
        let is_small = length(&range.original) + assembler.carried_bytes() <= 2 * REMOTE_RANGE_BYTES_MIN;
        let spare_bytes = self.add_spare(&mut memory, length(&range.original));
        let verify = move || match manifest.decode(&range, stored) {
            Ok(bytes) => (assembler.push_in_place(range.original.start, bytes, spare_bytes), assembler),
            Err(error) => ((Vec::new(), Err(error)), assembler),
        };
        let ((runs, result), assembler) = if is_small {
            reader.sys.pace().await;
            verify()
        } else {
            reader.sys.spawn_blocking(verify).await
        };
        memory.merge(reading.carried.replace(self.tier.cache.memory.nothing()));
        reading.carried.replace(memory.split_off(assembler.carried_bytes()));
        reading.assembler.replace(assembler);
        for run in runs {
            reader.note_found(Part::Log, run.offsets.clone());
            let is_awaited = stream.is_starving();
            let memory = memory.split_off(run.memory_bytes);
            stream.push(run, memory, reader.sys.now());
            if is_awaited {
                reader.notify_readers();
            }
        }
        result.map_err(|error| ReadFailure::corrupt(&reading.segment.keys.log, &error, Part::Log, stream.end()))
    }

    /// Reserves the memory with which the batches of a large range can stay in place, if no reader needs it. Returns
    /// its size.
    fn add_spare(&self, memory: &mut Reservation, range_bytes: u64) -> usize {
        let bytes = range_bytes / 2;
        // A fetch gets one run. The short one would double the round trips of a reader that takes whole ranges.
        let is_large = range_bytes > REMOTE_FIRST_RANGE_BYTES && self.stream.fetch_bytes_max.get() <= bytes;
        let Some(spare) = is_large.then(|| self.tier.cache.reserve_spare(bytes)).flatten() else { return 0 };
        memory.merge(spare);
        bytes as usize
    }

    /// The offset from which remote indexes must be read for a reader of committed data, if any must.
    fn next_abort_offset(&self) -> Option<Offset> {
        let aborts = self.stream.aborts.borrow();
        let machine = self.reader.machine.borrow();
        let from = aborts.scanned_to().max(machine.log_start());
        (!aborts.is_complete_to(self.stream.aborts_wanted_to.get()) && from < machine.local_start()).then_some(from)
    }

    async fn list_aborts(&self) -> ReadFailure {
        loop {
            self.stream.until(|| self.next_abort_offset().is_some()).await;
            let Some(from) = self.next_abort_offset() else { continue };
            if let Err(failure) = self.list_aborts_of_segment(from).await {
                return failure;
            }
            self.note_aborts();
            self.reader.sys.pace_small_step().await;
        }
    }

    async fn list_aborts_of_segment(&self, from: Offset) -> Result<(), ReadFailure> {
        let Self { reader, stream, .. } = self;
        let readable = self.find_segment(from).await?;
        let end = readable.end;
        if !readable.segment.has_no_aborts {
            let segment = reader.open_segment(readable, from).await?;
            let index = segment.manifest.transaction_index();
            let mut window = if from > segment.readable.segment.start {
                let lies_before = |entry: &[u8]| parse(entry).next().is_some_and(|it| it.last_offset < from);
                reader.search_index(&segment, index, ABORTED_BYTES, &lies_before).await?
            } else {
                reader.read_window(&segment, index, ABORTED_BYTES).await?
            };
            loop {
                let added = stream.aborts.borrow_mut().add(&std::mem::take(&mut window.entries), end);
                added.map_err(|error| ReadFailure::corrupt(&segment.keys.indexes, &error, Part::Indexes, from))?;
                if window.rest.is_empty() {
                    break;
                }
                self.note_aborts();
                stream.until(|| self.next_abort_offset().is_some()).await;
                window = reader.read_window(&segment, window.rest, ABORTED_BYTES).await?;
            }
        }
        stream.aborts.borrow_mut().skip_to(end);
        Ok(())
    }

    fn note_aborts(&self) {
        self.stream.charge_aborts();
        if self.next_abort_offset().is_none() && self.stream.end_wait_for_aborts(self.reader.sys.recent()) {
            self.reader.notify_readers();
        }
    }
}

fn length(range: &Range<u64>) -> u64 {
    range.end - range.start
}
