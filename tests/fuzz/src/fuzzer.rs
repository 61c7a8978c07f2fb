//! Joins several targets into one program for libFuzzer.

use std::path::Path;
use std::{env, fs};

use corelane_core::test_support::Random;

use crate::Target;

/// Names the directory that gets the samples, before libFuzzer reads it.
const SEEDS_VARIABLE: &str = "CORELANE_FUZZ_SEEDS";
/// The targets of a fuzzer share about so many samples.
const SAMPLES: usize = 2_000;

/// The first two bytes of an input choose one of these targets.
pub struct Fuzzer(pub Vec<Target>);

impl Fuzzer {
    /// Writes well-formed inputs to the directory `CORELANE_FUZZ_SEEDS`, if that is set.
    ///
    /// # Panics
    /// If a file cannot be written.
    pub fn write_seeds(&self) {
        let Some(directory) = env::var_os(SEEDS_VARIABLE) else { return };
        let mut random = Random::new(0);
        for (choice, target) in (0_u16..).zip(&self.0) {
            for number in 0..SAMPLES.div_ceil(self.0.len()) {
                let input = [&choice.to_be_bytes()[..], &(target.sample)(&mut random)].concat();
                let path = Path::new(&directory).join(format!("sample-{choice}-{number}"));
                fs::write(path, input).expect("the directory of the seeds is writable");
            }
        }
    }

    /// # Panics
    /// If the input shows a defect.
    pub fn check(&self, data: &[u8]) {
        let Some((choice, input)) = data.split_first_chunk() else { return };
        let target = &self.0[usize::from(u16::from_be_bytes(*choice)) % self.0.len()];
        target.check(input).unwrap_or_else(|fault| panic!("{}: {fault}", target.name));
    }
}

/// Defines libFuzzer's entry points for the targets of a module. The caller depends on `libfuzzer-sys`.
#[macro_export]
macro_rules! fuzzer {
    ($module:ident) => {
        thread_local!(static FUZZER: $crate::Fuzzer = $crate::Fuzzer($crate::$module::all()));

        libfuzzer_sys::fuzz_target!(
            init: FUZZER.with($crate::Fuzzer::write_seeds),
            |data: &[u8]| FUZZER.with(|fuzzer| fuzzer.check(data))
        );
    };
}
