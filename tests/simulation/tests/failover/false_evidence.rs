//! False evidence fences live brokers and deposes live leaders, and nothing that was acknowledged is lost.

use corelane_core::protocol::ErrorCode;
use corelane_core::record::BatchOptions;
use corelane_simulation::cluster::ClusterCase;
use corelane_simulation::cluster::faults::{Fault, Observers};
use corelane_simulation::network::FalseEvidence;
use corelane_simulation::quorum::{Plan, QuorumCase, Scenario};

use super::{MOVED, Role, SETTLE_MS, Trial, for_each_role};
use crate::chosen::seeds;
use crate::cluster::{assert_good, run_drawn};
use crate::quorum;

/// Seeds of the default tier.
const CLUSTER_SEEDS: u64 = 4;
const QUORUM_SEEDS: u64 = 4;
/// Longer than the silence that counts, and shorter than Kafka's timers.
const MISLED_MS: u64 = 1500;

#[test]
#[ignore = "slow: tests/run --wide"]
fn brokers_with_faults_drawn_from_seeds() {
    let outcome = run_drawn(CLUSTER_SEEDS, ClusterCase::drawn_misled);
    assert_good(&outcome);
    let runs = seeds(CLUSTER_SEEDS).count();
    if runs as u64 >= CLUSTER_SEEDS {
        assert!(outcome.live_fencings >= runs, "few live brokers were fenced: {outcome:?}");
        assert!(outcome.may_have_lost <= runs, "too many partitions were at risk: {outcome:?}");
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn voters_with_faults_drawn_from_seeds() {
    // The kind of the quorum changes with each seed.
    let drawn = |seed| QuorumCase::drawn(seed * Scenario::ALL.len() as u64);
    let cases = seeds(QUORUM_SEEDS).map(|seed| QuorumCase { seed, scenario: Scenario::FalseEvidence, ..drawn(seed) });
    quorum::run_all(cases.collect(), QuorumCase::run);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn each_kind_fences_a_live_broker() {
    for evidence in FalseEvidence::ALL {
        for_each_role(async move |trial: &Trial| {
            let cluster = &trial.cluster;
            cluster.fill(MOVED, 3, 0).await;
            cluster.strike(Fault::Mislead { broker: trial.victim, evidence, observers: Observers::All, ms: MISLED_MS });
            trial.sleep_ms(MISLED_MS + SETTLE_MS).await;
            let fencings = match (trial.role, evidence) {
                // It may win its voters back.
                (Role::ActiveController, _) => 0..=1,
                // Its heartbeats refute the evidence.
                (Role::Broker, FalseEvidence::RefusedProbe) => 0..=0,
                _ => 1..=1,
            };
            trial.expect(&format!("fencings after {evidence:?}"), cluster.live_fencings() as u64, fencings);
            cluster.fill(MOVED, 3, 0).await;
        });
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_replaced_leader_that_clients_still_reach_acknowledges_nothing() {
    const CUT_MS: u64 = 5000;
    for_each_role(async |trial: &Trial| {
        let (cluster, broker) = (&trial.cluster, trial.victim);
        cluster.fill(MOVED, 3, 0).await;
        cluster.strike(Fault::CutFromBrokers { broker, ms: CUT_MS });
        cluster.strike(Fault::CutFromController { broker, ms: CUT_MS });
        cluster.until("a survivor leads", || cluster.leader(MOVED) != Some(broker)).await;
        trial.sleep_ms(200).await;
        let response = cluster.call(broker, 9, &cluster.produce_request(MOVED, -1, BatchOptions::default())).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        cluster.fill(MOVED, 3, 0).await;
    });
}

/// Whether false evidence deposes the leader of three voters, in one of so many runs without other faults.
fn deposes(evidence: FalseEvidence, observers: usize, runs: u64) -> bool {
    let run = |seed: &u64| {
        Plan::of_corelane(*seed, 3, seed.is_multiple_of(2)).run(async move |quorum| {
            let leader = quorum.commit_change().await;
            quorum.executor().sleep_ms(SETTLE_MS).await;
            quorum.start_clients();
            quorum.mislead(&quorum.voters_but(leader)[..observers], leader, evidence, MISLED_MS);
            quorum.executor().sleep_ms(MISLED_MS).await;
        })
    };
    (0..runs).any(|seed| quorum::run_all(vec![seed], run)[0].leaders > 1)
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn only_a_misled_majority_deposes_a_live_leader() {
    for evidence in FalseEvidence::ALL {
        assert!(!deposes(evidence, 1, 2), "one voter with {evidence:?} deposes the leader");
        assert!(deposes(evidence, 2, 20), "{evidence:?} deposes no leader");
    }
}
