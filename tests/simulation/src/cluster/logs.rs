//! The logs of all replicas, as they lie on the brokers' disks.
//!
//! At any time, two logs that have a batch of the same leader epoch at the same offset have the same batch there: an
//! epoch has one leader, and replicas copy. In the end, all replicas are equal. Each replica deletes and compacts at
//! its own pace, so only the records that must be left are compared.

use std::collections::BTreeMap;

use bytes::Bytes;
use corelane_core::base::PartitionIndex;
use corelane_core::log::OffsetCheckpoint;
use corelane_core::metadata::MetadataImage;
use corelane_core::record::{Batch, Batches, EndMarker};

use super::nodes::{DIRECTORIES, DIRECTORY};
use crate::disk::file::SECTOR_BYTES;
use crate::machine::Machine;

/// Uncompressed bytes that a batch may open to.
const OPENED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Keys of a compacted topic: more than a producer has records in flight, so that it never repeats a superseded one.
const KEYS: u64 = 32;
/// A value that begins so has a key of its own.
pub(super) const UNIQUE_KEY: &str = "unique";

/// The extensions of the files that a log is read and recovered from.
const FILE_KINDS: [&str; 5] = ["log", "index", "timeindex", "txnindex", "snapshot"];

/// The log of one replica: each batch by its base offset, with its leader epoch.
pub(crate) type ReplicaLog = BTreeMap<i64, (i32, Bytes)>;

/// Topic and index. Unlike those of clients, the name may be made at run time.
pub(super) type Partition<'a> = (&'a str, i32);

/// Whether the records of a topic stay as they were written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cleanup {
    /// They do, until they are deleted.
    Delete,
    /// A record may go once there is a later one with its key.
    Compact,
}

impl Cleanup {
    pub(super) fn of(image: &MetadataImage, topic: &str) -> Self {
        let policy = image.topic_config(topic).and_then(|overrides| overrides.get("cleanup.policy"));
        if policy.is_some_and(|policy| policy.contains("compact")) { Self::Compact } else { Self::Delete }
    }
}

/// Reads the segments of a partition, with their ends from the tail journals; empty if there are none.
pub(super) fn read(machine: &Machine, partition: Partition) -> ReplicaLog {
    read_by(machine, partition, |path| machine.0.disk.borrow().replayed_contents(path.as_ref()))
}

/// The batches on the device, from the start of the log up to the first gap.
pub(super) fn synced_prefix(machine: &Machine, partition: Partition) -> ReplicaLog {
    let names = machine.names(folder_of(machine, partition));
    let mut next = names.iter().find_map(|name| name.strip_suffix(".log")?.parse::<i64>().ok());
    let follows = |(offset, (_, bytes)): &(i64, (i32, Bytes))| {
        next.replace(batch_of(bytes).header().last_offset().0 + 1) == Some(*offset)
    };
    on_device(machine, partition).into_iter().take_while(follows).collect()
}

/// The batches that are synced in their segments, or that a start would replay from a journal.
pub(super) fn on_device(machine: &Machine, partition: Partition) -> ReplicaLog {
    let name = format!("{}-{}", partition.0, partition.1);
    let mut entries = machine.0.disk.borrow().journal_entries(|folder| folder == name);
    entries.sort_by_key(|entry| entry.position);
    read_by(machine, partition, |path| {
        let mut file = Vec::from(machine.synced_file(&path).unwrap_or_default());
        for entry in entries.iter().filter(|entry| entry.segment.as_os_str() == path.as_str()) {
            let end = entry.position + entry.bytes.len();
            file.resize(end.max(file.len()), 0);
            file[entry.position..end].copy_from_slice(&entry.bytes);
        }
        Some(file.into())
    })
}

/// The data directory that has a partition.
pub(super) fn directory_of(machine: &Machine, (topic, index): Partition) -> &'static str {
    let has_it = |directory: &&str| !machine.names(format!("{directory}/{topic}-{index}")).is_empty();
    DIRECTORIES.into_iter().find(has_it).unwrap_or(DIRECTORY)
}

pub(super) fn folder_of(machine: &Machine, partition: Partition) -> String {
    format!("{}/{}-{}", directory_of(machine, partition), partition.0, partition.1)
}

/// Finds a batch on the device that the replica has replaced. A loss of power could bring it back.
pub(super) fn stale_on_device(machine: &Machine, partition: Partition, log: &ReplicaLog) -> Option<String> {
    on_device(machine, partition).iter().find_map(|(offset, (old, _))| {
        let (new, _) = log.get(offset).filter(|(new, _)| new != old)?;
        Some(format!("offset {offset} has epoch {new}, and on the device still epoch {old}"))
    })
}

/// Finds a batch below the recovery point that the device lacks. Recovery after a loss of power would not check it.
/// A copy in a journal does not count.
pub(super) fn recovery_point_ahead(machine: &Machine, partition: Partition, log: &ReplicaLog) -> Option<String> {
    let point = recovery_point(machine, partition)?;
    let synced = read_by(machine, partition, |path| machine.synced_file(path));
    let (offset, _) = log.range(..point).find(|(offset, batch)| synced.get(offset) != Some(batch))?;
    Some(format!("the recovery point is {point}, and the device lacks the batch at offset {offset}"))
}

/// Finds a file that the next start would trust after a loss of power, and that the device has only in part. A clean
/// stop vouches for all files, and a recovery point for those of the segments that end below it.
pub(super) fn unsynced_behind_mark(machine: &Machine, partition: Partition, has_stopped: bool) -> Option<String> {
    let folder = folder_of(machine, partition);
    let names = machine.names(&folder);
    let (mark, below) = if has_stopped {
        ("a clean stop", i64::MAX)
    } else {
        let point = recovery_point(machine, partition)?;
        let bases = names.iter().filter_map(|name| name.strip_suffix(".log")?.parse().ok());
        ("the recovery point", bases.filter(|base| *base < point).max()?)
    };
    names.iter().find_map(|name| {
        let (base, kind) = name.split_once('.')?;
        let is_trusted = base.parse::<i64>().ok()? < below && FILE_KINDS.contains(&kind);
        let path = format!("{folder}/{name}");
        (is_trusted && machine.file(&path)? != machine.synced_file(&path).unwrap_or_default())
            .then(|| format!("{mark} has passed {name}, which is not synced"))
    })
}

/// The recovery point on the device.
fn recovery_point(machine: &Machine, partition: Partition) -> Option<i64> {
    let checkpoint = |name: &str| {
        let text = machine.synced_file(format!("{}/{name}-offset-checkpoint", directory_of(machine, partition)))?;
        let file = OffsetCheckpoint::parse(std::str::from_utf8(&text).ok()?).ok()?;
        file.offsets.get(&(partition.0.to_owned(), PartitionIndex(partition.1))).map(|offset| offset.0)
    };
    // The point follows the log's start over deleted records, and recovery then trusts nothing.
    checkpoint("recovery-point").filter(|point| Some(*point) > checkpoint("log-start"))
}

fn read_by(machine: &Machine, partition: Partition, file: impl Fn(String) -> Option<Bytes>) -> ReplicaLog {
    let directory = folder_of(machine, partition);
    let mut log = ReplicaLog::new();
    for name in machine.names(&directory).into_iter().filter(|name| name.ends_with(".log")) {
        log.extend(parse(before_torn_offset(file(format!("{directory}/{name}")).unwrap_or_default())));
    }
    log
}

/// A loss of power may zero the end of a sector, and keep the next one. No checksum covers a base offset there, so
/// that batch seems to go back. It stays on the disk until its node starts, and cuts the segment as this does.
fn before_torn_offset(mut segment: Bytes) -> Bytes {
    const OFFSET_AND_LENGTH_BYTES: usize = 12;
    let (mut position, mut previous) = (0, None);
    for batch in Batches::new(segment.clone()).map_while(Result::ok) {
        let may_be_torn = SECTOR_BYTES - position % SECTOR_BYTES < OFFSET_AND_LENGTH_BYTES;
        let offset = Some(batch.header().base_offset());
        if may_be_torn && offset <= previous {
            return segment.split_to(position);
        }
        position += batch.bytes().len();
        previous = offset;
    }
    segment
}

/// Parses a segment or a fetch response. Empty blocks or a partial batch may follow the last batch.
pub(crate) fn parse(bytes: Bytes) -> ReplicaLog {
    let batches = Batches::new(bytes).map_while(Result::ok).take_while(|batch| batch.is_crc_valid());
    let entry =
        |batch: Batch| (batch.header().base_offset().0, (batch.header().leader_epoch().0, batch.bytes().clone()));
    batches.map(entry).collect()
}

/// Describes a contradiction between two logs.
pub(super) fn contradiction(one: &ReplicaLog, other: &ReplicaLog, cleanup: Cleanup) -> Option<String> {
    one.iter().find_map(|(offset, (epoch, bytes))| {
        let (_, other_bytes) = other.get(offset).filter(|(other_epoch, _)| other_epoch == epoch)?;
        let have_other_values = || {
            let others: BTreeMap<i64, Bytes> = records_of(other_bytes).into_iter().collect();
            records_of(bytes).iter().any(|(at, value)| others.get(at).is_some_and(|other| other != value))
        };
        (bytes != other_bytes && (cleanup == Cleanup::Delete || have_other_values()))
            .then(|| format!("two batches of leader epoch {epoch} at offset {offset}"))
    })
}

/// Describes a difference between two logs, from an offset on.
pub(super) fn difference(one: &ReplicaLog, other: &ReplicaLog, from: i64, cleanup: Cleanup) -> Option<String> {
    if cleanup == Cleanup::Compact {
        let (one, other) = (last_of_each_key(one, from), last_of_each_key(other, from));
        let key = one.keys().chain(other.keys()).find(|key| one.get(*key) != other.get(*key))?;
        let offset = |last: &BTreeMap<_, (i64, Bytes)>| last.get(key).map(|(offset, _)| *offset);
        return Some(format!(
            "the last record of key {key:?} is at {:?} in one, at {:?} in the other",
            offset(&one),
            offset(&other)
        ));
    }
    let reaches = |(_, (_, bytes)): &(&i64, &(i32, Bytes))| batch_of(bytes).header().last_offset().0 >= from;
    let (offset, _) =
        one.iter().chain(other).filter(reaches).find(|(offset, _)| one.get(offset) != other.get(offset))?;
    let epoch = |log: &ReplicaLog| log.get(offset).map_or("nothing".to_owned(), |(epoch, _)| format!("epoch {epoch}"));
    Some(format!("at offset {offset} one has {}, the other {}", epoch(one), epoch(other)))
}

/// The key of a record in a compacted topic. It is derived from the value, so that checks can compute it too.
pub(super) fn key_of(value: &[u8]) -> u64 {
    let digits = value.iter().skip_while(|byte| **byte != b'#').skip(1).take_while(|byte| byte.is_ascii_digit());
    let number = digits.fold(0, |number, digit| number * 10 + u64::from(digit - b'0'));
    if value.starts_with(UNIQUE_KEY.as_bytes()) { KEYS + number } else { number % KEYS }
}

/// The state that a reader of committed records builds. It counts the records of open transactions too.
fn last_of_each_key(log: &ReplicaLog, from: i64) -> BTreeMap<Bytes, (i64, Bytes)> {
    let outcomes = transactions(log);
    let is_aborted = |value: &Bytes| outcomes.get(value) == Some(&Some(false));
    let mut last = BTreeMap::new();
    for (offset, key, value) in log.values().flat_map(|(_, bytes)| keyed_records_of(bytes)) {
        match value {
            Some(value) if offset < from || is_aborted(&value) => None,
            Some(value) => last.insert(key, (offset, value)),
            None => last.remove(&key),
        };
    }
    last
}

/// Offset and value of each record that is not a control record.
pub(crate) fn records(log: &ReplicaLog) -> impl Iterator<Item = (i64, Bytes)> {
    log.values().flat_map(|(_, bytes)| records_of(bytes))
}

pub(super) fn records_of(bytes: &Bytes) -> Vec<(i64, Bytes)> {
    keyed_records_of(bytes).into_iter().filter_map(|(offset, _, value)| Some((offset, value?))).collect()
}

/// Offset, key and value of each record of a batch, with the tombstones.
pub(super) fn keyed_records_of(bytes: &Bytes) -> Vec<(i64, Bytes, Option<Bytes>)> {
    let batch = batch_of(bytes);
    let header = batch.header();
    let Some(opened) = batch.open(OPENED_BYTES_MAX).ok().filter(|_| !header.attributes().is_control()) else {
        return Vec::new();
    };
    let records = batch.records(&opened).map_while(Result::ok);
    let base = header.base_offset().0;
    let copy = |field: Option<&[u8]>| field.map(Bytes::copy_from_slice);
    records.map(|it| (base + i64::from(it.offset_delta), copy(it.key).unwrap_or_default(), copy(it.value))).collect()
}

pub(super) fn batch_of(bytes: &Bytes) -> Batch {
    Batch::split_from(&mut bytes.clone()).expect("was read as a batch")
}

pub(super) fn has_gap(log: &ReplicaLog) -> bool {
    let ends = log.values().map(|(_, bytes)| batch_of(bytes).header().last_offset().0 + 1);
    ends.zip(log.keys().skip(1)).any(|(end, next)| end < *next)
}

/// The offset behind the last batch.
pub(super) fn end(log: &ReplicaLog) -> i64 {
    log.values().next_back().map_or(0, |(_, bytes)| batch_of(bytes).header().last_offset().0 + 1)
}

/// The value of each record, from offset 0 on; `None` for a control record, and where a record is missing.
pub(super) fn values(log: &ReplicaLog) -> Vec<Option<Bytes>> {
    let mut found: BTreeMap<i64, Bytes> = records(log).collect();
    (0..end(log)).map(|offset| found.remove(&offset)).collect()
}

/// Finds a batch that follows the marker of its own transaction. A transaction that continues an epoch has later
/// sequences.
pub(super) fn batch_behind_its_marker(log: &ReplicaLog) -> Option<String> {
    let mut markers = BTreeMap::new();
    for (offset, (_, bytes)) in log {
        let batch = batch_of(bytes);
        let header = batch.header();
        let transaction = (header.producer_id(), header.producer_epoch());
        if header.attributes().is_control() {
            markers.insert(transaction, offset);
        } else if let Some(marker) = markers.get(&transaction).filter(|_| header.base_sequence().0 == 0) {
            return Some(format!("the batch at offset {offset} is behind the marker of its transaction at {marker}"));
        }
    }
    None
}

/// The value of each transactional record, and whether the next marker of its producer commits it; `None` without a
/// marker.
pub(super) fn transactions(log: &ReplicaLog) -> BTreeMap<Bytes, Option<bool>> {
    let (mut next_markers, mut found) = (BTreeMap::new(), BTreeMap::new());
    for (_, bytes) in log.values().rev() {
        let batch = batch_of(bytes);
        let (attributes, producer) = (batch.header().attributes(), batch.header().producer_id());
        if attributes.is_control() {
            next_markers.extend(EndMarker::parse(&batch.payload()).map(|marker| (producer, marker.committed)));
        } else if attributes.is_transactional() {
            found.extend(records_of(bytes).into_iter().map(|(_, value)| (value, next_markers.get(&producer).copied())));
        }
    }
    found
}

/// The batches before the first transaction that has no marker.
pub(super) fn stable(log: ReplicaLog) -> ReplicaLog {
    let outcomes = transactions(&log);
    let is_open = |bytes: &Bytes| records_of(bytes).iter().any(|(_, value)| outcomes.get(value) == Some(&None));
    log.into_iter().take_while(|(_, (_, bytes))| !is_open(bytes)).collect()
}

/// A log without its markers, and without the batches that they abort.
pub(super) fn committed(log: &ReplicaLog) -> ReplicaLog {
    let outcomes = transactions(log);
    let is_aborted =
        |bytes: &Bytes| records_of(bytes).iter().any(|(_, value)| outcomes.get(value) == Some(&Some(false)));
    let mut kept = log.clone();
    kept.retain(|_, (_, bytes)| !batch_of(bytes).header().attributes().is_control() && !is_aborted(bytes));
    kept
}

#[cfg(test)]
mod tests {
    use corelane_core::base::{Offset, Timestamp};
    use corelane_core::record::{BatchBuilder, BatchOptions};

    use super::*;
    use crate::machine::Simulation;

    /// One record at each offset. The flag says whether it is transactional.
    fn log_of(records: &[(i64, bool)]) -> ReplicaLog {
        let batch = |&(offset, transactional): &(i64, bool)| {
            let options = BatchOptions { base_offset: Offset(offset), transactional, ..BatchOptions::default() };
            let mut builder = BatchBuilder::new(options);
            builder.append(Timestamp(0), None, Some(&offset.to_be_bytes()), &[]);
            (offset, (0, builder.build().unwrap().bytes().clone()))
        };
        records.iter().map(batch).collect()
    }

    #[test]
    fn only_a_missing_offset_between_batches_is_a_gap() {
        assert!(!has_gap(&log_of(&[(5, false), (6, false)])));
        assert!(has_gap(&log_of(&[(5, false), (7, false)])));
    }

    #[test]
    fn a_compacted_log_may_begin_later_only_if_each_key_keeps_its_last_record() {
        let batch = |offset: i64, key: &[u8]| {
            let mut builder =
                BatchBuilder::new(BatchOptions { base_offset: Offset(offset), ..BatchOptions::default() });
            builder.append(Timestamp(0), Some(key), Some(&offset.to_be_bytes()), &[]);
            (offset, (0, builder.build().unwrap().bytes().clone()))
        };
        let log = ReplicaLog::from([batch(0, b"a"), batch(1, b"b"), batch(2, b"a")]);
        let differs_from = |start| difference(&log.clone().split_off(&start), &log, 0, Cleanup::Compact).is_some();
        assert_eq!([1, 2].map(differs_from), [false, true]);
    }

    #[test]
    fn the_batches_before_an_open_transaction_are_stable() {
        assert_eq!(end(&stable(log_of(&[(0, false), (1, false), (2, true), (3, false)]))), 2);
        assert_eq!(end(&stable(log_of(&[(0, false), (1, false)]))), 2);
    }

    #[test]
    fn only_an_offset_that_goes_back_at_the_end_of_a_sector_counts_as_torn() {
        let batch = |offset: i64, bytes: usize| {
            let mut batch = vec![0; bytes];
            batch[..8].copy_from_slice(&offset.to_be_bytes());
            batch[8..12].copy_from_slice(&u32::try_from(bytes - 12).unwrap().to_be_bytes());
            // The magic byte.
            batch[16] = 2;
            batch
        };
        for (position, offset, kept_bytes) in
            [(504, 0, 504), (501, 0, 501), (500, 0, 600), (512, 0, 612), (504, 1, 604)]
        {
            let segment = [batch(0, position), batch(offset, 100)].concat();
            assert_eq!(before_torn_offset(segment.into()).len(), kept_bytes, "offset {offset} at {position}");
        }
    }

    #[test]
    fn a_recovery_point_may_pass_unsynced_batches_only_up_to_the_start_of_the_log() {
        let simulation = Simulation::new(0);
        let machine = simulation.machine("broker");
        machine.make_directory("/data");
        machine.make_directory(DIRECTORY);
        let put = |name: &str, offset: i64| {
            let text = format!("0\n1\norders 0 {offset}\n");
            machine.put(format!("{DIRECTORY}/{name}-offset-checkpoint"), Some(text.into()));
        };
        let unsynced = ReplicaLog::from([(0, (0, Bytes::new()))]);
        put("log-start", 5);
        for (point, is_ahead) in [(5, false), (6, true)] {
            put("recovery-point", point);
            assert_eq!(recovery_point_ahead(&machine, ("orders", 0), &unsynced).is_some(), is_ahead);
        }
    }
}
