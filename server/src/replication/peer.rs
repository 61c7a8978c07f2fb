//! Questions of one replica to another, whichever of them leads.

use std::io;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, NodeId, Offset};
use corelane_core::limits::{REFETCH_BYTES, REPLICA_OFFSETS_QUERY_MS_MAX, REPLICA_RESPONSE_MS_MAX, REPLICA_TIMEOUT_MS};
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelane_core::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelane_core::protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use corelane_core::protocol::messages::{FetchRequest, ListOffsetsRequest};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::replication::{ANY_REPLICA, ReplicaOffsets};

use crate::inter_node::channel::{Channel, within};
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionLog;
use crate::task_sync::{Either, Progress, first_of};

/// The first version of ListOffsets that has the local start.
const VERSION_WITH_LOCAL_START: i16 = 8;
/// The first version of Fetch that has topic ids.
const FETCH_VERSION: i16 = 13;
/// The timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;

/// A connection to another replica of a log. It answers only in the same leader epoch.
pub(crate) struct Peer<'a, S: ShardSys> {
    shard: &'a Shard<S>,
    log: &'a PartitionLog<S>,
    epoch: LeaderEpoch,
    channel: Channel<S>,
    progress: Rc<Progress>,
}

impl<'a, S: ShardSys> Peer<'a, S> {
    /// `purpose` ends the client id.
    pub(crate) async fn connect(
        shard: &'a Shard<S>,
        log: &'a PartitionLog<S>,
        replica: NodeId,
        epoch: LeaderEpoch,
        purpose: &str,
    ) -> io::Result<Self> {
        let (host, port) = shard.inter_broker_address(replica)?;
        let access = shard.settings.access.brokers.clone();
        let client_id = format!("broker-{}-{purpose}", log.node).into();
        let opening = Channel::open(&shard.sys, &host, port, client_id, &access);
        let progress = Rc::new(Progress::default());
        let channel =
            within(&shard.sys, REPLICA_OFFSETS_QUERY_MS_MAX, opening).await?.for_records(Rc::clone(&progress));
        Ok(Self { shard, log, epoch, channel, progress })
    }

    pub(super) async fn list_offset(
        &mut self,
        version: i16,
        replica_id: i32,
        timestamp: i64,
    ) -> io::Result<ListOffsetsPartitionResponse> {
        let wanted = ListOffsetsPartition {
            partition_index: self.log.key.index.0,
            current_leader_epoch: self.epoch.0,
            timestamp,
            ..Default::default()
        };
        let topics = vec![ListOffsetsTopic { name: KafkaString::copied(&self.log.topic), partitions: vec![wanted] }];
        let request = ListOffsetsRequest { replica_id, topics, ..Default::default() };
        let call = self.channel.call_with_version(version, &request);
        let mut response = within(&self.shard.sys, REPLICA_OFFSETS_QUERY_MS_MAX, call).await?;
        let answer = response.topics.pop().and_then(|mut topic| topic.partitions.pop());
        answer.ok_or_else(|| io::Error::other("its answer lacks the partition"))
    }

    /// `None` if it tells them only as a leader, or has not opened its log.
    pub(crate) async fn offsets(&mut self) -> io::Result<Option<ReplicaOffsets>> {
        let mut offsets = [Offset(0); 3];
        // Order: retention between the questions must not make the local start seem higher than the log start.
        for (offset, timestamp) in offsets.iter_mut().zip([EARLIEST_LOCAL, EARLIEST, LATEST]) {
            let answer = self.list_offset(VERSION_WITH_LOCAL_START, ANY_REPLICA, timestamp).await?;
            match answer.error_code {
                ErrorCode::NONE => *offset = answer.offset,
                ErrorCode::NOT_LEADER_OR_FOLLOWER => return Ok(None),
                code => return Err(io::Error::other(code.to_string())),
            }
        }
        let [local_start, log_start, end] = offsets;
        Ok(Some(ReplicaOffsets { log_start, local_start: local_start.max(log_start), end }))
    }

    /// Fetches as a consumer, because a leader would take a replica's offset for the end of its log.
    pub(crate) async fn fetch(&mut self, offset: Offset) -> io::Result<Bytes> {
        let sys = &self.shard.sys;
        let wanted = FetchPartition {
            partition: self.log.key.index.0,
            current_leader_epoch: self.epoch.0,
            fetch_offset: offset.0,
            partition_max_bytes: REFETCH_BYTES,
            ..Default::default()
        };
        let topics = vec![FetchTopic { topic_id: self.log.key.topic, partitions: vec![wanted], ..Default::default() }];
        let request = FetchRequest { topics, ..Default::default() };
        loop {
            let timeout = self.progress.timeout(sys, REPLICA_TIMEOUT_MS, REPLICA_RESPONSE_MS_MAX);
            let answered = first_of(self.channel.call_with_version(FETCH_VERSION, &request), timeout).await;
            self.progress.reset();
            let Either::First(response) = answered else { return Err(io::ErrorKind::TimedOut.into()) };
            let mut response = response?;
            let data = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
            match data.as_ref().map_or(response.error_code, |data| data.error_code) {
                ErrorCode::NONE => {}
                ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                    return Err(io::Error::other("the inter-broker login needs an ACL for Read on the topic"));
                }
                code => return Err(io::Error::other(code.to_string())),
            }
            if let Some(records) = data.and_then(|data| data.records).filter(|records| !records.is_empty()) {
                return Ok(records);
            }
            if response.throttle_time_ms <= 0 {
                return Err(io::Error::other(format!("it sends no records at offset {offset}")));
            }
            sys.sleep_until(sys.now().plus_ms(response.throttle_time_ms.unsigned_abs().into())).await;
        }
    }
}
