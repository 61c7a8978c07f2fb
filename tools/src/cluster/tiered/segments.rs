//! Replays `__remote_log_metadata`, as brokers do.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use corelane_client::{AdminRequest, Destination, ErrorCode};
use corelane_core::base::{NodeId, Offset};
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::FetchRequest;
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelane_core::record::{Batch, Batches, PayloadError, RecordStream};
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::remote::history::RemoteHistory;
use corelane_core::remote::records::{RemoteRecord, metadata_partition};
use corelane_core::remote::segment::{SegmentChange, SegmentState};
use corelane_core::replication::PartitionKey;

use crate::support::admin::{Admin, EARLIEST, LATEST, TopicPartition};
use crate::support::failure::Failure;

/// The last version that names topics.
const FETCH_VERSION_MAX: i16 = 12;
const FETCH_BYTES: i32 = 4 << 20;

/// The remote segments of one partition.
#[derive(Clone)]
pub struct RemotePartition {
    pub topic: String,
    pub history: RemoteHistory,
}

/// The state after the records that were read so far.
#[derive(Clone, Default)]
pub struct RemoteSegments {
    pub partitions: BTreeMap<PartitionKey, RemotePartition>,
    /// For each partition of the metadata topic that has unusable records, a description of the first.
    pub faults: BTreeMap<i32, String>,
    /// Segments stay in the state `DeletionStarted`, so that their objects remain known.
    pub keeps_deleted: bool,
    /// The next offset in each partition of the metadata topic.
    positions: BTreeMap<i32, Offset>,
}

impl RemoteSegments {
    /// Reads the records that were acknowledged before this call. A topic that does not exist has none.
    pub fn catch_up(&mut self, admin: &mut Admin) -> Result<(), Failure> {
        let partitions = match admin.partitions_of(&[METADATA_TOPIC.to_owned()]) {
            Err(failure) if failure.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => return Ok(()),
            other => other?,
        };
        let ends = offsets(admin, &partitions, LATEST)?;
        for (partition, start) in offsets(admin, &partitions, EARLIEST)? {
            self.positions.entry(partition).or_insert(start);
        }
        let (led, leaderless) = admin.by_leader(&partitions)?;
        if let Some((_, code)) = leaderless.first() {
            return Err(Failure::of_topic(METADATA_TOPIC, *code, ""));
        }
        for (leader, own) in led {
            for index in own.iter().map(|it| it.partition) {
                let end = ends.get(&index).copied().unwrap_or_default();
                self.read_partition(admin, leader, index, end, partitions.len())?;
            }
        }
        Ok(())
    }

    fn read_partition(
        &mut self,
        admin: &mut Admin,
        leader: NodeId,
        index: i32,
        end: Offset,
        count: usize,
    ) -> Result<(), Failure> {
        let mut next = self.positions.get(&index).copied().unwrap_or_default();
        while next < end {
            let from = next;
            let unreadable = || Failure::new(format!("{METADATA_TOPIC}-{index} cannot be read at offset {from}"));
            // Kafka ends a response within a batch.
            for batch in Batches::stored(fetch(admin, leader, index, from)?).map_while(Result::ok) {
                batch.verify().map_err(|_| unreadable())?;
                self.apply_batch(&batch, index, count).map_err(|_| unreadable())?;
                next = next.max(batch.header().last_offset().plus(1));
            }
            if next == from {
                return Err(unreadable());
            }
        }
        self.positions.insert(index, next);
        Ok(())
    }

    fn apply_batch(&mut self, batch: &Batch, index: i32, count: usize) -> Result<(), PayloadError> {
        if batch.header().attributes().is_control() {
            return Ok(());
        }
        let mut records = RecordStream::new(batch)?;
        while let Some(record) = records.next_record().transpose()? {
            if let Err(fault) = self.apply(&Bytes::copy_from_slice(record.value.unwrap_or_default()), index, count) {
                let offset = batch.header().base_offset().plus(record.offset_delta.into());
                self.faults.entry(index).or_insert_with(|| format!("the record at offset {offset} {fault}"));
            }
        }
        Ok(())
    }

    fn apply(&mut self, value: &Bytes, index: i32, count: usize) -> Result<(), String> {
        let record = RemoteRecord::decode(value).map_err(|error| format!("is invalid: {error}"))?;
        let Some(RemoteRecord { topic, partition, change }) = record else { return Ok(()) };
        let expected = metadata_partition(partition, count);
        let is_last = matches!(&change, SegmentChange::Update(it) if it.state == SegmentState::DeletionFinished);
        if !(is_last && self.keeps_deleted) {
            let new = || RemotePartition { topic, history: RemoteHistory::default() };
            self.partitions.entry(partition).or_insert_with(new).history.apply(change);
        }
        if expected.0 != index {
            return Err(format!("belongs in partition {expected}, so the topic's partition count has changed"));
        }
        Ok(())
    }
}

fn offsets(admin: &mut Admin, partitions: &[TopicPartition], time: i64) -> Result<BTreeMap<i32, Offset>, Failure> {
    let mut offsets = BTreeMap::new();
    for (at, found) in admin.list_offsets(&partitions.iter().map(|at| (at.clone(), time)).collect_map())? {
        let found = found.map_err(|code| Failure::of_topic(METADATA_TOPIC, code, ""))?;
        offsets.insert(at.partition, found.offset.unwrap_or_default());
    }
    Ok(offsets)
}

fn fetch(admin: &mut Admin, leader: NodeId, partition: i32, offset: Offset) -> Result<Bytes, Failure> {
    loop {
        let wanted = FetchPartition {
            partition,
            fetch_offset: offset.0,
            partition_max_bytes: FETCH_BYTES,
            ..FetchPartition::default()
        };
        let topic = KafkaString::from_static(METADATA_TOPIC);
        let topics = vec![FetchTopic { topic, partitions: vec![wanted], ..FetchTopic::default() }];
        let request = AdminRequest::new(Destination::Node(leader), FetchRequest { topics, ..FetchRequest::default() });
        let mut response = admin.run(request.version_max(FETCH_VERSION_MAX))?;
        let data = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
        let code = data.as_ref().map_or(response.error_code, |data| data.error_code);
        if !code.is_none() {
            return Err(Failure::of_topic(METADATA_TOPIC, code, ""));
        }
        if data.is_some() || response.throttle_time_ms <= 0 {
            return Ok(data.and_then(|data| data.records).unwrap_or_default());
        }
        std::thread::sleep(Duration::from_millis(response.throttle_time_ms.unsigned_abs().into()));
    }
}
