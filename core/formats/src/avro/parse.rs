//! Reads an Avro schema from its JSON. The depth of the JSON bounds the recursion.

use std::collections::{HashMap, HashSet};

use indexmap::{IndexMap, IndexSet};

use super::{Avro, Field, Kind, Name, Type, TypeId, identity, short_alias, split_name};
use crate::Reference;
use crate::error::{Error, Result, bail, ensure};
use crate::json::{Json, Members, Syntax};
use crate::limits::{Budget, NAME_BYTES_MAX};

impl Avro {
    pub(crate) fn parse(text: &str, references: &[Reference]) -> Result<Self> {
        let (document, documents) = Json::parse_schema(text, references, Syntax::Lenient)?;
        let mut parser = Parser::default();
        let mut seen = HashSet::new();
        for (reference, document) in references.iter().zip(&documents) {
            if seen.insert(&reference.name) {
                parser.schema(document, "").map_err(|error| error.in_reference(&reference.name))?;
                parser.first_own = parser.types.len();
            }
        }
        let root = parser.schema(&document, "")?;
        Ok(Self { types: parser.types, first_own: parser.first_own, root })
    }
}

#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    /// The first type of the document that is being read.
    first_own: TypeId,
    definitions: HashMap<String, TypeId>,
    /// The identities of the types that are defined more than once.
    repeated: HashMap<TypeId, String>,
    budget: Budget,
}

impl Parser {
    fn schema(&mut self, json: &Json, namespace: &str) -> Result<TypeId> {
        let keyword = match json {
            Json::Array(branches) => return self.union(branches, namespace),
            Json::String(name) if primitive(name).is_none() => return self.look_up(name, namespace),
            Json::String(name) => name,
            Json::Object(_) => string(json, "type")?,
            _ => bail!("expected a type name in quotes, an object or a union, found {}", json.describe()),
        };
        match keyword {
            "record" => self.named(json, "record", "fields", namespace),
            "error" => self.named(json, "error", "fields", namespace),
            "enum" => self.named(json, "enum", "symbols", namespace),
            "fixed" => self.named(json, "fixed", "size", namespace),
            "array" => {
                let items = self.schema(required(json, "items")?, namespace)?;
                Ok(self.add("array", Kind::Array(items), attributes(json, &["items"])))
            }
            "map" => {
                let values = self.schema(required(json, "values")?, namespace)?;
                Ok(self.add("map", Kind::Map(values), attributes(json, &["values"])))
            }
            name => match primitive(name) {
                Some((keyword, kind)) => Ok(self.add(keyword, kind, attributes(json, &[]))),
                None => self.look_up(name, namespace),
            },
        }
    }

    fn add(&mut self, keyword: &'static str, kind: Kind, attributes: Members) -> TypeId {
        self.types.push(Type { kind, keyword, name: None, attributes });
        self.types.len() - 1
    }

    fn look_up(&mut self, name: &str, namespace: &str) -> Result<TypeId> {
        let full = self.qualify(name, namespace)?;
        match self.definitions.get(&full).or_else(|| self.definitions.get(name)) {
            Some(id) => Ok(*id),
            None => bail!("the type '{name}' is unknown; define it before its first use, or add a reference to it"),
        }
    }

    fn qualify(&mut self, name: &str, namespace: &str) -> Result<String> {
        let (namespace, simple) = name.rsplit_once('.').unwrap_or((namespace, name));
        let full = if namespace.is_empty() { simple.to_owned() } else { [namespace, simple].join(".") };
        check_length(&full)?;
        self.budget.spend_bytes(full.len())?;
        Ok(full)
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Result<TypeId> {
        let mut ids = Vec::new();
        let mut labels = HashSet::new();
        for branch in branches {
            ensure!(branch.as_array().is_none(), "a union cannot contain a union; list all branches in one");
            let id = self.schema(branch, namespace)?;
            let label = self.types[id].label();
            ensure!(labels.insert(label.to_owned()), "the union contains '{label}' twice");
            ids.push(id);
        }
        Ok(self.add("union", Kind::Union(ids), Members::new()))
    }

    /// A record, an enum or a fixed. `content` is the attribute that defines it.
    fn named(&mut self, json: &Json, keyword: &'static str, content: &str, namespace: &str) -> Result<TypeId> {
        let name = self.name(json, namespace)?;
        let namespace = split_name(&name.full).0.to_owned();
        // The name is known before the content, so that fields can refer to their own record.
        let id = self.add(keyword, Kind::Null, attributes(json, &["name", "namespace", "aliases", content]));
        let first = *self.definitions.entry(name.full.clone()).or_insert(id);
        self.types[id].name = Some(name);
        let content = required(json, content)?;
        self.types[id].kind = match keyword {
            "enum" => Kind::Enum(symbols(content, json.get("default"))?),
            "fixed" => Kind::Fixed(content.as_number().ok_or_else(|| Error::new("\"size\" must be a count of bytes"))?),
            _ => Kind::Record(self.fields(content, &namespace)?),
        };
        if first != id {
            self.drop_repetition(first, id)?;
        }
        Ok(first)
    }

    /// A schema and its references may each spell out a type that they share.
    fn drop_repetition(&mut self, first: TypeId, again: TypeId) -> Result<()> {
        let expected = self.repeated.entry(first).or_insert_with(|| identity::of_definition(&self.types, first));
        // A type inside its own definition cannot be the same.
        let is_complete = !matches!(self.types[first].kind, Kind::Null);
        let is_same = is_complete && *expected == identity::of_definition(&self.types, again);
        ensure!(is_same, "'{}' is defined twice in different ways; use its name instead", self.types[first].label());
        self.types.truncate(again);
        Ok(())
    }

    fn name(&mut self, json: &Json, enclosing: &str) -> Result<Name> {
        let namespace = match json.get("namespace") {
            None | Some(Json::Null) => enclosing,
            Some(_) => string(json, "namespace")?,
        };
        let full = self.qualify(string(json, "name")?, namespace)?;
        ensure!(primitive(&full).is_none(), "'{full}' is a primitive type; choose another name");
        let namespace = split_name(&full).0;
        let shorten = |alias: &String| {
            let (space, simple) = alias.rsplit_once('.').unwrap_or((namespace, alias));
            let bytes = space.len() + usize::from(!space.is_empty()) + simple.len();
            ensure!(bytes <= NAME_BYTES_MAX, "the alias '{alias:.40}' exceeds the limit of {NAME_BYTES_MAX} bytes");
            self.budget.spend_bytes(bytes).map(|()| short_alias((space, simple), namespace))
        };
        let aliases = aliases(json)?.iter().map(shorten).collect::<Result<_>>()?;
        Ok(Name { full, aliases })
    }

    fn fields(&mut self, list: &Json, namespace: &str) -> Result<IndexMap<String, Field>> {
        let Json::Array(list) = list else { bail!("\"fields\" must be an array") };
        let mut fields = IndexMap::new();
        for (index, json) in list.iter().enumerate() {
            let name = string(json, "name").map_err(|error| error.within(index).within("fields"))?;
            check_length(name)?;
            let field = self.field(json, namespace).map_err(|error| error.within(name))?;
            ensure!(fields.insert(name.to_owned(), field).is_none(), "the field '{name}' appears twice");
        }
        Ok(fields)
    }

    fn field(&mut self, json: &Json, namespace: &str) -> Result<Field> {
        let type_id = self.schema(required(json, "type")?, namespace)?;
        let mut attributes = attributes(json, &["name", "aliases", "order"]);
        if json.get("order").is_some() {
            let order = string(json, "order")?.to_ascii_lowercase();
            if order != "ascending" {
                ensure!(
                    order == "descending" || order == "ignore",
                    "\"order\" must be ascending, descending or ignore"
                );
                attributes.insert("order".to_owned(), Json::String(order));
            }
        }
        if let (Kind::Float | Kind::Double, Some(default)) = (&self.types[type_id].kind, attributes.get_mut("default"))
        {
            make_floating(default);
        }
        Ok(Field { type_id, aliases: aliases(json)?, attributes })
    }
}

/// Gives the default of a floating-point field a fraction. As in Java, the number may be in a string.
fn make_floating(default: &mut Json) {
    match default {
        Json::Number(digits) if !digits.contains(['.', 'e', 'E']) => digits.push_str(".0"),
        Json::String(text) => {
            let digits = text.trim().strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text.trim());
            if let Some(number) = digits.parse::<f64>().ok().filter(|number| number.is_finite()) {
                *default = Json::Number(format!("{number:?}"));
            }
        }
        _ => {}
    }
}

pub(super) fn primitive(name: &str) -> Option<(&'static str, Kind)> {
    Some(match name {
        "null" => ("null", Kind::Null),
        "boolean" => ("boolean", Kind::Boolean),
        "int" => ("int", Kind::Int),
        "long" => ("long", Kind::Long),
        "float" => ("float", Kind::Float),
        "double" => ("double", Kind::Double),
        "bytes" => ("bytes", Kind::Bytes),
        "string" => ("string", Kind::String),
        _ => return None,
    })
}

fn symbols(list: &Json, default: Option<&Json>) -> Result<IndexSet<String>> {
    let Some(list) = list.as_strings() else { bail!("\"symbols\" must be an array of strings") };
    let mut symbols = IndexSet::new();
    for symbol in list {
        check_length(symbol)?;
        ensure!(symbols.insert(symbol.to_owned()), "the symbol '{symbol}' appears twice");
    }
    if let Some(default) = default.and_then(Json::as_str) {
        ensure!(symbols.contains(default), "the enum's default '{default:.80}' is not one of its symbols");
    }
    Ok(symbols)
}

fn aliases(json: &Json) -> Result<Vec<String>> {
    let Some(aliases) = json.get("aliases").map_or(Some(Vec::new()), Json::as_strings) else {
        bail!("\"aliases\" must be an array of strings")
    };
    aliases.into_iter().map(|alias| check_length(alias).map(|()| alias.to_owned())).collect()
}

fn check_length(name: &str) -> Result<()> {
    ensure!(name.len() <= NAME_BYTES_MAX, "the name '{name:.40}…' exceeds the limit of {NAME_BYTES_MAX} bytes");
    Ok(())
}

fn required<'a>(json: &'a Json, attribute: &str) -> Result<&'a Json> {
    json.get(attribute).ok_or_else(|| Error::new(format!("the attribute \"{attribute}\" is missing")))
}

fn string<'a>(json: &'a Json, attribute: &str) -> Result<&'a str> {
    required(json, attribute)?.as_str().ok_or_else(|| Error::new(format!("\"{attribute}\" must be a string")))
}

/// The attributes other than `type` and those in `except`. As in Java, a `doc` of null is none.
fn attributes(json: &Json, except: &[&str]) -> Members {
    let members = json.as_object().into_iter().flatten();
    let others = members.filter(|(name, _)| *name != "type" && !except.contains(&name.as_str()));
    let others = others.filter(|(name, value)| *name != "doc" || **value != Json::Null);
    others.map(|(name, value)| (name.clone(), value.clone())).collect()
}
