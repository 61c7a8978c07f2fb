//! Java's patterns, as Kafka's settings have them. They match in linear time.
//!
//! They decide who a client is, so every answer is Java's or none. A pattern that could mean something else is refused
//! when it is compiled. The few texts for which a valid pattern could are [`Undecided`].

mod scanner;
mod substitution;
mod translation;

use regex::RegexSet;

pub use self::scanner::Scanner;
pub use self::substitution::{ReplacementError, Substitution};
use self::translation::{Anchors, LINE_ENDS, translate};
use super::{PatternError, anchored, check_length, within_request_limits};

/// Java's answer for this text is not known. The caller must not go on as if the pattern had not matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Undecided(pub(crate) &'static str);

/// A pattern for whole texts, like Java's `matches`.
#[derive(Clone, Debug)]
pub struct JavaPattern {
    whole: RegexSet,
    anchors: Anchors,
}

impl JavaPattern {
    /// Compiles into at most `bytes_max` bytes.
    ///
    /// # Errors
    /// The pattern is invalid, unsupported or too large.
    pub fn of_setting(pattern: &str, bytes_max: usize) -> Result<Self, PatternError> {
        let translation = translate(pattern)?;
        Ok(Self { whole: anchored(&translation.pattern, bytes_max)?, anchors: translation.anchors })
    }

    /// Compiles in bounded time and memory.
    ///
    /// # Errors
    /// The pattern is invalid, unsupported or too costly.
    pub fn of_request(pattern: &str) -> Result<Self, PatternError> {
        check_length(pattern)?;
        let translation = translate(pattern)?;
        Ok(Self { whole: within_request_limits(&translation.pattern)?, anchors: translation.anchors })
    }

    /// # Errors
    /// An anchor of the pattern may act otherwise in Java.
    pub fn matches(&self, text: &str) -> Result<bool, Undecided> {
        self.anchors.check(text).map(|()| self.whole.is_match(text))
    }
}

impl Anchors {
    fn check(self, text: &str) -> Result<(), Undecided> {
        if self.has_line_end && text.ends_with(LINE_ENDS) {
            return Err(Undecided("it ends with a line break, and a pattern has $"));
        }
        // Java 19 has changed what a word is.
        if self.has_word_boundary && !text.is_ascii() {
            return Err(Undecided(r"it is not ASCII, and a pattern has \b or \B"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `core/tests/kafka_log/names.rs` compares the accepted patterns with Java.
    #[test]
    fn a_pattern_that_could_mean_something_else_is_refused_with_its_construct() {
        for (pattern, construct) in [
            ("[[:alpha:]]+", "[:name:]"),
            ("[a-z--b]", "-- or ~~"),
            ("[a~~b]", "-- or ~~"),
            ("[a-z&&b]", "&&"),
            (r"\<a", r"\<"),
            (r"\b{start}a", r"\b{"),
            (r"\v", r"\v"),
            ("a*+a", "possessive"),
            ("(a*)*", "may be empty"),
            ("(?U)a+", "(?U"),
            ("(?P<a>b)", "(?P"),
            ("(?i)ü", "beyond ASCII"),
            (r"(?i)\p{Lu}", "one case"),
            (r"\p{Greek}", r"\p{Greek}"),
            ("(?!a).", "look-around"),
            (r"(a)\1", "back-reference"),
            ("a)|(b", "unopened"),
            (&"(".repeat(4_000), "depth"),
            (&"[".repeat(4_000), "depth"),
        ] {
            let why = JavaPattern::of_request(pattern).unwrap_err().to_string();
            assert!(why.contains(construct), "{pattern:.40}: {why}");
        }
    }

    #[test]
    fn a_pattern_on_which_java_backtracks_for_ever_is_matched() {
        let pattern = JavaPattern::of_request("(a+)+(a|aa){1,30}b").unwrap();
        assert_eq!(pattern.matches(&"a".repeat(100_000)), Ok(false));
    }
}
