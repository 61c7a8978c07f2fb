//! The message list, which `assets/messages.js` fills step by step, and the page of one record.

use askama::Template;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use corelane_core::base::TopicId;
use serde_json::json;

use super::topic_page;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::{self, Size};
use crate::input::Input;
use crate::kafka::Topic;
use crate::layout;
use crate::limits::{PAGE_ROWS_MAX, STEP_ROWS_MAX};
use crate::records::{
    Content, Cursor, Decoder, Decoding, Marked, Matcher, Part, Query, Reader, Rows, Scan, Search, Start, State, View,
};
use crate::text::Text;

#[derive(Template)]
#[template(path = "messages.html")]
struct List<'a> {
    topic: &'a Text,
    topic_id: TopicId,
    partitions: usize,
    input: &'a Input,
}

impl List<'_> {
    /// The folded part of the form has a value, which must not act unseen.
    fn has_options(&self) -> bool {
        ["where", "end_time", "end_offset", "key_decoder", "value_decoder"].iter().any(|field| self.input.has(field))
    }

    fn replay_query(&self) -> Option<String> {
        (self.input.get("from") != "live").then(|| Query::url(self.input))
    }
}

pub(super) async fn list(context: Context) -> Result<Response> {
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let page =
        List { topic: &topic.name, topic_id: topic.id, partitions: topic.partitions.len(), input: &context.input };
    topic_page::render(&context, &topic, "Messages", page).await
}

/// Continues a scan at the request's cursor, or begins one.
pub(super) async fn step(context: Context) -> Result<Response> {
    let input = &context.input;
    let query = Query::read(input)?;
    let rows_max = input.optional_number("limit")?.unwrap_or(PAGE_ROWS_MAX);
    if !(1..=STEP_ROWS_MAX).contains(&rows_max) {
        return Err(Failure::invalid(format!("limit: choose a number from 1 to {STEP_ROWS_MAX}.")));
    }
    let mut reader = Reader::of_topic(&context, &input.name("topic")?).await?;
    let topic_id = reader.topic.id;
    let mut cursor = match (reader.topic.check_id(input.get("topic_id")), input.get("cursor")) {
        // All records of the new topic came after the tail began.
        (Err(_), _) if query.start == Start::Live => Cursor::default(),
        (Err(failure), _) => return Err(failure),
        (Ok(()), "") => Cursor::new(&mut reader, &query).await?,
        (Ok(()), text) => text.parse()?,
    };
    if query.start == Start::Live {
        cursor.extend(&mut reader, &query).await?;
    } else if !input.has("cursor") {
        cursor.rank_partitions(&reader, query.start).await;
    }
    let unread = cursor.remaining();
    let step = Scan::new(Search::new(reader, Decoder::new(&context), &query), rows_max).step(&mut cursor).await?;
    let body = json!({
        "topic_id": topic_id.to_string(),
        "rows": Rows::new(input, topic_id, step.rows)?.render()?,
        "cursor": cursor.to_string(),
        "scanned": unread - cursor.remaining(),
        "remaining": cursor.remaining(),
        "warnings": step.warnings,
    });
    Ok(([(CONTENT_TYPE, "application/json")], body.to_string()).into_response())
}

#[derive(Template)]
#[template(path = "record.html")]
struct RecordPage<'a> {
    partition: i32,
    offset: i64,
    /// The query that names the record.
    query: String,
    time: String,
    input: &'a Input,
    state: State,
    sections: Vec<Section<'a>>,
    headers: Marked,
    /// The record unfolds inside the message list.
    is_inline: bool,
}

/// The key or the value on a record's page.
struct Section<'a> {
    part: Part,
    content: Content<'a>,
    size: Size,
    is_cut: bool,
    text: Marked,
    with_numeric_times: Option<Marked>,
}

impl<'a> Section<'a> {
    fn new(part: Part, mut content: Content<'a>, matcher: &Matcher) -> Self {
        content.guess();
        Self {
            part,
            size: Size(content.bytes.map(|bytes| bytes.len() as i64)),
            is_cut: content.is_shown_in_part(),
            text: Marked::of_content(&content, part, matcher, View::Page),
            with_numeric_times: Marked::with_numeric_times(&content, part, matcher),
            content,
        }
    }
}

pub(super) async fn record(context: Context) -> Result<Response> {
    let (partition, offset) = (context.input.number("partition")?, context.input.number("offset")?);
    let (decodings, matcher) = (Decoding::read(&context.input)?, Matcher::read(&context.input)?);
    let (mut reader, mut decoder) = (Reader::new(&context).await?, Decoder::new(&context));
    let (batch, state) = reader.batch_and_state_at(partition, offset).await?;
    let (_, time, record) = batch.records().next().ok_or_else(|| Reader::missing(partition, offset))?;
    let contents = decoder.decode_both(record, decodings).await;
    let section = |(part, content)| Section::new(part, content, &matcher);
    let sections = Part::ALL.into_iter().zip(contents).map(section).collect();
    let topic = &reader.topic;
    let page = RecordPage {
        partition,
        offset,
        query: format!("{}&partition={partition}&offset={offset}", Query::record_url(&context.input, topic.id)),
        time: format::time(time.0),
        input: &context.input,
        state,
        sections,
        headers: Marked::of_headers(record, &matcher, View::Page),
        is_inline: context.input.has("inline"),
    };
    if page.is_inline { layout::html(&page) } else { topic_page::render(&context, topic, "Messages", page).await }
}
