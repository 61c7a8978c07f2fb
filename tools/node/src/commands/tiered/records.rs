//! Downloads the objects of one segment, and reads its batches as a broker does.

use std::ops::Range;
use std::sync::Arc;

use corelane_core::base::Offset;
use corelane_core::limits::{REMOTE_FIRST_RANGE_BYTES, REMOTE_INDEXES_BYTES_MAX, REMOTE_RANGE_BYTES_MAX};
use corelane_core::log::index::OffsetIndex;
use corelane_core::record::{Batch, Batches};
use corelane_core::remote::audit::Audit;
use corelane_core::remote::history::Readable;
use corelane_core::remote::manifest::{InvalidObject, Manifest, SegmentIndexes};
use corelane_core::remote::objects::ObjectKeys;
use corelane_core::remote::run::Assembler;
use corelane_core::remote::segment::RemoteSegment;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};
use corelane_store::BlockingStore;

use super::report::Kind;

/// The fault of an object.
pub(super) struct Flaw {
    pub(super) kind: Kind,
    pub(super) key: String,
    pub(super) message: String,
}

impl Flaw {
    pub(super) fn missing(key: &str) -> Self {
        Self { kind: Kind::Missing, key: key.to_owned(), message: "the store lacks an object".to_owned() }
    }

    pub(super) fn of_store(key: &str, error: StoreError) -> Self {
        let kind = match error.fault {
            StoreFault::NotFound => return Self::missing(key),
            StoreFault::Damaged => Kind::Unreadable,
            _ => Kind::Unverified,
        };
        Self { kind, key: key.to_owned(), message: error.message }
    }

    pub(super) fn unreadable(key: &str, error: InvalidObject) -> Self {
        Self { kind: Kind::Unreadable, key: key.to_owned(), message: error.0 }
    }

    fn corrupt(key: &str, error: InvalidObject) -> Self {
        Self { kind: Kind::Corrupt, ..Self::unreadable(key, error) }
    }

    pub(super) fn text(&self) -> String {
        format!("{}: {}", self.key, self.message)
    }
}

/// A segment whose manifest is read.
pub(super) struct Records<'a> {
    pub(super) store: &'a BlockingStore,
    pub(super) keys: &'a ObjectKeys,
    pub(super) manifest: &'a Manifest,
    pub(super) segment: &'a Arc<RemoteSegment>,
}

impl Records<'_> {
    /// Checks the checksum and the offsets of every batch, and the indexes.
    pub(super) fn audit(&self) -> Result<(), Flaw> {
        let of_indexes = |error| Flaw::corrupt(&self.keys.indexes, error);
        let indexes = self.indexes()?;
        let mut audit = Audit::new(self.segment, &indexes).map_err(of_indexes)?;
        let assembler = Assembler::new(&self.up_to(self.segment.end), self.segment.bytes, self.segment.start, None);
        self.read(assembler, REMOTE_RANGE_BYTES_MAX, &mut |batch| audit.add(&batch).map_err(of_indexes))?;
        audit.finish().map_err(of_indexes)
    }

    /// The batch that ends with `offset`.
    pub(super) fn batch_to(&self, offset: Offset) -> Result<Option<Batch>, Flaw> {
        let indexes = self.indexes()?;
        let index = OffsetIndex::new(self.segment.start, &indexes.offsets);
        let entry = index.at_or_before(index.walk_start(offset));
        let assembler = Assembler::new(&self.up_to(offset.plus(1)), self.segment.bytes, offset, entry);
        let mut last = None;
        self.read(assembler, REMOTE_FIRST_RANGE_BYTES, &mut |batch| {
            last = Some(batch);
            Ok(())
        })?;
        Ok(last)
    }

    fn up_to(&self, end: Offset) -> Readable {
        Readable { segment: Arc::clone(self.segment), end }
    }

    fn indexes(&self) -> Result<SegmentIndexes, Flaw> {
        let key = &self.keys.indexes;
        let get = StoreCall::Get { key: key.clone(), range: None, bytes_max: REMOTE_INDEXES_BYTES_MAX };
        let object = self.store.call(get).map_err(|error| Flaw::of_store(key, error))?;
        self.manifest.split_indexes(&object).map_err(|error| Flaw::corrupt(key, error))
    }

    fn read(
        &self,
        mut assembler: Assembler,
        range_bytes: u64,
        visit: &mut dyn FnMut(Batch) -> Result<(), Flaw>,
    ) -> Result<(), Flaw> {
        let key = &self.keys.log;
        while !assembler.is_done() {
            let range = self.manifest.locate(assembler.next_range(range_bytes));
            let Range { start, end } = range.stored;
            let get = StoreCall::Get { key: key.clone(), range: Some(start..end), bytes_max: end - start };
            let stored = self.store.call(get).map_err(|error| Flaw::of_store(key, error))?;
            let bytes = self.manifest.decode(&range, stored).map_err(|error| Flaw::corrupt(key, error))?;
            let (run, rest) = assembler.push(range.original.start, bytes);
            rest.map_err(|error| Flaw::corrupt(key, error))?;
            if let Some(run) = run {
                Batches::stored(run.batches().clone()).map_while(Result::ok).try_for_each(&mut *visit)?;
            }
        }
        Ok(())
    }
}
