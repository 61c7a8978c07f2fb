//! `ssl.principal.mapping.rules`: turns the subject of a client's certificate into the name under which it acts.

use crate::limits::MAPPING_RULE_BYTES_MAX;
use crate::pattern::java::{JavaPattern, ReplacementError, Substitution, Undecided};

/// The rules of a listener. The first one that fits counts.
#[derive(Clone, Debug)]
pub struct MappingRules(Vec<Rule>);

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum MappingRuleError {
    #[error("it has no rule, so Kafka would accept no certificate; write DEFAULT, or remove the setting")]
    Empty,
    #[error("{0:?} is no rule; write DEFAULT or RULE:pattern/replacement/")]
    NotARule(String),
    #[error("there is {0:?} behind a rule; separate rules by commas")]
    TrailingText(String),
    #[error("RULE:{0} is incomplete; write RULE:pattern/replacement/")]
    Incomplete(String),
    #[error("the rule with the pattern {pattern} is refused: {why}")]
    Pattern { pattern: String, why: ReplacementError },
    #[error(r"Kafka fails at a \$ before a digit in the replacement {0}; escape the digit too")]
    DollarBeforeDigit(String),
}

impl MappingRuleError {
    pub(super) fn of_pattern(pattern: &str, why: impl Into<ReplacementError>) -> Self {
        Self::Pattern { pattern: pattern.to_owned(), why: why.into() }
    }
}

#[derive(Clone, Debug)]
enum Rule {
    /// The subject is the name.
    Default,
    Pattern {
        condition: JavaPattern,
        substitution: Substitution,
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
    pub(super) fn apply(self, name: String) -> Result<String, Undecided> {
        match self {
            Self::AsIs => Ok(name),
            Self::Lower if has_unclear_sigma(&name) => Err(Undecided("Java may give its Σ another lower case")),
            Self::Lower => Ok(name.to_lowercase()),
            Self::Upper => Ok(name.to_uppercase()),
        }
    }
}

/// A sigma has another lower case at the end of a word. Beside digits and punctuation, Java and Rust disagree on words.
fn has_unclear_sigma(name: &str) -> bool {
    let is_letter = |c: char| c.is_ascii_alphabetic() || (('Ά'..='ώ').contains(&c) && c.is_alphabetic());
    name.match_indices('Σ').any(|(at, sigma)| {
        let after = &name[at + sigma.len()..];
        let ends_word = name[..at].ends_with(is_letter) && (after.is_empty() || after.starts_with([' ', ',']));
        !ends_word && !after.starts_with(is_letter)
    })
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
    /// There is no rule, one is malformed, or its pattern is unsupported.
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
        if rules.is_empty() { Err(MappingRuleError::Empty) } else { Ok(Self(rules)) }
    }

    /// The principal name for this subject; `None` if no rule gives one for sure, and the client must be rejected.
    #[must_use]
    pub fn apply(&self, subject: &str) -> Option<String> {
        for rule in &self.0 {
            let Rule::Pattern { condition, substitution, case } = rule else { return Some(subject.to_owned()) };
            if condition.matches(subject).ok()? {
                return substitution.apply(subject, true).and_then(|name| case.apply(name)).ok();
            }
        }
        None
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
    let condition = JavaPattern::of_setting(pattern, MAPPING_RULE_BYTES_MAX);
    let condition = condition.map_err(|why| MappingRuleError::of_pattern(pattern, why))?;
    let substitution = Substitution::new(pattern, replacement, MAPPING_RULE_BYTES_MAX);
    let substitution = substitution.map_err(|why| MappingRuleError::of_pattern(pattern, why))?;
    // Kafka escapes each dollar before the number of a missing group, and so undoes an escape that is already there.
    let groups = substitution.group_count();
    let mut digits = replacement.split('$').skip(1).filter_map(|after| after.chars().next()?.to_digit(10));
    if groups > 0 && digits.any(|digit| digit as usize > groups) {
        return Err(MappingRuleError::DollarBeforeDigit(replacement.to_owned()));
    }
    Ok((Rule::Pattern { condition, substitution, case }, rest))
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

#[cfg(test)]
mod tests {
    use super::*;

    const ALICE: &str = "CN=Alice,OU=ops,O=x,C=DE";

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_names_the_client() {
        for (rules, name) in [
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
    fn no_later_rule_names_a_subject_that_java_may_match() {
        let apply = |rules, subject| MappingRules::parse(rules).unwrap().apply(subject);
        assert_eq!(apply(r"RULE:CN=a$\s/x/,DEFAULT", "CN=a\n"), None);
        assert_eq!(apply(r"RULE:CN=a\b./x/,DEFAULT", "CN=aä"), None);
    }

    #[test]
    fn what_is_no_rule_is_refused() {
        for rules in [
            "",
            r"RULE:(a)/\$2/",
            "RULE:(?:(a)b)*/$1/",
            "RULE:(?:(.)+b)*/$1/",
            "RULE:a/b",
            "RULE:a",
            "default",
            "DEFAULT DEFAULT",
            "RULE:(/x/",
            "RULE:a/$1/",
            "RULE:(?=a)/x/",
        ] {
            assert!(MappingRules::parse(rules).is_err(), "{rules}");
        }
    }
}
