//! The tokens of Java's `Scanner`.

use regex::{Regex, RegexBuilder};

use super::Undecided;
use super::translation::{Anchors, translate};
use crate::pattern::PatternError;

#[derive(Clone, Debug)]
pub struct Scanner {
    delimiter: Regex,
    anchors: Anchors,
}

impl Scanner {
    /// # Errors
    /// The pattern is refused, or needs more than `bytes_max` bytes.
    pub fn new(delimiter: &str, bytes_max: usize) -> Result<Self, PatternError> {
        let translation = translate(delimiter)?;
        let delimiter = RegexBuilder::new(&translation.pattern).size_limit(bytes_max).build()?;
        Ok(Self { delimiter, anchors: translation.anchors })
    }

    /// Skips one delimiter before each token. An empty match at the start of a token does not end it.
    ///
    /// # Errors
    /// An anchor of the delimiter may act otherwise in Java.
    pub fn tokens<'a>(&self, text: &'a str) -> Result<Vec<&'a str>, Undecided> {
        self.anchors.check(text)?;
        let mut tokens = Vec::new();
        let mut next = self.delimiter.find(text);
        let mut start = 0;
        loop {
            if let Some(skipped) = next.filter(|found| found.start() == start) {
                start = skipped.end();
                next = self.delimiter.find_at(text, start);
            }
            let Some(first) = text[start..].chars().next() else { return Ok(tokens) };
            if next.is_some_and(|found| found.end() == start) {
                next = self.delimiter.find_at(text, start + first.len_utf8());
            }
            let end = next.map_or(text.len(), |found| found.start());
            tokens.push(&text[start..end]);
            start = end;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tests/clients/test_perf_tools.py` compares such cases with Java.
    #[test]
    fn tokens_are_those_of_java() {
        for (text, delimiter, expected) in [
            ("\none\r\ntwo\n", r"\r?\n", &["one", "two"][..]),
            ("#one#two", "#", &["one", "two"]),
            ("##one##two##", "#", &["", "one", "", "two", ""]),
            ("one\n\n\ntwo", r"\n+", &["one", "two"]),
            ("a|ü", "|", &["a", "|", "ü"]),
            ("a,,bc", ",*", &["a", "b", "c"]),
            ("one", ";", &["one"]),
            ("\n", r"\n", &[]),
        ] {
            let scanner = Scanner::new(delimiter, 1 << 20).unwrap();
            assert_eq!(scanner.tokens(text).unwrap(), expected, "{text:?} by {delimiter}");
        }
    }
}
