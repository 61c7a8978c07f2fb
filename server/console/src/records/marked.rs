//! Keys, values and headers as the pages show them: of bounded length, with the matches marked.

use std::ops::Range;

use askama::Template;
use corelane_core::compact::CompactSort;
use corelane_core::record::{Header, Record};
use corelane_formats::pretty_json;

use super::filter::Source;
use super::{Content, Matcher, Part, headers};
use crate::limits::{PREVIEW_BYTES_MAX, SHOWN_BYTES_MAX};
use crate::text::{hex, shortened, visible, visible_document};

/// A preview skips ahead if its first match begins later than this, and then keeps this much before the match.
const LEAD_BYTES: usize = 24;

/// Text, and the ascending spans of it that are marked. It renders as HTML.
#[derive(Default, Template)]
#[template(
    ext = "html",
    source = "{% for (text, is_marked) in self.pieces() %}\
        {% if is_marked %}<mark>{{ text }}</mark>{% else %}{{ text }}{% endif %}{% endfor %}"
)]
pub(crate) struct Marked {
    text: String,
    marks: Vec<Range<usize>>,
}

impl askama::filters::HtmlSafe for Marked {}

/// The place for which a text is made.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum View {
    /// One line that includes the first match.
    Row,
    /// The beginning, with JSON indented.
    Page,
}

impl View {
    fn bytes_max(self) -> usize {
        if self == Self::Row { PREVIEW_BYTES_MAX } else { SHOWN_BYTES_MAX }
    }
}

impl Marked {
    pub(crate) fn of_content(content: &Content<'_>, part: Part, matcher: &Matcher, view: View) -> Self {
        let Some(text) = content.text() else { return Self::of_binary(content, part, matcher, view) };
        let Some(json) = content.with_times() else { return Self::of_text(text, part, matcher, view) };
        let readable = Self::of_text(&json, part, matcher, view);
        // A row shows a time as a number if only the number matches.
        let may_hide_match = view == View::Row && readable.marks.is_empty() && !matcher.is_empty();
        let numeric = may_hide_match.then(|| Self::of_text(text, part, matcher, view));
        numeric.filter(|numeric| !numeric.marks.is_empty()).unwrap_or(readable)
    }

    /// The JSON of an Avro record that has times, as the produce form takes it.
    pub(crate) fn with_numeric_times(content: &Content<'_>, part: Part, matcher: &Matcher) -> Option<Self> {
        let text = content.text().filter(|_| !content.times().is_empty())?;
        Some(Self::of_text(text, part, matcher, View::Page))
    }

    pub(crate) fn of_headers(record: Record<'_>, matcher: &Matcher, view: View) -> Self {
        let separator = if view == View::Row { ", " } else { "\n" };
        let spans = |Header { key, value }: Header<'_>| {
            [matcher.spans(None, key), matcher.spans(Some(Source::Header(key)), value.unwrap_or_default())]
        };
        let mut candidates = record.headers.take_while(|_| !matcher.is_empty());
        let Some(first) = candidates.position(|header| spans(header).iter().any(|spans| !spans.is_empty())) else {
            return Self::plain(headers::print(record.headers, view.bytes_max()).replace('\n', separator));
        };
        let skipped = if view == View::Row { first } else { 0 };
        let mut marked = Self::plain(if skipped > 0 { "…" } else { "" }.to_owned());
        for (index, header) in record.headers.skip(skipped).enumerate() {
            if marked.text.len() > view.bytes_max() {
                marked.text.extend((!marked.text.ends_with('…')).then_some('…'));
                break;
            }
            marked.text += if index > 0 { separator } else { "" };
            marked.text += if header.key.is_empty() { corelane_client::EMPTY_HEADER_NAME } else { "" };
            let [in_name, in_value] = spans(header);
            if view == View::Row && in_name.is_empty() {
                marked.push(header.key, 0..LEAD_BYTES, in_name, headers::print_name);
            } else {
                marked.push_excerpt(header.key, in_name, view, headers::print_name);
            }
            if let Some(value) = header.value {
                marked.text.push('=');
                marked.push_excerpt(value, in_value, view, headers::print_value);
            }
        }
        marked
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    fn plain(text: String) -> Self {
        Self { text, marks: Vec::new() }
    }

    fn of_text(text: &str, part: Part, matcher: &Matcher, view: View) -> Self {
        let (start, mut marked) = (shortened(text, view.bytes_max()), Self::default());
        let spans = |text: &str| matcher.spans(Some(Source::Part(part)), text.as_bytes());
        if view == View::Page {
            let indented = start.starts_with(['{', '[']).then(|| pretty_json(&start)).flatten();
            let shown = visible_document(&indented.filter(|it| it.len() <= 4 * SHOWN_BYTES_MAX).unwrap_or(start), true);
            marked.push(shown.as_bytes(), 0..shown.len(), spans(&shown), |it| String::from_utf8_lossy(it).into());
            return marked;
        }
        let spans = spans(text);
        if spans.is_empty() {
            return Self::plain(visible_document(&start, false));
        }
        marked.push_excerpt(text.as_bytes(), spans, view, |it| visible(&String::from_utf8_lossy(it), false));
        marked
    }

    fn of_binary(content: &Content<'_>, part: Part, matcher: &Matcher, view: View) -> Self {
        let searched = if matcher.is_empty() { None } else { content.searched() };
        let mut spans = searched.map(|bytes| matcher.spans(Some(Source::Part(part)), &bytes)).unwrap_or_default();
        if content.wants_hex() {
            spans.iter_mut().for_each(|digits| *digits = digits.start / 2..digits.end.div_ceil(2));
        }
        spans.extend(matcher.binary_span(content));
        let mut marked = Self::default();
        marked.push_excerpt(content.bytes.unwrap_or_default(), spans, view, hex);
        marked
    }

    fn push_excerpt(&mut self, bytes: &[u8], spans: Vec<Range<usize>>, view: View, print: fn(&[u8]) -> String) {
        let first = spans.first().filter(|_| view == View::Row).map_or(0, |span| span.start);
        // Escapes and hex digits are longer than their bytes.
        let fits = |start: &usize| print(bytes.get(*start..first).unwrap_or_default()).len() <= LEAD_BYTES;
        let start = (first.saturating_sub(LEAD_BYTES)..first).find(fits).unwrap_or(first);
        self.push(bytes, start..start + view.bytes_max(), spans, print);
    }

    /// Appends a window of the bytes, with an ellipsis at each end that is cut.
    fn push(&mut self, bytes: &[u8], window: Range<usize>, mut spans: Vec<Range<usize>>, print: fn(&[u8]) -> String) {
        let (mut position, end) = (character_start(bytes, window.start), character_start(bytes, window.end));
        let printed = |span: Range<usize>| print(bytes.get(span).unwrap_or_default());
        self.text.extend((position > 0).then_some('…'));
        spans.compact_sort_by_key(|span| span.start);
        for span in spans {
            let span = span.start.max(position)..span.end.min(end);
            if !span.is_empty() {
                self.text += &printed(position..span.start);
                let touching = self.marks.pop_if(|last| last.end == self.text.len());
                let start = touching.map_or(self.text.len(), |last| last.start);
                position = span.end;
                self.text += &printed(span);
                self.marks.push(start..self.text.len());
            }
        }
        self.text += &printed(position..end);
        self.text.extend((end < bytes.len()).then_some('…'));
    }

    fn pieces(&self) -> impl Iterator<Item = (&str, bool)> {
        let ends = self.marks.iter().flat_map(|mark| [(mark.start, false), (mark.end, true)]);
        ends.chain([(self.text.len(), false)])
            .scan(0, |start, (end, is_marked)| Some((self.text.get(std::mem::replace(start, end)..end)?, is_marked)))
    }
}

/// Moves a position back to the first byte of its character.
fn character_start(bytes: &[u8], position: usize) -> usize {
    let position = position.min(bytes.len());
    let is_start = |at: &usize| !matches!(bytes.get(*at), Some(0x80..0xc0));
    (position.saturating_sub(3)..=position).rfind(is_start).unwrap_or(position)
}
