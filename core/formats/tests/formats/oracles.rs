//! Compares this crate with independent implementations, on the seeded random cases of oracles.py.

use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use corelane_formats::{Format, Schema};
use serde_json::Value;

use crate::backward;

/// Each case is a list of strings.
fn cases<const N: usize>(kind: &str) -> Vec<[String; N]> {
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/.work/venv/bin/python"))
        .args([concat!(env!("CARGO_MANIFEST_DIR"), "/tests/formats/oracles.py"), kind])
        .output()
        .expect("tests/run --wide installs Python's packages");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let cases: Vec<Vec<String>> = serde_json::from_slice(&output.stdout).unwrap();
    assert!(!cases.is_empty());
    cases.into_iter().map(|case| case.try_into().unwrap()).collect()
}

fn parse(format: Format, text: &str) -> Schema {
    Schema::parse(format, text, &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn check_records(format: Format, kind: &str) {
    for [text, json, payload] in cases(kind) {
        let schema = parse(format, parse(format, &text).canonical());
        let payload = BASE64_STANDARD.decode(payload).unwrap();
        let decoded: Value = schema.decode(&payload).unwrap().parse().unwrap();
        assert_eq!(decoded, json.parse::<Value>().unwrap(), "{text}");
        assert_eq!(schema.encode(&json, None), Ok(payload), "{text} {json}");
    }
}

#[test]
#[ignore = "needs Python's packages: tests/run --wide"]
fn avro_records_are_those_of_fastavro() {
    check_records(Format::Avro, "avro_records");
}

#[test]
#[ignore = "needs Python's packages: tests/run --wide"]
fn avro_compatibility_is_that_of_apache_avro() {
    for [reader, writer, verdict] in cases("avro_pairs") {
        let messages = backward(&parse(Format::Avro, &reader), &parse(Format::Avro, &writer));
        assert_eq!(messages.is_empty(), verdict == "compatible", "{reader} reads {writer}: {messages:?}");
    }
}

#[test]
#[ignore = "needs Python's packages: tests/run --wide"]
fn json_values_are_judged_as_by_python_jsonschema() {
    for [schema, value, verdict] in ["json_values", "json_patterns"].into_iter().flat_map(cases) {
        let result = parse(Format::Json, &schema).encode(&value, None);
        assert_eq!(result.is_ok(), verdict == "True", "{schema} with {value}: {result:?}");
    }
}

#[test]
#[ignore = "needs Python's packages: tests/run --wide"]
fn built_in_protobuf_types_are_those_of_their_publishers() {
    check_records(Format::Protobuf, "protobuf_records");
}
