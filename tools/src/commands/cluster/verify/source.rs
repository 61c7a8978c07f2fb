//! Fetches from single replicas of a partition.
//!
//! Since Fetch 11 any replica serves a consumer (KIP-392), which needs only Read on the topic. Kafka treats the replica
//! id −2 of its own verification tool like that of any consumer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use corelane_client::{AdminRequest, Destination, ErrorCode};
use corelane_core::base::{NodeId, Offset};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::FetchRequest;
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelane_core::protocol::messages::fetch_response::PartitionData;

use super::report::Finding;
use crate::cluster::tiered::offset;
use crate::support::admin::{Admin, LATEST, TopicPartition};

/// The last version that names topics.
const FETCH_VERSION_MAX: i16 = 12;
const READ_COMMITTED: i8 = 1;
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The offsets that a replica reports.
#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub(super) start: Offset,
    pub(super) last_stable: Offset,
    pub(super) high_watermark: Offset,
}

pub(super) struct Source<'a> {
    pub(super) admin: &'a mut Admin,
    pub(super) partition: TopicPartition,
    pub(super) is_tiered: bool,
    pub(super) wait: Duration,
    /// Brokers that did not answer, with the error. Each would otherwise cost a timeout for every partition.
    pub(super) unreachable: &'a mut BTreeMap<NodeId, String>,
}

impl Source<'_> {
    /// Waits before another attempt. Returns false if the time for attempts is over.
    pub(super) fn back_off(&self, since: Instant) -> bool {
        std::thread::sleep(RETRY_INTERVAL);
        since.elapsed() < self.wait
    }

    /// Only leaders answer ListOffsets, so this fetches at the high watermark, which each replica in sync has.
    pub(super) fn bounds(&mut self, broker: NodeId) -> Result<Bounds, Finding> {
        let since = Instant::now();
        loop {
            let reason = match offset(self.admin, &self.partition, LATEST) {
                Err(error) => format!("the leader does not tell the end of its log: {error}"),
                Ok(end) => match self.fetch(broker, end, 1)? {
                    Some(data) => {
                        return Ok(Bounds {
                            start: data.log_start_offset,
                            last_stable: data.last_stable_offset,
                            high_watermark: data.high_watermark,
                        });
                    }
                    None => format!("its log does not reach offset {end}"),
                },
            };
            if !self.back_off(since) {
                return Err(Finding::unverified(broker, &reason));
            }
        }
    }

    /// Returns `None` if the offset is outside the replica's log.
    pub(super) fn fetch(
        &mut self,
        broker: NodeId,
        offset: Offset,
        bytes_max: i32,
    ) -> Result<Option<PartitionData>, Finding> {
        let mut since = Instant::now();
        let mut has_failed = false;
        loop {
            if let Some(error) = self.unreachable.get(&broker) {
                return Err(Finding::unverified(broker, error));
            }
            let request = self.request(offset, bytes_max);
            let to = Destination::Node(broker);
            let request = AdminRequest::new(to, request).version_max(FETCH_VERSION_MAX);
            let mut response = match self.admin.run(request) {
                Ok(response) => response,
                Err(error) => {
                    // The broker may only have closed an idle connection.
                    if std::mem::replace(&mut has_failed, true) {
                        self.unreachable.insert(broker, error.to_string());
                    }
                    continue;
                }
            };
            let data = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
            let reason = match data.as_ref().map_or(response.error_code, |data| data.error_code) {
                ErrorCode::OFFSET_OUT_OF_RANGE => return Ok(None),
                ErrorCode::NONE => match data {
                    Some(data) if data.preferred_read_replica < NodeId(0) => return Ok(Some(data)),
                    Some(_) => "its replica.selector.class sends consumers to another replica".to_owned(),
                    None if response.throttle_time_ms > 0 => {
                        std::thread::sleep(Duration::from_millis(response.throttle_time_ms.unsigned_abs().into()));
                        since = Instant::now();
                        continue;
                    }
                    None => "its response lacks the partition".to_owned(),
                },
                code @ ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                    return Err(Finding::unverified(broker, &format!("you need Read on the topic: {code}")));
                }
                code => format!("it refuses a fetch at offset {offset}: {code}"),
            };
            if !self.back_off(since) {
                return Err(Finding::unverified(broker, &reason));
            }
        }
    }

    fn request(&self, offset: Offset, bytes_max: i32) -> FetchRequest {
        let partitions = vec![FetchPartition {
            partition: self.partition.partition,
            fetch_offset: offset.0,
            partition_max_bytes: bytes_max,
            ..FetchPartition::default()
        }];
        let topic =
            FetchTopic { topic: KafkaString::copied(&self.partition.topic), partitions, ..FetchTopic::default() };
        FetchRequest { isolation_level: READ_COMMITTED, topics: vec![topic], ..FetchRequest::default() }
    }
}
