//! One disk is full, has failed or hangs. Once that is noticed, the healthy nodes go on with acks=all.

use corelane_core::protocol::ErrorCode;
use corelane_simulation::cluster::ClusterCase;
use corelane_simulation::controller::SESSION_MS;

use super::{KEPT, MOVED, Role, TWO_IN_SYNC, Trial, for_each_role, for_each_role_in};

const STALL_MS_MAX: u64 = 2000;
const HANG_MS: u64 = 3 * SESSION_MS;
/// More than the last block of a file can take.
const LARGE_BYTES: usize = 10_000;

/// Expects both partitions of a topic to acknowledge a record soon after the fault can be noticed.
async fn expect_progress(trial: &Trial, topic: &'static str, noticed_after_ms: u64) {
    let (cluster, begun) = (&trial.cluster, trial.now());
    let ms_max = noticed_after_ms + STALL_MS_MAX;
    for partition in [(topic, 0), (topic, 1)] {
        cluster.until("the victim leaves the ISR", || !cluster.in_sync(partition).contains(&trial.victim)).await;
        while !cluster.produce(partition, -1, 0).await.is_none() && trial.ms_since(begun) <= ms_max {
            trial.sleep_ms(10).await;
        }
    }
    trial.expect("ms until acks=all goes on", trial.ms_since(begun), 0..=ms_max);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_full_disk() {
    for_each_role(async |trial: &Trial| {
        let cluster = &trial.cluster;
        cluster.fill(KEPT, 2, 0).await;
        cluster.machine(trial.victim).fill_disk();
        assert_eq!(cluster.produce(MOVED, 1, LARGE_BYTES).await, ErrorCode::KAFKA_STORAGE_ERROR);
        expect_progress(trial, MOVED.0, 0).await;
        assert_eq!(cluster.delete_records(trial.survivors[0], KEPT, 1).await, ErrorCode::NONE);
        trial.create("later", 2).await;
        expect_progress(trial, "later", 0).await;
        cluster.machine(trial.victim).free_disk();
    });
}

/// A part of the write fits, and its removal needs a sync.
#[test]
#[ignore = "slow: tests/run --wide"]
fn syncs_hang_after_a_failed_write() {
    for_each_role(async |trial: &Trial| {
        let cluster = &trial.cluster;
        let victim = cluster.machine(trial.victim);
        cluster.fill(KEPT, 1, 0).await;
        victim.hang_syncs(HANG_MS);
        victim.fill_disk();
        assert_eq!(cluster.produce(KEPT, 1, 900_000).await, ErrorCode::NONE);
        cluster.until("a write fails", || victim.failed_at().is_some()).await;
        victim.free_disk();
        expect_progress(trial, KEPT.0, SESSION_MS).await;
        trial.sleep_ms(HANG_MS).await;
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_failed_disk() {
    for_each_role(async |trial: &Trial| {
        let cluster = &trial.cluster;
        cluster.machine(trial.victim).fail_directory(cluster.path("orders-0"));
        assert_eq!(cluster.produce(MOVED, 1, 0).await, ErrorCode::KAFKA_STORAGE_ERROR);
        expect_progress(trial, MOVED.0, 0).await;
        cluster.machine(trial.victim).mend_directory();
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn syncs_hang_under_a_strict_topic() {
    for_each_role(async |trial: &Trial| {
        let (cluster, [first, second]) = (&trial.cluster, trial.survivors);
        let replicas: [&[usize]; 2] = [&[trial.victim, first, second], &[first, second, trial.victim]];
        cluster.create("strict", &replicas, &[TWO_IN_SYNC[0], ("flush.messages", "1")]).await;
        cluster.settle().await;
        cluster.machine(trial.victim).hang_syncs(HANG_MS);
        assert_eq!(cluster.produce(("strict", 1), 1, 0).await, ErrorCode::NONE);
        expect_progress(trial, "strict", SESSION_MS).await;
        trial.sleep_ms(STALL_MS_MAX).await;
        // Its clients must not wait for their timeouts.
        assert_eq!(cluster.produce_at(trial.victim, MOVED, -1, 0).await, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        trial.sleep_ms(HANG_MS).await;
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn syncs_hang_before_a_topic_is_created() {
    for_each_role(create_while_syncs_hang);
}

/// The controller cannot infer the directory of a new log then.
#[test]
#[ignore = "slow: tests/run --wide"]
fn syncs_hang_before_a_topic_is_created_in_two_directories() {
    for_each_role_in(|case| ClusterCase { has_second_directory: true, ..case }, create_while_syncs_hang);
}

async fn create_while_syncs_hang(trial: &Trial) {
    trial.cluster.machine(trial.victim).hang_syncs(HANG_MS);
    // A leader of the quorum resigns meanwhile.
    trial.sleep_ms(SESSION_MS / 2).await;
    trial.create("later", 2).await;
    // A broker syncs no metadata, and notices only that the new logs do not open.
    let noticed_after_ms = if trial.role == Role::Broker { 2 * SESSION_MS } else { SESSION_MS / 2 };
    expect_progress(trial, "later", noticed_after_ms).await;
    trial.create("last", 2).await;
    expect_progress(trial, "last", 0).await;
    trial.sleep_ms(HANG_MS).await;
}
