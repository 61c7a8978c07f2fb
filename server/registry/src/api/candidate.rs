//! Parses the schema in a request with its references.

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::compact::CompactSort;
use corelane_formats::limits::{REFERENCES_MAX, SCHEMA_BYTES_MAX};
use corelane_formats::{Format, Schema, pretty_json};
use serde::Deserialize;
use serde_json::Value;

use super::Api;
use super::request::subject_name;
use super::settings::{Mode, Rules};
use crate::contract::take_version;
use crate::error::{Code, Error, Result};
use crate::limits::REFERENCE_DEPTH_MAX;
use crate::record::{Reference, SchemaValue, is_blank, null_as_default};
use crate::state::State;

/// Fields of a response that come back when a client posts what it got.
const ECHOED_FIELDS: [&str; 4] = ["subject", "guid", "ts", "deleted"];
/// Fields that would change the schema. Unknown fields are ignored, because newer clients add some.
const TAG_FIELDS: [&str; 3] = ["schemaTagsToAdd", "schemaTagsToRemove", "propagateSchemaTags"];

/// As the version of a registration or a reference.
pub(super) const LATEST: i32 = -1;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "an object with the field `schema`")]
struct Body {
    schema: Option<Value>,
    schema_type: Option<String>,
    #[serde(default, deserialize_with = "null_as_default")]
    references: Vec<Reference>,
    id: Option<i32>,
    version: Option<i32>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

/// The schema in a request.
pub(super) struct Candidate {
    /// A text that cannot be parsed is still found, if another registry has stored it.
    pub(super) schema: Result<Schema>,
    /// The text of the request, without a byte order mark.
    pub(super) sent: String,
    /// The text that an old schemas topic holds instead, without the map entries that the client counts.
    pub(super) former_text: Option<String>,
    /// As it would be stored, but without id and version.
    pub(super) value: SchemaValue,
    pub(super) wanted_id: Option<i32>,
    /// A number, or [`LATEST`].
    pub(super) wanted_version: Option<i32>,
    /// The `confluent:version` in its metadata.
    pub(super) metadata_version: Option<i32>,
    /// Its other metadata and its rules, if it has any.
    pub(super) contract_bytes: Option<Vec<u8>>,
    pub(super) is_normalized: bool,
}

impl Candidate {
    pub(super) fn parsed(&self) -> Result<&Schema> {
        self.schema.as_ref().map_err(Error::clone)
    }
}

impl Body {
    fn check_supported(&self, mode: Mode) -> Result<()> {
        if let Some(name) = TAG_FIELDS.iter().find(|name| self.others.get(**name).is_some_and(|it| !is_blank(it))) {
            return Err(Error::unsupported(&format!("the field '{name}'"), "write the tags into the schema"));
        }
        for (name, part) in [("metadata", &self.metadata), ("ruleSet", &self.rule_set)] {
            let mut part = part.clone().unwrap_or_default();
            // PHP, for one, writes an empty map as `[]`.
            if !part.is_object() && !is_blank(&part) {
                return Err(Code::InvalidSchema.because(format!("The field '{name}' must be an object.")));
            }
            take_version(&mut part);
            if mode != Mode::Import && !is_blank(&part) {
                return Err(Error::unsupported(&format!("the field '{name}' outside IMPORT mode"), "leave it out"));
            }
            if !is_blank(&part["sensitive"]) {
                return Err(Error::unsupported("sensitive metadata, which it cannot encrypt", "leave it out"));
            }
        }
        Ok(())
    }

    /// A misspelled `schemaType` or `references` may be the cause of a parser's error.
    fn explain(&self, error: Error) -> Error {
        match self.others.iter().find(|(name, it)| !is_blank(it) && !ECHOED_FIELDS.contains(&name.as_str())) {
            Some((name, _)) => error.code.because(format!("{} (The field '{name:.80}' is unknown.)", error.message)),
            None => error,
        }
    }
}

impl Api<'_> {
    pub(super) fn candidate(self, subject: &str) -> Result<Candidate> {
        let (mut body, mode) = (self.request.json::<Body>()?, self.mode(Some(subject)));
        body.check_supported(mode)?;
        let Some(Value::String(text)) = &body.schema else {
            return Err(Code::InvalidSchema.because("The field 'schema' must hold the text of the schema as a string."));
        };
        let sent = text.trim_start_matches('\u{feff}').to_owned();
        let format = body.schema_type.as_deref().filter(|it| !it.is_empty()).map_or(Ok(Format::Avro), format_named)?;
        body.references.iter_mut().try_for_each(|reference| self.pin(reference))?;
        let id = body.id.filter(|id| *id > 0);
        let is_import = mode == Mode::Import && id.is_some();
        let is_normalized = (self.request.flag("normalize")? || self.rules(subject).normalizes) && !is_import;
        if is_normalized {
            body.references.compact_sort();
            body.references.dedup();
        }
        let schema = self.parse(format, &sent, &body.references).map_err(|error| body.explain(error));
        let former_text = schema.as_ref().ok().filter(|_| !is_normalized).and_then(Schema::former_canonical);
        let value = SchemaValue {
            map_entries_last: former_text.is_none()
                && schema.as_ref().is_ok_and(|it| it.has_message_after_map() && !it.is_descriptor()),
            subject: subject.to_owned(),
            schema_type: (format != Format::Avro).then(|| format.name().to_owned()),
            references: body.references,
            metadata: body.metadata.filter(Value::is_object).map(Into::into),
            rule_set: body.rule_set.filter(Value::is_object).map(Into::into),
            schema: match &schema {
                Ok(schema) if is_normalized => schema.normalized(),
                Ok(schema) if !is_import || !is_readable_by_clients(schema, &sent) => schema.canonical().to_owned(),
                _ => sent.clone(),
            },
            ..SchemaValue::default()
        };
        Ok(Candidate {
            wanted_id: id,
            wanted_version: body.version.filter(|version| *version > 0 || *version == LATEST),
            metadata_version: value.metadata_version(),
            contract_bytes: value.has_contract().then(|| value.contract_bytes()),
            schema,
            sent,
            former_text,
            value,
            is_normalized,
        })
    }

    /// Replaces version -1 by the latest one, so that the schema keeps its meaning.
    fn pin(self, reference: &mut Reference) -> Result<()> {
        reference.subject = subject_name(&reference.subject)?.to_owned();
        if reference.version == LATEST {
            reference.version = self.state.latest(&reference.subject).ok_or_else(|| missing(reference))?.version;
        }
        Ok(())
    }

    /// The checks that only a new version must pass.
    pub(super) fn validate(self, candidate: &Candidate, rules: &Rules) -> Result<()> {
        let is_deleted = |it: &&Reference| self.state.version(&it.subject, it.version).is_none_or(|it| it.deleted);
        if let Some(reference) = candidate.value.references.iter().find(is_deleted) {
            return Err(missing(reference));
        }
        let schema = candidate.parsed()?;
        if rules.validates {
            let Err(flaw) = schema.validate() else { return Ok(()) };
            schema.validate_essentials()?;
            let remedy = "To register it as it is, set validateNewSchemas to false in the subject's /config.";
            return Err(Code::InvalidSchema.because(format!("Invalid schema: {flaw}. {remedy}")));
        }
        Ok(schema.validate_essentials()?)
    }

    pub(super) fn parse_stored(self, value: &SchemaValue) -> Result<Schema> {
        let parsed = format_named(value.type_name()).and_then(|it| self.parse(it, &value.schema, &value.references));
        parsed.map_err(|Error { code, message, .. }| {
            code.because(format!("Stored version {} of subject '{}': {message}", value.version, value.subject))
        })
    }

    fn parse(self, format: Format, text: &str, references: &[Reference]) -> Result<Schema> {
        self.request.check_time()?;
        let mut imports = Imports::default();
        imports.add(self.state, references, 0)?;
        Ok(Schema::parse(format, text, &imports.texts)?)
    }
}

/// The schemas that one schema refers to, directly or not, each after those that it needs.
#[derive(Default)]
struct Imports<'a> {
    texts: Vec<corelane_formats::Reference>,
    seen: BTreeSet<&'a Reference>,
    size_bytes: usize,
}

impl<'a> Imports<'a> {
    fn add(&mut self, state: &'a State, references: &'a [Reference], depth: usize) -> Result<()> {
        for reference in references {
            if !self.seen.insert(reference) {
                continue;
            }
            let version = state.version(&reference.subject, reference.version).ok_or_else(|| missing(reference))?;
            self.size_bytes += reference.name.len() + version.schema.len();
            if depth >= REFERENCE_DEPTH_MAX || self.seen.len() > REFERENCES_MAX || self.size_bytes > SCHEMA_BYTES_MAX {
                return Err(Code::TooLarge.because(format!(
                    "A schema may have {REFERENCES_MAX} references with {SCHEMA_BYTES_MAX} bytes, nested at most \
                     {REFERENCE_DEPTH_MAX} deep."
                )));
            }
            self.add(state, &version.references, depth + 1)?;
            self.texts.push(corelane_formats::Reference { name: reference.name.clone(), text: version.schema.clone() });
        }
        Ok(())
    }
}

/// Whether an import can keep the text. Consumers expect neither a descriptor nor comments in JSON.
fn is_readable_by_clients(schema: &Schema, text: &str) -> bool {
    if schema.format() == Format::Protobuf { !schema.is_descriptor() } else { pretty_json(text).is_some() }
}

fn format_named(name: &str) -> Result<Format> {
    let unknown = || Code::InvalidSchema.because(format!("schemaType '{name}' is not AVRO, JSON or PROTOBUF."));
    Format::from_name(name).ok_or_else(unknown)
}

fn missing(Reference { name, subject, version }: &Reference) -> Error {
    let message = format!("Reference '{name}' needs version {version} of subject '{subject}'; register that first.");
    Code::InvalidSchema.because(message)
}
