//! Stored states, logs and acknowledgements whose ranges overlap, descend or are negative reach no assertion.

use super::*;
use crate::share::state::{DeliveryState, StateBatch, StateEpoch, StoredState};

fn any_offset(random: &mut Random) -> Offset {
    Offset(random.below(30) as i64 - 5)
}

fn any_state(random: &mut Random) -> StoredState {
    let start = any_offset(random);
    let batches = (0..4).map(|_| StateBatch {
        first: any_offset(random),
        last: any_offset(random),
        state: DeliveryState(random.below(7) as i8 - 1),
        delivery_count: *random.pick(&[i16::MIN, 0, 1, i16::MAX]),
    });
    StoredState { state_epoch: StateEpoch(0), start, batches: batches.collect(), handover: None }
}

/// Returns the number of ranges that were acquired.
fn any_event(machine: &mut SharePartition, random: &mut Random) -> usize {
    let holder = Holder { session: SessionId(0), member: KafkaString::copied("member") };
    let now = Monotonic(0);
    match random.below(8) {
        0 => machine.release(&holder, *random.pick(&[Ending::Clean, Ending::Lost { oldest: now }]), now),
        1 => machine.follow_log_start(any_offset(random)),
        2..6 => {
            let first = any_offset(random);
            let last = first.plus(random.below(4) as i64 - 1);
            let batches = [AcknowledgementBatch { first, last, types: vec![random.below(6) as i8] }];
            if validate(&batches, true).is_ok() {
                let _often_refused = machine.acknowledge("member", &batches, now);
            }
        }
        _ => {
            let limits =
                AcquireLimits { records_max: 20, range_length: 3, is_strict: random.once_in(2), is_first: true };
            let log = [(); 3].map(|()| {
                let content = if random.once_in(4) { Content::Removed } else { Content::Records };
                log_batch(any_offset(random)..any_offset(random), content)
            });
            return machine.acquire(&holder, &log, limits, now).len();
        }
    }
    0
}

#[test]
fn malformed_ranges_break_no_invariant() {
    let mut acquired = 0;
    for seed in seeds(2_000) {
        let mut random = Random::new(seed);
        let settings =
            DeliverySettings { backoff_ms: *random.pick(&[0, 0, 10]), ..History::new(seed).machine.settings };
        let mut machine = SharePartition::load(&any_state(&mut random), settings, None, seed, Monotonic(0));
        for _ in 0..20 {
            acquired += any_event(&mut machine, &mut random);
            machine.begin_write(LeaderEpoch(0));
            acquired += any_event(&mut machine, &mut random);
            machine.end_write(random.once_in(2));
        }
    }
    assert!(acquired > 100, "only {acquired} ranges were acquired");
}
