//! The regular expressions of one comparison, check or sample. They are compiled on first use.

use std::collections::HashMap;

use regex::{RegexSet, RegexSetBuilder};
use regex_syntax::ParserBuilder;
use regex_syntax::ast::ErrorKind;
use regex_syntax::ast::parse::Parser;
use regex_syntax::hir::Hir;

use super::look_around::{self, LOOK_AROUNDS};
use super::pattern_cost::{ALL_CHARS, folded_chars};
use crate::error::{Error, Result, bail, ensure};
use crate::limits::{Budget, COMPILED_PATTERN_BYTES_MAX, FOLDED_CLASSES_MAX, PATTERN_BYTES_MAX};

/// Most expressions compile to less than this.
const SMALL_BYTES: usize = COMPILED_PATTERN_BYTES_MAX / 64;

/// For each byte of an expression with look-around. Its tree holds the ranges of every class.
const TREE_STEPS: usize = 64;

const NESTING_MAX: u32 = 32;

#[derive(Default)]
pub(crate) struct Patterns {
    compiled: HashMap<String, Compiled>,
    folded_chars: usize,
}

enum Compiled {
    /// With an upper bound of its size, on which the cost of matching depends.
    Linear(RegexSet, usize),
    WithLookAround(Hir),
}

impl Patterns {
    pub(super) fn matches(&mut self, pattern: &str, text: &str, budget: &mut Budget) -> Result<bool> {
        if !self.compiled.contains_key(pattern) {
            let compiled = self.compile(pattern, budget)?;
            self.compiled.insert(pattern.to_owned(), compiled);
        }
        match &self.compiled[pattern] {
            Compiled::Linear(regex, bytes) => {
                budget.spend(1 + text.len() * (bytes / SMALL_BYTES))?;
                Ok(regex.is_match(text))
            }
            Compiled::WithLookAround(tree) => look_around::is_match(tree, text, budget),
        }
    }

    /// The syntax tree, in which each look-around is a named group.
    pub(super) fn tree(&mut self, pattern: &str, budget: &mut Budget) -> Result<Hir> {
        check_length(pattern)?;
        let (translated, _) = translate(pattern);
        self.charge(&translated, budget)?;
        parse(&translated)
    }

    fn compile(&mut self, pattern: &str, budget: &mut Budget) -> Result<Compiled> {
        check_length(pattern)?;
        let (translated, has_look_around) = translate(pattern);
        if has_look_around {
            budget.spend(pattern.len() * TREE_STEPS)?;
            self.charge(&translated, budget)?;
            if let Ok(tree) = parse(&translated) {
                return Ok(Compiled::WithLookAround(tree));
            }
        } else {
            for bytes in [SMALL_BYTES, COMPILED_PATTERN_BYTES_MAX] {
                budget.spend_bytes(bytes)?;
                self.charge(&translated, budget)?;
                // A set does not capture groups. A `Regex` would take memory for each group in each of its states.
                if let Ok(set) = RegexSetBuilder::new([&translated]).size_limit(bytes).nest_limit(NESTING_MAX).build() {
                    return Ok(Compiled::Linear(set, bytes));
                }
            }
        }
        bail!("the pattern '{pattern:.80}' cannot be checked: it is invalid or too large, or has backreferences")
    }

    /// Precedes each time that the regex engine reads a pattern.
    fn charge(&mut self, translated: &str, budget: &mut Budget) -> Result<()> {
        let total = self.folded_chars + folded_chars(translated, budget)?;
        ensure!(
            total <= FOLDED_CLASSES_MAX * ALL_CHARS,
            "the patterns ignore case in more large classes than the limit of {FOLDED_CLASSES_MAX}; leave out (?i)"
        );
        self.folded_chars = total;
        Ok(())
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

fn parse(translated: &str) -> Result<Hir> {
    ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(translated).map_err(Error::new)
}

fn check_length(pattern: &str) -> Result<()> {
    ensure!(pattern.len() <= PATTERN_BYTES_MAX, "a pattern exceeds the limit of {PATTERN_BYTES_MAX} bytes");
    Ok(())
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
