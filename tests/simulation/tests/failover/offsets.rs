//! A coordinator that may have been replaced serves no old committed offsets.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use corelane_core::protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::disk::Crash;
use corelane_simulation::promises::Partition;

use super::{MOVED, Role, Trial, for_each_role};

const OFFSETS: Partition = ("__consumer_offsets", 0);
const PAUSE_MS: u64 = 2500;
const CUT_MS: u64 = 6000;

async fn commit(trial: &Trial, broker: usize, committed_offset: i64) {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: MOVED.0.into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: "group".into(), topics, ..Default::default() };
    while !trial.cluster.call(broker, 2, &request).await.topics[0].partitions[0].error_code.is_none() {
        trial.sleep_ms(10).await;
    }
}

/// The victim's answer.
async fn committed(trial: &Trial) -> Result<i64, ErrorCode> {
    let request = OffsetFetchRequest { group_id: "group".into(), topics: None, ..Default::default() };
    let response = trial.cluster.call(trial.victim, 7, &request).await;
    response.topics.first().map(|topic| topic.partitions[0].committed_offset).ok_or(response.error_code)
}

async fn begin(trial: &Trial) {
    trial.create(OFFSETS.0, 1).await;
    commit(trial, trial.victim, 1).await;
}

async fn commit_at_successor(trial: &Trial) {
    trial.cluster.until("a survivor coordinates", || trial.cluster.leader(OFFSETS) != Some(trial.victim)).await;
    commit(trial, trial.cluster.leader(OFFSETS).expect("it has a leader"), 2).await;
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_paused_coordinator_that_reaches_nobody_refuses() {
    for_each_role(async |trial: &Trial| {
        let (cluster, broker) = (&trial.cluster, trial.victim);
        begin(trial).await;
        cluster.strike(Fault::CutFromBrokers { broker, ms: CUT_MS });
        cluster.strike(Fault::CutFromController { broker, ms: CUT_MS });
        cluster.strike(Fault::Pause { broker, ms: PAUSE_MS });
        commit_at_successor(trial).await;
        for _ in 0..2 {
            assert_eq!(committed(trial).await, Err(ErrorCode::NOT_COORDINATOR));
        }
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn the_followers_tell_a_coordinator_of_its_successor() {
    for_each_role(async |trial: &Trial| {
        if trial.role == Role::Broker {
            begin(trial).await;
            trial.cluster.strike(Fault::CutFromController { broker: trial.victim, ms: CUT_MS });
            commit_at_successor(trial).await;
            assert_eq!(committed(trial).await, Err(ErrorCode::NOT_COORDINATOR));
        }
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn offsets_are_served_without_a_controller() {
    for_each_role(async |trial: &Trial| {
        begin(trial).await;
        if trial.role == Role::Broker {
            trial.cluster.controller().restart(Some(Crash::Kill), CUT_MS);
            trial.cluster.strike(Fault::Pause { broker: trial.victim, ms: PAUSE_MS });
        } else {
            for broker in trial.survivors {
                trial.cluster.strike(Fault::LosePower { broker, down_ms: CUT_MS });
            }
        }
        trial.sleep_ms(PAUSE_MS).await;
        assert_eq!(committed(trial).await, Ok(1));
    });
}
