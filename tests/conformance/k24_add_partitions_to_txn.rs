//! AddPartitionsToTxn in each version.

use corelane_core::base::Offset;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::AddPartitionsToTxnRequest;
use corelane_core::protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use corelane_simulation::client::Link;

use crate::transactions::{
    END_KEEPS_EPOCH, END_RAISES_EPOCH, PRODUCE_ADDED, PRODUCE_ADDING, Producer, VERSION_WITH_FENCE, add, end, found,
    producer, read_committed, write,
};

use crate::{create, text};

/// First version that brokers send to each other.
const VERSION_OF_BROKERS: i16 = 4;

pub(crate) async fn add_partitions(version: i16, link: &mut Link) {
    if version >= VERSION_OF_BROKERS {
        return call_as_leader(version, link).await;
    }
    let topic = create(link, format!("add-{version}"), 2).await;
    let producer = producer(link, format!("add-{version}")).await;
    let fenced =
        if version >= VERSION_WITH_FENCE { ErrorCode::PRODUCER_FENCED } else { ErrorCode::INVALID_PRODUCER_EPOCH };
    let name = &*topic.name;
    let other = Producer { transactional_id: "nobody".into(), ..producer.clone() };
    let older = Producer { epoch: producer.epoch + 1, ..producer.clone() };
    let (unknown, untried) = (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::OPERATION_NOT_ATTEMPTED);
    assert_eq!(add(link, version, &producer, &[(name, 0), (name, 2)]).await, [untried, unknown]);
    assert_eq!(add(link, version, &older, &[(name, 0)]).await, [fenced]);
    found(link, "nobody").await;
    assert_eq!(add(link, version, &other, &[(name, 0)]).await, [ErrorCode::INVALID_PRODUCER_ID_MAPPING]);
    assert_eq!(write(link, PRODUCE_ADDED, &producer, &topic, 0).await, ErrorCode::TRANSACTION_ABORTABLE);
    for _ in 0..2 {
        assert_eq!(add(link, version, &producer, &[(name, 0), (name, 1)]).await, [ErrorCode::NONE; 2]);
    }
    assert_eq!(write(link, PRODUCE_ADDED, &producer, &topic, 0).await, ErrorCode::NONE);
    assert_eq!(end(link, END_KEEPS_EPOCH, &producer, true).await.error_code, ErrorCode::NONE);
    assert_eq!(read_committed(link, &topic).await.high_watermark, Offset(2));
}

/// Sends the requests with which a partition leader verifies or adds a partition for a producer.
async fn call_as_leader(version: i16, link: &mut Link) {
    let topic = create(link, format!("claim-{version}"), 2).await;
    let producer = producer(link, format!("claim-{version}")).await;
    let other = Producer { transactional_id: "nobody".into(), ..producer.clone() };
    let name = &*topic.name;
    let (verify, register) = (true, false);
    let answer = |code: ErrorCode| vec![code];
    assert_eq!(
        add_as_leader(link, version, &producer, verify, &[(name, 0)]).await,
        answer(ErrorCode::TRANSACTION_ABORTABLE)
    );
    assert_eq!(
        add_as_leader(link, version, &other, register, &[(name, 0)]).await,
        answer(ErrorCode::INVALID_PRODUCER_ID_MAPPING)
    );
    let (unknown, untried) = (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::OPERATION_NOT_ATTEMPTED);
    assert_eq!(add_as_leader(link, version, &producer, register, &[(name, 0), (name, 2)]).await, [untried, unknown]);
    assert_eq!(add_as_leader(link, version, &producer, register, &[(name, 0)]).await, answer(ErrorCode::NONE));
    assert_eq!(add_as_leader(link, version, &producer, verify, &[(name, 0)]).await, answer(ErrorCode::NONE));
    assert_eq!(write(link, PRODUCE_ADDING, &producer, &topic, 0).await, ErrorCode::NONE);
    assert_eq!(end(link, END_RAISES_EPOCH, &producer, true).await.error_code, ErrorCode::NONE);
    assert_eq!(read_committed(link, &topic).await.high_watermark, Offset(2));
}

async fn add_as_leader(
    link: &mut Link,
    version: i16,
    producer: &Producer,
    verify_only: bool,
    partitions: &[(&str, i32)],
) -> Vec<ErrorCode> {
    let topics =
        partitions.iter().map(|(name, index)| AddPartitionsToTxnTopic { name: text(name), partitions: vec![*index] });
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: text(&producer.transactional_id),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        verify_only,
        topics: topics.collect(),
    };
    let request = AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
    let answer = link.call(version, &request).await.expect("is answered");
    assert_eq!(answer.error_code, ErrorCode::NONE);
    let topics = answer.results_by_transaction.iter().flat_map(|transaction| &transaction.topic_results);
    topics.flat_map(|topic| &topic.results_by_partition).map(|result| result.partition_error_code).collect()
}
