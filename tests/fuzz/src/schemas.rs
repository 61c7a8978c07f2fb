//! Avro, JSON Schema and Protobuf: everything that the registry and the console do with a schema and a record.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use corelane_formats::{Direction, Format, Policy, Reference, Schema, wire};

use crate::Target;

const AVRO: &str = r#"{"type":"record","name":"R","fields":[{"name":"a","type":["null","R","int"]}]}"#;
const JSON: &str = r##"{"properties":{"a":{"anyOf":[{"$ref":"#"},{"type":"integer"}]}}}"##;
const PROTOBUF: &str = "message M { optional int32 a = 1; map<string, M> b = 2; }";

/// `seeds.py` depends on this order.
#[must_use]
pub fn all() -> Vec<Target> {
    vec![
        target("Avro", AVRO, |data| read_text(Format::Avro, data)),
        target("JSON Schema", JSON, |data| read_text(Format::Json, data)),
        target("Protobuf", PROTOBUF, |data| read_text(Format::Protobuf, data)),
        target("Protobuf descriptor", PROTOBUF, read_descriptor),
    ]
}

fn target(name: &str, schema: &'static str, call: fn(&[u8])) -> Target {
    Target {
        name: name.into(),
        call: Box::new(call),
        sample: Box::new(move |_| [schema, schema, r#"{"a":1}"#].join("\0").into()),
        cases: 50,
        memory_per_byte_max: 1024,
        // A short record may decode to `OUTPUT_BYTES_MAX`, in a buffer that grows by doubling.
        memory_bytes_max: 128 << 20,
    }
}

/// An input has two texts and a rest, with zero bytes between them.
fn split(data: &[u8]) -> Option<(&str, &str, &[u8])> {
    let mut parts = data.splitn(3, |byte| *byte == 0);
    let mut next = || parts.next().unwrap_or_default();
    Some((str::from_utf8(next()).ok()?, str::from_utf8(next()).ok()?, next()))
}

/// The input is a schema, another that it refers to or else follows, and a record.
fn read_text(format: Format, data: &[u8]) {
    const REFERENCE: &str = "other";
    let Some((text, other, record)) = split(data) else { return };
    let reference = text.contains(REFERENCE).then(|| Reference { name: REFERENCE.into(), text: other.into() });
    let Ok(schema) = Schema::parse(format, text, reference.as_slice()) else { return };
    check_texts(&schema, reference.as_slice());
    check_records(&schema, record);
    if let Ok(old) = Schema::parse(format, other, &[]) {
        compare(&schema, &old);
    }
}

/// The input is a schema, a record, and edits to the schema's descriptor: two bytes for a position, and its new value.
fn read_descriptor(data: &[u8]) {
    let Some((text, record, edits)) = split(data) else { return };
    let Ok(old) = Schema::parse(Format::Protobuf, text, &[]) else { return };
    let Ok(serialized) = old.formatted("serialized") else { return };
    let mut descriptor = BASE64_STANDARD.decode(serialized).expect("is base64");
    for &[high, low, value] in edits.as_chunks().0 {
        if let Some(position) = usize::from(u16::from_be_bytes([high, low])).checked_rem(descriptor.len()) {
            descriptor[position] = value;
        }
    }
    let Ok(schema) = Schema::parse(Format::Protobuf, &BASE64_STANDARD.encode(descriptor), &[]) else { return };
    check_texts(&schema, &[]);
    check_records(&schema, record.as_bytes());
    compare(&schema, &old);
}

/// The registry stores a text for each valid schema. It must read that text again, and find the schema by it.
fn check_texts(schema: &Schema, references: &[Reference]) {
    let _ = (schema.pretty(), schema.formatted("resolved"), schema.formatted("serialized"));
    let _ = (schema.former_canonical(), schema.serialized_in_protoc_order(), schema.has_message_after_map());
    for (normalize, text) in [(false, schema.canonical()), (true, &schema.normalized())] {
        let equality = schema.equality(normalize);
        let (identity, _) = (schema.identity(equality), schema.identity_without_custom_options(equality));
        if schema.validate().is_err() {
            continue;
        }
        let stored = Schema::parse(schema.format(), text, references);
        let stored = stored.unwrap_or_else(|error| panic!("the stored text is refused: {error}\n{text}"));
        assert_eq!(stored.identity(equality), identity, "the stored text is another schema");
        if !normalize {
            assert_eq!(stored.canonical(), text, "the stored text is not canonical");
            let found = schema.incompatibilities(&stored, Direction::Backward, Policy::Strict);
            assert!(found.iter().all(|it| it.kind == "NOT_COMPARABLE"), "cannot follow itself: {found:?}\n{text}");
        }
    }
}

fn compare(new: &Schema, old: &Schema) {
    let _ = new.incompatibilities(old, Direction::Backward, Policy::Strict);
    let _ = new.incompatibilities(old, Direction::Forward, Policy::Lenient);
}

/// Tries the record as a payload and as JSON, and a sample too.
fn check_records(schema: &Schema, record: &[u8]) {
    let _ = (wire::unframe(record, Some(record)), schema.message_names(), schema.message_name(record));
    let decoded = schema.decode_with_times(record, 8).map(|(json, _)| json);
    for json in [decoded.ok(), schema.sample(None).ok(), String::from_utf8(record.into()).ok()].into_iter().flatten() {
        let Ok(mut payload) = schema.encode(&json, None) else { continue };
        if let Err(error) = schema.decode(&payload) {
            assert!(error.to_string().contains("limit"), "our own payload is refused: {error}\n{json}");
        }
        // Arbitrary bytes hardly get past the first field. So damage a valid payload, at a place that the input picks.
        let Some(position) = record.len().checked_rem(payload.len()) else { continue };
        let _ = schema.decode(&payload[..position]);
        for step in [1, 1, record.last().copied().unwrap_or(0x80)] {
            payload[position] = payload[position].wrapping_add(step);
            let _ = schema.decode(&payload);
        }
    }
}
