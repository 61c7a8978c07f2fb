//! Reads the records of a Fetch response by the plans of their owners, or leaves them in their files.
//!
//! | step | memory | bound |
//! | --- | --- | --- |
//! | a plan is in a notice or a subscription | its aborted transactions | `PLANNED_ABORTED_MAX`; else it has no list |
//! | the same, from another shard | also its records, if they were cached | `TAIL_LENT_BYTES_MAX` for each owner |
//! | records are copied or converted | their bytes | the reservation, or `FETCH_UNRESERVED_BYTES`, or one batch |
//! | a plan has remote records | none; the cache may evict them | they are copied like converted ones |
//! | a plan without a list is made again | the list for the records that are sent | the same, and the open transactions of one partition |
//! | the response waits for its client | its frame, without the records in files | the reservation becomes that size |

use std::io;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::limits::{
    BUFFERED_SEND_BYTES_MIN, FETCH_UNRESERVED_BYTES, LIGHT_BYTES_MAX, LIGHT_PARTITIONS_MAX, LISTED_ABORTED_BYTES,
    SEND_FILE_BYTES_MIN,
};
use corelane_core::log::read_plan::{HeaderWalk, ReadLimits, Walked};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::wire::stand_in;
use corelane_core::record::legacy::Format;

use super::k01_down_conversion::{convert, error_code};
use crate::request::memory_budget::ResponseMemory;
use crate::shard::{Shard, ShardSys};
use crate::storage::{Range, ReadResult, RemoteRecords, StoredBatches};
use crate::subscription::reading::Lease;
use crate::subscription::table::Taken;

/// First version with a limit on the whole response, besides those on partitions.
const VERSION_WITH_BYTES_MAX: i16 = 3;

/// Records that are not read before the response is encoded. They come from memory, or are sent from their file.
pub(super) struct StoredRecords<File> {
    pub(super) batches: StoredBatches<File>,
    pub(super) len: u32,
}

impl<File> StoredRecords<File> {
    pub(super) fn is_cached(&self) -> bool {
        self.batches.was_cached()
    }
}

/// A partition of a response.
pub(super) struct ReadPartition<File> {
    pub(super) taken: Taken<File>,
    /// The records, or a stand-in of the same length for those in `file`.
    pub(super) records: Bytes,
    pub(super) file: Option<StoredRecords<File>>,
    /// The offset of the next batch, if the batches that were read convert to no message for an old client.
    pub(super) skip_to: Option<Offset>,
    /// False if the client knows all this from its session.
    pub(super) is_mentioned: bool,
}

impl<File> ReadPartition<File> {
    /// A partition whose records are not read yet.
    pub(super) fn new(taken: Taken<File>) -> Self {
        Self { taken, records: Bytes::new(), file: None, skip_to: None, is_mentioned: true }
    }

    fn list_bytes(&self) -> usize {
        self.taken.result.aborted.as_ref().map_or(0, Vec::len) * LISTED_ABORTED_BYTES
    }

    fn memory_bytes(&self) -> usize {
        self.list_bytes() + if self.file.as_ref().is_none_or(StoredRecords::is_cached) { self.records.len() } else { 0 }
    }

    /// Drops the aborted transactions that begin behind the copied records.
    fn trim_aborted(&mut self) {
        if let Some(aborted) = self.taken.result.aborted.as_mut().filter(|aborted| !aborted.is_empty())
            && let Some(last) = HeaderWalk::new(&self.records, FilePosition(0)).map_while(Result::ok).last()
        {
            aborted.retain(|aborted| aborted.first_offset <= last.last_offset);
        }
    }
}

/// Reads as many of the found records as the response may hold.
pub(super) async fn read_found<S: ShardSys>(
    shard: &Shard<S>,
    lease: &Lease<'_, S>,
    partitions: &mut [ReadPartition<S::File>],
    bytes_max: usize,
    version: i16,
) -> ResponseMemory {
    if partitions.iter().any(|partition| partition.taken.result.is_unplanned) {
        let taken = partitions.iter_mut().map(|partition| &mut partition.taken);
        let mut with_records: Vec<_> = taken.filter(|it| it.result.is_unplanned || it.result.has_records()).collect();
        Box::pin(lease.plan(&mut with_records, bytes_max as u64)).await;
    }
    let format = Format::of_fetch(version);
    let mut found = Vec::with_capacity(partitions.len());
    found.extend(partitions.iter_mut().filter(|partition| partition.taken.result.has_records()));
    // The first batch is sent even if it exceeds the limit.
    let whole = found.iter().map(|partition| partition.taken.result.whole_bytes());
    let first = whole.clone().find(|bytes| *bytes > 0).unwrap_or(0);
    let needed = whole.sum::<u64>().min(bytes_max as u64).max(first);
    let needed = usize::try_from(needed).unwrap_or(usize::MAX);
    if needed > LIGHT_BYTES_MAX || found.len() > LIGHT_PARTITIONS_MAX {
        lease.set_heavy();
    }
    // Responses stay in memory until slow clients read them. Once they use up the budget, further ones are sent from
    // their files: that takes no memory, though it costs more time for small ones.
    let mut reservation = shard.response_budget.reserve_up_to(needed);
    let options = ReadOptions {
        file_bytes_min: match format {
            // Records are converted in memory.
            Some(_) => u64::MAX,
            None if reservation.bytes() < needed => 0,
            None => SEND_FILE_BYTES_MIN,
        },
        may_copy: reservation.bytes() == needed,
        memory_bytes: reservation.bytes().max(FETCH_UNRESERVED_BYTES),
        format,
        // Without a limit on the whole response, the first batch of each partition is sent whatever its size.
        each_is_first: version < VERSION_WITH_BYTES_MAX,
    };
    let bytes_max = if format.is_some() && !options.may_copy { bytes_max.min(options.memory_bytes) } else { bytes_max };
    read_partitions(shard, lease, &mut found, bytes_max, options).await;
    reservation.settle(found.iter().map(|partition| partition.memory_bytes()).sum());
    reservation
}

/// Decides how the records of one response reach the socket.
#[derive(Clone, Copy)]
struct ReadOptions {
    /// Ranges of at least this size are sent from their file.
    file_bytes_min: u64,
    /// The memory budget allows copying the smaller ranges.
    may_copy: bool,
    /// The memory for converted or remote records, or for long lists of aborted transactions. No file can stand in for
    /// those.
    memory_bytes: usize,
    /// The message format of an old client.
    format: Option<Format>,
    /// The first batch of every partition is sent whole, not only that of the first partition.
    each_is_first: bool,
}

/// The stand-in for the whole batches of a range, if they need not be read now, and their size.
fn from_file<File>(range: &Range<File>, limit: usize, is_first: bool, bytes_min: u64) -> Option<(Bytes, u32)> {
    let fits = is_first || range.whole_bytes <= limit as u64;
    let is_large = range.whole_bytes >= bytes_min;
    let bytes = u32::try_from(range.whole_bytes).ok().filter(|_| fits && is_large)?;
    Some((stand_in(bytes as usize)?, bytes))
}

/// Reads whole batches of each partition, up to the limits. The first partition with records gets at least one batch,
/// whatever its size, so that a consumer always makes progress.
async fn read_partitions<S: ShardSys>(
    shard: &Shard<S>,
    lease: &Lease<'_, S>,
    found: &mut [&mut ReadPartition<S::File>],
    bytes_max: usize,
    options: ReadOptions,
) {
    let (mut left, mut left_for_lists) = (bytes_max, options.memory_bytes);
    let mut left_for_remote = options.memory_bytes;
    let mut none_yet = true;
    for (number, partition) in found.iter_mut().enumerate() {
        if number > 0 {
            shard.sys.pace_small_step().await;
        }
        let is_first = none_yet || (options.each_is_first && options.may_copy && left > 0);
        let limit = usize::try_from(partition.taken.wanted.bytes_max).unwrap_or(0).min(left);
        let is_listed = partition.taken.result.aborted.is_some();
        let limit = if is_listed { limit } else { limit.min(left_for_lists) };
        if !is_listed && (is_first || first_bytes(&partition.taken.result) <= limit as u64) {
            Box::pin(lease.find_with_aborted(&mut partition.taken, limit)).await;
            left_for_lists = left_for_lists.saturating_sub(partition.list_bytes());
        }
        let fits = is_first || first_bytes(&partition.taken.result) <= limit as u64;
        if let Some(remote) = partition.taken.result.remote.take() {
            let limit = limit.min(left_for_remote);
            if fits && (is_first || remote.selection.first_bytes <= limit) {
                Box::pin(take_remote(shard, partition, &remote, limit, options.format)).await;
            }
            none_yet &= partition.records.is_empty();
            left = left.saturating_sub(partition.records.len());
            left_for_remote = left_for_remote.saturating_sub(partition.records.len());
        }
        let Some(range) = partition.taken.result.range.take().filter(|_| fits) else { continue };
        let mut is_cut = false;
        let is_whole = range.whole_bytes <= range.first_bytes.max(limit as u64);
        let is_cached = is_whole
            && options.may_copy
            && options.format.is_none()
            && shard.storage.tail_cache.has_batches(&range.batches, range.whole_bytes as usize);
        let file_bytes_min = if is_cached {
            0
        } else if options.format.is_none() && range.batches.is_buffered() {
            options.file_bytes_min.min(BUFFERED_SEND_BYTES_MIN)
        } else {
            options.file_bytes_min
        };
        if let Some((stand_in, len)) = from_file(&range, limit, is_first, file_bytes_min) {
            let mut batches = range.batches;
            if !is_cached {
                batches.forget_cached();
            }
            partition.records = stand_in;
            partition.file = Some(StoredRecords { batches, len });
        } else if options.may_copy || is_first {
            is_cut = !is_whole;
            match (copy(shard, &range, limit).await, options.format) {
                (Ok(bytes), None) => partition.records = bytes,
                (Ok(bytes), Some(format)) => convert_into(shard, partition, bytes, format, limit).await,
                (Err(error), _) => {
                    tracing::error!(%error, "records could not be read");
                    partition.taken.result = ReadResult::failed(ErrorCode::KAFKA_STORAGE_ERROR);
                }
            }
        }
        none_yet &= partition.records.is_empty();
        left = left.saturating_sub(partition.records.len());
        if is_cut {
            partition.trim_aborted();
            // As in Kafka, the batch that was cut off fills the response. Else each partition would read as much.
            left = 0;
        }
    }
}

/// The size of the first batch that was found.
fn first_bytes<File>(result: &ReadResult<File>) -> u64 {
    let remote = || result.remote.as_ref().map_or(0, |remote| remote.selection.first_bytes as u64);
    result.range.as_ref().map_or_else(remote, |range| range.first_bytes)
}

/// Takes records from the remote cache. After an eviction the partition gets none, and the client fetches again.
async fn take_remote<S: ShardSys>(
    shard: &Shard<S>,
    partition: &mut ReadPartition<S::File>,
    remote: &RemoteRecords,
    limit: usize,
    format: Option<Format>,
) {
    let batches = remote.deliver(limit);
    match format {
        Some(format) if !batches.is_empty() => convert_into(shard, partition, batches, format, limit).await,
        _ => partition.records = batches,
    }
    if format.is_none() && partition.records.len() < remote.selection.bytes.len() {
        partition.trim_aborted();
    }
    shard.sys.pace().await;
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
        Ok(converted) => partition.records = converted.messages.into_boxed_slice().into(),
        Err(error) => {
            tracing::info!(%error, "records could not be converted for an old client");
            partition.taken.result = ReadResult::failed(error_code(error));
        }
    }
}

/// Reads the whole batches of a range that fit `limit`, and at least the first.
async fn copy<S: ShardSys>(shard: &Shard<S>, range: &Range<S::File>, limit: usize) -> io::Result<Bytes> {
    let bytes_max = range.first_bytes.max(limit as u64).min(range.whole_bytes);
    let wanted = usize::try_from(bytes_max).map_err(io::Error::other)?;
    let mut chunk = shard.storage.read(&range.batches, wanted).await?;
    let limits = ReadLimits {
        start: range.batches.position(),
        bytes_max,
        // The range has visible records only.
        readable_end: Offset(i64::MAX),
        is_first_batch_whole: true,
    };
    let (Walked::Found(end) | Walked::ReadAt(end)) = limits
        .find_end(&chunk, range.batches.position())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "no batch where one should begin"))?;
    chunk.truncate(usize::try_from(end.0 - range.batches.position().0).map_err(io::Error::other)?);
    // A small part must not keep a large buffer.
    Ok(if chunk.len() < wanted / 2 { Bytes::copy_from_slice(&chunk) } else { chunk })
}
