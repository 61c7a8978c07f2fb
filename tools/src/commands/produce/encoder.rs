//! Chooses the schemas of keys and values, and encodes them in Confluent's wire format.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Once;

use clap::Args;
use corelane_formats::Format;
use corelane_formats::wire::{SchemaId, frame, unframe};

use crate::records::json::{Content, InputHeader};
use crate::records::schema::{Decoded, Part, SchemaArguments};
use crate::registry::{self, Parsed, RegistryError, SUBJECT_NOT_FOUND, SchemaCache, Selector, Version, parse_id};
use crate::support::arguments::ClusterArguments;
use crate::support::failure::Failure;
use crate::support::output::note;

/// The schemas of the records to send.
#[derive(Args, Debug)]
pub(super) struct Encoding {
    #[command(flatten)]
    schemas: SchemaArguments,
    /// Schema of the values: SUBJECT[:VERSION], an id or a GUID. With a registry, the default is the latest version of
    /// TOPIC-value, if that subject exists.
    #[arg(long, alias = "schema", value_name = "SCHEMA", value_parser = Selector::parse)]
    value_schema: Option<Selector>,
    /// The same for keys, with the subject TOPIC-key.
    #[arg(long, value_name = "SCHEMA", value_parser = Selector::parse)]
    key_schema: Option<Selector>,
    /// Protobuf message of the values; by default the first of the schema.
    #[arg(long, value_name = "NAME")]
    value_message: Option<String>,
    /// The same for keys.
    #[arg(long, value_name = "NAME")]
    key_message: Option<String>,
    /// Name the schema by its GUID in a record header, instead of by its id in front of the data.
    #[arg(long)]
    schema_in_header: bool,
}

impl Encoding {
    /// The same as `--raw`.
    pub(super) fn raw() -> Self {
        Self {
            schemas: SchemaArguments::raw(),
            value_schema: None,
            key_schema: None,
            value_message: None,
            key_message: None,
            schema_in_header: false,
        }
    }

    /// The schema and the message that the options name.
    fn of(&self, part: Part) -> (Option<&Selector>, Option<&str>) {
        match part {
            Part::Key => (self.key_schema.as_ref(), self.key_message.as_deref()),
            Part::Value => (self.value_schema.as_ref(), self.value_message.as_deref()),
        }
    }
}

/// A schema, and how a record names it.
#[derive(Clone)]
struct Target {
    parsed: Rc<Parsed>,
    id: SchemaId,
    is_in_header: bool,
}

pub(super) struct Encoder<'a> {
    encoding: &'a Encoding,
    topic: String,
    schemas: Option<SchemaCache>,
    /// The schemas that the options or the topic's subjects select.
    key: Option<Target>,
    value: Option<Target>,
}

impl<'a> Encoder<'a> {
    pub(super) fn open(produce: &'a super::Produce, cluster: &ClusterArguments, topic: &str) -> Result<Self, Failure> {
        let encoding = &produce.encoding;
        let mut encoder = Self {
            encoding,
            topic: topic.to_owned(),
            schemas: encoding.schemas.open(cluster)?,
            key: None,
            value: None,
        };
        if produce.json || produce.syntax.key_separator.is_some() {
            encoder.key = encoder.choose(Part::Key)?;
        } else if !matches!(encoding.of(Part::Key), (None, None)) {
            return Err(Failure::of_usage("the lines have no keys to encode").remedy("Add --key-separator or --json."));
        }
        encoder.value = encoder.choose(Part::Value)?;
        if encoding.schema_in_header && encoder.key.is_none() && encoder.value.is_none() {
            return Err(Failure::of_usage("--schema-in-header needs a schema").remedy("Name one with --value-schema."));
        }
        if encoder.schemas.is_some()
            && encoder.value.is_none()
            && !produce.json
            && !encoding.schemas.is_raw(Part::Value)
        {
            note(format!("hint: the registry has no subject {topic}-value, so values are sent as they are."));
        }
        Ok(encoder)
    }

    pub(super) fn has_value_schema(&self) -> bool {
        self.value.is_some()
    }

    fn choose(&mut self, part: Part) -> Result<Option<Target>, Failure> {
        let (name, (selector, message)) = (part.name(), self.encoding.of(part));
        let is_required = selector.is_some() || message.is_some();
        let schemas = match (&mut self.schemas, self.encoding.schemas.is_raw(part)) {
            (Some(schemas), false) => schemas,
            _ if !is_required => return Ok(None),
            (_, true) => return Err(Failure::of_usage(format!("--raw excludes --{name}-schema and --{name}-message"))),
            (None, false) => return Err(registry::missing()),
        };
        let usual_subject = part.subject(&self.topic);
        let stored = match selector {
            Some(Selector::Id(id)) => schemas.registry.by_id(*id, Some(&usual_subject)),
            Some(Selector::Subject(subject, version)) => schemas.registry.by_version(subject, *version, false),
            None => schemas.registry.by_version(&usual_subject, Version::Latest, false),
        };
        let stored = match stored {
            Err(RegistryError::Refused { code: SUBJECT_NOT_FOUND, .. }) if !is_required => return Ok(None),
            stored => stored?,
        };
        let is_in_header = self.encoding.schema_in_header;
        let guid = stored.guid.as_deref().and_then(|guid| parse_id(guid).ok());
        let id = stored.id.filter(|_| !is_in_header).map(SchemaId::Id).or(guid).ok_or_else(|| {
            Failure::new("the registry gives this schema no GUID").remedy("Leave --schema-in-header out.")
        })?;
        Ok(Some(Target { parsed: schemas.parse(&stored)?, id, is_in_header }))
    }

    /// Returns the bytes of a key or value, and keeps the header that names its schema true.
    pub(super) fn encode<'c>(
        &mut self,
        part: Part,
        content: Content<'c>,
        headers: &mut Vec<InputHeader<'_>>,
    ) -> Result<Option<Cow<'c, [u8]>>, Failure> {
        let name = part.name();
        let Some(target) = self.target(part, &content, headers)? else {
            if matches!(content, Content::Decoded(_)) {
                remove_schema_header(headers, part);
            }
            return Ok(content.into_bytes());
        };
        let Target { parsed, id, is_in_header } = &target;
        if parsed.has_rules {
            return Err(Failure::new(format!("schema {id} has rules, which may check or encrypt fields"))
                .remedy("This command cannot run them. Use one of Confluent's serializers."));
        }
        let payload = target.payload(content, self.encoding.of(part).1).map_err(|failure| {
            failure.during(&format!("the {name} does not fit schema {id}")).remedy(format!(
                "`corelane schemas get --id {id}` prints the schema. --raw={name} sends {name}s without one."
            ))
        })?;
        let position = remove_schema_header(headers, part);
        if !is_in_header {
            return Ok(Some(target.framed(&payload).into()));
        }
        let is_protobuf = parsed.schema.format() == Format::Protobuf;
        let (indexes, data) = payload.split_at(if is_protobuf { message_indexes_bytes(&payload) } else { 0 });
        headers.insert(position, (part.header().into(), Some(target.framed(indexes).into())));
        Ok(Some(data.to_vec().into()))
    }

    /// An option takes precedence over the record's own schema, and that over the topic's subject.
    fn target(
        &mut self,
        part: Part,
        content: &Content<'_>,
        headers: &[InputHeader<'_>],
    ) -> Result<Option<Target>, Failure> {
        let header = headers.iter().rfind(|(key, _)| **key == *part.header()).and_then(|(_, value)| value.as_deref());
        let chosen = if part == Part::Key { &self.key } else { &self.value };
        match content {
            _ if self.encoding.schemas.is_raw(part) => Ok(None),
            Content::Null | Content::Binary(_) => Ok(None),
            // `consume --raw --json` prints encoded data as a string if it happens to be UTF-8.
            Content::String(text) if unframe(text.as_bytes(), header).is_some() => Ok(None),
            Content::Decoded(Decoded { id, .. }) if self.encoding.of(part).0.is_none() => {
                let missing = || registry::missing().during(&format!("{}_schema", part.name()));
                let parsed = self.schemas.as_mut().ok_or_else(missing)?.get(*id, part.subject(&self.topic))?;
                let is_in_header = self.encoding.schema_in_header || unframe(&[], header).is_some();
                Ok(Some(Target { parsed, id: *id, is_in_header }))
            }
            _ => Ok(chosen.clone()),
        }
    }
}

impl Target {
    fn payload(&self, content: Content<'_>, message: Option<&str>) -> Result<Vec<u8>, Failure> {
        let schema = &self.parsed.schema;
        let as_json = |text: &str| schema.encode_with_warning(text, message);
        let as_string = |text: &str| as_json(&serde_json::Value::from(text).to_string());
        let encoded = match content {
            Content::Decoded(decoded) => {
                let own = decoded.message.as_deref().filter(|_| schema.format() == Format::Protobuf);
                schema.encode_with_warning(&decoded.json, message.or(own))
            }
            // A topic without schemas has its JSON documents printed as strings.
            Content::String(text) => as_string(&text).or_else(|_| as_json(&text)),
            other => {
                let bytes = other.into_bytes().unwrap_or_default();
                let text = str::from_utf8(&bytes).map_err(|_| Failure::new("it is not JSON in UTF-8"))?;
                match as_json(text) {
                    // A string needs no quotes, but broken JSON must not pass for one.
                    Err(error) if !text.trim_start().starts_with(['{', '[', '"']) => {
                        as_string(text).ok().filter(|(_, warning)| warning.is_none()).ok_or(error)
                    }
                    encoded => encoded,
                }
            }
        };
        let (payload, warning) = encoded.map_err(|error| Failure::new(error.to_string()))?;
        if let Some(warning) = warning {
            static WARNED: Once = Once::new();
            WARNED.call_once(|| note(format!("warning: {warning}. Further such values get no warning.")));
        }
        Ok(payload)
    }

    fn framed(&self, bytes: &[u8]) -> Vec<u8> {
        match self.id {
            SchemaId::Id(id) => frame(id, bytes),
            SchemaId::Guid(guid) => [&[1][..], &guid, bytes].concat(),
        }
    }
}

/// Returns the position for a new header that names the schema.
fn remove_schema_header(headers: &mut Vec<InputHeader<'_>>, part: Part) -> usize {
    let position = headers.iter().position(|(key, _)| **key == *part.header()).unwrap_or(headers.len());
    headers.retain(|(key, _)| **key != *part.header());
    position
}

/// The length of the zigzag varints that begin a Protobuf payload: a count, and so many indexes. The count has one
/// byte, because messages nest at most 31 deep.
fn message_indexes_bytes(payload: &[u8]) -> usize {
    let count = payload.first().map_or(0, |zigzag| usize::from(zigzag >> 1));
    payload.split_inclusive(|byte| *byte < 0x80).take(1 + count).map(<[u8]>::len).sum()
}
