//! Avro, JSON Schema and Protobuf for the schema registry and the console: parsing, canonical text, compatibility, and
//! conversion of records from and to JSON. docs/reference/schema-formats.md describes the rules.
//!
//! Schemas and records come from users, and this code runs in the broker's process. Every call is therefore bounded in
//! time, memory and stack by [`limits`]. Nothing here does I/O: the caller supplies the schemas that are referred to.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used)]

mod avro;
mod compatibility;
mod error;
mod identity;
mod json;
mod json_schema;
pub mod limits;
mod protobuf;
mod sample;
pub mod wire;

use std::fmt;

use crate::avro::Avro;
pub use crate::avro::{TimeField, TimeKind};
use crate::compatibility::Roles;
pub use crate::compatibility::{Direction, Incompatibility, Policy};
pub use crate::error::Error;
use crate::error::{Result, ensure};
pub use crate::identity::Equality;
use crate::json::Json;
use crate::json_schema::JsonSchema;
use crate::limits::{OUTPUT_BYTES_MAX, RECORD_BYTES_MAX, REFERENCES_MAX, SCHEMA_BYTES_MAX};
use crate::protobuf::Protobuf;

/// A schema language: `schemaType` in the registry's API.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Format {
    /// Apache Avro.
    #[default]
    Avro,
    /// JSON Schema, from draft 4 to 2020-12.
    Json,
    /// Protocol Buffers, proto2 and proto3.
    Protobuf,
}

impl Format {
    /// All formats, in the order of `GET /schemas/types`.
    pub const ALL: [Self; 3] = [Self::Json, Self::Protobuf, Self::Avro];

    /// The name in the registry's API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    /// The inverse of [`Self::name`].
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name() == name)
    }
}

impl fmt::Display for Format {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

/// A schema that another one refers to.
#[derive(Clone, Debug)]
pub struct Reference {
    /// The name of an Avro type, the URI in a `$ref`, or the path in an `import`.
    pub name: String,
    /// The schema.
    pub text: String,
}

/// A parsed schema, with its references resolved.
#[derive(Debug)]
pub struct Schema {
    parsed: Parsed,
    canonical: String,
}

#[derive(Debug)]
enum Parsed {
    Avro(Avro),
    Json(JsonSchema),
    Protobuf(Box<Protobuf>),
}

impl Schema {
    /// Parses a schema. `references` holds the direct and indirect references, each after those that it needs.
    /// Protobuf is either source text or a `FileDescriptorProto` in base64.
    ///
    /// This tolerates flaws that other registries may have stored. [`Self::validate`] reports them.
    pub fn parse(format: Format, text: &str, references: &[Reference]) -> Result<Self> {
        ensure!(references.len() <= REFERENCES_MAX, "a schema can have at most {REFERENCES_MAX} references");
        check_size(text, references)?;
        ensure!(!without_bom(text).trim().is_empty(), "the schema is empty");
        let parsed = match format {
            Format::Avro => Parsed::Avro(Avro::parse(text, references)?),
            Format::Json => Parsed::Json(JsonSchema::parse(text, references)?),
            Format::Protobuf => Parsed::Protobuf(Box::new(Protobuf::parse(text, references)?)),
        };
        let canonical = match &parsed {
            Parsed::Avro(schema) => schema.print(avro::Form::Canonical)?,
            Parsed::Json(schema) => schema.document.to_string(),
            Parsed::Protobuf(schema) => schema.canonical(),
        };
        // The registry stores the canonical text, and must be able to parse it again.
        check_size(&canonical, references)?;
        Ok(Self { parsed, canonical })
    }

    /// Reports the first flaw that a newly registered schema must not have, such as a default of the wrong type.
    pub fn validate(&self) -> Result<()> {
        self.validate_essentials()?;
        match &self.parsed {
            Parsed::Avro(schema) => schema.check_namespaces_and_defaults(),
            Parsed::Json(schema) => schema.minor_flaw.clone().map_or(Ok(()), Err),
            Parsed::Protobuf(schema) => schema.missing_import.clone().map_or(Ok(()), Err),
        }
    }

    /// The part of [`Self::validate`] that remains if the registry's `validateNewSchemas` is off.
    pub fn validate_essentials(&self) -> Result<()> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.check_names(),
            Parsed::Json(schema) => schema.validate(),
            Parsed::Protobuf(schema) => schema.validate(),
        }
    }

    /// The schema's language.
    pub fn format(&self) -> Format {
        match self.parsed {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Json(_) => Format::Json,
            Parsed::Protobuf(_) => Format::Protobuf,
        }
    }

    /// The text that the registry stores. It does not depend on white space or comments.
    pub fn canonical(&self) -> &str {
        &self.canonical
    }

    /// The canonical text, with everything sorted whose order has no meaning.
    pub fn normalized(&self) -> String {
        match &self.parsed {
            // This cannot fail: it takes the same steps as the canonical form.
            Parsed::Avro(schema) => schema.print(avro::Form::Normalized).unwrap_or_else(|_| self.canonical.clone()),
            Parsed::Json(schema) => schema.document.sorted().to_string(),
            Parsed::Protobuf(schema) => schema.normalized(),
        }
    }

    /// The text for the API's parameter `format`. Clients send it before they know the schema's language, so the
    /// formats of other languages give the canonical text.
    pub fn formatted(&self, format: &str) -> Result<String> {
        match (&self.parsed, format.to_ascii_lowercase().as_str()) {
            (Parsed::Avro(schema), "resolved") => schema.print(avro::Form::Resolved),
            (Parsed::Protobuf(schema), "serialized") => schema.serialized(true),
            (Parsed::Protobuf(_), "ignore_extensions") => {
                Err(Error::new("format=ignore_extensions is not supported; leave the parameter out"))
            }
            (_, "" | "default" | "resolved" | "serialized" | "ignore_extensions") => Ok(self.canonical.clone()),
            _ => Err(Error::new(format!(
                "the format '{format:.80}' is unknown; use 'resolved' for Avro or 'serialized' for Protobuf"
            ))),
        }
    }

    /// The format `serialized` with each implied map entry at the place of its map, and not after all messages.
    pub fn serialized_in_protoc_order(&self) -> Result<String> {
        let Parsed::Protobuf(schema) = &self.parsed else { return Ok(self.canonical.clone()) };
        schema.serialized(false)
    }

    /// Whether the index of a Protobuf message depends on whether map entries are counted.
    pub fn has_message_after_map(&self) -> bool {
        matches!(&self.parsed, Parsed::Protobuf(schema) if schema.has_message_after_map())
    }

    /// The text with `map<K, V>` that an old schemas topic may hold, if the canonical text spells out map entries.
    pub fn former_canonical(&self) -> Option<String> {
        let Parsed::Protobuf(schema) = &self.parsed else { return None };
        schema.folded()
    }

    /// The canonical text, indented.
    pub fn pretty(&self) -> String {
        pretty_json(&self.canonical).unwrap_or_else(|| self.canonical.clone())
    }

    /// The reasons why this schema cannot follow `old`. The list is empty if it can.
    pub fn incompatibilities(&self, old: &Self, direction: Direction, policy: Policy) -> Vec<Incompatibility> {
        let (reader, writer, roles) = match direction {
            Direction::Backward => (self, old, Roles { reader: "the new schema", writer: "the old schema" }),
            Direction::Forward => (old, self, Roles { reader: "the old schema", writer: "the new schema" }),
        };
        let findings = match (&reader.parsed, &writer.parsed) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => avro::compare(reader, writer, roles),
            (Parsed::Json(reader), Parsed::Json(writer)) => json_schema::compare(reader, writer, roles, policy),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => protobuf::compare(reader, writer, roles),
            _ => Ok(compatibility::Findings::one(
                "SCHEMA_TYPE_CHANGED",
                format!("the new schema is {} and the old one {}; use another subject", self.format(), old.format()),
            )),
        };
        compatibility::report(findings)
    }

    /// The full names of the messages of a Protobuf schema. Other formats have none.
    pub fn message_names(&self) -> Vec<String> {
        match &self.parsed {
            Parsed::Protobuf(schema) => schema.message_names(),
            _ => Vec::new(),
        }
    }

    /// The full name of the message in a Protobuf payload.
    pub fn message_name(&self, mut payload: &[u8]) -> Option<String> {
        let Parsed::Protobuf(schema) = &self.parsed else { return None };
        Some(schema.read_message_type(&mut payload).ok()?.full_name().to_owned())
    }

    /// Converts a [`wire::Framed::payload`] to JSON.
    pub fn decode(&self, payload: &[u8]) -> Result<String> {
        Ok(self.decode_with_times(payload, 0)?.0)
    }

    /// As [`Self::decode`], with the first `times_max` numbers that Avro's logical types make dates or times.
    pub fn decode_with_times(&self, payload: &[u8], times_max: usize) -> Result<(String, Vec<TimeField>)> {
        ensure!(payload.len() <= RECORD_BYTES_MAX, "records of more than {RECORD_BYTES_MAX} bytes are not decoded");
        match &self.parsed {
            Parsed::Avro(schema) => schema.decode(payload, times_max),
            Parsed::Json(_) => {
                let text = str::from_utf8(payload).map_err(|_| Error::new("the record is not UTF-8"))?;
                Ok((Json::parse(text)?.to_string(), Vec::new()))
            }
            Parsed::Protobuf(schema) => Ok((schema.decode(payload)?, Vec::new())),
        }
    }

    /// Checks JSON against the schema, and converts it to a payload for [`wire::frame`]. `message` selects a message
    /// of a Protobuf schema; the default is the first.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>> {
        self.encode_with_warning(json, message).map(|(payload, _)| payload)
    }

    /// As [`encode`](Self::encode), with a warning about a value that is valid and probably a mistake.
    pub fn encode_with_warning(&self, json: &str, message: Option<&str>) -> Result<(Vec<u8>, Option<String>)> {
        // The JSON that `decode` gives for a binary record is larger than the record.
        let bytes_max = if self.format() == Format::Json { RECORD_BYTES_MAX } else { OUTPUT_BYTES_MAX };
        ensure!(json.len() <= bytes_max, "values of more than {bytes_max} bytes are not encoded");
        let value = Json::parse(json)?;
        match (&self.parsed, message) {
            (Parsed::Protobuf(schema), _) => Ok((schema.encode(without_bom(json), &value, message)?, None)),
            (_, Some(_)) => Err(Error::new("only Protobuf schemas have messages; leave the message name out")),
            (Parsed::Avro(schema), None) => schema.encode(&value),
            (Parsed::Json(schema), None) => schema.check(&value).map(|()| (value.to_string().into_bytes(), None)),
        }
    }
}

/// Indents JSON, and keeps the order of its members and the digits of its numbers. `None` if the text is not JSON.
pub fn pretty_json(text: &str) -> Option<String> {
    Json::parse(text).ok().map(|json| json.pretty())
}

/// As [`pretty_json`], but without any white space.
pub fn compact_json(text: &str) -> Option<String> {
    Json::parse(text).ok().map(|json| json.to_string())
}

fn check_size(text: &str, references: &[Reference]) -> Result<()> {
    let bytes = text.len() + references.iter().map(|reference| reference.text.len()).sum::<usize>();
    ensure!(bytes <= SCHEMA_BYTES_MAX, "the schema and its references have more than {SCHEMA_BYTES_MAX} bytes");
    Ok(())
}

fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}
