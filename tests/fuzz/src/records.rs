//! Records, as they come from a producer, or from a disk after a crash.

use bytes::Bytes;
use corelane_control::controller::{NewTopic, TopicDefaults, create_topics};
use corelane_control::quorum::{NodeIdentity, Proposal, QuorumState, Replica};
use corelane_control::test_support::{single_node, sync_appends};
use corelane_core::base::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use corelane_core::log::fuzz::fuzz_recovery;
use corelane_core::metadata::{
    BrokerRegistration, Endpoint, MetadataRecord, RecoveredMetadata, Replay, bootstrap_checkpoint, bootstrap_records,
    decode_record, encode_record, encode_snapshot,
};
use corelane_core::record::fuzz::{fuzz_batch_validation, fuzz_down_conversion, fuzz_legacy_produce};
use corelane_core::record::{BatchHeader, header::HEADER_BYTES};
use corelane_core::test_support::{random_batch, random_message_set, random_options, with_producer};

use crate::Target;

/// The LZ4 decoder reserves up to 16 MiB for the block size that a frame declares. The rest is for decompressed data.
const CODEC_BYTES_MAX: usize = 22 * 1024 * 1024;

#[must_use]
pub fn all() -> Vec<Target> {
    vec![batch_validation(), legacy_produce(), down_conversion(), segment_recovery(), metadata_replay()]
}

/// The records that a producer sends to one partition.
fn batch_validation() -> Target {
    Target {
        name: "batch validation".into(),
        call: Box::new(fuzz_batch_validation),
        sample: Box::new(|random| {
            let options = random_options(random, Offset(0));
            let batch = random_batch(random, options, 5, Timestamp(1_700_000_000_000));
            // The top bit makes the target correct the checksum, so that the code behind that check is reached.
            let mut data = vec![random.next_u64().to_le_bytes()[0] | if random.once_in(4) { 0 } else { 0x80 }];
            data.extend_from_slice(batch.bytes());
            data
        }),
        cases: 4_000,
        memory_per_byte_max: 64,
        memory_bytes_max: CODEC_BYTES_MAX,
    }
}

/// The message set that a producer from before Kafka 0.11 sends to one partition.
fn legacy_produce() -> Target {
    Target {
        name: "legacy produce".into(),
        call: Box::new(fuzz_legacy_produce),
        sample: Box::new(|random| {
            // The top bit makes the target correct the checksums.
            let mut data = vec![random.next_u64().to_le_bytes()[0] | if random.once_in(4) { 0 } else { 0x80 }];
            data.extend_from_slice(&random_message_set(random));
            data
        }),
        cases: 4_000,
        memory_per_byte_max: 64,
        memory_bytes_max: CODEC_BYTES_MAX,
    }
}

/// A piece of a segment on its way to a consumer from before Kafka 0.11.
fn down_conversion() -> Target {
    Target {
        name: "down-conversion".into(),
        call: Box::new(fuzz_down_conversion),
        sample: Box::new(|random| {
            let mut data = vec![random.next_u64().to_le_bytes()[0]];
            if random.once_in(4) {
                data.extend_from_slice(&random_message_set(random));
            }
            for _ in 0..=random.below(3) {
                let mut options = random_options(random, Offset(0));
                options.control = random.once_in(8);
                data.extend_from_slice(random_batch(random, options, 5, Timestamp(1_700_000_000_000)).bytes());
            }
            data
        }),
        cases: 4_000,
        memory_per_byte_max: 64,
        memory_bytes_max: CODEC_BYTES_MAX,
    }
}

/// A segment and its index files after a crash.
fn segment_recovery() -> Target {
    Target {
        name: "segment recovery".into(),
        call: Box::new(fuzz_recovery),
        sample: Box::new(|random| {
            let index_bytes = u8::try_from(random.below(40)).expect("is small");
            let mut data = vec![index_bytes, random.next_u64().to_le_bytes()[0]];
            data.extend((0..index_bytes).map(|_| *random.pick(&[0, 1, 80, 200, 255])));
            let mut next = Offset(0);
            for sequence in 0..i32::try_from(random.below(6)).expect("is small") {
                let options = with_producer(random_options(random, next), 1, 0, sequence);
                let batch = random_batch(random, options, 4, Timestamp(1_000)).stamped(next, LeaderEpoch(2));
                next = batch.header().last_offset().plus(1);
                data.extend_from_slice(batch.bytes());
            }
            if next == Offset(0) {
                data.extend_from_slice(&random_message_set(random));
            }
            data
        }),
        cases: 4_000,
        memory_per_byte_max: 40,
        memory_bytes_max: 32 * 1024,
    }
}

/// The file name under which the target reads a metadata snapshot.
const SNAPSHOT: &str = "00000000000000000005-0000000001.checkpoint";

/// The metadata log or its snapshot after a crash. The first byte selects one, and whether the checksums are corrected
/// first, so that the code behind those checks is reached.
fn metadata_replay() -> Target {
    let snapshot = metadata().1;
    Target {
        name: "metadata replay".into(),
        call: Box::new(replay_metadata),
        sample: Box::new(move |random| {
            let mut data = vec![random.next_u64().to_le_bytes()[0]];
            match random.below(4) {
                0 => data.extend_from_slice(&snapshot),
                1 => data.extend_from_slice(
                    &bootstrap_checkpoint(&bootstrap_records(), Timestamp(5)).expect("can be built"),
                ),
                _ => data.extend_from_slice(&metadata().0),
            }
            data
        }),
        cases: 3_000,
        memory_per_byte_max: 64,
        memory_bytes_max: 256 * 1024,
    }
}

fn replay_metadata(data: &[u8]) {
    let Some((&choice, rest)) = data.split_first() else { return };
    let mut bytes = rest.to_vec();
    if choice & 1 == 0 {
        make_checksums_right(&mut bytes);
    }
    let bytes = Bytes::from(bytes);
    let mut replay = Replay::new();
    if choice & 2 == 0 && replay.snapshot(SNAPSHOT, bytes.clone()).is_ok() {
        assert!(!bytes.is_empty(), "an empty file is no snapshot");
    }
    let mut replay = Replay::new();
    if let Ok(end) = replay.segment("00000000000000000000.log", bytes.clone(), choice & 4 == 0) {
        assert!(end.good_end.0 <= bytes.len() as u64);
        let _ = replay.finish();
    }
    // A single record, and the text file beside the log.
    if let Ok(record) = decode_record(bytes.clone()) {
        let _ = encode_record(&record);
    }
    let _ = QuorumState::parse(&String::from_utf8_lossy(&bytes));
}

fn make_checksums_right(mut run: &mut [u8]) {
    while let Some(mut header) = BatchHeader::parse(run) {
        let Some(size) = header.batch_bytes().filter(|size| (HEADER_BYTES..=run.len()).contains(size)) else { return };
        let (batch, rest) = std::mem::take(&mut run).split_at_mut(size);
        header.set_crc(crc32c::crc32c_append(header.covered_crc(), &batch[HEADER_BYTES..]));
        batch[..HEADER_BYTES].copy_from_slice(header.bytes());
        run = rest;
    }
}

/// The log of a young cluster with a topic, and its snapshot.
fn metadata() -> (Vec<u8>, Vec<u8>) {
    let node = NodeIdentity { id: NodeId(1), directory_id: Uuid([7; 16]), cluster_id: "cluster".into() };
    let mut log = single_node(node, RecoveredMetadata::default(), None, Timestamp(1)).expect("the log is empty");
    let mut bytes: Vec<u8> = sync_appends(&mut log).into_iter().flat_map(|append| append.bytes).collect();
    let mut write = |log: &mut Replica, records: &[MetadataRecord]| {
        log.propose(records, Proposal { is_atomic: true, may_use_reserve: false }).expect("there is room");
        bytes.extend(sync_appends(log).into_iter().flat_map(|append| append.bytes));
    };
    write(&mut log, &bootstrap_records());
    let broker = BrokerRegistration {
        broker_id: NodeId(1),
        incarnation_id: Uuid([3; 16]),
        end_points: vec![Endpoint { name: "PLAINTEXT".into(), host: "host".into(), port: 9092, security_protocol: 0 }],
        fenced: false,
        log_dirs: vec![Uuid([7; 16])],
        ..Default::default()
    };
    write(&mut log, &[MetadataRecord::RegisterBroker(broker)]);
    let topic = NewTopic {
        name: "topic",
        partition_count: 3,
        replication_factor: 1,
        configs: vec![("flush.messages", Some("1"))],
        ..Default::default()
    };
    let defaults = TopicDefaults { partition_count: 1, replication_factor: 1 };
    let created = create_topics(log.proposed(), &[], &[topic], defaults, &|_| Ok(()), &mut || 5);
    write(&mut log, &created.records);
    let snapshot = encode_snapshot(log.committed(), log.voters(), Timestamp(4)).expect("can be built");
    (bytes, snapshot.concat())
}
