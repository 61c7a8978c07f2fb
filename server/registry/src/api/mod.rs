//! The REST API as a function from the state and a request to a response and the records that must be stored first.

mod candidate;
mod delete;
mod lookup;
mod read;
mod register;
mod request;
mod settings;

use corelane_formats::Format;
use serde::Serialize;
use serde_json::json;

pub(crate) use self::request::Request;
use self::request::{no_contexts, subject_name as name};
use crate::error::{Code, Error, Result};
use crate::limits::STATE_BYTES_MAX;
use crate::record::{GLOBAL_CONTEXT, Record, to_json};
use crate::state::State;

#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) body: String,
    pub(crate) records: Vec<Record>,
}

/// A request with the state that it sees. The files of this module add one method for each call of the API.
#[derive(Clone, Copy)]
struct Api<'a> {
    state: &'a State,
    request: &'a Request,
}

pub(crate) fn serve(state: &State, request: &Request) -> Result<Outcome> {
    let api = Api { state, request };
    let path: Vec<&str> = request.path.iter().map(String::as_str).collect();
    let outcome = match (request.method(), path.strip_prefix(&["contexts", "."]).unwrap_or(&path)) {
        ("GET" | "POST", []) => reply(&json!({})),
        ("GET", ["v1", "metadata", "version"]) => reply(&json!({"version": env!("CARGO_PKG_VERSION"), "commitId": ""})),
        ("GET", ["v1", "metadata", "deployment"]) => reply(&json!({"attributes": []})),
        ("GET", ["contexts"]) => request.page(["."]),

        ("GET", ["schemas"]) => api.list_schemas(),
        ("GET", ["schemas", "types"]) => reply(&Format::ALL.map(|format| format.name())),
        ("GET", ["schemas", "ids", id]) => api.describe(api.by_id(id)?),
        ("GET", ["schemas", "ids", id, "schema"]) => api.bare_schema(api.by_id(id)?),
        ("GET", ["schemas", "ids", id, "subjects"]) => api.subjects_of_id(id),
        ("GET", ["schemas", "ids", id, "versions"]) => api.versions_of_id(id),
        ("GET", ["schemas", "guids", guid]) => api.describe(api.by_guid(guid)?),
        ("GET", ["schemas", "guids", guid, "ids"]) => api.ids_of_guid(guid),

        ("GET", ["subjects"]) => api.list_subjects(),
        ("POST", ["subjects", s]) => api.look_up(name(s)?),
        ("DELETE", ["subjects", s]) => api.delete_subject(name(s)?),
        ("GET", ["subjects", s, "versions"]) => api.list_versions(name(s)?),
        ("POST", ["subjects", s, "versions"]) => api.register(name(s)?),
        ("GET", ["subjects", s, "versions", v]) => api.describe(api.by_version(name(s)?, v)?),
        ("DELETE", ["subjects", s, "versions", v]) => api.delete_version(name(s)?, v),
        ("GET", ["subjects", s, "versions", v, "schema"]) => api.bare_schema(api.by_version(name(s)?, v)?),
        ("GET", ["subjects", s, "versions", v, "referencedby"]) => api.referenced_by(name(s)?, v),

        ("POST", ["compatibility", "subjects", s, "versions"]) => api.test_compatibility(name(s)?, None),
        ("POST", ["compatibility", "subjects", s, "versions", v]) => api.test_compatibility(name(s)?, Some(v)),

        ("GET", ["config", s @ ..]) => api.get_config(scope(s)?),
        ("PUT", ["config", s @ ..]) => api.set_config(scope(s)?),
        ("DELETE", ["config", s @ ..]) => api.delete_config(scope(s)?),
        ("GET", ["mode", s @ ..]) => api.get_mode(scope(s)?),
        ("PUT", ["mode", s @ ..]) => api.set_mode(scope(s)?),
        ("DELETE", ["mode", s @ ..]) => api.delete_mode(scope(s)?),

        (method, path) => Err(no_route(method, path)),
    }?;
    if state.size_bytes > STATE_BYTES_MAX && !outcome.records.is_empty() && request.method() != "DELETE" {
        let message = format!("The registry is full at {STATE_BYTES_MAX} bytes; delete unused subjects permanently.");
        return Err(Code::TooLarge.because(message));
    }
    Ok(outcome)
}

fn reply(body: &impl Serialize) -> Result<Outcome> {
    reply_after(Vec::new(), body)
}

fn reply_after(records: Vec<Record>, body: &impl Serialize) -> Result<Outcome> {
    Ok(Outcome { body: to_json(body), records })
}

/// The subject at the end of a path, or `None` for the whole registry.
fn scope<'a>(rest: &[&'a str]) -> Result<Option<&'a str>> {
    match rest {
        [] | [":.:"] => Ok(None),
        [GLOBAL_CONTEXT] => Ok(Some(GLOBAL_CONTEXT)),
        [subject] => name(subject).map(Some),
        _ => Err(Code::NoSuchPath.because("Write a slash in a subject as %2F.")),
    }
}

/// Missing features get 404, as from an older Confluent registry: clients probe for them, and fall back on that status.
fn no_route(method: &str, path: &[&str]) -> Error {
    let feature = match path {
        ["contexts", ..] => return no_contexts(),
        ["associations", ..] => "associations",
        ["dek-registry", ..] => "field encryption",
        ["exporters", ..] => "exporters",
        ["subjects", _, "metadata"] => "searching by metadata",
        ["subjects", _, "versions", _, "tags"] => "tags",
        _ => return Code::NoSuchPath.because(format!("There is no {method} /{} in this API.", path.join("/"))),
    };
    Code::NoSuchPath.because(format!("This registry does not support {feature}."))
}

#[cfg(test)]
mod tests;
