//! The entries of the audit log for the registry's changes.

use std::sync::Arc;

use axum::http::Method;
use corelane_audit::{Actor, Entry};
use serde_json::Value;

use crate::error::Code;
use crate::record::{Key, Record};
use crate::state::{Settings, State};

/// Whether a request asks for a change. Lookups and tests of compatibility are posted too.
pub(crate) fn is_change(method: &Method, path: &str) -> bool {
    let path = path.trim_end_matches('/');
    let registers =
        *method == Method::POST && path.ends_with("/versions") && !path.contains("/compatibility/subjects/");
    registers || *method == Method::PUT || *method == Method::DELETE
}

pub(crate) fn refused(actor: &Arc<Actor>, method: &Method, path: &str, code: Code) {
    let result = match code {
        Code::Forbidden => "FORBIDDEN",
        Code::Incompatible => "INCOMPATIBLE",
        Code::Store | Code::Timeout => "UNKNOWN",
        _ => "REFUSED",
    };
    corelane_audit::record(actor, Entry::new("change registry", path).key(method.as_str()).failed(result));
}

/// For the records that a request has appended to `before`.
pub(crate) fn appended(actor: &Arc<Actor>, before: &State, records: &[Record]) {
    for entry in records.iter().filter_map(|record| describe(before, record)) {
        corelane_audit::record(actor, entry);
    }
}

fn describe(before: &State, record: &Record) -> Option<Entry> {
    // A key that another registry has spelled in its own way has two tombstones.
    let key = serde_json::from_str::<Key>(&record.key).ok().filter(|key| key.text() == record.key)?;
    let value = record.value.as_deref().and_then(|value| serde_json::from_str::<Settings>(value).ok());
    let entry = |action| Entry::new(action, key.subject().unwrap_or_default());
    let of_settings = |action| {
        let [old, new] = [before.settings(&key).as_ref(), value.as_ref()].map(|it| it.map(shown));
        entry(action).values(old.as_deref(), new.as_deref())
    };
    Some(match &key {
        Key::Schema { subject, version } => {
            let old = before.version(subject, *version).map(|it| format!("id={}", it.id));
            let (action, new) = match &value {
                None => ("delete schema permanently", None),
                Some(value) if value.get("deleted") == Some(&Value::Bool(true)) => ("delete schema", None),
                Some(value) => ("register schema", value.get("id").map(|id| format!("id={id}"))),
            };
            entry(action).key(&version.to_string()).values(old.as_deref(), new.as_deref())
        }
        Key::Config { .. } => of_settings("alter schema setting"),
        Key::Mode { .. } => of_settings("alter schema mode"),
        Key::DeleteSubject { .. } if value.is_some() => entry("delete subject"),
        Key::DeleteSubject { .. } | Key::ClearSubject { .. } | Key::Noop {} => return None,
    })
}

/// Metadata and rules may hold the parameters of a key service, so they are only named.
fn shown(settings: &Settings) -> String {
    let pairs = settings.iter().filter(|(name, _)| *name != "subject").map(|(name, value)| match value {
        Value::String(text) => format!("{name}={text}"),
        Value::Object(_) | Value::Array(_) => format!("{name}=[hidden]"),
        other => format!("{name}={other}"),
    });
    Vec::from_iter(pairs).join(" ")
}
