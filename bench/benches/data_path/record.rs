//! Validation of a produced batch, stamping of its header, and the checksum.

use std::hint::black_box;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::record::{self, AppendRules, Batch, Codec, ProducedRecords, ValidBatch, validate_produce};
use criterion::{BenchmarkId, Criterion, Throughput};

use crate::samples::{NOW, batch, compressed_by};

const RECORD_COUNTS: [usize; 3] = [1, 100, 10_000];
const CHECKSUM_BYTES: [usize; 4] = [128, 1024, 16 * 1024, 1024 * 1024];

pub(crate) fn benches(criterion: &mut Criterion) {
    validation(criterion);
    stamping(criterion);
    checksum(criterion);
}

fn validation(criterion: &mut Criterion) {
    // 10,000 records are a little more than the default of max.message.bytes.
    let rules = AppendRules { max_message_bytes: 1 << 30, ..AppendRules::default() };
    let mut group = criterion.benchmark_group("validate batch");
    for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let name = if codec == Codec::None { "uncompressed" } else { codec.name() };
        for records in RECORD_COUNTS {
            let batch = batch(records, compressed_by(codec));
            let produced = ProducedRecords::from(batch.bytes().clone());
            let valid = validate_produce(&produced, &rules, NOW).expect("a good batch");
            assert_eq!(valid.record_count().unsigned_abs() as usize, records);
            assert_eq!((valid.codec(), valid.size_bytes()), (codec, batch.bytes().len()));
            assert_eq!(valid.max_timestamp(), NOW + (records as i64 - 1));
            assert_refuses_damage(&batch, &rules);
            group.throughput(Throughput::Elements(records as u64));
            group.bench_function(BenchmarkId::new(name, records), |bencher| {
                bencher.iter(|| validate_produce(black_box(&produced), &rules, NOW));
            });
        }
    }
    group.finish();
}

/// Guards against timing a validation that skips the checksum.
fn assert_refuses_damage(batch: &Batch, rules: &AppendRules) {
    let mut bytes = batch.bytes().to_vec();
    *bytes.last_mut().expect("not empty") ^= 1;
    validate_produce(&Bytes::from(bytes).into(), rules, NOW).expect_err("a damaged batch");
}

fn stamping(criterion: &mut Criterion) {
    let cases = [
        // The checksum does not cover offset and leader epoch, so the cost does not depend on the size.
        ("place", None),
        // A new timestamp requires a new checksum over the whole batch.
        ("place and append time", Some(NOW + 1)),
    ];
    let mut group = criterion.benchmark_group("stamp batch");
    for (name, append_time) in cases {
        for records in RECORD_COUNTS {
            let valid = ValidBatch::internal(batch(records, compressed_by(Codec::None)));
            let stamp = |valid: &ValidBatch| valid.stamp(Offset(42), LeaderEpoch(3), append_time);
            let mut stored = stamp(&valid).slices().concat().into();
            let stored = Batch::split_from(&mut stored).expect("a batch");
            assert!(stored.is_crc_valid());
            assert_eq!((stored.header().base_offset(), stored.header().leader_epoch()), (Offset(42), LeaderEpoch(3)));
            assert_eq!(stored.header().max_timestamp(), append_time.unwrap_or(valid.max_timestamp()));
            group.throughput(Throughput::Bytes(valid.size_bytes() as u64));
            group.bench_function(BenchmarkId::new(name, records), |bencher| {
                bencher.iter(|| stamp(black_box(&valid)));
            });
        }
    }
    group.finish();
}

fn checksum(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("CRC-32C");
    for length in CHECKSUM_BYTES {
        let bytes: Vec<u8> = (0..length).map(|at| (at * 7 + at / 251) as u8).collect();
        assert_eq!(record::checksum(&bytes), checksum_bit_by_bit(&bytes));
        group.throughput(Throughput::Bytes(length as u64));
        group.bench_function(BenchmarkId::new("bytes", length), |bencher| {
            bencher.iter(|| record::checksum(black_box(&bytes)));
        });
    }
    group.finish();
}

/// The reference implementation: Castagnoli's polynomial, reflected.
fn checksum_bit_by_bit(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0, |checksum: u32, byte| {
        (0..8).fold(checksum ^ u32::from(*byte), |rest, _| (rest >> 1) ^ if rest & 1 == 1 { 0x82f6_3b78 } else { 0 })
    })
}
