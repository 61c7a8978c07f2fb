//! Markers and verifications travel between brokers at the same time.

use corelane_core::protocol::messages::{
    AddOffsetsToTxnRequest, FindCoordinatorRequest, OffsetFetchRequest, TxnOffsetCommitRequest, offset_fetch_request,
    txn_offset_commit_request,
};
use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_simulation::cluster::Script;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::cluster::transactions::{TRANSACTION_TOPIC, Transaction};
use corelane_simulation::promises::Partition;

use super::{withstands, withstands_with_sessions};

const ORDERS: Partition = ("orders", 0);
const OFFSETS: Partition = ("__consumer_offsets", 0);
const COORDINATOR: Partition = (TRANSACTION_TOPIC, 0);
const DONE: Option<ErrorCode> = Some(ErrorCode::NONE);

/// Delay of the coordinator's answer to a verification.
const LATE_MS: u64 = 3000;

/// Begins a transaction whose coordinator is broker 1. Broker 0 leads the partitions, and gets its verifications late.
async fn begin_with_late_verification(cluster: &Script) -> Transaction {
    cluster.create(ORDERS.0, &[&[0]], &[]).await;
    cluster.create(OFFSETS.0, &[&[0]], &[]).await;
    cluster.create(TRANSACTION_TOPIC, &[&[1]], &[]).await;
    cluster.settle().await;
    cluster.delay_answers(0, ApiKey::AddPartitionsToTxn, LATE_MS);
    cluster.begin("a", COORDINATOR).await
}

/// Aborts once the coordinator has confirmed the partition, and waits until the marker has overtaken that answer.
async fn abort_during_verification(cluster: &Script, transaction: &Transaction, partition: Partition) {
    let answered_after = cluster.executor().now().plus_ms(LATE_MS);
    cluster.until("the coordinator answers the verification", || cluster.late_answers() == 1).await;
    assert_eq!(transaction.end(false).await, DONE);
    cluster.until("the marker is written", || cluster.stored(0, partition) == [None]).await;
    assert!(cluster.executor().now() < answered_after, "the marker has not overtaken the answer");
    cluster.heal();
}

/// A batch behind the marker would stay open, and the next commit of its producer would include it.
#[test]
fn an_abort_marker_overtakes_the_verification_of_a_batch() {
    withstands(&[], async |cluster: Script| {
        let mut aborted = begin_with_late_verification(&cluster).await;
        assert_eq!(aborted.add(ORDERS).await, DONE);
        let batch = aborted.send(ORDERS).await.expect("the leader listens");
        abort_during_verification(&cluster, &aborted, ORDERS).await;
        let code = batch.answer().await;
        if code != Some(ErrorCode::INVALID_TXN_STATE) {
            cluster.violation(format!("the batch behind its marker gets {code:?}"));
        }

        let next = cluster.begin("a", COORDINATOR).await;
        assert_eq!((next.add(ORDERS).await, next.end(true).await), (DONE, DONE));
        let mut last = cluster.begin("a", COORDINATOR).await;
        assert_eq!(last.add(ORDERS).await, DONE);
        assert_eq!(last.send(ORDERS).await.expect("the leader listens").answer().await, DONE);
        assert_eq!(last.end(true).await, DONE);
        cluster.begin("a", COORDINATOR).await;
    });
}

/// An offset behind the marker would stay pending, and consumers that want stable offsets would wait for ever.
#[test]
fn an_abort_marker_overtakes_the_verification_of_an_offset_commit() {
    withstands(&[], async |cluster: Script| {
        let aborted = begin_with_late_verification(&cluster).await;
        let Transaction { name, producer_id, producer_epoch, .. } = aborted;
        let add = AddOffsetsToTxnRequest {
            transactional_id: name.into(),
            producer_id,
            producer_epoch,
            group_id: "group".into(),
        };
        assert_eq!(cluster.call(1, 3, &add).await.error_code, ErrorCode::NONE);
        let topic = txn_offset_commit_request::TxnOffsetCommitRequestTopic {
            name: ORDERS.0.into(),
            partitions: vec![txn_offset_commit_request::TxnOffsetCommitRequestPartition::default()],
        };
        let commit = TxnOffsetCommitRequest {
            transactional_id: name.into(),
            group_id: "group".into(),
            producer_id,
            producer_epoch,
            generation_id: -1,
            topics: vec![topic],
            ..Default::default()
        };
        let mut link = cluster.connect(0);
        link.send(3, &commit).await.expect("the coordinator listens");
        abort_during_verification(&cluster, &aborted, OFFSETS).await;
        let answer = link.answer::<TxnOffsetCommitRequest>().await.expect("the coordinator answers");

        let topic = offset_fetch_request::OffsetFetchRequestTopic { name: ORDERS.0.into(), partition_indexes: vec![0] };
        let fetch = OffsetFetchRequest {
            group_id: "group".into(),
            topics: Some(vec![topic]),
            require_stable: true,
            ..Default::default()
        };
        let fetched = &cluster.call(0, 7, &fetch).await.topics[0].partitions[0];
        assert_eq!(
            (fetched.error_code, fetched.committed_offset),
            (ErrorCode::NONE, -1),
            "the aborted offset is there"
        );
        assert_eq!(answer.topics[0].partitions[0].error_code, ErrorCode::INVALID_TXN_STATE);
    });
}

/// Broker 0 sends a marker to broker 1, which waits for its paused follower. Other requests between the two go on.
#[test]
fn a_marker_that_waits_for_a_follower_delays_no_other_transaction() {
    const SLOW: Partition = ("slow", 0);
    const PAUSE_MS: u64 = 6000;
    withstands_with_sessions(&[], async |cluster: Script| {
        cluster.create(SLOW.0, &[&[1, 2]], &[]).await;
        // Each shard has a partition, and so one shares the connections of the coordinator.
        cluster.create(ORDERS.0, &[&[0], &[0]], &[]).await;
        cluster.create(TRANSACTION_TOPIC, &[&[0], &[1]], &[]).await;
        cluster.settle().await;
        let (mut waiting, mut other) = (begin_at(&cluster, 0).await, begin_at(&cluster, 1).await);
        assert_eq!(waiting.add(SLOW).await, DONE);
        assert_eq!(waiting.send(SLOW).await.expect("the leader listens").answer().await, DONE);

        cluster.strike(Fault::Pause { broker: 2, ms: PAUSE_MS });
        assert_eq!(waiting.end(true).await, DONE);
        cluster.until("the leader has the marker", || cluster.stored(1, SLOW).len() == 2).await;
        for partition in [(ORDERS.0, 0), (ORDERS.0, 1)] {
            assert_eq!(other.add(partition).await, DONE);
            assert_eq!(other.send(partition).await.expect("the leader listens").answer().await, DONE);
        }
        assert_eq!(other.end(true).await, DONE);
        cluster.begin(other.name, (TRANSACTION_TOPIC, 1)).await;
        assert_eq!(cluster.stored(2, SLOW).len(), 1, "the other transaction has waited until the follower was back");
        cluster.begin(waiting.name, (TRANSACTION_TOPIC, 0)).await;
    });
}

/// Begins a transaction with an id that broker 0 or 1 coordinates, in the partition with its number.
async fn begin_at(cluster: &Script, broker: i32) -> Transaction {
    for name in ["a", "b"] {
        let request = FindCoordinatorRequest { key: name.into(), key_type: 1, ..Default::default() };
        if cluster.call(0, 3, &request).await.node_id.0 == broker + 1 {
            return cluster.begin(name, (TRANSACTION_TOPIC, broker)).await;
        }
    }
    panic!("both ids map to the same partition")
}
