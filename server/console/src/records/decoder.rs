//! Turns keys and values into text: by their schema, else as UTF-8, else as hex.

use std::collections::HashMap;
use std::sync::Arc;

use corelane_core::record::Record;
use corelane_formats::wire::{KEY_HEADER, SchemaId, VALUE_HEADER, unframe};
use corelane_formats::{Format, Schema, pretty_json};

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::limits::{CACHED_SCHEMA_BYTES_MAX, CACHED_SCHEMAS_MAX, PREVIEW_BYTES_MAX, SHOWN_BYTES_MAX};
use crate::registry::Stored;
use crate::text::{hex, shortened, visible_document};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Key,
    Value,
}

impl Part {
    pub(crate) const ALL: [Self; 2] = [Self::Key, Self::Value];

    pub(crate) fn name(self) -> &'static str {
        if self == Self::Key { "key" } else { "value" }
    }

    pub(crate) fn title(self) -> &'static str {
        if self == Self::Key { "Key" } else { "Value" }
    }

    pub(crate) fn of(self, record: Record<'_>) -> Option<&[u8]> {
        if self == Self::Key { record.key } else { record.value }
    }
}

/// A key or a value.
pub(crate) struct Content<'a> {
    pub(crate) bytes: Option<&'a [u8]>,
    pub(crate) decoded: Option<Decoded>,
    /// The reason why bytes that name a schema are not decoded.
    pub(crate) failure: Option<Failure>,
}

pub(crate) struct Decoded {
    pub(crate) id: SchemaId,
    pub(crate) json: String,
    /// The name of the Protobuf message.
    pub(crate) message: Option<String>,
    format: Format,
}

impl Content<'_> {
    /// The decoded JSON, or else the bytes themselves.
    pub(crate) fn readable(&self) -> Option<&[u8]> {
        self.decoded.as_ref().map(|decoded| decoded.json.as_bytes()).or(self.bytes)
    }

    /// Says how the text was made. Plain text has no label.
    pub(crate) fn label(&self) -> &'static str {
        match (&self.decoded, self.bytes) {
            (Some(decoded), _) => decoded.format.name(),
            (None, None) => "null",
            (None, Some([])) => "empty",
            (None, Some(bytes)) if str::from_utf8(bytes).is_err() => "hex",
            (None, Some(_)) => "",
        }
    }

    /// The text, cut after so many bytes of the content.
    pub(crate) fn text(&self, bytes_max: usize) -> String {
        let bytes = self.readable().unwrap_or_default();
        match (str::from_utf8(bytes), bytes.split_at_checked(bytes_max)) {
            (Ok(text), _) => shortened(text, bytes_max),
            (Err(_), Some((start, [_, ..]))) => format!("{}…", hex(start)),
            (Err(_), _) => hex(bytes),
        }
    }

    pub(crate) fn preview(&self) -> String {
        visible_document(&self.text(PREVIEW_BYTES_MAX), false)
    }

    /// The text for a record's page, where JSON is indented.
    pub(crate) fn shown(&self) -> String {
        let text = self.text(SHOWN_BYTES_MAX);
        let indented = text.starts_with(['{', '[']).then(|| pretty_json(&text)).flatten();
        visible_document(&indented.filter(|indented| indented.len() <= 4 * SHOWN_BYTES_MAX).unwrap_or(text), true)
    }

    pub(crate) fn is_shown_in_part(&self) -> bool {
        self.readable().is_some_and(|bytes| bytes.len() > SHOWN_BYTES_MAX)
    }
}

/// Decodes for one request. Its cache is not shared, so every user needs their own right to read schemas.
pub(crate) struct Decoder<'a> {
    context: &'a Context,
    schemas: HashMap<SchemaId, Result<Arc<Schema>>>,
    schema_bytes: usize,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(context: &'a Context) -> Self {
        Self { context, schemas: HashMap::new(), schema_bytes: 0 }
    }

    pub(crate) async fn decode<'r>(&mut self, part: Part, record: Record<'r>) -> Content<'r> {
        let mut content = Content { bytes: part.of(record), decoded: None, failure: None };
        let name = if part == Part::Key { KEY_HEADER } else { VALUE_HEADER };
        let header = record.headers.filter(|header| header.key == name.as_bytes()).last();
        let framed = content.bytes.and_then(|bytes| unframe(bytes, header.and_then(|header| header.value)));
        if let Some(framed) = framed.filter(|_| self.context.console.options.registry.is_some()) {
            let decoded = self.schema(framed.id).await.and_then(|schema| {
                let json = schema.decode(&framed.payload).map_err(Failure::invalid)?;
                let message = schema.message_name(&framed.payload);
                Ok(Decoded { id: framed.id, json, message, format: schema.format() })
            });
            match decoded {
                Ok(decoded) => content.decoded = Some(decoded),
                Err(failure) => content.failure = Some(failure),
            }
        }
        content
    }

    pub(crate) async fn schema(&mut self, id: SchemaId) -> Result<Arc<Schema>> {
        if let Some(known) = self.schemas.get(&id) {
            return known.clone();
        }
        if self.schemas.len() >= CACHED_SCHEMAS_MAX || self.schema_bytes > CACHED_SCHEMA_BYTES_MAX {
            *self = Self::new(self.context);
        }
        let schema = self.load(id).await;
        self.schemas.insert(id, schema.clone());
        schema
    }

    async fn load(&mut self, id: SchemaId) -> Result<Arc<Schema>> {
        let path = match id {
            SchemaId::Id(_) => format!("/schemas/ids/{id}"),
            SchemaId::Guid(_) => format!("/schemas/guids/{id}"),
        };
        let (schema, bytes) = Stored::at(self.context, &path).await?.resolve(self.context).await?;
        self.schema_bytes += bytes;
        Ok(Arc::new(schema))
    }
}
