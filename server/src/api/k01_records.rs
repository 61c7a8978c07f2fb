//! Reads the records of a Fetch response by the plans of their owners, or leaves them in their files.

use std::io;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::read_plan::{ReadLimits, Walked};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::wire::stand_in;
use corelane_core::record::header::HEADER_BYTES;
use corelane_core::record::legacy::Format;

use super::k01_down_conversion::{convert, error_code};
use crate::request::memory_budget::ResponseMemory;
use crate::services::Services;
use crate::shard::{Shard, ShardSys};
use crate::storage::read::{Range, ReadResult};
use crate::subscription::table::Taken;

/// First version with a limit on the whole response, besides those on partitions.
const VERSION_WITH_BYTES_MAX: i16 = 3;

/// A partition of a response.
pub(super) struct ReadPartition<File> {
    pub(super) taken: Taken<File>,
    /// The records, or a stand-in of the same length for those in `file`.
    pub(super) records: Bytes,
    /// Records that are sent from their file.
    pub(super) file: Option<(File, FilePosition, u32)>,
    /// The offset of the next batch, if the batches that were read convert to no message for an old client.
    pub(super) skip_to: Option<Offset>,
}

impl<File> ReadPartition<File> {
    /// A partition whose records are not read yet.
    pub(super) fn new(taken: Taken<File>) -> Self {
        Self { taken, records: Bytes::new(), file: None, skip_to: None }
    }
}

/// Reads as many of the found records as the response may hold.
pub(super) async fn read_found<S: ShardSys>(
    services: &Services<S>,
    partitions: &mut [ReadPartition<S::File>],
    bytes_max: usize,
    version: i16,
) -> ResponseMemory {
    let format = Format::of_fetch(version);
    let mut found: Vec<_> = partitions.iter_mut().filter(|partition| partition.taken.result.range.is_some()).collect();
    // The first batch is sent even if it exceeds the limit.
    let whole = found.iter().flat_map(|partition| &partition.taken.result.range).map(|range| range.whole_bytes);
    let first = whole.clone().find(|bytes| *bytes > 0).unwrap_or(0);
    let needed = whole.sum::<u64>().min(bytes_max as u64).max(first);
    let needed = usize::try_from(needed).unwrap_or(usize::MAX);
    // Responses stay in memory until slow clients read them. Once they use up the budget, further ones are sent from
    // their files: that takes no memory, though it costs more time for small ones.
    let mut reservation = services.fetches.response_budget.reserve_up_to(needed);
    let options = ReadOptions {
        file_bytes_min: match format {
            // Records are converted in memory.
            Some(_) => u64::MAX,
            None if reservation.bytes() < needed => 0,
            None => FILE_BYTES_MIN,
        },
        may_copy: reservation.bytes() == needed,
        format,
        // Without a limit on the whole response, the first batch of each partition is sent whatever its size.
        each_is_first: version < VERSION_WITH_BYTES_MAX,
    };
    read_partitions(&services.shard, &mut found, bytes_max, options).await;
    reservation.settle(found.iter().filter(|partition| partition.file.is_none()).map(|p| p.records.len()).sum());
    reservation
}

/// Decides how the records of one response reach the socket.
#[derive(Clone, Copy)]
struct ReadOptions {
    /// Ranges of at least this size are sent from their file.
    file_bytes_min: u64,
    /// The memory budget allows copying the smaller ranges.
    may_copy: bool,
    /// The message format of an old client.
    format: Option<Format>,
    /// The first batch of every partition is sent whole, not only that of the first partition.
    each_is_first: bool,
}

/// From this size on, sending from the file costs less than copying the records into the response.
pub(super) const FILE_BYTES_MIN: u64 = 64 * 1024;

/// The stand-in for the whole batches of a range, if they are sent from their file, and their size.
fn from_file<File>(range: &Range<File>, limit: usize, is_first: bool, options: ReadOptions) -> Option<(Bytes, u32)> {
    let fits = is_first || range.whole_bytes <= limit as u64;
    let is_large = range.whole_bytes >= options.file_bytes_min;
    let bytes = u32::try_from(range.whole_bytes).ok().filter(|_| fits && is_large)?;
    Some((stand_in(bytes as usize)?, bytes))
}

/// Reads whole batches of each partition, up to the limits. The first partition with records gets at least one batch,
/// whatever its size, so that a consumer always makes progress.
async fn read_partitions<S: ShardSys>(
    shard: &Shard<S>,
    found: &mut [&mut ReadPartition<S::File>],
    bytes_max: usize,
    options: ReadOptions,
) {
    let mut left = bytes_max;
    let mut none_yet = true;
    for partition in found {
        let Some(range) = partition.taken.result.range.take() else { continue };
        let is_first = none_yet || (options.each_is_first && options.may_copy && left > 0);
        let limit = usize::try_from(partition.taken.wanted.bytes_max).unwrap_or(0).min(left);
        if let Some((stand_in, bytes)) = from_file(&range, limit, is_first, options) {
            (partition.records, partition.file) = (stand_in, Some((range.file, range.position, bytes)));
        } else if (limit > 0 && options.may_copy) || is_first {
            match (copy(shard, &range, limit, is_first).await, options.format) {
                (Ok(bytes), None) => partition.records = bytes,
                (Ok(bytes), Some(format)) => convert_into(shard, partition, bytes, format, limit).await,
                (Err(error), _) => {
                    tracing::error!(%error, "records could not be read");
                    partition.taken.result = ReadResult::failed(ErrorCode::KAFKA_STORAGE_ERROR);
                }
            }
        }
        if !partition.records.is_empty() {
            none_yet = false;
            left = left.saturating_sub(partition.records.len());
        }
    }
}

/// Gives a partition its records in the message format of an old client.
async fn convert_into<S: ShardSys>(
    shard: &Shard<S>,
    partition: &mut ReadPartition<S::File>,
    batches: Bytes,
    format: Format,
    limit: usize,
) {
    let limit = limit.max(batches.len());
    match convert(&shard.sys, batches, format, partition.taken.wanted.offset, limit).await {
        Ok(converted) if converted.messages.is_empty() => partition.skip_to = converted.next,
        Ok(converted) => partition.records = converted.messages.into(),
        Err(error) => {
            tracing::info!(%error, "records could not be converted for an old client");
            partition.taken.result = ReadResult::failed(error_code(error));
        }
    }
}

/// Reads the whole batches of a range that fit `limit`. If `is_first`, the first batch is read whatever its size.
async fn copy<S: ShardSys>(
    shard: &Shard<S>,
    range: &Range<S::File>,
    limit: usize,
    is_first: bool,
) -> io::Result<Bytes> {
    let available = usize::try_from(range.bytes).unwrap_or(usize::MAX);
    let wanted = limit.max(HEADER_BYTES).min(available);
    let chunk = shard.sys.read_at(&range.file, range.position, wanted).await?;
    let limits = ReadLimits {
        start: range.position,
        bytes_max: limit as u64,
        // The range has visible records only.
        readable_end: Offset(i64::MAX),
        is_first_batch_whole: is_first,
    };
    let (Walked::Found(end) | Walked::ReadAt(end)) = limits
        .find_end(&chunk, range.position)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "no batch where one should begin"))?;
    let whole = usize::try_from(end.0 - range.position.0).map_err(io::Error::other)?;
    if whole <= chunk.len() {
        return Ok(chunk.slice(..whole));
    }
    // The first batch alone is larger than the limit.
    shard.sys.read_at(&range.file, range.position, whole.min(available)).await
}
