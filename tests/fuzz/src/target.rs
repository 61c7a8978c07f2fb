//! Runs a target on samples, mutations and noise. All come from seeds, so every machine gets the same inputs.
//!
//! A failure names its seed and shows its bytes, which can be pasted into a regression test.

use std::fmt::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};

use corelane_core::test_support::Random;
use corelane_protocol::wire::stand_in;

use crate::allocation::Mark;

/// Multiplies the number of cases, for long manual runs.
const FACTOR_VARIABLE: &str = "CORELANE_FUZZ_FACTOR";

type Call = Box<dyn Fn(&[u8])>;
/// Generates an input.
type Sample = Box<dyn Fn(&mut Random) -> Vec<u8>>;

/// A function that must cope with any bytes.
pub struct Target {
    pub name: String,
    /// Panics only on a defect.
    pub call: Call,
    /// Generates a well-formed input.
    pub sample: Sample,
    /// The number of inputs to try.
    pub cases: u64,
    /// Peak memory that a call may use for each byte of its input.
    pub memory_per_byte_max: usize,
    /// Peak memory that it may use in addition: an error's text, the first elements of a list.
    pub memory_bytes_max: usize,
}

impl Target {
    /// Tries all cases.
    ///
    /// # Panics
    /// At the first case that fails.
    pub fn run(&self) {
        let factor = std::env::var(FACTOR_VARIABLE).ok().and_then(|text| text.parse().ok()).unwrap_or(1);
        for seed in 0..self.cases * factor {
            if let Err(fault) = self.check(&self.input(seed)) {
                panic!("{}, seed {seed}: {fault}", self.name);
            }
        }
    }

    /// Tries one input, for example that of a regression test.
    ///
    /// # Errors
    /// Describes the failure and shows the bytes.
    pub fn check(&self, input: &[u8]) -> Result<(), String> {
        // The writer reserves address space for stand-ins once in a process. That is not the cost of an input.
        let _ = stand_in(1);
        let mark = Mark::here();
        let outcome = catch_unwind(AssertUnwindSafe(|| (self.call)(input)));
        let peak_bytes = mark.peak_bytes();
        if let Err(panic) = outcome {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a word");
            return Err(format!("panicked: {text}\nbytes: {}", hex(input)));
        }
        let allowed_bytes = input.len() * self.memory_per_byte_max + self.memory_bytes_max;
        if peak_bytes > allowed_bytes {
            let bytes = input.len();
            return Err(format!("{peak_bytes} bytes of memory for {bytes} bytes of input\nbytes: {}", hex(input)));
        }
        Ok(())
    }

    /// The input of a seed: one in eight well-formed, one in sixteen noise, the others mutated.
    fn input(&self, seed: u64) -> Vec<u8> {
        let mut random = Random::new(seed);
        match seed % 16 {
            0 | 8 => (self.sample)(&mut random),
            1 => (0..random.below(300)).map(|_| random.next_u64().to_le_bytes()[0]).collect(),
            2 => {
                // The beginning of one input and the end of another.
                let (mut input, other) = ((self.sample)(&mut random), (self.sample)(&mut random));
                input.truncate(random.below(input.len() + 1));
                input.extend_from_slice(&other[random.below(other.len() + 1)..]);
                input
            }
            _ => {
                let mut input = (self.sample)(&mut random);
                mutate(&mut random, &mut input);
                input
            }
        }
    }
}

/// Harmful values for a length: the limits of each width, lengths just beyond the input, and varints that are maximal
/// or too long.
const EXTREMES: &[&[u8]] = &[
    &[0x7f, 0xff, 0xff, 0xff],
    &[0x80, 0x00, 0x00, 0x00],
    &[0xff, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xfe],
    &[0x00, 0x00, 0xff, 0xff],
    &[0x00, 0xff, 0xff, 0xff],
    &[0x40, 0x00, 0x00, 0x00],
    &[0x7f, 0xff],
    &[0x80, 0x00],
    &[0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xff, 0x0f],
    &[0xfe, 0xff, 0xff, 0xff, 0x0f],
    &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
    &[0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80],
    &[0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0x80, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00],
];

fn mutate(random: &mut Random, input: &mut Vec<u8>) {
    if random.once_in(2) {
        random.mutate(input);
        return;
    }
    for _ in 0..=random.below(3) {
        let position = random.below(input.len());
        let extreme = *random.pick(EXTREMES);
        let remaining = input.len() - position;
        if random.once_in(3) {
            input.splice(position..position, extreme.iter().copied());
        } else {
            input[position..position + extreme.len().min(remaining)]
                .copy_from_slice(&extreme[..extreme.len().min(remaining)]);
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Parses the bytes that a report shows.
///
/// # Panics
/// If the text is not hexadecimal.
#[must_use]
pub fn from_hex(text: &str) -> Vec<u8> {
    let digit = |digit: u8| char::from(digit).to_digit(16).expect("a hexadecimal digit");
    let byte = |pair: &[u8; 2]| u8::try_from(digit(pair[0]) << 4 | digit(pair[1])).expect("two digits");
    text.as_bytes().as_chunks().0.iter().map(byte).collect()
}
