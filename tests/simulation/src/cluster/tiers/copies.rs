//! Reads the remote part of a replica's log from the bucket.
//!
//! A leader epoch and an offset name one batch for ever. So the replica's file of leader epochs says which batches of
//! the bucket are its own.

use bytes::Bytes;
use corelane_core::base::Uuid;

use crate::bucket::Bucket;
use crate::cluster::logs::{self, Partition, ReplicaLog};
use crate::machine::Machine;

/// Length of an id in a key.
const ID_CHARACTERS: usize = 22;

/// The key of an object, taken apart.
pub(super) struct Key<'a> {
    pub(super) partition: Partition<'a>,
    pub(super) segment: Uuid,
    /// The part that the three objects of a segment share.
    pub(super) stem: &'a str,
    pub(super) extension: &'a str,
}

impl<'a> Key<'a> {
    /// `None` for the marker.
    pub(super) fn parse(key: &'a str) -> Option<Self> {
        let (stem, extension) = key.rsplit_once('.')?;
        let (topic, rest) = stem.split_once('/')?;
        let (index, name) = rest.split_once('/')?;
        let topic = topic.get(..topic.len().checked_sub(ID_CHARACTERS + 1)?)?;
        let segment = Uuid::parse(name.split_once('-')?.1)?;
        Some(Self { partition: (topic, index.parse().ok()?), segment, stem, extension })
    }
}

/// The key and the contents of each `.log` object of a partition.
pub(super) fn segments(bucket: &Bucket, partition: Partition) -> Vec<(String, Bytes)> {
    let mut objects = bucket.objects(&format!("{}-", partition.0));
    objects.retain(|(key, _)| Key::parse(key).is_some_and(|key| key.partition == partition && key.extension == "log"));
    objects
}

/// The offset behind a batch.
pub(super) fn end_of(batch: &Bytes) -> i64 {
    logs::batch_of(batch).header().last_offset().0 + 1
}

/// The first offset and the epoch of each entry of a `leader-epoch-checkpoint`.
pub(super) fn parse_epochs(file: &[u8]) -> Vec<(i64, i32)> {
    let entry = |line: &str| {
        let (epoch, start) = line.split_once(' ')?;
        Some((start.parse().ok()?, epoch.parse().ok()?))
    };
    String::from_utf8_lossy(file).lines().filter_map(entry).collect()
}

/// The epoch that such entries give the last record of a batch.
pub(super) fn epoch_in(epochs: &[(i64, i32)], batch: &Bytes) -> Option<i32> {
    let end = end_of(batch);
    epochs.iter().rfind(|(start, _)| *start < end).map(|(_, epoch)| *epoch)
}

pub(super) fn epochs_path(machine: &Machine, partition: Partition) -> String {
    format!("{}/leader-epoch-checkpoint", logs::folder_of(machine, partition))
}

/// The base offsets of a replica's local segments.
pub(super) fn local_bases(machine: &Machine, partition: Partition) -> Vec<i64> {
    let names = machine.names(logs::folder_of(machine, partition));
    names.iter().filter_map(|name| name.strip_suffix(".log")?.parse().ok()).collect()
}

pub(in crate::cluster) fn local_start(machine: &Machine, partition: Partition) -> i64 {
    local_bases(machine, partition).first().copied().unwrap_or(0)
}

/// The batches of a replica that are below its local segments, and in the bucket.
pub(in crate::cluster) fn remote_part(machine: &Machine, partition: Partition) -> ReplicaLog {
    let segments = segments(&machine.0.bucket, partition);
    if segments.is_empty() {
        return ReplicaLog::new();
    }
    let epochs = parse_epochs(&machine.file(epochs_path(machine, partition)).unwrap_or_default());
    let local_start = local_start(machine, partition);
    let batches = segments.into_iter().flat_map(|(_, contents)| logs::parse(contents));
    batches.filter(|(base, (epoch, batch))| *base < local_start && epoch_in(&epochs, batch) == Some(*epoch)).collect()
}

/// The whole log of a replica.
pub(in crate::cluster) fn both_tiers(machine: &Machine, partition: Partition) -> ReplicaLog {
    let mut log = logs::read(machine, partition);
    log.extend(remote_part(machine, partition));
    log
}
