//! Resolves the names in parsed Protobuf files. It also refuses what protoc refuses and `prost-reflect` takes for
//! granted.

use std::collections::{HashMap, HashSet};

use indexmap::IndexSet;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, FieldDescriptorProto, FieldOptions, FileDescriptorProto,
    MessageOptions,
};
use prost_reflect::{DescriptorPool, FileDescriptor};

use super::options::{flag, is_map_entry, options_of};
use crate::error::{Error, Result, ensure};
use crate::limits::{Budget, NAME_BYTES_MAX, PROTOBUF_DEFAULT_BYTES_MAX, PROTOBUF_LIST_MAX, PROTOBUF_SCOPE_BYTES_MAX};

/// Links with only those options that affect the encoding. The others need no definition: Kafka Connect registers
/// schemas that use `(confluent.field_meta)` without importing it.
pub(super) fn link(file: &FileDescriptorProto, imports: &[FileDescriptorProto]) -> Result<FileDescriptor> {
    let linked = build(file, imports, true)?;
    for message in linked.parent_pool().all_messages() {
        let name = message.full_name();
        let numbers: HashSet<u32> = message.extensions().map(|extension| extension.number()).collect();
        ensure!(numbers.len() == message.extensions().len(), "two extensions of {name} have the same number");
        ensure!(numbers.len() <= PROTOBUF_LIST_MAX, "{name} exceeds the limit of {PROTOBUF_LIST_MAX} extensions");
        let widest = message.oneofs().map(|oneof| oneof.fields().len()).max().unwrap_or(0);
        ensure!(widest <= PROTOBUF_LIST_MAX, "a oneof of {name} exceeds the limit of {PROTOBUF_LIST_MAX} fields");
    }
    Ok(linked)
}

/// Applies only to new schemas, because a schemas topic may already hold larger ones.
pub(super) fn check_scopes(file: &FileDescriptorProto, imports: &[FileDescriptorProto]) -> Result<()> {
    ensure!(
        imports.iter().chain([file]).map(scope_bytes).sum::<usize>() <= PROTOBUF_SCOPE_BYTES_MAX,
        "the full names exceed the limit of {PROTOBUF_SCOPE_BYTES_MAX} bytes; shorten those of packages and messages"
    );
    Ok(())
}

/// The bytes that qualifying adds to the names of all declarations.
fn scope_bytes(file: &FileDescriptorProto) -> usize {
    fn of_types(scope: usize, messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) -> usize {
        let messages = messages.iter().map(|it| {
            let (inner, members) = (scope + it.name().len(), it.field.len() + it.extension.len() + it.oneof_decl.len());
            scope + inner * members + of_types(inner, &it.nested_type, &it.enum_type)
        });
        messages.chain(enums.iter().map(|it| scope * (1 + it.value.len()))).sum()
    }
    let scope = file.package().len();
    let services: usize = file.service.iter().map(|it| scope + (scope + it.name().len()) * it.method.len()).sum();
    services + scope * file.extension.len() + of_types(scope, &file.message_type, &file.enum_type)
}

/// Links again with all options, if they all have definitions. `linked` shows that the files have passed [`link`].
pub(super) fn with_options(
    file: &FileDescriptorProto,
    imports: &[FileDescriptorProto],
    linked: &FileDescriptor,
) -> Option<FileDescriptor> {
    if redefines_descriptors(linked.parent_pool()) { None } else { build(file, imports, false).ok() }
}

/// Whether a user's file defines a message of descriptor.proto, by which the library would then read options.
pub(super) fn redefines_descriptors(pool: &DescriptorPool) -> bool {
    DescriptorPool::global().all_messages().any(|standard| {
        pool.get_message_by_name(standard.full_name())
            .is_some_and(|own| own.parent_file().name() != standard.parent_file().name())
    })
}

fn build(file: &FileDescriptorProto, imports: &[FileDescriptorProto], strip_options: bool) -> Result<FileDescriptor> {
    let mut files: Vec<_> = imports.iter().chain([file]).cloned().collect();
    flatten_imports(&mut files)?;
    for file in &mut files {
        Preparation { strip_options, is_proto3: file.syntax() == "proto3" }.file(file)?;
    }
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(files).map_err(|error| Error::new(format!("invalid Protobuf: {error}")))?;
    pool.get_file_by_name(file.name()).ok_or_else(|| Error::new("the schema was not linked"))
}

/// Replaces public imports by plain ones. The library does not follow a chain of them, and can take exponential time.
fn flatten_imports(files: &mut [FileDescriptorProto]) -> Result<()> {
    let mut budget = Budget::default();
    let mut exports: HashMap<String, IndexSet<String>> = HashMap::new();
    for file in files {
        let public: HashSet<i32> = file.public_dependency.drain(..).collect();
        let mut visible: IndexSet<String> = file.dependency.iter().cloned().collect();
        ensure!(visible.len() == file.dependency.len(), "a file is imported twice");
        let mut exported = IndexSet::from([file.name().to_owned()]);
        for (index, import) in (0..).zip(&file.dependency) {
            for name in exports.get(import).into_iter().flatten() {
                budget.spend_bytes(name.len())?;
                visible.insert(name.clone());
                exported.extend(public.contains(&index).then(|| name.clone()));
            }
        }
        file.dependency = visible.into_iter().collect();
        exports.insert(file.name().to_owned(), exported);
    }
    Ok(())
}

struct Preparation {
    strip_options: bool,
    is_proto3: bool,
}

impl Preparation {
    fn file(&self, file: &mut FileDescriptorProto) -> Result<()> {
        let scope = file.package().to_owned();
        self.reduce(&mut file.options, None);
        for service in &mut file.service {
            self.reduce(&mut service.options, None);
            service.method.iter_mut().for_each(|method| self.reduce(&mut method.options, None));
        }
        file.extension.iter_mut().try_for_each(|field| self.field(field))?;
        file.enum_type.iter_mut().try_for_each(|definition| self.enumeration(definition))?;
        self.messages(&mut file.message_type, &scope)
    }

    fn messages(&self, messages: &mut [DescriptorProto], scope: &str) -> Result<()> {
        messages
            .iter_mut()
            .try_for_each(|message| self.message(message, scope).map_err(|error| error.within(message.name())))
    }

    fn message(&self, message: &mut DescriptorProto, scope: &str) -> Result<()> {
        let name = format!("{scope}.{}", message.name());
        ensure!(name.len() <= NAME_BYTES_MAX, "the full name exceeds the limit of {NAME_BYTES_MAX} bytes");
        check_kept_option(name.trim_start_matches('.'), message)?;
        let reserved = message.reserved_range.iter().map(|range| (range.start(), range.end() - 1));
        check_ranges(
            reserved.chain(message.extension_range.iter().map(|range| (range.start(), range.end() - 1))).collect(),
        )?;
        let map_entry = is_map_entry(message).then_some(true);
        ensure!(
            map_entry.is_none() || is_valid_entry(message),
            "a map entry needs a key = 1 and a value = 2; use map<K, V>"
        );
        self.reduce(&mut message.options, map_entry.map(|_| MessageOptions { map_entry, ..Default::default() }));
        message.oneof_decl.iter_mut().for_each(|oneof| self.reduce(&mut oneof.options, None));
        message.extension_range.iter_mut().for_each(|range| self.reduce(&mut range.options, None));
        message.field.iter_mut().chain(&mut message.extension).try_for_each(|field| self.field(field))?;
        move_synthetic_oneofs_last(message);
        message.enum_type.iter_mut().try_for_each(|definition| self.enumeration(definition))?;
        self.messages(&mut message.nested_type, &name)
    }

    fn field(&self, field: &mut FieldDescriptorProto) -> Result<()> {
        ensure!(
            field.default_value().len() <= PROTOBUF_DEFAULT_BYTES_MAX,
            "the default of '{}' exceeds the limit of {PROTOBUF_DEFAULT_BYTES_MAX} bytes",
            field.name()
        );
        let packed = flag(options_of!(field), "packed");
        self.reduce(&mut field.options, packed.map(|_| FieldOptions { packed, ..Default::default() }));
        Ok(())
    }

    fn enumeration(&self, definition: &mut EnumDescriptorProto) -> Result<()> {
        let (name, first) = (definition.name(), definition.value.first().map(|value| value.number()));
        ensure!(first.is_some(), "the enum {name} needs a constant");
        ensure!(first == Some(0) || !self.is_proto3, "the first constant of the enum {name} must be 0 in proto3");
        check_ranges(definition.reserved_range.iter().map(|range| (range.start(), range.end())).collect())?;
        let allow_alias = flag(options_of!(definition), "allow_alias");
        self.reduce(&mut definition.options, allow_alias.map(|_| EnumOptions { allow_alias, ..Default::default() }));
        definition.value.iter_mut().for_each(|value| self.reduce(&mut value.options, None));
        Ok(())
    }

    fn reduce<T>(&self, options: &mut Option<T>, essential: Option<T>) {
        if self.strip_options {
            *options = essential;
        }
    }
}

/// The library encodes the options that [`link`] keeps by the schema's own definition of them, decodes them by the
/// standard one, and panics if the two differ. A true copy of descriptor.proto passes: serializers register it as a
/// reference.
fn check_kept_option(full_name: &str, message: &DescriptorProto) -> Result<()> {
    let (name, number) = match full_name {
        "google.protobuf.FieldOptions" => ("packed", 2),
        "google.protobuf.MessageOptions" => ("map_entry", 7),
        "google.protobuf.EnumOptions" => ("allow_alias", 2),
        _ => return Ok(()),
    };
    let is_standard = |field: &FieldDescriptorProto| {
        (field.name(), field.number(), field.label(), field.r#type()) == (name, number, Label::Optional, Type::Bool)
    };
    ensure!(
        message.field.iter().any(is_standard),
        "{full_name} differs from the message in google/protobuf/descriptor.proto; use another package"
    );
    Ok(())
}

fn is_valid_entry(entry: &DescriptorProto) -> bool {
    let [key, value] = &entry.field[..] else { return false };
    (key.number(), key.label(), value.number(), value.label()) == (1, Label::Optional, 2, Label::Optional)
        && key.type_name().is_empty()
        && !matches!(key.r#type(), Type::Float | Type::Double | Type::Bytes)
        && value.r#type() != Type::Group
}

/// The library would collect an error for every pair of a field and a range that contains it.
fn check_ranges(mut ranges: Vec<(i32, i32)>) -> Result<()> {
    ensure!(ranges.len() <= PROTOBUF_LIST_MAX, "there are more number ranges than the limit of {PROTOBUF_LIST_MAX}");
    ranges.sort_unstable();
    let disjoint = ranges.is_sorted_by(|one, next| one.1 < next.0) && ranges.iter().all(|(first, last)| first <= last);
    ensure!(disjoint, "reserved numbers or extension ranges overlap, or end before they begin");
    Ok(())
}

/// Each `optional` field of proto3 has a oneof. Protobuf's runtimes refuse a descriptor unless these follow the real
/// ones.
fn move_synthetic_oneofs_last(message: &mut DescriptorProto) {
    let optional = message.field.iter().filter(|field| field.proto3_optional());
    let synthetic: HashSet<i32> = optional.filter_map(|field| field.oneof_index).collect();
    let mut oneofs: Vec<_> = (0..).zip(message.oneof_decl.drain(..)).collect();
    oneofs.sort_by_key(|(index, _)| synthetic.contains(index));
    let moved: HashMap<i32, i32> = oneofs.iter().map(|(index, _)| *index).zip(0..).collect();
    for field in &mut message.field {
        field.oneof_index = field.oneof_index.and_then(|index| moved.get(&index).copied());
    }
    message.oneof_decl = oneofs.into_iter().map(|(_, oneof)| oneof).collect();
}

/// The file as it was written, but with the full type names that linking has found.
pub(super) fn qualified(written: &FileDescriptorProto, linked: &FileDescriptor) -> FileDescriptorProto {
    fn fields(own: &mut [FieldDescriptorProto], linked: &[FieldDescriptorProto]) {
        for (own, linked) in own.iter_mut().zip(linked) {
            (own.type_name, own.extendee) = (linked.type_name.clone(), linked.extendee.clone());
        }
    }
    fn messages(own: &mut [DescriptorProto], linked: &[DescriptorProto]) {
        for (own, linked) in own.iter_mut().zip(linked) {
            fields(&mut own.field, &linked.field);
            fields(&mut own.extension, &linked.extension);
            messages(&mut own.nested_type, &linked.nested_type);
        }
    }
    let (mut file, linked) = (written.clone(), linked.file_descriptor_proto());
    fields(&mut file.extension, &linked.extension);
    messages(&mut file.message_type, &linked.message_type);
    let methods = file.service.iter_mut().flat_map(|service| &mut service.method);
    for (own, linked) in methods.zip(linked.service.iter().flat_map(|service| &service.method)) {
        (own.input_type, own.output_type) = (linked.input_type.clone(), linked.output_type.clone());
    }
    file
}
