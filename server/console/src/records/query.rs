//! The records that a URL asks for. The message list and a replay read it in the same way.

use std::ops::RangeInclusive;

use corelane_core::base::TopicId;

use super::{Decoding, Matcher};
use crate::failure::{Failure, Result};
use crate::input::Input;
use crate::text::Text;
use crate::typed_time;

/// Where a scan begins. Only `Newest` goes backward.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    Newest,
    Oldest,
    Time(i64),
    Offset(i64),
    Live,
}

#[derive(Clone)]
pub(crate) struct Query {
    pub(crate) start: Start,
    pub(super) partition: Option<i32>,
    /// Timestamps may be out of order, so each record is checked, and none ends a scan.
    pub(super) times: RangeInclusive<i64>,
    pub(super) last_offset: i64,
    pub(super) decodings: [Decoding; 2],
    pub(super) matcher: Matcher,
}

impl Query {
    /// The fields that select records. The `Reader` takes `topic` and `committed`.
    pub(crate) const FIELDS: [&'static str; 12] = [
        "topic",
        "from",
        "time",
        "offset",
        "partition",
        "end_time",
        "end_offset",
        "search",
        "where",
        "committed",
        "key_decoder",
        "value_decoder",
    ];

    pub(crate) fn read(input: &Input) -> Result<Self> {
        let start = match input.get("from") {
            "" | "newest" => Start::Newest,
            "oldest" => Start::Oldest,
            "time" => Start::Time(typed_time::first_ms(input.required("time")?.raw())?),
            "offset" => Start::Offset(input.number("offset")?),
            "live" => Start::Live,
            _ => return Err(input.unknown("from", "newest, oldest, time, offset, live")),
        };
        let end_time = input.has("end_time").then(|| typed_time::last_ms(input.trimmed("end_time"))).transpose();
        let end_time = end_time.map_err(|failure| failure.about("End time"))?;
        let end_offset = input.optional_number("end_offset")?;
        check_ends(start, end_time, end_offset)?;
        let first_time = if let Start::Time(time) = start { time } else { i64::MIN };
        Ok(Self {
            start,
            partition: input.optional_number("partition")?,
            times: first_time..=end_time.unwrap_or(i64::MAX),
            last_offset: end_offset.unwrap_or(i64::MAX),
            decodings: Decoding::read(input)?,
            matcher: Matcher::read(input)?,
        })
    }

    /// The fields that select records, as the query of a URL.
    pub(crate) fn url(input: &Input) -> String {
        url_of(input, &Self::FIELDS)
    }

    /// The fields that a link to a record keeps. With the id, it does not lead into a newer topic of that name.
    pub(crate) fn record_url(input: &Input, topic_id: TopicId) -> String {
        format!("{}&topic_id={topic_id}", url_of(input, &["topic", "key_decoder", "value_decoder"]))
    }
}

fn url_of(input: &Input, fields: &[&str]) -> String {
    let given = fields.iter().filter(|field| !input.get(field).is_empty());
    given.map(|field| format!("{field}={}", Text::new(input.get(field)).url())).collect::<Vec<_>>().join("&")
}

fn check_ends(start: Start, time: Option<i64>, offset: Option<i64>) -> Result<()> {
    Err(Failure::invalid(match (start, time, offset) {
        (Start::Live, ..) if time.or(offset).is_some() => "A live tail has no end. Clear the end time and end offset.",
        (Start::Time(first), Some(last), _) if last < first => "The end time is before the start. Choose a later one.",
        (Start::Offset(first), _, Some(last)) if last < first => "The end offset is before the start. Raise it.",
        (_, _, Some(..0)) => "The end offset must be 0 or more.",
        _ => return Ok(()),
    }))
}
