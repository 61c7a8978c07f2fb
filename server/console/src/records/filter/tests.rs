use super::*;

const VALUE: &str = r#"{"id": 9007199254740993, "zip": "0150", "paid": true, "note": null, "price": -0.50, "a": 1, "a": 2,
    "at": "2026-01-31T15:00:00+01:00", "tags": ["x", "Zo\u00eb"], "items": [{"n": 1}, {"n": 5}], "a b": {"c": []},
    "शब्द": ["नमस्ते", "ไม่", "e\u0301", "\u0645\u06cc\u200c\u0631"]}"#;

fn admits(filter: &str) -> bool {
    let documents: [(Source<'_>, Option<&[u8]>); 8] = [
        (Source::Part(Part::Key), Some(b"order 7")),
        (Source::Part(Part::Value), Some(VALUE.as_bytes())),
        (Source::Header(b"try"), Some(b"2")),
        (Source::Header(b"try"), Some(b"10")),
        (Source::Header(b"x.trace-id"), Some(br#"{"span":3}"#)),
        (Source::Header(b"none"), None),
        (Source::Header(b"binary"), Some(b"\xffa")),
        (Source::Header(b"cut"), Some(br#"{"a":1,"#)),
    ];
    let documents = documents.into_iter().map(|(source, bytes)| Document { source, bytes, times: &[] });
    filter.parse::<Filter>().unwrap().admits(&documents)
}

#[test]
fn each_filter_admits_the_record_and_its_neighbour_does_not() {
    for (right, wrong) in [
        ("key = 'order 7'", "key = 'Order 7'"),
        ("key contains ORDER", "value contains ORDER"),
        ("value.id == 9007199254740993", "value.id == 9007199254740992"),
        ("value.price = -5e-1", "value.price > -0.05"),
        ("value.zip = 0150", "value.zip = 150"),
        ("value.paid = true", "value.paid > 'a'"),
        ("value.note = null", "value.note = 'null'"),
        ("value.note exists", "value.absent = null"),
        ("not value.absent = 1", "value.absent != 1"),
        ("value.a = 2", "value.a = 1"),
        ("value.at = 2026-01-31T14:00", "value.at > '2026-01-31 14:30'"),
        ("value.tags = Zoë", "value.tags[0] = Zoë"),
        ("value.शब्द = नमस्ते", "value.शब्द = नमस्"),
        ("value.शब्द = ไม่ and value.शब्द = e\u{301}", "value.शब्द = e"),
        ("value.शब्द = \u{645}\u{6cc}\u{200c}\u{631}", "value.शब्द = \u{645}\u{6cc}"),
        ("value.items[*].n > 4", "value.items[2] exists"),
        ("value.items.n = 5", "value.items.n = 4"),
        ("value['a b'].c != null", "value.\"a b\".c[*] exists"),
        ("headers.try > 9 && headers.try = 2", "headers.tr exists"),
        ("headers.x.trace-id.span = 3", "headers.x exists"),
        ("headers['x.trace-id'] exists", "headers.cut.a = 1"),
        ("headers.none = null", "headers.none.a = null"),
        ("headers.binary = ff61", "headers.binary > 0"),
        ("key exists OR key = 1 AND key = 2", "(key exists or key = 1) and key = 2"),
    ] {
        assert!(admits(right), "{right}");
        assert!(!admits(wrong), "{wrong}");
    }
}

#[test]
fn an_error_names_the_place_and_the_remedy() {
    for (filter, message) in [
        ("city = Oslo", "character 1 (city = Oslo): expected a field that begins with key"),
        ("value.é = New York", "character 15 (York): expected \"and\" or \"or\". Put a text"),
        ("value.a", "at its end: expected =, !="),
        ("value. = 1", "a name after the dot"),
        ("value[-1] = 1", "an index from 0 on"),
        ("value[1 = 1", "expected \"]\""),
        ("headers = 1", "the name of a header"),
        ("key =", "a value, such as"),
        ("key = \"a", "a closing quote"),
        ("key = “a”", "straight quotes"),
        (r#"key = "\d""#, "Write a backslash"),
        ("key > 2026-13-01", "a time such as"),
        ("(key = 1", "\")\""),
        (&"(".repeat(4_000), "may have 64"),
        (&" ".repeat(5_000), "may have 4096 bytes"),
    ] {
        let error = filter.parse::<Filter>().err().unwrap().to_string();
        assert!(error.contains(message), "{filter}: {error}");
    }
}
