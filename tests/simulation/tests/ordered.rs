//! Order by key, back-off and delay while workers and brokers are killed. `src/groups/ordered` has the workload.
//!
//! `tests/run --full ordered` runs 200 seeds, with 1,000 kills of brokers and more of workers, and prints the counts.

use corelane_simulation::groups::ordered::{Event, OUT_OF_ORDER, OrderedCase, Tally};

use crate::chosen::{base_seed, seeds};

const SHORT_SEEDS: u64 = 3;
const SEEDS: u64 = 4;
/// Most seeds of any tier.
const SEEDS_MAX: usize = 200;
/// Seeds among which even a rare event occurs.
const MANY_SEEDS: u64 = 24;
const COMMON: [Event; 12] = [
    Event::WorkerKilled,
    Event::WriteLost,
    Event::AppliedAgain,
    Event::AppliedWithoutKey,
    Event::AppliedWithoutBroker,
    Event::AppliedWithoutConnection,
    Event::Released,
    Event::Rejected,
    Event::PauseChecked,
    Event::DelayChecked,
    Event::LostToCompaction,
    Event::LostToRetention,
];
const RARE: [Event; 5] = [
    Event::BrokerRestarted,
    Event::LeaderMoved,
    Event::WriteUnanswered,
    Event::WriteFailed,
    Event::LostToDeliveryLimit,
];

#[expect(clippy::print_stdout, reason = "the counts are the result of a long run")]
fn keeps_its_promises(cases: impl Iterator<Item = OrderedCase>) -> Tally {
    let (mut total, mut failures, mut runs) = (Tally::new(), Vec::new(), 0);
    for case in cases {
        let (report, tally) = case.run();
        println!("seed {}: {} violations, {tally:?}", case.seed, report.violations.len());
        if !report.violations.is_empty() || tally.get(&Event::BrokerKilled) != Some(&case.broker_kills) {
            failures.push(format!("CORELANE_SIMULATION_SEED={}: {case:?}\n{report}", case.seed));
        }
        tally.into_iter().for_each(|(event, count)| *total.entry(event).or_default() += count);
        runs += 1;
    }
    println!("{runs} seeds: {total:?}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    total
}

fn check_coverage(total: &Tally, runs: u64) {
    for event in COMMON.iter().filter(|_| runs >= SEEDS).chain(RARE.iter().filter(|_| runs >= MANY_SEEDS)) {
        assert!(total.contains_key(event), "no run had {event:?}");
    }
    assert!(runs < MANY_SEEDS || total[&Event::WorkerKilled] >= total[&Event::BrokerKilled], "few workers were killed");
}

#[test]
fn one_kill_keeps_the_order() {
    let short = |seed| OrderedCase { broker_kills: 1, has_long_outage: false, ..OrderedCase::drawn(seed) };
    keeps_its_promises(seeds(SHORT_SEEDS).take(SHORT_SEEDS as usize).map(short));
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn keys_stay_in_order_through_kills() {
    let total = keeps_its_promises(seeds(SEEDS).take(SEEDS_MAX).map(OrderedCase::drawn));
    check_coverage(&total, seeds(SEEDS).take(SEEDS_MAX).count() as u64);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn keys_stay_in_order_through_handovers() {
    let planned =
        |seed| OrderedCase { handovers: 8, broker_kills: 1, has_long_outage: false, ..OrderedCase::drawn(seed) };
    let total = keeps_its_promises(seeds(SHORT_SEEDS).take(SEEDS_MAX / 2).map(planned));
    for event in [Event::HandedOver, Event::KilledAtHandover, Event::BrokerRestarted] {
        assert!(total.contains_key(&event), "no run had {event:?}");
    }
}

/// Runs plain cases with one protection removed, until a key is out of order.
fn gets_out_of_order(weaken: fn(OrderedCase) -> OrderedCase) {
    let plain = |seed| OrderedCase { seed, backoff_ms: 0, ..OrderedCase::drawn(0) };
    let mut violations =
        (base_seed()..base_seed() + MANY_SEEDS).flat_map(|seed| weaken(plain(seed)).run().0.violations);
    assert!(violations.any(|violation| violation.starts_with(OUT_OF_ORDER)), "every key stayed in order");
}

#[test]
fn the_check_fails_without_order() {
    gets_out_of_order(|case| OrderedCase { is_ordered: false, broker_kills: 0, ..case });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn the_check_fails_without_a_takeover_after_a_lost_connection() {
    gets_out_of_order(|case| OrderedCase { takeover_ms: 0, broker_kills: 0, ..case });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn the_check_fails_without_a_takeover_after_a_lost_leader() {
    gets_out_of_order(|case| OrderedCase { takeover_ms: 0, loses_connections: false, ..case });
}
