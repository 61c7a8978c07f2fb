//! Filters on fields, such as `value.total > 100 and headers.source = web`.
//!
//! docs/reference/console.md describes the language.

mod number;
mod parse;
mod path;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::ops::Range;

use corelane_formats::TimeField;
use jiff::SignedDuration;
use serde_json::value::RawValue;

use self::number::Number;
use self::path::{Step, find, find_element, unquote};
use super::needle::Needle;
use super::{Part, times};
use crate::limits::search::FILTER_BYTES_MAX;
use crate::text::hex;

/// The place of some bytes in their record.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Part(Part),
    /// The value of the header with this name.
    Header(&'a [u8]),
}

/// A decoded key or value, or the value of a header.
#[derive(Clone, Copy)]
pub(super) struct Document<'a> {
    pub(super) source: Source<'a>,
    pub(super) bytes: Option<&'a [u8]>,
    pub(super) times: &'a [TimeField],
}

#[derive(Clone)]
pub(super) enum Filter {
    Any(Vec<Self>),
    All(Vec<Self>),
    Not(Box<Self>),
    Condition(Condition),
}

#[derive(Clone)]
pub(super) struct Condition {
    /// `None` stands for the headers. The path then begins with a header's name.
    part: Option<Part>,
    path: Vec<Step>,
    test: Test,
}

#[derive(Clone)]
enum Test {
    Exists,
    Contains(Needle),
    Equals(Operand),
    Differs(Operand),
    Order(fn(Ordering) -> bool, Operand),
}

#[derive(Clone)]
enum Operand {
    Null,
    Number(Number),
    Time(SignedDuration),
    Text(String),
}

impl Filter {
    pub(super) fn admits<'a>(&self, documents: &(impl Iterator<Item = Document<'a>> + Clone)) -> bool {
        match self {
            Self::Any(filters) => filters.iter().any(|filter| filter.admits(documents)),
            Self::All(filters) => filters.iter().all(|filter| filter.admits(documents)),
            Self::Not(filter) => !filter.admits(documents),
            Self::Condition(condition) => documents.clone().any(|document| condition.find(document).is_some()),
        }
    }

    /// The steps of the longest path into a key or value, if a condition looks at it.
    pub(super) fn depth(&self, part: Part) -> Option<usize> {
        match self {
            Self::Any(filters) | Self::All(filters) => filters.iter().filter_map(|filter| filter.depth(part)).max(),
            Self::Not(filter) => filter.depth(part),
            Self::Condition(condition) => (condition.part == Some(part)).then_some(condition.path.len()),
        }
    }

    /// The fields of a document that fulfil a condition.
    pub(super) fn spans(&self, document: Document<'_>) -> Vec<Range<usize>> {
        match self {
            Self::Any(filters) | Self::All(filters) => filters.iter().flat_map(|it| it.spans(document)).collect(),
            Self::Not(_) => Vec::new(),
            Self::Condition(condition) => match (condition.find(document), &condition.test) {
                (Some(field), Test::Contains(needle)) => {
                    let found = needle.spans(document.bytes.and_then(|it| it.get(field.clone())).unwrap_or_default());
                    found.iter().map(|span| field.start + span.start..field.start + span.end).collect()
                }
                (field, _) => field.into_iter().collect(),
            },
        }
    }
}

impl Condition {
    /// The span of the first field that passes the test.
    fn find(&self, document: Document<'_>) -> Option<Range<usize>> {
        let path = self.path_within(document.source)?;
        let Some(bytes) = document.bytes else { return (path.is_empty() && self.test.passes(None)).then_some(0..0) };
        let Ok(text) = str::from_utf8(bytes) else {
            return (path.is_empty() && self.test.passes_binary(bytes)).then_some(0..bytes.len());
        };
        let json = text.trim_start_matches('\u{feff}').trim_ascii();
        let is_plain = || json == "null" || serde_json::from_str::<&RawValue>(json).is_err();
        if path.is_empty() && (self.test.names(text) || is_plain()) {
            return self.test.passes(Some(text)).then_some(0..bytes.len());
        }
        let start = |field: &str| field.as_ptr().addr() - text.as_ptr().addr();
        let passes = |field: &str| {
            let index = document.times.binary_search_by_key(&start(field), |time| time.span.start).ok();
            self.test.passes_json(field, index.and_then(|index| times::print(text, document.times.get(index)?)))
        };
        let field = find(json, path, &|field| {
            if field.starts_with('[') && self.test.applies_to_elements() && !self.test.names(field) {
                find_element(field, |_, element| passes(element).then_some(element))
            } else {
                passes(field).then_some(field)
            }
        })?;
        Some(start(field)..start(field) + field.len())
    }

    /// The rest of the path, if it leads into the source. The name of a header may have dots, and take several steps.
    fn path_within(&self, source: Source<'_>) -> Option<&[Step]> {
        let mut path = self.path.as_slice();
        let mut name = match source {
            Source::Part(part) => return (self.part == Some(part)).then_some(path),
            Source::Header(name) => self.part.is_none().then_some(name)?,
        };
        while let [Step::Member(piece), rest @ ..] = path {
            match name.strip_prefix(piece.as_bytes())? {
                [] => return Some(rest),
                more => (name, path) = (more.strip_prefix(b".")?, rest),
            }
        }
        None
    }
}

impl Test {
    fn operand(&self) -> Option<&Operand> {
        match self {
            Self::Exists | Self::Contains(_) => None,
            Self::Equals(operand) | Self::Differs(operand) | Self::Order(_, operand) => Some(operand),
        }
    }

    /// Whether the operand is this very text, with its brackets, quotes and spaces.
    fn names(&self, text: &str) -> bool {
        matches!(self.operand(), Some(Operand::Text(operand)) if operand == text)
    }

    fn applies_to_elements(&self) -> bool {
        !matches!(self.operand(), None | Some(Operand::Null))
    }

    /// `time` is the readable form of a number that is an Avro time.
    fn passes_json(&self, json: &str, time: Option<String>) -> bool {
        if time.is_some() && !matches!(self.operand(), Some(Operand::Number(_))) {
            return self.passes(time.as_deref()) || (matches!(self, Self::Contains(_)) && self.passes(Some(json)));
        }
        match (unquote(json), self) {
            (Some(text), _) => self.passes(Some(&text)),
            (None, Self::Order(_, Operand::Text(_))) => false,
            (None, _) => self.passes((json != "null").then_some(json)),
        }
    }

    /// Bytes that are not UTF-8 compare as their hex digits. No operand is as long as the digits that are cut.
    fn passes_binary(&self, bytes: &[u8]) -> bool {
        match self {
            Self::Contains(needle) => needle.is_in(bytes),
            Self::Order(..) => false,
            _ => self.passes(Some(&hex(bytes.get(..FILTER_BYTES_MAX).unwrap_or(bytes)))),
        }
    }

    /// `None` is null.
    fn passes(&self, field: Option<&str>) -> bool {
        match self {
            Self::Exists => true,
            Self::Contains(needle) => field.is_some_and(|text| needle.is_in(text.as_bytes())),
            Self::Equals(operand) => operand.order_of(field) == Some(Ordering::Equal),
            Self::Differs(operand) => operand.order_of(field) != Some(Ordering::Equal),
            Self::Order(accepts, operand) => operand.order_of(field).is_some_and(accepts),
        }
    }
}

impl Operand {
    /// A number may be in a string: headers are text, and Protobuf's JSON quotes 64-bit integers.
    fn order_of(&self, field: Option<&str>) -> Option<Ordering> {
        match self {
            Self::Null => field.is_none().then_some(Ordering::Equal),
            Self::Number(number) => Some(Number::parse(field?)?.compare(number)),
            Self::Time(time) => Some(times::parse(field?)?.cmp(time)),
            Self::Text(text) => Some(field?.cmp(text.as_str())),
        }
    }
}
