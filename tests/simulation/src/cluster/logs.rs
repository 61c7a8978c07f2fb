//! The logs of all replicas, as they lie on the brokers' disks.
//!
//! At any time, two logs that have a batch of the same leader epoch at the same offset have the same batch there: an
//! epoch has one leader, and replicas copy. In the end, all replicas are equal.

use std::collections::BTreeMap;

use bytes::Bytes;
use corelane_core::base::PartitionIndex;
use corelane_core::log::OffsetCheckpoint;
use corelane_core::record::Batches;

use crate::machine::Machine;
use crate::promises::Partition;

/// Uncompressed bytes that a batch may open to.
const OPENED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The log of one replica: each batch by its base offset, with its leader epoch.
pub(super) type ReplicaLog = BTreeMap<i64, (i32, Bytes)>;

/// Reads the segments of a partition; empty if there are none.
pub(super) fn read(machine: &Machine, partition: Partition) -> ReplicaLog {
    read_by(machine, partition, |path| machine.file(path))
}

/// Where the device still holds a batch that the replica has replaced. A loss of power could bring it back.
pub(super) fn stale_on_device(machine: &Machine, partition: Partition, log: &ReplicaLog) -> Option<String> {
    read_by(machine, partition, |path| machine.synced_file(path)).iter().find_map(|(offset, (old, _))| {
        let (new, _) = log.get(offset).filter(|(new, _)| new != old)?;
        Some(format!("offset {offset} has epoch {new}, and on the device still epoch {old}"))
    })
}

/// Where the device lacks a batch below the recovery point. A start after a loss of power would not check that batch.
pub(super) fn recovery_point_ahead(machine: &Machine, partition: Partition, log: &ReplicaLog) -> Option<String> {
    let text = machine.synced_file("/data/corelane/recovery-point-offset-checkpoint")?;
    let points = OffsetCheckpoint::parse(std::str::from_utf8(&text).ok()?).ok()?;
    let point = points.offsets.get(&(partition.0.to_owned(), PartitionIndex(partition.1)))?.0;
    let synced = read_by(machine, partition, |path| machine.synced_file(path));
    let (offset, _) = log.range(..point).find(|(offset, batch)| synced.get(offset) != Some(batch))?;
    Some(format!("the recovery point is {point}, and the device lacks the batch at offset {offset}"))
}

fn read_by(machine: &Machine, (topic, index): Partition, file: impl Fn(String) -> Option<Bytes>) -> ReplicaLog {
    let directory = format!("/data/corelane/{topic}-{index}");
    let mut log = ReplicaLog::new();
    for name in machine.names(&directory).into_iter().filter(|name| name.ends_with(".log")) {
        let segment = file(format!("{directory}/{name}")).unwrap_or_default();
        // Behind the last batch may be blocks without data, or half a batch that is being written.
        for batch in Batches::new(segment).map_while(Result::ok).take_while(|batch| batch.is_crc_valid()) {
            let header = batch.header();
            log.insert(header.base_offset().0, (header.leader_epoch().0, batch.bytes().clone()));
        }
    }
    log
}

/// Where two logs contradict each other.
pub(super) fn contradiction(one: &ReplicaLog, other: &ReplicaLog) -> Option<String> {
    one.iter().find_map(|(offset, (epoch, bytes))| {
        let (other_epoch, other_bytes) = other.get(offset)?;
        (epoch == other_epoch && bytes != other_bytes)
            .then(|| format!("two batches of leader epoch {epoch} at offset {offset}"))
    })
}

/// Where two logs differ.
pub(super) fn difference(one: &ReplicaLog, other: &ReplicaLog) -> Option<String> {
    let offsets = one.keys().chain(other.keys()).find(|offset| one.get(offset) != other.get(offset));
    offsets.map(|offset| {
        let epoch =
            |log: &ReplicaLog| log.get(offset).map_or("nothing".to_owned(), |(epoch, _)| format!("epoch {epoch}"));
        format!("at offset {offset} one has {}, the other {}", epoch(one), epoch(other))
    })
}

/// The value of each record, from offset 0 on; `None` for a control record, and where a record is missing.
pub(super) fn values(log: &ReplicaLog) -> Vec<Option<Bytes>> {
    let mut values = Vec::new();
    for (_, bytes) in log.values() {
        for batch in Batches::new(bytes.clone()).map_while(Result::ok) {
            let base = usize::try_from(batch.header().base_offset().0).unwrap_or(0);
            let end = usize::try_from(batch.header().last_offset().plus(1).0).unwrap_or(0);
            values.resize(end.max(values.len()), None);
            let Ok(opened) = batch.open(OPENED_BYTES_MAX) else { continue };
            if batch.header().attributes().is_control() {
                continue;
            }
            for record in batch.records(&opened).map_while(Result::ok) {
                let place = base + usize::try_from(record.offset_delta).unwrap_or(0);
                if let Some(value) = values.get_mut(place) {
                    *value = record.value.map(Bytes::copy_from_slice);
                }
            }
        }
    }
    values
}
