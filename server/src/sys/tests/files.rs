//! Files, locks and the stall guard.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use corelane_core::base::FilePosition;
use corelane_core::log::blocks::{BlockTail, zeros};

use super::{PATIENCE_MS, RuntimeSys, on_shard};
use crate::sys::linux::file::File;
use crate::sys::{OpenMode, Sys};

/// The environment variable that activates [`lock_holder_process`] and names the file to lock.
const LOCK_PATH: &str = "CORELANE_TEST_LOCK_PATH";

fn bytes(len: usize) -> Bytes {
    (0..len).map(|i| (i / 251 + i) as u8).collect::<Vec<_>>().into()
}

/// Evicts a file's pages from the page cache.
pub(in crate::sys) async fn make_cold(sys: &RuntimeSys<()>, file: &File) {
    sys.sync_data(file).await.unwrap();
    // SAFETY: a plain call on an open descriptor.
    assert_eq!(unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) }, 0);
}

#[test]
fn what_is_written_is_read_hot_and_cold() {
    let directory = tempfile::tempdir_in(".").unwrap();
    let path = directory.path().canonicalize().unwrap().join("log");
    on_shard(move |sys| async move {
        let file = sys.open(path, OpenMode::CreateNew).await.unwrap();
        let all = bytes(3_000_000);
        let slices = vec![all.slice(..10), Bytes::new(), all.slice(10..1_000_000), all.slice(1_000_000..)];
        sys.write_at(&file, FilePosition(5), slices).await.unwrap();
        assert_eq!(sys.len(&file).unwrap(), 3_000_005);
        for _ in 0..2 {
            assert_eq!(sys.read_at(&file, FilePosition(5), 3_000_000).await.unwrap(), all);
            assert_eq!(
                sys.read_at(&file, FilePosition(1_000_005), 100).await.unwrap(),
                all.slice(1_000_000..1_000_100)
            );
            assert_eq!(sys.read_at(&file, FilePosition(3_000_000), 100).await.unwrap(), all.slice(2_999_995..));
            assert_eq!(sys.read_at(&file, FilePosition(4_000_000), 100).await.unwrap().len(), 0);
            assert_eq!(sys.read_at(&file, FilePosition(3_000_000), usize::MAX >> 1).await.unwrap().len(), 5);
            make_cold(&sys, &file).await;
        }
        // A hole reads as zeroes.
        assert_eq!(sys.read_at(&file, FilePosition(0), 6).await.unwrap(), [0, 0, 0, 0, 0, all[0]][..]);
        // Many small slices in one write.
        let many = (0..1_000).map(|i| all.slice(i * 3..i * 3 + 3)).collect();
        sys.write_at(&file, FilePosition(0), many).await.unwrap();
        assert_eq!(sys.read_at(&file, FilePosition(0), 3_000).await.unwrap(), all.slice(..3_000));
    });
}

#[test]
fn a_write_that_nobody_waits_for_is_whole() {
    let directory = tempfile::tempdir_in(".").unwrap();
    let path = directory.path().canonicalize().unwrap().join("log");
    on_shard(move |sys| async move {
        let file = sys.open(path, OpenMode::CreateNew).await.unwrap();
        let all = bytes(8_000_000);
        let mut left = Box::pin(sys.write_at(&file, FilePosition(5), vec![all.clone()]));
        let polled = std::future::poll_fn(|context| std::task::Poll::Ready(left.as_mut().poll(context))).await;
        assert!(polled.is_pending(), "a large write lets other tasks run");
        drop(left);
        let end = sys.now().plus_ms(PATIENCE_MS);
        while sys.len(&file).unwrap() < 8_000_005 {
            assert!(sys.now() < end, "{} bytes were written", sys.len(&file).unwrap());
            sys.sleep_until(sys.now().plus_ms(1)).await;
        }
        assert_eq!(sys.read_at(&file, FilePosition(5), 8_000_000).await.unwrap(), all);
    });
}

#[test]
fn files_and_directories_are_made_listed_renamed_and_removed() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().canonicalize().unwrap();
    on_shard(move |sys| async move {
        let missing = sys.open(root.join("missing"), OpenMode::Read).await;
        assert_eq!(missing.err().map(|error| error.kind()), Some(ErrorKind::NotFound));
        assert!(sys.open(root.join("missing"), OpenMode::Write).await.is_err());
        let file = sys.open(root.join("b"), OpenMode::Create).await.unwrap();
        assert_eq!(
            sys.open(root.join("b"), OpenMode::CreateNew).await.err().map(|e| e.kind()),
            Some(ErrorKind::AlreadyExists)
        );
        sys.write_at(&file, FilePosition(0), vec![bytes(10)]).await.unwrap();
        sys.reserve(&file, FilePosition(0), 1 << 20).await.unwrap();
        assert_eq!(sys.len(&file).unwrap(), 10, "reserving does not lengthen");
        sys.writeback(&file, FilePosition(0), 10).await.unwrap();
        sys.sync_data(&file).await.unwrap();
        sys.truncate(&file, 7).await.unwrap();
        sys.create_directory(root.join("a")).await.unwrap();
        sys.create_directory(root.join("a")).await.unwrap();
        assert!(sys.create_directory(root.join("b")).await.is_err(), "a file is there");
        assert!(sys.create_directory(root.join("x/y")).await.is_err(), "no parent");
        let listed = sys.list(root.clone()).await.unwrap();
        let listed: Vec<_> = listed.iter().map(|entry| (entry.name.as_str(), entry.is_directory, entry.len)).collect();
        assert_eq!(listed, [("a", true, 0), ("b", false, 7)]);
        sys.rename(root.join("b"), root.join("a/c")).await.unwrap();
        sys.sync_directory(root.join("a")).await.unwrap();
        assert!(sys.remove_directory(root.join("a")).await.is_err(), "not empty");
        sys.remove_file(root.join("a/c")).await.unwrap();
        sys.remove_directory(root.join("a")).await.unwrap();
        assert!(sys.list(root.clone()).await.unwrap().is_empty());
        assert_eq!(
            sys.read_at(&file, FilePosition(0), 10).await.unwrap(),
            bytes(10).slice(..7),
            "open files outlive their name"
        );
        sys.replace_file(&root.join("small"), Bytes::from_static(b"new")).await.unwrap();
        assert_eq!(sys.read_file(root.join("small")).await.unwrap().unwrap(), "new");
        assert_eq!(sys.read_file(root.join("none")).await.unwrap(), None);
    });
}

#[test]
fn blocks_are_written_past_the_page_cache() {
    let directory = tempfile::tempdir_in(".").unwrap();
    let path = directory.path().canonicalize().unwrap().join("log");
    on_shard(move |sys| async move {
        let file = sys.open(path.clone(), OpenMode::CreateNew).await.unwrap();
        let direct = sys.open(path, OpenMode::Blocks).await.expect("the file system of this folder can do that");
        sys.write_blocks(&direct, FilePosition(0), zeros(1 << 20)).await.unwrap();
        assert_eq!(sys.len(&file).unwrap(), 1 << 20);
        let all = bytes(300_000);
        let mut tail = BlockTail::new(FilePosition(0), &[]).unwrap();
        let mut end = 0;
        for bytes in [1, 10_000, 4_096, 100, 200_000].into_iter().cycle().take_while(|bytes| {
            end += bytes;
            end <= all.len()
        }) {
            let from = tail.end().0 as usize;
            let (position, blocks) = tail.append(&[all.slice(from..from + bytes)]);
            sys.write_blocks(&direct, position, blocks).await.unwrap();
            // Reads go through the page cache, which must not show stale data.
            let read = sys.read_at(&file, FilePosition(0), 1 << 20).await.unwrap();
            let end = tail.end().0 as usize;
            assert_eq!(read[..end], all[..end]);
            assert!(read[end..].iter().all(|byte| *byte == 0));
        }
    });
}

#[test]
fn a_stalling_device_hands_writes_to_a_helper_until_it_is_calm() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log");
    on_shard(move |sys| async move {
        let file = sys.open(path, OpenMode::CreateNew).await.unwrap();
        let guard = &sys.resources().stall_guard;
        let mut position = 0;
        let mut write = async || {
            sys.write_at(&file, FilePosition(position), vec![bytes(100)]).await.unwrap();
            position += 100;
        };
        guard.slowness.set(Duration::from_millis(6));
        write().await;
        assert_eq!(guard.handed_over.get(), 0, "the first slow write is the one that tells");
        write().await;
        write().await;
        assert_eq!(guard.handed_over.get(), 2);
        guard.slowness.set(Duration::ZERO);
        // A busy machine may be slow for a while, and then writes have to be quick again for as long.
        let (mut writes, end) = (3, sys.now().plus_ms(PATIENCE_MS));
        let mut handed_over = 0;
        while guard.handed_over.get() > handed_over {
            assert!(sys.now() < end, "the device is calm, and writes still go to the helper");
            handed_over = guard.handed_over.get();
            write().await;
            writes += 1;
        }
        assert!(handed_over >= 10, "the shard wrote by itself again after {handed_over} writes");
        let all = sys.read_at(&file, FilePosition(0), 1 << 20).await.unwrap();
        assert_eq!(all.len(), writes * 100);
        assert!(all.chunks(100).all(|chunk| chunk == bytes(100)));
    });
}

#[test]
fn a_stalled_large_write_hands_over_only_large_ones() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log");
    on_shard(move |sys| async move {
        let file = sys.open(path.clone(), OpenMode::CreateNew).await.unwrap();
        let all = bytes(1_000_000);
        let guard = &sys.resources().stall_guard;
        guard.slowness.set(Duration::from_secs(1));
        sys.write_at(&file, FilePosition(0), vec![all.slice(..999_000)]).await.unwrap();
        assert_eq!(guard.handed_over.get(), 1);
        sys.write_at(&file, FilePosition(999_000), vec![all.slice(999_000..)]).await.unwrap();
        assert_eq!(guard.handed_over.get(), 1);
        assert!(std::fs::read(path).unwrap() == all);
    });
}

#[test]
fn a_lock_keeps_other_processes_out_and_respects_javas() {
    // The test starts itself as the other process.
    if let Ok(path) = std::env::var(LOCK_PATH) {
        hold_lock(&path);
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(".lock");
    on_shard(move |sys| async move {
        let held = sys.lock(path.clone()).await.unwrap();
        assert_eq!(lock_from_another_process(&path, false), "refused");
        // Closing another descriptor of the file does not lose it, as it would with a record lock.
        drop(sys.open(path.clone(), OpenMode::Read).await.unwrap());
        let end = sys.now().plus_ms(PATIENCE_MS);
        while descriptors_of(&path) > 1 {
            assert!(sys.now() < end, "a helper closes the file");
            sys.spawn_blocking(|| ()).await;
        }
        assert_eq!(sys.lock(path.clone()).await.err().map(|error| error.kind()), Some(ErrorKind::WouldBlock));
        assert_eq!(lock_from_another_process(&path, false), "refused");
        drop(held);
        let end = sys.now().plus_ms(PATIENCE_MS);
        while lock_from_another_process(&path, false) != "held" {
            assert!(sys.now() < end, "the lock ends with its last clone");
        }

        let mut other = spawn_lock_holder(&path, true);
        let mut lines = BufReader::new(other.stdout.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().contains("lock: held")));
        assert_eq!(sys.lock(path.clone()).await.err().map(|error| error.kind()), Some(ErrorKind::WouldBlock));
        drop(other.stdin.take());
        assert!(other.wait().unwrap().success());
        sys.lock(path).await.unwrap();
    });
}

fn descriptors_of(path: &Path) -> usize {
    let path = path.canonicalize().unwrap();
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
    descriptors.filter(|each| each.path().read_link().is_ok_and(|target| target == path)).count()
}

fn lock_from_another_process(path: &Path, keep: bool) -> String {
    let output = spawn_lock_holder(path, keep).wait_with_output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let answer = text.lines().find_map(|line| line.split("lock: ").nth(1));
    answer.unwrap_or_else(|| panic!("no answer in {text}")).to_owned()
}

fn spawn_lock_holder(path: &Path, keep: bool) -> std::process::Child {
    let (_, module) = module_path!().split_once("::").unwrap();
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", &format!("{module}::a_lock_keeps_other_processes_out_and_respects_javas"), "--nocapture"])
        .env(LOCK_PATH, path)
        .stdin(if keep { Stdio::piped() } else { Stdio::null() })
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

/// The other process: locks as Java's `FileChannel.tryLock` does and holds it until its input ends.
fn hold_lock(path: &str) {
    let file = std::fs::OpenOptions::new().read(true).write(true).open(path).unwrap();
    let whole =
        libc::flock { l_type: libc::F_WRLCK as _, l_whence: libc::SEEK_SET as _, l_start: 0, l_len: 0, l_pid: 0 };
    // SAFETY: the lock description lives through the call.
    let answer = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETLK, &raw const whole) };
    let answer = if answer == 0 { "held" } else { "refused" };
    let mut out = std::io::stdout();
    writeln!(out, "lock: {answer}").unwrap();
    out.flush().unwrap();
    let _ = std::io::stdin().read_line(&mut String::new());
}

#[test]
fn only_a_small_write_to_a_calm_device_is_done_at_once() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().canonicalize().unwrap().join("log");
    on_shard(move |sys| async move {
        let file = sys.open(path.clone(), OpenMode::CreateNew).await.unwrap();
        let (all, guard) = (bytes(100_000), &sys.resources().stall_guard);
        let write = |file: &File, start: usize, end: usize| {
            // On a busy machine, the previous write may have looked like a stall.
            while guard.is_stalled(false) {
                guard.record(false, Duration::ZERO);
            }
            sys.try_write_at(file, FilePosition(start as u64), all[start..end].chunks(61))
        };
        assert!(write(&file, 10, 5_000).unwrap());
        assert!(write(&file, 0, 10).unwrap());
        assert!(!write(&file, 5_000, all.len()).unwrap());
        assert!(write(&sys.open(path.clone(), OpenMode::Read).await.unwrap(), 0, 10).is_err());

        guard.slowness.set(Duration::from_secs(1));
        assert!(write(&file, 5_000, 6_000).unwrap());
        assert!(!sys.try_write_at(&file, FilePosition(6_000), all[..10].chunks(10)).unwrap());
        assert_eq!(std::fs::read(path).unwrap(), all[..6_000]);
    });
}
