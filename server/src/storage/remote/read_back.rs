//! Downloads a copy, and compares it with the local segments.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::Offset;
use corelane_core::limits::REMOTE_RANGE_BYTES_MAX;
use corelane_core::remote::history::Readable;
use corelane_core::remote::manifest::InvalidObject;
use corelane_core::remote::read_back::{Difference, LocalRecords, ReadBack};
use corelane_core::remote::store::{StoreCall, StoreError};

use super::damaged;
use super::reader::RemoteReader;
use crate::sys::Sys;

impl<S: Sys> RemoteReader<S> {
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
        let tier = &self.tier;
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
