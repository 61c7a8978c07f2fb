//! The options of Protobuf declarations, as the parser delivers them.

use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, UninterpretedOption};

/// The options of a declaration. Each kind of declaration has its own type for them, without a common trait.
macro_rules! options_of {
    ($declaration:expr) => {
        $declaration.options.as_ref().map_or(&[][..], |options| &options.uninterpreted_option[..])
    };
}
pub(super) use options_of;

/// The value of a standard boolean option.
pub(super) fn flag(options: &[UninterpretedOption], wanted: &str) -> Option<bool> {
    options.iter().find(|option| name(option) == wanted)?.identifier_value().parse().ok()
}

pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    is_implied_entry(message) || is_spelled_entry(message)
}

/// Whether the parser made this type for a `map<K, V>`.
pub(super) fn is_implied_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

pub(super) fn is_spelled_entry(message: &DescriptorProto) -> bool {
    flag(options_of!(message), "map_entry") == Some(true)
}

/// `name = value` for each option. Sorting keeps the order of the values of a repeated option.
pub(super) fn spell(options: &[UninterpretedOption], sort: bool) -> Vec<String> {
    let mut options: Vec<_> = options.iter().collect();
    if sort {
        options.sort_by_cached_key(|option| name(option));
    }
    options.into_iter().map(|option| format!("{} = {}", name(option), value(option))).collect()
}

/// As [`spell`], with the two attributes of a field that are written like options.
pub(super) fn spell_for_field(field: &FieldDescriptorProto, sort: bool) -> Vec<String> {
    let mut options = spell(options_of!(field), sort);
    options.extend(field.default_value.as_ref().map(|default| match field.r#type() {
        Type::String => format!("default = {}", quoted(default)),
        // Descriptors hold these already escaped.
        Type::Bytes => format!("default = \"{default}\""),
        _ => format!("default = {default}"),
    }));
    // Some clients fill in the implicit JSON names, and others do not.
    let json_name = field.json_name.as_ref().filter(|name| **name != camel_case(field.name()));
    options.extend(json_name.map(|name| format!("json_name = {}", quoted(name))));
    options
}

pub(super) fn name(option: &UninterpretedOption) -> String {
    let parts = option
        .name
        .iter()
        .map(|part| if part.is_extension { format!("({})", part.name_part) } else { part.name_part.clone() });
    parts.collect::<Vec<_>>().join(".")
}

pub(super) fn value(option: &UninterpretedOption) -> String {
    match option {
        UninterpretedOption { positive_int_value: Some(number), .. } => number.to_string(),
        UninterpretedOption { negative_int_value: Some(number), .. } => number.to_string(),
        UninterpretedOption { double_value: Some(number), .. } => format!("{number:?}"),
        UninterpretedOption { string_value: Some(bytes), .. } => quoted(bytes),
        UninterpretedOption { aggregate_value: Some(fields), .. } => format!("{{ {} }}", tidy_aggregate(fields)),
        _ => option.identifier_value().to_owned(),
    }
}

/// The parser puts a space between all tokens. Java's clients cannot read `- 1` or `a . b`.
fn tidy_aggregate(tokens: &str) -> String {
    let mut out = String::new();
    let mut letters = tokens.chars().peekable();
    let mut in_string = false;
    while let Some(letter) = letters.next() {
        in_string ^= letter == '"';
        let is_tight = out.ends_with(['-', '[', '.']) || matches!(letters.peek(), Some(':' | ',' | ']' | '.'));
        if letter != ' ' || in_string || !is_tight {
            out.push(letter);
        }
        if letter == '\\' {
            out.extend(letters.next());
        }
    }
    out
}

/// A string literal.
pub(super) fn quoted(bytes: impl AsRef<[u8]>) -> String {
    let mut out = String::from('"');
    for chunk in bytes.as_ref().utf8_chunks() {
        for letter in chunk.valid().chars() {
            if letter.is_ascii() {
                out.extend((letter as u8).escape_ascii().map(char::from));
            } else {
                out.push(letter);
            }
        }
        out.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    out + "\""
}

/// Drops each `_` and capitalizes the letter after it, as protoc does.
pub(super) fn camel_case(name: &str) -> String {
    let pairs = " ".chars().chain(name.chars()).zip(name.chars()).filter(|(_, letter)| *letter != '_');
    pairs.map(|(before, letter)| if before == '_' { letter.to_ascii_uppercase() } else { letter }).collect()
}
