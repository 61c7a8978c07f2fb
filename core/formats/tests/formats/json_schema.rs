//! JSON Schema: the table of compatibility cases, canonical text, references and records.

use corelane_formats::Format::Json;
use corelane_formats::Policy;

use crate::{Case, OK, assert_refused, backward, check_table, parse, quotes, register};

const TYPE: &str = "TYPE_CHANGED";
const SUBSCHEMAS: &str = "COMBINED_TYPE_SUBSCHEMAS_CHANGED";

const ENUM: &str = "{'type':'string','enum':['a']}";
const OPEN: &str = "{'type':'object'}";
const OPEN_A: &str = "{'properties':{'a':STRING}}";
const REQUIRED_A: &str = "{'properties':{'a':STRING},'required':['a']}";
const CLOSED: &str = "{'additionalProperties':false}";
const CLOSED_A: &str = "{'properties':{'a':STRING},'additionalProperties':false}";

/// `STRING`, `INTEGER` and `NUMBER` stand for schemas with that `type`.
const STRICT: &[Case] = &[
    ("INTEGER", "NUMBER", OK, "TYPE_NARROWED"),
    ("STRING", "NUMBER", TYPE, TYPE),
    ("STRING", "true", OK, TYPE),
    ("false", "STRING", OK, TYPE),
    ("STRING", "{'type':'string','title':'T','description':'D','default':'d','$id':'i'}", OK, OK),
    ("STRING", "{'type':['null','string']}", OK, TYPE),
    ("STRING", "{'maxLength':5}", "MAX_LENGTH_ADDED", OK),
    ("{'maxLength':5}", "{'maxLength':9}", OK, "MAX_LENGTH_DECREASED"),
    ("{'minLength':5}", "{'minLength':9}", "MIN_LENGTH_INCREASED", OK),
    ("STRING", "{'pattern':'a'}", "PATTERN_ADDED", OK),
    ("{'pattern':'a'}", "{'pattern':'b'}", "PATTERN_CHANGED", "PATTERN_CHANGED"),
    ("{'maximum':1}", "{'maximum':1.5}", OK, "MAXIMUM_DECREASED"),
    ("{'exclusiveMinimum':1}", "{'exclusiveMinimum':0}", OK, "EXCLUSIVE_MINIMUM_INCREASED"),
    ("{'multipleOf':0.3}", "{'multipleOf':0.1}", OK, "MULTIPLE_OF_EXPANDED"),
    ("{'multipleOf':2}", "{'multipleOf':3}", "MULTIPLE_OF_CHANGED", "MULTIPLE_OF_CHANGED"),
    ("{'enum':[1,2]}", "{'enum':[3,2,1.0]}", OK, "ENUM_ARRAY_NARROWED"),
    ("{'const':1}", "{'const':2}", "ENUM_ARRAY_CHANGED", "ENUM_ARRAY_CHANGED"),
    ("{'type':'string','enum':['a']}", "{'type':'string','enum':['a','b']}", OK, SUBSCHEMAS),
    ("{'type':'string','enum':['a']}", "STRING", OK, TYPE),
    ("{'not':NUMBER}", "{'not':INTEGER}", OK, "NOT_TYPE_EXTENDED"),
    // Objects.
    (OPEN, OPEN_A, "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", OK),
    (OPEN, "{'properties':{'a':true}}", OK, OK),
    (OPEN, REQUIRED_A, "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", OK),
    (OPEN, CLOSED, "ADDITIONAL_PROPERTIES_REMOVED", OK),
    (OPEN, "{'additionalProperties':STRING}", "ADDITIONAL_PROPERTIES_NARROWED", OK),
    (OPEN, "{'unevaluatedProperties':false}", "UNEVALUATED_PROPERTIES_REMOVED", OK),
    (OPEN, "{'minProperties':1}", "MIN_PROPERTIES_ADDED", OK),
    (OPEN, "{'dependencies':{'a':['b']}}", "DEPENDENCY_ARRAY_ADDED", OK),
    (OPEN, "{'dependentSchemas':{'a':false}}", "DEPENDENCY_SCHEMA_ADDED", OK),
    (OPEN_A, REQUIRED_A, "REQUIRED_ATTRIBUTE_ADDED", OK),
    (OPEN_A, "{'properties':{'a':{'type':'string','default':''}},'required':['a']}", OK, OK),
    (CLOSED, CLOSED_A, OK, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
    ("{'patternProperties':{'^a':STRING}}", OPEN_A, OK, OK),
    (
        "{'additionalProperties':INTEGER}",
        "{'additionalProperties':INTEGER,'properties':{'a':NUMBER}}",
        OK,
        "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    ),
    (
        "{'patternProperties':{'^(?!id$)':NUMBER},'additionalProperties':false}",
        "{'patternProperties':{'^(?!id$)':NUMBER},'additionalProperties':false,'properties':{'id':STRING}}",
        OK,
        "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    ),
    // Arrays.
    ("{'items':INTEGER}", "{'items':NUMBER}", OK, "TYPE_NARROWED"),
    ("{'type':'array'}", "{'items':NUMBER}", "SCHEMA_ADDED", OK),
    ("{'type':'array'}", "{'uniqueItems':true}", "UNIQUE_ITEMS_ADDED", OK),
    ("{'items':[STRING]}", "{'items':[STRING,NUMBER]}", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL", OK),
    (
        "{'prefixItems':[STRING],'items':false}",
        "{'prefixItems':[STRING,NUMBER],'items':false}",
        OK,
        "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    ),
    // Combinations.
    ("{'oneOf':[STRING]}", "{'oneOf':[NUMBER,STRING]}", OK, "SUM_TYPE_NARROWED"),
    ("{'oneOf':[STRING,NUMBER]}", "{'anyOf':[NUMBER,STRING]}", OK, "COMBINED_TYPE_CHANGED"),
    ("{'allOf':[STRING,{'maxLength':1}]}", "{'allOf':[STRING]}", OK, "PRODUCT_TYPE_EXTENDED"),
    ("{'anyOf':[INTEGER,NUMBER]}", "{'anyOf':[NUMBER,INTEGER]}", OK, OK),
    ("{'anyOf':[INTEGER,NUMBER]}", "{'anyOf':[NUMBER,STRING]}", SUBSCHEMAS, SUBSCHEMAS),
    ("{'allOf':[STRING]}", "{'allOf':[STRING,STRING]}", OK, OK),
    (ENUM, "{'anyOf':[{'type':'string','enum':['a']},{'type':'null'}]}", OK, "COMBINED_TYPE_CHANGED"),
    (ENUM, "{'oneOf':[{'type':'null'},{'type':'string','enum':['a']}]}", OK, "COMBINED_TYPE_CHANGED"),
    (ENUM, "{'anyOf':[{'type':'string','enum':['b']},{'type':'null'}]}", SUBSCHEMAS, "COMBINED_TYPE_CHANGED"),
    // References.
    (OPEN, "{'$ref':'https://json-schema.org/draft/2020-12/schema'}", OK, TYPE),
    ("STRING", "{'$ref':'http://json-schema.org/draft-07/schema#'}", TYPE, TYPE),
    ("STRING", "{'$ref':'#/$defs/a','definitions':{'a':STRING}}", OK, OK),
    ("STRING", "{'$ref':'#/$defs/a~1b%20c','$defs':{'a/b c':STRING}}", OK, OK),
    ("STRING", "{'$ref':'#s','$defs':{'a':{'$anchor':'s','type':'string'}}}", OK, OK),
    ("{'items':[{'$ref':'#'},INTEGER]}", "{'items':[{'$ref':'#'},NUMBER]}", OK, "TYPE_NARROWED"),
];

const LENIENT: &[Case] = &[
    (OPEN, OPEN_A, OK, OK),
    (CLOSED, CLOSED_A, OK, OK),
    (OPEN, CLOSED, OK, OK),
    (OPEN, REQUIRED_A, "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", OK),
    (OPEN_A, "{'properties':{'a':NUMBER}}", TYPE, TYPE),
];

fn schema(text: &str) -> corelane_formats::Schema {
    let expand = |text: String, name: &str| text.replace(&name.to_uppercase(), &format!("{{'type':'{name}'}}"));
    parse(Json, &["string", "integer", "number"].into_iter().fold(text.to_owned(), expand))
}

#[test]
fn compatibility() {
    check_table(STRICT, Policy::Strict, schema);
    check_table(LENIENT, Policy::Lenient, schema);
}

#[test]
fn the_open_content_model_is_explained() {
    let message = backward(&schema(OPEN_A), &schema(OPEN)).remove(0);
    for words in ["at /properties/a", "LENIENT", "\"additionalProperties\": false"] {
        assert!(message.contains(words), "{message}");
    }
}

/// `b` passes while `a` is assumed to. Then `a` fails, in a branch that has an alternative.
#[test]
fn a_failed_assumption_takes_its_consequences_with_it() {
    let with = |first: &str, leaf: &str| {
        schema(&format!(
            "{{'items':[{first},{{'$ref':'#/b'}}],
                'a':{{'items':[{{'$ref':'#/b'}},{leaf}]}},'b':{{'items':{{'$ref':'#/a'}}}}}}"
        ))
    };
    let messages = backward(&with("{'anyOf':[{'$ref':'#/a'},true]}", "STRING"), &with("{'$ref':'#/a'}", "NUMBER"));
    assert!(messages.concat().starts_with("TYPE_CHANGED at /items/1/items/items/1"), "{messages:?}");
}

#[test]
fn canonical_text_keeps_order_and_digits() {
    let schema = schema("{ 'minimum': 1.50, 'maximum': 123456789012345678901234567890 }");
    assert_eq!(schema.canonical(), quotes("{'minimum':1.50,'maximum':123456789012345678901234567890}"));
    assert_eq!(schema.normalized(), quotes("{'maximum':123456789012345678901234567890,'minimum':1.50}"));
    assert_eq!(schema.pretty(), quotes("{\n  'minimum': 1.50,\n  'maximum': 123456789012345678901234567890\n}"));
}

#[test]
fn references_are_found_by_uri_or_by_their_text() {
    let text = "{'$id':'https://example.invalid/a/b.json','items':{'$ref':'../c.json#/$defs/c'}}";
    for name in ["https://example.invalid/c.json", "../c.json"] {
        let schema =
            register(Json, text, &[(name, "{'$defs':{'c':{'$ref':'#/$defs/d'},'d':{'type':'null'}}}")]).unwrap();
        assert_eq!(schema.encode("[ null ]", None).unwrap(), b"[null]");
        assert_refused(schema.encode("[null,1]", None), "at /1: expected null, found 1");
    }
}

#[test]
fn invalid_schemas_are_explained() {
    for (text, words) in [
        ("'string'", "expected a schema"),
        ("{'properties':{'a':{'type':'int'}}}", "at /properties/a: the type 'int' is unknown"),
        ("{'required':true}", "must be an array of property names"),
        ("{'properties':{'a':{'type':'string','required':true}}}", "at /properties/a: \"required\" must be"),
        ("{'pattern':'('}", "unclosed group"),
        ("{'patternProperties':{'(?=a)[z-a]':true}}", "not a regular expression"),
        ("/* licence */ {}", "JSON has no comments"),
        ("{'maxLength':-1}", "a whole number"),
        ("{'multipleOf':0}", "a positive number"),
        ("{'$ref':'other.json'}", "add a reference"),
        ("{'type':'string','type':'null'}", "appears twice"),
    ] {
        assert_refused(register(Json, text, &[]), words);
    }
}

#[test]
fn patterns_of_other_dialects_are_valid() {
    for pattern in [r"\\Q(\\E", r"[\\w-.]", r"\\p{Alpha}++", "(?>a)", "[(?=]"] {
        assert_eq!(register(Json, &format!("{{'pattern':'{pattern}'}}"), &[]).err(), None);
    }
}

#[test]
fn look_around_takes_a_bounded_number_of_steps() {
    let value = format!("\"{}\"", "a".repeat(200));
    assert_refused(schema("{'pattern':'^(?=a)(a+)+b'}").encode(&value, None), "does not match");
    assert_refused(schema("{'pattern':'(?=a)(b?){4000000000}'}").encode(&value, None), "limit");
}

#[test]
fn a_pattern_that_cannot_be_checked_lets_no_value_pass() {
    assert_refused(schema("{'not':{'pattern':'(a)\\\\1'}}").encode("\"a\"", None), "cannot be checked");
}
