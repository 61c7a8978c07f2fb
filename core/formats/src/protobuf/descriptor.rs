//! Turns a serialized `FileDescriptorProto` into `.proto` text. Clients outside Java register their schemas in this
//! form.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage as _, Value};

use super::options::quoted;
use super::source::{NO_EDITIONS, check_size};
use crate::error::{Error, Result, ensure};
use crate::limits::{Budget, RECORD_BYTES_MAX};

/// `.proto` text is never base64: every statement has a `;` or a `{`.
pub(super) fn from_base64(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(crate::without_bom(text).trim().replace(['\r', '\n'], "")).ok()
}

pub(super) struct Printed {
    pub text: String,
    /// The number of an option that the text lacks, because the pool does not define it.
    pub unknown_option: Option<u32>,
}

pub(super) fn print(bytes: &[u8], pool: &DescriptorPool) -> Result<Printed> {
    ensure!(bytes.len() <= RECORD_BYTES_MAX, "the descriptor exceeds the limit of {RECORD_BYTES_MAX} bytes");
    let invalid = |error| Error::new(format!("the schema is neither .proto text nor a descriptor in base64: {error}"));
    let standard = FileDescriptorProto::default().descriptor();
    let with_extensions =
        pool.get_message_by_name(standard.full_name()).filter(|_| !super::link::redefines_descriptors(pool));
    let mut message = DynamicMessage::decode(with_extensions.unwrap_or(standard), bytes).map_err(invalid)?;
    message.clear_field_by_name("source_code_info");
    let mut speller = Speller::default();
    speller.declaration(&mut message, 0)?;
    let file: FileDescriptorProto = message.transcode_to().map_err(invalid)?;
    ensure!(matches!(file.syntax(), "" | "proto2" | "proto3"), "{NO_EDITIONS}");
    Ok(Printed { text: super::print::canonical(&file), unknown_option: speller.unknown_option })
}

/// Rewrites all options as the parser would deliver them: as names and values in text.
#[derive(Default)]
struct Speller {
    declarations: usize,
    unknown_option: Option<u32>,
    budget: Budget,
}

/// One value of a field, in Protobuf's text format.
struct Assignment {
    name: NamePart,
    value: String,
}

impl Speller {
    fn declaration(&mut self, message: &mut DynamicMessage, depth: usize) -> Result<()> {
        self.declarations += 1;
        check_size(depth, self.declarations)?;
        for (field, value) in message.fields_mut() {
            match (field.name(), value) {
                ("options", Value::Message(options)) => self.options(options)?,
                (_, Value::List(items)) => {
                    for item in items.iter_mut().filter_map(Value::as_message_mut) {
                        self.declaration(item, depth + 1)?;
                    }
                }
                ("name", _) if depth == 0 => {}
                ("name" | "package" | "type_name" | "extendee" | "input_type" | "output_type", Value::String(name)) => {
                    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.".contains(&byte));
                    ensure!(is_name, "'{name:.80}' in the descriptor is not a valid name");
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn options(&mut self, options: &mut DynamicMessage) -> Result<()> {
        let descriptor = options.descriptor();
        let spelled_type = descriptor.parent_pool().get_message_by_name("google.protobuf.UninterpretedOption");
        let spelled_type = spelled_type.ok_or_else(|| Error::new("google/protobuf/descriptor.proto is incomplete"))?;
        let mut list = Vec::new();
        for Assignment { name, value } in self.assignments(options, 0)? {
            let option = UninterpretedOption { name: vec![name], identifier_value: Some(value), ..Default::default() };
            let mut spelled = DynamicMessage::new(spelled_type.clone());
            spelled.transcode_from(&option).map_err(Error::new)?;
            list.push(Value::Message(spelled));
        }
        *options = DynamicMessage::new(descriptor);
        options.try_set_field_by_name("uninterpreted_option", Value::List(list)).map_err(Error::new)
    }

    /// The library's own text format prints maps in a random order, which would give one schema many ids.
    fn assignments(&mut self, message: &DynamicMessage, depth: usize) -> Result<Vec<Assignment>> {
        self.unknown_option = self.unknown_option.or(message.unknown_fields().next().map(|field| field.number()));
        let fields = message.fields().map(|(field, value)| (field.name().to_owned(), false, field.kind(), value));
        let extensions =
            message.extensions().map(|(field, value)| (field.full_name().to_owned(), true, field.kind(), value));
        let mut assignments = Vec::new();
        for (name, is_extension, kind, value) in fields.chain(extensions) {
            for value in self.values(&kind, value, depth)? {
                self.budget.spend_bytes(name.len() + value.len())?;
                assignments.push(Assignment { name: NamePart { name_part: name.clone(), is_extension }, value });
            }
        }
        Ok(assignments)
    }

    /// The text of a value, or of each element of a list or a map.
    fn values(&mut self, kind: &Kind, value: &Value, depth: usize) -> Result<Vec<String>> {
        self.declarations += 1;
        check_size(depth, self.declarations)?;
        let mut texts = Vec::new();
        match (value, kind) {
            (Value::List(items), _) => {
                for item in items {
                    texts.extend(self.values(kind, item, depth)?);
                }
            }
            (Value::Map(entries), Kind::Message(entry)) => {
                for (key, value) in entries {
                    let key = self.values(&entry.map_entry_key_field().kind(), &key.clone().into(), depth)?.concat();
                    let value = self.values(&entry.map_entry_value_field().kind(), value, depth)?.concat();
                    texts.push(format!("{{ key: {key} value: {value} }}"));
                }
                texts.sort_unstable();
            }
            (Value::Message(message), _) => {
                let fields = self.assignments(message, depth + 1)?.into_iter().map(|Assignment { name, value }| {
                    let (open, close) = if name.is_extension { ("[", "]") } else { ("", "") };
                    format!("{open}{}{close}: {value}", name.name_part)
                });
                texts.push(format!("{{ {} }}", fields.collect::<Vec<_>>().join(" ")));
            }
            (Value::EnumNumber(number), Kind::Enum(names)) => {
                texts.push(names.get_value(*number).map_or(number.to_string(), |value| value.name().to_owned()));
            }
            (Value::String(text), _) => texts.push(quoted(text)),
            _ => texts.push(value.to_string()),
        }
        Ok(texts)
    }
}
