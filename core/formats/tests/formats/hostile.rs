//! No input may panic, overflow the stack or take unbounded work. Test threads have 2 MiB of stack, and the registry's
//! have 8.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use corelane_formats::Format::{self, Avro, Json, Protobuf};
use corelane_formats::Schema;
use corelane_formats::limits::{DEPTH_MAX, PROTOBUF_DEPTH_MAX, REFERENCES_MAX, SCHEMA_VALUES_MAX};
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use prost_reflect::DescriptorPool;

use crate::{assert_refused, backward, parse, quotes, register};

/// Schemas that use most of their language, each with a value.
pub(crate) const SAMPLES: [(Format, &str, &str); 4] = [
    (Avro,
        "{'type':'record','name':'n.R','aliases':['.Q'],'fields':[{'name':'a','type':['null','R'],'default':null},
          {'name':'b','type':{'type':'map','values':{'type':'enum','name':'m.E','symbols':['X','Y'],'default':'X'}}},
          {'name':'c','type':{'type':'array','items':['string','double',{'type':'fixed','name':'F','size':2}]}},
          {'name':'d','type':{'type':'bytes','logicalType':'decimal','precision':9,'scale':2},'default':'a'}]}",
        "{'a':{'b':{},'c':[]},'b':{'k':'Y'},'c':['é',1.5,{'n.F':'ab'}],'d':12.5}"),
    (Json,
        "{'$id':'a/b','type':['object','null'],'required':['b'],'patternProperties':{'^x':{'multipleOf':0.5}},
          'properties':{'a':{'$ref':'#'},'b':{'items':[{'enum':[1,'é']},{'$ref':'../a/b#/$defs/c'}],'maxItems':3}},
          '$defs':{'c':{'oneOf':[{'not':{'minimum':2}},{'type':'string'}]}},'additionalProperties':false}",
        "{'a':null,'b':[1,'s'],'x':2.5}"),
    (Protobuf,
        "syntax = 'proto3'; package p; import 'google/protobuf/any.proto'; import public 'confluent/meta.proto';
         option java_package = 'é\\n'; // A comment.
         message M { reserved 10 to 12; reserved 'x'; optional sint64 a = 1 [json_name = 'A'];
           map<string, M> b = 2
             [(confluent.field_meta) = { params: { key: 'a' value: 'é' } params: { key: 'b' value: '' } }];
           oneof o { E c = 3; google.protobuf.Any d = 4; } repeated float e = 5 [packed = false];
           enum E { option allow_alias = true; X = 0; Y = 0 [deprecated = true]; Z = -1; } }
         service S { rpc Get (M) returns (stream M) { option deprecated = true; } }",
        "{'a':'-5','b':{'k':{'c':'Z'}},'d':{'@type':'type.googleapis.com/p.M','e':[1.5]}}"),
    (Protobuf,
        "import 'google/protobuf/descriptor.proto'; extend google.protobuf.FieldOptions { optional double unit = 5000; }
         message M { required bytes a = 1 [default = '\\xff', (unit) = 1.5]; extensions 100 to max;
           repeated group G = 2 { optional string b = 1 [default = 'é']; } repeated Pair c = 3;
           message Pair { option map_entry = true; optional int32 key = 1; optional M value = 2; } }
         extend M { repeated fixed32 d = 100 [packed = true]; }",
        "{'a':'AA==','g':[{'b':'x'}],'c':{'1':{'a':''}},'[d]':[1]}"),
];

/// Replaces, removes or inserts pieces. The new ones come from the input itself, which keeps many results valid.
fn mutate<T: Clone>(pieces: &[T], edits: &[(Index, Index, u8)]) -> Vec<T> {
    let mut result = pieces.to_vec();
    for (position, source, how) in edits {
        let (position, piece) = (position.index(result.len()), source.get(pieces).clone());
        match how % 4 {
            0 => drop(result.remove(position)),
            1 => result.insert(position, piece),
            _ => result[position] = piece,
        }
    }
    result
}

fn mutate_words(text: &str, edits: &[(Index, Index, u8)]) -> String {
    let letters: Vec<char> = quotes(text).chars().collect();
    let words: Vec<_> = letters.chunk_by(|one, next| one.is_alphanumeric() && next.is_alphanumeric()).collect();
    mutate(&words, edits).concat().into_iter().collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 100, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default()
    })]

    #[test]
    fn whatever_is_accepted_can_be_stored_and_read_again(
        sample in 0..SAMPLES.len(),
        rounds in prop::collection::vec(prop::collection::vec(any::<(Index, Index, u8)>(), 1..3), 4),
    ) {
        let (format, text, value) = SAMPLES[sample];
        let original = parse(format, text);
        let payload = original.encode(&quotes(value), None).unwrap();
        let descriptor = BASE64_STANDARD.decode(original.formatted("serialized").unwrap()).ok();
        for edits in &rounds {
            let _ = original.decode(&mutate(&payload, edits));
            if let Ok(encoded) = original.encode(&mutate_words(value, edits), None) {
                original.decode(&encoded).unwrap();
            }
            let descriptor = descriptor.as_ref().map(|bytes| BASE64_STANDARD.encode(mutate(bytes, edits)));
            for text in descriptor.into_iter().chain([mutate_words(text, edits)]) {
                let Ok(schema) = register(format, &text, &[]) else { continue };
                let stored = Schema::parse(format, schema.canonical(), &[]).unwrap();
                prop_assert_eq!(stored.canonical(), schema.canonical());
                let normalized = Schema::parse(format, &schema.normalized(), &[]).unwrap();
                for (stored, equality) in [(stored, schema.equality(false)), (normalized, schema.equality(true))] {
                    prop_assert_eq!(stored.identity(equality), schema.identity(equality));
                }
                schema.formatted("serialized").unwrap();
                let _ = (backward(&schema, &original), schema.decode(&payload), schema.encode(&quotes(value), None));
            }
        }
    }
}

fn nested(open: &str, core: &str, close: &str, levels: usize) -> String {
    [&open.repeat(levels), core, &close.repeat(levels)].concat()
}

/// A length-delimited field of Protobuf.
fn field(number: u32, content: Vec<u8>) -> Vec<u8> {
    let mut out = Vec::new();
    prost::encoding::bytes::encode(number, &content, &mut out);
    out
}

#[test]
fn schemas_work_up_to_the_depth_limit_and_are_refused_beyond_it() {
    for (format, open, core, limit) in [
        (Avro, "{'type':'array','items':", "'int'", DEPTH_MAX - 1),
        (Json, "{'additionalProperties':", "true", DEPTH_MAX - 1),
        (Protobuf, "message M {", "", PROTOBUF_DEPTH_MAX),
    ] {
        let schema = parse(format, &nested(open, core, "}", limit));
        assert!(backward(&parse(format, &schema.formatted("serialized").unwrap()), &schema).is_empty());
        assert_refused(register(format, &nested(open, core, "}", 50_000), &[]), "deeper than the limit");
    }
}

#[test]
fn protobuf_that_would_exhaust_the_libraries_is_refused() {
    let deep_descriptor = field(4, (0..1_000).fold(Vec::new(), |inner, _| field(3, inner)));
    for text in [
        format!("option (a) = {{ {} }};", nested("a <", "", ">", 50_000)),
        format!("option {}a = 1;", "a.".repeat(50_000)),
        format!("package {};", "a".repeat(50_000)),
        format!("message M {{ extensions {}1 [(a) = 1]; }}", "1,".repeat(20_000)),
        format!("message M {{ optional string a = 1 [default = '{}']; }}", "é".repeat(50_000)),
        "message M {}".repeat(60_000),
        BASE64_STANDARD.encode(deep_descriptor),
    ] {
        assert_refused(register(Protobuf, &text, &[]), "limit");
    }
}

#[test]
fn long_protobuf_tokens_need_no_stack() {
    let [letters, spaces] = ["a", " "].map(|piece| piece.repeat(100_000));
    let text = format!("import 'confluent/meta.proto';{spaces}option (confluent.file_meta) = {{ doc: '{letters}' }};");
    assert!(parse(Protobuf, &text).formatted("serialized").unwrap().len() > letters.len());
}

#[test]
fn deep_and_endless_records_are_refused() {
    let endless = parse(Avro, "{'type':'record','name':'R','fields':[{'name':'a','type':'R'}]}");
    assert_refused(endless.decode(&[]), "limit");
    assert_refused(
        register(Avro, "{'type':'record','name':'R','fields':[{'name':'a','type':['R'],'default':{}}]}", &[]),
        "limit",
    );
    let huge_count = [0xfe, 0xff, 0xff, 0xff, 0xff, 0x7f];
    assert_refused(parse(Avro, "{'type':'array','items':'null'}").decode(&huge_count), "limit");
    assert_refused(parse(Avro, "'string'").decode(&huge_count), "ends too early");
    assert_refused(parse(Json, "{'not':{'$ref':'#'}}").encode("1", None), "limit");

    let schema = parse(Protobuf, SAMPLES[2].1);
    let any = |inner| field(4, [field(1, b"type.googleapis.com/p.M".into()), field(2, inner)].concat());
    let maps = (0..1_000).fold(Vec::new(), |inner, _| field(2, field(2, inner)));
    let unknown_groups = vec![0x7b; 100_000];
    for core in [maps, unknown_groups] {
        for levels in [0, 60, 1_000] {
            let message = (0..levels).fold(core.clone(), |inner, _| any(inner));
            assert_refused(schema.decode(&[vec![0], message].concat()), "limit");
        }
    }
    let deep_json = nested("{'d':{'@type':'type.googleapis.com/p.M','b':{'k':", "{}", "}}}", 60);
    assert_refused(schema.encode(&quotes(&deep_json), None), "limit");
}

/// Each definition uses the next one twice.
fn doubling(levels: usize, leaf: &str) -> Schema {
    let level = |at| format!("'{at}':{{'anyOf':[{{'$ref':'#/{0}'}},{{'$ref':'#/{0}','title':''}}]}},", at + 1);
    parse(
        Json,
        &format!("{{'$ref':'#/0',{}'{levels}':{{'type':'{leaf}'}}}}", (0..levels).map(level).collect::<String>()),
    )
}

#[test]
fn shared_definitions_take_no_exponential_time() {
    let (integers, numbers) = (doubling(60, "integer"), doubling(60, "number"));
    assert!(backward(&numbers, &integers).is_empty());
    assert!(backward(&integers, &numbers)[0].starts_with("COMBINED_TYPE_SUBSCHEMAS_CHANGED"));
    assert_refused(integers.encode("1", None), "limit");
    assert!(backward(&doubling(2_000, "null"), &doubling(2_000, "null"))[0].starts_with("NOT_COMPARABLE"));
}

#[test]
fn protobuf_that_redefines_options_is_refused() {
    for body in [
        "package google.protobuf; message FieldOptions { repeated int32 x = 2 [packed = true]; }",
        "package google; message protobuf { message FieldOptions { repeated bool packed = 2 [packed = true]; } }",
        "message google { message protobuf { message FieldOptions { repeated int32 x = 2 [packed = true]; } } }",
        "package google.protobuf; message MessageOptions { repeated int32 x = 7; map<int32, int32> y = 1; }",
        "package google.protobuf; message EnumOptions { repeated int32 x = 2; }
         enum E { option allow_alias = true; A = 0; B = 0; }",
        "package google.protobuf; message FieldOptions { extensions 2; }
         extend FieldOptions { repeated int32 x = 2 [packed = true]; }",
    ] {
        assert_refused(register(Protobuf, body, &[]), "descriptor.proto");
        assert_refused(register(Protobuf, "import 'a.proto';", &[("a.proto", body)]), "descriptor.proto");
    }
}

#[test]
fn a_copy_of_descriptor_proto_is_a_schema() {
    let file = DescriptorPool::global().get_file_by_name("google/protobuf/descriptor.proto").unwrap();
    let schema = parse(Protobuf, &BASE64_STANDARD.encode(file.encode_to_vec()));
    assert!(schema.message_names().contains(&"google.protobuf.FieldOptions".to_owned()));
    schema.formatted("serialized").unwrap();
}

#[test]
fn protobuf_records_that_would_take_much_time_or_memory_are_refused() {
    let wide: String = (10..1_010).map(|number| format!("int32 f{number} = {number};")).collect();
    let many: String = (2_000..3_000).map(|number| format!("optional int32 e{number} = {number};")).collect();
    let schema = parse(
        Protobuf,
        &format!(
            "import 'google/protobuf/any.proto'; message M {{ optional W wide = 1; optional google.protobuf.Any any = 2;
               repeated S small = 3; optional group G = 4 {{ optional W wide = 1; }} extensions 100 to max; }}
             message W {{ oneof o {{ {wide} }} optional string text = 1; repeated W list = 2; }}
             message S {{ optional int32 a = 1; }} extend M {{ {many} }}"
        ),
    );
    let decode = |message: Vec<u8>| schema.decode(&[vec![0], message].concat());
    let any = |inner| field(2, [field(1, b"type.googleapis.com/M".into()), field(2, inner)].concat());
    let oneofs = |count| field(1, [10 << 3, 1].repeat(count));
    for record in [
        oneofs(400_000),
        any(oneofs(400_000)),
        [vec![4 << 3 | 3], oneofs(400_000), vec![4 << 3 | 4]].concat(),
        [0xb8, 0xbb, 0x01, 1].repeat(200_000),
        field(3, vec![1 << 3, 1]).repeat(250_000),
        (0..60).fold(field(1, field(1, vec![b'a'; 1_000_000])), |inner, _| any(inner)),
    ] {
        assert_refused(decode(record), "steps");
    }
    assert!(decode([oneofs(100), field(1, field(1, vec![b'a'; 1_000_000]))].concat()).unwrap().contains("\"f10\":1"));
    let json = format!("{{'wide':{{'list':[{}{{}}]}}}}", "{'f10':1},".repeat(90_000));
    assert_refused(schema.encode(&quotes(&json), None), "steps");
}

/// Each definition is flat and names the one before it, so only the chain is deep.
#[test]
fn long_chains_of_names_need_no_stack() {
    const LINKS: usize = 5_000;
    let chain = |link: fn(usize, usize) -> String| (1..=LINKS).map(|at| link(at, at - 1)).collect::<String>();
    let records =
        chain(|at, next| format!(",{{'type':'record','name':'R{at}','fields':[{{'name':'a','type':'R{next}'}}]}}"));
    let library = format!("[{{'type':'record','name':'R0','fields':[]}}{records}]");
    let avro = register(Avro, &format!("'R{LINKS}'"), &[("library", &library)]).unwrap();
    assert_refused(avro.decode(&[]), "limit");
    assert_refused(avro.formatted("resolved"), "limit");

    let definitions = chain(|at, next| format!("'{at}':{{'allOf':[{{'$ref':'#/{next}'}}]}},"));
    let json = parse(Json, &format!("{{{definitions}'0':true,'$ref':'#/{LINKS}'}}"));
    assert_refused(json.encode("1", None), "limit");
    for schema in [avro, json] {
        assert!(backward(&schema, &schema)[0].starts_with("NOT_COMPARABLE"));
    }

    let messages = chain(|at, next| format!("message M{next} {{ optional M{at} a = 1; }}"));
    let protobuf = parse(Protobuf, &format!("{messages} message M{LINKS} {{}}"));
    assert!(backward(&protobuf, &protobuf).is_empty());
    let record = (0..LINKS).fold(Vec::new(), |inner, _| field(1, inner));
    assert_refused(protobuf.decode(&[vec![0], record].concat()), "limit");
}

#[test]
fn long_chains_of_references_need_no_stack() {
    let chain = |format, first: &str, link: fn(usize) -> String| {
        let texts = (0..REFERENCES_MAX).map(|at| (format!("R{at}"), if at == 0 { first.to_owned() } else { link(at) }));
        let texts: Vec<_> = texts.collect();
        let references: Vec<_> = texts.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
        register(format, &link(REFERENCES_MAX), &references)
    };
    let record = |at| format!("{{'type':'record','name':'R{at}','fields':[{{'name':'a','type':'R{}'}}]}}", at - 1);
    assert_refused(chain(Avro, "{'type':'record','name':'R0','fields':[]}", record).unwrap().decode(&[]), "limit");
    assert_refused(chain(Json, "true", |at| format!("{{'$ref':'R{}'}}", at - 1)).unwrap().encode("1", None), "limit");
    assert_refused(chain(Protobuf, "message M {}", |at| format!("import 'R{}';", at - 1)), "limit");
}

#[test]
fn deep_values_are_refused_in_every_format() {
    let deep = nested("[", "", "]", 100_000);
    for (format, text, _) in SAMPLES {
        assert_refused(parse(format, text).encode(&deep, None), "limit");
    }
    assert_refused(parse(Json, "true").decode(deep.as_bytes()), "limit");
    let list = parse(Avro, "{'type':'record','name':'R','fields':[{'name':'a','type':['null','R']}]}");
    assert_refused(list.decode(&[2; 100_000]), "limit");
    let groups = parse(Protobuf, "message M { optional group G = 1 { optional M m = 2; } }");
    let record = (0..5_000).fold(Vec::new(), |inner, _| [vec![1 << 3 | 3], field(2, inner), vec![1 << 3 | 4]].concat());
    assert_refused(groups.decode(&[vec![0], record].concat()), "limit");
}

#[test]
fn a_schema_and_its_references_share_one_limit_on_values() {
    let half = format!("{{'type':'string','examples':[{}[]]}}", "[],".repeat(SCHEMA_VALUES_MAX / 2));
    for format in [Avro, Json] {
        assert_refused(register(format, &half, &[("half", &half)]), "in the reference 'half'");
    }
}

#[test]
fn ignoring_case_is_charged_by_the_size_of_the_classes() {
    let with = |pattern: &str| parse(Json, &format!("{{'type':'string','pattern':{pattern:?}}}"));
    for class in [r"[\S]", r"\p{Any}", r"\P{Any}", r"[a\W]", r"[a[^b]]", r"[\x00-\x{10FFFF}]", r"(?=[\S])"] {
        let schema = with(&format!("(?i){}", class.repeat(100)));
        assert_refused(schema.sample(None), "large classes");
        assert_refused(schema.encode("\"a\"", None), "large classes");
    }
    with(&format!(r"(?i)^[\p{{L}}\s]{}$", r"[a-f\d]".repeat(200))).sample(None).unwrap();
}

#[test]
fn an_avro_identity_does_not_repeat_a_namespace() {
    let list = |item: fn(usize) -> String| (0..1_000).map(item).collect::<Vec<_>>().join(",");
    let (aliases, fields) = (list(|at| format!("'a{at}'")), list(|at| format!("{{'name':'f{at}','type':'R'}}")));
    let text = format!("{{'type':'record','name':'{}.R','aliases':[{aliases}],'fields':[{fields}]}}", "n".repeat(500));
    let schema = parse(Avro, &text);
    assert!(schema.identity(schema.equality(false)).len() < 2 * text.len());
}

#[test]
fn long_protobuf_scopes_are_refused_only_in_a_new_schema() {
    let constants: String = (0..13_000).map(|at| format!("A{at} = {at};")).collect();
    let text = format!("package {}; enum E {{ {constants} }}", "a".repeat(500));
    assert_refused(Schema::parse(Protobuf, &text, &[]).unwrap().validate_essentials(), "full names");
}

#[test]
fn wide_avro_unions_take_no_quadratic_time() {
    let branches: String = (0..3_000).map(|at| format!(",{{'type':'fixed','name':'F{at}','size':1}}")).collect();
    let schema = parse(Avro, &format!("['null'{branches}]"));
    assert!(backward(&schema, &schema).is_empty());
}
