//! Prints an Avro schema with its attributes in the order of Avro's Java library. Confluent's registry stores and
//! hashes that text. It is not the specification's Parsing Canonical Form, which drops defaults and documentation.

use super::parse::primitive;
use super::{Avro, Field, Kind, Type, TypeId, split_name};
use crate::error::Result;
use crate::json::{Json, Members};
use crate::limits::Budget;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Form {
    Canonical,
    /// Custom attributes and aliases are sorted.
    Normalized,
    /// The types of references are spelled out.
    Resolved,
}

impl Avro {
    pub(crate) fn print(&self, form: Form) -> Result<String> {
        let defined = (0..self.types.len()).map(|id| id < self.first_own && form != Form::Resolved).collect();
        let mut printer = Printer { schema: self, form, defined, budget: Budget::default() };
        Ok(printer.schema(self.root, "")?.to_string())
    }
}

struct Printer<'a> {
    schema: &'a Avro,
    form: Form,
    /// For each type, whether its name is enough.
    defined: Vec<bool>,
    budget: Budget,
}

impl Printer<'_> {
    fn schema(&mut self, id: TypeId, namespace: &str) -> Result<Json> {
        let this = &self.schema.types[id];
        if this.name.is_some() && std::mem::replace(&mut self.defined[id], true) {
            return Ok(relative(this.label(), namespace).into());
        }
        self.budget.enter()?;
        let json = match &this.kind {
            Kind::Union(branches) => {
                Json::Array(branches.iter().map(|branch| self.schema(*branch, namespace)).collect::<Result<_>>()?)
            }
            _ if this.attributes.is_empty() && primitive(this.keyword).is_some() => this.keyword.into(),
            _ => self.definition(this, namespace)?,
        };
        self.budget.leave();
        Ok(json)
    }

    fn definition(&mut self, this: &Type, enclosing: &str) -> Result<Json> {
        let mut out = Object::default();
        out.set("type", this.keyword.into());
        let (namespace, simple) = this.name.as_ref().map_or((enclosing, ""), |name| split_name(&name.full));
        if this.name.is_some() {
            out.set("name", simple.into());
            if namespace != enclosing {
                out.set("namespace", namespace.into());
            }
            out.copy(&this.attributes, &["doc"]);
        }
        match &this.kind {
            Kind::Array(items) => out.set("items", self.schema(*items, namespace)?),
            Kind::Map(values) => out.set("values", self.schema(*values, namespace)?),
            Kind::Fixed(size) => out.set("size", Json::Number(size.to_string())),
            Kind::Enum(symbols) => {
                out.set("symbols", Json::Array(symbols.iter().cloned().map(Json::String).collect()));
                out.copy(&this.attributes, &["default"]);
            }
            Kind::Record(fields) => {
                let mut list = Vec::new();
                for (name, field) in fields {
                    list.push(self.field(name, field, namespace)?);
                }
                out.set("fields", Json::Array(list));
            }
            _ => {}
        }
        out.copy_rest(&this.attributes, self.form);
        out.aliases(this.name.iter().flat_map(|name| &name.aliases).cloned().collect(), self.form);
        Ok(Json::Object(out.0))
    }

    fn field(&mut self, name: &str, field: &Field, namespace: &str) -> Result<Json> {
        let mut out = Object::default();
        out.set("name", name.into());
        out.set("type", self.schema(field.type_id, namespace)?);
        out.copy(&field.attributes, &["doc", "default", "order"]);
        out.aliases(field.aliases.clone(), self.form);
        out.copy_rest(&field.attributes, self.form);
        Ok(Json::Object(out.0))
    }
}

/// The shortest name of a type inside a namespace.
fn relative<'a>(full: &'a str, enclosing: &str) -> &'a str {
    let (namespace, simple) = split_name(full);
    if namespace == enclosing && primitive(simple).is_none() { simple } else { full }
}

/// An attribute that is set again keeps its place.
#[derive(Default)]
struct Object(Box<Members>);

impl Object {
    fn set(&mut self, name: &str, value: Json) {
        self.0.insert(name.to_owned(), value);
    }

    fn copy(&mut self, attributes: &Members, names: &[&str]) {
        for (name, value) in names.iter().filter_map(|name| attributes.get_key_value(*name)) {
            self.set(name, value.clone());
        }
    }

    fn copy_rest(&mut self, attributes: &Members, form: Form) {
        let mut attributes = attributes.clone();
        if form == Form::Normalized {
            attributes.sort_unstable_keys();
            attributes.values_mut().for_each(|value| *value = value.sorted());
        }
        self.0.extend(attributes);
    }

    fn aliases(&mut self, mut aliases: Vec<String>, form: Form) {
        if form == Form::Normalized {
            aliases.sort_unstable();
        }
        if !aliases.is_empty() {
            self.set("aliases", Json::Array(aliases.into_iter().map(Json::String).collect()));
        }
    }
}
