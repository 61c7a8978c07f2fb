//! Compiles a JSON Schema document into nodes. Subschemas wait in a queue, so long chains of `$ref` need no stack.

use std::collections::{HashMap, HashSet, VecDeque};

use indexmap::{IndexMap, IndexSet};

use super::patterns::check_syntax;
use super::resolve::Resolver;
use super::sample_text::example;
use super::{Array, BOUNDS, Bound, Combinator, JsonSchema, Node, NodeId, Object, Rest, Shape};
use crate::Reference;
use crate::error::{Error, Result, bail, ensure};
use crate::json::{Decimal, Json, Syntax};
use crate::limits::{Budget, MESSAGE_BYTES_MAX};

/// The keywords, besides [`BOUNDS`], that apply to one type only.
const TYPE_KEYWORDS: [(&str, &[&str]); 4] = [
    ("number", &["multipleOf"]),
    ("string", &["pattern", "format"]),
    ("array", &["items", "prefixItems", "additionalItems", "unevaluatedItems", "contains", "uniqueItems"]),
    (
        "object",
        &[
            "properties",
            "patternProperties",
            "additionalProperties",
            "unevaluatedProperties",
            "propertyNames",
            "required",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ],
    ),
];

impl JsonSchema {
    pub(crate) fn parse(text: &str, references: &[Reference]) -> Result<Self> {
        let ((document, others), minor_flaw) = match Json::parse_schema(text, references, Syntax::Strict) {
            Ok(documents) => (documents, None),
            Err(error) => (Json::parse_schema(text, references, Syntax::Lenient)?, Some(error)),
        };
        check_is_schema(&document)?;
        let draft = document.get("$schema").and_then(Json::as_str).unwrap_or_default();
        let mut compiler = Compiler { since_2019: draft.contains("/draft/20"), minor_flaw, ..Compiler::default() };
        compiler.resolver.add("", &document)?;
        for (reference, other) in references.iter().zip(&others) {
            compiler.resolver.add(&reference.name, other)?;
        }
        let flaw = compiler.run(&document)?;
        let Compiler { nodes, minor_flaw, .. } = compiler;
        Ok(Self { document, nodes, flaw, minor_flaw })
    }
}

#[derive(Default)]
struct Compiler<'a> {
    resolver: Resolver<'a>,
    /// Earlier drafts ignore the keywords beside a `$ref`.
    since_2019: bool,
    nodes: Vec<Node>,
    ids: HashMap<*const Json, NodeId>,
    queue: VecDeque<(NodeId, &'a Json)>,
    minor_flaw: Option<Error>,
    budget: Budget,
}

impl<'a> Compiler<'a> {
    /// Returns the first flaw.
    fn run(&mut self, document: &'a Json) -> Result<Option<Error>> {
        let mut flaw = None;
        self.subschema(document);
        while let Some((id, json)) = self.queue.pop_front() {
            let mut node = self.node(json).unwrap_or_else(|error| Shape::Invalid(error).into());
            if let Shape::Invalid(error) = &node.shape {
                self.budget.spend_bytes(MESSAGE_BYTES_MAX)?;
                flaw.get_or_insert_with(|| locate(error, json, document).unwrap_or_else(|| error.clone()));
            }
            if self.minor_flaw.is_none()
                && (self.since_2019 || json.get("$ref").is_none())
                && let Err(error) = check_unused_keywords(json).and_then(|()| check_patterns(json))
            {
                self.minor_flaw = locate(&error, json, document).or(Some(error));
            }
            node.has_default = json.get("default").is_some();
            node.example = example(json);
            node.is_connect_bytes = json.get("connect.type").and_then(Json::as_str) == Some("bytes");
            self.nodes[id] = node;
        }
        Ok(flaw)
    }

    fn subschema(&mut self, json: &'a Json) -> NodeId {
        *self.ids.entry(json).or_insert_with(|| {
            self.queue.push_back((self.nodes.len(), json));
            self.nodes.push(Node::default());
            self.nodes.len() - 1
        })
    }

    fn add_all(&mut self, nodes: Vec<Node>) -> Vec<NodeId> {
        let first = self.nodes.len();
        self.nodes.extend(nodes);
        (first..self.nodes.len()).collect()
    }

    fn node(&mut self, json: &'a Json) -> Result<Node> {
        check_is_schema(json)?;
        if *json == Json::Bool(false) {
            return Ok(Shape::Never.into());
        }
        let mut parts: Vec<Node> = Vec::new();
        for keyword in ["$ref", "$dynamicRef", "$recursiveRef"] {
            if let Some(uri) = value(json, keyword, "a string", Json::as_str)? {
                parts.push(self.reference(json, uri)?.into());
            }
        }
        if parts.is_empty() || self.since_2019 {
            parts.extend(self.untyped(json)?.into_iter().map(Node::from));
            // Types come last: `unevaluatedProperties` needs the results of the other parts.
            parts.extend(self.types(json)?);
        }
        Ok(if parts.len() > 1 { Shape::Parts(self.add_all(parts)).into() } else { parts.pop().unwrap_or_default() })
    }

    fn reference(&mut self, json: &Json, uri: &str) -> Result<Shape> {
        match self.resolver.resolve(json, uri) {
            Some(target) => Ok(Shape::Reference(self.subschema(target))),
            None => {
                bail!("the $ref '{uri:.200}' has no target; define it, or register it and add a reference of that name")
            }
        }
    }

    /// The demands that apply to values of all types.
    fn untyped(&mut self, json: &'a Json) -> Result<Vec<Shape>> {
        let mut shapes = Vec::new();
        let lists = [value(json, "enum", "an array", Json::as_array)?, json.get("const").map(std::slice::from_ref)];
        for values in lists.into_iter().flatten() {
            let keys: IndexSet<String> = values.iter().map(Json::equality_key).collect();
            self.budget.spend_bytes(keys.iter().map(String::len).sum())?;
            shapes.push(Shape::Values(Box::new(keys)));
        }
        for combinator in [Combinator::All, Combinator::Any, Combinator::One] {
            if let Some(branches) = value(json, combinator.keyword(), "an array of schemas", Json::as_array)? {
                shapes.push(self.combined(combinator, branches)?);
            }
        }
        shapes.extend(self.child(json, "not").map(Shape::Not));
        if let Some(condition) = self.child(json, "if") {
            let (then, otherwise) = (self.child(json, "then"), self.child(json, "else"));
            shapes.push(Shape::Conditional { condition, then, otherwise });
        }
        Ok(shapes)
    }

    /// Drops repeated branches. Only `oneOf` keeps them, because it counts the branches that fit.
    fn combined(&mut self, combinator: Combinator, branches: &'a [Json]) -> Result<Shape> {
        let (mut ids, mut seen) = (Vec::new(), HashSet::new());
        for branch in branches {
            let text = branch.to_string();
            self.budget.spend_bytes(text.len())?;
            if combinator == Combinator::One || seen.insert(text) {
                ids.push(self.subschema(branch));
            }
        }
        Ok(Shape::Combined(combinator, ids))
    }

    fn types(&mut self, json: &'a Json) -> Result<Vec<Node>> {
        if let Some(Json::String(name)) = json.get("type") {
            return Ok(vec![self.typed(json, name)?]);
        }
        if let Some(mut names) = value(json, "type", "a string or an array of strings", Json::as_strings)? {
            let mut seen = HashSet::new();
            names.retain(|name| seen.insert(*name));
            let branches = names.iter().map(|name| self.typed(json, name)).collect::<Result<_>>()?;
            return Ok(vec![Shape::Combined(Combinator::Any, self.add_all(branches)).into()]);
        }
        let mut inferred = Vec::new();
        for (name, keywords) in TYPE_KEYWORDS {
            if keywords.iter().any(|keyword| json.get(keyword).is_some()) || !bounds(json, name)?.is_empty() {
                inferred.push(Node { is_inferred: true, ..self.typed(json, name)? });
            }
        }
        Ok(inferred)
    }

    fn typed(&mut self, json: &'a Json, name: &str) -> Result<Node> {
        let shape = match name {
            "null" => Shape::Null,
            "boolean" => Shape::Boolean,
            "integer" | "number" => {
                let multiple_of = value(json, "multipleOf", "a positive number", |json| {
                    json.as_number::<f64>().filter(|number| *number > 0.0)?;
                    Decimal::parse(&json.to_string())
                })?;
                Shape::Number { is_integer: name == "integer", multiple_of }
            }
            "string" => Shape::String { pattern: value(json, "pattern", "a string", Json::as_str)?.map(str::to_owned) },
            "array" => Shape::Array(Box::new(self.array(json)?)),
            "object" => Shape::Object(Box::new(self.object(json)?)),
            _ => bail!("the type '{name:.80}' is unknown; use object, array, string, number, integer, boolean or null"),
        };
        Ok(Node { bounds: bounds(json, if name == "integer" { "number" } else { name })?, ..shape.into() })
    }

    fn array(&mut self, json: &'a Json) -> Result<Array> {
        let prefix = value(json, "prefixItems", "an array of schemas", Json::as_array)?;
        let (tuple, items, additional) = match (prefix, json.get("items")) {
            (Some(tuple), _) => (tuple, None, self.child(json, "items")),
            (None, Some(Json::Array(tuple))) => (&tuple[..], None, self.child(json, "additionalItems")),
            (None, _) => (&[][..], self.child(json, "items"), self.child(json, "additionalItems")),
        };
        let flag = |json: &Json| if let Json::Bool(flag) = json { Some(*flag) } else { None };
        Ok(Array {
            items,
            tuple: tuple.iter().map(|item| self.subschema(item)).collect(),
            rest: Rest { additional, unevaluated: self.child(json, "unevaluatedItems") },
            contains: self.child(json, "contains"),
            is_unique: value(json, "uniqueItems", "true or false", flag)?.unwrap_or_default(),
        })
    }

    fn object(&mut self, json: &'a Json) -> Result<Object> {
        let names = |json: &Json| Some(json.as_strings()?.into_iter().map(str::to_owned).collect::<IndexSet<_>>());
        let (mut dependent_required, mut dependent_schemas) = (IndexMap::new(), IndexMap::new());
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, dependency) in value(json, keyword, "an object", Json::as_object)?.into_iter().flatten() {
                if let Some(required) = names(dependency) {
                    dependent_required.insert(name.clone(), required);
                } else {
                    dependent_schemas.insert(name.clone(), self.subschema(dependency));
                }
            }
        }
        Ok(Object {
            properties: self.children(json, "properties")?,
            patterns: self.children(json, "patternProperties")?,
            rest: Rest {
                additional: self.child(json, "additionalProperties"),
                unevaluated: self.child(json, "unevaluatedProperties"),
            },
            names: self.child(json, "propertyNames"),
            required: value(json, "required", "an array of property names", names)?.unwrap_or_default(),
            dependent_required,
            dependent_schemas,
        })
    }

    fn child(&mut self, json: &'a Json, keyword: &str) -> Option<NodeId> {
        json.get(keyword).map(|child| self.subschema(child))
    }

    fn children(&mut self, json: &'a Json, keyword: &str) -> Result<IndexMap<String, NodeId>> {
        let members = value(json, keyword, "an object", Json::as_object)?.into_iter().flatten();
        Ok(members.map(|(name, child)| (name.clone(), self.subschema(child))).collect())
    }
}

/// Checks the keywords that the `type` gives no effect, such as `"required": true` on a string.
fn check_unused_keywords(json: &Json) -> Result<()> {
    let Some(declared) = json.get("type") else { return Ok(()) };
    let mut others = TYPE_KEYWORDS.iter().filter(|(name, _)| declared.as_str() != Some(name));
    others.try_for_each(|(name, _)| Compiler::default().typed(json, name).map(drop))
}

fn check_patterns(json: &Json) -> Result<()> {
    let names = json.get("patternProperties").and_then(Json::as_object).into_iter().flat_map(IndexMap::keys);
    names.map(String::as_str).chain(json.get("pattern").and_then(Json::as_str)).try_for_each(check_syntax)
}

fn check_is_schema(json: &Json) -> Result<()> {
    let is_schema = matches!(json, Json::Object(_) | Json::Bool(_));
    ensure!(is_schema, "expected a schema such as {{\"type\": \"string\"}}, found {}", json.describe());
    Ok(())
}

/// The value of a keyword, if it is there. `read` returns `None` for an invalid one.
fn value<'a, T>(
    json: &'a Json,
    keyword: &str,
    expected: &str,
    read: impl Fn(&'a Json) -> Option<T>,
) -> Result<Option<T>> {
    let Some(found) = json.get(keyword) else { return Ok(None) };
    let Some(value) = read(found) else { bail!("\"{keyword}\" must be {expected}, not {}", found.describe()) };
    Ok(Some(value))
}

fn bounds(json: &Json, of_type: &str) -> Result<Vec<(&'static Bound, f64)>> {
    let mut bounds = Vec::new();
    for bound in BOUNDS.iter().filter(|bound| bound.of_type == of_type) {
        let limit = match (bound.keyword, json.get(bound.keyword)) {
            // In draft 4, these two are flags on the inclusive bounds.
            ("exclusiveMaximum", Some(Json::Bool(on))) => json.get("maximum").filter(|_| *on).and_then(Json::as_number),
            ("exclusiveMinimum", Some(Json::Bool(on))) => json.get("minimum").filter(|_| *on).and_then(Json::as_number),
            (keyword, _) if of_type == "number" => value(json, keyword, "a number", Json::as_number)?,
            (keyword, _) => value(json, keyword, "a whole number from 0", |json| {
                json.as_number().filter(|count: &f64| *count >= 0.0 && count.fract() == 0.0)
            })?,
        };
        bounds.extend(limit.map(|limit| (bound, limit)));
    }
    Ok(bounds)
}

/// Adds the path from `json` to `target` to an error.
fn locate(error: &Error, target: &Json, json: &Json) -> Option<Error> {
    match json {
        _ if std::ptr::eq(json, target) => Some(error.clone()),
        Json::Array(items) => {
            items.iter().zip(0..).find_map(|(item, at)| Some(locate(error, target, item)?.within(at)))
        }
        Json::Object(members) => {
            members.iter().find_map(|(name, json)| Some(locate(error, target, json)?.within(name)))
        }
        _ => None,
    }
}
