//! Appends a batch of dead letters with `acks=all`, on this broker or on another.

use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::PartitionIndex;
use corelane_core::limits::DEAD_LETTER_ATTEMPT_MS;
use corelane_core::protocol::messages::ProduceRequest;
use corelane_core::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};
use corelane_core::record::{BatchBuilder, ProducedRecords, validate_produce};

use super::DeadLetters;
use crate::catalog::Topic;
use crate::inter_node::peers::Merge;
use crate::shard::ShardSys;
use crate::shard::calls::Append;
use crate::storage::{Acks, AppendItem, Incoming, PartitionKey};

impl<S: ShardSys> DeadLetters<S> {
    /// Writes to the partition with the source's number, modulo the topic's partitions.
    pub(super) async fn produce(
        &self,
        topic: &Topic,
        source: PartitionIndex,
        batch: BatchBuilder,
    ) -> Result<(), ApiError> {
        let count = i32::try_from(topic.image.partition_count()).unwrap_or(i32::MAX).max(1);
        let partition = PartitionKey { topic: topic.image.id, index: PartitionIndex(source.0 % count) };
        let batch = batch.build().map_err(|error| ApiError::new(ErrorCode::MESSAGE_TOO_LARGE, error.to_string()))?;
        let records = batch.bytes().clone();
        let Some((leader, replicas)) = self.shard.other_leader(partition) else {
            return self.append(topic, partition, records).await;
        };
        let request = request(topic, partition.index, records);
        let response = self.shard.call_broker(&self.peers, leader, replicas, request).await;
        let response = response
            .map_err(|error| ApiError::new(ErrorCode::NETWORK_EXCEPTION, format!("broker {leader}: {error}")))?;
        match response.responses.first().and_then(|topic| topic.partition_responses.first()) {
            Some(it) if it.error_code.is_none() => Ok(()),
            Some(it) => {
                Err(ApiError::new(it.error_code, it.error_message.as_deref().unwrap_or(it.error_code.message())))
            }
            None => Err(ApiError::new(ErrorCode::UNKNOWN_SERVER_ERROR, format!("broker {leader} gave no result"))),
        }
    }

    async fn append(&self, topic: &Topic, partition: PartitionKey, records: Bytes) -> Result<(), ApiError> {
        // The topic's rules hold as for a producer: its codec, its size limit, and keys if it is compacted.
        let records = ProducedRecords::from(records);
        let batch = Incoming::Unopened(records, Arc::clone(&topic.settings.append), validate_produce);
        let item =
            AppendItem { partition, batch, verification: None, acks: Acks::All, forces_refresh: false, follows: false };
        let deadline = self.shard.sys.now().plus_ms(DEAD_LETTER_ATTEMPT_MS);
        let results = self.shard.call(self.shard.owner_of(partition), Append(vec![item], Some(deadline))).await;
        results.into_iter().try_for_each(|result| result.map(drop)).map_err(|it| ApiError::new(it.code, it.message))
    }
}

fn request(topic: &Topic, index: PartitionIndex, records: Bytes) -> ProduceRequest {
    ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: i32::try_from(DEAD_LETTER_ATTEMPT_MS).unwrap_or(i32::MAX),
        topic_data: vec![TopicProduceData {
            name: KafkaString::copied(&topic.image.name),
            topic_id: topic.image.id,
            partition_data: vec![PartitionProduceData { index: index.0, records: Some(records) }],
        }],
    }
}

impl Merge for ProduceRequest {
    /// Each batch goes alone. Few are in flight, and they may be large.
    fn merge(&mut self, other: &Self) -> bool {
        let is_empty = self.topic_data.is_empty();
        if is_empty {
            self.clone_from(other);
        }
        is_empty
    }
}
