//! Replays `__remote_log_metadata` as brokers do, and appends to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use corelane_client::{AdminRequest, Destination, ErrorCode};
use corelane_core::base::{NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelane_core::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelane_core::protocol::messages::{FetchRequest, ProduceRequest};
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::remote::history::RemoteHistory;
use corelane_core::remote::records::{RemoteRecord, metadata_partition, take_batch};
use corelane_core::remote::replay::{Loss, Position, Source};
use corelane_core::remote::segment::{RemoteSegment, SegmentChange, SegmentState};
use corelane_core::replication::PartitionKey;

use crate::support::admin::{Admin, CHANGE_TIMEOUT_MS, EARLIEST, LATEST, TopicPartition};
use crate::support::failure::Failure;

/// The last version of Fetch and of Produce that names topics.
const VERSION_MAX: i16 = 12;
const FETCH_BYTES: i32 = 4 << 20;

/// The remote segments of one partition.
#[derive(Clone)]
pub struct RemotePartition {
    pub topic: String,
    pub history: RemoteHistory,
}

/// One partition of the metadata topic.
#[derive(Clone, Default)]
struct Replay {
    leader: NodeId,
    position: Position,
    /// The lost offsets that a rebuild has made up for.
    repaired: i64,
    /// A loss above the log start that none has made up for.
    fault: Option<Loss>,
}

/// The state after the records that were read so far.
#[derive(Clone, Default)]
pub struct RemoteSegments {
    pub partitions: BTreeMap<PartitionKey, RemotePartition>,
    /// Segments stay in the state `DeletionStarted`, so that their objects remain known.
    pub keeps_deleted: bool,
    /// With `keeps_deleted`, the segments whose deletion has begun. Their first records may be lost.
    pub deleted: BTreeSet<Uuid>,
    replays: BTreeMap<PartitionIndex, Replay>,
}

impl RemoteSegments {
    /// Reads the records that were acknowledged before this call. A topic that does not exist has none.
    pub fn catch_up(&mut self, admin: &mut Admin) -> Result<(), Failure> {
        let partitions = match admin.partitions_of(&[METADATA_TOPIC.to_owned()]) {
            Err(failure) if failure.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => return Ok(()),
            other => other?,
        };
        let ends = offsets(admin, &partitions, LATEST)?;
        for (index, start) in offsets(admin, &partitions, EARLIEST)? {
            let new = || Replay { position: Position::default().skipped_to(start), ..Replay::default() };
            self.replays.entry(index).or_insert_with(new);
        }
        let (led, leaderless) = admin.by_leader(&partitions)?;
        if let Some((_, code)) = leaderless.first() {
            return Err(Failure::of_topic(METADATA_TOPIC, *code, ""));
        }
        for (leader, own) in led {
            for index in own.iter().map(|it| PartitionIndex(it.partition)) {
                let end = ends.get(&index).copied().unwrap_or_default();
                self.read_partition(admin, leader, index, end)?;
            }
        }
        Ok(())
    }

    /// Whether the topic exists.
    #[must_use]
    pub fn exists(&self) -> bool {
        !self.replays.is_empty()
    }

    #[must_use]
    pub fn history(&self, partition: PartitionKey) -> RemoteHistory {
        self.partitions.get(&partition).map(|known| known.history.clone()).unwrap_or_default()
    }

    /// The partition of the metadata topic that lists the segments of `partition`.
    #[must_use]
    pub fn index_of(&self, partition: PartitionKey) -> PartitionIndex {
        metadata_partition(partition, self.replays.len())
    }

    /// A description of the unusable records, for each partition of the metadata topic that has some.
    #[must_use]
    pub fn faults(&self) -> Vec<(PartitionIndex, String)> {
        self.replays.iter().filter_map(|(index, replay)| Some((*index, replay.fault.as_ref()?.to_string()))).collect()
    }

    /// The partitions of the metadata topic at whose losses brokers stop, each with the record that ends that.
    #[must_use]
    pub fn repairs(&self, now: Timestamp) -> Vec<(PartitionIndex, RemoteRecord)> {
        let damaged = self.replays.iter().filter(|(_, replay)| replay.position.lost > replay.repaired);
        damaged.filter_map(|(index, it)| Some((*index, self.source(*index).repair(it.position.lost, now)?))).collect()
    }

    /// Appends records of one partition with `acks=all`.
    pub fn append(&self, admin: &mut Admin, mut records: &[RemoteRecord], now: Timestamp) -> Result<(), Failure> {
        while let Some(first) = records.first() {
            let index = self.index_of(first.partition);
            let leader = self.replays.get(&index).map_or(NodeId(-1), |replay| replay.leader);
            let batch = take_batch(&mut records, now).map_err(|error| Failure::new(error.0))?;
            let partition_data = vec![PartitionProduceData { index: index.0, records: Some(batch) }];
            let topic = TopicProduceData { name: METADATA_TOPIC.into(), topic_id: Uuid::ZERO, partition_data };
            let request = ProduceRequest {
                transactional_id: None,
                acks: -1,
                timeout_ms: CHANGE_TIMEOUT_MS,
                topic_data: vec![topic],
            };
            let response = admin.run(AdminRequest::new(Destination::Node(leader), request).version_max(VERSION_MAX))?;
            let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
            let code = result.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |result| result.error_code);
            if !code.is_none() {
                return Err(Failure::of_topic(METADATA_TOPIC, code, ""));
            }
        }
        Ok(())
    }

    fn source(&self, index: PartitionIndex) -> Source {
        Source { index, partitions: self.replays.len(), skips_below: Offset(i64::MAX) }
    }

    fn read_partition(
        &mut self,
        admin: &mut Admin,
        leader: NodeId,
        index: PartitionIndex,
        end: Offset,
    ) -> Result<(), Failure> {
        let mut replay = Replay { leader, ..self.replays.get(&index).cloned().unwrap_or_default() };
        while replay.position.offset < end {
            let from = replay.position;
            let batches = fetch(admin, leader, &TopicPartition::new(METADATA_TOPIC, index.0), from.offset)?;
            let decoded = self.source(index).decode(batches, from);
            if decoded.next.offset <= from.offset {
                return Err(Failure::new(format!("{METADATA_TOPIC}-{index} cannot be read at offset {}", from.offset)));
            }
            replay.position = decoded.next;
            replay.repaired = replay.repaired.max(decoded.repaired);
            replay.fault = replay.fault.or(decoded.skipped).filter(|_| decoded.next.lost > replay.repaired);
            for record in decoded.records {
                self.apply(record);
            }
        }
        self.replays.insert(index, replay);
        Ok(())
    }

    fn apply(&mut self, RemoteRecord { topic, partition, change }: RemoteRecord) {
        if let SegmentChange::Update(update) = &change
            && self.keeps_deleted
            && update.state >= SegmentState::DeletionStarted
        {
            self.deleted.insert(update.id);
            if update.state == SegmentState::DeletionFinished {
                return;
            }
        }
        let new = || RemotePartition { topic, history: RemoteHistory::default() };
        self.partitions.entry(partition).or_insert_with(new).history.apply(change);
    }
}

/// The finished copies, ascending.
#[must_use]
pub fn finished(history: &RemoteHistory) -> Vec<Arc<RemoteSegment>> {
    history.segments().filter(|segment| segment.state == SegmentState::CopyFinished).cloned().collect()
}

fn offsets(
    admin: &mut Admin,
    partitions: &[TopicPartition],
    time: i64,
) -> Result<BTreeMap<PartitionIndex, Offset>, Failure> {
    let mut offsets = BTreeMap::new();
    for (at, found) in admin.list_offsets(&partitions.iter().map(|at| (at.clone(), time)).collect_map())? {
        let found = found.map_err(|code| Failure::of_topic(METADATA_TOPIC, code, ""))?;
        offsets.insert(PartitionIndex(at.partition), found.offset.unwrap_or_default());
    }
    Ok(offsets)
}

pub(super) fn fetch(admin: &mut Admin, leader: NodeId, at: &TopicPartition, offset: Offset) -> Result<Bytes, Failure> {
    loop {
        let wanted = FetchPartition {
            partition: at.partition,
            fetch_offset: offset.0,
            partition_max_bytes: FETCH_BYTES,
            ..FetchPartition::default()
        };
        let topic = KafkaString::copied(&at.topic);
        let topics = vec![FetchTopic { topic, partitions: vec![wanted], ..FetchTopic::default() }];
        let request = AdminRequest::new(Destination::Node(leader), FetchRequest { topics, ..FetchRequest::default() });
        let mut response = admin.run(request.version_max(VERSION_MAX))?;
        let data = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
        let code = data.as_ref().map_or(response.error_code, |data| data.error_code);
        if !code.is_none() {
            return Err(Failure::of_topic(&at.topic, code, ""));
        }
        if data.is_some() || response.throttle_time_ms <= 0 {
            return Ok(data.and_then(|data| data.records).unwrap_or_default());
        }
        std::thread::sleep(Duration::from_millis(response.throttle_time_ms.unsigned_abs().into()));
    }
}
