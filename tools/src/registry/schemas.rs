//! Names schemas, fetches them with their references, and caches the parsed ones.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::rc::Rc;

use corelane_formats::limits::{REFERENCES_MAX, SCHEMA_BYTES_MAX};
use corelane_formats::wire::SchemaId;
use corelane_formats::{Format, Reference, Schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Registry, RegistryError, segment, subject_query};
use crate::support::value_error::ValueError;

/// The cache is emptied when it has so many entries, or so many bytes of schema text.
const CACHED_SCHEMAS_MAX: usize = 10_000;
const CACHED_BYTES_MAX: usize = 16 << 20;
const REFERENCE_DEPTH_MAX: usize = 100;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Version {
    Latest,
    Number(i32),
}

impl Version {
    pub(crate) fn parse(text: &str) -> Result<Self, ValueError> {
        match text.parse() {
            Ok(number @ 1..) => Ok(Self::Number(number)),
            _ if text == "latest" => Ok(Self::Latest),
            _ => Err(ValueError::Expected("a version from 1 on, or latest")),
        }
    }

    /// Splits `SUBJECT[:VERSION]`. A subject may contain colons.
    pub(crate) fn split(text: &str) -> Result<(String, Self), ValueError> {
        let parts = text.rsplit_once(':').and_then(|(subject, version)| Some((subject, Self::parse(version).ok()?)));
        let (subject, version) = parts.unwrap_or((text, Self::Latest));
        Ok((parse_subject(subject)?, version))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Number(number) => write!(f, "{number}"),
        }
    }
}

/// A schema as the user names it.
#[derive(Clone, Debug)]
pub(crate) enum Selector {
    Id(SchemaId),
    Subject(String, Version),
}

impl Selector {
    /// Parses an id, a GUID or `SUBJECT[:VERSION]`.
    pub(crate) fn parse(text: &str) -> Result<Self, ValueError> {
        let subject = |_| Version::split(text).map(|(subject, version)| Self::Subject(subject, version));
        parse_id(text).map(Self::Id).or_else(subject)
    }
}

/// Refuses the names with which a path would stand for the whole registry.
pub(crate) fn parse_subject(text: &str) -> Result<String, ValueError> {
    match text {
        "" | "." | ".." => Err(ValueError::Expected("the name of a subject, such as orders-value")),
        _ => Ok(text.to_owned()),
    }
}

/// The prefix of a subject such as `:.prod:orders-value`. Each context of Confluent's registry has its own ids.
pub(crate) fn context_of(subject: &str) -> Option<&str> {
    subject.strip_suffix(subject.strip_prefix(":.")?.split_once(':')?.1)
}

/// The subject that a reference in a schema of `parent` means.
pub(crate) fn qualified(subject: &str, parent: &str) -> String {
    [context_of(parent).filter(|_| context_of(subject).is_none()).unwrap_or_default(), subject].concat()
}

/// Parses a numeric id or a GUID.
pub(crate) fn parse_id(text: &str) -> Result<SchemaId, ValueError> {
    let guid = u128::from_str_radix(&text.replace('-', ""), 16).ok().map(|bits| SchemaId::Guid(bits.to_be_bytes()));
    let guid = guid.filter(|guid| guid.to_string().eq_ignore_ascii_case(text));
    text.parse().ok().map(SchemaId::Id).or(guid).ok_or(ValueError::Expected("a schema's number or its GUID"))
}

/// A schema as a registry returns it. The fields that are present depend on the call and on the registry.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Stored {
    pub(crate) subject: Option<String>,
    pub(crate) version: Option<i32>,
    pub(crate) id: Option<i32>,
    pub(crate) guid: Option<String>,
    #[serde(default = "default_type")]
    pub(crate) schema_type: String,
    references: Option<Vec<Link>>,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    metadata: Value,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    rule_set: Value,
    pub(crate) schema: String,
}

fn default_type() -> String {
    Format::default().name().to_owned()
}

/// A reference to another schema.
#[derive(Deserialize, Serialize)]
pub(crate) struct Link {
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) version: i32,
}

impl Registry {
    /// The registry prefers a context in which `subject` has this id.
    pub(crate) fn by_id(&mut self, id: SchemaId, subject: Option<&str>) -> Result<Stored, RegistryError> {
        let query = subject_query(subject);
        Ok(match id {
            SchemaId::Id(id) => Stored { id: Some(id), ..self.get(&format!("/schemas/ids/{id}{query}"))? },
            SchemaId::Guid(_) => Stored { guid: Some(id.to_string()), ..self.get(&format!("/schemas/guids/{id}"))? },
        })
    }

    /// With `deleted`, this also finds a soft-deleted version.
    pub(crate) fn by_version(
        &mut self,
        subject: &str,
        version: Version,
        deleted: bool,
    ) -> Result<Stored, RegistryError> {
        self.get(&format!("/subjects/{}/versions/{version}?deleted={deleted}", segment(subject)))
    }
}

pub(crate) struct Parsed {
    pub(crate) schema: Schema,
    /// The schema has rules that a serializer must run, such as the encryption of fields.
    pub(crate) has_rules: bool,
}

/// Also remembers missing schemas, because any bytes that begin with a zero seem to name one.
pub(crate) struct SchemaCache {
    pub(crate) registry: Registry,
    schemas: HashMap<(SchemaId, String), Result<Rc<Parsed>, RegistryError>>,
    text_bytes: usize,
}

/// The direct and indirect references of one schema.
#[derive(Default)]
struct References {
    names: HashSet<String>,
    /// Each comes after those that it needs.
    ordered: Vec<Reference>,
    text_bytes: usize,
}

impl SchemaCache {
    pub(crate) fn new(registry: Registry) -> Self {
        Self { registry, schemas: HashMap::new(), text_bytes: 0 }
    }

    pub(crate) fn get(&mut self, id: SchemaId, subject: String) -> Result<Rc<Parsed>, RegistryError> {
        let key = (id, subject);
        if let Some(known) = self.schemas.get(&key) {
            return known.clone();
        }
        if self.schemas.len() >= CACHED_SCHEMAS_MAX || self.text_bytes > CACHED_BYTES_MAX {
            self.schemas.clear();
            self.text_bytes = 0;
        }
        let parsed = self.registry.by_id(id, Some(&key.1)).and_then(|stored| self.parse(&stored));
        self.schemas.insert(key, parsed.clone());
        parsed
    }

    /// Fetches the references of a schema, and parses it.
    pub(crate) fn parse(&mut self, stored: &Stored) -> Result<Rc<Parsed>, RegistryError> {
        let format = Format::from_name(&stored.schema_type)
            .ok_or_else(|| RegistryError::InvalidSchema(format!("its type {} is unknown", stored.schema_type)))?;
        let mut references = References::default();
        self.fetch_references(stored, 0, &mut references)?;
        self.text_bytes += references.text_bytes;
        let schema = Schema::parse(format, &stored.schema, &references.ordered)
            .map_err(|error| RegistryError::InvalidSchema(error.to_string()))?;
        let has_rules = ["domainRules", "encodingRules"].iter().any(|kind| stored.rule_set[kind].get(0).is_some());
        Ok(Rc::new(Parsed { schema, has_rules }))
    }

    fn fetch_references(&mut self, stored: &Stored, depth: usize, all: &mut References) -> Result<(), RegistryError> {
        all.text_bytes += stored.schema.len();
        if depth > REFERENCE_DEPTH_MAX || all.names.len() > REFERENCES_MAX || all.text_bytes > SCHEMA_BYTES_MAX {
            return Err(RegistryError::InvalidSchema("it is too large, or has too many references".to_owned()));
        }
        for link in stored.references.iter().flatten() {
            if all.names.insert(link.name.clone()) {
                let subject = qualified(&link.subject, stored.subject.as_deref().unwrap_or_default());
                // Old records may need a version that was soft-deleted since.
                let other = self.registry.by_version(&subject, Version::Number(link.version), true)?;
                self.fetch_references(&other, depth + 1, all)?;
                all.ordered.push(Reference { name: link.name.clone(), text: other.schema });
            }
        }
        Ok(())
    }
}
