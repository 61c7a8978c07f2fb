//! Regular expressions from clients, in the RE2 syntax that Kafka's brokers use (KIP-848, KIP-1152). Settings
//! have the syntax of [`java`].
//!
//! The length of a pattern, its compiled size and the work of compiling it are bounded.

mod cost;
pub mod java;

use regex::{RegexSet, RegexSetBuilder, escape};

use crate::limits::{REQUEST_PATTERN_BYTES_MAX, REQUEST_PATTERN_COMPILED_BYTES_MAX};

/// Why a pattern is refused. The text is short and does not quote the pattern.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("it is longer than {REQUEST_PATTERN_BYTES_MAX} bytes; use a shorter one")]
    TooLong,
    /// Holds only the reason from the engine's error, because the rest of that error quotes the pattern.
    #[error("{0}")]
    Syntax(String),
    #[error(r"it has more than {count_max} large classes of characters, such as \pL; use fewer")]
    TooManyClasses { count_max: usize },
    #[error(r"it has more than {count_max} large classes of characters, such as \pL; use fewer, or do not ignore case")]
    TooManyFoldedClasses { count_max: usize },
    #[error("it is too large when it is compiled; use fewer repetitions and classes of Unicode")]
    CompiledTooLarge,
    #[error("{construct} is not supported; {remedy}")]
    Unsupported { construct: String, remedy: &'static str },
}

impl From<regex::Error> for PatternError {
    fn from(error: regex::Error) -> Self {
        let regex::Error::Syntax(text) = error else { return Self::CompiledTooLarge };
        // The lines before the last one show the pattern.
        Self::Syntax(text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned())
    }
}

/// Compiles a pattern from a request in bounded time and memory. It matches whole strings only.
///
/// # Errors
/// The pattern is invalid or too costly.
pub fn of_request(pattern: &str) -> Result<RegexSet, PatternError> {
    check_length(pattern)?;
    within_request_limits(&with_ascii_classes(&without_quotes(pattern)))
}

fn check_length(pattern: &str) -> Result<(), PatternError> {
    if pattern.len() > REQUEST_PATTERN_BYTES_MAX { Err(PatternError::TooLong) } else { Ok(()) }
}

fn within_request_limits(pattern: &str) -> Result<RegexSet, PatternError> {
    cost::check(pattern)?;
    Ok(anchored(pattern, REQUEST_PATTERN_COMPILED_BYTES_MAX)?)
}

/// Uses a `RegexSet` because it does not capture groups. While matching, a `Regex` takes memory for each group in each
/// of its states, which is hundreds of MiB for a pattern of 4 KiB.
fn anchored(pattern: &str, bytes_max: usize) -> Result<RegexSet, regex::Error> {
    RegexSetBuilder::new([format!("^(?:{pattern})$")]).size_limit(bytes_max).build()
}

/// In RE2, `\d`, `\s` and `\w` match only ASCII. The `regex` crate would expand them to large Unicode classes.
fn with_ascii_classes(pattern: &str) -> String {
    let (mut ascii, mut chars) = (String::with_capacity(pattern.len()), pattern.chars());
    while let Some(c) = chars.next() {
        match if c == '\\' { chars.next() } else { None } {
            Some('d') => ascii.push_str("[0-9]"),
            Some('D') => ascii.push_str("[^0-9]"),
            Some('s') => ascii.push_str(r"[\t\n\f\r\x20]"),
            Some('S') => ascii.push_str(r"[^\t\n\f\r\x20]"),
            Some('w') => ascii.push_str("[[:word:]]"),
            Some('W') => ascii.push_str("[^[:word:]]"),
            Some(escaped) => ascii.extend([c, escaped]),
            None => ascii.push(c),
        }
    }
    ascii
}

/// Escapes the literal text from `\Q` to `\E` or the end. The `regex` crate does not support this syntax.
fn without_quotes(pattern: &str) -> String {
    let (mut plain, mut rest) = (String::with_capacity(pattern.len()), pattern);
    while let Some(at) = rest.find('\\') {
        let (before, escaped) = rest.split_at(at);
        plain.push_str(before);
        if let Some(quoted) = escaped.strip_prefix("\\Q") {
            let (text, behind) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            plain.push_str(&escape(text));
            rest = behind;
        } else {
            // Copy the backslash with the character that it escapes, which may be another backslash.
            let length = escaped.chars().take(2).map(char::len_utf8).sum();
            let (pair, behind) = escaped.split_at(length);
            plain.push_str(pair);
            rest = behind;
        }
    }
    plain + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_are_taken_away() {
        for (pattern, plain) in [
            ("", ""),
            ("a.b", "a.b"),
            (r"\Qa.b\E", r"a\.b"),
            (r"x\Qa.b\E.\Q*\E+", r"xa\.b.\*+"),
            (r"\Qa.b", r"a\.b"),
            (r"\\Qa", r"\\Qa"),
            (r"\\\Q.\E", r"\\\."),
            (r"a\", r"a\"),
            (r"\Q\E", ""),
            (r"\ä\Q.", r"\ä\."),
        ] {
            assert_eq!(without_quotes(pattern), plain, "{pattern}");
        }
        assert!(of_request(r"(?i)\Qa.B\E\pL*").unwrap().is_match("A.bc"));
        assert!(!of_request(r"\Qa.b\E").unwrap().is_match("axb"));
        assert!(of_request(r"a\").is_err() && of_request("(").is_err());
    }

    #[test]
    fn ordinary_patterns_of_requests_match_as_in_re2() {
        let many_topics = (0..200).map(|number| format!("orders-region-{number}")).collect::<Vec<_>>().join("|");
        for (pattern, matched, other) in [
            (r"(?i)[\w.-]+-[\w.-]+-[\w.-]+\.\d{1,3}", "A-b-c.12", "A-b-c.1234"),
            (r"\w{1,249}", "a_1", "ä"),
            (r".{1,249}", "ä", ""),
            (r"\S+\s\W\D", "a -x", "a -1"),
            (r"(?i)[^_].*\pL", "aä", "_a"),
            (r"(?i)[\W_]+a[\w.]+[\s\S]", "-Ab.c", "bAb.c"),
            (r"\pL+-\pL+-\pN", "ä-b-1", "ä-b-c"),
            (r"\\d\Q\d\E", r"\d\d", r"\11"),
            (&many_topics, "orders-region-199", "orders-region-200"),
        ] {
            let regex = of_request(pattern).unwrap_or_else(|why| panic!("{pattern}: {why}"));
            assert!(regex.is_match(matched) && !regex.is_match(other), "{pattern}");
        }
    }

    #[test]
    fn costly_and_wrong_patterns_of_requests_are_refused_with_the_reason() {
        let folded = |class: &str| format!("(?i){}", class.repeat(100));
        let range = |first| [first, u32::from('-'), first + 255].into_iter().filter_map(char::from_u32);
        let small_ranges: String = (0..200).flat_map(|number| range(256 * number + 256)).collect();
        for (pattern, reason) in [
            (r"\W".repeat(16_000), "longer than 4096 bytes"),
            (r"\pL".repeat(1_000), "more than 32 large classes"),
            (folded(r"\p{Any}"), "more than 2 large classes"),
            (folded(r"[\x00-\x{10FFFF}]"), "more than 2 large classes"),
            (folded(r"[a\W]"), "more than 2 large classes"),
            (folded("[a[:^digit:]]"), "more than 2 large classes"),
            (r"(?i:[a[b[c[d\pL]]]])".to_owned(), "more than 2 large classes"),
            (r"(?i:[\pL--a--b--c])".to_owned(), "more than 2 large classes"),
            (format!("(?i){}{small_ranges}{}", "[a".repeat(100), "]".repeat(100)), "more than 2 large classes"),
            ("((a{100}){100}){100}".to_owned(), "too large when it is compiled"),
            ("a)|(b".to_owned(), "unopened group"),
            (r"\p{Nothing}".to_owned(), "Unicode property not found"),
        ] {
            let why = of_request(&pattern).unwrap_err().to_string();
            assert!(why.contains(reason) && why.len() < 200, "{pattern:.40}: {why}");
        }
    }
}
