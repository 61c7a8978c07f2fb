//! Fetch: has the owners find records, waits for more if there are too few, and reads them.
//!
//! An owner gives a plan: file, position and length. The shard of the connection reads the records, just before it
//! sends them, so only the plan crosses shards.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{BrokerEpoch, FilePosition, Monotonic, NodeId, Offset, PartitionIndex, ShardId};
use corelane_core::config::FetchPath;
use corelane_core::fetch_session::{Outcome, SessionFetch, Wanted};
use corelane_core::log::aborted::AbortedTransaction as Aborted;
use corelane_core::log::read_plan::{ReadLimits, Walked};
use corelane_core::protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use corelane_core::protocol::messages::{FetchRequest, FetchResponse};
use corelane_core::protocol::wire::{SPLICE_BYTES_MIN, WrittenPiece, stand_in};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::record::header::HEADER_BYTES;
use corelane_core::record::legacy::Format;
use corelane_core::record::{Codec, CompressionRule};
use corelane_core::replication::FollowerFetch;
use corelane_core::security::acl::Operation;

use super::by_owner::ByOwner;
use super::k01_down_conversion::{convert, error_code};
use super::metadata_fields::{Broker, leading_brokers, wants_leader};
use super::{HandlerResult, READ_COMMITTED, Request, ServeError, k01_session, k01_traffic};
use crate::connection::memory_budget::ResponseMemory;
use crate::connection::responses::{Piece, Response};
use crate::metadata::catalog::Catalog;
use crate::quota;
use crate::security::Access;
use crate::shard::ShardSys;
use crate::shard::calls::{LongPoll, Read};
use crate::shard::{SessionKey, Shard};
use crate::storage::PartitionKey;
use crate::storage::read::{Range, ReadItem, ReadResult, is_enough};
use crate::task_sync::{Either, first_of};

/// First version that names topics by id.
const VERSION_WITH_TOPIC_IDS: i16 = 13;
/// First version whose clients know zstd (KIP-110).
const VERSION_WITH_ZSTD: i16 = 10;
/// First version whose clients know KAFKA_STORAGE_ERROR.
const VERSION_WITH_STORAGE_ERROR: i16 = 6;
/// First version with a limit on the whole response, besides those on partitions.
const VERSION_WITH_BYTES_MAX: i16 = 3;
/// First version whose consumers may read from any replica (KIP-392).
const VERSION_WITH_ANY_REPLICA: i16 = 11;
/// First version whose response names the leader with some errors (KIP-951). Before 12 it has no field for that.
const VERSION_WITH_LEADER_HINTS: i16 = 16;

pub(super) async fn serve<S: ShardSys>(shard: &Rc<Shard<S>>, request: &Request) -> HandlerResult<S> {
    let asked: FetchRequest = request.decode()?;
    let by_id = request.version >= VERSION_WITH_TOPIC_IDS;
    let now = shard.sys.now();
    let begun = k01_session::begin(&mut shard.sessions.borrow_mut(), &asked, by_id, now);
    let mut fetch = match begun {
        Ok(fetch) => fetch,
        Err(code) => return request.respond(&FetchResponse { error_code: code, ..Default::default() }),
    };

    let deadline = now.plus_ms(u64::try_from(asked.max_wait_ms).unwrap_or(0));
    let bytes_min = u64::try_from(asked.min_bytes).unwrap_or(0);
    let bytes_max = usize::try_from(asked.max_bytes).unwrap_or(0).min(shard.settings.fetch_bytes_max());
    let committed_only = asked.isolation_level == READ_COMMITTED;
    let replica = replica(&asked);
    let quota_bytes = if replica.is_none() { quota::fetch_bytes_max(shard, request) } else { usize::MAX };
    let (bytes_min, bytes_max) = (bytes_min.min(quota_bytes as u64), bytes_max.min(quota_bytes));
    let reads_by_rack = shard.settings.config.cluster.as_ref().is_some_and(|cluster| cluster.reads_by_rack);
    let rack = Some(&asked.rack_id).filter(|rack| reads_by_rack && replica.is_none() && !rack.is_empty());
    let denied = denied(shard, request, &fetch, replica.is_some());
    let denied = denied.as_slice();
    let options = FetchOptions { deadline, bytes_min, bytes_max, committed_only, replica, rack, denied };
    let (read, reservation) = loop {
        let found = find_records(shard, request, &fetch, options).await;
        let (read, reservation) = read_found(shard, &fetch, found, bytes_max, request.version).await;
        if !skip_unconvertible(&mut fetch, &read) {
            break (read, reservation);
        }
    };
    if replica.is_none() && request.meter.is_some() && quota::holds_back(shard, request, response_bytes(&read)).await {
        // As in Kafka, the session stays as it was, and none begins.
        let session_id = if fetch.is_full() { 0 } else { asked.session_id };
        return request.respond(&FetchResponse { session_id, ..Default::default() });
    }
    if replica.is_some() {
        shard.count_sent(
            fetch.wanted.iter().zip(&read).map(|(((_, key), _), partition)| (*key, partition.records.len())),
        );
    }
    let sent = fetch.wanted.iter().zip(&read).map(|((key, _), partition)| (key, partition.records.len()));
    k01_traffic::count(shard, sent, replica.is_some(), request.version);
    respond(shard, request, &asked, &fetch, read, reservation)
}

/// About what the response takes. Partitions without records hardly count, and are mostly left out.
fn response_bytes<S: ShardSys>(read: &[ReadPartition<S>]) -> usize {
    const PARTITION_BYTES: usize = 40;
    let records = read.iter().map(|partition| partition.records.len()).filter(|bytes| *bytes > 0);
    records.map(|bytes| bytes + PARTITION_BYTES).sum()
}

/// The fields of a request that count for the whole response.
#[derive(Clone, Copy)]
struct FetchOptions<'a> {
    deadline: Monotonic,
    bytes_min: u64,
    bytes_max: usize,
    committed_only: bool,
    /// The follower that asks, with its broker epoch if it says so.
    replica: Option<(NodeId, Option<BrokerEpoch>)>,
    /// Where the consumer is, if it may be sent to a replica there.
    rack: Option<&'a KafkaString>,
    /// For each partition whether the client may not read it. Empty if it may read all of them.
    denied: &'a [bool],
}

/// For each partition whether the client may not read it. Empty if nobody asks.
fn denied<S: ShardSys>(
    shard: &Shard<S>,
    request: &Request,
    fetch: &SessionFetch<SessionKey>,
    is_follower: bool,
) -> Vec<bool> {
    let access = Access::of(shard, request);
    if !access.has_authorizer() {
        return Vec::new();
    }
    if is_follower {
        return vec![access.cluster(Operation::CLUSTER_ACTION).is_err(); fetch.wanted.len()];
    }
    let catalog = shard.catalog();
    let mut denied = Vec::with_capacity(fetch.wanted.len());
    for of_topic in fetch.wanted.chunk_by(|(a, _), (b, _)| k01_session::is_same_topic(a, b)) {
        let Some(((name, key), _)) = of_topic.first() else { continue };
        let by_id = catalog.topic_by_id(key.topic).map(|topic| &*topic.image.name);
        // A topic with an unknown id has an error of its own.
        let name = if request.version >= VERSION_WITH_TOPIC_IDS { by_id } else { Some(&**name) };
        let is_denied = |name| access.topic_times(Operation::READ, name, of_topic.len()).is_err();
        denied.resize(denied.len() + of_topic.len(), name.is_some_and(is_denied));
    }
    denied
}

/// The broker that a request comes from, unless that is a consumer.
fn replica(asked: &FetchRequest) -> Option<(NodeId, Option<BrokerEpoch>)> {
    let state = &asked.replica_state;
    if state.replica_id >= 0 {
        let epoch = Some(state.replica_epoch).filter(|epoch| *epoch >= 0);
        return Some((NodeId(state.replica_id), epoch.map(BrokerEpoch)));
    }
    (asked.replica_id >= 0).then_some((NodeId(asked.replica_id), None))
}

/// Moves the offsets of an old client past batches that convert to no message, as it would ask for them for ever. Gives
/// whether there were any.
fn skip_unconvertible<S: ShardSys>(fetch: &mut SessionFetch<SessionKey>, read: &[ReadPartition<S>]) -> bool {
    let mut any = false;
    for ((_, wanted), partition) in fetch.wanted.iter_mut().zip(read) {
        if let Some(next) = partition.skip_to.filter(|next| *next > wanted.offset) {
            wanted.offset = next;
            any = true;
        }
    }
    any
}

/// Reads as many of the found records as the response may hold.
async fn read_found<S: ShardSys>(
    shard: &Rc<Shard<S>>,
    fetch: &SessionFetch<SessionKey>,
    found: Vec<ReadResult<S::File>>,
    bytes_max: usize,
    version: i16,
) -> (Vec<ReadPartition<S>>, ResponseMemory) {
    let format = Format::of_fetch(version);
    // The first batch is sent even if it exceeds the limit.
    let whole = |result: &ReadResult<S::File>| result.range.as_ref().map_or(0, |range| range.whole_bytes);
    let first = found.iter().map(whole).find(|bytes| *bytes > 0).unwrap_or(0);
    let needed = found.iter().map(whole).sum::<u64>().min(bytes_max as u64).max(first);
    let needed = usize::try_from(needed).unwrap_or(usize::MAX);
    // Responses stay in memory until slow clients read them. Once they use up the budget, further ones are sent from
    // their files: that takes no memory, though it costs more time for small ones.
    let mut reservation = shard.response_budget.reserve_up_to(needed);
    let options = ReadOptions {
        file_bytes_min: match shard.settings.config.fetch_path {
            // Records are converted in memory.
            _ if format.is_some() => u64::MAX,
            _ if reservation.bytes() < needed => 0,
            FetchPath::Sendfile => 0,
            FetchPath::Auto | FetchPath::Copy => FILE_BYTES_MIN,
        },
        may_copy: reservation.bytes() == needed,
        format,
        // Without a limit on the whole response, the first batch of each partition is sent whatever its size.
        each_is_first: version < VERSION_WITH_BYTES_MAX,
    };
    let read = read_partitions(shard, fetch, found, bytes_max, options).await;
    reservation.settle(read.iter().filter(|partition| partition.file.is_none()).map(|p| p.records.len()).sum());
    (read, reservation)
}

/// Encodes the response, and updates the session by it.
fn respond<S: ShardSys>(
    shard: &Rc<Shard<S>>,
    request: &Request,
    asked: &FetchRequest,
    fetch: &SessionFetch<SessionKey>,
    mut read: Vec<ReadPartition<S>>,
    reservation: ResponseMemory,
) -> HandlerResult<S> {
    let sent: Vec<(SessionKey, Outcome)> =
        fetch.wanted.iter().zip(&read).map(|((key, _), partition)| (key.clone(), partition.outcome())).collect();
    let random_id = i32::try_from(shard.sys.random() >> 33).unwrap_or(1);
    let (session_id, mentioned) = shard.sessions.borrow_mut().finish(fetch, &sent, shard.sys.now(), random_id);
    request.peer.fetch_session.set(session_id);

    // Small records are copied between the other fields of the response.
    let copied = read.iter().filter(|partition| partition.file.is_none()).map(|partition| partition.records.len());
    let small = copied.filter(|bytes| *bytes < SPLICE_BYTES_MIN);
    shard.copied_bytes.set(shard.copied_bytes.get() + small.sum::<usize>() as u64);
    let mentioned_files = read.iter_mut().zip(&mentioned).filter(|(_, mentioned)| **mentioned);
    let files: Vec<_> = mentioned_files.filter_map(|(partition, _)| partition.file.take()).collect();
    let read_committed = asked.isolation_level == READ_COMMITTED;
    let mut responses: Vec<FetchableTopicResponse> = Vec::new();
    let mentioned = fetch.wanted.iter().zip(read).zip(mentioned).filter(|(_, mentioned)| *mentioned);
    let mut previous = None;
    for ((session_key, _), partition) in mentioned.map(|(pair, _)| pair) {
        let (name, key) = session_key;
        if !previous.replace(session_key).is_some_and(|before| k01_session::is_same_topic(before, session_key)) {
            responses.push(FetchableTopicResponse {
                topic: name.to_string().into(),
                topic_id: key.topic,
                ..Default::default()
            });
        }
        if let Some(topic) = responses.last_mut() {
            topic.partitions.push(partition.into_response(key.index, request.version, read_committed));
        }
    }
    let partitions = responses.iter().flat_map(|topic| &topic.partitions);
    let leaders = partitions.map(|partition| partition.current_leader.leader_id).filter(|id| *id >= NodeId(0));
    let node_endpoints = leading_brokers(shard, request, leaders)
        .into_iter()
        .map(|Broker { id: node_id, host, port, rack }| NodeEndpoint { node_id, host, port, rack })
        .collect();
    let response = FetchResponse { session_id, responses, node_endpoints, ..Default::default() };
    let frame = request.encode(request.version, &response)?.into_frame_pieces().map_err(ServeError::Encode)?;
    let mut files = files.into_iter();
    let pieces = frame.into_iter().map(|piece| match piece {
        WrittenPiece::Bytes(bytes) => Piece::Bytes(bytes),
        WrittenPiece::StandIn { length } => {
            let (file, position, len) = files.next().expect("each stand-in stands for a piece of a file");
            assert_eq!(length, len as usize, "and for all of it");
            Piece::File { file, position, len }
        }
    });
    Ok(Response::Frame(pieces.collect(), Some(reservation)))
}

/// Asks the owners until they find enough records or an error, the time is up, or the client closes the connection.
async fn find_records<S: ShardSys>(
    shard: &Rc<Shard<S>>,
    request: &Request,
    fetch: &SessionFetch<SessionKey>,
    options: FetchOptions<'_>,
) -> Vec<ReadResult<S::File>> {
    let FetchOptions { deadline, bytes_min, .. } = options;
    loop {
        let catalog = shard.catalog();
        let may_wait = shard.sys.now() < deadline
            && !fetch.wanted.is_empty()
            && !shard.stopping.get()
            && !request.peer.has_ended();
        if !may_wait {
            return ask_owners(shard, request, &catalog, fetch, None, options).await.0;
        }
        let (watch, signal) = shard.pending.watch();
        let notice = signal.next();
        let poll = LongPoll { watch, bytes_min };
        let (found, watched_on) = ask_owners(shard, request, &catalog, fetch, Some(poll), options).await;
        if is_enough(&found, bytes_min) {
            shard.end_watch(watch, &watched_on);
            return found;
        }
        let notice = first_of(notice, request.peer.ended());
        let waited = first_of(notice, shard.sys.sleep_until(deadline)).await;
        shard.end_watch(watch, &watched_on);
        if matches!(waited, Either::Second(())) {
            return found;
        }
    }
}

/// Asks each owner once. Gives the results in the order of the session, and the owners that keep a watch for more
/// records.
async fn ask_owners<S: ShardSys>(
    shard: &Rc<Shard<S>>,
    request: &Request,
    catalog: &Catalog,
    fetch: &SessionFetch<SessionKey>,
    long_poll: Option<LongPoll>,
    FetchOptions { bytes_max, committed_only, replica, rack, denied, .. }: FetchOptions<'_>,
) -> (Vec<ReadResult<S::File>>, Vec<ShardId>) {
    let version = request.version;
    let view = shard.view(request.origin);
    let mut results: Vec<ReadResult<S::File>> = Vec::with_capacity(fetch.wanted.len());
    let mut questions = ByOwner::new();
    // No partition needs more than the limit on the whole response, except for its first batch.
    let response_bytes_max = i32::try_from(bytes_max).unwrap_or(i32::MAX);
    for (place, ((name, key), wanted)) in fetch.wanted.iter().enumerate() {
        if denied.get(place) == Some(&true) {
            results.push(ReadResult::failed(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
            continue;
        }
        results.push(match readable_partition(catalog, version, name, *key) {
            Ok(partition) => {
                let wanted = Wanted { bytes_max: wanted.bytes_max.min(response_bytes_max), ..*wanted };
                let follower = replica.map(|(replica, broker_epoch)| FollowerFetch {
                    replica,
                    broker_epoch,
                    offset: wanted.offset,
                    log_start: wanted.log_start,
                });
                let from_any_replica = follower.is_none() && version >= VERSION_WITH_ANY_REPLICA;
                let item =
                    ReadItem { partition, wanted, committed_only, from_any_replica, follower, is_held_back: false };
                match questions.add(view.route(partition), (place, partition), item) {
                    // The owner's result replaces this.
                    Ok(()) => ReadResult::failed(ErrorCode::UNKNOWN_SERVER_ERROR),
                    Err(code) => ReadResult { leader: view.leader(partition), ..ReadResult::failed(code) },
                }
            }
            Err(code) => ReadResult::failed(code),
        });
    }
    request.peer.affinity.note(questions.owners());
    let watched_on = RefCell::new(Vec::new());
    let ask = async |owner, items| {
        let (found, is_watched) = shard.ask(owner, Read(items, long_poll, rack.cloned())).await;
        watched_on.borrow_mut().extend(is_watched.then_some(owner));
        found
    };
    for ((place, partition), result) in questions.ask(ask).await {
        if let Some(slot) = results.get_mut(place) {
            let leader = if shard.is_in_cluster() {
                view.leader(partition).filter(|_| wants_leader(result.error))
            } else {
                result.leader.map(|(node, epoch)| (view.replica(partition, node), epoch))
            };
            *slot = ReadResult { leader, ..result };
        }
    }
    (results, watched_on.into_inner())
}

/// The partition that a session names, if clients of this version can read its records.
fn readable_partition(
    catalog: &Catalog,
    version: i16,
    name: &str,
    key: PartitionKey,
) -> Result<PartitionKey, ErrorCode> {
    let topic = if version >= VERSION_WITH_TOPIC_IDS {
        catalog.topic_by_id(key.topic).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)
    } else {
        catalog.topic_by_name(name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }?;
    if let CompressionRule::Topic(target) = topic.settings.append.compression
        && target.codec == Codec::Zstd
        && version < VERSION_WITH_ZSTD
    {
        return Err(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE);
    }
    let partition = PartitionKey { topic: topic.image.id, index: key.index };
    if catalog.has_partition(partition) { Ok(partition) } else { Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) }
}

/// A partition whose records have been read.
struct ReadPartition<S: ShardSys> {
    result: ReadResult<S::File>,
    /// The records, or a stand-in of the same length for those in `file`.
    records: Bytes,
    /// Records that are sent from their file.
    file: Option<(S::File, FilePosition, u32)>,
    /// All batches convert to no message for this old client. The next batch begins here.
    skip_to: Option<Offset>,
}

/// How the records of one response get to the socket.
#[derive(Clone, Copy)]
struct ReadOptions {
    /// Ranges of at least this size are sent from their file.
    file_bytes_min: u64,
    /// There is memory for the other records.
    may_copy: bool,
    /// The message format of an old client.
    format: Option<Format>,
    /// The first batch of every partition is sent whole, not only that of the first partition.
    each_is_first: bool,
}

/// From this size on, sending from the file costs less than copying the records into the response.
const FILE_BYTES_MIN: u64 = 64 * 1024;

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
    shard: &Rc<Shard<S>>,
    fetch: &SessionFetch<SessionKey>,
    found: Vec<ReadResult<S::File>>,
    bytes_max: usize,
    options: ReadOptions,
) -> Vec<ReadPartition<S>> {
    let mut left = bytes_max;
    let mut none_yet = true;
    let mut partitions = Vec::with_capacity(found.len());
    for (mut result, (_, wanted)) in found.into_iter().zip(&fetch.wanted) {
        let mut records = Bytes::new();
        let mut file = None;
        let mut skip_to = None;
        let is_first = none_yet || (options.each_is_first && options.may_copy && left > 0);
        let range = result.range.take();
        let limit = usize::try_from(wanted.bytes_max).unwrap_or(0).min(left);
        let whole = range.as_ref().and_then(|range| from_file(range, limit, is_first, options));
        if let (Some(range), Some((stand_in, bytes))) = (&range, whole) {
            records = stand_in;
            file = Some((range.file.clone(), range.position, bytes));
        } else if let Some(range) = range.filter(|_| (limit > 0 && options.may_copy) || is_first) {
            match copy(shard, &range, limit, is_first).await {
                Ok(bytes) => match options.format {
                    None => records = bytes,
                    Some(format) => {
                        let limit = limit.max(bytes.len());
                        match convert(&shard.sys, bytes, format, wanted.offset, limit).await {
                            Ok(converted) if converted.messages.is_empty() => skip_to = converted.next,
                            Ok(converted) => records = converted.messages.into(),
                            Err(error) => {
                                tracing::info!(%error, "records could not be converted for an old client");
                                result = ReadResult::failed(error_code(error));
                            }
                        }
                    }
                },
                Err(error) => {
                    tracing::error!(%error, "records could not be read");
                    result = ReadResult::failed(ErrorCode::KAFKA_STORAGE_ERROR);
                }
            }
        }
        if !records.is_empty() {
            none_yet = false;
            left = left.saturating_sub(records.len());
        }
        partitions.push(ReadPartition { result, records, file, skip_to });
    }
    partitions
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

impl<S: ShardSys> ReadPartition<S> {
    fn outcome(&self) -> Outcome {
        Outcome {
            high_watermark: self.result.high_watermark,
            log_start: self.result.log_start,
            has_records: !self.records.is_empty(),
            must_tell: self.result.error != ErrorCode::NONE
                || self.result.diverging.is_some()
                || self.result.preferred.is_some(),
        }
    }

    fn into_response(self, index: PartitionIndex, version: i16, read_committed: bool) -> PartitionData {
        let Self { result, records, .. } = self;
        let error = match result.error {
            // Clients of old versions do not know this error, and would not retry.
            ErrorCode::KAFKA_STORAGE_ERROR if version < VERSION_WITH_STORAGE_ERROR => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            error => error,
        };
        let hints = version >= VERSION_WITH_LEADER_HINTS && wants_leader(result.error);
        PartitionData {
            partition_index: index,
            error_code: error,
            high_watermark: result.high_watermark,
            last_stable_offset: result.last_stable_offset,
            log_start_offset: result.log_start,
            diverging_epoch: result
                .diverging
                .map(|(epoch, end)| EpochEndOffset { epoch, end_offset: end })
                .unwrap_or_default(),
            current_leader: result
                .leader
                .filter(|_| hints)
                .map(|(id, epoch)| LeaderIdAndEpoch { leader_id: id, leader_epoch: epoch })
                .unwrap_or_default(),
            aborted_transactions: (read_committed && result.error == ErrorCode::NONE).then(|| {
                let entry = |aborted: &Aborted| AbortedTransaction {
                    producer_id: aborted.producer,
                    first_offset: aborted.first_offset,
                };
                result.aborted.iter().map(entry).collect()
            }),
            preferred_read_replica: result.preferred.unwrap_or(NodeId::NONE),
            records: Some(records),
            ..Default::default()
        }
    }
}
