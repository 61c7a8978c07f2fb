//! Random histories of calls, with compaction. `tests/registry` checks each call against a running broker.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::{Outcome, Request, serve};
use crate::error::{Code, Result};
use crate::limits::{REFERENCE_DEPTH_MAX, STATE_BYTES_MAX};
use crate::record::{Key, Record};
use crate::state::State;

#[derive(Default)]
struct Registry {
    state: State,
    log: Vec<Record>,
}

impl Registry {
    fn call(&mut self, line: &str, body: &Value) -> Result<Value> {
        let (method, uri) = line.split_once(' ').unwrap();
        let request = Request::new(method.parse().unwrap(), &uri.parse().unwrap(), body.to_string().into())?;
        let Outcome { body, records } = serve(&self.state, &request)?;
        records.into_iter().for_each(|record| self.append(record));
        Ok(serde_json::from_str(&body).unwrap())
    }

    fn append(&mut self, record: Record) {
        self.state.apply(record.key.as_bytes(), record.value.as_deref().map(str::as_bytes), 0).unwrap();
        self.log.push(record);
    }

    /// The registry that starts after the whole log was compacted and its tombstones have expired.
    fn compacted(&self) -> Self {
        let last: BTreeMap<&str, usize> = self.log.iter().map(|record| record.key.as_str()).zip(0..).collect();
        let kept = self.log.iter().zip(0..).filter(|(it, offset)| it.value.is_some() && last[&*it.key] == *offset);
        let mut registry = Self::default();
        kept.for_each(|(record, _)| registry.append(record.clone()));
        registry
    }

    fn contents(&mut self) -> [Option<Value>; 3] {
        ["GET /schemas?deleted=true", "GET /config/s0", "GET /config/s1"].map(|it| self.call(it, &Value::Null).ok())
    }
}

fn schema(number: u8) -> Value {
    json!({"schema": json!({"type": "fixed", "name": "F", "size": number}).to_string()})
}

fn calls() -> impl Strategy<Value = (String, Value)> {
    (0..9, 0..2, 1..5_u8, any::<bool>()).prop_map(|(kind, subject, number, permanent)| match kind {
        0..3 => (format!("POST /subjects/s{subject}/versions"), schema(number)),
        3..5 => (format!("DELETE /subjects/s{subject}/versions/{number}?permanent={permanent}"), Value::Null),
        5..8 => (format!("DELETE /subjects/s{subject}?permanent={permanent}"), Value::Null),
        _ => (format!("PUT /config/s{subject}"), json!({"normalize": permanent})),
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default()
    })]

    #[test]
    fn compaction_changes_nothing_and_no_id_gets_a_second_schema(history in prop::collection::vec(calls(), 1..50)) {
        let (mut registry, mut ids) = (Registry::default(), BTreeMap::new());
        registry.call("PUT /config", &json!({"compatibility": "NONE"})).unwrap();
        let empty_bytes = registry.state.size_bytes;
        for (line, body) in history {
            let response = registry.call(&line, &body);
            if line.starts_with("POST") {
                let id = response.unwrap()["id"].as_i64().unwrap();
                prop_assert_eq!(&*ids.entry(id).or_insert(body.clone()), &body);
            }
            let mut restarted = registry.compacted();
            prop_assert_eq!(restarted.contents(), registry.contents());
            prop_assert_eq!(restarted.state.size_bytes, registry.state.size_bytes);
            if restarted.state.size_bytes == empty_bytes {
                prop_assert!(restarted.log.len() <= 2, "only the level and the highest id remain");
            }
            registry = restarted;
        }
    }
}

#[test]
fn a_deleted_setting_stays_deleted_however_its_key_was_spelled() {
    let mut registry = Registry::default();
    let key = r#"{"subject":null,"magic":0,"keytype":"CONFIG"}"#.to_owned();
    registry.append(Record { key, value: Some(r#"{"compatibilityLevel":"NONE"}"#.to_owned()) });
    assert_eq!(registry.call("DELETE /config", &Value::Null).unwrap()["compatibilityLevel"], "NONE");
    assert_eq!(registry.compacted().call("GET /config", &Value::Null).unwrap()["compatibilityLevel"], "BACKWARD");
}

#[test]
fn a_full_registry_serves_and_deletes_but_does_not_grow() {
    let mut registry = Registry::default();
    registry.call("POST /subjects/a/versions", &schema(1)).unwrap();
    registry.state.size_bytes += STATE_BYTES_MAX;
    assert_eq!(registry.call("POST /subjects/b/versions", &schema(2)).unwrap_err().code, Code::TooLarge);
    for (line, body) in [("PUT /config/b", json!({"normalize": true})), ("PUT /mode/b", json!({"mode": "IMPORT"}))] {
        assert_eq!(registry.call(line, &body).unwrap_err().code, Code::TooLarge);
    }
    assert_eq!(registry.call("POST /subjects/a/versions", &schema(1)).unwrap()["id"], 1);
    assert_eq!(registry.call("DELETE /subjects/a", &Value::Null).unwrap(), json!([1]));
}

#[test]
fn a_lookup_parses_stored_versions_only_for_another_spelling() {
    let mut registry = Registry::default();
    for size in 1..=100 {
        registry.call("POST /subjects/s/versions?force=true", &schema(size)).unwrap();
    }
    let mut registry = registry.compacted();
    let parsed = |state: &State| state.versions("s").filter(|it| it.identity_digests[0].get().is_some()).count();
    assert_eq!(registry.call("POST /subjects/s", &schema(1)).unwrap()["version"], 1);
    assert_eq!(parsed(&registry.state), 0);
    let stray = json!({"schema": r#"{"type": "fixed", "name": "F", "size": 98, "items": "int"}"#});
    assert_eq!(registry.call("POST /subjects/s", &stray).unwrap()["version"], 98);
    assert_eq!(parsed(&registry.state), 3);
}

#[test]
fn chains_of_references_are_bounded() {
    let mut registry = Registry::default();
    let references = |version: i32| json!([{"name": "next", "subject": "s", "version": version}]);
    for version in (1..).take(REFERENCE_DEPTH_MAX + 1) {
        let next = references(version + 1);
        let value = json!({"subject": "s", "version": version, "id": version, "schema": "\"int\"", "references": next});
        registry.append(Key::Schema { subject: "s".to_owned(), version }.with(&value));
    }
    let body = json!({"schema": "\"int\"", "references": references(1)});
    assert_eq!(registry.call("POST /subjects/t/versions", &body).unwrap_err().code, Code::TooLarge);
}
