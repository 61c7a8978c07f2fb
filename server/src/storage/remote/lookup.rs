//! Looks up remote records in the cache. A miss starts a download and returns at once, so a reader never waits for the
//! store while it holds a lock or has other partitions.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use corelane_core::base::{FilePosition, Monotonic, Offset, Timestamp};
use corelane_core::limits::REMOTE_STREAMS_OF_A_LOG_MAX;
use corelane_core::log::aborted::AbortedTransaction;
use corelane_core::log::read_plan::HeaderWalk;
use corelane_core::remote::run::Selection;

use super::cache::close_stalled;
use super::download::Downloader;
use super::objects::{MissingPart, ReadFailure};
use super::reader::RemoteReader;
use super::stream::{Phase, SharedRun, Stream};
use crate::sys::{Class, Sys};
use crate::task_sync::{Either, LocalBoxFuture, Signal, first_of};

/// The reads of one log's remote records.
#[derive(Default)]
pub(in crate::storage) struct LogReads {
    pub(super) streams: RefCell<Vec<Rc<Stream>>>,
    /// The part that the health report names as missing.
    pub(super) missing: Cell<Option<MissingPart>>,
    /// Counts the events after which a lookup that had to wait is worth repeating.
    changes: Cell<u64>,
    changed: Signal,
}

/// Selects remote records.
#[derive(Clone, Copy)]
pub(crate) struct RemoteQuery {
    /// The first offset to read. It lies below the local log start.
    pub(crate) offset: Offset,
    /// The first offset that the reader may not see.
    pub(crate) end: Offset,
    /// The first batch is taken whatever its size.
    pub(crate) bytes_max: u64,
    /// The reader needs the aborted transactions.
    pub(crate) committed_only: bool,
}

/// The result of a lookup.
pub(crate) enum Lookup {
    Found(RemoteRecords, RemoteAborts),
    /// Compaction has removed the rest of the remote records.
    Local,
    /// The reader may not see the next batch yet.
    Hidden,
    /// The log's remote readers are notified when it is worth asking again.
    Pending,
    Failed(ReadFailure),
}

/// The aborted transactions among remote records.
#[derive(Default)]
pub(in crate::storage) struct RemoteAborts {
    /// Those whose markers are remote too.
    pub(in crate::storage) listed: Vec<AbortedTransaction>,
    /// The offsets for which the local transaction indexes may list more.
    pub(in crate::storage) local_search: Option<Range<Offset>>,
}

/// Whole batches in the cache. This does not keep them there, so a consumer that pauses pins no memory.
pub struct RemoteRecords {
    run: Weak<SharedRun>,
    pub(crate) selection: Selection,
}

impl RemoteRecords {
    /// The batches, unless they have been evicted. The caller must copy what it keeps.
    pub(crate) fn bytes(&self) -> Option<Bytes> {
        Some(self.run.upgrade()?.batches().slice(self.selection.bytes.clone()))
    }

    /// The batches that fit `bytes_max` for a response, and at least the first. Empty after an eviction.
    pub(crate) fn deliver(&self, bytes_max: usize) -> Bytes {
        let Some(run) = self.run.upgrade() else { return Bytes::new() };
        let batches = whole_batches(run.batches().slice(self.selection.bytes.clone()), bytes_max);
        if self.selection.bytes.start + batches.len() == run.batches().len() {
            run.is_delivered.store(true, Ordering::Relaxed);
        }
        run.pin_or_copy(batches)
    }

    pub(crate) fn whole_bytes(&self) -> u64 {
        self.selection.bytes.len() as u64
    }
}

impl<S: Sys> RemoteReader<S> {
    /// Looks up records for a consumer. The query's offset advances past the end of a segment that compaction has
    /// removed.
    #[inline(never)]
    pub(in crate::storage) fn find(self: &Rc<Self>, query: &mut RemoteQuery) -> Lookup {
        let (stream, run, first) = loop {
            if query.offset >= query.end {
                return Lookup::Hidden;
            }
            if !self.machine.borrow().is_remote(query.offset) {
                return Lookup::Local;
            }
            let (stream, run) = match self.cached_run(query.offset, false) {
                Ok(found) => found,
                Err(lookup) => return lookup,
            };
            match run.batch_from(query.offset) {
                Some(first) => break (stream, run, first),
                None => query.offset = run.offsets.end,
            }
        };
        if first.last_offset >= query.end {
            return Lookup::Hidden;
        }
        stream.fetch_bytes_max.update(|bytes| bytes.max(query.bytes_max));
        let selection = run.select(first, query.end, query.bytes_max);
        let records = RemoteRecords { run: Arc::downgrade(&run), selection };
        if !query.committed_only || !run.has_transactions {
            return Lookup::Found(records, RemoteAborts::default());
        }
        drop(run);
        match self.aborts_among(&stream, query.offset..records.selection.end) {
            Some(aborts) => Lookup::Found(records, aborts),
            None => self.wait_for(&stream, query.offset, false),
        }
    }

    /// The aborted transactions in a range. `None` until the stream has downloaded the indexes that may list them.
    fn aborts_among(&self, stream: &Stream, Range { start, end }: Range<Offset>) -> Option<RemoteAborts> {
        stream.aborts_wanted_to.set(stream.end());
        stream.changed.raise();
        let list = stream.aborts.borrow();
        let unscanned = (!list.is_complete_to(end)).then(|| list.scanned_to()..end);
        if unscanned.as_ref().is_some_and(|rest| rest.start < self.machine.borrow().local_start()) {
            stream.awaits_aborts.set(true);
            return None;
        }
        Some(RemoteAborts { listed: list.within(start, end), local_search: unscanned })
    }

    /// The run that has a remote offset. The error is [`Lookup::Pending`] or [`Lookup::Failed`].
    fn cached_run(self: &Rc<Self>, offset: Offset, is_search: bool) -> Result<(Rc<Stream>, Arc<SharedRun>), Lookup> {
        let best = {
            let streams = self.reads.streams.borrow();
            let machine = self.machine.borrow();
            streams.iter().filter(|stream| !stream.fits(machine.lineage())).for_each(|stream| stream.close());
            let ranked = streams.iter().rev().filter_map(|stream| Some((stream.rank(offset)?, stream)));
            ranked.max_by_key(|(rank, _)| *rank).map(|(_, stream)| Rc::clone(stream))
        };
        let Some(stream) = best else { return Err(self.start_stream(offset, is_search)) };
        match stream.visit(offset, self.sys.recent()) {
            Some(run) => Ok((stream, run)),
            None => Err(self.wait_for(&stream, offset, is_search)),
        }
    }

    /// The answer for a reader that needs more than its stream has.
    fn wait_for(self: &Rc<Self>, stream: &Stream, offset: Offset, is_search: bool) -> Lookup {
        match &mut *stream.phase.borrow_mut() {
            Phase::Working => {
                stream.is_searched.update(|is_searched| is_searched || is_search);
                // The local start may have risen since its task last looked.
                stream.changed.raise();
                return Lookup::Pending;
            }
            Phase::Failed { failure, reported_at } => {
                reported_at.get_or_insert(self.sys.recent());
                return Lookup::Failed(failure.clone());
            }
            Phase::Broken | Phase::Closed => {}
        }
        stream.close();
        self.start_stream(offset, is_search)
    }

    fn start_stream(self: &Rc<Self>, offset: Offset, is_search: bool) -> Lookup {
        let now = self.sys.recent();
        let open = self.reads.streams.borrow().iter().filter(|stream| !stream.is_closed()).count();
        if open < REMOTE_STREAMS_OF_A_LOG_MAX || close_stalled(self.reads.streams.borrow().iter(), now) {
            let stream = Stream::new(&self.tier.cache.memory, offset, now);
            stream.is_searched.set(is_search);
            self.reads.streams.borrow_mut().push(Rc::clone(&stream));
            self.tier.cache.add(&stream, self);
            let task: LocalBoxFuture<'static, ()> = Box::pin(Downloader::new(self, &stream).run());
            self.sys.spawn_as(Class::Heavy, "remote reads", task);
        }
        Lookup::Pending
    }

    /// Waits for the batches from a remote offset on, and returns them with the offset behind them. They are a part of
    /// the cache. The caller holds no lock, and drops the future when it has waited enough.
    pub(super) fn await_batches(
        self: &Rc<Self>,
        offset: Offset,
        is_search: bool,
    ) -> LocalBoxFuture<'_, Result<(Bytes, Offset), ReadFailure>> {
        Box::pin(async move {
            loop {
                if !self.machine.borrow().is_remote(offset) {
                    return Err(ReadFailure::passing(format!("offset {offset} is no longer remote")));
                }
                match self.cached_run(offset, is_search) {
                    Ok((_, run)) => {
                        let from = run.batch_from(offset).map(|first| run.select(first, offset, 0).bytes.start);
                        return Ok((from.map_or_else(Bytes::new, |from| run.batches().slice(from..)), run.offsets.end));
                    }
                    Err(Lookup::Failed(failure)) => return Err(failure),
                    Err(_) => self.reads.changed.next().await,
                }
            }
        })
    }

    /// A copy of whole batches from a remote offset on, at least one unless compaction has removed them.
    pub(crate) async fn read(
        self: &Rc<Self>,
        offset: Offset,
        bytes_max: usize,
        deadline: Monotonic,
    ) -> Result<Bytes, ReadFailure> {
        match first_of(self.await_batches(offset, false), self.sys.sleep_until(deadline)).await {
            Either::First(found) => Ok(Bytes::copy_from_slice(&whole_batches(found?.0, bytes_max))),
            Either::Second(()) => Err(ReadFailure::passing("the records are being downloaded")),
        }
    }

    /// The largest timestamp of the segment that has a remote offset, if that is known without a download.
    pub(crate) fn max_timestamp(&self, offset: Offset) -> Option<Timestamp> {
        let readable = self.history()?.find(offset, self.machine.borrow().lineage())?;
        Some(readable.segment.max_timestamp).filter(|time| *time >= Timestamp(0))
    }

    /// Changes whenever the remote readers are notified.
    pub(crate) fn changes(&self) -> u64 {
        self.reads.changes.get()
    }

    pub(in crate::storage) fn notify_readers(&self) {
        let reads = &self.reads;
        reads.changes.update(|changes| changes + 1);
        reads.changed.raise();
        if let Some(log) = self.observer.upgrade() {
            log.download_ended();
        }
    }
}

/// The leading batches that fit `bytes_max`, and at least the first.
fn whole_batches(mut batches: Bytes, bytes_max: usize) -> Bytes {
    if batches.len() > bytes_max {
        let walk = HeaderWalk::new(&batches, FilePosition(0)).map_while(Result::ok);
        let last = walk.take_while(|it| it.position.0 == 0 || it.end.0 <= bytes_max as u64).last();
        batches.truncate(last.and_then(|last| usize::try_from(last.end.0).ok()).unwrap_or(0));
    }
    batches
}
