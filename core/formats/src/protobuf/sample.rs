//! A sample value of a Protobuf message, in the JSON mapping.

use std::collections::HashSet;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::Protobuf;
use crate::error::{Result, bail};
use crate::json::{Json, Members};
use crate::sample::{DATE_TIME, KEY, TEXT, Walk, entry, number};

/// [`TEXT`] in base64.
const BYTES: &str = "dGV4dA==";

impl Protobuf {
    pub(crate) fn sample(&self, mut walk: Walk, name: Option<&str>) -> Result<Json> {
        message(&self.chosen_message(name)?, &mut walk)
    }
}

fn message(descriptor: &MessageDescriptor, walk: &mut Walk) -> Result<Json> {
    Ok(match descriptor.full_name().strip_prefix("google.protobuf.").unwrap_or_default() {
        "Any" => bail!("the schema does not say which type an Any has"),
        "Timestamp" => DATE_TIME.into(),
        "Duration" => "1s".into(),
        "Struct" => entry(KEY, Some(TEXT.into())),
        "ListValue" => Json::Array(vec![TEXT.into()]),
        "Value" | "StringValue" | "FieldMask" => TEXT.into(),
        "BytesValue" => BYTES.into(),
        "BoolValue" => Json::Bool(false),
        "DoubleValue" | "FloatValue" | "Int32Value" | "Int64Value" | "UInt32Value" | "UInt64Value" => number(0),
        _ => walk.nested(descriptor.full_name().to_owned(), |walk| fields(descriptor, walk))?,
    })
}

fn fields(descriptor: &MessageDescriptor, walk: &mut Walk) -> Result<Json> {
    let (mut members, mut filled) = (Members::new(), HashSet::new());
    walk.charge(descriptor.fields().len())?;
    for field in descriptor.fields() {
        let oneof = field.field_descriptor_proto().oneof_index;
        let value = match oneof {
            Some(oneof) if filled.contains(&oneof) => None,
            _ if field.is_required() => Some(of_field(&field, walk).map_err(|error| error.within(field.name()))?),
            _ => walk.optional(|walk| of_field(&field, walk))?,
        };
        if let Some(value) = value {
            members.insert(field.name().to_owned(), value);
            filled.extend(oneof);
        }
    }
    Ok(Json::Object(Box::new(members)))
}

fn of_field(field: &FieldDescriptor, walk: &mut Walk) -> Result<Json> {
    walk.charge(field.name().len())?;
    let value = match field.kind() {
        Kind::Message(pair) if field.is_map() => {
            let key = match pair.map_entry_key_field().kind() {
                Kind::String => KEY,
                Kind::Bool => "false",
                _ => "0",
            };
            walk.nested(pair.full_name().to_owned(), |walk| {
                Ok(entry(key, Some(of_field(&pair.map_entry_value_field(), walk)?)))
            })?
        }
        Kind::Message(inner) => message(&inner, walk)?,
        Kind::Enum(constants) => constants.default_value().name().into(),
        Kind::String => TEXT.into(),
        Kind::Bytes => BYTES.into(),
        Kind::Bool => Json::Bool(false),
        Kind::Float | Kind::Double => number("0.0"),
        _ => number(0),
    };
    walk.charge(value.text_bytes())?;
    Ok(if field.is_list() { Json::Array(vec![value]) } else { value })
}
