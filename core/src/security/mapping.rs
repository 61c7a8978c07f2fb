//! `ssl.principal.mapping.rules`: turns the subject of a client's certificate into the name under which it acts.

use regex::{Captures, Regex, RegexBuilder, RegexSet};

use crate::limits::MAPPING_RULE_BYTES_MAX;
use crate::pattern::whole_match;

/// The rules of a listener. The first one that fits counts.
#[derive(Clone, Debug)]
pub struct MappingRules(Vec<Rule>);

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum MappingRuleError {
    #[error("{0:?} is no rule; write DEFAULT or RULE:pattern/replacement/")]
    NotARule(String),
    #[error("there is {0:?} behind a rule; separate rules by commas")]
    TrailingText(String),
    #[error("RULE:{0} is incomplete; write RULE:pattern/replacement/")]
    Incomplete(String),
    #[error("the pattern {pattern:?} is not supported: {source}; look-around and references are not possible")]
    Pattern { pattern: String, source: regex::Error },
    #[error("the replacement {0:?} names a group that its pattern has not; write \\$ for a dollar")]
    UnknownGroup(String),
}

#[derive(Clone, Debug)]
enum Rule {
    /// The subject is the name.
    Default,
    Pattern {
        /// Matches anywhere in the subject.
        pattern: Regex,
        /// Matches the whole subject.
        whole: RegexSet,
        replacement: Vec<Part>,
        case: Case,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Case {
    AsIs,
    Lower,
    Upper,
}

impl Case {
    pub(super) fn apply(self, name: String) -> String {
        match self {
            Self::AsIs => name,
            Self::Lower => name.to_lowercase(),
            Self::Upper => name.to_uppercase(),
        }
    }
}

/// A part of a replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Text(String),
    Group(usize),
}

impl Default for MappingRules {
    fn default() -> Self {
        Self(vec![Rule::Default])
    }
}

impl MappingRules {
    /// Parses a list of `DEFAULT` and `RULE:pattern/replacement/`, with `L` or `U` behind for the case.
    ///
    /// # Errors
    /// A rule is malformed, or its pattern is unsupported.
    pub fn parse(text: &str) -> Result<Self, MappingRuleError> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            let behind;
            if let Some(begun) = rest.strip_prefix("RULE:") {
                let (rule, after) = parse_rule(begun)?;
                rules.push(rule);
                behind = after;
            } else if let Some(after) = rest.strip_prefix("DEFAULT") {
                rules.push(Rule::Default);
                behind = after;
            } else {
                return Err(MappingRuleError::NotARule(rest.to_owned()));
            }
            let behind = behind.trim_start();
            rest = match behind.strip_prefix(',') {
                Some(next) => next.trim_start(),
                None if behind.is_empty() => behind,
                None => return Err(MappingRuleError::TrailingText(behind.to_owned())),
            };
        }
        Ok(if rules.is_empty() { Self::default() } else { Self(rules) })
    }

    /// The principal name for this subject; `None` if no rule matches, and the client must be rejected.
    #[must_use]
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Pattern { pattern, whole, replacement, case } => {
                whole.is_match(subject).then(|| case.apply(replace(pattern, subject, replacement, usize::MAX)))
            }
        })
    }
}

fn parse_rule(text: &str) -> Result<(Rule, &str), MappingRuleError> {
    let incomplete = || MappingRuleError::Incomplete(text.to_owned());
    let (pattern, rest) = split_at_slash(text).ok_or_else(incomplete)?;
    let (replacement, rest) = split_at_slash(rest).ok_or_else(incomplete)?;
    let (case, rest) = match rest.as_bytes().first() {
        Some(b'L') => (Case::Lower, &rest[1..]),
        Some(b'U') => (Case::Upper, &rest[1..]),
        _ => (Case::AsIs, rest),
    };
    let unsupported = |source| MappingRuleError::Pattern { pattern: pattern.to_owned(), source };
    let anywhere = RegexBuilder::new(pattern).size_limit(MAPPING_RULE_BYTES_MAX).build().map_err(unsupported)?;
    let replacement = parse_replacement(replacement, anywhere.captures_len())?;
    let whole = whole_match(pattern, MAPPING_RULE_BYTES_MAX).map_err(unsupported)?;
    Ok((Rule::Pattern { pattern: anywhere, whole, replacement, case }, rest))
}

/// Splits at the first slash that no backslash stands before.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    for (at, c) in text.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '/' => return Some((&text[..at], &text[at + 1..])),
            _ => {}
        }
    }
    None
}

/// `$1` refers to a group, which the pattern must have. A backslash escapes the next character.
pub(super) fn parse_replacement(text: &str, groups: usize) -> Result<Vec<Part>, MappingRuleError> {
    let (mut parts, mut plain) = (Vec::new(), String::new());
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => plain.extend(chars.next()),
            '$' => {
                let mut group = None;
                while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10)) {
                    let longer = group.unwrap_or(0) * 10 + digit as usize;
                    if longer >= groups {
                        break;
                    }
                    group = Some(longer);
                    chars.next();
                }
                let group = group.ok_or_else(|| MappingRuleError::UnknownGroup(text.to_owned()))?;
                parts.extend([Part::Text(std::mem::take(&mut plain)), Part::Group(group)]);
            }
            _ => plain.push(c),
        }
    }
    parts.push(Part::Text(plain));
    Ok(parts)
}

/// Replaces the first matches as Java's `replaceAll` does: an empty match directly after another match counts too.
pub(super) fn replace(pattern: &Regex, subject: &str, replacement: &[Part], count_max: usize) -> String {
    let mut name = String::new();
    let mut copied = 0;
    let mut from = 0;
    for _ in 0..count_max {
        let Some(captures) = (from <= subject.len()).then(|| pattern.captures_at(subject, from)).flatten() else {
            break;
        };
        let Some(found) = captures.get(0) else { break };
        name.push_str(&subject[copied..found.start()]);
        replacement.iter().for_each(|part| name.push_str(text_of(part, &captures)));
        copied = found.end();
        let next = subject[copied..].chars().next().map_or(1, char::len_utf8);
        from = if found.is_empty() { copied + next } else { copied };
    }
    name.push_str(&subject[copied..]);
    name
}

fn text_of<'a>(part: &'a Part, captures: &Captures<'a>) -> &'a str {
    match part {
        Part::Text(text) => text,
        Part::Group(group) => captures.get(*group).map_or("", |found| found.as_str()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALICE: &str = "CN=Alice,OU=ops,O=x,C=DE";

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_names_the_client() {
        for (rules, name) in [
            ("", Some(ALICE)),
            ("DEFAULT", Some(ALICE)),
            ("RULE:^CN=(.*?),.*$/$1/", Some("Alice")),
            ("RULE:^CN=(.*?),.*$/$1/L", Some("alice")),
            ("RULE:CN=(.*?),OU=(.*?),.*/$2-$1/U , DEFAULT", Some("OPS-ALICE")),
            ("RULE:CN=(.*?),/$1/", None),
            ("RULE:CN=(.*?),/$1/, DEFAULT", Some(ALICE)),
            ("RULE:CN=Bob.*/b/,RULE:CN=A.*/a\\/$0/", Some("a/CN=Alice,OU=ops,O=x,C=DE")),
            // Java finds an empty match behind the one that takes all.
            ("RULE:.*/x/", Some("xx")),
            ("RULE:^.*$/x/", Some("x")),
        ] {
            assert_eq!(MappingRules::parse(rules).unwrap().apply(ALICE).as_deref(), name, "{rules}");
        }
    }

    #[test]
    fn what_is_no_rule_is_refused() {
        for rules in ["RULE:a/b", "RULE:a", "default", "DEFAULT DEFAULT", "RULE:(/x/", "RULE:a/$1/", "RULE:(?=a)/x/"] {
            assert!(MappingRules::parse(rules).is_err(), "{rules}");
        }
    }
}
