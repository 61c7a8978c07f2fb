//! The message list, which `assets/messages.js` fills step by step, and the page of one record.

use askama::Template;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde_json::json;

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::{self, Size};
use crate::input::Input;
use crate::kafka::Topic;
use crate::layout;
use crate::limits::{PAGE_ROWS_MAX, SHOWN_BYTES_MAX, STEP_ROWS_MAX};
use crate::records::{Content, Cursor, Decoder, Part, Reader, Row, Scan, Start, headers};
use crate::text::Text;

#[derive(Template)]
#[template(path = "messages.html")]
struct List<'a> {
    topic: &'a Text,
    partitions: usize,
    input: &'a Input,
}

pub(super) async fn list(context: Context) -> Result<Response> {
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let page = List { topic: &topic.name, partitions: topic.partitions.len(), input: &context.input };
    context.page("Topics", &topic.name, page).await
}

#[derive(Template)]
#[template(path = "message_rows.html")]
struct Rows {
    topic: Text,
    rows: Vec<Row>,
}

/// Continues a scan at the request's cursor, or begins one.
pub(super) async fn step(context: Context) -> Result<Response> {
    let input = &context.input;
    let start = Start::read(input)?;
    let rows_max = input.optional_number("limit")?.unwrap_or(PAGE_ROWS_MAX);
    if !(1..=STEP_ROWS_MAX).contains(&rows_max) {
        return Err(Failure::invalid(format!("limit: choose a number from 1 to {STEP_ROWS_MAX}.")));
    }
    let mut reader = Reader::new(&context).await?;
    if let Some(partition) = input.optional_number("partition")? {
        reader.topic.leader(partition)?;
        reader.topic.partitions.retain(|index, _| *index == partition);
    }
    let mut cursor = match input.get("cursor") {
        "" => Cursor::new(&mut reader, start).await?,
        text => text.parse()?,
    };
    if start == Start::Live {
        cursor.extend(&mut reader).await;
    }
    let (topic, unread) = (reader.topic.name.clone(), cursor.remaining());
    let step =
        Scan::new(reader, Decoder::new(&context), start, input.get("search"), rows_max).step(&mut cursor).await?;
    let body = json!({
        "rows": Rows { topic, rows: step.rows }.render()?,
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
    topic: &'a Text,
    partition: i32,
    offset: i64,
    /// The query that names the record.
    query: String,
    time: String,
    parts: Vec<(Part, Content<'a>, Size)>,
    headers: String,
    /// The record unfolds inside the message list.
    is_inline: bool,
}

pub(super) async fn record(context: Context) -> Result<Response> {
    let (partition, offset) = (context.input.number("partition")?, context.input.number("offset")?);
    let (mut reader, mut decoder) = (Reader::new(&context).await?, Decoder::new(&context));
    let batch = reader.batch_at(partition, offset).await?;
    let (_, time, record) = batch.records().next().ok_or_else(|| Reader::missing(partition, offset))?;
    let mut parts = Vec::new();
    for part in Part::ALL {
        let size = Size(part.of(record).map(|bytes| bytes.len() as i64));
        parts.push((part, decoder.decode(part, record).await, size));
    }
    let topic = &reader.topic.name;
    let page = RecordPage {
        topic,
        partition,
        offset,
        query: format!("topic={}&partition={partition}&offset={offset}", topic.url()),
        time: format::time(time.0),
        parts,
        headers: headers::print(record.headers, SHOWN_BYTES_MAX),
        is_inline: context.input.has("inline"),
    };
    if page.is_inline { layout::html(&page) } else { context.page("Topics", topic, page).await }
}
