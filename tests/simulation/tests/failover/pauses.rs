//! A node is slow, and not lost.

use corelane_core::protocol::messages::{HeartbeatRequest, OffsetCommitRequest};
use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_core::record::BatchOptions;
use corelane_simulation::cluster::faults::Fault;

use super::{MOVED, Trial, for_each_role};

const PAUSE_MS: u64 = 2000;

#[test]
#[ignore = "slow: tests/run --wide"]
fn slow_syncs_fence_nobody() {
    for_each_role(async |trial: &Trial| {
        let cluster = &trial.cluster;
        let machines = Vec::from_iter((0..3).map(|it| cluster.machine(it)).chain([cluster.controller().machine()]));
        cluster.create("strict", &[&[0, 1, 2]], &[("flush.messages", "1")]).await;
        for (topic, slow) in [("one", &machines[trial.victim..=trial.victim]), ("all", &machines[..])] {
            slow.iter().for_each(|machine| machine.delay_syncs(1500));
            trial.create(topic, 1).await;
            for _ in 0..4 {
                cluster.produce(("strict", 0), -1, 0).await;
                trial.sleep_ms(500).await;
            }
        }
        machines.iter().for_each(|machine| machine.delay_syncs(0));
        trial.sleep_ms(3000).await;
        trial.expect("fencings under slow syncs", cluster.live_fencings() as u64, 0..=0);
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn heartbeats_outlast_a_failed_metadata_fetch() {
    const LATE_MS: u64 = 7000;
    for_each_role(async |trial: &Trial| {
        trial.cluster.delay_answers(trial.victim, ApiKey::Fetch, LATE_MS);
        trial.sleep_ms(LATE_MS).await;
        trial.expect("fencings under late fetches", trial.cluster.live_fencings() as u64, 0..=0);
        trial.cluster.heal();
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn repeated_pauses_fence_at_most_twice() {
    for_each_role(async |trial: &Trial| {
        for _ in 0..6 {
            trial.cluster.strike(Fault::Pause { broker: trial.victim, ms: PAUSE_MS });
            trial.sleep_ms(2 * PAUSE_MS).await;
        }
        trial.expect("fencings in six pauses", trial.cluster.live_fencings() as u64, 1..=2);
    });
}

/// The old leader would acknowledge the record, and then truncate it.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_record_that_waited_for_a_paused_leader_is_refused() {
    for_each_role(async |trial: &Trial| {
        let cluster = &trial.cluster;
        let mut link = cluster.connect(trial.victim);
        let mut produce = async |acks| {
            let response = link.call(9, &cluster.produce_request(MOVED, acks, BatchOptions::default())).await;
            response.expect("the broker answers").responses[0].partition_responses[0].error_code
        };
        assert_eq!(produce(-1).await, ErrorCode::NONE);
        // The answer to the victim's waiting Fetch then has metadata from before its fencing.
        cluster.strike(Fault::Pause { broker: trial.victim, ms: PAUSE_MS });
        let creator = cluster.clone();
        let survivors = trial.survivors;
        cluster.executor().spawn_client("creator", async move { creator.create("new", &[&survivors], &[]).await });
        trial.sleep_ms(PAUSE_MS - 500).await;
        assert_eq!(produce(1).await, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    });
}

/// It could overwrite a later commit, if the node coordinates the group again when its wait ends.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_commit_that_waited_through_a_pause_is_dropped() {
    for_each_role(async |trial: &Trial| {
        let cluster = &trial.cluster;
        let commit = OffsetCommitRequest { group_id: "group".into(), ..Default::default() };
        let mut link = cluster.connect(trial.victim);
        link.call(2, &commit).await.expect("the broker answers");
        // The others stay paused, so that nothing ends the victim's wait early.
        for broker in trial.survivors {
            cluster.strike(Fault::Pause { broker, ms: 2 * PAUSE_MS });
        }
        cluster.strike(Fault::Pause { broker: trial.victim, ms: PAUSE_MS });
        trial.sleep_ms(PAUSE_MS / 2).await;
        link.send(0, &HeartbeatRequest::default()).await.expect("the socket has room");
        link.send(2, &commit).await.expect("the socket has room");
        let _ = link.answer::<HeartbeatRequest>().await;
        assert!(link.answer::<OffsetCommitRequest>().await.is_err(), "the old commit is served");
        trial.sleep_ms(2 * PAUSE_MS).await;
        cluster.connect(trial.victim).call(2, &commit).await.expect("a new commit is served");
    });
}
