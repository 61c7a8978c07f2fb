//! The validation of a small batch allocates only its decompressed records, and only if the topic needs them.

use corelane_core::base::Timestamp;
use corelane_core::record::codec::{compress, decompress, release_thread_state};
use corelane_core::record::{AppendRules, BatchBuilder, BatchOptions, Codec, Compression, validate_produce};
use corelane_core::test_support::CODECS;
use corelane_hostile::allocation::Mark;
use corelane_hostile::everyday::WALL_MS;

#[test]
fn validation_allocates_at_most_the_records() {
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
            validate_produce(&records, &rules, now).unwrap();
            let mark = Mark::here();
            validate_produce(&records, &rules, now).unwrap();
            assert_eq!(mark.allocations(), usize::from(compacted && codec != Codec::None), "{codec:?}");
            assert!(mark.allocated_bytes() <= 2_048, "{codec:?}");
        }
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
