//! Each rule by itself, on batches of our own making.

use bytes::Bytes;

use super::*;
use crate::base::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence};
use crate::limits::OPENED_RECORD_BYTES_MAX;
use crate::record::builder::{BatchBuilder, BatchOptions};
use crate::record::codec::Compression;
use crate::record::header::{Attributes, HEADER_BYTES};

const NOW: Timestamp = Timestamp(1_700_000_000_000);
const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

fn batch(codec: Codec, keys: &[Option<&[u8]>]) -> Batch {
    let compression = Compression { codec, level: None };
    let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
    for (i, key) in (0i64..).zip(keys) {
        builder.append(NOW + i, *key, Some(b"value"), &[]);
    }
    builder.build().unwrap()
}

/// The batch with its header edited and its checksum made right again.
fn edited(batch: &Batch, edit: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let mut header = *batch.header();
    edit(&mut header);
    header.set_crc(crc32c::crc32c_append(header.covered_crc(), &batch.payload()));
    Batch::assemble(header, &batch.payload()).bytes().clone()
}

fn validate(records: &Bytes, rules: &AppendRules, now: Timestamp) -> Result<ValidBatch, AppendError> {
    validate_produce(&records.clone().into(), rules, now)
}

fn is_quick(records: &Bytes, rules: &AppendRules) -> bool {
    validate_if_quick(&records.clone().into(), rules, NOW).is_some()
}

/// The header of `batch` with another payload.
fn with_payload(batch: &Batch, codec: Codec, payload: &[u8]) -> Bytes {
    let mut header = *batch.header();
    header.set_attributes(header.attributes().with_codec(codec));
    assert!(header.set_payload_bytes(payload.len()));
    edited(&Batch::assemble(header, payload), |_| ())
}

/// Two uncompressed records without keys. The first has a value of that size.
fn two_records(value_bytes: usize) -> Batch {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(NOW, None, Some(&vec![0; value_bytes]), &[]);
    builder.append(NOW + 1, None, None, &[]);
    builder.build().unwrap()
}

fn compressed(codec: Codec, plain: &[u8]) -> Vec<u8> {
    codec::compress(Compression { codec, level: None }, plain).unwrap()
}

fn joined(parts: &[Bytes; 2]) -> Bytes {
    parts.concat().into()
}

#[test]
fn a_good_batch_keeps_its_bytes_and_gets_sixteen_new_ones() {
    for codec in CODECS {
        let sent = batch(codec, &[Some(b"a"), None, Some(b"")]);
        let valid = validate(sent.bytes(), &AppendRules::default(), NOW).unwrap();
        let stamped = valid.stamp(Offset(77), LeaderEpoch(3), None).to_bytes();
        assert_eq!(stamped[0].len(), HEADER_BYTES);
        assert_eq!(stamped[1].as_ptr(), sent.bytes()[HEADER_BYTES..].as_ptr(), "the payload is not copied");
        let stored = Batch::split_from(&mut joined(&stamped)).unwrap();
        assert!(stored.is_crc_valid());
        assert_eq!(stored.header().base_offset(), Offset(77));
        assert_eq!(stored.header().last_offset(), Offset(79));
        assert_eq!(stored.header().leader_epoch(), LeaderEpoch(3));
        assert_eq!(stored.header().max_timestamp(), NOW + 2);
        let opened = stored.open(1_000).unwrap();
        let keys: Vec<_> = stored.records(&opened).map(|record| record.unwrap().key.map(<[u8]>::to_vec)).collect();
        assert_eq!(keys, [Some(b"a".to_vec()), None, Some(vec![])]);
    }
}

#[test]
fn append_time_changes_the_header_only_and_keeps_the_checksum_right() {
    for codec in CODECS {
        let sent = batch(codec, &[Some(b"a"), None]);
        let rules = AppendRules { timestamp_type: TimestampType::LogAppendTime, ..AppendRules::default() };
        let valid = validate(sent.bytes(), &rules, NOW).unwrap();
        let stamped = valid.stamp(Offset(5), LeaderEpoch(0), Some(NOW + 1_000)).to_bytes();
        assert_eq!(stamped[1].as_ptr(), sent.bytes()[61..].as_ptr());
        let stored = Batch::split_from(&mut joined(&stamped)).unwrap();
        assert!(stored.is_crc_valid());
        assert_eq!(stored.header().max_timestamp(), NOW + 1_000);
        assert_eq!(stored.header().attributes().timestamp_type(), TimestampType::LogAppendTime);
    }
}

#[test]
fn another_codec_of_the_topic_rebuilds_the_payload() {
    for from in CODECS {
        for to in CODECS {
            let sent = batch(from, &[Some(b"a"), None]);
            let rule = CompressionRule::Topic(Compression { codec: to, level: None });
            let rules = AppendRules { compression: rule, ..AppendRules::default() };
            assert_eq!(is_quick(sent.bytes(), &rules), from == to);
            let valid = validate(sent.bytes(), &rules, NOW).unwrap();
            assert_eq!(valid.codec(), to);
            let stored =
                Batch::split_from(&mut joined(&valid.stamp(Offset(0), LeaderEpoch(0), None).to_bytes())).unwrap();
            assert!(stored.is_crc_valid());
            assert_eq!(stored.open(1_000).unwrap(), sent.open(1_000).unwrap());
        }
    }
}

#[test]
fn a_batch_is_quick_unless_it_expands_to_a_large_one() {
    for codec in CODECS {
        for (value_bytes, is_small) in [(100_000, true), (SMALL_PAYLOAD_BYTES_MAX, false)] {
            let plain = two_records(value_bytes);
            let sent = with_payload(&plain, codec, &compressed(codec, plain.payload_slice()));
            let expected = is_small || codec == Codec::None;
            assert_eq!(is_quick(&sent, &AppendRules::default()), expected, "{codec:?}, {value_bytes}");
        }
    }
}

#[test]
fn a_payload_that_does_not_fit_its_header_is_refused_at_every_size() {
    let to_plain =
        AppendRules { compression: CompressionRule::Topic(Compression::default()), ..AppendRules::default() };
    for (codec, value_bytes) in CODECS.into_iter().flat_map(|codec| [(codec, 10), (codec, 200_000)]) {
        let batch = two_records(value_bytes);
        let plain = batch.payload_slice();
        // Length, attributes, timestamp delta, offset delta, key, value and headers.
        let first = plain.strip_suffix(&[12, 0, 2, 2, 1, 1, 0]).unwrap();
        let then = |second: &[u8]| compressed(codec, &[first, second].concat());
        let whole = compressed(codec, plain);
        for (name, payload) in [
            ("a large delta", then(&[12, 0, 2, 100, 1, 1, 0])),
            ("the same delta", then(&[12, 0, 2, 0, 1, 1, 0])),
            ("a record less", then(&[])),
            ("a record more", then(&[12, 0, 2, 2, 1, 1, 0, 12, 0, 2, 4, 1, 1, 0])),
            ("a value beyond its record", then(&[12, 0, 2, 2, 1, 8, 0])),
            ("a missing header", compressed(codec, &[&first[..first.len() - 1], &[2], &plain[first.len()..]].concat())),
            ("no payload", Vec::new()),
            ("half of the stream", whole[..whole.len() / 2].to_vec()),
            ("no last byte", whole[..whole.len() - 1].to_vec()),
            ("two streams", whole.repeat(2)),
        ] {
            for rules in [AppendRules::default(), to_plain] {
                let code = validate(&with_payload(&batch, codec, &payload), &rules, NOW).err().map(|it| it.code);
                assert_eq!(code, Some(ErrorCode::INVALID_RECORD), "{name}, {codec:?}, {value_bytes}");
            }
        }
    }
}

#[test]
fn each_broken_rule_gets_its_error() {
    let sent = batch(Codec::None, &[Some(b"a"), Some(b"b")]);
    let bytes = sent.bytes().clone();
    let twice: Bytes = [&bytes[..], &bytes[..]].concat().into();
    let mut flipped = bytes.to_vec();
    flipped[65] ^= 1;
    let mut old = bytes.to_vec();
    old[16] = 1;
    let mut far = bytes.to_vec();
    far[7] = 9;
    let codec5 = edited(&sent, |header| header.set_attributes(Attributes(5)));
    let control = edited(&sent, |header| header.set_attributes(Attributes(0x20)));
    let append_time = edited(&sent, |header| header.set_attributes(Attributes(0x08)));
    let sequence = edited(&sent, |header| header.set_producer(ProducerId(4), ProducerEpoch(0), Sequence(-1)));
    let more = edited(&sent, |header| header.set_record_count(3));
    let fewer = edited(&sent, |header| header.set_record_count(1));
    let none = edited(&sent, |header| header.set_record_count(0));
    let defaults = AppendRules::default();
    let by_broker = AppendRules { timestamp_type: TimestampType::LogAppendTime, ..defaults };
    let small = AppendRules { max_message_bytes: 60, ..defaults };
    let short_segment = AppendRules { segment_bytes: 60, ..defaults };
    for (name, records, rules, now, kind) in [
        ("empty", Bytes::new(), defaults, NOW, ErrorCode::INVALID_RECORD),
        ("cut", bytes.slice(..70), defaults, NOW, ErrorCode::INVALID_RECORD),
        ("two batches", twice, defaults, NOW, ErrorCode::INVALID_RECORD),
        ("crc", flipped.into(), defaults, NOW, ErrorCode::CORRUPT_MESSAGE),
        ("magic 1", old.into(), defaults, NOW, ErrorCode::INVALID_RECORD),
        ("base offset", far.into(), defaults, NOW, ErrorCode::INVALID_RECORD),
        ("codec 5", codec5, defaults, NOW, ErrorCode::CORRUPT_MESSAGE),
        ("control", control, defaults, NOW, ErrorCode::INVALID_RECORD),
        ("append time", append_time.clone(), by_broker, NOW, ErrorCode::INVALID_TIMESTAMP),
        ("sequence", sequence, defaults, NOW, ErrorCode::INVALID_RECORD),
        ("too few records", more, defaults, NOW, ErrorCode::INVALID_RECORD),
        ("too many records", fewer, defaults, NOW, ErrorCode::INVALID_RECORD),
        ("no records", none, defaults, NOW, ErrorCode::INVALID_RECORD),
        ("size", bytes.clone(), small, NOW, ErrorCode::MESSAGE_TOO_LARGE),
        ("segment", bytes.clone(), short_segment, NOW, ErrorCode::RECORD_LIST_TOO_LARGE),
        ("from the future", bytes.clone(), defaults, NOW + -3_600_000, ErrorCode::INVALID_TIMESTAMP),
    ] {
        let rejection = validate(&records, &rules, now).expect_err(name);
        assert_eq!(rejection.code, kind, "{name}: {rejection}");
    }
    let kept = validate(&append_time, &defaults, NOW).unwrap();
    assert_eq!(kept.header().attributes().timestamp_type(), TimestampType::CreateTime);
    let window = AppendRules { timestamp_before_max_ms: 1_000, ..defaults };
    assert!(validate(&bytes, &window, NOW + 1_000).is_ok());
    assert!(validate(&bytes, &window, NOW + 1_001).is_err());
    assert!(validate(&bytes, &defaults, NOW + -3_599_999).is_ok());
}

#[test]
fn a_compacted_topic_names_the_records_without_key() {
    let rules = AppendRules { compacted: true, ..AppendRules::default() };
    for codec in CODECS {
        let sent = batch(codec, &[Some(b"a"), None, Some(b""), None]);
        let rejection = validate(sent.bytes(), &rules, NOW).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::INVALID_RECORD);
        assert_eq!(rejection.record_errors.iter().map(|fault| fault.index).collect::<Vec<_>>(), [1, 3]);
    }
}

#[test]
fn the_bad_timestamps_of_a_compressed_batch_are_named_however_large_it_is() {
    for codec in &CODECS[1..] {
        let sent = batch(*codec, &[Some(b"a"), None]);
        let rejection = validate(sent.bytes(), &AppendRules::default(), NOW + -3_600_000).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::INVALID_TIMESTAMP);
        assert_eq!(rejection.record_errors.iter().map(|fault| fault.index).collect::<Vec<_>>(), [1]);

        let compression = Compression { codec: *codec, level: None };
        let mut large = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        large.append(NOW, None, Some(&vec![0; 5_000_000]), &[]);
        large.append(NOW + 1, None, None, &[]);
        let large = large.build().unwrap();
        let rejection = validate(large.bytes(), &AppendRules::default(), NOW + -3_600_000).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::INVALID_TIMESTAMP);
        assert_eq!(rejection.record_errors.iter().map(|fault| fault.index).collect::<Vec<_>>(), [1]);
        assert!(validate(large.bytes(), &AppendRules::default(), NOW).is_ok());
    }
}

#[test]
fn a_wrong_largest_timestamp_is_corrected_and_the_payload_kept() {
    for (codec, value_bytes) in CODECS.into_iter().flat_map(|codec| [(codec, 10), (codec, 200_000)]) {
        let plain = two_records(value_bytes);
        let payload = compressed(codec, plain.payload_slice());
        let sent = Batch::split_from(&mut with_payload(&plain, codec, &payload)).unwrap();
        for claimed in [Timestamp::NONE, NOW + -1, NOW, NOW + 500, Timestamp(i64::MAX)] {
            let lie = edited(&sent, |header| header.set_timestamps(NOW, claimed));
            let valid = validate(&lie, &AppendRules::default(), NOW).unwrap();
            assert_eq!(valid.max_timestamp(), NOW + 1, "{codec:?}");
            let stored =
                Batch::split_from(&mut joined(&valid.stamp(Offset(0), LeaderEpoch(0), None).to_bytes())).unwrap();
            assert!(stored.is_crc_valid());
            assert_eq!((stored.header().max_timestamp(), stored.payload()), (NOW + 1, sent.payload()));
        }
    }
}

#[test]
fn a_payload_of_any_size_is_compressed_again_within_the_topics_limit() {
    let mut sent = BatchBuilder::new(BatchOptions {
        compression: Compression { codec: Codec::Zstd, level: None },
        ..BatchOptions::default()
    });
    (0..700).for_each(|_| sent.append(NOW, Some(b"key"), Some(&vec![0; 100_000]), &[]));
    let sent = sent.build().unwrap();
    let rules = |codec| AppendRules {
        compression: CompressionRule::Topic(Compression { codec, level: None }),
        ..AppendRules::default()
    };
    let valid = validate(sent.bytes(), &rules(Codec::Lz4), NOW).unwrap();
    assert_eq!((valid.codec(), valid.record_count()), (Codec::Lz4, 700));
    let rejection = validate(sent.bytes(), &rules(Codec::None), NOW).unwrap_err();
    assert_eq!(rejection.code, ErrorCode::MESSAGE_TOO_LARGE, "{rejection}");
    let compacted = AppendRules { compacted: true, ..AppendRules::default() };
    assert!(validate(sent.bytes(), &compacted, NOW).is_ok());
}

#[test]
fn one_record_of_any_size_is_compressed_again() {
    let compression = Compression { codec: Codec::Zstd, level: None };
    let sent = |key: &[u8]| {
        let mut sent = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        sent.append(NOW, Some(key), Some(&vec![0; OPENED_RECORD_BYTES_MAX]), &[]);
        sent.append(NOW + 1, Some(b"key"), None, &[]);
        sent.build().unwrap()
    };
    let large_key = sent(&vec![0; OPENED_KEY_BYTES_MAX + 1]);
    let sent = sent(b"key");
    let to_lz4 = CompressionRule::Topic(Compression { codec: Codec::Lz4, level: None });
    let rules = AppendRules { compression: to_lz4, ..AppendRules::default() };
    let compacted = AppendRules { compacted: true, ..rules };
    for rules in [&rules, &compacted] {
        let valid = validate(sent.bytes(), rules, NOW).unwrap();
        assert_eq!((valid.codec(), valid.max_timestamp()), (Codec::Lz4, NOW + 1));
    }
    // The cleaner would have to hold it.
    let rejection = validate(large_key.bytes(), &compacted, NOW).unwrap_err();
    assert_eq!(rejection.code, ErrorCode::MESSAGE_TOO_LARGE, "{rejection}");
}
