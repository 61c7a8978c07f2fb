//! A request arrives, or goes on, after its sender has closed the connection and has sent a later one.

use corelane_core::protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use corelane_core::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use corelane_core::protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use corelane_core::protocol::messages::{
    EndTxnRequest, IncrementalAlterConfigsRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use corelane_core::protocol::{ApiKey, ErrorCode, Request};
use corelane_simulation::client::Link;
use corelane_simulation::cluster::Script;
use corelane_simulation::cluster::transactions::{TRANSACTION_TOPIC, Transaction};
use corelane_simulation::promises::Partition;

use super::withstands;

const ORDERS: Partition = ("orders", 0);
const OFFSETS: Partition = ("__consumer_offsets", 0);
const COORDINATOR: Partition = (TRANSACTION_TOPIC, 0);
const DONE: Option<ErrorCode> = Some(ErrorCode::NONE);
const COMMIT_VERSION: i16 = 8;
/// Time in which a request that has arrived has had its effect.
const EFFECT_MS: u64 = 1000;
/// Time from a late request to the close of its connection.
const ROUND_TRIP_MS: u64 = 10;

/// Begins a transaction whose coordinator is broker 1, with one record at broker 0.
async fn begin(cluster: &Script) -> Transaction {
    cluster.create(ORDERS.0, &[&[0, 2]], &[]).await;
    cluster.create(TRANSACTION_TOPIC, &[&[1]], &[]).await;
    cluster.settle().await;
    write(cluster, cluster.begin("a", COORDINATOR).await).await
}

async fn write(cluster: &Script, mut transaction: Transaction) -> Transaction {
    while transaction.add(ORDERS).await != DONE {
        cluster.executor().sleep_ms(100).await;
    }
    assert_eq!(transaction.send(ORDERS).await.expect("the leader listens").answer().await, DONE);
    transaction
}

async fn commit_with_stalled_marker(cluster: &Script) -> Transaction {
    let committed = begin(cluster).await;
    cluster.network().stall_next(ApiKey::WriteTxnMarkers);
    assert_eq!(committed.end(true).await, DONE);
    cluster.until("the marker stalls", || cluster.network().has_stall()).await;
    committed
}

/// Aborts after a late request has had the time to commit. The checks of the run then look for the aborted record.
async fn abort_after_stall(cluster: &Script, aborted: Transaction) {
    cluster.network().end_stalls();
    cluster.executor().sleep_ms(EFFECT_MS).await;
    if cluster.stored(0, ORDERS).last() == Some(&None) {
        cluster.violation("a late request has ended the next transaction".to_owned());
    }
    assert_eq!(aborted.end(false).await, DONE);
    cluster.begin("a", COORDINATOR).await;
}

#[test]
fn a_late_marker_does_not_commit_the_next_transaction() {
    withstands(&[], async |cluster: Script| {
        let committed = commit_with_stalled_marker(&cluster).await;
        let aborted = write(&cluster, committed.continued()).await;
        abort_after_stall(&cluster, aborted).await;
    });
}

/// Broker 0 never sees the repetition.
#[test]
fn a_late_marker_is_refused_by_a_leader_that_has_returned() {
    withstands(&[], async |cluster: Script| {
        let committed = commit_with_stalled_marker(&cluster).await;
        cluster.elect(ORDERS, 2).await;
        let aborted = write(&cluster, committed.continued()).await;
        cluster.elect(ORDERS, 0).await;
        abort_after_stall(&cluster, aborted).await;
    });
}

/// Sends a request over a new connection, which stalls.
async fn send_stalled<R: Request>(cluster: &Script, broker: usize, version: i16, request: &R) -> Link {
    let mut link = cluster.connect(broker);
    cluster.network().stall_next(R::API);
    link.send(version, request).await.expect("the broker listens");
    cluster.executor().sleep_ms(EFFECT_MS).await;
    link
}

/// The request arrives, and the close follows.
async fn deliver(cluster: &Script, link: Link) {
    cluster.network().end_stalls();
    cluster.executor().sleep_ms(ROUND_TRIP_MS).await;
    drop(link);
    cluster.executor().sleep_ms(EFFECT_MS).await;
}

#[test]
fn a_late_end_does_not_commit_the_next_transaction() {
    withstands(&[], async |cluster: Script| {
        let committed = begin(&cluster).await;
        let Transaction { name, producer_id, producer_epoch, .. } = committed;
        let end = EndTxnRequest { transactional_id: name.into(), producer_id, producer_epoch, committed: true };
        drop(send_stalled(&cluster, 1, 3, &end).await);
        assert_eq!(committed.end(true).await, DONE);
        let aborted = write(&cluster, committed.continued()).await;
        abort_after_stall(&cluster, aborted).await;
    });
}

/// A commit for one partition. Unknown ones make it wide.
fn commit(committed_offset: i64, partition_count: i32) -> OffsetCommitRequest {
    let partition =
        |partition_index| OffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() };
    let partitions = (0..partition_count).map(partition).collect();
    let topics = vec![OffsetCommitRequestTopic { name: ORDERS.0.into(), partitions, ..Default::default() }];
    OffsetCommitRequest { group_id: "group".into(), topics, ..Default::default() }
}

/// Commits over a new connection, until the coordinator has loaded.
async fn commit_at(cluster: &Script, broker: usize, offset: i64) {
    while !cluster.call(broker, COMMIT_VERSION, &commit(offset, 1)).await.topics[0].partitions[0].error_code.is_none() {
        cluster.executor().sleep_ms(100).await;
    }
}

async fn committed(cluster: &Script) -> i64 {
    let topics = Some(vec![OffsetFetchRequestTopic { name: ORDERS.0.into(), partition_indexes: vec![0] }]);
    let fetch = OffsetFetchRequest { group_id: "group".into(), topics, ..Default::default() };
    cluster.call(0, 7, &fetch).await.topics[0].partitions[0].committed_offset
}

/// Makes broker 0 the coordinator of a group.
async fn create_group(cluster: &Script) {
    cluster.create(ORDERS.0, &[&[0]], &[]).await;
    cluster.create(OFFSETS.0, &[&[0, 1]], &[]).await;
    cluster.settle().await;
    commit_at(cluster, 0, 0).await;
}

#[test]
fn a_late_commit_is_dropped_only_if_it_was_given_up_and_followed() {
    withstands(&[], async |cluster: Script| {
        create_group(&cluster).await;
        let given_up = send_stalled(&cluster, 0, COMMIT_VERSION, &commit(1, 1)).await;
        commit_at(&cluster, 0, 2).await;
        deliver(&cluster, given_up).await;
        assert_eq!(committed(&cluster).await, 2, "a late commit has replaced a later one");

        drop(send_stalled(&cluster, 0, COMMIT_VERSION, &commit(3, 1)).await);
        cluster.network().end_stalls();
        cluster.executor().sleep_ms(EFFECT_MS).await;
        assert_eq!(committed(&cluster).await, 3, "a commit that nothing has followed is lost");

        let mut awaited = send_stalled(&cluster, 0, COMMIT_VERSION, &commit(1, 1)).await;
        commit_at(&cluster, 0, 4).await;
        cluster.network().end_stalls();
        awaited.answer::<OffsetCommitRequest>().await.expect("a client that waits gets its answer");
        assert_eq!(committed(&cluster).await, 1, "a lower offset is a valid commit");
    });
}

#[test]
fn a_late_commit_is_dropped_by_a_coordinator_that_has_returned() {
    withstands(&[], async |cluster: Script| {
        create_group(&cluster).await;
        drop(send_stalled(&cluster, 0, COMMIT_VERSION, &commit(1, 1)).await);
        cluster.elect(OFFSETS, 1).await;
        commit_at(&cluster, 1, 2).await;
        cluster.elect(OFFSETS, 0).await;
        cluster.executor().sleep_ms(EFFECT_MS).await;
        cluster.network().end_stalls();
        cluster.executor().sleep_ms(EFFECT_MS).await;
        assert_eq!(committed(&cluster).await, 2);
    });
}

#[test]
fn a_wide_commit_that_was_given_up_replaces_no_later_one() {
    withstands(&[], async |cluster: Script| {
        create_group(&cluster).await;
        for round in 0..20 {
            let mut link = cluster.connect(0);
            // Only a virtual clock can show the same time for two connections.
            cluster.executor().sleep_ms(ROUND_TRIP_MS).await;
            link.send(COMMIT_VERSION, &commit(2 * round + 1, 600)).await.expect("the broker listens");
            cluster.executor().sleep_ms(round.unsigned_abs() % 2).await;
            drop(link);
            commit_at(&cluster, 0, 2 * round + 2).await;
            cluster.executor().sleep_ms(EFFECT_MS).await;
            assert_eq!(committed(&cluster).await, 2 * round + 2);
        }
    });
}

pub(super) fn set_retention(value: &'static str) -> IncrementalAlterConfigsRequest {
    let configs = vec![AlterableConfig { name: "retention.ms".into(), config_operation: 0, value: Some(value.into()) }];
    let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: ORDERS.0.into(), configs }];
    IncrementalAlterConfigsRequest { resources, validate_only: false }
}

/// It has no timeout, because it may wait until the broker has given an earlier Envelope up.
async fn change_retention(cluster: &Script, value: &'static str) {
    let response = cluster.connect(0).call(1, &set_retention(value)).await.expect("the broker answers");
    assert_eq!(response.responses[0].error_code, ErrorCode::NONE);
}

fn retention(cluster: &Script) -> String {
    let image = cluster.controller().image();
    image.topic_config(ORDERS.0).and_then(|it| it.get("retention.ms")).expect("it was set").to_string()
}

#[test]
fn a_late_change_of_settings_undoes_no_later_one() {
    withstands(&[], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0]], &[]).await;
        cluster.settle().await;
        let given_up = send_stalled(&cluster, 0, 1, &set_retention("1000000")).await;
        change_retention(&cluster, "2000000").await;
        deliver(&cluster, given_up).await;
        assert_eq!(retention(&cluster), "2000000", "the client's request was late");

        // The broker gives its Envelope up, and forwards the later change on a new connection.
        cluster.network().stall_next(ApiKey::Envelope);
        let mut link = cluster.connect(0);
        link.send(1, &set_retention("3000000")).await.expect("the broker listens");
        cluster.until("the Envelope stalls", || cluster.network().has_stall()).await;
        drop(link);
        change_retention(&cluster, "4000000").await;
        cluster.network().end_stalls();
        cluster.executor().sleep_ms(EFFECT_MS).await;
        assert_eq!(retention(&cluster), "4000000", "the broker's Envelope was late");
    });
}
