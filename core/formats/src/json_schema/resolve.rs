//! Finds the target of a `$ref` in the schema and its references. Nothing is ever fetched from a URL.

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::LazyLock;

use percent_encoding::percent_decode_str;

use crate::error::{Result, ensure};
use crate::json::Json;
use crate::limits::{Budget, NAME_BYTES_MAX};

/// Keywords whose members have names that the user chose.
const NAMED_SCHEMAS: [&str; 6] =
    ["properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas"];

/// Keywords whose values are data, in which an `$id` means nothing.
const DATA: [&str; 4] = ["enum", "const", "default", "examples"];

#[derive(Default)]
pub(super) struct Resolver<'a> {
    /// Documents, subschemas with an `$id`, and anchors, by URI.
    targets: HashMap<String, &'a Json>,
    /// The base URI of each object, and the resource that the object is part of.
    scopes: HashMap<*const Json, (Rc<str>, &'a Json)>,
    budget: Budget,
}

impl<'a> Resolver<'a> {
    pub(super) fn add(&mut self, name: &str, document: &'a Json) -> Result<()> {
        let uri = join("", name.trim_end_matches('#'));
        self.register(uri.clone(), document)?;
        self.index(document, uri.into(), document)
    }

    fn register(&mut self, uri: String, target: &'a Json) -> Result<()> {
        ensure!(uri.len() <= NAME_BYTES_MAX, "the URI '{uri:.40}…' exceeds the limit of {NAME_BYTES_MAX} bytes");
        self.budget.spend_bytes(uri.len())?;
        self.targets.entry(uri).or_insert(target);
        Ok(())
    }

    fn index(&mut self, json: &'a Json, mut base: Rc<str>, mut resource: &'a Json) -> Result<()> {
        for item in json.as_array().unwrap_or_default() {
            self.index(item, base.clone(), resource)?;
        }
        let Some(members) = json.as_object() else { return Ok(()) };
        let text = |keyword| json.get(keyword).and_then(Json::as_str);
        let is_draft_4 = resource
            .get("$schema")
            .and_then(Json::as_str)
            .is_some_and(|uri| uri.strip_suffix('#').unwrap_or(uri).ends_with("draft-04/schema"));
        let (uri, id_anchor) = split_fragment(text("$id").or(text("id").filter(|_| is_draft_4)).unwrap_or_default());
        if !uri.is_empty() {
            (base, resource) = (join(&base, uri).into(), json);
            self.register(base.to_string(), json)?;
        }
        for anchor in [Some(id_anchor), text("$anchor"), text("$dynamicAnchor")].into_iter().flatten() {
            if !anchor.is_empty() {
                self.register(format!("{base}#{anchor}"), json)?;
            }
        }
        for (keyword, value) in members {
            if NAMED_SCHEMAS.contains(&keyword.as_str()) {
                for (_, schema) in value.as_object().into_iter().flatten() {
                    self.index(schema, base.clone(), resource)?;
                }
            } else if !DATA.contains(&keyword.as_str()) {
                self.index(value, base.clone(), resource)?;
            }
        }
        self.scopes.insert(json, (base, resource));
        Ok(())
    }

    /// The target of `reference`, which is the `$ref` of the object `from`.
    pub(super) fn resolve(&self, from: &Json, reference: &str) -> Option<&'a Json> {
        let (base, own) = self.scopes.get(&std::ptr::from_ref(from))?;
        let (uri, fragment) = split_fragment(reference);
        // Clients name a reference by the text of the `$ref`, whatever the base URI is.
        let resource = match uri {
            "" => *own,
            _ => match self.targets.get(&join(base, uri)).or_else(|| self.targets.get(&join("", uri))) {
                Some(resource) => *resource,
                None => return metaschema(uri, fragment),
            },
        };
        if fragment.is_empty() || fragment.starts_with('/') {
            let pointer = percent_decode_str(fragment).decode_utf8().ok()?;
            // Confluent's registry finds the older `definitions` under the newer name too.
            let renamed = || follow(resource, &format!("/definitions/{}", pointer.strip_prefix("/$defs/")?));
            return follow(resource, &pointer).or_else(renamed);
        }
        let (base, _) = self.scopes.get(&std::ptr::from_ref(resource))?;
        self.targets.get(&format!("{base}#{fragment}")).copied()
    }
}

/// Stands in for the metaschema of a draft. The whole of it takes objects and booleans, and a part of it any value.
fn metaschema(uri: &str, fragment: &str) -> Option<&'static Json> {
    const DRAFTS: [&str; 5] = ["draft-04", "draft-06", "draft-07", "draft/2019-09", "draft/2020-12"];
    static PART: Json = Json::Bool(true);
    static WHOLE: LazyLock<Json> =
        LazyLock::new(|| Json::parse(r#"{"type": ["object", "boolean"]}"#).expect("the constant is JSON"));
    let (_, path) = uri.split_once("://json-schema.org/")?;
    let file = DRAFTS.iter().find_map(|draft| path.strip_prefix(draft))?;
    (file == "/schema" || file.starts_with("/meta/")).then(|| if fragment.is_empty() { &*WHOLE } else { &PART })
}

fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

/// Follows a JSON Pointer (RFC 6901).
fn follow<'a>(document: &'a Json, pointer: &str) -> Option<&'a Json> {
    pointer.split('/').skip(1).try_fold(document, |json, token| match json {
        Json::Array(items) => items.get(token.parse::<usize>().ok()?),
        _ => json.get(&token.replace("~1", "/").replace("~0", "~")),
    })
}

/// Resolves a URI against a base (RFC 3986), which here may be a relative path itself.
fn join(base: &str, uri: &str) -> String {
    if uri.split('/').next().is_some_and(|scheme| scheme.contains(':')) {
        return uri.to_owned();
    }
    let mut segments: Vec<&str> = base.split('/').collect();
    // "https://host" has three segments.
    let origin = if base.contains("://") { 3 } else { 0 };
    segments.truncate(if uri.starts_with('/') { origin } else { origin.max(segments.len() - 1) });
    for segment in uri.trim_start_matches('/').split('/') {
        match segment {
            "." => {}
            ".." if segments.len() > origin && segments.last() != Some(&"..") => segments.truncate(segments.len() - 1),
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}
