//! The regular expressions of one comparison or check. They are compiled on first use.

use std::collections::HashMap;

use regex::{RegexSet, RegexSetBuilder};
use regex_syntax::ParserBuilder;
use regex_syntax::ast::ErrorKind;
use regex_syntax::ast::parse::Parser;
use regex_syntax::hir::Hir;

use super::look_around::{self, LOOK_AROUNDS};
use crate::error::{Error, Result, bail, ensure};
use crate::limits::{Budget, COMPILED_PATTERN_BYTES_MAX, PATTERN_BYTES_MAX};

/// Most expressions compile to less than this.
const SMALL_BYTES: usize = COMPILED_PATTERN_BYTES_MAX / 64;

/// For each byte of an expression with flags.
const CASE_FOLDING_STEPS: usize = 2_000;

/// For each byte of an expression with look-around. Its tree holds the ranges of every class.
const TREE_STEPS: usize = 64;

const NESTING_MAX: u32 = 32;

#[derive(Default)]
pub(super) struct Patterns {
    compiled: HashMap<String, Compiled>,
}

enum Compiled {
    /// With an upper bound of its size, on which the cost of matching depends.
    Linear(RegexSet, usize),
    WithLookAround(Hir),
}

impl Patterns {
    pub(super) fn matches(&mut self, pattern: &str, text: &str, budget: &mut Budget) -> Result<bool> {
        if !self.compiled.contains_key(pattern) {
            self.compiled.insert(pattern.to_owned(), compile(pattern, budget)?);
        }
        match &self.compiled[pattern] {
            Compiled::Linear(regex, bytes) => {
                budget.spend(1 + text.len() * (bytes / SMALL_BYTES))?;
                Ok(regex.is_match(text))
            }
            Compiled::WithLookAround(tree) => look_around::is_match(tree, text, budget),
        }
    }
}

/// Reports the mistakes that Java refuses too. Syntax that only other dialects know passes.
pub(super) fn check_syntax(pattern: &str) -> Result<()> {
    if pattern.len() <= PATTERN_BYTES_MAX
        && let Err(error) = Parser::new().parse(&translate(pattern).0)
        && let ErrorKind::ClassRangeInvalid
        | ErrorKind::ClassUnclosed
        | ErrorKind::EscapeUnexpectedEof
        | ErrorKind::GroupUnclosed
        | ErrorKind::GroupUnopened
        | ErrorKind::RepetitionCountInvalid
        | ErrorKind::RepetitionMissing = error.kind()
        // In ECMAScript, `[^[]` and `[^]` are whole classes.
        && (*error.kind() != ErrorKind::ClassUnclosed || pattern.rfind(']') < pattern.rfind('['))
    {
        bail!("the pattern '{pattern:.80}' is not a regular expression: {}", error.kind())
    }
    Ok(())
}

fn compile(pattern: &str, budget: &mut Budget) -> Result<Compiled> {
    ensure!(pattern.len() <= PATTERN_BYTES_MAX, "a pattern exceeds the limit of {PATTERN_BYTES_MAX} bytes");
    // With a flag such as (?i), folding the case of a large class takes milliseconds.
    if has_flags(pattern) {
        budget.spend(pattern.len() * CASE_FOLDING_STEPS)?;
    }
    let (translated, has_look_around) = translate(pattern);
    if has_look_around {
        budget.spend(pattern.len() * TREE_STEPS)?;
        if let Ok(tree) = tree(pattern) {
            return Ok(Compiled::WithLookAround(tree));
        }
    } else {
        for bytes in [SMALL_BYTES, COMPILED_PATTERN_BYTES_MAX] {
            budget.spend_bytes(bytes)?;
            // A set does not capture groups. A `Regex` would take memory for each group in each of its states.
            if let Ok(regex) = RegexSetBuilder::new([&translated]).size_limit(bytes).nest_limit(NESTING_MAX).build() {
                return Ok(Compiled::Linear(regex, bytes));
            }
        }
    }
    bail!("the pattern '{pattern:.80}' cannot be checked: it is invalid or too large, or has backreferences")
}

pub(super) fn has_flags(pattern: &str) -> bool {
    pattern.split("(?").skip(1).any(|group| group.starts_with(char::is_alphabetic))
}

/// The syntax tree, in which each look-around is a named group.
pub(super) fn tree(pattern: &str) -> Result<Hir> {
    ensure!(pattern.len() <= PATTERN_BYTES_MAX, "a pattern exceeds the limit of {PATTERN_BYTES_MAX} bytes");
    ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(&translate(pattern).0).map_err(Error::new)
}

/// Translates from ECMAScript, where `\d` and `\w` match only ASCII. Also returns whether there is look-around.
fn translate(pattern: &str) -> (String, bool) {
    let (mut out, mut in_class, mut look_arounds) = (String::new(), false, 0);
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        match if letter == '\\' { letters.next() } else { None } {
            Some('d') => out.push_str("[0-9]"),
            Some('D') => out.push_str("[^0-9]"),
            Some('w') => out.push_str("[[:word:]]"),
            Some('W') => out.push_str("[[:^word:]]"),
            Some(plain @ ('<' | '>')) => out.push(plain),
            Some(escaped) => out.extend([letter, escaped]),
            None => out.push(letter),
        }
        in_class = letter == '[' || (in_class && letter != ']');
        if letter == '('
            && !in_class
            && let Some(look) = LOOK_AROUNDS.iter().find(|look| letters.as_str().starts_with(look.opening))
        {
            letters = letters.as_str()[look.opening.len()..].chars();
            look_arounds += 1;
            out += &format!("?<{}{look_arounds}>", look.group_prefix);
        }
    }
    (out, look_arounds > 0)
}
