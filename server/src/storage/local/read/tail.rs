//! A log's part in the [tail cache](super::tail_cache): which writes enter it, and which reads may use it.
//!
//! The cache holds bytes of the active segment by their position. Reads are planned without it, so it affects neither
//! which records a reader sees nor when.
//!
//! | step | in the tail cache | in the page cache | on the device | told |
//! | --- | --- | --- | --- | --- |
//! | a write begins | its bytes, beyond every plan | any part | any part | nobody |
//! | it has ended, and is synced or replicated if need be | the same, until they are overwritten | all | as the topic promises | readers, the producer |
//! | it has failed | forgotten | a part, which is truncated | any part | the producer |
//! | the log is truncated | forgotten before the files change | the good part | the good part | readers plan again |
//! | the segment ends | forgotten, so no cleaning concerns the cache | all | soon all | nobody |
//! | the topic is deleted | unreachable, as the log is closed | gone | gone | readers |
//! | the process ends | gone | as without the cache | the same | |

use std::cell::Cell;
use std::rc::Rc;

use corelane_core::base::{FilePosition, Offset};
use corelane_core::limits::{SEND_FILE_BYTES_MIN, TAIL_WRITE_BYTES_MAX};
use corelane_core::record::StampedBatch;

use super::ReadHandle;
use super::tail_cache::{Cached, TailCache, WriteNumber};
use crate::storage::local::LocalLog;
use crate::sys::Sys;

pub(in crate::storage) struct Tail {
    pub(in crate::storage) cache: Rc<TailCache>,
    run: Cell<Option<Run>>,
    /// How many more appended bytes are cached unless a reader comes. Beyond that, the last reader is so far behind
    /// that it is served from the file.
    credit_bytes: Cell<u64>,
}

/// Consecutive writes at the end of a segment.
#[derive(Clone, Copy)]
struct Run {
    segment: Offset,
    start: FilePosition,
    end: FilePosition,
    newest: WriteNumber,
}

impl Tail {
    pub(in crate::storage::local) fn new(cache: Rc<TailCache>) -> Self {
        Self { cache, run: Cell::new(None), credit_bytes: Cell::new(0) }
    }

    /// Caches a write if a reader is near the end. Every write of the log must be passed here.
    pub(in crate::storage::local) fn note_write(
        &self,
        segment: Offset,
        position: FilePosition,
        len: usize,
        batches: &[StampedBatch],
    ) {
        let before = self.run.take().filter(|run| (run.segment, run.end) == (segment, position));
        self.credit_bytes.update(|bytes| bytes.saturating_sub(len as u64));
        if self.credit_bytes.get() > 0 && len <= TAIL_WRITE_BYTES_MAX {
            let slices = batches.iter().flat_map(StampedBatch::slices);
            let newest = self.cache.push(before.map(|run| run.newest), position, len, slices);
            let start = before.map_or(position, |run| run.start);
            self.run.set(Some(Run { segment, start, end: position.plus(len as u64), newest }));
        }
    }

    /// Invalidates the cached writes. Call it before the segment's bytes change other than by an append.
    pub(in crate::storage::local) fn forget(&self) {
        self.run.set(None);
    }
}

impl<S: Sys> LocalLog<S> {
    /// Notes a reader that is `behind_bytes` from the end, and will come again.
    pub(crate) fn note_reader(&self, behind_bytes: u64) {
        if behind_bytes < SEND_FILE_BYTES_MIN {
            self.tail.credit_bytes.set(SEND_FILE_BYTES_MIN);
        }
    }

    /// Where memory may have these bytes of a segment. `handle` is the segment's `.log`.
    pub(super) fn cached(
        &self,
        segment: Offset,
        handle: &ReadHandle<S::File>,
        position: FilePosition,
        len: u64,
    ) -> Cached {
        let covers = |run: &Run| run.segment == segment && run.start <= position && len < SEND_FILE_BYTES_MIN;
        let Some(run) = self.tail.run.get().filter(covers) else { return Cached::No };
        let cached = Cached::InRing(self.sys.shard(), run.newest);
        self.sys.audit_cache(&handle.file, position, || self.tail.cache.read(&cached, position, len as usize));
        cached
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::base::{ShardId, Timestamp};
    use corelane_core::record::{BatchBuilder, BatchOptions};

    use super::*;

    #[test]
    fn writes_are_cached_only_while_a_reader_is_near() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(Timestamp(1), None, Some(&[7; 1_000]), &[]);
        let batches = [StampedBatch::unchanged(&builder.build().unwrap())];
        let tail = Tail::new(Rc::new(TailCache::new(ShardId(0))));
        let len = batches[0].size_bytes();
        let is_cached = |number: &usize| {
            tail.note_write(Offset(0), FilePosition((number * len) as u64), len, &batches);
            tail.run.get().is_some()
        };
        assert_eq!((0..100).filter(is_cached).count(), 0);
        tail.credit_bytes.set(SEND_FILE_BYTES_MIN);
        assert_eq!((100..300).filter(is_cached).count(), SEND_FILE_BYTES_MIN as usize / len);
    }
}
