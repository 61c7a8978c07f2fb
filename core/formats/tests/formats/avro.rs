//! Avro: the table of compatibility cases, canonical text, references and records.

use corelane_formats::Format::Avro;
use corelane_formats::{Policy, Schema};

use crate::{Case, OK, assert_refused, backward, check_table, parse, quotes, register};

const TYPE: &str = "TYPE_MISMATCH";
const NAME: &str = "NAME_MISMATCH";
const BRANCH: &str = "MISSING_UNION_BRANCH";
const DEFAULT: &str = "READER_FIELD_MISSING_DEFAULT_VALUE";

const ENUM: &str = "{'type':'enum','name':'E','symbols':['A','B']}";
const EMPTY: &str = "{'type':'record','name':'a.R','fields':[]}";
const FIXED: &str = "{'type':'fixed','name':'F','size':4}";

const TYPES: &[Case] = &[
    ("'int'", "'long'", OK, TYPE),
    ("'int'", "'float'", OK, TYPE),
    ("'int'", "'double'", OK, TYPE),
    ("'long'", "'float'", OK, TYPE),
    ("'long'", "'double'", OK, TYPE),
    ("'float'", "'double'", OK, TYPE),
    ("'string'", "'bytes'", OK, OK),
    ("'int'", "'string'", TYPE, TYPE),
    ("'boolean'", "'int'", TYPE, TYPE),
    ("'int'", "{'type':'int','logicalType':'date'}", OK, OK),
    (
        "{'type':'bytes','logicalType':'decimal','precision':4}",
        "{'type':'bytes','logicalType':'decimal','precision':9}",
        OK,
        OK,
    ),
    ("{'type':'array','items':'int'}", "{'type':'array','items':'long'}", OK, TYPE),
    ("{'type':'map','values':'int'}", "{'type':'map','values':'long'}", OK, TYPE),
    ("{'type':'map','values':'int'}", "{'type':'array','items':'int'}", TYPE, TYPE),
    ("'int'", "['null','int']", OK, TYPE),
    ("'int'", "['null','string']", BRANCH, TYPE),
    ("['int','null']", "['null','int']", OK, OK),
    ("['null','int']", "['null','int','string']", OK, BRANCH),
    ("['int','float']", "'double'", OK, BRANCH),
    (ENUM, "{'type':'enum','name':'E','symbols':['B','A']}", OK, OK),
    (ENUM, "{'type':'enum','name':'E','symbols':['A','B','C']}", OK, "MISSING_ENUM_SYMBOLS"),
    (ENUM, "{'type':'enum','name':'E','symbols':['A'],'default':'A'}", OK, OK),
    (ENUM, "'string'", TYPE, TYPE),
    (FIXED, "{'type':'fixed','name':'F','size':8}", "FIXED_SIZE_MISMATCH", "FIXED_SIZE_MISMATCH"),
    (FIXED, "{'type':'fixed','name':'G','size':4}", NAME, NAME),
    (EMPTY, "{'type':'record','name':'b.R','fields':[]}", OK, OK),
    (EMPTY, "{'type':'record','name':'a.S','fields':[]}", NAME, NAME),
    (EMPTY, "{'type':'record','name':'a.S','aliases':['R'],'fields':[]}", OK, NAME),
    (EMPTY, "{'type':'record','name':'b.S','aliases':['R'],'fields':[]}", NAME, NAME),
];

/// The fields of a record `R`.
const FIELDS: &[Case] = &[
    ("", "{'name':'a','type':'int','default':0}", OK, OK),
    ("", "{'name':'a','type':'int'}", DEFAULT, OK),
    ("", "{'name':'a','type':['null','int']}", DEFAULT, OK),
    ("", "{'name':'a','type':['null','int'],'default':null}", OK, OK),
    ("{'name':'a','type':'int'}", "{'name':'b','type':'int'}", DEFAULT, DEFAULT),
    ("{'name':'a','type':'int'}", "{'name':'b','type':'int','aliases':['a']}", OK, DEFAULT),
    ("{'name':'a','type':'int'}", "{'name':'a','type':'string','default':''}", TYPE, TYPE),
    ("{'name':'a','type':'int'}", "{'name':'a','type':'int','doc':'A','order':'ignore'}", OK, OK),
    ("{'name':'next','type':['R','int']}", "{'name':'next','type':['R','long']}", OK, BRANCH),
    (
        "{'name':'a','type':{'type':'fixed','name':'F','size':1}},{'name':'b','type':'F'}",
        "{'name':'b','type':{'type':'fixed','name':'F','size':1}},{'name':'a','type':'F'}",
        OK,
        OK,
    ),
];

fn record(fields: &str) -> String {
    format!("{{'type':'record','name':'R','fields':[{fields}]}}")
}

#[test]
fn compatibility() {
    check_table(TYPES, Policy::Strict, |text| parse(Avro, text));
    check_table(FIELDS, Policy::Strict, |fields| parse(Avro, &record(fields)));
}

#[test]
fn a_message_names_the_field_inside_a_union() {
    let nullable = |fields| parse(Avro, &format!("['null',{}]", record(fields)));
    let messages = backward(&nullable("{'name':'zip','type':'int'}"), &nullable(""));
    assert!(messages[1].contains("at /zip: the field 'zip' has no default in the new schema"), "{messages:?}");
}

#[test]
fn canonical_text_has_the_order_of_the_java_library() {
    let schema = parse(
        Avro,
        "{'z':1,'aliases':['n.Q'],'y':2,'doc':'D','name':'n.R','type':'record','fields':[
        {'x':1,'default':1,'type':{'type':'double'},'name':'a','order':'ascending'},{'name':'b','type':['n.R']}]}",
    );
    let expected = "{'type':'record','name':'R','namespace':'n','doc':'D','fields':[{'name':'a','type':'double',\
                    'default':1.0,'x':1},{'name':'b','type':['R']}],'z':1,'y':2,'aliases':['Q']}";
    assert_eq!(schema.canonical(), quotes(expected));
    assert_eq!(schema.normalized(), quotes(&expected.replace("'z':1,'y':2", "'y':2,'z':1")));
}

#[test]
fn references_are_compared_and_can_be_spelled_out() {
    let with = |reference| register(Avro, "['null','E']", &[("E", reference)]).unwrap();
    let (old, new) = (with(ENUM), with("{'type':'enum','name':'E','symbols':['A']}"));
    assert_eq!(old.canonical(), quotes("['null','E']"));
    assert_eq!(old.formatted("resolved").unwrap(), quotes(&format!("['null',{ENUM}]")));
    assert!(backward(&new, &old)[1].contains("lacks B"));
}

#[test]
fn invalid_schemas_are_explained() {
    for (fields, words) in [
        ("{'name':'a','type':'Address'}", "at /a: the type 'Address' is unknown"),
        ("{'name':'a'}", "\"type\" is missing"),
        ("\n{'name':'a',}", "line 2, column 13"),
        ("{'name':'a','type':'int'},{'name':'a','type':'int'}", "'a' appears twice"),
        ("{'name':'a','type':['int','int']}", "contains 'int' twice"),
        ("{'name':'a','type':{'type':'fixed','name':'R','size':1}}", "defined twice"),
        ("{'name':'a-b','type':'int'}", "not a valid name"),
        ("{'name':'a','type':'string','default':null}", "expected string, found null"),
        ("{'name':'a','type':['null','int'],'default':''}", "no branch of the union"),
        ("{'name':'a','type':'R','default':{}}", "limit"),
        ("{'name':'a','type':{'type':'fixed','name':'my-shop.F','size':1}}", "in the namespace 'my-shop'"),
        ("/* licence", "the comment is not closed"),
    ] {
        assert_refused(register(Avro, &record(fields), &[]), words);
    }
}

#[test]
fn defaults_that_java_takes_are_valid() {
    for (kind, default, encoded) in [
        (ENUM, "'UNKNOWN'", None),
        (FIXED, "'a'", None),
        (EMPTY, "{'extra':1}", Some(&[][..])),
        ("'double'", "'0.0'", Some(&[0; 8])),
        ("'float'", "'Infinity'", Some(&[0, 0, 0x80, 0x7f])),
    ] {
        let schema = parse(Avro, &record(&format!("{{'name':'a','type':{kind},'default':{default}}}")));
        assert_eq!(schema.encode("{}", None).ok().as_deref(), encoded, "{default}");
    }
}

#[test]
fn a_stored_schema_with_a_wrong_default_still_decodes() {
    let schema = Schema::parse(Avro, &quotes(&record("{'name':'a','type':'int','default':null}")), &[]).unwrap();
    assert_eq!(schema.decode(&[2]).unwrap(), quotes("{'a':1}"));
}

#[test]
fn special_values() {
    for (schema, json, payload) in [
        ("'bytes'", "'aÿ'", &b"a\xff"[..]),
        ("'float'", "'-Infinity'", b"\0\0\x80\xff"),
        ("['null','int']", "1", b"\x02\x02"),
        ("['int','long']", "{'long':1}", b"\x02\x02"),
        ("['null',{'type':'map','values':'int'}]", "{'map':1}", b"\x02\x02\x06map\x02\0"),
        (
            "{'type':'fixed','name':'F','size':3,'logicalType':'decimal','precision':4,'scale':2}",
            "-0.05",
            b"\xff\xff\xfb",
        ),
    ] {
        assert_eq!(parse(Avro, schema).encode(&quotes(json), None).unwrap(), payload);
        assert_eq!(parse(Avro, schema).decode(payload).unwrap(), quotes(json));
    }
    let block_with_size = [3, 4, 2, 4, 0];
    assert_eq!(parse(Avro, "{'type':'array','items':'int'}").decode(&block_with_size).unwrap(), "[1,2]");
}

#[test]
fn values_get_defaults_and_must_fit() {
    let schema = parse(Avro, &record("{'name':'a','type':['null','int']},{'name':'b','type':'int','default':2}"));
    let encode = |json| schema.encode(&quotes(json), None);
    assert_eq!(encode("{'a':{'int':1}}").unwrap(), [2, 2, 4]);
    assert_refused(encode("{'a':2147483648}"), "at /a: expected int");
    assert_refused(encode("{'a':1,'c':1}"), "no field 'c'");
    assert_refused(encode("{}"), "'a' is missing");
    assert_refused(schema.decode(&[2, 2]), "at /b: the record ends too early");
    assert_refused(schema.decode(&[0, 2, 2, 2]), "2 bytes more");
}

#[test]
fn a_quoted_decimal_is_refused_or_warned_of() {
    let bytes = "{'type':'bytes','logicalType':'decimal','precision':9,'scale':2}";
    let fixed = "{'type':'fixed','name':'F','size':4,'logicalType':'decimal','precision':9,'scale':2}";
    for schema in [bytes.to_owned(), fixed.to_owned(), format!("['null',{bytes}]"), format!("['null',{fixed}]")] {
        let schema = parse(Avro, &schema);
        let warning = |json| schema.encode_with_warning(&quotes(json), None).unwrap().1;
        assert_refused(schema.encode(&quotes("'12.50'"), None), "leave out the quotes");
        assert!(warning("'1.50'").unwrap().contains("means 8251118.56"));
        assert_eq!([warning("12.50"), warning("'0abc'")], [None, None]);
    }
    let wide = parse(Avro, "{'type':'bytes','logicalType':'decimal','precision':100,'scale':2}");
    assert!(wide.encode_with_warning(&quotes("'12.50'"), None).unwrap().1.is_some());
    assert_eq!(wide.encode("12.50", None).unwrap(), 1250_i16.to_be_bytes());
}
