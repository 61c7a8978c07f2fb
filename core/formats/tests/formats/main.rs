//! Tests of the schema formats, through the crate's public interface.

mod avro;
mod hostile;
mod identity;
mod json_schema;
mod oracles;
mod protobuf;
mod samples;
mod wire;

use corelane_formats::{Direction, Error, Format, Policy, Reference, Schema};

/// The verdict in a table of cases if there is no incompatibility.
const OK: &str = "";

/// An old schema, a new one, and the first incompatibility under BACKWARD and under FORWARD.
type Case = (&'static str, &'static str, &'static str, &'static str);

/// Tests write `'` for `"`.
fn quotes(text: &str) -> String {
    text.replace('\'', "\"")
}

/// Parses a schema as a registration does.
fn register(format: Format, text: &str, references: &[(&str, &str)]) -> Result<Schema, Error> {
    let reference = |(name, text): &(&str, &str)| Reference { name: (*name).to_owned(), text: quotes(text) };
    let schema = Schema::parse(format, &quotes(text), &references.iter().map(reference).collect::<Vec<_>>())?;
    schema.validate().map(|()| schema)
}

fn parse(format: Format, text: &str) -> Schema {
    register(format, text, &[]).unwrap_or_else(|error| panic!("{text:.500}: {error}"))
}

fn backward(new: &Schema, old: &Schema) -> Vec<String> {
    new.incompatibilities(old, Direction::Backward, Policy::Strict).iter().map(ToString::to_string).collect()
}

fn check_table(cases: &[Case], policy: Policy, parse: impl Fn(&str) -> Schema) {
    let mut wrong = Vec::new();
    for &(old_text, new_text, backward, forward) in cases {
        let (old, new) = (parse(old_text), parse(new_text));
        for (direction, expected) in [(Direction::Backward, backward), (Direction::Forward, forward)] {
            let found = new.incompatibilities(&old, direction, policy);
            if found.first().map_or(OK, |first| first.kind) != expected {
                wrong.push(format!("{old_text} -> {new_text}, {direction:?}: expected {expected:?}, found {found:?}"));
            }
        }
        assert_eq!(new.incompatibilities(&parse(new_text), Direction::Backward, policy), []);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[track_caller]
fn assert_refused<T>(result: Result<T, Error>, words: &str) {
    let Err(error) = result else { panic!("accepted, expected {words:?}") };
    assert!(error.to_string().contains(words), "expected {words:?} in {:?}", error.to_string());
}

#[test]
fn a_byte_order_mark_and_crlf_change_nothing() {
    for (format, text, _) in hostile::SAMPLES {
        let from_windows = format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"));
        assert_eq!(parse(format, &from_windows).canonical(), parse(format, text).canonical());
    }
}

#[test]
fn another_format_is_incompatible() {
    let [avro, json] = [Format::Avro, Format::Json].map(|format| parse(format, "{'type':'string'}"));
    assert!(backward(&avro, &json)[0].starts_with("SCHEMA_TYPE_CHANGED"));
}
