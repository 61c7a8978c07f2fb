//! A request's path, parameters and body.

use std::collections::BTreeMap;
use std::time::Instant;

use axum::body::Bytes;
use axum::http::{Method, Uri};
use corelane_core::compact::CompactCollect;
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Outcome;
use crate::error::{Code, Error, Result};
use crate::limits::{LIST_BYTES_MAX, REQUEST_TIME_MAX, SUBJECT_BYTES_MAX};
use crate::record::to_json;

/// Parameters of Confluent's API that would change the response.
const UNSUPPORTED_PARAMETERS: [&str; 4] = ["aliases", "findTags", "referenceFormat", "ruleType"];

#[derive(Debug)]
pub(crate) struct Request {
    method: Method,
    /// The decoded segments.
    pub(super) path: Vec<String>,
    parameters: BTreeMap<String, String>,
    body: Bytes,
    start: Instant,
}

impl Request {
    pub(crate) fn new(method: Method, uri: &Uri, body: Bytes) -> Result<Self> {
        let decode = |segment| match percent_decode_str(segment).decode_utf8() {
            Ok(text) => Ok(text.into_owned()),
            Err(_) => Err(Code::BadRequest.because("The path must be percent-encoded UTF-8.")),
        };
        let path = uri.path().trim_matches('/').split_terminator('/').map(decode).collect::<Result<_>>()?;
        let parameters = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()).into_owned().collect_map();
        let request = Self { method, path, parameters, body, start: Instant::now() };
        if let Some(name) = UNSUPPORTED_PARAMETERS.iter().find(|name| request.flag(name).unwrap_or(true)) {
            return Err(Error::unsupported(&format!("the parameter {name}"), "leave it out"));
        }
        // The id of another context would name another schema here.
        without_context(request.text("subject"))?;
        Ok(request)
    }

    /// Whether serving it may take long.
    pub(crate) fn parses_schemas(&self) -> bool {
        self.method == Method::POST || !self.text("format").is_empty()
    }

    pub(super) fn method(&self) -> &str {
        if self.method == Method::HEAD { "GET" } else { self.method.as_str() }
    }

    /// Ends work whose result nobody waits for any longer.
    pub(super) fn check_time(&self) -> Result<()> {
        if self.start.elapsed() < REQUEST_TIME_MAX { Ok(()) } else { Err(Error::timeout()) }
    }

    pub(super) fn text(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool> {
        match self.text(name).to_ascii_lowercase().as_str() {
            "" | "false" => Ok(false),
            "true" => Ok(true),
            _ => Err(Code::BadRequest.because(format!("The parameter {name} must be true or false."))),
        }
    }

    fn count(&self, name: &str) -> Result<Option<usize>> {
        let wrong = |_| Code::BadRequest.because(format!("The parameter {name} must be a whole number from -1 on."));
        match self.text(name) {
            "" | "-1" => Ok(None),
            text => text.parse().map(Some).map_err(wrong),
        }
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T> {
        let body = self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.body);
        serde_json::from_slice(body)
            .map_err(|error| Code::BadRequest.because(format!("The body is not the expected JSON object: {error}")))
    }

    /// Responds with the part of a list that `offset` and `limit` select.
    pub(super) fn page(&self, items: impl IntoIterator<Item = impl Serialize>) -> Result<Outcome> {
        let (offset, limit) = (self.count("offset")?.unwrap_or(0), self.count("limit")?.unwrap_or(usize::MAX));
        let mut body = "[".to_owned();
        for (index, item) in items.into_iter().skip(offset).take(limit).enumerate() {
            if body.len() > LIST_BYTES_MAX {
                let message = format!("The list is too long; ask for it in pages, with offset and limit={index}.");
                return Err(Code::TooLarge.because(message));
            }
            body += if index == 0 { "" } else { "," };
            body += &to_json(&item);
        }
        Ok(Outcome { body: body + "]", records: Vec::new() })
    }
}

pub(super) fn no_contexts() -> Error {
    Error::unsupported("contexts", "use plain subjects, or a second registry with a topic of its own")
}

/// Strips the prefix of the default context, or that of all contexts, which is the same here.
pub(super) fn without_context(text: &str) -> Result<&str> {
    let rest = text.strip_prefix(":.:").or_else(|| text.strip_prefix(":*:")).unwrap_or(text);
    if rest.starts_with(":.") { Err(no_contexts()) } else { Ok(rest) }
}

pub(super) fn subject_name(text: &str) -> Result<&str> {
    let name = without_context(text)?;
    if name.is_empty() || name.len() > SUBJECT_BYTES_MAX || name.contains(char::is_control) {
        let message = format!("A subject must have 1 to {SUBJECT_BYTES_MAX} bytes and no control characters.");
        return Err(Code::InvalidSubject.because(message));
    }
    Ok(name)
}

/// The version in a path; `None` is the latest.
pub(super) fn version_number(text: &str) -> Result<Option<i32>> {
    match text.parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if text.eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Code::InvalidVersion.because(format!("Version '{text}' is not from 1 to 2^31-1, or \"latest\"."))),
    }
}
