//! One spelling for JSON and for pieces of it: lower case, no escapes, and no white space around punctuation.
//!
//! Punctuation outside of strings becomes bytes that UTF-8 does not use. A comma between two members thus differs from
//! a comma in a string, where white space counts.

use std::ops::Range;

const PUNCTUATION: &[u8] = b"\"{}[],:";
/// The byte that stands for the first of `PUNCTUATION`.
pub(super) const FIRST_PUNCTUATION: u8 = 0xf8;

/// The place at which a text begins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// The text is not JSON. Only its case changes.
    PlainText,
    InString,
    BetweenStrings,
}

pub(super) fn normalize(bytes: &[u8], place: Place) -> Vec<u8> {
    let mut speller = Speller { bytes, place, position: 0, kept_until: 0 };
    let mut normal = Vec::with_capacity(bytes.len());
    while speller.next(&mut normal).is_some() {}
    normal
}

/// Turns ascending spans of the normalized text into spans of `bytes`.
pub(super) fn locate(bytes: &[u8], place: Place, spans: impl Iterator<Item = Range<usize>>) -> Vec<Range<usize>> {
    let mut speller = Speller { bytes, place, position: 0, kept_until: 0 };
    let (mut piece, mut written, mut source) = (Vec::new(), 0, 0..0);
    let mut source_of = |index: usize| {
        while written <= index
            && let Some(next) = speller.next(&mut piece)
        {
            (written, source) = (written + piece.len(), next);
            piece.clear();
        }
        source.clone()
    };
    spans.map(|span| source_of(span.start).start..source_of(span.end.saturating_sub(1)).end).collect()
}

/// The position at which JSON seems to begin. An object may follow other text, as in a line of a log.
pub(super) fn json_start(bytes: &[u8]) -> Option<usize> {
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).trim_ascii_start();
    if matches!(text, [b'{' | b'[' | b'"', ..]) {
        return Some(bytes.len() - text.len());
    }
    let opens_object = |at: &usize| bytes.get(at + 1..).is_some_and(|rest| rest.trim_ascii_start().starts_with(b"\""));
    memchr::memchr_iter(b'{', bytes).find(opens_object)
}

/// The character and the length of the escape at the start. Half a surrogate pair is no escape.
pub(super) fn escape(bytes: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let mut digits = bytes.get(at..at + 6)?.strip_prefix(br"\u")?.iter();
        digits.try_fold(0_u16, |high, digit| Some(high << 4 | char::from(*digit).to_digit(16)? as u16))
    };
    let character = match bytes.strip_prefix(br"\")?.first()? {
        same @ (b'"' | b'\\' | b'/') => char::from(*same),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let character = char::decode_utf16([0, 6].into_iter().map_while(unit)).next()?.ok()?;
            return Some((character, 6 * character.len_utf16()));
        }
    };
    Some((character, 2))
}

struct Speller<'a> {
    bytes: &'a [u8],
    place: Place,
    position: usize,
    /// The end of a run of white space that stays. It saves measuring the run again for each of its bytes.
    kept_until: usize,
}

impl Speller<'_> {
    /// Writes the next character, and returns its span in the source.
    #[inline]
    fn next(&mut self, normal: &mut Vec<u8>) -> Option<Range<usize>> {
        if self.place == Place::BetweenStrings && self.position >= self.kept_until {
            self.skip_white_space();
        }
        let start = self.position;
        let rest = self.bytes.get(start..)?;
        let byte = *rest.first()?;
        self.position += 1;
        if let Some(index) = self.punctuation(byte) {
            normal.push(FIRST_PUNCTUATION + index as u8);
        } else if byte.is_ascii() && (byte != b'\\' || self.place != Place::InString) {
            normal.push(byte.to_ascii_lowercase());
        } else {
            let (character, length) = escape(rest).unwrap_or_else(|| first_character(rest));
            self.position = start + length;
            for lower in character.to_lowercase() {
                normal.extend(if lower == 'ς' { 'σ' } else { lower }.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        Some(start..self.position)
    }

    fn punctuation(&mut self, byte: u8) -> Option<usize> {
        match (self.place, byte) {
            (Place::InString, b'"') => self.place = Place::BetweenStrings,
            (Place::BetweenStrings, b'"') => self.place = Place::InString,
            (Place::BetweenStrings, _) => {}
            _ => return None,
        }
        PUNCTUATION.iter().position(|known| *known == byte)
    }

    fn skip_white_space(&mut self) {
        let (before, rest) = self.bytes.split_at(self.position);
        let after = rest.trim_ascii_start();
        self.kept_until = self.bytes.len() - after.len();
        let mut neighbours = before.last().into_iter().chain(after.first());
        if after.len() < rest.len() && neighbours.any(|byte| PUNCTUATION.contains(byte)) {
            self.position = self.kept_until;
        }
    }
}

fn first_character(bytes: &[u8]) -> (char, usize) {
    let first = bytes.get(..4).unwrap_or(bytes).utf8_chunks().next().and_then(|chunk| chunk.valid().chars().next());
    first.map_or((char::REPLACEMENT_CHARACTER, 1), |character| (character, character.len_utf8()))
}
