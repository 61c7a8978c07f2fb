//! No input causes a panic, a wrong result, or an allocation in proportion to an announced number.

use corelane_core::config::validate_topic_config;
use corelane_core::record::codec::{Codec, decompress};
use corelane_fuzz::allocation::Mark;
use corelane_fuzz::{Target, from_hex, jaas, key_stores, properties, protocol, records, schemas};

#[test]
fn frames_and_headers() {
    protocol::framing().run();
    protocol::request_header().run();
}

#[test]
fn records() {
    records::all().iter().for_each(Target::run);
}

#[test]
fn key_stores() {
    key_stores::all().iter().for_each(Target::run);
}

#[test]
fn jaas() {
    jaas::all().iter().for_each(Target::run);
}

#[test]
fn properties() {
    properties::all().iter().for_each(Target::run);
}

#[test]
fn schemas() {
    schemas::all().iter().for_each(Target::run);
}

#[test]
fn a_long_name_is_not_compared_with_each_setting() {
    let name = "a".repeat(32_000);
    let mark = Mark::here();
    assert!(validate_topic_config(&name, "1").is_err());
    assert!(mark.allocated_bytes() <= 2 * name.len(), "each comparison allocates a row of its table");
}

#[test]
fn an_lz4_frame_reserves_at_most_two_of_its_largest_blocks() {
    // The thread's first call allocates the buffer that it keeps.
    decompress(Codec::Lz4, &[0; 8], 100).unwrap_err();
    // The legacy frame format has blocks of 8 MiB.
    let mark = Mark::here();
    assert!(decompress(Codec::Lz4, &from_hex("02214c185474f7ff"), 100).is_err());
    assert!(mark.peak_bytes() <= (16 << 20) + 4096);
}

/// A target whose input is a two-byte length and as many bytes. `call` supplies the defect.
fn defective(call: impl Fn(&[u8], usize) + 'static) -> Target {
    Target {
        name: "defective".into(),
        call: Box::new(move |data| {
            let Some((length, rest)) = data.split_first_chunk() else { return };
            call(rest, usize::from(u16::from_be_bytes(*length)));
        }),
        sample: Box::new(|_| vec![0, 3, 1, 2, 3]),
        cases: 1_000,
        memory_per_byte_max: 4,
        memory_bytes_max: 1024,
    }
}

#[test]
#[should_panic(expected = "bytes of memory for")]
fn memory_by_a_number_of_the_client_is_found() {
    defective(|rest, length| drop(Vec::<u8>::with_capacity(length.max(rest.len())))).run();
}

#[test]
#[should_panic(expected = "panicked: range end index")]
fn a_length_beyond_the_end_is_found() {
    defective(|rest, length| assert!(rest[..length].len() == length)).run();
}

#[test]
fn a_sound_target_is_not_accused() {
    defective(|rest, length| drop(rest.get(..length).map(<[u8]>::to_vec))).run();
}

#[test]
fn the_address_space_of_stand_ins_is_not_counted() {
    defective(|_, length| drop(corelane_core::protocol::wire::stand_in(length))).run();
}

#[test]
fn a_report_becomes_a_test_of_its_own() {
    let target = defective(|rest, length| assert!(rest[..length].len() == length));
    let report = target.check(&[0, 9, 1]).expect_err("nine bytes are not there");
    let hex = report.rsplit("bytes: ").next().expect("shows them");
    assert_eq!(from_hex(hex), [0, 9, 1]);
}
