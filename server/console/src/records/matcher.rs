//! The search text and the filter of a request. A record must match both.

use std::ops::Range;

use corelane_core::compact::CompactSort;
use corelane_core::record::{Header, Record};
use memchr::memmem;

use super::filter::{Document, Filter, Source};
use super::needle::Needle;
use super::{Content, Part};
use crate::failure::{Failure, Result};
use crate::input::Input;
use crate::limits::search::{HEX_NEEDLE_BYTES_MIN, NEEDLE_BYTES_MAX};
use crate::text::from_hex;

#[derive(Clone, Default)]
pub(crate) struct Matcher {
    needle: Option<Needle>,
    /// The bytes that the search text spells in hex.
    binary: Option<Vec<u8>>,
    /// The search text could overlap a readable time, so times must be spelled out for it.
    seeks_times: bool,
    /// The search text could span the name and the value of a header.
    has_equals_sign: bool,
    filter: Option<Filter>,
}

impl Matcher {
    pub(crate) fn read(input: &Input) -> Result<Self> {
        let search = input.get("search");
        if search.len() > NEEDLE_BYTES_MAX {
            return Err(Failure::invalid(format!("A search text may have {NEEDLE_BYTES_MAX} bytes. Shorten it.")));
        }
        let is_in_time = |character: char| character.is_ascii_digit() || "-:.TZtz".contains(character);
        Ok(Self {
            needle: (!search.is_empty()).then(|| Needle::new(search)),
            binary: from_hex(search).ok().filter(|bytes| bytes.len() >= HEX_NEEDLE_BYTES_MIN),
            seeks_times: search.split('"').any(|piece| piece.chars().all(is_in_time)),
            has_equals_sign: search.contains('='),
            filter: input.has("where").then(|| input.trimmed("where").parse()).transpose()?,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.needle.is_none() && self.filter.is_none()
    }

    /// Whether a match depends on the key, or on the value.
    pub(super) fn reads(&self, part: Part) -> bool {
        self.needle.is_some() || self.filter.as_ref().is_some_and(|filter| filter.depth(part).is_some())
    }

    pub(super) fn reads_fields(&self, part: Part) -> bool {
        self.filter.as_ref().is_some_and(|filter| filter.depth(part) > Some(0))
    }

    /// The first bytes that are shown as the hex digits of the search text.
    pub(super) fn binary_span(&self, content: &Content<'_>) -> Option<Range<usize>> {
        let wanted = self.binary.as_ref().filter(|_| content.text().is_none())?;
        memmem::find(content.bytes?, wanted).map(|start| start..start + wanted.len())
    }

    pub(super) fn admits(&self, parts: &[Content<'_>; 2], record: Record<'_>) -> bool {
        let has_text = self.needle.as_ref().is_none_or(|needle| {
            parts.iter().any(|content| self.is_in(needle, content))
                || record.headers.into_iter().any(|header| self.is_in_header(needle, header))
        });
        has_text && self.filter.as_ref().is_none_or(|filter| passes(filter, parts, record))
    }

    fn is_in_header(&self, needle: &Needle, Header { key, value }: Header<'_>) -> bool {
        let is_in_line = |value| self.has_equals_sign && needle.is_in(&[key, b"=", value].concat());
        needle.is_in(key) || value.is_some_and(|value| needle.is_in(value) || is_in_line(value))
    }

    fn is_in(&self, needle: &Needle, content: &Content<'_>) -> bool {
        content.searched().is_some_and(|bytes| needle.is_in(&bytes))
            || content.guessed.and(content.bytes).is_some_and(|bytes| needle.is_in(bytes))
            || self.binary_span(content).is_some()
            || (self.seeks_times && content.with_times().is_some_and(|json| needle.is_in(json.as_bytes())))
    }

    /// The matches of the search text in ascending order, and then those of the filter if there is a source.
    pub(super) fn spans(&self, source: Option<Source<'_>>, bytes: &[u8]) -> Vec<Range<usize>> {
        let mut spans = self.needle.as_ref().map(|needle| needle.spans(bytes)).unwrap_or_default();
        spans.compact_sort_by_key(|span| span.start);
        if let Some((filter, source)) = self.filter.as_ref().zip(source) {
            spans.extend(filter.spans(Document { source, bytes: Some(bytes), times: &[] }));
        }
        spans.retain(|span| !span.is_empty());
        spans
    }
}

fn passes(filter: &Filter, [key, value]: &[Content<'_>; 2], record: Record<'_>) -> bool {
    let key_bytes = filter.depth(Part::Key).and_then(|_| key.searched());
    let value_bytes = filter.depth(Part::Value).and_then(|_| value.searched());
    let parts = [
        Document { source: Source::Part(Part::Key), bytes: key_bytes.as_deref(), times: key.times() },
        Document { source: Source::Part(Part::Value), bytes: value_bytes.as_deref(), times: value.times() },
    ];
    let headers = record.headers.map(|it| Document { source: Source::Header(it.key), bytes: it.value, times: &[] });
    filter.admits(&parts.into_iter().chain(headers))
}
