//! Produces one record, which may begin as a copy of another.

use askama::Template;
use axum::response::Response;
use corelane_client::partition_of_key;
use corelane_core::base::Timestamp;
use corelane_core::protocol::messages::ProduceRequest;
use corelane_core::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelane_core::record::{BatchBuilder, BatchOptions, Header};
use corelane_formats::wire::{SchemaId, frame};

use crate::context::Context;
use crate::failure::{Failure, Result, check, only};
use crate::kafka::{Topic, no_retry};
use crate::limits::{CHANGE_MS_MAX, COPIED_BYTES_MAX};
use crate::records::{Content, Decoder, Part, Reader, headers};
use crate::registry::Stored;
use crate::session::random;
use crate::text::{Text, from_hex, hex, indented, visible};

/// The last version of Produce that names topics.
const PRODUCE_VERSION_MAX: i16 = 12;
const ACKS_ALL: i16 = -1;

#[derive(Template)]
#[template(path = "produce.html")]
struct Form<'a> {
    topic: &'a Text,
    partitions: usize,
    partition: &'a str,
    fields: [Field; 2],
    headers: String,
    has_registry: bool,
}

/// The inputs for the key or the value.
struct Field {
    part: Part,
    format: &'static str,
    text: String,
    id: String,
    message: String,
}

impl Field {
    fn new(part: Part, format: &'static str, text: String) -> Self {
        Self { part, format, text, id: String::new(), message: String::new() }
    }

    /// Chooses the most readable format that a text area leaves unchanged.
    fn copy(part: Part, content: Content<'_>) -> Self {
        let Some(bytes) = content.bytes else { return Self::new(part, "null", String::new()) };
        if let Some(decoded) = content.decoded
            && let SchemaId::Id(id) = decoded.id
            && bytes.starts_with(&frame(id, &[]))
        {
            let field = Self::new(part, "id", indented(&decoded.json));
            return Self { id: id.to_string(), message: decoded.message.unwrap_or_default(), ..field };
        }
        match str::from_utf8(bytes) {
            Ok(text) if !text.is_empty() && visible(text, true) == text => Self::new(part, "text", text.to_owned()),
            _ => Self::new(part, "hex", hex(bytes)),
        }
    }
}

pub(super) async fn form(context: Context) -> Result<Response> {
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let mut form = Form {
        topic: &topic.name,
        partitions: topic.partitions.len(),
        partition: context.input.get("partition"),
        fields: Part::ALL.map(|part| Field::new(part, "text", String::new())),
        headers: String::new(),
        has_registry: context.console.options.registry.is_some(),
    };
    if let Some(offset) = context.input.optional_number("offset")? {
        let partition = context.input.number("partition")?;
        let (mut reader, mut decoder) = (Reader::new(&context).await?, Decoder::new(&context));
        let batch = reader.batch_at(partition, offset).await?;
        let (_, _, record) = batch.records().next().ok_or_else(|| Reader::missing(partition, offset))?;
        form.headers = headers::print(record.headers, 2 * COPIED_BYTES_MAX);
        let bytes = form.headers.len() + record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
        if bytes > COPIED_BYTES_MAX {
            return Err(Failure::invalid("This record is too large for the form. Copy it with a Kafka client."));
        }
        for field in &mut form.fields {
            *field = Field::copy(field.part, decoder.decode(field.part, record).await);
        }
    }
    context.page("Topics", &topic.name, form).await
}

pub(super) async fn send(context: Context) -> Result<Response> {
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let key = encode(&context, Part::Key).await.map_err(|failure| failure.about("Key"))?;
    let value = encode(&context, Part::Value).await.map_err(|failure| failure.about("Value"))?;
    let headers = context.input.lines("headers")?.into_iter().map(headers::parse).collect::<Result<Vec<_>>>()?;
    let headers: Vec<_> = headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect();
    let index = match context.input.optional_number("partition")? {
        Some(index) => index,
        None => partition_of_key(key.as_deref().unwrap_or(&random::<4>()?), topic.partitions.len().max(1) as i32).0,
    };

    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(Timestamp(jiff::Timestamp::now().as_millisecond()), key.as_deref(), value.as_deref(), &headers);
    let records = Some(batch.build().map_err(Failure::invalid)?.bytes().clone());
    let partition_data = vec![PartitionProduceData { index, records }];
    let topic_data = vec![TopicProduceData { name: (&topic.name).into(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: ACKS_ALL, timeout_ms: CHANGE_MS_MAX, topic_data, transactional_id: None };
    let response = context.client.call_until(topic.leader(index)?, request, PRODUCE_VERSION_MAX, no_retry).await?;
    let result = only(only(response.responses)?.partition_responses)?;
    let reason = result.record_errors.first().and_then(|error| error.batch_index_error_message.as_ref());
    check(result.error_code, reason.or(result.error_message.as_ref()))?;
    let notice = format!("Produced to {}, partition {index}, offset {}.", topic.name, result.base_offset);
    context.done(notice, &format!("/messages?topic={}", topic.name.url())).await
}

async fn encode(context: &Context, part: Part) -> Result<Option<Vec<u8>>> {
    let input = &context.input;
    let field = |suffix: &str| format!("{}_{suffix}", part.name());
    let text = input.get(part.name());
    let id = match input.get(&field("format")) {
        "null" => return Ok(None),
        "text" if text.is_empty() && part == Part::Key => return Ok(None),
        "text" => return Ok(Some(text.into())),
        "hex" => return from_hex(input.trimmed(part.name())).map(Some),
        "id" => input.number(&field("id"))?,
        "subject" => {
            let latest = Stored::of_subject(context, &input.required(&field("subject"))?, None).await?;
            i32::try_from(latest.id).map_err(Failure::unavailable)?
        }
        _ => return Err(input.unknown(&field("format"), "text, hex, null, subject, id")),
    };
    let _permit = context.reader_permit().await?;
    let schema = Decoder::new(context).schema(SchemaId::Id(id)).await?;
    let message = Some(input.trimmed(&field("message"))).filter(|name| !name.is_empty());
    Ok(Some(frame(id, &schema.encode(input.trimmed(part.name()), message).map_err(Failure::invalid)?)))
}
