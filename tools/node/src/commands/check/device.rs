//! Measures the disk of a data directory. The temporary file is unnamed, so it vanishes however the process ends.

use std::fs::File;
use std::io::{self, IoSliceMut, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use corelane_core::compact::CompactSort;
use corelane_server::sys::linux::has_cachestat;
use rustix::io::{Errno, ReadWriteFlags, preadv2};

use super::finding::{Finding, SyncTimes};
use super::mounts::Mount;

/// The number of small writes to measure, each followed by a sync.
const SYNCS_MAX: usize = 100;
/// No further write starts after this time.
const DURATION_MAX: Duration = Duration::from_secs(5);
const WRITE_BYTES: usize = 4096;

/// A device with at least this median is slow. Solid-state disks take less, and spinning disks about this long.
const MEDIAN_US_MIN: u64 = 10_000;
/// A single write that takes this long suggests that another program is using the device.
const WORST_US_MIN: u64 = 100_000;

/// Measured properties of a data directory's file system.
#[derive(Clone, Copy, Debug)]
pub(super) struct Measured {
    pub(super) syncs: SyncTimes,
    /// Whether the file system supports `RWF_NOWAIT`: a read returns at once if the page cache lacks the data.
    can_read_without_waiting: bool,
    has_cachestat: bool,
}

/// Appends small blocks to a temporary file, like a log, and syncs after each.
pub(super) fn measure(directory: &Path) -> io::Result<Measured> {
    let mut file = tempfile::tempfile_in(directory)?;
    let begun = Instant::now();
    let mut times_us = Vec::with_capacity(SYNCS_MAX);
    while times_us.len() < SYNCS_MAX && (times_us.is_empty() || begun.elapsed() < DURATION_MAX) {
        let started = Instant::now();
        file.write_all(&[0x5a; WRITE_BYTES])?;
        file.sync_data()?;
        times_us.push(u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX));
    }
    times_us.compact_sort();
    let time_us = |index: usize| times_us.get(index).copied().unwrap_or_default();
    let syncs = times_us.len();
    Ok(Measured {
        syncs: SyncTimes { syncs, median_us: time_us(syncs / 2), worst_us: time_us(syncs - 1) },
        can_read_without_waiting: can_read_without_waiting(&file)?,
        has_cachestat: has_cachestat(&file),
    })
}

fn can_read_without_waiting(file: &File) -> io::Result<bool> {
    let mut bytes = [0; WRITE_BYTES];
    loop {
        match preadv2(file, &mut [IoSliceMut::new(&mut bytes)], 0, ReadWriteFlags::NOWAIT) {
            Ok(_) | Err(Errno::AGAIN) => return Ok(true),
            Err(Errno::OPNOTSUPP) => return Ok(false),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Whether the device takes long to make a write durable.
pub(super) fn syncs(times: SyncTimes) -> Finding {
    let ms = |us: u64| format!("{}.{:02} ms", us / 1000, us % 1000 / 10);
    let SyncTimes { syncs, median_us, worst_us } = times;
    let found = format!("median {}, worst {} ({syncs} writes of 4 KiB)", ms(median_us), ms(worst_us));
    let why = "With flush.messages=1, a record is acknowledged after such a write. Other topics do not wait for it.";
    let finding = if median_us >= MEDIAN_US_MIN {
        Finding::costs(found, why, "set `log.dirs` to a directory on a faster disk")
    } else if worst_us >= WORST_US_MIN {
        let fix = "`pidstat -d 1` shows what else writes to the disk; set `log.dirs` to a disk that nothing else uses";
        Finding::costs(found, why, fix)
    } else {
        Finding::fine(found)
    };
    Finding { measured: Some(times), ..finding }
}

/// Checks whether a shard can read from the page cache with one system call.
pub(super) fn reads(measured: Measured, mount: Option<&Mount>) -> Finding {
    if measured.can_read_without_waiting {
        let cost =
            if measured.has_cachestat { "" } else { "; without cachestat (Linux 6.5), large ones take more CPU" };
        return Finding::fine(format!("from the page cache without a helper thread{cost}"));
    }
    let fix = match mount.map(|mount| mount.kind.as_str()) {
        Some("overlay") => {
            "keep the data outside the container's image: `docker run --volume corelane:/the/data/directory`"
        }
        _ => "set `log.dirs` to a directory on ext4 or xfs",
    };
    Finding::costs(
        "after a look into the page cache",
        "The file system cannot say whether a read would wait for a device, so each read takes further system calls. \
         Data that Linux does not show as cached is read by a helper thread.",
        fix,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::check::finding::Verdict;

    #[test]
    fn measuring_leaves_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let measured = measure(directory.path()).unwrap();
        assert!((1..=SYNCS_MAX).contains(&measured.syncs.syncs));
        assert!(measured.syncs.median_us <= measured.syncs.worst_us);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        // The file has no name while it is written to either.
        let _file = tempfile::tempfile_in(directory.path()).unwrap();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        assert!(measure(&directory.path().join("nowhere")).is_err());
    }

    #[test]
    fn a_device_is_slow_by_its_median_or_by_its_worst() {
        let judged = |median_us, worst_us| syncs(SyncTimes { syncs: 100, median_us, worst_us });
        assert_eq!(judged(9_999, 99_999).verdict, Verdict::Fine);
        assert_eq!(judged(450, 99_990).found, "median 0.45 ms, worst 99.99 ms (100 writes of 4 KiB)");
        let slow = judged(10_000, 200_000);
        assert!(slow.verdict == Verdict::Costs && slow.fix.unwrap().contains("faster disk"));
        let disturbed = judged(500, 100_000);
        assert!(disturbed.verdict == Verdict::Costs && disturbed.fix.unwrap().contains("pidstat"));
    }
}
