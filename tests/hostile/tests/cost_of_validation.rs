//! The validation of a small batch allocates nothing, and that of a large one little.

use corelane_core::base::Timestamp;
use corelane_core::record::codec::{compress, decompress, release_thread_state};
use corelane_core::record::validate::validate_if_quick;
use corelane_core::record::{AppendRules, BatchBuilder, BatchOptions, Codec, Compression, validate_produce};
use corelane_core::test_support::CODECS;
use corelane_hostile::allocation::Mark;
use corelane_hostile::everyday::WALL_MS;

#[test]
fn a_small_batch_is_validated_without_an_allocation() {
    let now = Timestamp(WALL_MS);
    for codec in CODECS {
        let compression = Compression { codec, level: None };
        let mut batch = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        for key in [b"a", b"b"] {
            batch.append(now, Some(key), Some(&[7; 1_000]), &[]);
        }
        let records = batch.build().unwrap().bytes().clone().into();
        for compacted in [false, true] {
            let rules = AppendRules { compacted, ..AppendRules::default() };
            // The first batch makes the thread's decoders.
            validate_if_quick(&records, &rules, now).unwrap().unwrap();
            let mark = Mark::here();
            validate_if_quick(&records, &rules, now).unwrap().unwrap();
            assert_eq!(mark.allocations(), 0, "{codec:?}");
        }
    }
}

#[test]
fn a_large_batch_is_validated_in_pieces() {
    let now = Timestamp(WALL_MS);
    let large = vec![7; 2 << 20];
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let compression = Compression { codec, level: None };
        let mut batch = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        batch.append(now, Some(&large), Some(&large), &[]);
        let records = batch.build().unwrap().bytes().clone().into();
        let mark = Mark::here();
        validate_produce(&records, &AppendRules { compacted: true, ..AppendRules::default() }, now).unwrap();
        assert!(mark.peak_bytes() < 1 << 20, "{codec:?}: {}", mark.peak_bytes());
    }
}

#[test]
fn a_thread_can_free_its_decoders() {
    let compressed = compress(Compression { codec: Codec::Gzip, level: None }, b"records").unwrap();
    release_thread_state();
    let mark = Mark::here();
    decompress(Codec::Gzip, &compressed, 100).unwrap();
    assert!(mark.kept_bytes() > 0);
    release_thread_state();
    assert_eq!(mark.kept_bytes(), 0);
}
