//! The broker's share of a failover: the time that a client needs if it retries at once.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_simulation::cluster::ClusterCase;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::controller::SESSION_MS;
use corelane_simulation::disk::Crash;

use super::{Role, Trial, for_each_role, for_each_role_in, node_id};

const PARTITIONS: usize = 100;
const SILENT_MS_MAX: u64 = 1200;
const RESTART_MS_MAX: u64 = 300;
/// `broker.heartbeat.interval.ms`. A session begins at the last heartbeat.
const HEARTBEAT_MS: u64 = 2000;

/// The time from a crash of the victim until each partition of a new topic has acknowledged a record with acks=all.
async fn outage_ms(trial: &Trial, crash: Crash, partitions: usize) -> u64 {
    trial.create("wide", partitions).await;
    acknowledge_all(trial, &[0, 1, 2], partitions).await;
    let crashed = trial.now();
    trial.cluster.crash(trial.victim, crash);
    acknowledge_all(trial, &trial.survivors, partitions).await;
    trial.ms_since(crashed)
}

/// Produces to each partition as soon as Metadata names one of these brokers as its leader.
async fn acknowledge_all(trial: &Trial, brokers: &[usize], partitions: usize) {
    let (begun, acknowledged, mut sent) = (trial.now(), Rc::new(Cell::new(0)), BTreeSet::new());
    while acknowledged.get() < partitions {
        assert!(trial.ms_since(begun) < 2 * SESSION_MS, "only {} partitions take records", acknowledged.get());
        let topics = if sent.len() < partitions { trial.metadata().await.topics } else { Vec::new() };
        for partition in topics.iter().filter(|it| it.name.as_deref() == Some("wide")).flat_map(|it| &it.partitions) {
            let index = partition.partition_index.0;
            let leader = brokers.iter().copied().find(|broker| node_id(*broker) == partition.leader_id);
            let Some(leader) = leader.filter(|_| sent.insert(index)) else { continue };
            let (cluster, acknowledged) = (trial.cluster.clone(), Rc::clone(&acknowledged));
            trial.cluster.executor().spawn_client("producer", async move {
                while !cluster.produce_at(leader, ("wide", index), -1, 0).await.is_none() {
                    cluster.executor().sleep_ms(1).await;
                }
                acknowledged.set(acknowledged.get() + 1);
            });
        }
        // Long waits take few requests, and the result is too high by about 1 percent.
        trial.sleep_ms(1 + trial.ms_since(begun) / 100).await;
    }
}

#[test]
fn a_killed_node() {
    for_each_role(async |trial: &Trial| {
        let ms_max = match trial.role {
            Role::ActiveController => 150,
            Role::OtherVoter => 100,
            // Its heartbeat must also be 200 ms overdue.
            Role::Broker => 300,
        };
        trial.expect("ms after a kill", outage_ms(trial, Crash::Kill, PARTITIONS).await, 0..=ms_max);
        let started = trial.now();
        trial.cluster.start(trial.victim).await;
        trial.expect("ms until it serves again", trial.ms_since(started), 0..=RESTART_MS_MAX);
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_silent_loss() {
    for_each_role(async |trial: &Trial| {
        trial.expect(
            "ms after a silent loss",
            outage_ms(trial, Crash::PowerLoss, PARTITIONS).await,
            850..=SILENT_MS_MAX,
        );
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_kill_costs_a_session_without_fast_failover() {
    for_each_role_in(ClusterCase::without_fast_failover, async |trial: &Trial| {
        let ms = outage_ms(trial, Crash::Kill, 3).await;
        trial.expect("ms without fast failover", ms, SESSION_MS - HEARTBEAT_MS..=2 * SESSION_MS);
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_restarted_node_does_not_wait_for_its_old_session() {
    type Restart = fn(usize) -> Fault;
    let restarts: [(&str, u64, Restart); 3] = [
        ("ms to unfence after a kill", RESTART_MS_MAX, |broker| Fault::Kill { broker, down_ms: 0 }),
        // No connection was closed, so the old process may have to fall silent first.
        ("ms to unfence after a power loss", SILENT_MS_MAX, |broker| Fault::LosePower { broker, down_ms: 0 }),
        ("ms to unfence after a stop", RESTART_MS_MAX, |broker| Fault::Restart { broker, down_ms: 0 }),
    ];
    for (what, ms_max, restart) in restarts {
        for_each_role(async move |trial: &Trial| {
            let (controller, id, ended) = (trial.cluster.controller(), node_id(trial.victim), trial.now());
            let old_epoch = controller.image().broker(id).expect("it is registered").broker_epoch;
            trial.cluster.strike(restart(trial.victim));
            controller
                .until(|image| image.broker(id).is_some_and(|it| it.broker_epoch != old_epoch && !it.fenced))
                .await;
            trial.expect(what, trial.ms_since(ended), 0..=ms_max);
        });
    }
}
