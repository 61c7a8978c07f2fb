//! Protocol Buffers, with `protox-parse` as the parser and `prost-reflect` for names and records.
//!
//! Both libraries trust their input: not every recursion has a limit, and some inconsistent descriptors cause a panic.
//! `source`, `link` and `cost` check it first. A client's descriptor is printed and parsed again, and gets the same
//! checks.

mod aggregate;
mod builtin;
mod compare;
mod cost;
mod descriptor;
mod from_json;
mod identity;
mod imports;
mod indexes;
mod link;
mod options;
mod print;
mod record;
mod sample;
mod source;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage as _};

pub(crate) use self::compare::compare;
use crate::Reference;
use crate::error::{Error, Result};

#[derive(Debug)]
pub(crate) struct Protobuf {
    /// The file with its type names and options as the user wrote them.
    written: FileDescriptorProto,
    /// Direct and indirect imports, each after those that it needs.
    imports: Vec<FileDescriptorProto>,
    /// The file with its names resolved, and with only those options that affect the encoding.
    linked: FileDescriptor,
    pub is_descriptor: bool,
    /// Confluent's registry stores a file with an unknown import, if it uses no type of it.
    pub missing_import: Option<Error>,
}

impl Protobuf {
    pub(crate) fn parse(text: &str, references: &[Reference]) -> Result<Self> {
        let imports::Files { written, imports, missing_import } = imports::load(text, references)?;
        let linked = link::link(&written, &imports).map_err(|error| missing_import.clone().unwrap_or(error))?;
        Ok(Self { written, imports, linked, is_descriptor: descriptor::from_base64(text).is_some(), missing_import })
    }

    /// The stored text must be within the parser's limits too. It can have more statements and longer names.
    pub(crate) fn validate(&self) -> Result<()> {
        link::check_scopes(&self.written, &self.imports)?;
        [self.canonical(), self.normalized()].iter().try_for_each(|text| source::parse("", text, &mut 0).map(drop))
    }

    pub(crate) fn canonical(&self) -> String {
        print::canonical(&self.written)
    }

    pub(crate) fn folded(&self) -> Option<String> {
        indexes::needs_entries(&self.written).then(|| print::folded(&self.written, false))
    }

    pub(crate) fn normalized(&self) -> String {
        print::folded(&link::qualified(&self.written, &self.linked), true)
    }

    /// The `FileDescriptorProto` in base64.
    pub(crate) fn serialized(&self, has_entries_last: bool) -> Result<String> {
        let mut written = self.written.clone();
        if has_entries_last {
            indexes::move_implied_entries_last(&mut written.message_type);
        }
        let file = link::with_options(&written, &self.imports, &self.linked);
        let file = file.map_or_else(|| link::link(&written, &self.imports), Ok)?;
        // Linking has flattened the imports. A dynamic message keeps the custom options while they are restored.
        let mut message =
            DynamicMessage::decode(self.written.descriptor(), &*file.encode_to_vec()).map_err(Error::new)?;
        message.clear_field_by_name("dependency");
        let imports = FileDescriptorProto {
            dependency: self.written.dependency.clone(),
            public_dependency: self.written.public_dependency.clone(),
            ..FileDescriptorProto::default()
        };
        message.transcode_from(&imports).map_err(Error::new)?;
        Ok(BASE64_STANDARD.encode(message.encode_to_vec()))
    }
}
