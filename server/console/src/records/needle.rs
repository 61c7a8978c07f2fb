//! Finds a text in bytes, whatever its case, and however either side spells its JSON.

use std::cmp::Reverse;
use std::ops::Range;

use corelane_core::ascii;
use corelane_core::compact::CompactSort;
use memchr::memmem::Finder;

use super::spelling::{FIRST_PUNCTUATION, Place, escape, json_start, locate, normalize};
use crate::limits::search::{MARKS_MAX, NEEDLE_WORDS_MAX};

/// A text may be meant as it is, or as a piece of JSON that begins in a string or between two. Each reading is tried.
#[derive(Clone)]
pub(super) struct Needle {
    readings: Vec<Reading>,
    is_ascii: bool,
}

#[derive(Clone)]
struct Reading {
    finder: Finder<'static>,
    has_punctuation: bool,
    /// The longest runs of ASCII letters and digits. Bytes that lack one need not be normalized.
    words: Vec<Finder<'static>>,
}

impl Reading {
    fn new(normal: &[u8]) -> Self {
        let mut words: Vec<_> = normal.split(|byte| !byte.is_ascii_alphanumeric()).collect();
        words.retain(|word| !word.is_empty());
        words.compact_sort_by_key(|word| Reverse(word.len()));
        Self {
            finder: Finder::new(normal).into_owned(),
            has_punctuation: normal.iter().any(|byte| *byte >= FIRST_PUNCTUATION),
            words: words.iter().take(NEEDLE_WORDS_MAX).map(|word| Finder::new(word).into_owned()).collect(),
        }
    }

    fn spans(&self, normal: &[u8]) -> impl Iterator<Item = Range<usize>> {
        self.finder.find_iter(normal).take(MARKS_MAX).map(|start| start..start + self.finder.needle().len())
    }
}

impl Needle {
    pub(super) fn new(text: &str) -> Self {
        let places = [Place::PlainText, Place::InString, Place::BetweenStrings];
        let mut normals = places.map(|place| normalize(text.as_bytes(), place)).to_vec();
        normals.compact_sort();
        normals.dedup();
        let is_ascii = normals.iter().flatten().all(|byte| byte.is_ascii() || *byte >= FIRST_PUNCTUATION);
        Self { readings: normals.iter().map(|normal| Reading::new(normal)).collect(), is_ascii }
    }

    pub(super) fn is_in(&self, bytes: &[u8]) -> bool {
        if self.is_ascii && self.readings.iter().all(|reading| bytes.len() < reading.finder.needle().len()) {
            return false;
        }
        let lowered = self.lowered_in_place(bytes).unwrap_or_else(|| {
            // A needle may end in the middle of a word, so there is one form of sigma.
            String::from_utf8_lossy(bytes).to_lowercase().replace('ς', "σ").into_bytes()
        });
        self.plain_readings().any(|reading| reading.finder.find(&lowered).is_some())
            || self.candidate(bytes, &lowered).is_some_and(|json| {
                let normal = normalize(json, Place::BetweenStrings);
                self.readings.iter().any(|reading| reading.finder.find(&normal).is_some())
            })
    }

    /// The first matches of each reading. They may overlap, and have no order.
    pub(super) fn spans(&self, bytes: &[u8]) -> Vec<Range<usize>> {
        let lowered = self.lowered_in_place(bytes);
        let keeps_positions = lowered.is_some();
        let lowered = lowered.unwrap_or_else(|| normalize(bytes, Place::PlainText));
        let mut spans = Vec::new();
        for found in self.plain_readings().map(|reading| reading.spans(&lowered)) {
            spans.extend(if keeps_positions { found.collect() } else { locate(bytes, Place::PlainText, found) });
        }
        if let Some(json) = self.candidate(bytes, &lowered) {
            let (normal, start) = (normalize(json, Place::BetweenStrings), bytes.len() - json.len());
            for reading in &self.readings {
                let found = locate(json, Place::BetweenStrings, reading.spans(&normal));
                spans.extend(found.iter().map(|span| start + span.start..start + span.end));
            }
        }
        spans
    }

    fn plain_readings(&self) -> impl Iterator<Item = &Reading> {
        self.readings.iter().filter(|reading| !reading.has_punctuation)
    }

    /// The bytes in lower case, if only ASCII letters need to change.
    fn lowered_in_place(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        (self.is_ascii || bytes.is_ascii()).then(|| ascii::to_lowercase(bytes))
    }

    /// The JSON at the end of the bytes, if its spelling could hide a match. This keeps most searches fast.
    fn candidate<'a>(&self, bytes: &'a [u8], lowered: &[u8]) -> Option<&'a [u8]> {
        let (mut has_escapes, mut hides_words) = (false, false);
        for at in memchr::memchr_iter(b'\\', bytes) {
            match bytes.split_at(at).1 {
                rest @ [_, b'u', b'0', b'0', b'0'..=b'7', ..] => {
                    has_escapes = true;
                    hides_words |= escape(rest).is_some_and(|(character, _)| character.is_alphanumeric());
                }
                // These are İ and the Kelvin sign, whose lower case has an ASCII letter.
                [_, b'u', b'0', b'1', b'3', b'0', ..] | [_, b'u', b'2', b'1', b'2', b'a' | b'A', ..] => {
                    hides_words = true
                }
                [_, b'u', ..] if self.is_ascii => {}
                _ => has_escapes = true,
            }
        }
        let has_words = |reading: &Reading| reading.words.iter().all(|word| word.find(lowered).is_some());
        let may_match =
            hides_words || self.readings.iter().any(|it| (has_escapes || it.has_punctuation) && has_words(it));
        bytes.get(may_match.then(|| json_start(bytes))??..)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_is_ignored_and_nothing_is_a_pattern() {
        assert!(Needle::new("Abc").is_in(b"\xffaBC"));
        assert!(Needle::new("köln").is_in("in KÖLN".as_bytes()));
        assert!(Needle::new("ΚΟΣ").is_in("ΚΟΣΜΟ".as_bytes()));
        assert!(!Needle::new("a.c").is_in(b"abc"));
    }

    #[test]
    fn spelling_is_ignored_and_content_is_not() {
        for (needle, text, marked) in [
            (r#""city":"Oslo""#, r#"{"city" : "Oslo" }"#, Some(r#""city" : "Oslo""#)),
            (r#"city": "os"#, r#"{"city":"Oslo"}"#, Some(r#"city":"Os"#)),
            (r#""a":1"#, r#"INFO 5" {x} { "a": 1}"#, Some(r#""a": 1"#)),
            ("[1,2]", "\u{feff}[1,\r\n2]", Some("[1,\r\n2]")),
            ("Zoë", r#"["İ ZO\u00CB"]"#, Some(r"ZO\u00CB")),
            (r"Zo\u00eb", "İ Zoë", Some("Zoë")),
            ("😀", r#""\ud83d\ud83d\uDE00""#, Some(r"\ud83d\uDE00")),
            (r#"C:\new "a""#, r#""C:\\new \"a\"""#, Some(r#"C:\\new \"a\""#)),
            ("u00e", r#""\u00eb""#, Some("u00e")),
            ("ë", r#""\\u00eb""#, None),
            ("New York", r#"["NewYork\n"]"#, None),
            ("a,b", r#"["a, b"]"#, None),
            ("a, b", r#"["a,b"]"#, None),
            ("a,b", "a, b", None),
            ("[1 2", "[12]", None),
        ] {
            let found = Needle::new(needle);
            assert_eq!(found.is_in(text.as_bytes()), marked.is_some(), "{needle} in {text}");
            assert_eq!(found.spans(text.as_bytes()).pop().map(|span| &text[span]), marked, "{needle} in {text}");
        }
    }
}
