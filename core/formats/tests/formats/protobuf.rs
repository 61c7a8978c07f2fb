//! Protobuf: the table of compatibility cases, canonical text, descriptors, imports and records.

use corelane_formats::Format::Protobuf;
use corelane_formats::{Policy, Schema};

use crate::{Case, OK, assert_refused, backward, check_table, hostile, parse, quotes, register};

const SCALAR: &str = "FIELD_SCALAR_KIND_CHANGED";
const KIND: &str = "FIELD_KIND_CHANGED";
const LABEL: &str = "FIELD_NUMERIC_LABEL_CHANGED";

/// The body of a proto3 message, beside the messages `A` and `B` and the enum `E`.
const FIELDS: &[Case] = &[
    ("", "int32 a = 1;", OK, OK),
    ("int32 a = 1;", "int32 b = 1;", OK, OK),
    ("int32 a = 1;", "string a = 2; reserved 1;", OK, OK),
    ("int32 a = 1;", "uint64 a = 1;", OK, OK),
    ("int64 a = 1;", "bool a = 1;", OK, OK),
    ("uint32 a = 1;", "E a = 1;", OK, OK),
    ("sint32 a = 1;", "sint64 a = 1;", OK, OK),
    ("fixed32 a = 1;", "sfixed32 a = 1;", OK, OK),
    ("fixed64 a = 1;", "sfixed64 a = 1;", OK, OK),
    ("string a = 1;", "bytes a = 1;", OK, OK),
    ("int32 a = 1;", "sint32 a = 1;", SCALAR, SCALAR),
    ("int32 a = 1;", "string a = 1;", SCALAR, SCALAR),
    ("fixed32 a = 1;", "fixed64 a = 1;", SCALAR, SCALAR),
    ("float a = 1;", "double a = 1;", SCALAR, SCALAR),
    ("bytes a = 1;", "A a = 1;", KIND, KIND),
    ("A a = 1;", ".A a = 1;", OK, OK),
    ("A a = 1;", "B a = 1;", "FIELD_NAMED_TYPE_CHANGED", "FIELD_NAMED_TYPE_CHANGED"),
    ("M a = 1;", "repeated M a = 1;", OK, OK),
    ("string a = 1;", "repeated string a = 1;", OK, OK),
    ("int32 a = 1;", "repeated int32 a = 1;", LABEL, LABEL),
    ("int32 a = 1;", "optional int32 a = 1;", OK, OK),
    ("optional int32 a = 1;", "", OK, OK),
    ("map<string, int32> a = 1;", "", OK, OK),
    ("map<string, int32> a = 1;", "map<string, int64> b = 1;", OK, OK),
    ("map<string, int32> a = 1;", "map<string, string> a = 1;", SCALAR, SCALAR),
    ("map<string, A> a = 1;", "repeated A a = 1;", KIND, KIND),
    ("", "oneof o { A a = 1; B b = 2; }", OK, OK),
    ("A a = 1;", "oneof o { A a = 1; }", OK, OK),
    ("oneof o { A a = 1; B b = 2; }", "oneof p { A a = 1; B b = 2; }", OK, OK),
    ("oneof o { A a = 1; }", "oneof o { A a = 1; B b = 2; }", OK, "ONEOF_FIELD_REMOVED"),
    ("A a = 1; B b = 2;", "oneof o { A a = 1; B b = 2; }", "MULTIPLE_FIELDS_MOVED_TO_ONEOF", OK),
    ("oneof o { A a = 1; } B b = 2;", "oneof o { A a = 1; B b = 2; }", "FIELD_MOVED_TO_EXISTING_ONEOF", OK),
    ("", "message Inner {}", OK, "MESSAGE_REMOVED"),
];

/// Whole proto2 files.
const FILES: &[Case] = &[
    ("package a;", "package b;", "PACKAGE_CHANGED", "PACKAGE_CHANGED"),
    ("message A {}", "message A {} message B {}", OK, "MESSAGE_REMOVED"),
    ("message A {} message B {}", "message B {} message A {}", OK, OK),
    ("message A {} enum E { X = 0; }", "message A {}", OK, OK),
    ("enum E { X = 0; Y = 1; }", "enum E { Z = 0; }", OK, OK),
    ("message A {}", "message A { required bool a = 1; }", "REQUIRED_FIELD_ADDED", "REQUIRED_FIELD_REMOVED"),
];

fn proto3(text: &str) -> Schema {
    parse(Protobuf, &format!("syntax = 'proto3'; {text}"))
}

#[test]
fn compatibility() {
    check_table(FIELDS, Policy::Strict, |body| {
        proto3(&format!("message M {{ {body} }} message A {{}} message B {{}} enum E {{ X = 0; }}"))
    });
    check_table(FILES, Policy::Strict, |text| parse(Protobuf, text));
}

#[test]
fn canonical_text_has_confluents_layout() {
    let schema = proto3("package p; /* gone */ message M { enum E {X=0;} oneof o {E e=2;} map<string,M> m=1; }");
    let expected = "syntax = 'proto3';\npackage p;\n\nmessage M {\n  map<string, M> m = 1;\n\n  oneof o {\n    \
                    E e = 2;\n  }\n\n  enum E {\n    X = 0;\n  }\n}\n";
    assert_eq!(schema.canonical(), quotes(expected));
}

#[test]
fn normalizing_sorts_fields_and_qualifies_types() {
    let one = proto3("package p; message M { M b = 2; int32 a = 1; }");
    let other = proto3("package p; message M { int32 a = 1; p.M b = 2; }");
    assert_ne!(one.canonical(), other.canonical());
    assert_eq!(one.normalized(), other.normalized());
}

#[test]
fn a_descriptor_says_the_same_as_its_text() {
    for (format, text, _) in hostile::SAMPLES.into_iter().filter(|sample| sample.0 == Protobuf) {
        let from_text = parse(format, text);
        let from_descriptor = parse(format, &from_text.formatted("serialized").unwrap());
        assert_eq!(from_descriptor.normalized(), from_text.normalized());
    }
}

#[test]
fn options_need_no_definition() {
    let schema = proto3("message M { int32 a = 1 [(confluent.field_meta) = {doc:'a - b',n:-1}]; }");
    assert!(schema.canonical().contains(&quotes("[(confluent.field_meta) = { doc: 'a - b', n: -1 }]")));
    assert!(parse(Protobuf, &schema.formatted("serialized").unwrap()).canonical().contains("int32 a = 1;"));
}

#[test]
fn imported_messages_are_compared_through_public_imports() {
    let with = |leaf| {
        let references = [("c", leaf), ("b", "import public 'c';"), ("a", "import public 'b';")];
        register(Protobuf, "import 'a'; message M { optional C c = 1; }", &references).unwrap()
    };
    let messages = backward(&with("message C { optional bool x = 1; }"), &with("message C { optional bytes x = 1; }"));
    assert!(
        messages[0].contains("at /C/x: field 1 is 'bool' in the new schema and 'bytes' in the old"),
        "{messages:?}"
    );
}

#[test]
fn message_indexes_survive_the_canonical_text() {
    let written = proto3("message A {} message B { message C {} map<bool, A> m = 1; message D {} }");
    let stored = parse(Protobuf, written.canonical());
    assert_eq!(stored.message_names(), ["A", "B", "B.C", "B.D"]);
    for (name, indexes) in [("A", &[0][..]), ("B", &[2, 2]), ("B.C", &[4, 2, 0]), ("B.D", &[4, 2, 2])] {
        assert_eq!(written.encode("{}", Some(name)).unwrap(), indexes);
        assert_eq!(stored.encode("{}", Some(name)).unwrap(), indexes);
        assert_eq!(stored.message_name(indexes).unwrap(), name);
    }
}

const MAP_FIRST: &str = "message O { map<bool, O> m = 1; message A { int32 a = 1; } message B { int32 b = 2; } }";

#[test]
fn a_descriptor_and_its_text_have_the_same_indexes() {
    let text = proto3(MAP_FIRST);
    for (descriptor, index) in [(text.formatted("serialized"), 0), (text.serialized_in_protoc_order(), 2)] {
        let sent = parse(Protobuf, &descriptor.unwrap());
        let stored = parse(Protobuf, sent.canonical());
        assert_eq!(sent.canonical().contains("message MEntry"), index > 0);
        assert!(!sent.normalized().contains("MEntry"));
        assert_eq!(parse(Protobuf, &stored.formatted("serialized").unwrap()).canonical(), sent.canonical());
        assert_eq!(stored.encode("{}", Some("O.A")).unwrap(), [4, 0, index]);
        assert_eq!(stored.message_name(&[4, 0, index]).unwrap(), "O.A");
        assert!(backward(&stored, &text).is_empty());
    }
}

#[test]
fn an_implied_map_entry_counts_only_for_a_record_that_fits_no_other_way() {
    let schema = proto3(MAP_FIRST);
    for (payload, name) in
        [(&[4, 0, 0][..], "O.A"), (&[4, 0, 2], "O.B"), (&[4, 0, 2, 8, 1], "O.A"), (&[4, 0, 4], "O.B")]
    {
        assert_eq!(schema.message_name(payload).unwrap(), name);
    }
}

#[test]
fn a_lone_public_import_stands_for_its_file() {
    let imported = format!("syntax = 'proto3'; package p; {MAP_FIRST}");
    let with = |text| register(Protobuf, text, &[("o", &imported)]).unwrap();
    let schema = with("package q; import public 'o';");
    assert_eq!(schema.message_names(), ["p.O", "p.O.A", "p.O.B"]);
    assert_eq!(schema.encode(&schema.sample(Some("O.B")).unwrap(), Some("O.B")).unwrap(), [4, 0, 2]);
    assert_eq!(schema.decode(&[4, 0, 2, 16, 7]).unwrap(), quotes("{'b':7}"));
    for text in ["import 'o';", "import public 'o'; enum E { X = 0; }"] {
        assert!(with(text).message_names().is_empty());
    }
    assert_eq!(proto3("import public 'google/protobuf/duration.proto';").decode(&[0, 8, 1]).unwrap(), quotes("'1s'"));
}

#[test]
fn records_must_fit() {
    let schema = parse(Protobuf, "message M { required int32 a = 1; }");
    assert_eq!(schema.decode(&[0, 8, 7]).unwrap(), quotes("{'a':7}"));
    assert_refused(schema.decode(&[0, 8, 7, 16, 1]), "a field 2 that M does not declare");
    assert_refused(schema.decode(&[2, 2]), "a message that the schema does not have");
    assert_refused(schema.encode("{}", None), "required field 'a' is missing");
    assert_refused(schema.encode(&quotes("{'b':1}"), None), "'b'");
    assert_refused(schema.encode("{}", Some("N")), "it has [M]");
}

#[test]
fn invalid_schemas_are_explained() {
    for (text, words) in [
        ("/*\n*/ message M {\n optional int32 a; }", "line 3"),
        ("message M { optional N a = 1; }", "'N' is not defined"),
        ("import 'other.proto';", "add a reference"),
        ("edition = '2023';", "editions are not supported"),
        ("nonsense", "neither .proto text nor a descriptor"),
        ("import public 'default';", "circular"),
        ("enum E {}", "needs a constant"),
        ("message M { reserved 1 to 5, 5; }", "overlap"),
        ("message M { option map_entry = true; }", "use map<K, V>"),
        ("message M { extensions 1; } extend M { optional bool a = 1; optional M b = 1; }", "the same number"),
    ] {
        assert_refused(register(Protobuf, text, &[]), words);
    }
}
