//! Prints a Protobuf file in the layout of Confluent's registry. The input may be a client's unchecked descriptor.
//!
//! Records name their message by its position (`indexes`), so the nested types keep their order. A message that
//! precedes the entry type of a map is printed before the map.

use std::collections::{BTreeMap, HashMap, HashSet};

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, ServiceDescriptorProto,
    UninterpretedOption,
};

use super::indexes::needs_entries;
use super::options::{camel_case, is_implied_entry, is_map_entry, options_of, quoted, spell, spell_for_field};

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// Keeps the map entries that the file spells out, if indexes depend on them.
pub(super) fn canonical(file: &FileDescriptorProto) -> String {
    print(file, Printer { keeps_entries: needs_entries(file), ..Printer::default() })
}

/// Writes `map<K, V>` wherever it can. `sort` orders imports, options, fields, constants and reservations.
pub(super) fn folded(file: &FileDescriptorProto, sort: bool) -> String {
    print(file, Printer { sort, ..Printer::default() })
}

fn print(file: &FileDescriptorProto, mut printer: Printer) -> String {
    printer.is_proto3 = file.syntax() == "proto3";
    printer.file(file);
    printer.out
}

#[derive(Default)]
struct Printer {
    out: String,
    level: usize,
    /// The next line begins a section.
    gap: bool,
    is_proto3: bool,
    sort: bool,
    keeps_entries: bool,
    /// The full name of the current message, with a leading dot.
    scope: String,
}

/// The messages of a scope that are not printed yet, by position.
struct Pending<'a> {
    messages: BTreeMap<usize, &'a DescriptorProto>,
    /// These are printed with their fields.
    groups: HashMap<usize, &'a DescriptorProto>,
    positions: HashMap<&'a str, usize>,
}

impl<'a> Pending<'a> {
    fn new(messages: &'a [DescriptorProto], fields: impl Iterator<Item = &'a FieldDescriptorProto>) -> Self {
        let positions = messages.iter().map(DescriptorProto::name).zip(0..).collect();
        let mut this = Self { messages: messages.iter().enumerate().collect(), groups: HashMap::new(), positions };
        for field in fields.filter(|field| field.r#type() == Type::Group) {
            let group = this.position(field).and_then(|position| this.messages.remove_entry(&position));
            this.groups.extend(group);
        }
        this
    }

    fn position(&self, field: &FieldDescriptorProto) -> Option<usize> {
        self.positions.get(field.type_name().rsplit('.').next()?).copied()
    }
}

impl Printer {
    fn file(&mut self, file: &FileDescriptorProto) {
        self.line(if self.is_proto3 { "syntax = \"proto3\";" } else { "syntax = \"proto2\";" });
        if !file.package().is_empty() {
            self.line(&format!("package {};", file.package()));
            self.scope = format!(".{}", file.package());
        }
        self.gap = true;
        let [public, weak] = [&file.public_dependency, &file.weak_dependency].map(HashSet::<&i32>::from_iter);
        let modifier = |index| {
            if public.contains(&index) {
                "public "
            } else if weak.contains(&index) {
                "weak "
            } else {
                ""
            }
        };
        let mut imports: Vec<_> = (0..).map(modifier).zip(&file.dependency).collect();
        imports.sort_by_key(|(modifier, name)| (*modifier, self.sort.then_some(*name)));
        for (modifier, name) in imports {
            self.line(&format!("import {modifier}{};", quoted(name)));
        }
        self.options(options_of!(file));
        self.definitions(
            &mut Pending::new(&file.message_type, file.extension.iter()),
            &file.enum_type,
            &file.extension,
        );
        self.gap = true;
        file.service.iter().for_each(|service| self.service(service));
    }

    fn definitions(
        &mut self,
        pending: &mut Pending<'_>,
        enums: &[EnumDescriptorProto],
        extensions: &[FieldDescriptorProto],
    ) {
        self.gap = true;
        self.messages_before(usize::MAX, pending);
        enums.iter().for_each(|definition| self.enumeration(definition));
        self.gap = true;
        for fields in extensions.chunk_by(|one, next| one.extendee == next.extendee) {
            self.open(&format!("extend {}", fields[0].extendee()));
            fields.iter().for_each(|field| self.field(field, pending));
            self.close();
        }
    }

    fn messages_before(&mut self, position: usize, pending: &mut Pending<'_>) {
        while let Some(entry) = pending.messages.first_entry().filter(|entry| *entry.key() < position) {
            let message = entry.remove();
            self.message(&format!("message {}", message.name()), message);
        }
    }

    fn message(&mut self, head: &str, message: &DescriptorProto) {
        let outer = self.scope.len();
        self.scope.extend([".", message.name()]);
        self.open(head);
        let reserved = message.reserved_range.iter().map(|range| (range.start(), range.end().saturating_sub(1)));
        self.reserved(&reserved.collect::<Vec<_>>(), FIELD_NUMBER_MAX, &message.reserved_name);
        if is_implied_entry(message) {
            self.line("option map_entry = true;");
        }
        self.options(options_of!(message));
        let mut pending = Pending::new(&message.nested_type, message.field.iter().chain(&message.extension));
        let mut oneofs = indexmap::IndexMap::<_, Vec<_>>::new();
        for field in self.ordered(&message.field, |field| field.number) {
            match oneof_index(field).filter(|index| *index < message.oneof_decl.len()) {
                Some(index) => oneofs.entry(index).or_default().push(field),
                None => self.field(field, &mut pending),
            }
        }
        self.gap = true;
        for (index, fields) in oneofs {
            self.open(&format!("oneof {}", message.oneof_decl[index].name()));
            self.options(options_of!(message.oneof_decl[index]));
            fields.into_iter().for_each(|field| self.field(field, &mut pending));
            self.close();
        }
        self.gap = true;
        for extensions in self.ordered(&message.extension_range, |range| range.start) {
            let numbers = range(extensions.start(), extensions.end().saturating_sub(1), FIELD_NUMBER_MAX);
            self.line(&format!("extensions {numbers}{};", self.bracketed(&spell(options_of!(extensions), self.sort))));
        }
        self.definitions(&mut pending, &message.enum_type, &message.extension);
        self.close();
        self.scope.truncate(outer);
    }

    fn field(&mut self, field: &FieldDescriptorProto, pending: &mut Pending<'_>) {
        let tail = format!("= {}{}", field.number(), self.bracketed(&spell_for_field(field, self.sort)));
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if oneof_index(field).is_some() || (self.is_proto3 && !field.proto3_optional()) => "",
            Label::Optional => "optional ",
        };
        if let Some(position) = pending.position(field) {
            if field.r#type() == Type::Group
                && let Some(group) = pending.groups.remove(&position)
            {
                self.messages_before(if oneof_index(field).is_some() { 0 } else { position }, pending);
                return self.message(&format!("{label}group {} {tail}", group.name()), group);
            }
            if let Some(map) = pending.messages.get(&position).and_then(|entry| self.map_type(field, entry)) {
                pending.messages.remove(&position);
                self.messages_before(position, pending);
                return self.line(&format!("{map} {} {tail};", field.name()));
            }
        }
        self.line(&format!("{label}{} {} {tail};", type_name(field), field.name()));
    }

    /// `map<K, V>`, if the field and its entry type are exactly what that stands for.
    fn map_type(&self, field: &FieldDescriptorProto, entry: &DescriptorProto) -> Option<String> {
        let [key, value] = &entry.field[..] else { return None };
        let scope = field.type_name().rsplit_once('.').map_or("", |(scope, _)| scope);
        let is_map = field.label() == Label::Repeated
            && entry.name() == camel_case(&format!("_{}_entry", field.name()))
            && self.scope.ends_with(scope)
            && (key.name(), key.number(), value.name(), value.number()) == ("key", 1, "value", 2)
            && options_of!(entry).len() <= 1
            && if self.keeps_entries { is_implied_entry(entry) } else { is_map_entry(entry) };
        is_map.then(|| format!("map<{}, {}>", type_name(key), type_name(value)))
    }

    fn enumeration(&mut self, definition: &EnumDescriptorProto) {
        self.open(&format!("enum {}", definition.name()));
        let reserved = definition.reserved_range.iter().map(|range| (range.start(), range.end()));
        self.reserved(&reserved.collect::<Vec<_>>(), i32::MAX, &definition.reserved_name);
        self.options(options_of!(definition));
        self.gap = false;
        // The first constant is the default, and keeps its place.
        let default = definition.value.first().and_then(|value| value.number);
        for value in self.ordered(&definition.value, |value| (value.number != default, value.number)) {
            let options = self.bracketed(&spell(options_of!(value), self.sort));
            self.line(&format!("{} = {}{options};", value.name(), value.number()));
        }
        self.close();
    }

    fn service(&mut self, service: &ServiceDescriptorProto) {
        self.open(&format!("service {}", service.name()));
        self.options(options_of!(service));
        for method in &service.method {
            let side = |streams, name| format!("({}{name})", if streams { "stream " } else { "" });
            let input = side(method.client_streaming(), method.input_type());
            let output = side(method.server_streaming(), method.output_type());
            let head = format!("rpc {} {input} returns {output}", method.name());
            if options_of!(method).is_empty() {
                self.line(&format!("{head};"));
            } else {
                self.open(&head);
                self.options(options_of!(method));
                self.close();
            }
        }
        self.close();
    }

    fn reserved(&mut self, ranges: &[(i32, i32)], max: i32, names: &[String]) {
        for (first, last) in self.ordered(ranges, |range| *range) {
            self.line(&format!("reserved {};", range(*first, *last, max)));
        }
        for name in self.ordered(names, String::as_str) {
            self.line(&format!("reserved {};", quoted(name)));
        }
    }

    fn options(&mut self, options: &[UninterpretedOption]) {
        self.gap = true;
        for option in spell(options, self.sort) {
            self.line(&format!("option {option};"));
        }
        self.gap = true;
    }

    fn bracketed(&self, options: &[String]) -> String {
        let indent = "  ".repeat(self.level);
        match options {
            [] => String::new(),
            [option] => format!(" [{option}]"),
            _ => format!(" [\n{indent}  {}\n{indent}]", options.join(&format!(",\n{indent}  "))),
        }
    }

    fn ordered<'a, T, K: Ord>(&self, items: &'a [T], key: impl Fn(&'a T) -> K) -> Vec<&'a T> {
        let mut items: Vec<&T> = items.iter().collect();
        if self.sort {
            items.sort_by_key(|item| key(item));
        }
        items
    }

    fn line(&mut self, text: &str) {
        if std::mem::take(&mut self.gap) && !self.out.ends_with("{\n") {
            self.out.push('\n');
        }
        self.out.extend([&"  ".repeat(self.level), text, "\n"]);
    }

    fn open(&mut self, head: &str) {
        self.line(&format!("{head} {{"));
        self.level += 1;
    }

    fn close(&mut self) {
        self.level -= 1;
        self.gap = false;
        if self.out.ends_with("{\n") {
            self.out.insert(self.out.len() - 1, '}');
        } else {
            self.line("}");
        }
    }
}

/// The oneof of a field, unless it only stands for proto3's `optional`.
pub(super) fn oneof_index(field: &FieldDescriptorProto) -> Option<usize> {
    usize::try_from(field.oneof_index?).ok().filter(|_| !field.proto3_optional())
}

fn type_name(field: &FieldDescriptorProto) -> String {
    match field.type_name() {
        "" => field.r#type().as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase(),
        name => name.to_owned(),
    }
}

fn range(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}
