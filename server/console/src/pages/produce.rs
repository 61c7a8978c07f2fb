//! Produces one record, which begins as a sample of the topic's schema or as a copy of another record.

use askama::Template;
use axum::response::Response;
use corelane_client::{parse_header_line, partition_of_key};
use corelane_core::base::Timestamp;
use corelane_core::protocol::messages::produce_request::PartitionProduceData;
use corelane_core::record::{BatchBuilder, BatchOptions, Header};
use corelane_formats::Format;
use corelane_formats::wire::{SchemaId, frame};
use ring::digest::{SHA256, digest};

use super::topic_page;
use crate::context::Context;
use crate::failure::{Failure, Result, only};
use crate::kafka::Topic;
use crate::limits::COPIED_BYTES_MAX;
use crate::limits::replay::MESSAGE_NAMES_MAX;
use crate::producing;
use crate::records::{Content, Decoder, Part, Reader, headers};
use crate::registry::{self, Stored};
use crate::session::random;
use crate::text::{Text, from_hex, hex, indented, visible};

#[derive(Template)]
#[template(path = "produce.html")]
struct Form<'a> {
    topic: &'a Text,
    query: String,
    partitions: usize,
    partition: &'a str,
    original: Option<Original>,
    fields: [Field; 2],
    headers: String,
    has_registry: bool,
}

/// The record that the form copies. The copy goes to its partition only while it has its key, since the producer may
/// have hashed that key in another way than Java does.
struct Original {
    partition: i32,
    key_digest: String,
}

fn key_digest(key: Option<&[u8]>) -> String {
    key.map_or_else(|| "null".to_owned(), |key| hex(digest(&SHA256, key).as_ref()))
}

/// The inputs for the key or the value.
struct Field {
    part: Part,
    format: &'static str,
    text: String,
    id: String,
    message: String,
    subject: Result<Option<Subject>>,
}

/// The topic's subject for keys or for values.
struct Subject {
    version: i64,
    format: Format,
    /// The schema ids that need no warning, with spaces between them.
    ids: String,
    messages: Vec<String>,
    /// The reason why the form has no sample.
    failure: Option<Failure>,
}

impl Field {
    fn new(part: Part, format: &'static str, text: String) -> Self {
        Self { part, format, text, id: String::new(), message: String::new(), subject: Ok(None) }
    }

    /// Looks up the topic's subject. A field that is no copy then uses it, with a sample.
    async fn adopt_subject(&mut self, context: &Context, topic: &Text) -> Result<Option<Subject>> {
        if context.console.options.registry.is_none() {
            return Ok(None);
        }
        let (name, _permit) = (registry::subject_of(topic, self.part), context.reader_permit().await?);
        let Some(latest) = Stored::latest(context, &name).await? else { return Ok(None) };
        let mut ids = latest.id.to_string();
        if let Ok(id) = self.id.parse()
            && registry::has_schema(context, &name, SchemaId::Id(id)).await?
        {
            ids += &format!(" {id}");
        }
        let schema = latest.resolve(context).await.map(|(schema, _)| schema);
        let messages = schema.iter().flat_map(|schema| schema.message_names()).take(MESSAGE_NAMES_MAX).collect();
        let mut failure = None;
        if !context.input.has("offset") {
            self.format = "subject";
            let sample = match schema {
                Ok(schema) => context.compute(move || schema.sample(None)).await,
                Err(reason) => Err(reason),
            };
            match sample {
                Ok(sample) => self.text = sample,
                Err(reason) => failure = Some(reason),
            }
        }
        Ok(Some(Subject { version: latest.version, format: latest.format, ids, messages, failure }))
    }

    /// The height of the text area.
    fn rows(&self) -> usize {
        self.text.lines().count().clamp(if self.part == Part::Key { 2 } else { 6 }, 24)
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
        query: topic.query(),
        original: None,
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
        form.partition = "";
        form.original = Some(Original { partition, key_digest: key_digest(record.key) });
        form.headers = headers::print(record.headers, 2 * COPIED_BYTES_MAX);
        let bytes = form.headers.len() + record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
        if bytes > COPIED_BYTES_MAX {
            return Err(Failure::invalid("This record is too large for the form. Copy it with a Kafka client."));
        }
        for field in &mut form.fields {
            *field = Field::copy(field.part, decoder.decode(field.part, record).await);
        }
    }
    for field in &mut form.fields {
        field.subject = registry::in_time(field.adopt_subject(&context, &topic.name)).await;
    }
    topic_page::render(&context, &topic, "Produce", form).await
}

/// A sample for the schema that the form names.
pub(super) async fn sample(context: Context) -> Result<String> {
    let part = Part::ALL.into_iter().find(|part| part.name() == context.input.get("part"));
    let part = part.ok_or_else(|| context.input.unknown("part", "key, value"))?;
    let _permit = context.reader_permit().await?;
    let (id, message) = chosen_schema(&context, part).await?;
    let schema = Decoder::new(&context).schema(SchemaId::Id(id)).await?;
    context.compute(move || schema.sample(message.as_deref())).await.map_err(|it| it.about("There is no sample"))
}

pub(super) async fn send(context: Context) -> Result<Response> {
    let topic = Topic::shown(&context).await?;
    let key = encode(&context, Part::Key).await.map_err(|failure| failure.about("Key"))?;
    let value = encode(&context, Part::Value).await.map_err(|failure| failure.about("Value"))?;
    let headers: Result<Vec<_>, _> = context.input.lines("headers")?.into_iter().map(parse_header_line).collect();
    let headers = headers.map_err(|error| Failure::invalid(format!("Headers: {error}.")))?;
    let headers: Vec<_> = headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect();
    let index = match context.input.optional_number("partition")? {
        Some(index) => index,
        None if context.input.get("original_key") == key_digest(key.as_deref()) => {
            context.input.number("original_partition")?
        }
        None => partition_of_key(key.as_deref().unwrap_or(&random::<4>()?), topic.partitions.len().max(1) as i32).0,
    };

    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(Timestamp(jiff::Timestamp::now().as_millisecond()), key.as_deref(), value.as_deref(), &headers);
    let records = Some(batch.build().map_err(Failure::invalid)?.bytes().clone());
    let partition_data = vec![PartitionProduceData { index, records }];
    let (results, _) = producing::send(&context.client, topic.leader(index)?, &topic.name, partition_data).await?;
    let result = only(results)?;
    producing::check_result(&result)?;
    let notice = format!("Produced to {}, partition {index}, offset {}.", topic.name, result.base_offset);
    context.done(notice, &format!("/messages?topic={}", topic.name.url())).await
}

async fn encode(context: &Context, part: Part) -> Result<Option<Vec<u8>>> {
    let (input, format) = (&context.input, format!("{}_format", part.name()));
    let text = input.get(part.name());
    match input.get(&format) {
        "null" => Ok(None),
        "text" if text.is_empty() && part == Part::Key => Ok(None),
        "text" => Ok(Some(text.into())),
        "hex" => from_hex(input.trimmed(part.name())).map(Some),
        "id" | "subject" => {
            let _permit = context.reader_permit().await?;
            let (id, message) = chosen_schema(context, part).await?;
            let schema = Decoder::new(context).schema(SchemaId::Id(id)).await?;
            let json = input.trimmed(part.name()).to_owned();
            match context.compute(move || schema.encode_with_warning(&json, message.as_deref())).await? {
                (payload, None) => Ok(Some(frame(id, &payload))),
                // The user can still correct the form, but not the record.
                (_, Some(warning)) => Err(Failure::invalid(warning)),
            }
        }
        _ => Err(input.unknown(&format, "text, hex, null, subject, id")),
    }
}

/// The schema id and the Protobuf message that the form names.
async fn chosen_schema(context: &Context, part: Part) -> Result<(i32, Option<String>)> {
    let input = &context.input;
    let field = |suffix: &str| format!("{}_{suffix}", part.name());
    let id = if input.get(&field("format")) == "id" {
        input.number(&field("id"))?
    } else {
        let latest = Stored::of_subject(context, &input.required(&field("subject"))?, None).await?;
        i32::try_from(latest.id).map_err(Failure::unavailable)?
    };
    Ok((id, Some(input.trimmed(&field("message")).to_owned()).filter(|name| !name.is_empty())))
}
