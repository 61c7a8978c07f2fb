//! Decodes keys and values, and loads the schemas that they name.

use std::collections::HashMap;
use std::sync::Arc;

use corelane_core::record::Record;
use corelane_formats::Schema;
use corelane_formats::wire::{Framed, KEY_HEADER, SchemaId, VALUE_HEADER, unframe};

use super::Decoding;
use super::content::{Content, Decoded};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::limits::search::TIME_FIELDS_MAX;
use crate::limits::{CACHED_SCHEMA_BYTES_MAX, CACHED_SCHEMAS_MAX};
use crate::registry::Stored;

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

    /// The field of a request that chooses the decoder.
    pub(crate) fn decoder_field(self) -> &'static str {
        if self == Self::Key { "key_decoder" } else { "value_decoder" }
    }

    pub(crate) fn of(self, record: Record<'_>) -> Option<&[u8]> {
        if self == Self::Key { record.key } else { record.value }
    }

    /// The schema that its first bytes or a header name.
    pub(crate) fn framed(self, record: Record<'_>) -> Option<Framed<'_>> {
        let name = if self == Self::Key { KEY_HEADER } else { VALUE_HEADER };
        let header = record.headers.filter(|header| header.key == name.as_bytes()).last();
        unframe(self.of(record)?, header.and_then(|header| header.value))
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
        let mut content = Content::new(part.of(record), Decoding::Auto);
        if let Some(framed) = self.framed(part, record, &mut content) {
            self.apply_schema(framed, &mut content).await;
        }
        content
    }

    /// Decodes the key and the value with the decoders that the user chose.
    pub(crate) async fn decode_both<'r>(
        &mut self,
        record: Record<'r>,
        [key, value]: [Decoding; 2],
    ) -> [Content<'r>; 2] {
        let mut parts = [Content::new(record.key, key), Content::new(record.value, value)];
        for (part, content) in Part::ALL.into_iter().zip(&mut parts) {
            if let Some(framed) = self.framed(part, record, content) {
                self.apply_schema(framed, content).await;
            }
        }
        parts
    }

    /// The schema and the payload, if a schema is to be used. The content fails if it needs one in vain.
    fn framed<'r>(&self, part: Part, record: Record<'r>, content: &mut Content<'r>) -> Option<Framed<'r>> {
        content.bytes.filter(|_| matches!(content.chosen, Decoding::Auto | Decoding::Schema))?;
        let reason = match part.framed(record) {
            Some(framed) if self.context.console.options.registry.is_some() => return Some(framed),
            Some(_) => "the console has no schema registry.",
            None => "neither its first bytes nor a header name a schema.",
        };
        content.failure = (content.chosen == Decoding::Schema).then(|| Failure::invalid(reason));
        None
    }

    async fn apply_schema(&mut self, Framed { id, payload }: Framed<'_>, content: &mut Content<'_>) {
        let decoded = self.schema(id).await.and_then(|schema| {
            let (json, times) = schema.decode_with_times(&payload, TIME_FIELDS_MAX).map_err(Failure::invalid)?;
            Ok(Decoded { id, json, message: schema.message_name(&payload), format: schema.format(), times })
        });
        match decoded {
            Ok(decoded) => content.decoded = Some(decoded),
            Err(failure) => content.failure = Some(failure),
        }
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
