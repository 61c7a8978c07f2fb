//! The records of the topic, in Confluent's format. Keys and values are JSON.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use corelane_formats::Format;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::contract;

/// Confluent's registry keeps the mode and the configuration of all its contexts under this subject.
pub(crate) const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";

/// A record to append. Without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) key: String,
    pub(crate) value: Option<String>,
}

/// The key of a record. A missing subject stands for the whole registry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(tag = "keytype", rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Key {
    Schema {
        subject: String,
        version: i32,
    },
    Config {
        subject: Option<String>,
    },
    Mode {
        subject: Option<String>,
    },
    /// Soft-deletes all versions up to the one in the value.
    DeleteSubject {
        subject: String,
    },
    /// Drops the soft-deleted versions.
    ClearSubject {
        subject: Option<String>,
    },
    /// Other registries do not read its value. Ours keeps the highest id there, which compaction could otherwise
    /// remove.
    Noop {},
}

impl Key {
    pub(crate) fn config(subject: Option<&str>) -> Self {
        Self::Config { subject: subject.map(str::to_owned) }
    }

    pub(crate) fn mode(subject: Option<&str>) -> Self {
        Self::Mode { subject: subject.map(str::to_owned) }
    }

    pub(crate) fn subject(&self) -> Option<&str> {
        match self {
            Self::Schema { subject, .. } | Self::DeleteSubject { subject } => Some(subject),
            Self::Config { subject } | Self::Mode { subject } | Self::ClearSubject { subject } => subject.as_deref(),
            Self::Noop {} => None,
        }
    }

    /// The key exactly as Confluent writes it, since compaction compares bytes.
    pub(crate) fn text(&self) -> String {
        /// The fields are in Confluent's order.
        #[derive(Serialize)]
        struct Fields<'a> {
            keytype: &'static str,
            #[serde(skip_serializing_if = "Option::is_none")]
            subject: Option<&'a str>,
            #[serde(skip_serializing_if = "Option::is_none")]
            version: Option<i32>,
            magic: u8,
        }

        let (keytype, version, magic) = match self {
            Self::Schema { version, .. } => ("SCHEMA", Some(*version), 1),
            Self::Config { .. } => ("CONFIG", None, 0),
            Self::Mode { .. } => ("MODE", None, 0),
            Self::DeleteSubject { .. } => ("DELETE_SUBJECT", None, 0),
            Self::ClearSubject { .. } => ("CLEAR_SUBJECT", None, 0),
            Self::Noop {} => ("NOOP", None, 0),
        };
        to_json(&Fields { keytype, subject: self.subject(), version, magic })
    }

    pub(crate) fn with(&self, value: &impl Serialize) -> Record {
        Record { key: self.text(), value: Some(to_json(value)) }
    }
}

/// A schema that another one imports under `name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(crate) struct Reference {
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) version: i32,
}

/// Any JSON value, kept as text because a tree can take many times the memory.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(from = "Value", into = "Value")]
pub(crate) struct JsonText(String);

impl From<Value> for JsonText {
    fn from(value: Value) -> Self {
        Self(value.to_string())
    }
}

impl From<JsonText> for Value {
    fn from(text: JsonText) -> Self {
        serde_json::from_str(&text.0).unwrap_or_default()
    }
}

/// The MD5 by which clients may name a schema instead of its id.
pub(crate) type Guid = [u8; 16];

/// The value of a `SCHEMA` record: one version of a subject.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaValue {
    pub(crate) subject: String,
    pub(crate) version: i32,
    pub(crate) id: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) md5: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) schema_type: Option<String>,
    #[serde(default, deserialize_with = "null_as_default", skip_serializing_if = "Vec::is_empty")]
    pub(crate) references: Vec<Reference>,
    /// Metadata and rules are passed on as they are. This registry itself only sets `confluent:version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) metadata: Option<JsonText>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rule_set: Option<JsonText>,
    pub(crate) schema: String,
    #[serde(default)]
    pub(crate) deleted: bool,
    /// Ours alone: a Protobuf text with a message after a map, whose clients count no implied map entries. Old
    /// records have the same text for clients that count them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) map_entries_last: bool,
    /// The timestamp of its record.
    #[serde(skip)]
    pub(crate) timestamp_ms: Option<i64>,
}

impl SchemaValue {
    pub(crate) fn key(&self) -> Key {
        Key::Schema { subject: self.subject.clone(), version: self.version }
    }

    pub(crate) fn type_name(&self) -> &str {
        self.schema_type.as_deref().unwrap_or(Format::Avro.name())
    }

    /// The JSON of its metadata and its rules.
    pub(crate) fn contract(&self) -> impl Iterator<Item = &str> {
        self.metadata.iter().chain(&self.rule_set).map(|json| json.0.as_str())
    }

    /// Whether it has rules, or metadata other than `confluent:version`.
    pub(crate) fn has_contract(&self) -> bool {
        self.metadata.iter().chain(&self.rule_set).cloned().map(Value::from).any(|mut part| {
            contract::take_version(&mut part);
            !is_blank(&part)
        })
    }

    pub(crate) fn metadata_version(&self) -> Option<i32> {
        contract::take_version(&mut self.metadata.clone()?.into())
    }

    pub(crate) fn contract_bytes(&self) -> Vec<u8> {
        contract::hashed_bytes(self.metadata.clone().map(Value::from), self.rule_set.clone().map(Value::from))
    }

    /// Whether both may have the same id. Texts are compared because MD5 collisions can be made.
    pub(crate) fn has_same_schema(&self, other: &Self) -> bool {
        (&self.schema, self.type_name(), &self.references) == (&other.schema, other.type_name(), &other.references)
            && self.contract().eq(other.contract())
    }

    /// Whether Confluent's registry surely wrote it. Ours stores a digest only beside metadata or rules.
    pub(crate) fn is_from_confluent(&self) -> bool {
        self.md5.is_some() && self.contract().next().is_none()
    }

    pub(crate) fn guid(&self) -> Guid {
        self.guid_with(&self.contract_bytes())
    }

    /// The GUID that hashes the JSON of metadata and rules. Headers of stored records may still hold it.
    pub(crate) fn former_guid(&self) -> Option<Guid> {
        self.contract().next().map(|_| self.guid_with(self.contract().collect::<String>().as_bytes()))
    }

    /// Puts the GUID into a new record that would otherwise also have a [former one](Self::former_guid).
    pub(crate) fn with_md5(self) -> Self {
        Self { md5: self.former_guid().map(|_| BASE64.encode(self.guid())), ..self }
    }

    fn guid_with(&self, contract: &[u8]) -> Guid {
        let stored = self.md5.as_ref().and_then(|text| BASE64.decode(text).ok()?.try_into().ok());
        stored.unwrap_or_else(|| {
            let mut digest = md5::Context::new();
            digest.consume(&self.schema);
            for reference in &self.references {
                digest.consume(&reference.name);
                digest.consume(&reference.subject);
                digest.consume(reference.version.to_be_bytes());
            }
            digest.consume(contract);
            digest.finalize().0
        })
    }
}

pub(crate) fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("the keys of all maps are strings")
}

pub(crate) fn null_as_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

/// Whether a value asks for nothing. Clients send such values for features that their user does not use.
pub(crate) fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) | Value::Number(_) => false,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.values().all(is_blank),
    }
}
