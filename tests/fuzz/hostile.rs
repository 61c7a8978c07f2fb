//! Runs the targets of `tests/hostile` under libFuzzer. The first two bytes of an input choose among the targets whose
//! names contain `CORELANE_FUZZ_TARGET`.

#![no_main]

use corelane_core::test_support::Random;
use corelane_hostile::fuzz::Target;
use corelane_hostile::targets;
use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};

thread_local!(static TARGETS: Vec<Target> = wanted_targets());

fn wanted_targets() -> Vec<Target> {
    let part = std::env::var("CORELANE_FUZZ_TARGET").unwrap_or_default();
    let wanted = Vec::from_iter(targets::all().into_iter().filter(|target| target.name.contains(&part)));
    assert!(!wanted.is_empty(), "no target has {part:?} in its name; see tests/hostile/src/targets.rs");
    wanted
}

fn with_target<T>(choice: [u8; 2], act: impl FnOnce(&Target) -> T) -> T {
    TARGETS.with(|targets| act(&targets[usize::from(u16::from_be_bytes(choice)) % targets.len()]))
}

fuzz_target!(|data: &[u8]| {
    if let Some((choice, input)) = data.split_first_chunk() {
        with_target(*choice, |target| target.check(input).unwrap_or_else(|fault| panic!("{}: {fault}", target.name)));
    }
});

// Some inputs are well-formed samples, so no corpus has to be kept.
fuzz_mutator!(|data: &mut [u8], size: usize, size_max: usize, seed: u32| {
    let mut random = Random::new(u64::from(seed));
    if !random.once_in(100) {
        return fuzzer_mutate(data, size, size_max);
    }
    let [high, low, ..] = random.next_u64().to_be_bytes();
    let input = [vec![high, low], with_target([high, low], |target| (target.sample)(&mut random))].concat();
    let size = input.len().min(size_max);
    data[..size].copy_from_slice(&input[..size]);
    size
});
