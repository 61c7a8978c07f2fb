//! Sample values. `sample` encodes each one itself, so these tests ask that there is one, and what it shows.

use corelane_formats::{Format, compact_json};

use crate::{assert_refused, parse, quotes};

#[track_caller]
fn check(format: Format, cases: &[(&str, &str)]) {
    for (schema, expected) in cases {
        let sample = parse(format, schema).sample(None).map(|text| compact_json(&text).unwrap());
        assert_eq!(sample, Ok(quotes(expected)), "{schema}");
    }
}

#[test]
fn avro() {
    let list =
        "{'type':'record','name':'A','fields':[{'name':'a','type':['null','A']},{'name':'b','type':['A','int']}]}";
    let cases = [
        ("['null','string']", "'text'"),
        ("{'type':'map','values':{'type':'array','items':'double'}}", "{'key':[0.0]}"),
        ("{'type':'long','logicalType':'timestamp-millis'}", "1769868309000"),
        (list, "{'a':null,'b':{'int':0}}"),
    ];
    check(Format::Avro, &cases);
}

#[test]
fn protobuf() {
    let cases = [
        ("syntax='proto3'; message A { oneof o { A a=1; int32 b=2; bool c=3; } }", "{'b':0}"),
        ("syntax='proto3'; message A { map<int32,string> a=1; repeated bool b=2; }", "{'a':{'0':'text'},'b':[false]}"),
        ("syntax='proto2'; message A { required E e=1; } enum E { X=4; }", "{'e':'X'}"),
    ];
    check(Format::Protobuf, &cases);
}

#[test]
fn json_schema() {
    let cases = [
        ("{'type':['null','string'],'format':'date'}", "'2026-01-31'"),
        ("{'type':'string','pattern':'^[A-Z]{2}-[0-9]+$','minLength':6}", "'AA-000'"),
        ("{'type':'number','exclusiveMinimum':0.2,'multipleOf':0.1}", "0.3"),
        ("{'type':'number','exclusiveMinimum':0,'exclusiveMaximum':1}", "0.5"),
        ("{'type':'array','items':{'enum':['a','b']},'minItems':2,'uniqueItems':true}", "['a','b']"),
        ("{'properties':{'a':{'$ref':'#'},'b':{'items':{'$ref':'#'}}}}", "{'b':[]}"),
        ("{'allOf':[{'properties':{'a':{'type':'integer'}}},{'required':['b']}]}", "{'a':0,'b':'text'}"),
        ("{'properties':{'a':{},'b':{}},'oneOf':[{'required':['a']},{'required':['b']}]}", "{'a':'text'}"),
    ];
    check(Format::Json, &cases);
}

#[test]
fn a_schema_without_a_small_value_is_refused() {
    for (format, schema, reason) in [
        (Format::Avro, "{'type':'record','name':'A','fields':[{'name':'a','type':'A'}]}", "contain itself"),
        (Format::Avro, "{'type':'fixed','name':'A','size':2000000000}", "more than"),
        (Format::Json, "{'type':'array','minItems':1e18}", "more than"),
        (Format::Json, "{'type':'string','minLength':1e18}", "more than"),
        (Format::Json, "{'type':'string','pattern':'((a{999}){999}){999}'}", "no value"),
        (Format::Json, "false", "no value"),
    ] {
        assert_refused(parse(format, schema).sample(None), reason);
    }
}

#[test]
fn a_schema_that_doubles_at_each_level_gets_a_shallow_sample() {
    let levels: Vec<_> = (0..30).map(|at| format!("message M{at} {{ M{0} a=1; M{0} b=2; }}", at + 1)).collect();
    let schema = format!("syntax='proto3'; {} message M30 {{}}", levels.concat());
    check(Format::Protobuf, &[(&schema, "{'a':{'a':{},'b':{}},'b':{'a':{},'b':{}}}")]);
}
