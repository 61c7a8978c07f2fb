//! The fields of a request, from its query and its form.
//!
//! Names of topics, groups and subjects travel in the query. Browsers would change some of them in a path (`..`) or in
//! a hidden field (line breaks).

use std::collections::BTreeMap;
use std::str::FromStr;

use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::StatusCode;
use corelane_core::compact::CompactCollect;
use percent_encoding::percent_decode_str;

use crate::failure::{Failure, Result};
use crate::format::Size;
use crate::limits::FIELDS_MAX;
use crate::text::Text;

#[derive(Clone)]
pub(crate) struct Input(BTreeMap<String, String>);

impl Input {
    pub(crate) async fn read(request: Request, bytes_max: usize) -> Result<Self> {
        let too_large = || {
            let size = Size(Some(bytes_max as i64));
            let message = format!("A form may have {size} and {FIELDS_MAX} fields at most.");
            Failure::new(StatusCode::PAYLOAD_TOO_LARGE, message)
        };
        let not_utf8 = |_| Failure::invalid("The fields of the request are not UTF-8.");
        let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8().map(String::from);
        let (head, body) = request.into_parts();
        let body = to_bytes(body, bytes_max).await.map_err(|_| too_large())?;
        let sources = [str::from_utf8(&body).map_err(not_utf8)?, head.uri.query().unwrap_or_default()];
        let mut fields = BTreeMap::new();
        for (name, value) in sources.iter().flat_map(|text| text.split('&')).filter_map(|pair| pair.split_once('=')) {
            fields.insert(decode(name).map_err(not_utf8)?, decode(value).map_err(not_utf8)?);
            if fields.len() > FIELDS_MAX {
                return Err(too_large());
            }
        }
        Ok(Self(fields))
    }

    /// The last of repeated fields counts.
    pub(crate) fn of<'a>(fields: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        Self(fields.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect_map())
    }

    pub(crate) fn without(&self, name: &str) -> Self {
        let mut others = self.clone();
        others.0.remove(name);
        others
    }

    /// A field exactly as it was sent. A missing field is empty.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// A field without the white space and the byte order mark that pasting brings along.
    pub(crate) fn trimmed(&self, name: &str) -> &str {
        self.get(name).trim_start_matches('\u{feff}').trim()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        !self.trimmed(name).is_empty()
    }

    /// Whether a field that repeats a value from the page differs from the `present` value.
    pub(crate) fn is_outdated(&self, name: &str, present: &str) -> bool {
        self.0.get(name).is_some_and(|shown| shown != present)
    }

    /// The exact name of something that exists.
    pub(crate) fn name(&self, name: &str) -> Result<Text> {
        self.0.get(name).map(|value| Text::new(value)).ok_or_else(|| missing(name))
    }

    /// A field that the user has to type.
    pub(crate) fn required(&self, name: &str) -> Result<Text> {
        if self.has(name) { Ok(Text::new(self.trimmed(name))) } else { Err(missing(name)) }
    }

    pub(crate) fn optional_number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        self.has(name).then(|| self.number(name)).transpose()
    }

    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<T> {
        let text = self.required(name)?;
        let invalid = |_| Failure::invalid(format!("{name}: \"{text}\" is not a whole number, or is out of range."));
        text.raw().parse().map_err(invalid)
    }

    /// The lines of a field that are not blank.
    pub(crate) fn lines(&self, name: &str) -> Result<Vec<&str>> {
        let lines = self.get(name).trim_start_matches('\u{feff}').lines().filter(|line| !line.trim().is_empty());
        let lines: Vec<_> = lines.take(FIELDS_MAX + 1).collect();
        if lines.len() > FIELDS_MAX {
            return Err(Failure::invalid(format!("{name}: more than {FIELDS_MAX} lines.")));
        }
        Ok(lines)
    }

    /// The failure for a field whose value is none of `choices`.
    pub(crate) fn unknown(&self, name: &str, choices: &str) -> Failure {
        Failure::invalid(format!("{name}: \"{}\" is not one of {choices}.", self.get(name)))
    }

    /// Whether a name contains the text in the filter box of a list.
    pub(crate) fn admits(&self, name: &str) -> bool {
        name.to_lowercase().contains(&self.trimmed("filter").to_lowercase())
    }

    /// The same query with one field changed, from the first page on.
    pub(crate) fn query_with(&self, name: &str, value: &str) -> String {
        let others = self.0.iter().filter(|(other, _)| *other != name && *other != "page");
        let pair = |name: &str, value: &str| format!("{}={}", Text::new(name).url(), Text::new(value).url());
        let pairs: Vec<_> = others.map(|(name, value)| pair(name, value)).chain([pair(name, value)]).collect();
        format!("?{}", pairs.join("&"))
    }
}

fn missing(name: &str) -> Failure {
    Failure::invalid(format!("Fill in the field \"{name}\"."))
}
