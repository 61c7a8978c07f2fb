//! The rules and requests by which the console and the command line end other clients' transactions (KIP-664).

use corelane_core::base::Offset;
use corelane_core::protocol::messages::describe_producers_response::ProducerState;
use corelane_core::protocol::messages::describe_transactions_response::TransactionState;
use corelane_core::protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use corelane_core::protocol::messages::{InitProducerIdRequest, WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};

/// The transaction timeout in a request that only fences. It never applies: no transaction follows.
const FENCE_TIMEOUT_MS: i32 = 1;

/// Whether the producer has an open transaction in the partition that described it.
#[must_use]
pub fn is_open(producer: &ProducerState) -> bool {
    producer.current_txn_start_offset >= Offset(0)
}

/// Whether the coordinator will end the producer's open transaction in this partition. If none will, it hangs.
#[must_use]
pub fn will_end(state: &TransactionState, producer: &ProducerState, topic: &str, partition: i32) -> bool {
    state.producer_id == producer.producer_id.0
        && state.topics.iter().any(|listed| *listed.topic == *topic && listed.partitions.contains(&partition))
}

/// Has the coordinator abort the open transaction in all its partitions, and fence the producer. It creates an id that
/// does not exist.
#[must_use]
pub fn fence_request(transactional_id: &str) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: Some(KafkaString::copied(transactional_id)),
        transaction_timeout_ms: FENCE_TIMEOUT_MS,
        ..InitProducerIdRequest::default()
    }
}

/// The producer and the epochs of an abort marker.
pub struct AbortTarget {
    pub id: i64,
    pub epoch: i16,
    pub coordinator_epoch: i32,
}

impl From<&ProducerState> for AbortTarget {
    fn from(producer: &ProducerState) -> Self {
        Self {
            id: producer.producer_id.0,
            epoch: i16::try_from(producer.producer_epoch).unwrap_or(-1),
            // The epoch is -1 if the partition has no marker for this producer yet. Any epoch is accepted then.
            coordinator_epoch: producer.coordinator_epoch.max(0),
        }
    }
}

impl AbortTarget {
    /// Writes the marker to one partition, without the coordinator.
    #[must_use]
    pub fn request(&self, topic: &str, partition: i32) -> WriteTxnMarkersRequest {
        let topic = WritableTxnMarkerTopic { name: KafkaString::copied(topic), partition_indexes: vec![partition] };
        let marker = WritableTxnMarker {
            producer_id: self.id,
            producer_epoch: self.epoch,
            transaction_result: false,
            topics: vec![topic],
            coordinator_epoch: self.coordinator_epoch,
            transaction_version: 0,
        };
        WriteTxnMarkersRequest { markers: vec![marker] }
    }
}

/// The first error of any partition.
#[must_use]
pub fn marker_error(response: &WriteTxnMarkersResponse) -> Option<ErrorCode> {
    let partitions = response.markers.iter().flat_map(|marker| &marker.topics).flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.error_code).find(|code| !code.is_none())
}
