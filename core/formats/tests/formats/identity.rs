//! Pairs of spellings, and whether Confluent's registry takes them as one schema.

use corelane_formats::Format::{self, Avro, Json, Protobuf};

use self::Equal::{Always, IfNormalized, Never};
use crate::{parse, register};

#[derive(Clone, Copy, PartialEq)]
enum Equal {
    Always,
    IfNormalized,
    Never,
}

/// A text in which `@` stands for each of two spellings.
type Pair = (&'static str, &'static str, &'static str, Equal);

const DOUBLE: &str = "{'type':'record','name':'R','fields':[{'name':'a','type':'double'@}]}";
const FIELD: &str = "{'type':'record','name':'n.R','fields':[{'name':'a','type':@}]}";
const ENUM: &str = "{'type':'enum','name':'n.E','symbols':['A','B']@}";
const DECIMAL: &str = "{'type':'bytes','logicalType':'decimal',@}";

const AVRO: &[Pair] = &[
    (DECIMAL, "'precision':4,'scale':2", "'scale':2,'precision':4", Always),
    (DECIMAL, "'precision':4,'scale':0", "'precision':4", Never),
    ("{'type':'array','items':'int'@}", ",'name':'a'", "", Always),
    ("{'type':'array','items':'int'@}", ",'default':[]", "", Never),
    ("{'type':'map','values':'int'@}", ",'namespace':'a'", "", Always),
    ("@", "{'type':'int','name':'a','doc':'D'}", "'int'", Always),
    ("@", "{'type':'string','avro.java.string':'String'}", "'string'", Never),
    ("@", "['null','int']", "['int','null']", Never),
    ("{'type':@,'name':'R','fields':[]}", "'error'", "'record'", Always),
    (DOUBLE, ",'default':0.00", ",'default':0.0", Always),
    (DOUBLE, ",'default':'1e3'", ",'default':1000.0", Always),
    (DOUBLE, ",'default':0.1", ",'default':0.2", Never),
    (DOUBLE, ",'aliases':['b','c']", ",'aliases':['c','b','c']", Always),
    (DOUBLE, ",'aliases':['b']", "", Never),
    (DOUBLE, ",'doc':'A','doc':'B'", "/* licence */,'doc':'B' // end\n", Always),
    (DOUBLE, ",'doc':'// A'", ",'doc':'// B'", Never),
    (DOUBLE, ",'order':'ignore'", "", Never),
    (DOUBLE, ",'size':1", "", Never),
    (DOUBLE, ",'x':{'a':1,'b':2}", ",'x':{'b':2,'a':1}", Always),
    (DOUBLE, ",'x':1", ",'x':1.0", Never),
    (FIELD, "'float','default':0.123456789012", "'float','default':0.12345679", IfNormalized),
    (FIELD, "['double'],'default':1", "['double'],'default':1.0", IfNormalized),
    (FIELD, "'long','default':9007199254740993", "'long','default':9007199254740992", Never),
    (FIELD, "['null','R'],'default':null", "['null','R']", Never),
    (ENUM, ",'aliases':['F','n.G']", ",'aliases':['G','F']", Always),
    (ENUM, ",'aliases':['m.F','m.G']", ",'aliases':['m.F','G']", Never),
    (ENUM, ",'default':'A'", "", Never),
    (ENUM, ",'doc':''", "", IfNormalized),
    (ENUM, ",'doc':'D'", "", Never),
    ("[{'type':'fixed','name':'F','size':1},{'type':'map','values':@}]", "'F'", FIXED, Always),
];
const FIXED: &str = "{'size':1,'type':'fixed','name':'F'}";

const OPTION: &str =
    "syntax='proto3'; package confluent; import 'confluent/meta.proto'; message M { int32 a = 1 [@]; }";
const VALUE: &str = "syntax='proto3'; option (o) = { @ };";
const BODY: &str = "syntax='proto3'; message M { @ }";

const PROTOBUF: &[Pair] = &[
    (VALUE, "doc: 'd', tags: 'PII'", "doc: 'd' tags: 'PII';", Always),
    (VALUE, "a { b: -1 } c: 'x' 'y' a { [p.q]: E }", "a: [{ b: -1 }, { [p.q]: E }], c: 'xy'", Always),
    (VALUE, "a: 1 b: 2", "b: 2 a: 1", IfNormalized),
    (VALUE, "a: [1.0] b: []", "a: 1", IfNormalized),
    (VALUE, "a: [1, 2]", "a: [2, 1]", Never),
    (VALUE, "a: 'x , y'", "a: 'x y'", Never),
    (VALUE, "a: 'x\\' , y'", "a: 'x\\' y'", Never),
    (VALUE, "a: 'E'", "a: E", Never),
    (VALUE, "a: -1", "a: 1", Never),
    (
        OPTION,
        "(field_meta).doc = 'é', (field_meta).tags = 't'",
        "(confluent.field_meta) = {tags: 't' doc: 'é'}",
        IfNormalized,
    ),
    (OPTION, "deprecated = true, (a) = 1", "(a) = 1, deprecated = true", IfNormalized),
    (OPTION, "deprecated = true, (a) = 1", "deprecated = true", Never),
    (
        "package p; import 'google/protobuf/descriptor.proto'; message M { extensions 1; } option @; \
         extend M { optional int32 e = 1; } extend google.protobuf.FileOptions { optional M o = 1000; }",
        "(o) = { [e]: 1 }",
        "(p.o) = { [p.e]: 1 }",
        IfNormalized,
    ),
    (BODY, "message N {} map<int32, N> a = 1;", "map<int32, N> a = 1; message N {}", Always),
    (BODY, "map<int32, M> a = 1; map<int32, M> b = 2;", "map<int32, M> b = 2; map<int32, M> a = 1;", IfNormalized),
    (BODY, "message N {} message O {}", "message O {} message N {}", Never),
    (BODY, "M a = 1;", ".M a = 1;", IfNormalized),
    (BODY, "int32 a = 1;", "optional int32 a = 1;", Never),
    (
        "syntax='proto3'; message M { repeated AEntry a = 1; @ }",
        "message N {} message AEntry { option map_entry = true; int32 key = 1; int32 value = 2; }",
        "message AEntry { option map_entry = true; int32 key = 1; int32 value = 2; } message N {}",
        IfNormalized,
    ),
];

const JSON: &[Pair] = &[
    ("{'minimum':@}", "0.0000001", "1E-7", Always),
    ("{'minimum':@}", "1.0", "1.00", Never),
    ("{@}", "'title':'T','type':'null'", "'type':'null','title':'T'", IfNormalized),
];

fn check(format: Format, pairs: &[Pair]) {
    for &(text, one, other, equal) in pairs {
        let schemas = [one, other].map(|part| parse(format, &text.replace('@', part)));
        for (normalize, expected) in [(false, equal == Always), (true, equal != Never)] {
            let equality = schemas[0].equality(normalize);
            let [first, second] = schemas.each_ref().map(|schema| schema.identity(equality));
            assert_eq!(first == second, expected, "{one} and {other} under {equality:?}:\n{first}\n{second}");
        }
    }
}

#[test]
fn spellings() {
    check(Avro, AVRO);
    check(Protobuf, PROTOBUF);
    check(Json, JSON);
}

#[test]
fn an_avro_identity_covers_the_types_that_it_uses_from_references() {
    let inline = parse(Avro, &format!("['null',{FIXED}]"));
    let equality = inline.equality(false);
    let with = |fixed| register(Avro, "['null','F']", &[("E", &ENUM.replace('@', "")), ("F", fixed)]).unwrap();
    assert_eq!(with(FIXED).identity(equality), inline.identity(equality));
    assert_ne!(with("{'type':'fixed','name':'F','size':2}").identity(equality), inline.identity(equality));
}
