//! The calls of the store, on a directory.

use std::fs::{self, File};
use std::io::Write;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use corelane_core::base::{Offset, Timestamp};
use corelane_core::config::{StoreBackend, StoreConfig};
use corelane_core::limits::{STORE_STEP_BYTES, STORE_UPLOADS_MAX};
use corelane_core::record::{BatchBuilder, BatchOptions};
use corelane_core::remote::store::{SegmentOffsets, StoreCall, StoreError, StoreFault};
use tempfile::TempDir;

use crate::checksums::{Checksums, Flaw};
use crate::{BlockingStore, Cancelled, Priority, Store, StoreThread};

type Call = StoreCall<Arc<File>>;

pub(crate) fn batch(value_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(Timestamp(1), None, Some(&vec![7; value_bytes]), &[]);
    builder.build().unwrap().bytes().to_vec()
}

/// A message of format 0 with a null key and a null value.
fn old_message() -> Vec<u8> {
    let covered = [&[0, 0][..], &[0xff; 8]].concat();
    let mut sum = flate2::Crc::new();
    sum.update(&covered);
    [&[0; 8][..], &14u32.to_be_bytes(), &sum.sum().to_be_bytes(), &covered].concat()
}

/// The file has zeros behind the segment, as after direct writes.
pub(crate) fn upload(key: &str, segment: &[u8], bytes_per_second: u64) -> Call {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&[segment, &[0; 100]].concat()).unwrap();
    let pace = Arc::new(AtomicU64::new(bytes_per_second));
    Call::Upload { key: key.to_owned(), file: Arc::new(file), bytes: segment.len() as u64, offsets: None, pace }
}

pub(crate) fn put(key: &str) -> Call {
    Call::Put { key: key.to_owned(), contents: Bytes::from_static(b"0123456789") }
}

pub(crate) fn get(key: &str, range: Option<Range<u64>>) -> Call {
    Call::Get { key: key.to_owned(), range, bytes_max: 1 << 30 }
}

pub(crate) fn delete(key: &str) -> Call {
    Call::Delete { keys: vec![key.to_owned()] }
}

fn config(root: &TempDir) -> StoreConfig {
    StoreConfig { backend: StoreBackend::Directory(root.path().to_owned()), key_prefix: String::new() }
}

fn directory() -> (TempDir, BlockingStore) {
    let root = TempDir::new().unwrap();
    let store = BlockingStore::open(&config(&root)).unwrap();
    (root, store)
}

fn fault(result: Result<Bytes, StoreError>) -> StoreFault {
    result.unwrap_err().fault
}

#[test]
fn objects_are_written_read_listed_and_deleted() {
    let (root, store) = directory();
    let segment = [batch(3 * STORE_STEP_BYTES), old_message(), batch(1)].concat();
    store.call(upload("t-1/0/a.log", &segment, u64::MAX)).unwrap();
    store.call(put("t-2/0/b")).unwrap();
    store.call(put("marker")).unwrap();
    assert!(store.call(get("t-1/0/a.log", None)).unwrap() == segment);
    assert_eq!(store.call(get("marker", Some(2..10))).unwrap(), "23456789");
    assert_eq!(fault(store.call(get("marker", Some(2..11)))), StoreFault::Damaged);
    assert_eq!(fault(store.call(Call::Get { key: "marker".into(), range: None, bytes_max: 9 })), StoreFault::Damaged);
    assert_eq!(store.list("t-").unwrap(), [("t-1/0/a.log".into(), segment.len() as u64), ("t-2/0/b".into(), 10)]);
    assert_eq!(store.list("t-2/0/").unwrap().len(), 1);
    assert_eq!(store.list("none/").unwrap(), []);
    assert!(store.has_any("t-2/").unwrap() && !store.has_any("none/").unwrap());

    for key in ["t-1/0/a.log", "t-1/0/a.log", "t-2/0/b", "marker"] {
        store.call(delete(key)).unwrap();
        assert_eq!(fault(store.call(get(key, None))), StoreFault::NotFound);
    }
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
}

#[test]
fn a_deletion_removes_the_file_of_a_crashed_write() {
    let (root, store) = directory();
    for name in ["a.log#17", "b.log#17"] {
        fs::write(root.path().join(name), "half").unwrap();
    }
    assert_eq!(store.list("").unwrap(), []);
    store.call(delete("a.log")).unwrap();
    assert!(!root.path().join("a.log#17").exists() && root.path().join("b.log#17").exists());
}

#[test]
fn a_missing_root_is_not_an_empty_store_and_is_not_created() {
    let (root, store) = directory();
    fs::remove_dir(root.path()).unwrap();
    for call in [put("a"), put("t/0/a"), get("t/0/a", None), delete("t/0/a"), upload("t/0/a", &batch(1), u64::MAX)] {
        assert_eq!(fault(store.call(call)), StoreFault::NoBucket);
    }
    assert_eq!(store.list("t/").unwrap_err().fault, StoreFault::NoBucket);
    assert!(!root.path().exists());
}

#[test]
fn no_key_leads_out_of_the_root() {
    let outer = TempDir::new().unwrap();
    let root = TempDir::new_in(outer.path()).unwrap();
    let store = BlockingStore::open(&config(&root)).unwrap();
    let outside = outer.path().join("a");
    for key in ["../a", "t/../../a", outside.to_str().unwrap(), ""] {
        for call in [put(key), get(key, None), delete(key)] {
            assert_eq!(fault(store.call(call)), StoreFault::Damaged, "{key}");
        }
    }
}

#[test]
fn a_corrupt_segment_is_not_stored() {
    let (root, store) = directory();
    let mut segment = [batch(10), batch(STORE_STEP_BYTES)].concat();
    assert_eq!(fault(store.call(upload("a", &segment[..segment.len() - 1], u64::MAX))), StoreFault::LocalFile);
    segment[1_000] ^= 1;
    let error = store.call(upload("a", &segment, u64::MAX)).unwrap_err();
    assert!(error.message.ends_with(&format!("at position {}", batch(10).len())), "{error}");
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
}

#[test]
fn checksums_cover_each_byte_in_pieces_of_any_size() {
    let verify = |segment: &[u8], piece_bytes| {
        let mut checksums = Checksums::default();
        segment.chunks(piece_bytes).try_for_each(|piece| checksums.update(piece)).and_then(|()| checksums.finish())
    };
    let segment = [old_message(), batch(5)].concat();
    let second = old_message().len();
    for index in 0..segment.len() {
        assert_eq!(verify(&segment, index + 1), Ok(()));
        let mut changed = segment.clone();
        changed[index] ^= 4;
        // No checksum covers the offsets and the leader epoch.
        let is_free = [0..8, second..second + 8, second + 12..second + 16].iter().any(|free| free.contains(&index));
        assert_eq!(verify(&changed, 7).is_ok(), is_free, "byte {index}");
    }
}

fn verify_offsets(bases: &[i64], may_have_gaps: bool) -> Result<(), Flaw> {
    let segment: Vec<u8> = bases.iter().flat_map(|base| [&base.to_be_bytes()[..], &batch(5)[8..]].concat()).collect();
    let mut checksums = Checksums::of(Some(SegmentOffsets { range: Offset(7)..Offset(10), may_have_gaps }));
    segment.chunks(5).try_for_each(|piece| checksums.update(piece)).and_then(|()| checksums.finish())
}

#[test]
fn a_segment_with_gaps_must_have_its_offsets_in_order() {
    for bases in [&[7, 8, 9][..], &[7, 9], &[8]] {
        assert_eq!(verify_offsets(bases, true), Ok(()));
    }
    let batch_bytes = batch(5).len() as u64;
    for (bases, number) in [([6, 8, 9], 0), ([7, 72, 9], 1), ([7, 7, 9], 1), ([7, 8, 10], 2)] {
        assert_eq!(verify_offsets(&bases, true), Err(Flaw::Corrupt(number * batch_bytes)), "{bases:?}");
    }
}

#[test]
fn a_segment_must_have_each_of_its_offsets() {
    let verify = |bases: &[i64]| verify_offsets(bases, false);
    assert_eq!(verify(&[7, 8, 9]), Ok(()));
    assert_eq!(verify(&[7, 9]), Err(Flaw::Lacks(Offset(8))));
    assert_eq!(verify(&[7, 8]), Err(Flaw::Lacks(Offset(9))));
    assert_eq!(verify(&[7, 72, 9]), Err(Flaw::Lacks(Offset(8))));
}

#[test]
fn an_upload_keeps_its_pace() {
    let (_root, store) = directory();
    let began = Instant::now();
    store.call(upload("a", &batch(4 * STORE_STEP_BYTES), 20 * STORE_STEP_BYTES as u64)).unwrap();
    assert!(began.elapsed() >= Duration::from_millis(170), "{:?}", began.elapsed());
}

#[test]
fn paced_uploads_delay_no_other_call_and_can_be_cancelled() {
    let root = TempDir::new().unwrap();
    let thread = StoreThread::start(Store::open(&config(&root), Priority::NORMAL).unwrap()).unwrap();
    let cancelled = Cancelled::default();
    let (answer, answers) = mpsc::channel();
    let submit = |call| {
        let answer = answer.clone();
        thread.submit(call, Arc::clone(&cancelled), Box::new(move |result| answer.send(result).unwrap()));
    };
    let next = || answers.recv_timeout(Duration::from_secs(60)).unwrap();
    for number in 0..=STORE_UPLOADS_MAX {
        submit(upload(&format!("slow-{number}"), &batch(2 * STORE_STEP_BYTES), 1));
    }
    for call in [put("a"), get("a", None), delete("a")] {
        submit(call);
        next().unwrap();
    }
    cancelled.store(true, Ordering::Relaxed);
    for _ in 0..=STORE_UPLOADS_MAX {
        assert_eq!(fault(next()), StoreFault::Unavailable);
    }
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
}
