//! A pause that is shorter than a session loses no acknowledged record.

use corelane_core::protocol::ErrorCode;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::controller::SESSION_MS;
use corelane_simulation::disk::Crash;
use corelane_simulation::promises::Partition;

use super::{MOVED, SETTLE_MS, Trial, for_each_role};

const PAUSE_MS: u64 = 2500;
const SILENT_MS_MAX: u64 = 1200;
/// The victim leads this partition too, and its producer has `acks=1`.
const EVENTS: Partition = ("events", 0);

/// The time until a survivor leads.
async fn ms_until_moved(trial: &Trial, partition: Partition) -> u64 {
    let begun = trial.now();
    trial.cluster.until("a survivor leads", || trial.cluster.leader(partition) != Some(trial.victim)).await;
    trial.ms_since(begun)
}

async fn write_events(trial: &Trial, records: usize) {
    for _ in 0..records {
        assert_eq!(trial.cluster.produce(EVENTS, 1, 0).await, ErrorCode::NONE);
    }
}

/// The followers, which may be all other voters, stand still from before the first write until the leader does.
#[test]
fn a_paused_leader_keeps_its_first_writes_and_loses_its_other_partitions() {
    const RECORDS: usize = 3;
    const FOLLOWERS_MS: u64 = 300;
    for_each_role(async |trial: &Trial| {
        let cluster = &trial.cluster;
        trial.create(EVENTS.0, 1).await;
        trial.survivors.into_iter().for_each(|broker| cluster.strike(Fault::Pause { broker, ms: FOLLOWERS_MS }));
        let begun = trial.now();
        write_events(trial, RECORDS).await;
        trial.expect("ms for the first writes", trial.ms_since(begun), 0..=50);
        cluster.strike(Fault::Pause { broker: trial.victim, ms: PAUSE_MS });
        let ms = ms_until_moved(trial, MOVED).await;
        trial.expect("ms until the other partition moves", ms, 0..=FOLLOWERS_MS + SILENT_MS_MAX);
        cluster.fill(MOVED, 1, 0).await;
        trial.sleep_ms(PAUSE_MS).await;
        cluster.fill(EVENTS, 1, 0).await;
        trial.expect("records", cluster.stored(trial.survivors[0], EVENTS).len() as u64, 4..=4);
        cluster.until("the victim is in sync again", || cluster.in_sync(MOVED).len() == 3).await;
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn such_writes_delay_a_failover_only_after_silence_and_only_while_they_are_recent() {
    for (crash, idle_ms, ms_min, ms_max) in [
        (Crash::Kill, 0, 0, 300),
        (Crash::PowerLoss, 0, SESSION_MS - 200, SESSION_MS + SILENT_MS_MAX),
        (Crash::PowerLoss, 21_000, 850, SILENT_MS_MAX),
    ] {
        for_each_role(async move |trial: &Trial| {
            trial.create(EVENTS.0, 1).await;
            write_events(trial, 1).await;
            trial.sleep_ms(idle_ms + 10).await;
            trial.cluster.crash(trial.victim, crash);
            trial.expect(&format!("ms after {crash:?}"), ms_until_moved(trial, EVENTS).await, ms_min..=ms_max);
        });
    }
}

/// The leader would acknowledge alone, and lose the record with its power.
#[test]
#[ignore = "slow: tests/run --wide"]
fn acks_all_waits_for_its_only_other_copy() {
    const PAIR: Partition = ("pair", 0);
    for_each_role(async |trial: &Trial| {
        let (cluster, leader) = (&trial.cluster, trial.survivors[0]);
        cluster.create(PAIR.0, &[&[leader, trial.victim]], &[("min.insync.replicas", "1")]).await;
        trial.sleep_ms(SETTLE_MS).await;
        cluster.fill(PAIR, 1, 0).await;
        cluster.strike(Fault::Pause { broker: trial.victim, ms: PAUSE_MS });
        trial.expect("ms until another partition moves", ms_until_moved(trial, MOVED).await, 0..=SILENT_MS_MAX);
        cluster.fill(PAIR, 1, 0).await;
        trial.expect("records of the follower", cluster.stored(trial.victim, PAIR).len() as u64, 2..=2);
    });
}
