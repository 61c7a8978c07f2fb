//! The records, keys and manifests against those that Kafka and Aiven's plugin wrote, and against damaged input.
//!
//! `tests/kafka-vectors/RemoteVectors.java` makes the vectors.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Value, json};

use super::log_start::RecordedStart;
use super::manifest::{Manifest, SegmentIndexes};
use super::objects::ObjectKeys;
use super::records::{RemoteRecord, metadata_partition};
use super::segment::{RemoteSegment, SegmentChange, SegmentState};
use crate::base::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use crate::limits::{REMOTE_CHUNK_BYTES, REMOTE_COMPRESSED_CHUNK_BYTES_MAX};
use crate::log::epochs::EpochEntry;
use crate::partition_key::PartitionKey;
use crate::test_support::Random;

const UPLOADS: [&str; 4] = ["plain", "aborts", "compressed", "one chunk"];

fn vectors() -> Value {
    serde_json::from_str(include_str!("vectors.json")).unwrap()
}

fn unhex(text: &Value) -> Bytes {
    hex::decode(text.as_str().unwrap()).unwrap().into()
}

fn partition() -> PartitionKey {
    PartitionKey { topic: Uuid::parse("3q2-7wEjRWeJq83vAP8QIA").unwrap(), index: PartitionIndex(3) }
}

fn record(change: SegmentChange) -> RemoteRecord {
    RemoteRecord { topic: "orders".to_owned(), partition: partition(), change }
}

fn epoch(epoch: i32, start: i64) -> EpochEntry {
    EpochEntry { epoch: LeaderEpoch(epoch), start_offset: Offset(start) }
}

fn segment() -> RemoteSegment {
    RemoteSegment {
        id: Uuid::parse("ABEiM0RVZneImaq7zN3u_w").unwrap(),
        start: Offset(100),
        end: Offset(200),
        max_timestamp: Timestamp(1_700_000_000_123),
        broker: NodeId(2),
        event_time: Timestamp(1_700_000_005_000),
        epochs: vec![epoch(4, 100), epoch(6, 150)],
        bytes: 150,
        custom_metadata: None,
        state: SegmentState::CopyStarted,
        has_no_aborts: true,
    }
}

/// One of [`UPLOADS`]: the plugin's input, and its objects under the keys that we expect.
struct Upload {
    segment: RemoteSegment,
    indexes: SegmentIndexes,
    log_object: Bytes,
    indexes_object: Bytes,
    manifest_object: Bytes,
}

fn upload(name: &str) -> Upload {
    let written = &vectors()[name];
    let has_aborts = name == "aborts";
    let finished = RemoteRecord::decode(&unhex(&written["finished"])).unwrap().unwrap();
    let SegmentChange::Update(update) = finished.change else { panic!("{finished:?}") };
    let segment = RemoteSegment { has_no_aborts: !has_aborts, custom_metadata: update.custom_metadata, ..segment() };
    // The custom metadata of that upload has its prefix and its name.
    let (prefix, topic) = if has_aborts { ("new/", "other") } else { ("", "orders") };
    let keys = ObjectKeys::of(prefix, topic, partition(), &segment);
    let text = |key: &str| Bytes::from(written[key].as_str().unwrap().to_owned());
    let indexes = SegmentIndexes {
        offsets: Bytes::new(),
        times: "times".into(),
        producer_snapshot: "snapshot".into(),
        leader_epochs: "epochs".into(),
        transactions: has_aborts.then(|| "aborts".into()),
        later_commits: Bytes::new(),
    };
    let log_object = unhex(&written[&keys.log]);
    Upload { segment, indexes, log_object, indexes_object: text(&keys.indexes), manifest_object: text(&keys.manifest) }
}

fn read(manifest: &Manifest, object: &Bytes, start: u64, end: u64) -> Option<(u64, Bytes)> {
    let range = manifest.locate(start..end);
    let stored = object.get(range.stored.start as usize..range.stored.end as usize)?;
    let original = manifest.decode(&range, Bytes::copy_from_slice(stored)).ok()?;
    assert_eq!(original.len() as u64, range.original.end - range.original.start);
    Some((range.original.start, original))
}

/// The manifest of the compressed upload with another chunk index. `table` is not yet compressed.
fn with_chunks(log_bytes: u64, chunk_bytes: u64, table: &[u8]) -> Vec<u8> {
    let mut manifest: Value = serde_json::from_slice(&upload("compressed").manifest_object).unwrap();
    let table = STANDARD.encode(zstd::bulk::compress(table, 1).unwrap());
    manifest["chunkIndex"] = json!({
        "type": "variable", "originalChunkSize": chunk_bytes, "originalFileSize": log_bytes, "transformedChunks": table,
    });
    manifest.to_string().into_bytes()
}

#[test]
fn a_manifest_of_the_plugin_or_of_ours_describes_its_segment() {
    for name in UPLOADS {
        let Upload { segment, indexes, manifest_object, .. } = upload(name);
        let expected = RemoteSegment { custom_metadata: None, ..segment };
        for json in [manifest_object, Manifest::build("orders", partition(), &expected, &indexes).1] {
            assert_eq!(Manifest::parse(&json).unwrap().segment(&json).as_ref(), Ok(&expected), "{name}");
        }
    }
}

#[test]
fn records_are_those_of_kafka() {
    let vectors = vectors();
    for name in UPLOADS {
        let segment = upload(name).segment;
        let finished = segment.update(SegmentState::CopyFinished, NodeId(2), Timestamp(1_700_000_006_000));
        let started = SegmentChange::Add(RemoteSegment { custom_metadata: None, ..segment });
        for (step, record) in [("started", record(started)), ("finished", record(finished))] {
            let value = unhex(&vectors[name][step]);
            assert_eq!(record.encode(), value, "{name} {step}");
            assert_eq!(RemoteRecord::decode(&value), Ok(Some(record)), "{name} {step}");
        }
    }
    assert_eq!(RemoteRecord::decode(&unhex(&vectors["partition deletion"])), Ok(None));
}

#[test]
fn the_metadata_partition_is_that_of_kafka() {
    for line in vectors()["topic, index, count, metadata partition"].as_array().unwrap() {
        let words = Vec::from_iter(line.as_str().unwrap().split(' '));
        let index = PartitionIndex(words[1].parse().unwrap());
        let partition = PartitionKey { topic: Uuid::parse(words[0]).unwrap(), index };
        assert_eq!(metadata_partition(partition, words[2].parse().unwrap()).to_string(), words[3], "{line}");
    }
}

#[test]
fn segments_that_kafka_refuses_are_refused() {
    for (fault, segment) in [
        ("no offsets", RemoteSegment { start: Offset(-1), ..segment() }),
        ("no offsets", RemoteSegment { end: Offset(100), ..segment() }),
        ("no leader epoch", RemoteSegment { epochs: Vec::new(), ..segment() }),
    ] {
        let error = RemoteRecord::decode(&record(SegmentChange::Add(segment)).encode()).unwrap_err();
        assert!(error.0.contains(fault), "{error}");
    }
}

#[test]
fn epochs_are_read_as_a_sorted_map() {
    let unsorted = RemoteSegment { epochs: vec![epoch(6, 1), epoch(4, 100), epoch(6, 150)], ..segment() };
    let read = RemoteRecord::decode(&record(SegmentChange::Add(unsorted)).encode());
    assert_eq!(read, Ok(Some(record(SegmentChange::Add(segment())))));
}

#[test]
fn random_records_round_trip_and_survive_damage() {
    use SegmentState::{CopyFinished, CopyStarted, DeletionFinished, DeletionStarted};
    for seed in 0..2_000 {
        let mut random = Random::new(seed);
        let start = Offset((random.next_u64() >> 2).cast_signed());
        let segment = RemoteSegment {
            id: Uuid::from_random(random.next_u64().into()),
            start,
            end: start.plus(1 + random.below(1 << 30) as i64),
            max_timestamp: Timestamp(random.next_u64().cast_signed()),
            epochs: (0..=random.below(200) as i32).map(|number| epoch(number, start.0 + i64::from(number))).collect(),
            bytes: random.next_u64() >> 33,
            custom_metadata: random.nullable_bytes(2_000).map(Bytes::from),
            state: *random.pick(&[CopyStarted, CopyFinished, DeletionStarted, DeletionFinished]),
            has_no_aborts: random.once_in(2),
            ..segment()
        };
        let update = segment.update(segment.state, NodeId(7), Timestamp(8));
        let record = record(if random.once_in(2) { update } else { SegmentChange::Add(segment) });
        let mut value = record.encode().to_vec();
        assert_eq!(RemoteRecord::decode(&value.clone().into()), Ok(Some(record)), "{seed}");
        assert!(RemoteRecord::decode(&value[..random.below(value.len())].to_vec().into()).is_err(), "{seed}");
        random.mutate(&mut value);
        if let Ok(Some(read)) = RemoteRecord::decode(&value.into()) {
            assert_eq!(RemoteRecord::decode(&read.encode()), Ok(Some(read)), "{seed}");
        }
    }
}

#[test]
fn foreign_custom_metadata_changes_no_key() {
    let usual = ObjectKeys::of("a/", "orders", partition(), &segment());
    assert_eq!(usual.log, "a/orders-3q2-7wEjRWeJq83vAP8QIA/3/00000000000000000100-ABEiM0RVZneImaq7zN3u_w.log");
    for bytes in [&b""[..], b"\x01\x00\x01\x02", b"\x02\x01\x02\x02x", b"text"] {
        let segment = RemoteSegment { custom_metadata: Some(bytes.into()), ..segment() };
        assert_eq!(ObjectKeys::of("a/", "orders", partition(), &segment), usual);
    }
}

#[test]
fn our_objects_are_those_of_the_plugin() {
    for upload in ["plain", "aborts"].map(upload) {
        let built = Manifest::build("orders", partition(), &upload.segment, &upload.indexes);
        assert_eq!(built, (upload.indexes_object, upload.manifest_object));
    }
}

#[test]
fn the_last_chunk_is_never_empty() {
    let chunk = REMOTE_CHUNK_BYTES;
    for (bytes, last) in [(chunk - 1, chunk - 1), (chunk, chunk), (chunk + 1, 1), (3 * chunk, chunk)] {
        let segment = RemoteSegment { bytes, ..segment() };
        let (_, json) = Manifest::build("orders", partition(), &segment, &SegmentIndexes::default());
        assert_eq!(serde_json::from_slice::<Value>(&json).unwrap()["chunkIndex"]["finalTransformedChunkSize"], last);
        assert_eq!(Manifest::parse(&json).unwrap().stored_log_bytes(), bytes);
    }
}

#[test]
fn every_range_of_the_plugins_uploads_is_read() {
    let log = upload("plain").log_object;
    for name in UPLOADS {
        let upload = upload(name);
        let manifest = Manifest::parse(&upload.manifest_object).unwrap();
        assert_eq!(manifest.is_compressed(), upload.log_object != log);
        assert_eq!(manifest.log_bytes(), 150);
        assert_eq!(manifest.stored_log_bytes(), upload.log_object.len() as u64);
        assert_eq!(manifest.indexes_bytes(), upload.indexes_object.len() as u64);
        assert_eq!(manifest.split_indexes(&upload.indexes_object), Ok(upload.indexes));
        assert!(manifest.split_indexes(&upload.indexes_object.slice(1..)).is_err());
        let places = [0, 1, 63, 64, 65, 128, 149, 150, 151, u64::MAX];
        for (start, end) in places.into_iter().flat_map(|start| places.map(|end| (start, end))) {
            let (first, bytes) = read(&manifest, &upload.log_object, start, end).unwrap();
            assert_eq!(bytes, log[first as usize..][..bytes.len()], "{name} {start} {end}");
            let is_covered = first <= start && end.min(150) <= first + bytes.len() as u64;
            assert!(if start < end.min(150) { is_covered } else { bytes.is_empty() }, "{name} {start} {end}");
        }
        assert!(manifest.decode(&manifest.locate(0..150), upload.log_object.slice(1..)).is_err());
    }
}

#[test]
fn chunk_tables_of_every_width_are_read() {
    for width in 1..=4 {
        let mut random = Random::new(width as u64);
        let log: Vec<u8> = (0..1_000).map(|at| if at % 300 < 150 { 0 } else { random.below(256) as u8 }).collect();
        let frames = Vec::from_iter(log.chunks(100).map(|chunk| zstd::bulk::compress(chunk, 1).unwrap()));
        let mut table = vec![0, 0, 0, 10, 0, 0, 0, 5, width as u8];
        for frame in &frames[..9] {
            table.extend_from_slice(&(frame.len() as u32 - 5).to_be_bytes()[4 - width..]);
        }
        table.extend((frames[9].len() as u32).to_be_bytes());
        let manifest = Manifest::parse(&with_chunks(1_000, 100, &table)).unwrap();
        assert_eq!(read(&manifest, &frames.concat().into(), 250, 2_000), Some((200, log[200..].to_vec().into())));
    }
}

#[test]
fn output_is_bounded_whatever_the_store_has() {
    let frame = zstd::bulk::compress(&vec![0; 1 << 20], 1).unwrap();
    let table = [1_u32.to_be_bytes(), (frame.len() as u32).to_be_bytes()].concat();
    for (stated, is_read) in [(1 << 20, true), ((1 << 20) - 1, false), ((1 << 20) + 1, false)] {
        let manifest = Manifest::parse(&with_chunks(stated, 1 << 30, &table)).unwrap();
        assert_eq!(read(&manifest, &frame.clone().into(), 0, 1).is_some(), is_read, "{stated}");
    }
    for manifest in [
        with_chunks(REMOTE_COMPRESSED_CHUNK_BYTES_MAX + 1, 1 << 30, &table),
        with_chunks(1 << 30, 1, &table),
        with_chunks(100, 100, &[0, 0, 0, 1, 0x7f, 0, 0, 0]),
        with_chunks(100, 100, &vec![0; 1 << 20]),
        with_chunks(101, 100, &table),
    ] {
        assert!(Manifest::parse(&manifest).is_err());
    }
}

#[test]
fn unusable_manifests_are_refused_with_the_reason() {
    let plain = String::from_utf8(upload("plain").manifest_object.to_vec()).unwrap();
    for (old, new, reason) in [
        (r#""compression":"#, r#""encryption":{"dataKey":"k:AA==","aad":"AA=="},"compression":"#, "cannot decrypt"),
        (r#""version":"1""#, r#""version":"2""#, "version 1"),
        (r#""compression":false"#, r#""compression":true"#, "does not fit"),
        (r#""transformedChunkSize":4194304"#, r#""transformedChunkSize":4194332"#, "does not fit"),
        (r#""originalFileSize":150"#, r#""originalFileSize":-1"#, "originalFileSize"),
        (r#","transaction":null"#, "", "transaction index"),
        (r#""size":8"#, r#""size":2000000000"#, "more than"),
    ] {
        let error = Manifest::parse(plain.replace(old, new).as_bytes()).unwrap_err();
        assert!(error.0.contains(reason), "{error}");
    }
}

#[test]
fn damaged_objects_are_refused_or_read_within_their_bounds() {
    let uploads = UPLOADS.map(upload);
    let mut parsed = 0;
    for seed in 0..3_000 {
        let mut random = Random::new(seed);
        let upload = random.pick(&uploads);
        let mut objects = [&upload.manifest_object, &upload.log_object, &upload.indexes_object].map(|it| it.to_vec());
        let damaged = random.below(3);
        random.mutate(&mut objects[damaged]);
        let [json, log, indexes] = objects.map(Bytes::from);
        let Ok(manifest) = Manifest::parse(&json) else { continue };
        parsed += usize::from(damaged == 0);
        read(&manifest, &log, random.below(200) as u64, random.below(200) as u64);
        assert_eq!(manifest.split_indexes(&indexes).is_ok(), indexes.len() as u64 >= manifest.indexes_bytes());
    }
    assert!(parsed > 0, "no damaged manifest got past the parser");
}

#[test]
fn a_recorded_start_keeps_the_fields_of_the_plugin() {
    let before = upload("aborts").segment;
    let start = RecordedStart { epoch: LeaderEpoch(6), offset: Offset(120) };
    let update = |segment: &RemoteSegment| start.update(segment, NodeId(2), Timestamp(0));
    let Some(SegmentChange::Update(updated)) = update(&before) else { panic!("the plugin's fields are not read") };
    let after = RemoteSegment { custom_metadata: updated.custom_metadata, ..before.clone() };
    assert_eq!(RecordedStart::of(&after), Some(start));
    assert_eq!(ObjectKeys::of("", "other", partition(), &after), ObjectKeys::of("", "other", partition(), &before));
    assert_eq!(update(&RemoteSegment { custom_metadata: Some("foreign".into()), ..before }), None);
}
