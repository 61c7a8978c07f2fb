//! Parses the schema in a request with its references, and finds it among the versions of a subject.

use std::collections::{BTreeMap, BTreeSet};

use corelane_formats::limits::{REFERENCES_MAX, SCHEMA_BYTES_MAX};
use corelane_formats::{Format, Schema};
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::Value;

use super::Api;
use super::request::subject_name;
use crate::error::{Code, Error, Result};
use crate::limits::REFERENCE_DEPTH_MAX;
use crate::record::{Reference, SchemaValue, is_blank, null_as_default};
use crate::state::{State, Version};

/// Fields of a response that come back when a client posts what it got.
const ECHOED_FIELDS: [&str; 4] = ["subject", "guid", "ts", "deleted"];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "an object with the field `schema`")]
struct Body {
    schema: Option<Value>,
    schema_type: Option<String>,
    #[serde(default, deserialize_with = "null_as_default")]
    references: Vec<Reference>,
    id: Option<i32>,
    version: Option<i32>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

/// The schema in a request.
pub(super) struct Candidate {
    pub(super) schema: Schema,
    /// As it would be stored, but without id and version.
    pub(super) value: SchemaValue,
    pub(super) wanted_id: Option<i32>,
    pub(super) wanted_version: Option<i32>,
    is_normalized: bool,
}

impl<'a> Api<'a> {
    pub(super) fn candidate(self, subject: &str) -> Result<Candidate> {
        let Body { schema, schema_type, mut references, id, version, others } = self.request.json()?;
        if let Some((name, _)) =
            others.iter().find(|(name, it)| !is_blank(it) && !ECHOED_FIELDS.contains(&name.as_str()))
        {
            let remedy = "send an object with schema, and if needed schemaType and references";
            return Err(Error::unsupported(&format!("the field '{name}'"), remedy));
        }
        let Some(Value::String(text)) = schema else {
            return Err(Code::InvalidSchema.because("The field 'schema' must hold the text of the schema as a string."));
        };
        let format =
            schema_type.filter(|name| !name.is_empty()).map_or(Ok(Format::Avro), |name| format_named(&name))?;
        references.iter_mut().try_for_each(|reference| self.pin(reference))?;
        let is_normalized = self.request.flag("normalize")? || self.rules(subject).normalizes;
        if is_normalized {
            references.sort();
            references.dedup();
        }
        let schema = self.parse(format, &text, &references)?;
        let value = SchemaValue {
            subject: subject.to_owned(),
            schema_type: (format != Format::Avro).then(|| format.name().to_owned()),
            references,
            schema: text_of(&schema, is_normalized),
            ..SchemaValue::default()
        };
        // Clients send 0 or -1 for "any".
        let (wanted_id, wanted_version) = (id.filter(|id| *id > 0), version.filter(|version| *version > 0));
        Ok(Candidate { schema, value, wanted_id, wanted_version, is_normalized })
    }

    /// Replaces version -1 by the latest one, so that the schema keeps its meaning.
    fn pin(self, reference: &mut Reference) -> Result<()> {
        reference.subject = subject_name(&reference.subject)?.to_owned();
        if reference.version == -1 {
            reference.version = self.state.latest(&reference.subject).ok_or_else(|| missing(reference))?.version;
        }
        Ok(())
    }

    /// The checks that only a new version must pass.
    pub(super) fn validate(self, candidate: &Candidate) -> Result<()> {
        let is_deleted = |it: &&Reference| self.state.version(&it.subject, it.version).is_none_or(|it| it.deleted);
        match candidate.value.references.iter().find(is_deleted) {
            Some(reference) => Err(missing(reference)),
            None => Ok(candidate.schema.validate()?),
        }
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

    /// The versions of the candidate's subject that have its schema: live ones first, and among them the newest.
    pub(super) fn matches(self, candidate: &Candidate) -> Result<Vec<&'a Version>> {
        let Candidate { value, is_normalized, .. } = candidate;
        let sha256 = |text: &str| digest(&SHA256, text.as_bytes()).as_ref().to_vec();
        let (wanted, references) = (sha256(&value.schema), BTreeSet::from_iter(&value.references));
        let mut found = Vec::new();
        for version in self.state.versions(&value.subject).rev() {
            if version.type_name() != value.type_name() || BTreeSet::from_iter(&version.references) != references {
                continue;
            }
            // The stored text may be another registry's layout of the same schema, or not normalized.
            let cached = &version.digests[usize::from(*is_normalized)];
            if version.schema != value.schema && cached.get().is_none() {
                let parsed = self.parse_stored(version).ok();
                self.request.check_time()?;
                cached.get_or_init(|| parsed.map(|schema| sha256(&text_of(&schema, *is_normalized))));
            }
            let is_same = version.schema == value.schema || cached.get().and_then(Option::as_ref) == Some(&wanted);
            if is_same && self.state.fits_id(version) {
                found.push(version);
            }
        }
        found.sort_by_key(|version| version.deleted);
        Ok(found)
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

fn text_of(schema: &Schema, is_normalized: bool) -> String {
    if is_normalized { schema.normalized() } else { schema.canonical().to_owned() }
}

fn format_named(name: &str) -> Result<Format> {
    let unknown = || Code::InvalidSchema.because(format!("schemaType '{name}' is not AVRO, JSON or PROTOBUF."));
    Format::from_name(name).ok_or_else(unknown)
}

fn missing(Reference { name, subject, version }: &Reference) -> Error {
    let message = format!("Reference '{name}' needs version {version} of subject '{subject}'; register that first.");
    Code::InvalidSchema.because(message)
}
