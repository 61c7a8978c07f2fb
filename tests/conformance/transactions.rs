//! Fixtures for the tests of transactions.
//!
//! Each test runs a whole transaction, with the API under test in the given version and the others in matching
//! versions. Before Produce 12 and TxnOffsetCommit 5 the client adds partitions; from then on the broker does.

use bytes::Bytes;
use corelane_core::base::{ProducerEpoch, ProducerId, Sequence, Timestamp};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, EndTxnResponse, FetchRequest,
    FindCoordinatorRequest, InitProducerIdRequest, InitProducerIdResponse, OffsetFetchRequest, ProduceRequest,
    TxnOffsetCommitRequest, add_partitions_to_txn_request, fetch_response, offset_fetch_request,
    txn_offset_commit_request,
};
use corelane_core::record::{Batch, BatchBuilder, BatchOptions};
use corelane_simulation::client::Link;

use crate::{Topic, WALL_MS, create, fetch_request, produce_request, text};

/// Kind of coordinator.
const TRANSACTION: i8 = 1;
pub(crate) const TIMEOUT_MS: i32 = 60_000;
/// The last versions in which the client adds partitions, and the first in which the broker does.
pub(crate) const PRODUCE_ADDED: i16 = 11;
pub(crate) const PRODUCE_ADDING: i16 = 12;
pub(crate) const END_KEEPS_EPOCH: i16 = 4;
pub(crate) const END_RAISES_EPOCH: i16 = 5;
pub(crate) const COMMIT_ADDING: i16 = 5;
/// First version of EndTxn and others whose clients know PRODUCER_FENCED.
pub(crate) const VERSION_WITH_FENCE: i16 = 2;

/// A transactional producer.
#[derive(Clone)]
pub(crate) struct Producer {
    pub(crate) transactional_id: String,
    pub(crate) id: i64,
    pub(crate) epoch: i16,
}

pub(crate) async fn found(link: &mut Link, transactional_id: &str) {
    let coordinator_keys = vec![text(transactional_id)];
    let request = FindCoordinatorRequest { key_type: TRANSACTION, coordinator_keys, ..Default::default() };
    let answer = link.call(6, &request).await.expect("is answered");
    assert_eq!(answer.coordinators[0].error_code, ErrorCode::NONE);
}

pub(crate) async fn init(
    link: &mut Link,
    version: i16,
    transactional_id: &str,
    timeout_ms: i32,
) -> InitProducerIdResponse {
    let request = InitProducerIdRequest {
        transactional_id: Some(text(transactional_id)),
        transaction_timeout_ms: timeout_ms,
        ..Default::default()
    };
    // The coordinator was just created, and is still loading its log.
    loop {
        let answer = link.call(version, &request).await.expect("is answered");
        if answer.error_code != ErrorCode::COORDINATOR_LOAD_IN_PROGRESS {
            return answer;
        }
    }
}

pub(crate) async fn producer(link: &mut Link, transactional_id: String) -> Producer {
    found(link, &transactional_id).await;
    let answer = init(link, 5, &transactional_id, TIMEOUT_MS).await;
    assert_eq!(answer.error_code, ErrorCode::NONE);
    Producer { transactional_id, id: answer.producer_id.0, epoch: answer.producer_epoch.0 }
}

fn add_request(producer: &Producer, partitions: &[(&str, i32)]) -> AddPartitionsToTxnRequest {
    let topic = |(name, index): &(&str, i32)| add_partitions_to_txn_request::AddPartitionsToTxnTopic {
        name: text(name),
        partitions: vec![*index],
    };
    AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: text(&producer.transactional_id),
        v3_and_below_producer_id: producer.id,
        v3_and_below_producer_epoch: producer.epoch,
        v3_and_below_topics: partitions.iter().map(topic).collect(),
        ..Default::default()
    }
}

pub(crate) async fn add(
    link: &mut Link,
    version: i16,
    producer: &Producer,
    partitions: &[(&str, i32)],
) -> Vec<ErrorCode> {
    let answer = link.call(version, &add_request(producer, partitions)).await.expect("is answered");
    let results = answer.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
    results.map(|result| result.partition_error_code).collect()
}

fn batch(producer: &Producer, sequence: i32) -> Bytes {
    let options = BatchOptions {
        producer_id: ProducerId(producer.id),
        producer_epoch: ProducerEpoch(producer.epoch),
        base_sequence: Sequence(sequence),
        transactional: true,
        ..BatchOptions::default()
    };
    let mut builder = BatchBuilder::new(options);
    builder.append(Timestamp(WALL_MS), Some(b"key"), Some(b"value"), &[]);
    builder.build().expect("can be built").bytes().clone()
}

pub(crate) async fn write(
    link: &mut Link,
    version: i16,
    producer: &Producer,
    topic: &Topic,
    sequence: i32,
) -> ErrorCode {
    let request = ProduceRequest {
        transactional_id: Some(text(&producer.transactional_id)),
        ..produce_request(version, topic, 0, batch(producer, sequence), -1)
    };
    let answer = link.call(version, &request).await.expect("is answered");
    answer.responses[0].partition_responses[0].error_code
}

pub(crate) async fn end(link: &mut Link, version: i16, producer: &Producer, committed: bool) -> EndTxnResponse {
    let request = EndTxnRequest {
        transactional_id: text(&producer.transactional_id),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        committed,
    };
    link.call(version, &request).await.expect("is answered")
}

/// Fetches with read_committed once no transaction is open.
pub(crate) async fn read_committed(link: &mut Link, topic: &Topic) -> fetch_response::PartitionData {
    loop {
        let request = FetchRequest { isolation_level: 1, ..fetch_request(12, topic, 0, 0) };
        let answer = link.call(12, &request).await.expect("is answered");
        let part = answer.responses[0].partitions[0].clone();
        assert_eq!(part.error_code, ErrorCode::NONE);
        if part.last_stable_offset == part.high_watermark {
            return part;
        }
        let mut run = part.records.unwrap_or_default();
        while !run.is_empty() {
            let batch = Batch::split_from(&mut run).expect("a whole batch");
            assert!(batch.header().last_offset() < part.last_stable_offset, "what is open is not read");
        }
    }
}

pub(crate) fn aborted(part: &fetch_response::PartitionData) -> Vec<(i64, i64)> {
    let aborted = part.aborted_transactions.iter().flatten();
    aborted.map(|aborted| (aborted.producer_id.0, aborted.first_offset.0)).collect()
}

fn commit_request(producer: &Producer, group: &str, topic: &Topic) -> TxnOffsetCommitRequest {
    let partition = |partition_index| txn_offset_commit_request::TxnOffsetCommitRequestPartition {
        partition_index,
        committed_offset: 7,
        committed_metadata: Some("note".into()),
        ..Default::default()
    };
    TxnOffsetCommitRequest {
        transactional_id: text(&producer.transactional_id),
        group_id: text(group),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        generation_id: -1,
        topics: vec![txn_offset_commit_request::TxnOffsetCommitRequestTopic {
            name: text(&topic.name),
            partitions: vec![partition(0), partition(9)],
        }],
        ..Default::default()
    }
}

async fn committed_offset(link: &mut Link, group: &str, topic: &Topic) -> (ErrorCode, i64) {
    let requested = offset_fetch_request::OffsetFetchRequestTopics {
        name: text(&topic.name),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let groups = vec![offset_fetch_request::OffsetFetchRequestGroup {
        group_id: text(group),
        topics: Some(vec![requested]),
        ..Default::default()
    }];
    let request = OffsetFetchRequest { groups, require_stable: true, ..Default::default() };
    let answer = link.call(9, &request).await.expect("is answered");
    let part = &answer.groups[0].topics[0].partitions[0];
    (part.error_code, part.committed_offset)
}

/// A transaction that commits an offset, with both APIs that take part in that.
pub(crate) async fn commit_offsets(link: &mut Link, name: String, (add_version, commit_version): (i16, i16)) {
    let topic = create(link, name.clone(), 1).await;
    let producer = producer(link, name.clone()).await;
    let add = |producer: &Producer| AddOffsetsToTxnRequest {
        transactional_id: text(&producer.transactional_id),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        group_id: text(&name),
    };
    let fenced =
        if add_version >= VERSION_WITH_FENCE { ErrorCode::PRODUCER_FENCED } else { ErrorCode::INVALID_PRODUCER_EPOCH };
    let older = Producer { epoch: producer.epoch + 1, ..producer.clone() };
    let answer = link.call(add_version, &add(&older)).await.expect("is answered");
    assert_eq!(answer.error_code, fenced);
    if commit_version < COMMIT_ADDING {
        let answer = link.call(add_version, &add(&producer)).await.expect("is answered");
        assert_eq!(answer.error_code, ErrorCode::NONE);
    }
    // Clients look up the group coordinator at this point.
    let request = FindCoordinatorRequest { coordinator_keys: vec![text(&name)], ..Default::default() };
    assert_eq!(link.call(6, &request).await.expect("is answered").coordinators[0].error_code, ErrorCode::NONE);
    loop {
        let answer = link.call(commit_version, &commit_request(&producer, &name, &topic)).await.expect("is answered");
        let codes: Vec<_> = answer.topics[0].partitions.iter().map(|part| part.error_code).collect();
        if codes[0] != ErrorCode::COORDINATOR_LOAD_IN_PROGRESS {
            assert_eq!(codes, [ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]);
            break;
        }
    }
    assert_eq!(committed_offset(link, &name, &topic).await, (ErrorCode::UNSTABLE_OFFSET_COMMIT, -1));
    let version = if commit_version < COMMIT_ADDING { END_KEEPS_EPOCH } else { END_RAISES_EPOCH };
    assert_eq!(end(link, version, &producer, true).await.error_code, ErrorCode::NONE);
    while committed_offset(link, &name, &topic).await.0 == ErrorCode::UNSTABLE_OFFSET_COMMIT {}
    assert_eq!(committed_offset(link, &name, &topic).await, (ErrorCode::NONE, 7));
}
