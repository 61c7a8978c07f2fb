//! Encodes the response to a Fetch.

use std::vec;

use bytes::BytesMut;
use corelane_core::base::{LeaderEpoch, NodeId};
use corelane_core::fetch_session::Outcome;
use corelane_core::limits::{FETCH_CODED_PARTITIONS_MAX, FETCH_STEP_PARTITIONS};
use corelane_core::log::aborted::AbortedTransaction as Aborted;
use corelane_core::protocol::messages::FetchResponse;
use corelane_core::protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use corelane_core::protocol::wire::{SPLICE_BYTES_MIN, Writer, WrittenPiece};
use corelane_core::protocol::{ErrorCode, KafkaString, Message};

use super::HandlerResult;
use super::k01_records::{ReadPartition, StoredRecords};
use super::metadata_fields::{Broker, leading_brokers, wants_leader};
use crate::request::memory_budget::ResponseMemory;
use crate::request::pacer::in_steps;
use crate::request::response::{Piece, Response};
use crate::request::wide::may_use_helpers;
use crate::request::{Request, ServeError};
use crate::shard::{Shard, ShardSys};
use crate::subscription::table::{Taken, is_same_topic};

/// First version whose clients know KAFKA_STORAGE_ERROR.
const VERSION_WITH_STORAGE_ERROR: i16 = 6;
/// First version whose response names the leader with some errors (KIP-951). Before 12 it has no field for that.
const VERSION_WITH_LEADER_HINTS: i16 = 16;
/// A longer slice of a response is not copied to join its neighbours.
const JOINED_SLICE_BYTES_MAX: usize = 4 * 1024;
/// Bytes that are joined between two checks of the budget.
const STEP_BYTES: usize = 256 * 1024;

/// The facts of a partition that its session keeps.
pub(super) fn outcome<File>(partition: &ReadPartition<File>) -> Outcome {
    let result = &partition.taken.result;
    Outcome {
        high_watermark: result.high_watermark,
        log_start: result.log_start,
        has_records: !partition.records.is_empty(),
        must_report: result.error != ErrorCode::NONE || result.diverging.is_some() || result.preferred.is_some(),
    }
}

pub(super) async fn respond<S: ShardSys>(
    shard: &Shard<S>,
    request: &Request,
    session_id: i32,
    read_committed: bool,
    partitions: Vec<ReadPartition<S::File>>,
    reservation: ResponseMemory,
) -> HandlerResult<S> {
    let stored = partitions.iter().filter(|partition| partition.file.is_some()).count();
    let mut responses: Vec<FetchableTopicResponse> = Vec::new();
    let mut files = Vec::with_capacity(stored);
    let mut leaders = Vec::new();
    let mut rest = partitions.into_iter();
    let mut mentioned = 0;
    let mut topic_end = 0;
    let listed = in_steps(&shard.sys, rest.len(), |step| {
        for _ in step {
            let Some(mut partition) = rest.next().filter(|partition| partition.is_mentioned) else { continue };
            if mentioned == topic_end {
                let first @ (name, key) = &partition.taken.key;
                let later = rest.as_slice().iter().filter(|it| it.is_mentioned);
                let count = 1 + later.take_while(|it| is_same_topic(first, &it.taken.key)).count();
                let topic = name.as_deref().map_or(KafkaString::EMPTY, KafkaString::copied);
                let partitions = Vec::with_capacity(count);
                responses.push(FetchableTopicResponse { topic, topic_id: key.topic, partitions });
                topic_end += count;
            }
            mentioned += 1;
            match partition.file.take() {
                Some(file) => files.push(file),
                // Small records are copied between the other fields of the response.
                None if partition.records.len() < SPLICE_BYTES_MIN => {
                    shard.counters.copied_bytes.update(|bytes| bytes + partition.records.len() as u64);
                }
                None => {}
            }
            let leader = leader_hint(shard, request, &partition.taken);
            let new_leader = leader.map(|(id, _)| id).filter(|id| !leaders.contains(id));
            leaders.extend(new_leader);
            let topic = responses.last_mut().expect("the first partition begins a topic");
            topic.partitions.push(partition_data(&mut partition, request.version, read_committed, leader));
        }
    });
    listed.await;
    drop(rest);
    let node_endpoints = leading_brokers(shard, request, leaders.into_iter().filter(|id| *id >= NodeId(0)))
        .into_iter()
        .map(|Broker { id: node_id, host, port, rack }| NodeEndpoint { node_id, host, port, rack })
        .collect();
    let response = FetchResponse { session_id, responses, node_endpoints, ..Default::default() };
    let writer = if mentioned > shard.sys.step_size(FETCH_STEP_PARTITIONS) {
        Box::pin(encode_wide(&shard.sys, request, response, mentioned)).await?
    } else {
        request.encode(request.version, &response)?
    };
    let mut frame = FrameBuilder::new(writer, files)?;
    while frame.step(shard) {
        shard.sys.pace().await;
    }
    Ok(frame.finish(reservation))
}

/// Encodes and frees a response with many partitions.
async fn encode_wide(
    sys: &impl ShardSys,
    request: &Request,
    response: FetchResponse,
    partitions: usize,
) -> Result<Writer, ServeError> {
    let version = request.version;
    sys.pace().await;
    if partitions > FETCH_CODED_PARTITIONS_MAX && may_use_helpers(sys) {
        request.mark_wide();
        let mut writer = request.encode_header(version)?;
        let encode = move || response.encode(&mut writer, version).map(|()| writer);
        return sys.spawn_blocking(encode).await.map_err(ServeError::Encode);
    }
    let writer = request.encode(version, &response);
    let mut rest = response.responses.into_iter().flat_map(|topic| topic.partitions);
    in_steps(sys, partitions, |step| rest.by_ref().take(step.len()).for_each(drop)).await;
    writer
}

/// Replaces the stand-ins of an encoded response by their records.
///
/// Cached records and the fields around them are joined, because the kernel sends one long slice at a lower cost than
/// many short ones. So no response keeps a part of a cache.
pub(super) struct FrameBuilder<File> {
    written: vec::IntoIter<WrittenPiece>,
    stored: vec::IntoIter<StoredRecords<File>>,
    /// Slices of the encoder are joined up to this size. None of them is empty.
    slice_bytes_max: usize,
    /// The size of those slices together.
    joined_bytes: usize,
    memory_bytes: usize,
    joined: BytesMut,
    pieces: Vec<Piece<File>>,
}

impl<File> FrameBuilder<File> {
    pub(super) fn new(writer: Writer, stored: Vec<StoredRecords<File>>) -> Result<Self, ServeError> {
        let cached_bytes: usize = stored.iter().filter(|it| it.is_cached()).map(|it| it.len as usize).sum();
        let memory_bytes = writer.len() + cached_bytes - stored.iter().map(|it| it.len as usize).sum::<usize>();
        let written = writer.into_frame_pieces().map_err(ServeError::Encode)?;
        let slice_bytes_max = if cached_bytes > 0 { JOINED_SLICE_BYTES_MAX } else { 0 };
        let joined_bytes = written.iter().map(|piece| match piece {
            WrittenPiece::Bytes(bytes) if bytes.len() <= slice_bytes_max => bytes.len(),
            _ => 0,
        });
        let joined_bytes: usize = joined_bytes.sum();
        Ok(Self {
            joined: BytesMut::with_capacity(cached_bytes + joined_bytes),
            pieces: Vec::with_capacity(if cached_bytes > 0 { 1 } else { written.len() }),
            written: written.into_iter(),
            stored: stored.into_iter(),
            slice_bytes_max,
            joined_bytes,
            memory_bytes,
        })
    }

    /// Handles the next pieces. Returns whether more are left.
    pub(super) fn step<S: ShardSys<File = File>>(&mut self, shard: &Shard<S>) -> bool {
        let mut copied_bytes = 0;
        // Each partition has fields and records, and more fields end the response.
        for _ in 0..=2 * shard.sys.step_size(FETCH_STEP_PARTITIONS) {
            match self.written.next() {
                None => break,
                Some(WrittenPiece::Bytes(bytes)) if bytes.len() <= self.slice_bytes_max => {
                    self.joined.extend_from_slice(&bytes);
                }
                Some(WrittenPiece::Bytes(bytes)) => self.push(Piece::Bytes(bytes)),
                Some(WrittenPiece::StandIn { length }) => {
                    let StoredRecords { mut batches, len } = self.stored.next().expect("each stand-in has its records");
                    assert_eq!(length, len as usize, "and stands for all of them");
                    // The cache may have lost them during a wait.
                    if shard.storage.tail_cache.copy_batches(&batches, length, &mut self.joined) {
                        copied_bytes += length;
                    } else {
                        batches.forget_cached();
                        self.push(Piece::Stored { batches, len });
                    }
                }
            }
            if copied_bytes >= STEP_BYTES {
                break;
            }
        }
        shard.counters.copied_bytes.update(|bytes| bytes + copied_bytes as u64);
        self.written.len() > 0
    }

    fn push(&mut self, piece: Piece<File>) {
        self.pieces.extend((!self.joined.is_empty()).then(|| Piece::Bytes(self.joined.split().freeze())));
        self.pieces.push(piece);
    }

    /// Charges the size of the frame in memory.
    pub(super) fn finish(self, mut reservation: ResponseMemory) -> Response<File> {
        let Self { joined, mut pieces, joined_bytes, memory_bytes, .. } = self;
        pieces.extend((!joined.is_empty()).then(|| Piece::Bytes(joined.freeze())));
        // A slice that was not joined may keep the encoder's buffer, with the originals of the others.
        let kept_bytes = if pieces.len() > 1 { joined_bytes } else { 0 };
        reservation.settle(memory_bytes + kept_bytes + pieces.capacity() * size_of::<Piece<File>>());
        Response::Frame(pieces, Some(reservation))
    }
}

/// The current leader of a partition, if its error may come from stale metadata in the client.
fn leader_hint<S: ShardSys>(
    shard: &Shard<S>,
    request: &Request,
    taken: &Taken<S::File>,
) -> Option<(NodeId, LeaderEpoch)> {
    if request.version < VERSION_WITH_LEADER_HINTS || !wants_leader(taken.result.error) {
        return None;
    }
    let view = shard.view(request.origin);
    match taken.partition {
        None => taken.result.leader,
        Some(partition) if shard.settings.config.takes_members() => view.leader(partition),
        Some(partition) => taken.result.leader.map(|(node, epoch)| (view.replica(partition, node), epoch)),
    }
}

fn partition_data<File>(
    partition: &mut ReadPartition<File>,
    version: i16,
    read_committed: bool,
    leader: Option<(NodeId, LeaderEpoch)>,
) -> PartitionData {
    let Taken { key: (_, key), result, .. } = &partition.taken;
    let error = match result.error {
        // Clients of old versions do not know this error, and would not retry.
        ErrorCode::KAFKA_STORAGE_ERROR if version < VERSION_WITH_STORAGE_ERROR => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        error => error,
    };
    PartitionData {
        partition_index: key.index,
        error_code: error,
        high_watermark: result.high_watermark,
        last_stable_offset: result.last_stable_offset,
        log_start_offset: result.log_start,
        diverging_epoch: result
            .diverging
            .map(|it| EpochEndOffset { epoch: it.epoch, end_offset: it.end })
            .unwrap_or_default(),
        current_leader: leader
            .map(|(id, epoch)| LeaderIdAndEpoch { leader_id: id, leader_epoch: epoch })
            .unwrap_or_default(),
        aborted_transactions: (read_committed && result.error == ErrorCode::NONE).then(|| {
            let entry = |aborted: &Aborted| AbortedTransaction {
                producer_id: aborted.producer,
                first_offset: aborted.first_offset,
            };
            if partition.records.is_empty() {
                return Vec::new();
            }
            result.aborted.as_ref().expect("records are read only with their list").iter().map(entry).collect()
        }),
        preferred_read_replica: result.preferred.unwrap_or(NodeId::NONE),
        records: Some(std::mem::take(&mut partition.records)),
        ..Default::default()
    }
}
