//! The identity of a Protobuf file: its text, without the differences that Confluent's registry drops when it prints.

use std::collections::HashMap;

use indexmap::IndexSet;
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

use super::aggregate::{Fields, Value, assign};
use super::options::{self, is_map_entry, is_spelled_entry};
use super::{Protobuf, link, print};
use crate::Equality;

/// Standard options that Confluent's registry does not read from a descriptor.
const UNREAD_OPTIONS: [&str; 6] = [
    "deprecated_legacy_json_field_conflicts",
    "lazy",
    "message_set_wire_format",
    "php_generic_services",
    "unverified_lazy",
    "weak",
];

impl Protobuf {
    pub(crate) fn identity(&self, equality: Equality) -> String {
        self.rewritten(equality, |_| true)
    }

    pub(crate) fn identity_without_custom_options(&self, equality: Equality) -> String {
        self.rewritten(equality, |option| match options::name(option) {
            name if name.starts_with('(') => name.starts_with("(confluent.") && !option.aggregate_value().is_empty(),
            name => !UNREAD_OPTIONS.contains(&name.as_str()),
        })
    }

    pub(crate) fn declares_map_entries(&self) -> bool {
        fn declares(message: &DescriptorProto) -> bool {
            is_spelled_entry(message) || message.nested_type.iter().any(declares)
        }
        self.written.message_type.iter().any(declares)
    }

    fn rewritten(&self, equality: Equality, keeps: fn(&UninterpretedOption) -> bool) -> String {
        let is_normalized = equality.is_normalized();
        let mut file = if is_normalized { link::qualified(&self.written, &self.linked) } else { self.written.clone() };
        let moves_maps = is_normalized || (equality == Equality::Text && !self.declares_map_entries());
        Rewriter { equality, moves_maps, keeps, pool: self.linked.parent_pool() }.file(&mut file);
        print::folded(&file, is_normalized)
    }
}

/// Each kind of declaration has its own type for options, without a common trait.
macro_rules! rewrite_options {
    ($rewriter:expr, $declarations:expr, $scope:expr) => {
        for options in $declarations.into_iter().filter_map(|declaration| declaration.options.as_mut()) {
            $rewriter.options(&mut options.uninterpreted_option, $scope);
        }
    };
}

struct Rewriter<'a> {
    equality: Equality,
    moves_maps: bool,
    keeps: fn(&UninterpretedOption) -> bool,
    pool: &'a DescriptorPool,
}

impl Rewriter<'_> {
    fn file(&self, file: &mut FileDescriptorProto) {
        let scope = &file.package().to_owned();
        rewrite_options!(self, [&mut *file], scope);
        rewrite_options!(self, &mut file.service, scope);
        rewrite_options!(self, file.service.iter_mut().flat_map(|service| &mut service.method), scope);
        self.extensions(&mut file.extension, scope);
        file.enum_type.iter_mut().for_each(|definition| self.enumeration(definition, scope));
        file.message_type.iter_mut().for_each(|message| self.message(message, scope));
    }

    fn message(&self, message: &mut DescriptorProto, outer: &str) {
        let scope = &format!("{outer}.{}", message.name());
        if self.equality.is_normalized() {
            message.field.sort_by_key(|field| field.number);
        }
        if self.moves_maps {
            move_map_entries_first(message);
        }
        rewrite_options!(self, [&mut *message], scope);
        rewrite_options!(self, &mut message.field, scope);
        rewrite_options!(self, &mut message.oneof_decl, scope);
        rewrite_options!(self, &mut message.extension_range, scope);
        self.extensions(&mut message.extension, scope);
        message.enum_type.iter_mut().for_each(|definition| self.enumeration(definition, scope));
        message.nested_type.iter_mut().for_each(|nested| self.message(nested, scope));
    }

    fn enumeration(&self, definition: &mut EnumDescriptorProto, scope: &str) {
        if self.equality.is_normalized() {
            definition.value.sort_by(|one, other| (one.number, &one.name).cmp(&(other.number, &other.name)));
        }
        rewrite_options!(self, [&mut *definition], scope);
        rewrite_options!(self, &mut definition.value, scope);
    }

    fn extensions(&self, fields: &mut [FieldDescriptorProto], scope: &str) {
        let is_normalized = self.equality.is_normalized();
        if is_normalized || self.equality.is_for_descriptor() {
            let extendees: IndexSet<_> = fields.iter().map(|field| field.extendee.clone()).collect();
            fields.sort_by_cached_key(|it| (extendees.get_index_of(&it.extendee), it.number.filter(|_| is_normalized)));
        }
        rewrite_options!(self, fields, scope);
    }

    fn options(&self, options: &mut Vec<UninterpretedOption>, scope: &str) {
        let spelled = |name: &str, value: &Value| UninterpretedOption {
            name: vec![NamePart { name_part: name.to_owned(), is_extension: false }],
            identifier_value: Some(value.spell(self.equality)),
            ..UninterpretedOption::default()
        };
        let mut merged = Fields::new();
        for option in std::mem::take(options).into_iter().filter(self.keeps) {
            let mut value = value(&option);
            match self.path(&option, scope) {
                Some(path) => {
                    self.qualify_extensions(&mut value, scope);
                    assign(&mut merged, &path, value);
                }
                None => options.push(spelled(&options::name(&option), &value)),
            }
        }
        options.extend(merged.iter().flat_map(|(name, field)| field.values.iter().map(|value| spelled(name, value))));
        if self.equality.is_for_descriptor() {
            options.sort_by_cached_key(options::name);
        }
    }

    /// The full name of a custom option, and the names of the fields that it sets. Only normalization resolves it.
    fn path(&self, option: &UninterpretedOption, scope: &str) -> Option<Vec<String>> {
        let (first, rest) = option.name.split_first()?;
        if !first.is_extension || !self.equality.is_normalized() {
            return None;
        }
        let fields = rest.iter().map(|part| part.name_part.clone());
        Some([self.extension_name(&first.name_part, scope)?].into_iter().chain(fields).collect())
    }

    fn qualify_extensions(&self, value: &mut Value, scope: &str) {
        let Value::Message(fields) = value else { return };
        for (name, mut field) in std::mem::take(fields) {
            field.values.iter_mut().for_each(|value| self.qualify_extensions(value, scope));
            let full_name = name.strip_prefix('[').and_then(|it| self.extension_name(it.strip_suffix(']')?, scope));
            fields.entry(full_name.unwrap_or(name)).or_default().values.extend(field.values);
        }
    }

    /// The full name of an extension, in brackets.
    fn extension_name(&self, name: &str, scope: &str) -> Option<String> {
        let scopes = std::iter::successors(Some(scope), |scope| Some(scope.rsplit_once('.')?.0));
        let mut full_names = scopes.map(|scope| format!("{scope}.{name}")).chain([name.to_owned()]);
        let extension = full_names.find_map(|it| self.pool.get_extension_by_name(it.trim_start_matches('.')))?;
        Some(format!("[{}]", extension.full_name()))
    }
}

fn value(option: &UninterpretedOption) -> Value {
    match &option.string_value {
        // The parser escapes the strings of an aggregate in this way.
        Some(bytes) => Value::Scalar(format!("\"{}\"", bytes.escape_ascii())),
        None => {
            let tree = option.aggregate_value.as_deref().and_then(Value::parse);
            tree.unwrap_or_else(|| Value::Scalar(options::value(option)))
        }
    }
}

/// Confluent's registry prints all fields, and so all maps, before the nested messages.
fn move_map_entries_first(message: &mut DescriptorProto) {
    let types = message.field.iter().filter_map(|field| field.type_name().rsplit('.').next());
    let positions: HashMap<&str, usize> = types.zip(0..).collect();
    message.nested_type.sort_by_cached_key(|nested| {
        positions.get(nested.name()).copied().filter(|_| is_map_entry(nested)).unwrap_or(usize::MAX)
    });
}
