//! Converts Protobuf records from and to Protobuf's JSON mapping.

use std::io;

use prost::Message as _;
use prost_reflect::prost_types::Any;
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage as _, SerializeOptions, Value};

use super::indexes::unknown_message;
use super::{Protobuf, cost, from_json};
use crate::error::{Error, Result, bail, ensure};
use crate::json::Json;
use crate::limits::{Budget, OUTPUT_BYTES_MAX, PROTOBUF_RECORD_DEPTH_MAX};

/// The messages that a file declares, nested ones included.
pub(super) fn messages(file: &FileDescriptor) -> impl Iterator<Item = MessageDescriptor> {
    file.parent_pool().all_messages().filter(move |message| message.parent_file() == *file && !message.is_map_entry())
}

pub(super) fn message_named(file: &FileDescriptor, full_name: &str) -> Option<MessageDescriptor> {
    file.parent_pool().get_message_by_name(full_name).filter(|message| message.parent_file() == *file)
}

impl Protobuf {
    pub(crate) fn message_names(&self) -> Vec<String> {
        messages(&self.file_of_records().1).map(|message| message.full_name().to_owned()).collect()
    }

    /// A client that counts in its own descriptor may use the id of a text with `map<K, V>`. Only the fields show that.
    pub(crate) fn read_message_type(&self, payload: &mut &[u8]) -> Result<MessageDescriptor> {
        let candidates = self.read_indexes(payload)?;
        let fits = |message: &MessageDescriptor| read(message.clone(), payload).is_ok();
        match candidates {
            [Some(usual), Some(other)] if usual != other && !fits(&usual) && fits(&other) => Ok(other),
            [usual, other] => usual.or(other).ok_or_else(unknown_message),
        }
    }

    pub(crate) fn decode(&self, mut payload: &[u8]) -> Result<String> {
        let message = read(self.read_message_type(&mut payload)?, payload)?;
        let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
        let mut serializer = serde_json::Serializer::with_formatter(BoundedBytes(Vec::new()), BoundedDepth(0));
        message.serialize_with_options(&mut serializer, &options).map_err(Error::new)?;
        String::from_utf8(serializer.into_inner().0).map_err(Error::new)
    }

    /// The message of this name, or the first.
    pub(super) fn chosen_message(&self, name: Option<&str>) -> Result<MessageDescriptor> {
        let (_, file) = self.file_of_records();
        let found = name.map_or(messages(&file).next(), |name| {
            message_named(&file, name).or_else(|| message_named(&file, &format!("{}.{name}", file.package_name())))
        });
        let Some(descriptor) = found else {
            bail!("the schema has no such message; it has [{}]", self.message_names().join(", "))
        };
        Ok(descriptor)
    }

    pub(crate) fn encode(&self, text: &str, json: &Json, name: Option<&str>) -> Result<Vec<u8>> {
        let descriptor = self.chosen_message(name)?;
        let mut payload = Vec::new();
        self.write_indexes(&descriptor, &mut payload);
        cost::charge_json(descriptor.parent_pool(), text, &mut Budget::default())?;
        let message = from_json::read(&descriptor, text, json).map_err(Error::new)?;
        check_fields(&message, &mut Budget::default())?;
        payload.extend(message.encode_to_vec());
        Ok(payload)
    }
}

fn read(descriptor: MessageDescriptor, bytes: &[u8]) -> Result<DynamicMessage> {
    let mut budget = Budget::default();
    let message = cost::decode(descriptor, bytes, &mut budget)?;
    check_fields(&message, &mut budget).map(|()| message)
}

/// The library would drop unknown fields from the JSON, and accept a message without its required fields.
fn check_fields(message: &DynamicMessage, budget: &mut Budget) -> Result<()> {
    let descriptor = message.descriptor();
    budget.enter()?;
    budget.spend(descriptor.fields().len() + descriptor.extensions().len())?;
    if let Some(unknown) = message.unknown_fields().next() {
        bail!("the record has a field {} that {} does not declare", unknown.number(), descriptor.full_name())
    }
    for field in descriptor.fields().filter(|field| field.is_required()) {
        ensure!(message.has_field(&field), "the required field '{}' is missing", field.name());
    }
    if let Some(content) = content_of_any(message, budget)? {
        check_fields(&content, budget)?;
    }
    for (field, value) in message.fields() {
        check_value(value, budget).map_err(|error| error.within(field.name()))?;
    }
    for (field, value) in message.extensions() {
        check_value(value, budget).map_err(|error| error.within(field.name()))?;
    }
    budget.leave();
    Ok(())
}

fn check_value(value: &Value, budget: &mut Budget) -> Result<()> {
    let items = value.as_list().unwrap_or(std::slice::from_ref(value));
    let entries = value.as_map().into_iter().flat_map(|map| map.values());
    items.iter().chain(entries).filter_map(Value::as_message).try_for_each(|inner| check_fields(inner, budget))
}

/// The library decodes the content of an `Any` while it prints it. It is decoded here first, within the budget.
fn content_of_any(message: &DynamicMessage, budget: &mut Budget) -> Result<Option<DynamicMessage>> {
    let descriptor = message.descriptor();
    if descriptor.full_name() != "google.protobuf.Any" {
        return Ok(None);
    }
    let Any { type_url, value } = message.transcode_to().map_err(Error::new)?;
    let content = type_url.rsplit('/').next().and_then(|name| descriptor.parent_pool().get_message_by_name(name));
    content.map(|content| cost::decode(content, &value, budget)).transpose()
}

struct BoundedBytes(Vec<u8>);

impl io::Write for BoundedBytes {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() > OUTPUT_BYTES_MAX {
            return Err(io::Error::other(format!("the JSON exceeds the limit of {OUTPUT_BYTES_MAX} bytes")));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The library begins to count the depth anew in each `Any`.
struct BoundedDepth(usize);

impl serde_json::ser::Formatter for BoundedDepth {
    fn begin_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 += 1;
        if self.0 > PROTOBUF_RECORD_DEPTH_MAX {
            return Err(io::Error::other(format!(
                "the nesting is deeper than the limit of {PROTOBUF_RECORD_DEPTH_MAX} levels"
            )));
        }
        writer.write_all(b"{")
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 -= 1;
        writer.write_all(b"}")
    }
}
