//! Finds the segment of a remote offset, reads parts of its objects, and reports those that are missing.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::Offset;
use corelane_core::limits::REMOTE_INDEX_WINDOW_BYTES;
use corelane_core::remote::history::{Readable, RemoteHistory};
use corelane_core::remote::manifest::{InvalidObject, Manifest};
use corelane_core::remote::objects::ObjectKeys;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};

use super::reader::RemoteReader;
use super::{Freshness, damaged};
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

/// The parts of a remote segment that a read needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::storage) enum Part {
    /// The record in the metadata topic that marks the copy as finished.
    Record,
    Manifest,
    Indexes,
    Log,
}

/// A part that is absent or corrupt.
#[derive(Clone, Copy, Debug)]
pub(super) struct MissingPart {
    part: Part,
    /// The offset whose read needs it.
    offset: Offset,
}

/// The reason why remote records cannot be read now.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ReadFailure {
    message: String,
    missing: Option<MissingPart>,
}

impl ReadFailure {
    /// Whether data is missing or corrupt, as opposed to an outage of the store or of the metadata topic.
    pub(crate) fn is_lasting(&self) -> bool {
        self.missing.is_some()
    }

    pub(super) fn passing(message: impl Into<String>) -> Self {
        Self { message: message.into(), missing: None }
    }

    pub(super) fn of_store(error: StoreError, part: Part, offset: Offset) -> Self {
        let is_missing = matches!(error.fault, StoreFault::NotFound | StoreFault::Damaged);
        Self { message: error.message, missing: is_missing.then_some(MissingPart { part, offset }) }
    }

    pub(super) fn corrupt(key: &str, error: &InvalidObject, part: Part, offset: Offset) -> Self {
        Self::of_store(damaged(key, error), part, offset)
    }
}

/// A remote segment with its manifest.
pub(in crate::storage) struct OpenSegment {
    pub(in crate::storage) readable: Readable,
    /// The offset for which it was opened.
    pub(in crate::storage) from: Offset,
    pub(in crate::storage) keys: ObjectKeys,
    pub(in crate::storage) manifest: Arc<Manifest>,
}

/// Consecutive entries of an index.
pub(in crate::storage) struct Window {
    pub(in crate::storage) entries: Bytes,
    /// The place of the later entries in the `.indexes` object.
    pub(in crate::storage) rest: Range<u64>,
}

impl<S: Sys> RemoteReader<S> {
    /// The segment that has the record at `offset`.
    pub(super) async fn find_segment(self: &Rc<Self>, offset: Offset) -> Result<Readable, ReadFailure> {
        let find = |history: RemoteHistory| history.find(offset, self.machine.borrow().lineage());
        let mut found = self.history().and_then(find);
        if found.is_none() {
            found = self.ask_for_history(Freshness::Uncommitted).await.ok().and_then(find);
        }
        if found.is_none() {
            let history = self.load_history(Freshness::Current).await;
            found = find(history.map_err(|error| ReadFailure::passing(error.0))?);
        }
        // The copies go when tiering ends, also while this replica is out of sync. Nothing is lost then.
        if found.is_none() && self.machine.borrow().lacks_records() {
            return Err(ReadFailure::passing(format!("offset {offset} is still to be fetched from another replica")));
        }
        let readable = found.ok_or_else(|| ReadFailure {
            message: format!("no remote segment has offset {offset}"),
            missing: Some(MissingPart { part: Part::Record, offset }),
        })?;
        self.note_found(Part::Record, offset..readable.end);
        Ok(readable)
    }

    pub(super) fn open_segment(
        &self,
        readable: Readable,
        from: Offset,
    ) -> LocalBoxFuture<'_, Result<OpenSegment, ReadFailure>> {
        Box::pin(async move {
            let tier = &self.tier;
            let keys = tier.keys(&self.topic, self.key, &readable.segment);
            let _permit = tier.cache.permit_small_download().await;
            let manifest = tier.manifest(&keys).await.map_err(|it| ReadFailure::of_store(it, Part::Manifest, from))?;
            self.note_found(Part::Manifest, readable.segment.start..readable.end);
            Ok(OpenSegment { readable, from, keys, manifest: Arc::new(manifest) })
        })
    }

    /// Reads the first entries of a part of an index.
    pub(super) fn read_window<'a>(
        &'a self,
        segment: &'a OpenSegment,
        index: Range<u64>,
        entry_bytes: usize,
    ) -> LocalBoxFuture<'a, Result<Window, ReadFailure>> {
        Box::pin(async move {
            let bytes =
                (index.end - index.start).min(REMOTE_INDEX_WINDOW_BYTES) / entry_bytes as u64 * entry_bytes as u64;
            if bytes == 0 {
                return Ok(Window { entries: Bytes::new(), rest: index.end..index.end });
            }
            let tier = &self.tier;
            let _permit = tier.cache.permit_small_download().await;
            let range = index.start..index.start + bytes;
            let rest = range.end..index.end;
            let call = StoreCall::Get { key: segment.keys.indexes.clone(), range: Some(range), bytes_max: bytes };
            let entries = tier.call(call).await.map_err(|it| ReadFailure::of_store(it, Part::Indexes, segment.from))?;
            self.note_found(Part::Indexes, segment.readable.segment.start..segment.readable.end);
            Ok(Window { entries, rest })
        })
    }

    /// Reads the entries around the point in an index where `lies_before` becomes false, including the last entry
    /// before it. A large index takes a few downloads, and no more memory than a small one.
    pub(super) fn search_index<'a>(
        &'a self,
        segment: &'a OpenSegment,
        index: Range<u64>,
        entry_bytes: usize,
        lies_before: &'a dyn Fn(&[u8]) -> bool,
    ) -> LocalBoxFuture<'a, Result<Window, ReadFailure>> {
        Box::pin(async move {
            let size = entry_bytes as u64;
            let count = REMOTE_INDEX_WINDOW_BYTES / size;
            // The last entry that lies before, if any does, is in `low..high`.
            let mut low = 0;
            let mut high = (index.end - index.start) / size;
            loop {
                let spare = (high - low).saturating_sub(count);
                let first = low + spare / 2;
                let window = self.read_window(segment, index.start + first * size..index.end, entry_bytes).await?;
                let mut entries = window.entries.chunks_exact(entry_bytes);
                if spare > 0 && first > low && !entries.next().is_some_and(lies_before) {
                    high = first;
                } else if spare > 0 && entries.next_back().is_some_and(lies_before) {
                    low = first + count - 1;
                } else {
                    return Ok(window);
                }
            }
        })
    }

    /// Counts a failed read, and reports a missing object.
    pub(super) async fn note_failure(self: &Rc<Self>, failure: &ReadFailure) {
        self.tier.counters.count(&self.topic, |totals| totals.fetch_errors += 1);
        let Some(MissingPart { part, offset }) = failure.missing else { return };
        if part != Part::Record {
            // The leader may have deleted the segment since the history was loaded.
            let id = || Some(self.history()?.find(offset, self.machine.borrow().lineage())?.segment.id);
            let tried = id();
            if self.load_history(Freshness::Current).await.is_ok() && id() != tried {
                return;
            }
        }
        if !self.machine.borrow().is_remote(offset) {
            return;
        }
        if self.reads.missing.replace(failure.missing).is_none() {
            let mut lacking = self.tier.cache.lacking.borrow_mut();
            lacking.retain(|reader| !std::ptr::eq(reader.as_ptr(), Rc::as_ptr(self)));
            lacking.push(Rc::downgrade(self));
            tracing::error!(
                partition = %self.name, %offset, error = %failure,
                "remote records cannot be read, and their readers wait; `corelane tiered verify --records` shows the damage"
            );
        }
        self.tier.counters.set(self.key, |state| state.missing = Some(failure.message.clone()));
    }

    /// Ends the report of a missing part that has been read now.
    pub(super) fn note_found(&self, part: Part, offsets: Range<Offset>) {
        if self.reads.missing.get().is_some_and(|it| it.part == part && offsets.contains(&it.offset)) {
            self.reads.missing.set(None);
            if let Some(state) = self.tier.counters.partitions.borrow_mut().get_mut(&self.key) {
                state.missing = None;
            }
        }
    }

    /// Ends the report of a missing part whose records have been deleted. Returns whether the report stands.
    pub(super) fn still_lacks_object(&self) -> bool {
        let missing = &self.reads.missing;
        if let Some(MissingPart { part, offset }) =
            missing.get().filter(|it| !self.machine.borrow().is_remote(it.offset))
        {
            self.note_found(part, offset..offset.plus(1));
        }
        missing.get().is_some()
    }
}
