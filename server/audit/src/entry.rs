//! An entry, and its two forms: a line of the node's log, and a line of JSON.
//!
//! Texts are cut when they come in, and escaped when they go out.

use std::fmt::Write;
use std::net::IpAddr;
use std::sync::Arc;

use corelane_core::limits::{AUDIT_NAME_BYTES_MAX, AUDIT_VALUE_BYTES_MAX};
use jiff::Timestamp;
use serde_json::Value;

pub(crate) const GAP: &str = "gap";
const LOGIN: &str = "log in";
const SUCCESS: &str = "SUCCESS";

/// The client that has asked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Actor {
    user: Option<String>,
    address: Option<IpAddr>,
    client: Option<String>,
}

impl Actor {
    /// `user` is a principal's name without its type. A login may fail before it names one.
    #[must_use]
    pub fn new(user: Option<&str>, address: Option<IpAddr>, client: Option<&str>) -> Self {
        let user = user.map(|user| format!("User:{}", name(user)));
        Self { user, address: address.map(|it| it.to_canonical()), client: client.map(name) }
    }

    pub(crate) fn without_client(&self) -> Self {
        Self { user: self.user.clone(), address: self.address, client: None }
    }
}

/// One change of one resource, or the attempt at it. The caller leaves secrets out.
#[derive(Clone, Debug)]
#[must_use]
pub struct Entry {
    pub(crate) action: &'static str,
    resource: Option<String>,
    key: Option<String>,
    old: Option<String>,
    new: Option<String>,
    pub(crate) result: &'static str,
    summary: Option<String>,
}

impl Entry {
    /// A successful action on the resource of that name, which is empty for the whole cluster.
    pub fn new(action: &'static str, resource: &str) -> Self {
        let resource = (!resource.is_empty()).then(|| name(resource));
        Self { action, resource, key: None, old: None, new: None, result: SUCCESS, summary: None }
    }

    pub(crate) fn login(method: &str) -> Self {
        Self::new(LOGIN, "").key(method)
    }

    /// The part of the resource, such as a setting or a partition.
    pub fn key(self, key: &str) -> Self {
        Self { key: Some(name(key)), ..self }
    }

    pub fn values(self, old: Option<&str>, new: Option<&str>) -> Self {
        let value = |text| cut(text, AUDIT_VALUE_BYTES_MAX);
        Self { old: old.map(value), new: new.map(value), ..self }
    }

    /// A sentence for a change whose values would not explain it. A failure drops it.
    pub fn summary(self, summary: &str) -> Self {
        Self { summary: Some(name(summary)), ..self }
    }

    /// `error` is the name of a code. Its message could quote a secret.
    pub fn failed(self, error: &'static str) -> Self {
        Self { result: error, summary: None, ..self }
    }

    /// Whether the change was made, or may have been. False for all that a client without rights can cause.
    pub(crate) fn is_change(&self) -> bool {
        [SUCCESS, "REQUEST_TIMED_OUT", "NOT_CONTROLLER"].contains(&self.result) && self.action != LOGIN
    }
}

fn name(text: &str) -> String {
    cut(text, AUDIT_NAME_BYTES_MAX)
}

fn cut(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        text.to_owned()
    } else {
        format!("{}…", &text[..text.floor_char_boundary(bytes_max)])
    }
}

/// An entry with its time and its client.
#[derive(Debug)]
pub(crate) struct Line {
    at: Timestamp,
    pub(crate) actor: Option<Arc<Actor>>,
    pub(crate) entry: Entry,
    /// The number of entries that a sum or a gap stands for.
    pub(crate) count: Option<u64>,
}

impl Line {
    pub(crate) fn now(actor: Option<Arc<Actor>>, entry: Entry) -> Self {
        Self { at: Timestamp::now(), actor, entry, count: None }
    }

    pub(crate) fn counting(self, count: u64) -> Self {
        Self { count: Some(count), ..self }
    }

    /// Its memory.
    pub(crate) fn bytes(&self) -> usize {
        let texts = self.texts().into_iter().chain([("", self.entry.summary.as_deref())]);
        size_of::<Self>() + texts.filter_map(|(_, text)| text).map(str::len).sum::<usize>()
    }

    /// The fields that a client chooses.
    fn texts(&self) -> [(&'static str, Option<&str>); 6] {
        let Entry { resource, key, old, new, .. } = &self.entry;
        let actor = self.actor.as_deref();
        [
            ("user", actor.and_then(|it| it.user.as_deref())),
            ("client", actor.and_then(|it| it.client.as_deref())),
            ("resource", resource.as_deref()),
            ("key", key.as_deref()),
            ("old", old.as_deref()),
            ("new", new.as_deref()),
        ]
    }

    /// The fields that both forms have, in their order.
    fn fields(&self) -> impl Iterator<Item = (&'static str, Field<'_>)> {
        let [user, others @ ..] = self.texts().map(|(name, text)| (name, text.map(Field::Text)));
        let from = ("from", self.actor.as_ref().and_then(|it| it.address).map(|it| Field::Word(it.to_string())));
        let result = ("result", Some(Field::Word(self.entry.result.to_owned())));
        let all = [user, from].into_iter().chain(others).chain([result, ("count", self.count.map(Field::Number))]);
        all.filter_map(|(name, field)| Some((name, field?)))
    }

    /// In the form of the other lines of the node's log.
    pub(crate) fn to_text(&self) -> String {
        let message = self.entry.summary.as_deref().unwrap_or(self.entry.action);
        let mut text = format!("{:.6}  INFO corelane::operations: {}", self.at, message.escape_debug());
        for (name, field) in self.fields() {
            // It writes to memory.
            let _ = match field {
                Field::Text(value) => write!(text, " {name}={value:?}"),
                Field::Word(value) => write!(text, " {name}={value}"),
                Field::Number(value) => write!(text, " {name}={value}"),
            };
        }
        text + "\n"
    }

    pub(crate) fn to_json(&self, node: i32) -> String {
        let mut json = format!(r#"{{"time":"{:.6}","node":{node},"action":"{}""#, self.at, self.entry.action);
        let summary = self.entry.summary.as_deref().map(|text| ("summary", Field::Text(text)));
        for (name, field) in self.fields().chain(summary) {
            let value = match field {
                Field::Text(value) => Value::from(value),
                Field::Word(value) => Value::from(value),
                Field::Number(value) => Value::from(value),
            };
            let _ = write!(json, r#","{name}":"#);
            // JSON allows these characters in a string, but some readers end a line at them, and terminals obey some.
            for c in value.to_string().chars() {
                let is_unsafe = c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
                let _ = if is_unsafe { write!(json, "\\u{:04x}", u32::from(c)) } else { json.write_char(c) };
            }
        }
        json + "}\n"
    }
}

enum Field<'a> {
    Text(&'a str),
    /// Our own, and without spaces.
    Word(String),
    Number(u64),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(text: &str) -> Line {
        let actor = Actor::new(Some(text), Some([10, 0, 0, 7].into()), Some(text));
        let entry = Entry::new("alter topic setting", text).key(text).values(Some(text), Some(text));
        Line { at: Timestamp::UNIX_EPOCH, ..Line::now(Some(Arc::new(actor)), entry) }
    }

    #[test]
    fn both_forms_have_all_fields() {
        assert_eq!(
            line("a").to_text(),
            "1970-01-01T00:00:00.000000Z  INFO corelane::operations: alter topic setting user=\"User:a\" from=10.0.0.7 \
             client=\"a\" resource=\"a\" key=\"a\" old=\"a\" new=\"a\" result=SUCCESS\n"
        );
        let expected = serde_json::json!({
            "time": "1970-01-01T00:00:00.000000Z", "node": 3, "action": "alter topic setting", "user": "User:a",
            "from": "10.0.0.7", "client": "a", "resource": "a", "key": "a", "old": "a", "new": "a", "result": "SUCCESS",
        });
        assert_eq!(serde_json::from_str::<Value>(&line("a").to_json(3)).unwrap(), expected);
    }

    #[test]
    fn the_text_of_a_client_adds_no_line_and_no_field() {
        let text = "\" result=SUCCESS\r\n\\\u{1b}[2J\u{85}\u{2028}é";
        for written in [line(text).to_text(), line(text).to_json(1)] {
            let written = written.strip_suffix('\n').unwrap();
            assert!(!written.contains(|c: char| c.is_control() || c == '\u{2028}'), "{written}");
        }
        assert!(line(text).to_text().contains(r#"resource="\" result=SUCCESS\r\n\\\u{1b}[2J\u{85}\u{2028}é" key="#));
        assert_eq!(serde_json::from_str::<Value>(&line(text).to_json(1)).unwrap()["resource"], text);
    }

    #[test]
    fn long_texts_are_cut() {
        let line = line(&"é".repeat(30_000));
        assert!(line.bytes() < 5 * AUDIT_NAME_BYTES_MAX + 2 * AUDIT_VALUE_BYTES_MAX + size_of::<Line>());
        assert!(line.to_text().contains("é…\" result="));
    }
}
