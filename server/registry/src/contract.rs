//! The metadata and the rules of a schema, which Confluent calls its data contract. They are part of its GUID.

use corelane_core::compact::CompactSort;
use serde_json::{Value, json};

/// The property that Confluent's registry gives a schema whose version the caller chose. It makes the id a new one.
const VERSION_PROPERTY: &str = "confluent:version";

/// The fields of a rule in the order of the hash, each with its default.
const RULE_FIELDS: [(&str, &str); 11] = [
    ("name", ""),
    ("doc", ""),
    ("kind", "TRANSFORM"),
    ("mode", "WRITEREAD"),
    ("type", ""),
    ("tags", ""),
    ("params", ""),
    ("expr", ""),
    ("onSuccess", ""),
    ("onFailure", ""),
    ("disabled", ""),
];

pub(crate) fn version_metadata(version: i32) -> Value {
    json!({"properties": {VERSION_PROPERTY: version.to_string()}})
}

/// Removes `confluent:version` from metadata, and returns it. One that is not a number stays.
pub(crate) fn take_version(metadata: &mut Value) -> Option<i32> {
    let properties = metadata.get_mut("properties")?.as_object_mut()?;
    let version = properties.get(VERSION_PROPERTY)?.as_str()?.parse().ok()?;
    properties.remove(VERSION_PROPERTY);
    Some(version)
}

/// The bytes that Confluent's registry hashes after a schema's text and references.
pub(crate) fn hashed_bytes(metadata: Option<Value>, rule_set: Option<Value>) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some(metadata) = metadata {
        out.push(1);
        ["tags", "properties", "sensitive"].iter().for_each(|name| append(&metadata[name], &mut out));
    }
    if let Some(rule_set) = rule_set {
        out.push(1);
        let lists = ["migrationRules", "domainRules", "encodingRules"].map(|name| rule_set[name].as_array());
        for rule in lists.into_iter().flatten().flatten() {
            for (name, default) in RULE_FIELDS {
                match &rule[name] {
                    Value::Null => out.extend(default.bytes()),
                    value => append(value, &mut out),
                }
            }
        }
        append(&rule_set["enableAt"], &mut out);
    }
    out
}

fn append(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Null | Value::Bool(false) => {}
        Value::Bool(true) => out.push(1),
        Value::Number(number) => out.extend(number.to_string().bytes()),
        Value::String(text) => out.extend(text.bytes()),
        Value::Array(items) => out.extend(sorted_set(items.iter().filter_map(Value::as_str)).concat().bytes()),
        Value::Object(members) => {
            for name in sorted_set(members.keys().map(String::as_str)) {
                out.extend(name.bytes());
                append(&value[name], out);
            }
        }
    }
}

/// Java orders strings by their UTF-16 units.
fn sorted_set<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut texts: Vec<_> = texts.collect();
    texts.compact_sort_by(|one, other| one.encode_utf16().cmp(other.encode_utf16()));
    texts.dedup();
    texts
}
