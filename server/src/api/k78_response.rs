//! Reads the acquired records of a ShareFetch or leaves them in their files, and encodes the response.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use corelane_coordinators::share::partition::AcquiredRange;
use corelane_core::base::NodeId;
use corelane_core::limits::{FETCH_CODED_PARTITIONS_MAX, FETCH_UNRESERVED_BYTES, SEND_FILE_BYTES_MIN};
use corelane_core::protocol::messages::ShareFetchResponse;
use corelane_core::protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use corelane_core::protocol::wire::{Writer, stand_in};
use corelane_core::protocol::{ApiError, ErrorCode, Message};

use super::HandlerResult;
use super::k01_records::StoredRecords;
use super::k01_response::FrameBuilder;
use super::metadata_fields::{Broker, leading_brokers};
use super::share_requests::{NO_LEADER, error_fields, leader_hint};
use crate::request::memory_budget::ResponseMemory;
use crate::request::pacer::{Pacer, for_each_paced};
use crate::request::wide::may_use_helpers;
use crate::request::{Request, ServeError};
use crate::services::Services;
use crate::shard::share_calls::{Acquired, Source};
use crate::shard::{Shard, ShardSys};
use crate::share::error_of;
use crate::storage::PartitionKey;

/// A partition of a response.
pub(super) struct Row<File> {
    pub(super) error: Option<ApiError>,
    pub(super) acknowledge_error: Option<ApiError>,
    pub(super) acquired: Option<Acquired<File>>,
    /// The records, or a stand-in for those that are sent from their file.
    pub(super) records: Bytes,
    is_from_file: bool,
}

/// The partitions that a response mentions.
pub(super) struct Rows<File> {
    pub(super) all: BTreeMap<PartitionKey, Row<File>>,
    /// The size of all acquired records.
    pub(super) record_bytes: usize,
    /// The client may send one of its acknowledgements again.
    pub(super) has_unstored_acknowledgement: bool,
}

impl<File> Default for Rows<File> {
    fn default() -> Self {
        Self { all: BTreeMap::new(), record_bytes: 0, has_unstored_acknowledgement: false }
    }
}

impl<File> Rows<File> {
    pub(super) fn mention(&mut self, partition: PartitionKey) -> &mut Row<File> {
        let empty =
            Row { error: None, acknowledge_error: None, acquired: None, records: Bytes::new(), is_from_file: false };
        self.all.entry(partition).or_insert(empty)
    }
}

/// Copies small ranges into the response while the shard's budget lasts, as Fetch does.
pub(super) async fn read_records<S: ShardSys>(services: &Services<S>, rows: &mut Rows<S::File>) -> ResponseMemory {
    let mut memory = services.shard.response_budget.reserve_up_to(rows.record_bytes);
    let mut copied = 0;
    let mut pacer = Pacer::new(&services.shard.sys);
    for row in rows.all.values_mut() {
        pacer.step().await;
        let (Some(acquired), None) = (&row.acquired, &row.error) else { continue };
        let bytes = usize::try_from(acquired.bytes).unwrap_or(usize::MAX);
        let stored = match &acquired.source {
            Source::Stored(batches) => batches,
            Source::Filtered(batches) | Source::Remote(batches) => {
                // A remote batch has no other way to its consumer, however large it is.
                let must_go = copied == 0 && matches!(acquired.source, Source::Remote(_));
                // Other responses may have taken the memory meanwhile. The records are given back then.
                if must_go || copied + bytes <= memory.bytes().max(FETCH_UNRESERVED_BYTES) {
                    row.records = batches.clone();
                    copied += bytes;
                }
                continue;
            }
        };
        let prefers_file = acquired.bytes >= SEND_FILE_BYTES_MIN || copied + bytes > memory.bytes();
        if let Some(stand_in) = stand_in(bytes).filter(|_| prefers_file) {
            (row.records, row.is_from_file) = (stand_in, true);
            continue;
        }
        let read = services.shard.storage.read(stored, bytes).await;
        match read {
            Ok(records) if records.len() == bytes => (row.records, copied) = (records, copied + bytes),
            failed => {
                let error = failed.err().unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into());
                tracing::error!(%error, "records could not be read");
                row.error = Some(error_of(ErrorCode::KAFKA_STORAGE_ERROR));
            }
        }
    }
    memory.settle(copied);
    memory
}

pub(super) async fn respond<S: ShardSys>(
    shard: &Shard<S>,
    request: &Request,
    rows: Rows<S::File>,
    acquisition_lock_timeout_ms: i32,
    memory: Option<ResponseMemory>,
) -> HandlerResult<S> {
    let mut responses = Vec::<ShareFetchableTopicResponse>::new();
    let mut parts = 0;
    let mut files = Vec::new();
    let mut leaders = BTreeSet::new();
    let mut pacer = Pacer::new(&shard.sys);
    for (key, row) in rows.all {
        pacer.step().await;
        if let Some(Acquired { source: Source::Stored(batches), bytes, .. }) = &row.acquired
            && row.is_from_file
        {
            let len = u32::try_from(*bytes).expect("a stand-in is smaller");
            files.push(StoredRecords { batches: batches.uncached(), len });
        }
        let mut errors = row.error.iter().chain(&row.acknowledge_error);
        let leader = errors.find_map(|error| leader_hint(shard, request, key, error.code));
        leaders.extend(leader.map(|(id, _)| NodeId(id)));
        let partition = partition_data(key, row, leader.unwrap_or(NO_LEADER));
        parts += 1 + partition.acquired_records.len();
        match responses.last_mut().filter(|topic| topic.topic_id == key.topic) {
            Some(topic) => topic.partitions.push(partition),
            None => responses.push(ShareFetchableTopicResponse { topic_id: key.topic, partitions: vec![partition] }),
        }
    }
    let node_endpoints = leading_brokers(shard, request, leaders.into_iter())
        .into_iter()
        .map(|Broker { id, host, port, rack }| NodeEndpoint { node_id: id.0, host, port, rack })
        .collect();
    let response = ShareFetchResponse { acquisition_lock_timeout_ms, responses, node_endpoints, ..Default::default() };
    let mut frame = FrameBuilder::new(encode(&shard.sys, request, response, parts).await?, files)?;
    while frame.step(shard) {
        shard.sys.pace().await;
    }
    Ok(frame.finish(memory.unwrap_or_else(|| shard.response_budget.reserve_up_to(0))))
}

/// Encodes and frees a response. `parts` counts its partitions and their ranges.
async fn encode(
    sys: &impl ShardSys,
    request: &Request,
    response: ShareFetchResponse,
    parts: usize,
) -> Result<Writer, ServeError> {
    let version = request.version;
    if parts > FETCH_CODED_PARTITIONS_MAX && may_use_helpers(sys) {
        request.mark_wide();
        let mut writer = request.encode_header(version)?;
        let encode = move || response.encode(&mut writer, version).map(|()| writer);
        return sys.spawn_blocking(encode).await.map_err(ServeError::Encode);
    }
    let writer = request.encode(version, &response);
    for_each_paced(sys, response.responses.into_iter().flat_map(|topic| topic.partitions), drop).await;
    writer
}

fn partition_data<File>(key: PartitionKey, row: Row<File>, (leader_id, leader_epoch): (i32, i32)) -> PartitionData {
    let (error_code, error_message) = error_fields(row.error);
    let (acknowledge_error_code, acknowledge_error_message) = error_fields(row.acknowledge_error);
    let ranges = row.acquired.into_iter().flat_map(|acquired| acquired.ranges);
    let acquired_records = ranges.map(|AcquiredRange { offsets, delivery_count }| AcquiredRecords {
        first_offset: offsets.start.0,
        last_offset: offsets.end.0 - 1,
        delivery_count,
    });
    PartitionData {
        partition_index: key.index.0,
        error_code,
        error_message,
        acknowledge_error_code,
        acknowledge_error_message,
        current_leader: LeaderIdAndEpoch { leader_id, leader_epoch },
        records: row.records,
        acquired_records: acquired_records.collect(),
    }
}
