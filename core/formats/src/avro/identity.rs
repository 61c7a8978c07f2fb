//! The identity of an Avro schema: what Java's `Schema.equals` compares, with the documentation, aliases and enum
//! defaults that Confluent's registry compares in addition.
//!
//! Each named type has a line of its own, so it does not matter whether the schema or a reference defines it.

use std::collections::BTreeSet;

use indexmap::IndexSet;

use super::{Avro, Field, Kind, Type, TypeId};
use crate::json::{Json, Members};

/// Java drops these attributes from a type for which they have no meaning.
const RESERVED: [&str; 8] = ["aliases", "fields", "items", "name", "namespace", "size", "symbols", "values"];

impl Avro {
    pub(crate) fn identity(&self, normalize: bool) -> String {
        let mut writer = Writer { types: &self.types, normalize, ..Writer::default() };
        writer.usage(self.root);
        let mut written = 0;
        while let Some(&id) = writer.named.get_index(written) {
            writer.out.push('\n');
            writer.definition(id);
            written += 1;
        }
        writer.out
    }
}

/// The line of one named type.
pub(super) fn of_definition(types: &[Type], id: TypeId) -> String {
    let mut writer = Writer { types, ..Writer::default() };
    writer.definition(id);
    writer.out
}

#[derive(Default)]
struct Writer<'a> {
    types: &'a [Type],
    normalize: bool,
    /// The named types in the order of their first use.
    named: IndexSet<TypeId>,
    /// The same for namespaces.
    namespaces: IndexSet<&'a str>,
    out: String,
}

impl<'a> Writer<'a> {
    /// The depth of the JSON bounds this recursion, because it ends at every named type.
    fn usage(&mut self, id: TypeId) {
        let Some(name) = &self.types[id].name else { return self.definition(id) };
        self.named.insert(id);
        self.name(&name.full);
    }

    /// A namespace is spelled out once, so that the identity grows only as the schema's text does.
    fn name(&mut self, full: &'a str) {
        let (namespace, simple) = full.split_at(full.rfind('.').map_or(0, |dot| dot + 1));
        let (number, is_new) = self.namespaces.insert_full(namespace);
        let text = if is_new { full } else { simple };
        self.out += &format!("#{number},{}:{text}", text.len());
    }

    fn definition(&mut self, id: TypeId) {
        let this = &self.types[id];
        self.out.extend([if this.keyword == "error" { "record" } else { this.keyword }, "("]);
        match &this.kind {
            Kind::Array(element) | Kind::Map(element) => self.usage(*element),
            Kind::Union(branches) => branches.iter().for_each(|branch| self.usage(*branch)),
            Kind::Record(fields) => fields.iter().for_each(|(name, field)| self.field(name, field)),
            Kind::Enum(symbols) => self.out += &format!("{symbols:?}"),
            Kind::Fixed(size) => self.out += &size.to_string(),
            _ => {}
        }
        self.out.push(')');
        let mut attributes = this.attributes.clone();
        attributes.retain(|name, value| match name.as_str() {
            "doc" => this.name.is_some() && !(self.normalize && value.as_str() == Some("")),
            "default" if this.keyword == "enum" => value.as_str().is_some(),
            name => !RESERVED.contains(&name),
        });
        self.attributes(attributes, this.name.iter().flat_map(|name| &name.aliases));
    }

    fn field(&mut self, name: &str, field: &'a Field) {
        self.out += &format!("{name:?}:");
        self.usage(field.type_id);
        let mut attributes = field.attributes.clone();
        if let Some(default) = attributes.get_mut("default").filter(|_| self.normalize) {
            self.round(field.type_id, default);
        }
        self.attributes(attributes, field.aliases.iter());
    }

    /// Normalization gives a default the precision of its type.
    fn round(&self, id: TypeId, default: &mut Json) {
        match (&self.types[id].kind, default.as_number::<f64>(), default) {
            (Kind::Union(branches), _, default) if !branches.is_empty() => self.round(branches[0], default),
            (Kind::Array(element), _, Json::Array(items)) => items.iter_mut().for_each(|it| self.round(*element, it)),
            (Kind::Map(element), _, Json::Object(map)) => map.values_mut().for_each(|it| self.round(*element, it)),
            (Kind::Record(fields), _, Json::Object(members)) => {
                let typed = members.iter_mut().filter_map(|(name, value)| Some((fields.get(name)?.type_id, value)));
                typed.for_each(|(id, value)| self.round(id, value));
            }
            (Kind::Float, Some(number), Json::Number(digits)) => *digits = format!("{:e}", number as f32),
            (Kind::Double, Some(number), Json::Number(digits)) => *digits = format!("{number:e}"),
            _ => {}
        }
    }

    fn attributes(&mut self, mut attributes: Members, aliases: impl Iterator<Item = &'a String>) {
        attributes.retain(|name, value| name != "doc" || value.as_str().is_some());
        let mut attributes = Json::Object(Box::new(attributes));
        attributes.sort();
        attributes.rewrite_numbers(as_java_number);
        self.out += &format!("{attributes}[");
        aliases.collect::<BTreeSet<_>>().into_iter().for_each(|alias| self.name(alias));
        self.out.push(']');
    }
}

/// Java reads a number with a fraction or an exponent as a double, which never equals an integer.
fn as_java_number(digits: &str) -> Option<String> {
    if digits.contains(['.', 'e', 'E']) {
        Some(format!("{:e}", digits.parse::<f64>().ok()?))
    } else {
        Some(digits.parse::<i64>().ok()?.to_string())
    }
}
