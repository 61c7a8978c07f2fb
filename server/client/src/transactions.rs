//! The rules and requests by which the console and the command line end other clients' transactions (KIP-664).

use corelane_core::base::Offset;
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::messages::describe_producers_response::ProducerState;
use corelane_core::protocol::messages::describe_transactions_response::TransactionState;
use corelane_core::protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use corelane_core::protocol::messages::{
    DescribeAclsRequest, DescribeAclsResponse, DescribeTransactionsRequest, InitProducerIdRequest,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::security::acl::{Operation, PatternType, Permission, ResourceType};

/// The transaction timeout in a request that only fences. It never applies: no transaction follows.
const FENCE_TIMEOUT_MS: i32 = 1;
/// The first character for private use. Ids that are made of these stand for ids that no ACL names.
pub const UNNAMED: char = '\u{e000}';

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

/// Asks for the ACLs of all transactional ids.
#[must_use]
pub fn acls_request() -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: ResourceType::TRANSACTIONAL_ID.0,
        resource_name_filter: None,
        pattern_type_filter: PatternType::ANY.0,
        principal_filter: None,
        host_filter: None,
        operation: Operation::ANY.0,
        permission_type: Permission::ANY.0,
    }
}

/// Shows whether the user may describe every transactional id. It tries one id for each pattern of the ACLs, and one
/// that no pattern names. The broker's verdicts take super users and hosts into account.
#[must_use]
pub fn rights_probe(acls: DescribeAclsResponse) -> DescribeTransactionsRequest {
    let mut ids = [KafkaString::from(UNNAMED.to_string())].collect_set();
    for resource in acls.resources {
        let is_prefix = resource.pattern_type == PatternType::PREFIXED.0;
        let name = resource.resource_name;
        ids.insert(if is_prefix { format!("{name}{UNNAMED}").into() } else { name });
    }
    DescribeTransactionsRequest { transactional_ids: ids.into_iter().collect() }
}
