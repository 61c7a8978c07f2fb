//! Reading ahead, past the page cache. On a file system without direct reads, only the bytes are checked.

use std::io::Read;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::thread;
use std::time::SystemTime;

use bytes::Bytes;
use corelane_core::base::FilePosition;
use corelane_core::limits::DIRECT_READ_CHUNK_BYTES;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

use super::files;
use super::network::{pair, pattern};
use super::on_shard_with;
use crate::sys::linux::{File, ShardOptions};
use crate::sys::runtime::RuntimeSys;
use crate::sys::{OpenMode, Sys};

const RANGE_BYTES: usize = 700_001;
const FILE_BYTES: usize = 12 * RANGE_BYTES;
const END: FilePosition = FilePosition(FILE_BYTES as u64);

/// A file that the page cache lacks.
struct ColdFile {
    file: File,
    bytes: Bytes,
    has_direct_reads: bool,
}

impl ColdFile {
    async fn new(sys: &RuntimeSys<()>, path: &Path, seed: u64) -> Self {
        let file = sys.open(path.to_owned(), OpenMode::CreateNew).await.unwrap();
        let bytes = Bytes::from(pattern(FILE_BYTES, seed));
        sys.write_at(&file, FilePosition(0), vec![bytes.clone()]).await.unwrap();
        make_cold(sys, &file).await;
        let status = statx(CWD, path, AtFlags::empty(), StatxFlags::DIOALIGN).unwrap();
        Self { file, bytes, has_direct_reads: status.stx_dio_offset_align > 0 }
    }

    /// Announces the range with that number, and returns its start.
    fn announce(&self, sys: &RuntimeSys<()>, number: usize, final_end: FilePosition) -> FilePosition {
        let start = FilePosition((number * RANGE_BYTES) as u64);
        sys.read_ahead(&self.file, start..start.plus(RANGE_BYTES as u64), final_end);
        start
    }

    async fn read(&self, sys: &RuntimeSys<()>, number: usize, final_end: FilePosition) {
        let read = sys.read_at(&self.file, self.announce(sys, number, final_end), RANGE_BYTES).await.unwrap();
        assert!(read == self.bytes[number * RANGE_BYTES..][..RANGE_BYTES], "range {number}");
    }

    fn cached_pages(&self) -> usize {
        let fd = self.file.as_raw_fd();
        let mut pages = vec![0_u8; FILE_BYTES.div_ceil(rustix::param::page_size())];
        // SAFETY: nothing accesses the mapping, and the kernel writes one byte for each of its pages.
        unsafe {
            let map = libc::mmap(std::ptr::null_mut(), FILE_BYTES, libc::PROT_NONE, libc::MAP_SHARED, fd, 0);
            assert_eq!(libc::mincore(map, FILE_BYTES, pages.as_mut_ptr()), 0);
            libc::munmap(map, FILE_BYTES);
        }
        pages.iter().filter(|page| *page & 1 == 1).count()
    }
}

/// Also makes the last write look old.
async fn make_cold(sys: &RuntimeSys<()>, file: &File) {
    files::make_cold(sys, file).await;
    file.as_ref().set_modified(SystemTime::UNIX_EPOCH).unwrap();
}

fn with_chunks<Task: Future<Output = ()> + 'static>(
    chunks: usize,
    test: impl FnOnce(RuntimeSys<()>, std::path::PathBuf) -> Task + Send + Clone + 'static,
) {
    let directory = tempfile::tempdir_in(".").unwrap();
    let path = directory.path().canonicalize().unwrap().join("log");
    let options = ShardOptions { direct_read_bytes: chunks * DIRECT_READ_CHUNK_BYTES, ..ShardOptions::default() };
    on_shard_with(options, move |sys| test(sys, path));
}

#[test]
fn old_bytes_are_sent_past_the_page_cache_even_from_a_removed_file() {
    with_chunks(8, |sys, path| async move {
        let cold = ColdFile::new(&sys, &path, 3).await;
        sys.remove_file(path).await.unwrap();
        let (connection, mut client) = pair(&sys).await;
        let expected = cold.bytes.clone();
        let reader = thread::spawn(move || {
            let mut received = Vec::new();
            client.read_to_end(&mut received).unwrap();
            assert!(received == expected);
        });
        for number in 0..12 {
            let start = cold.announce(&sys, number, END);
            sys.send_file(&connection, &cold.file, start, RANGE_BYTES as u32).await.unwrap();
            // A busy machine may make the device look slow, but not before the first range.
            assert!(number > 0 || !cold.has_direct_reads || cold.cached_pages() == 0);
        }
        drop(connection);
        reader.join().unwrap();
    });
}

#[test]
fn bytes_behind_the_final_end_may_still_change() {
    with_chunks(64, |sys, path| async move {
        let cold = ColdFile::new(&sys, &path, 3).await;
        let final_end = FilePosition(2 * RANGE_BYTES as u64 + 10_000);
        cold.read(&sys, 0, final_end).await;
        cold.read(&sys, 1, final_end).await;
        // This waits for the last chunk that was read ahead.
        sys.read_at(&cold.file, FilePosition(final_end.0 - 5_000), 5_000).await.unwrap();
        let appended = Bytes::from(pattern(RANGE_BYTES, 9));
        sys.write_at(&cold.file, final_end, vec![appended.clone()]).await.unwrap();
        assert!(sys.read_at(&cold.file, final_end, RANGE_BYTES).await.unwrap() == appended);
    });
}

#[test]
fn a_file_that_is_opened_anew_shows_its_new_bytes() {
    with_chunks(64, |sys, path| async move {
        let old = ColdFile::new(&sys, &path, 3).await;
        old.read(&sys, 0, END).await;
        old.read(&sys, 1, END).await;
        let file = sys.open(path, OpenMode::Write).await.unwrap();
        sys.truncate(&file, 0).await.unwrap();
        let bytes = Bytes::from(pattern(FILE_BYTES, 9));
        sys.write_at(&file, FilePosition(0), vec![bytes.clone()]).await.unwrap();
        make_cold(&sys, &file).await;
        let new = ColdFile { file, bytes, ..old };
        new.read(&sys, 1, END).await;
        new.read(&sys, 2, END).await;
    });
}

#[test]
fn a_failed_direct_read_is_repeated_through_the_page_cache() {
    with_chunks(64, |sys, path| async move {
        let cold = ColdFile::new(&sys, &path, 3).await;
        sys.truncate(&cold.file, 300_001).await.unwrap();
        make_cold(&sys, &cold.file).await;
        let read = sys.read_at(&cold.file, cold.announce(&sys, 0, END), RANGE_BYTES).await.unwrap();
        assert!(read == cold.bytes[..300_001]);
    });
}

#[test]
fn readers_that_stop_hold_no_other_reader() {
    with_chunks(5, |sys, path| async move {
        let mut others = Vec::new();
        for seed in 1..4 {
            others.push(ColdFile::new(&sys, &path.with_extension(seed.to_string()), seed).await);
        }
        let stopped = others.pop().unwrap();
        stopped.announce(&sys, 0, END);
        stopped.announce(&sys, 1, END);
        for number in 0..12 {
            for cold in &others {
                cold.read(&sys, number, END).await;
            }
            sys.drop_unused_read_ahead();
        }
        stopped.read(&sys, 0, END).await;
    });
}

#[test]
fn a_file_that_is_being_written_is_read_through_the_page_cache() {
    with_chunks(64, |sys, path| async move {
        let cold = ColdFile::new(&sys, &path, 3).await;
        sys.write_at(&cold.file, END, vec![Bytes::from_static(b"more")]).await.unwrap();
        cold.read(&sys, 0, END).await;
        assert!(cold.cached_pages() >= RANGE_BYTES / rustix::param::page_size());
    });
}

#[test]
fn a_second_reader_further_back_fills_the_page_cache() {
    with_chunks(4, |sys, path| async move {
        let cold = ColdFile::new(&sys, &path, 3).await;
        cold.announce(&sys, 5, END);
        cold.read(&sys, 0, END).await;
        assert!(cold.cached_pages() >= RANGE_BYTES / rustix::param::page_size());
    });
}
