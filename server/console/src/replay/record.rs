//! A record between its read and its write, and the batches that are made of such records.

use corelane_core::base::Timestamp;
use corelane_core::record::{Batch, BatchBuilder, BatchOptions, Codec, Compression, Header, Record};

use crate::failure::{Failure, Result};
use crate::limits::replay::RECORD_BYTES_MAX;

/// These exceed the overhead in memory, and that in a batch together with the batch's header.
const RECORD_OVERHEAD_BYTES: usize = 192;
const HEADER_OVERHEAD_BYTES: usize = 64;

/// Partition and offset in the source.
pub(super) type Place = (i32, i64);

pub(super) struct OwnedRecord {
    pub(super) key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// `None` stands for the time of the write.
    time: Option<i64>,
    /// An upper bound of its size.
    pub(super) bytes: usize,
}

impl OwnedRecord {
    /// `None` if the record is too large to hold.
    pub(super) fn new(record: Record<'_>, time: Option<i64>) -> Option<Self> {
        let bytes = content_bytes(record) + RECORD_OVERHEAD_BYTES + HEADER_OVERHEAD_BYTES * record.headers.count();
        (bytes <= RECORD_BYTES_MAX).then(|| Self {
            key: record.key.map(Vec::from),
            value: record.value.map(Vec::from),
            headers: record.headers.map(|header| (header.key.into(), header.value.map(Vec::from))).collect(),
            time,
            bytes,
        })
    }
}

/// The bytes of key, value and headers.
pub(crate) fn content_bytes(record: Record<'_>) -> usize {
    let headers = record.headers.flat_map(|header| [Some(header.key), header.value]);
    headers.chain([record.key, record.value]).flatten().map(<[u8]>::len).sum()
}

/// A batch in LZ4 if that saves space. One above `bytes_max` gets zstd, as its source may have fitted only that way.
pub(super) fn pack(records: &[&OwnedRecord], options: BatchOptions, bytes_max: usize) -> Result<Batch> {
    let now = jiff::Timestamp::now().as_millisecond();
    let build = |codec| {
        let mut batch = BatchBuilder::new(BatchOptions { compression: Compression { codec, level: None }, ..options });
        for OwnedRecord { key, value, headers, time, .. } in records {
            let headers: Vec<_> = headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect();
            batch.append(Timestamp(time.unwrap_or(now)), key.as_deref(), value.as_deref(), &headers);
        }
        Ok::<_, Failure>((batch.size_bytes(), batch.build().map_err(Failure::invalid)?))
    };
    let (plain_bytes, compressed) = build(Codec::Lz4)?;
    match compressed.bytes().len() {
        bytes if bytes.min(plain_bytes) > bytes_max => Ok(build(Codec::Zstd)?.1),
        bytes if bytes < plain_bytes => Ok(compressed),
        _ => Ok(build(Codec::None)?.1),
    }
}
