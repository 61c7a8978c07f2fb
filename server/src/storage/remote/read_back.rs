//! Downloads a copy, and compares it with the local segments.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::Offset;
use corelane_core::limits::REMOTE_RANGE_BYTES_MAX;
use corelane_core::log::aborted::parse;
use corelane_core::partition::Segment;
use corelane_core::remote::history::Readable;
use corelane_core::remote::manifest::InvalidObject;
use corelane_core::remote::read_back::{Difference, Digest, LocalRecords, ReadBack};
use corelane_core::remote::store::{StoreCall, StoreError};

use super::damaged;
use crate::storage::log::PartitionLog;
use crate::sys::Sys;

impl<S: Sys> PartitionLog<S> {
    /// Describes the records at `offsets`, which lie in ended segments. The caller must check afterwards that none of
    /// them was removed meanwhile.
    pub(crate) async fn local_records(&self, offsets: Range<Offset>) -> io::Result<LocalRecords> {
        let (segments, epochs) = {
            let machine = self.machine.borrow();
            let all = machine.segments();
            let first = all.partition_point(|it| it.base <= offsets.start).saturating_sub(1);
            let segments: Vec<Segment> = all[first..].iter().take_while(|it| it.base < offsets.end).copied().collect();
            (segments, machine.epochs().clone())
        };
        let mut digest = Digest::of(offsets.clone());
        let mut aborted = Vec::new();
        for segment in &segments {
            self.walk_batches(segment, &mut |header, _| digest.add(header)).await?;
            let index = self.read_transaction_index(segment.base).await?.unwrap_or_default();
            aborted.extend(parse(&index).filter(|it| offsets.contains(&it.last_offset)));
        }
        let last = segments.last().map_or(offsets.end, |last| last.base);
        let aborted_later = self.aborted(last, offsets.end, offsets.end).await?;
        Ok(LocalRecords { digest, aborted, aborted_later, epochs })
    }

    /// Whether `copy` has the `local` records at `offsets`. It is false for an intact copy of other records.
    ///
    /// # Errors
    /// The store fails, or an object is missing or corrupt.
    pub(crate) async fn read_back(
        &self,
        copy: &Readable,
        offsets: Range<Offset>,
        local: LocalRecords,
    ) -> Result<bool, StoreError> {
        let tier = &self.remote_part().tier;
        let keys = tier.keys(&self.topic, self.key, &copy.segment);
        let manifest = Arc::new(tier.manifest(&keys).await?);
        if manifest.log_bytes() != copy.segment.bytes {
            return Err(damaged(&keys.manifest, &InvalidObject("it has another size for the segment".to_owned())));
        }
        let mut comparison = ReadBack::new(copy, tier.indexes(&keys, &manifest).await?, offsets);
        let mut result = Ok(());
        while result.is_ok()
            && let Some(wanted) = comparison.next_range(REMOTE_RANGE_BYTES_MAX)
        {
            let range = manifest.locate(wanted);
            let bytes_max = range.stored.end - range.stored.start;
            let call = StoreCall::Get { key: keys.log.clone(), range: Some(range.stored.clone()), bytes_max };
            let stored = if bytes_max == 0 { Bytes::new() } else { tier.call(call).await? };
            let manifest = Arc::clone(&manifest);
            let push = move || {
                let bytes = manifest.decode(&range, stored).map_err(Difference::Log);
                (bytes.and_then(|bytes| comparison.push(range.original.start, bytes)), comparison)
            };
            (result, comparison) = self.sys.spawn_blocking(push).await;
        }
        match self.sys.spawn_blocking(move || result.and_then(|()| comparison.finish(&local))).await {
            Ok(()) => Ok(true),
            Err(Difference::Records) => Ok(false),
            Err(Difference::Log(error)) => Err(damaged(&keys.log, &error)),
            Err(Difference::Indexes(error)) => Err(damaged(&keys.indexes, &error)),
        }
    }
}
