//! The regular expressions of one comparison or check. They are compiled on first use and match in linear time.

use std::collections::HashMap;

use regex::{RegexSet, RegexSetBuilder};

use crate::error::{Result, bail, ensure};
use crate::limits::{Budget, COMPILED_PATTERN_BYTES_MAX, PATTERN_BYTES_MAX};

/// Most expressions compile to less than this.
const SMALL_BYTES: usize = COMPILED_PATTERN_BYTES_MAX / 64;

/// For each byte of an expression with flags.
const CASE_FOLDING_STEPS: usize = 2_000;

#[derive(Default)]
pub(super) struct Patterns {
    /// Each with an upper bound of its size, on which the cost of matching depends.
    compiled: HashMap<String, (RegexSet, usize)>,
}

impl Patterns {
    pub(super) fn matches(&mut self, pattern: &str, text: &str, budget: &mut Budget) -> Result<bool> {
        if !self.compiled.contains_key(pattern) {
            self.compiled.insert(pattern.to_owned(), compile(pattern, budget)?);
        }
        let (regex, bytes) = &self.compiled[pattern];
        budget.spend(1 + text.len() * (bytes / SMALL_BYTES))?;
        Ok(regex.is_match(text))
    }
}

fn compile(pattern: &str, budget: &mut Budget) -> Result<(RegexSet, usize)> {
    ensure!(pattern.len() <= PATTERN_BYTES_MAX, "a pattern exceeds the limit of {PATTERN_BYTES_MAX} bytes");
    // With a flag such as (?i), folding the case of a large class takes milliseconds.
    if pattern.split("(?").skip(1).any(|group| group.starts_with(char::is_alphabetic)) {
        budget.spend(pattern.len() * CASE_FOLDING_STEPS)?;
    }
    let translated = with_ascii_classes(pattern);
    for bytes in [SMALL_BYTES, COMPILED_PATTERN_BYTES_MAX] {
        budget.spend_bytes(bytes)?;
        // A set does not capture groups. A `Regex` would take memory for each group in each of its states.
        if let Ok(regex) = RegexSetBuilder::new([&translated]).size_limit(bytes).nest_limit(32).build() {
            return Ok((regex, bytes));
        }
    }
    bail!(
        "the pattern '{pattern:.80}' cannot be checked: it is invalid or too large, or has look-around or backreferences"
    )
}

/// In the ECMAScript expressions of JSON Schema, `\d` and `\w` match only ASCII.
fn with_ascii_classes(pattern: &str) -> String {
    let mut out = String::new();
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        match if letter == '\\' { letters.next() } else { None } {
            Some('d') => out.push_str("[0-9]"),
            Some('D') => out.push_str("[^0-9]"),
            Some('w') => out.push_str("[[:word:]]"),
            Some('W') => out.push_str("[[:^word:]]"),
            Some(escaped) => out.extend([letter, escaped]),
            None => out.push(letter),
        }
    }
    out
}
