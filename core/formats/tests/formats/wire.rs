//! Schema ids in prefixes and in headers.

use corelane_formats::wire::{frame, unframe};

fn found(data: &[u8], header: Option<&[u8]>) -> Option<(String, Vec<u8>)> {
    unframe(data, header).map(|framed| (framed.id.to_string(), framed.payload.into_owned()))
}

#[test]
fn a_prefix_has_an_id() {
    assert_eq!(frame(258, b"x"), b"\0\0\0\x01\x02x");
    assert_eq!(found(&frame(258, b"x"), None), Some(("258".into(), b"x".into())));
    for plain in [&b""[..], b"\0\0\0\0", b"plain text"] {
        assert_eq!(found(plain, None), None);
    }
}

#[test]
fn a_header_has_a_guid_and_the_message_indexes() {
    let header: Vec<u8> = [1].into_iter().chain(0..16).chain([2, 4]).collect();
    assert_eq!(found(&[9], Some(&header)), Some(("00010203-0405-0607-0809-0a0b0c0d0e0f".into(), vec![2, 4, 9])));
}
