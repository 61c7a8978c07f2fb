//! Concurrent clients on a small journal, with the checks of all single-node cases.

use corelane_simulation::case::{Case, CrashAt, run_all};
use corelane_simulation::disk::Crash;
use corelane_simulation::plans::{SMALL_JOURNAL, compacted_life, engine_of, long_life, short_life, transactional_life};
use corelane_simulation::promises::Durability;

use crate::chosen::{base_seed, crash_at_every_nth_point, crash_at_every_point, sample, seeds, step};

fn check(cases: &[Case]) {
    let outcome = run_all(cases);
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
    assert!(cases.len() == 1 || outcome.journal.wraps > 0 && outcome.journal.only_copies > 0, "{:?}", outcome.journal);
}

/// Pauses keep the batches of a producer from becoming one write.
fn busy_life() -> Case {
    let mut case = Case { shards: 1, ..short_life(base_seed()) };
    case.plan.topics.retain(|topic| topic.name != "rolling-strict");
    case.plan.topics.iter_mut().for_each(|topic| topic.durability = Durability::Strict);
    case.plan.producers.retain(|(partition, _)| partition.0 != "rolling-strict");
    case.plan.batches = 25;
    case.plan.pause_ms_max = 10;
    case
}

#[test]
fn producers_and_readers() {
    check(&crash_at_every_point(&busy_life().with(SMALL_JOURNAL), Crash::PowerLoss));
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn large_and_small_batches() {
    let mut life = busy_life().with(("corelane.journal.bytes", "300000"));
    life.plan.value_bytes_max = 40_000;
    check(&crash_at_every_nth_point(&life, Crash::PowerLoss, step(47, 1) as u64));
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn appends_during_cleanings() {
    let mut life = compacted_life(base_seed()).with(SMALL_JOURNAL);
    life.plan.topics.retain(|topic| topic.durability == Durability::Strict);
    life.plan.topics[0].configs.retain(|(name, _)| *name != "segment.ms");
    life.plan.topics[0].configs.push(("segment.ms", "145"));
    life.plan.producers.retain(|(partition, _)| partition.0 == "compacted-strict");
    life.plan.batches = 80;
    life.plan.pause_ms_max = 15;
    check(&crash_at_every_point(&life, Crash::PowerLoss));
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn transactions_and_offsets_of_a_durable_node() {
    let mut life = transactional_life(base_seed()).with(SMALL_JOURNAL).with(("log.flush.interval.messages", "1"));
    life.plan.transactions = 12;
    check(&crash_at_every_point(&life, Crash::PowerLoss));
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn any_write_or_sync_fails_before_a_loss_of_power() {
    let mut cases = Vec::new();
    for (is_sync, step) in [(false, 23), (true, 7)] {
        for failing in sample(0..1000, step, 1) {
            let mut life = busy_life().with(SMALL_JOURNAL);
            life.plan.disk_fails = true;
            life.faults.failing_sync = is_sync.then_some(failing);
            life.faults.failing_write = (!is_sync).then_some(failing);
            let Some(failed_at) = life.run().failed_at else { break };
            let lost = |point| CrashAt { point, crash: Crash::PowerLoss };
            let killed = CrashAt { point: failed_at + 20, crash: Crash::Kill };
            let plans = [vec![lost(failed_at + 3)], vec![lost(failed_at + 60)], vec![killed, lost(200)]];
            cases.extend(plans.map(|crashes| Case { crashes, ..life.clone() }));
        }
    }
    check(&cases);
}

/// Few of the usual drawn lives have enough small strict writes for a ring to wrap.
#[test]
#[ignore = "slow: tests/run --wide"]
fn lives_drawn_from_seeds() {
    let life = |seed| {
        let mut life = long_life(seed);
        life.settings.retain(|setting| *setting != engine_of(seed));
        for topic in &mut life.plan.topics {
            topic.durability = Durability::Strict;
            topic.configs.iter_mut().for_each(|config| *config = ("segment.ms", "145"));
        }
        life.plan.batches = 40;
        life.plan.value_bytes_max = 500;
        life.plan.pause_ms_max = 10;
        life.crashes.iter_mut().for_each(|crash| crash.point *= 2);
        life.with(SMALL_JOURNAL)
    };
    check(&Vec::from_iter(seeds(20).map(life)));
}
