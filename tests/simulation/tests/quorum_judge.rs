//! Kafka's own Raft client and Corelane in one quorum. These tests need Java, so only `--ignored` runs them, as
//! `tests/run --wide` does. `CORELANE_SIMULATION_KAFKA_LOG=DEBUG` prints Kafka's log; `chosen` has the other variables.

use std::rc::Rc;

use corelane_core::base::{LeaderEpoch, NodeId, Offset, ProducerEpoch, ProducerId, Sequence};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{FetchResponse, fetch_response};
use corelane_core::record::{Batch, Batches};
use corelane_simulation::quorum::kafka::{Corruption, Kafka};
use corelane_simulation::quorum::{Body, Corelane, Plan, QuorumCase, Report, Scenario, Software};

use crate::chosen;
use crate::quorum::run_all;

/// Seeds of each mix in the default tier: each scenario, with static and with dynamic voters.
const SEEDS: u64 = 2 * Scenario::ALL.len() as u64;
/// Kafka then fetches one batch at a time, and a snapshot in many parts.
const SMALL_FETCHES: [(&str, &str); 2] =
    [("controller.quorum.fetch.max.bytes", "150"), ("controller.quorum.fetch.snapshot.max.bytes", "200")];

/// A run in which so many of the three first voters are Kafka's.
#[derive(Debug)]
struct Mix {
    kafka_voters: u64,
    case: QuorumCase,
}

impl Mix {
    fn drawn(kafka_voters: u64, seed: u64) -> Self {
        let mut case = QuorumCase { voters: 3, ..QuorumCase::drawn(seed) };
        if seed % 4 == 3 {
            case.settings.extend(SMALL_FETCHES);
        }
        Self { kafka_voters, case }
    }

    /// Kafka's voters take each position in turn. A fourth node, which joins later, is Corelane beside two of them.
    fn is_kafka(&self, index: u64) -> bool {
        let turn = self.case.seed + self.case.seed / Scenario::ALL.len() as u64;
        if index < 3 { (index + turn) % 3 < self.kafka_voters } else { self.kafka_voters != 2 }
    }

    fn run(&self) -> Report {
        let (kafka, corelane): (Rc<dyn Software>, Rc<dyn Software>) = (Rc::new(Kafka::new(None)), Rc::new(Corelane));
        let software = |index| Rc::clone(if self.is_kafka(index) { &kafka } else { &corelane });
        self.case.run_with((0..self.case.nodes() as u64).map(software).collect())
    }
}

fn run_seeds(kafka_voters: u64) {
    let reports = run_all(chosen::seeds(SEEDS).map(|seed| Mix::drawn(kafka_voters, seed)).collect(), Mix::run);
    if reports.len() as u64 >= SEEDS {
        let runs_with = |has: fn(&Report) -> bool| reports.iter().filter(|report| has(report)).count();
        assert!(runs_with(|report| report.leaders > 1) > reports.len() / 3, "few leaders have changed");
        assert!(runs_with(|report| report.truncations > 0) > 0, "no log was truncated");
        assert!(runs_with(|report| report.snapshot_fetches > 0) > 0, "no snapshot was fetched");
    }
}

#[test]
#[ignore = "needs Kafka's jars: tests/run --wide"]
fn one_kafka_voter_and_two_of_ours() {
    run_seeds(1);
}

#[test]
#[ignore = "needs Kafka's jars: tests/run --wide"]
fn two_kafka_voters_and_one_of_ours() {
    run_seeds(2);
}

/// The checks and the bridge ask for nothing that Kafka alone does not keep.
#[test]
#[ignore = "needs Kafka's jars: tests/run --wide"]
fn three_kafka_voters() {
    run_seeds(3);
}

#[test]
#[ignore = "needs Kafka's jars: tests/run --wide"]
fn one_seed_is_one_run() {
    let mix = Mix::drawn(2, 16);
    assert_eq!(mix.run().trace, mix.run().trace);
}

/// The violations of a run without faults, in which Kafka follows Corelane and reads corrupted answers.
fn violations_with(corruption: Corruption) -> String {
    let mut plan = Plan::of_corelane(1, 3, false);
    plan.nodes[2] = Rc::new(Kafka::new(Some(corruption)));
    let report = plan.run(async |quorum| {
        quorum.lose_messages(|message| matches!(message.body, Body::Vote(_)) && message.from == Some(NodeId(3)));
        for _ in 0..3 {
            quorum.commit_change().await;
            quorum.executor().sleep_ms(100).await;
        }
    });
    report.violations.join("\n")
}

fn partitions(response: &mut FetchResponse) -> impl Iterator<Item = &mut fetch_response::PartitionData> {
    response.responses.iter_mut().flat_map(|topic| &mut topic.partitions)
}

fn assert_found(expected: &str, corruption: Corruption) {
    let violations = violations_with(corruption);
    assert!(violations.contains(expected), "`{expected}` is not among the violations:\n{violations}");
}

#[test]
#[ignore = "needs Kafka's jars: tests/run --wide"]
fn corrupted_answers_fail_the_run() {
    assert_eq!(violations_with(|_| {}), "");
    assert_found("Kafka gets INVALID_REQUEST", |response| response.error_code = ErrorCode::INVALID_REQUEST);
    assert_found("below the current high watermark", |response| {
        for partition in partitions(response).filter(|partition| partition.high_watermark > Offset(8)) {
            (partition.diverging_epoch.epoch, partition.diverging_epoch.end_offset) = (LeaderEpoch(0), Offset(0));
        }
    });
    // The judge forgives this answer only if a Kafka node gives it.
    assert_found("inconsistent with current leader", |response| {
        for partition in partitions(response) {
            (partition.error_code, partition.current_leader.leader_id) = (ErrorCode::NOT_LEADER_OR_FOLLOWER, NodeId(3));
        }
    });
    assert_found("the log of node 3 has a batch", |response| {
        let change = |batch: Batch| batch.renumbered(ProducerId(-1), ProducerEpoch(-1), Sequence(7)).bytes().to_vec();
        for records in partitions(response).filter_map(|partition| partition.records.as_mut()) {
            *records = Batches::new(records.clone()).map_while(Result::ok).flat_map(change).collect();
        }
    });
}
