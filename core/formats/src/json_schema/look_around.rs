//! Matches patterns with look-ahead and look-behind, which the `regex` crate lacks.
//!
//! `patterns` turns each look-around into a group with a reserved name, so that `regex-syntax` can parse it. Each part
//! of the expression then maps a set of positions in the text to those where it can end. Every step is counted.

use std::collections::BTreeSet;

use regex_syntax::hir::{Capture, Class, Hir, HirKind, Look, Repetition};

use crate::error::{Result, bail};
use crate::limits::Budget;

pub(super) struct LookAround {
    /// The text after the opening parenthesis.
    pub opening: &'static str,
    pub group_prefix: &'static str,
    is_backward: bool,
    is_negated: bool,
}

pub(super) const LOOK_AROUNDS: [LookAround; 4] = [
    LookAround { opening: "?=", group_prefix: "ahead.", is_backward: false, is_negated: false },
    LookAround { opening: "?!", group_prefix: "not_ahead.", is_backward: false, is_negated: true },
    LookAround { opening: "?<=", group_prefix: "behind.", is_backward: true, is_negated: false },
    LookAround { opening: "?<!", group_prefix: "not_behind.", is_backward: true, is_negated: true },
];

/// Byte offsets between the characters of the text.
type Positions = BTreeSet<usize>;

pub(super) fn is_match(pattern: &Hir, text: &str, budget: &mut Budget) -> Result<bool> {
    budget.spend_bytes(text.len())?;
    let starts = (0..=text.len()).filter(|at| text.is_char_boundary(*at)).collect();
    Ok(!Matcher { text, is_backward: false, budget }.ends(pattern, starts)?.is_empty())
}

struct Matcher<'a> {
    text: &'a str,
    is_backward: bool,
    budget: &'a mut Budget,
}

impl Matcher<'_> {
    /// The parser's limit on nesting bounds this recursion.
    fn ends(&mut self, part: &Hir, starts: Positions) -> Result<Positions> {
        self.budget.spend(1 + starts.len())?;
        match part.kind() {
            _ if starts.is_empty() => Ok(starts),
            HirKind::Empty => Ok(starts),
            HirKind::Literal(literal) => Ok(starts.into_iter().filter_map(|at| self.skip(&literal.0, at)).collect()),
            HirKind::Class(class) => Ok(starts.into_iter().filter_map(|at| self.skip_one_of(class, at)).collect()),
            HirKind::Look(look) => retain(starts, |at| self.is_at(*look, at)),
            HirKind::Capture(group) => self.group(group, starts),
            HirKind::Repetition(repetition) => self.repeat(repetition, starts),
            HirKind::Concat(parts) if self.is_backward => parts.iter().try_rfold(starts, |at, it| self.ends(it, at)),
            HirKind::Concat(parts) => parts.iter().try_fold(starts, |at, it| self.ends(it, at)),
            HirKind::Alternation(branches) => {
                let mut ends = Positions::new();
                for branch in branches {
                    ends.extend(self.ends(branch, starts.clone())?);
                }
                Ok(ends)
            }
        }
    }

    fn group(&mut self, group: &Capture, starts: Positions) -> Result<Positions> {
        let name = group.name.as_deref().unwrap_or_default();
        let Some(look) = LOOK_AROUNDS.iter().find(|look| name.starts_with(look.group_prefix)) else {
            return self.ends(&group.sub, starts);
        };
        let mut inner = Matcher { text: self.text, is_backward: look.is_backward, budget: self.budget };
        retain(starts, |at| Ok(inner.ends(&group.sub, [at].into())?.is_empty() == look.is_negated))
    }

    fn repeat(&mut self, repetition: &Repetition, mut current: Positions) -> Result<Positions> {
        let (mut ends, mut count) = (Positions::new(), 0);
        loop {
            if count >= repetition.min {
                current.retain(|at| ends.insert(*at));
            }
            if current.is_empty() || Some(count) == repetition.max {
                return Ok(ends);
            }
            current = self.ends(&repetition.sub, current)?;
            count += 1;
        }
    }

    fn skip(&self, literal: &[u8], at: usize) -> Option<usize> {
        let (before, after) = self.text.as_bytes().split_at_checked(at)?;
        if self.is_backward {
            before.strip_suffix(literal).map(<[u8]>::len)
        } else {
            after.starts_with(literal).then_some(at + literal.len())
        }
    }

    fn skip_one_of(&self, class: &Class, at: usize) -> Option<usize> {
        let (before, after) = self.neighbours(at);
        let letter = if self.is_backward { before } else { after }?;
        let is_member = match class {
            Class::Unicode(class) => {
                let index = class.ranges().partition_point(|range| range.end() < letter);
                class.ranges().get(index)?.start() <= letter
            }
            Class::Bytes(class) => class.iter().any(|it| (char::from(it.start())..=it.end().into()).contains(&letter)),
        };
        is_member.then(|| if self.is_backward { at - letter.len_utf8() } else { at + letter.len_utf8() })
    }

    fn is_at(&self, look: Look, at: usize) -> Result<bool> {
        let (before, after) = self.neighbours(at);
        let is_word = |letter: Option<char>| letter.is_some_and(|it| it.is_ascii_alphanumeric() || it == '_');
        Ok(match look {
            Look::Start => before.is_none(),
            Look::End => after.is_none(),
            Look::StartLF => matches!(before, None | Some('\n')),
            Look::EndLF => matches!(after, None | Some('\n')),
            Look::WordUnicode => is_word(before) != is_word(after),
            Look::WordUnicodeNegate => is_word(before) == is_word(after),
            _ => bail!("a pattern cannot be checked: it has an anchor that ECMAScript lacks"),
        })
    }

    fn neighbours(&self, at: usize) -> (Option<char>, Option<char>) {
        let (before, after) = self.text.split_at_checked(at).unwrap_or_default();
        (before.chars().next_back(), after.chars().next())
    }
}

fn retain(positions: Positions, mut passes: impl FnMut(usize) -> Result<bool>) -> Result<Positions> {
    positions.into_iter().filter_map(|at| passes(at).map(|passed| passed.then_some(at)).transpose()).collect()
}
