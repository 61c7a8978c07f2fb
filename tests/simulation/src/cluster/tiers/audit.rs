//! Judges each upload, each removal of a local segment and each deletion of an object, before it has an effect.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use corelane_core::base::{PartitionIndex, Uuid};
use corelane_core::log::OffsetCheckpoint;
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::remote::manifest::Manifest;
use corelane_core::remote::records::RemoteRecord;
use corelane_core::remote::segment::{SegmentChange, SegmentState};

use super::TierUse;
use super::copies::{self, Key, end_of};
use crate::bucket::Event;
use crate::cluster::logs::{self, ReplicaLog};
use crate::cluster::nodes::Node;
use crate::cluster::{Cluster, broker_of};
use crate::machine::Machine;
use crate::promises::Partition;

/// The layout of a producer snapshot.
const SNAPSHOT_HEADER_BYTES: usize = 10;
const SNAPSHOT_ENTRY_BYTES: usize = 46;
const LAST_OFFSET_POSITION: usize = 14;
/// Segments that a log may have beyond its retention in bytes: the oldest, the active one, and one for rounding.
const SPARE_SEGMENTS: i64 = 3;

/// The frame, the type and the version of the records that Kafka's brokers write.
const RECORD_STARTS: [[u8; 3]; 2] = [[1, 0, 0], [1, 1, 0]];
/// The members of a manifest of Aiven's plugin, at any depth.
const MANIFEST_MEMBERS: &str = "version chunkIndex type originalChunkSize originalFileSize transformedChunkSize \
    finalTransformedChunkSize segmentIndexes offset timestamp producerSnapshot leaderEpoch transaction position size \
    compression remoteLogSegmentMetadata remoteLogSegmentId topicIdPartition topicId topicPartition topic partition id \
    startOffset endOffset maxTimestampMs brokerId eventTimestampMs segmentLeaderEpochs txnIdxEmpty";

#[derive(Default)]
pub(in crate::cluster) struct Audit {
    /// The segments whose "copy finished" record has been on enough devices.
    finished: BTreeSet<Uuid>,
    /// The updates in each batch of the metadata topic, by partition, offset and leader epoch.
    updates: BTreeMap<(i32, i64, i32), Vec<(Uuid, SegmentState)>>,
    /// The segments of which a broker has begun to delete an object.
    deleted: BTreeSet<Uuid>,
    /// The highest log start that a device has had.
    durable_starts: BTreeMap<Partition, i64>,
    /// The topics that a client has asked to delete.
    pub(super) deleted_topics: BTreeSet<&'static str>,
    pub(in crate::cluster) used: TierUse,
}

impl Cluster {
    pub(in crate::cluster) fn audit_tiers(&self) {
        let cluster = self.clone();
        self.bucket().watch(move |machine, event| match event {
            Event::LocalRemoval { path } => cluster.judge_removal(machine, path),
            Event::Upload { key, bytes, synced } => {
                let batches = logs::parse(Bytes::copy_from_slice(&synced[..bytes.min(synced.len())]));
                let synced_bytes: usize = batches.values().map(|(_, batch)| batch.len()).sum();
                assert!(
                    synced_bytes == bytes,
                    "{key} has {bytes} bytes, and {synced_bytes} of them are synced batches"
                );
            }
            Event::Stored { key, contents } => cluster.judge_object(key, contents),
            Event::Deletion { key } => cluster.judge_deletion(machine, key),
        });
    }

    /// The history's name for a tiered partition.
    fn known(&self, partition: logs::Partition) -> Option<Partition> {
        let is_live = !self.audit.borrow().deleted_topics.contains(partition.0);
        self.tiered_partitions().into_iter().find(|known| *known == partition && is_live)
    }

    fn judge_removal(&self, machine: &Machine, path: &Path) {
        let folder = path.parent().and_then(Path::file_name).and_then(|name| name.to_str()?.rsplit_once('-'));
        let Some(partition) = folder.and_then(|(topic, index)| self.known((topic, index.parse().ok()?))) else {
            return;
        };
        let mut batches = logs::parse(machine.file(path).unwrap_or_default());
        self.clients.note_departed(partition, &batches);
        self.clients.may_start_at(partition, logs::end(&batches));
        let deleted_below = self.clients.history.borrow().deleted_below(partition);
        batches.retain(|_, (_, batch)| end_of(batch) > deleted_below);
        let what = format!("{} removes {}", machine.name(), path.display());
        if let Some(base) = self.first_without_copy(partition, &batches) {
            panic!("{what}, and the batch at {base} has no durable copy");
        }
        // Without its epoch, a start would not know which copies are those of this log.
        let epochs = machine.synced_file(copies::epochs_path(machine, partition)).unwrap_or_default();
        let epochs = copies::parse_epochs(&epochs);
        for (base, (epoch, batch)) in &batches {
            assert!(copies::epoch_in(&epochs, batch) == Some(*epoch), "{what}, and no device has the epoch at {base}");
        }
        self.audit.borrow_mut().used.local_removals += usize::from(!batches.is_empty());
    }

    fn judge_object(&self, key: &str, contents: &Bytes) {
        let Some(key) = Key::parse(key) else { return };
        let Some(partition) = self.known(key.partition) else { return };
        if key.extension == "log" {
            self.clients.note_departed(partition, &logs::parse(contents.clone()));
            self.audit.borrow_mut().used.uploads += 1;
        }
        let object = |extension| self.bucket().object(&format!("{}.{extension}", key.stem));
        if key.extension == "rsm-manifest"
            && let Some((log, indexes)) = object("log").zip(object("indexes"))
        {
            if let Some(member) = foreign_member(contents) {
                panic!("the manifest of {} has the member {member}, which Kafka's plugin refuses", key.stem);
            }
            let indexes = Manifest::parse(contents).and_then(|it| it.split_indexes(&indexes)).expect("is a manifest");
            let log = logs::parse(log);
            let epochs = copies::parse_epochs(&indexes.leader_epochs);
            let deleted_below = || self.clients.history.borrow().deleted_below(partition);
            for (base, (epoch, batch)) in &log {
                let is_listed = copies::epoch_in(&epochs, batch) == Some(*epoch);
                let may_be_deleted = || self.clients.may_start_at(partition, end_of(batch));
                assert!(is_listed || may_be_deleted(), "{} lacks the epoch of its batch at {base}", key.stem);
            }
            if let Some(what) = wrong_in_snapshot(&indexes.producer_snapshot, &log, deleted_below()) {
                panic!("the producer snapshot of {} {what}", key.stem);
            }
        }
    }

    fn judge_deletion(&self, machine: &Machine, key: &str) {
        let Some(key) = Key::parse(key) else { return };
        let Some(partition) = self.known(key.partition) else { return };
        if !self.audit.borrow_mut().deleted.insert(key.segment) || !self.is_finished(key.segment) {
            return;
        }
        let mut batches = logs::parse(self.bucket().object(&format!("{}.log", key.stem)).unwrap_or_default());
        let start = self.durable_start(partition);
        let what = format!("{} deletes {}", machine.name(), key.stem);
        batches.retain(|_, (_, batch)| end_of(batch) > start || !self.clients.may_start_at(partition, end_of(batch)));
        self.audit.borrow_mut().used.remote_removals += usize::from(batches.is_empty());
        if let Some(base) = self.first_without_copy(partition, &batches) {
            let allowed = self.clients.history.borrow().deleted_below(partition);
            panic!("{what} with the batch at {base}; the durable log start is {start}, and retention allows {allowed}");
        }
    }

    fn durable_start(&self, partition: Partition) -> i64 {
        let on_device = |machine: &Machine| {
            let path = format!("{}/log-start-offset-checkpoint", logs::directory_of(machine, partition));
            let checkpoint = durable_file(machine, &path).and_then(|file| {
                let checkpoint = OffsetCheckpoint::parse(std::str::from_utf8(&file).ok()?).ok()?;
                checkpoint.offsets.get(&(partition.0.to_owned(), PartitionIndex(partition.1))).map(|it| it.0)
            });
            let epochs = durable_file(machine, &copies::epochs_path(machine, partition)).unwrap_or_default();
            checkpoint.max(copies::parse_epochs(&epochs).first().map(|(start, _)| *start))
        };
        let now = self.clients.brokers.iter().filter_map(on_device).max().unwrap_or(0);
        let mut audit = self.audit.borrow_mut();
        let highest = audit.durable_starts.entry(partition).or_default();
        *highest = now.max(*highest);
        *highest
    }

    /// The batches of the whole and finished copies of a partition that nobody has begun to delete.
    fn durable_copies(&self, partition: Partition, is_wanted: impl Fn(&ReplicaLog) -> bool) -> Vec<ReplicaLog> {
        let copy = |(key, contents): (String, Bytes)| {
            let key = Key::parse(&key)?;
            let log = Some(logs::parse(contents)).filter(&is_wanted)?;
            let has = |extension| self.bucket().object(&format!("{}.{extension}", key.stem)).is_some();
            let is_whole = has("indexes") && has("rsm-manifest") && !self.audit.borrow().deleted.contains(&key.segment);
            (is_whole && self.is_finished(key.segment)).then_some(log)
        };
        copies::segments(self.bucket(), partition).into_iter().filter_map(copy).collect()
    }

    fn first_without_copy(&self, partition: Partition, batches: &ReplicaLog) -> Option<i64> {
        batches.first_key_value()?;
        let copies = self.durable_copies(partition, |copy| batches.keys().any(|base| copy.contains_key(base)));
        let lacking = batches.iter().find(|(base, batch)| copies.iter().all(|copy| copy.get(base) != Some(batch)));
        lacking.map(|(base, _)| *base)
    }

    /// Whether a segment's "copy finished" record is on as many devices as `acks=all` promises, or has been.
    fn is_finished(&self, segment: Uuid) -> bool {
        let mut audit = self.audit.borrow_mut();
        if !audit.finished.contains(&segment) {
            let needed = if self.nodes.iter().any(Node::has_lost_synced_data) { 1 } else { self.nodes.len().min(2) };
            let partitions = self.clients.controller.image().topic(METADATA_TOPIC).map_or(0, |it| it.partition_count());
            let mut devices: BTreeMap<Uuid, usize> = BTreeMap::new();
            for machine in &self.clients.brokers {
                for id in (0..).take(partitions).flat_map(|index| audit.finished_on(machine, index)) {
                    *devices.entry(id).or_default() += 1;
                }
            }
            audit.finished.extend(devices.into_iter().filter(|(_, count)| *count >= needed).map(|(id, _)| id));
        }
        audit.finished.contains(&segment)
    }

    /// Checks that the final log has the batches of all finished copies. Only a leader with an older part of the log
    /// may leave some aside: an empty one takes the remote history.
    pub(in crate::cluster) fn check_copies_are_kept(&self, partition: Partition, log: &ReplicaLog) {
        let is_sole = self.clients.state_of(partition).is_some_and(|is| is.replicas.len() == 1);
        if self.clients.history.borrow().may_have_lost(partition) && !is_sole {
            return;
        }
        for (base, batch) in self.durable_copies(partition, |_| true).into_iter().flatten() {
            if log.get(&base) != Some(&batch) && !self.clients.may_start_at(partition, end_of(&batch.1)) {
                return self.clients.violation(format!("{partition:?} has lost the copied batch at {base}"));
            }
        }
    }

    /// Describes work that the brokers have yet to do in either tier.
    pub(in crate::cluster) fn pending_tiering(&self) -> Option<String> {
        let deleted_topics = self.audit.borrow().deleted_topics.clone();
        let left = deleted_topics.iter().flat_map(|topic| self.bucket().objects(&format!("{topic}-")));
        // No record can tell of an object that appears after its deletion.
        if let Some((key, _)) = left.into_iter().find(|(key, _)| !self.bucket().came_late(key)) {
            return Some(format!("a deleted topic has left {key}"));
        }
        let partitions = self.tiered_partitions();
        partitions.iter().for_each(|partition| self.clients.allow_retention(*partition));
        partitions.into_iter().find_map(|partition| {
            let setting = |name| self.clients.topic_setting(partition.0, name);
            let spare_bytes = SPARE_SEGMENTS * setting("internal.segment.bytes")?;
            let may_hang = !self.clients.history.borrow().keeps_transactions(partition);
            let exceeds = |log: ReplicaLog, bytes_max: Option<i64>| {
                // Nothing behind a hanging transaction is uploaded.
                let log = if may_hang { logs::stable(log) } else { log };
                let bytes = i64::try_from(log.values().map(|(_, batch)| batch.len()).sum::<usize>()).expect("is small");
                bytes_max.is_some_and(|bytes_max| bytes > bytes_max + spare_bytes)
            };
            self.clients.state_of(partition)?.replicas.iter().find_map(|id| {
                let machine = self.nodes[broker_of(*id)].machine();
                let local_bytes_max = setting("local.retention.ms").map(|_| 0).or(setting("local.retention.bytes"));
                if exceeds(logs::read(machine, partition), local_bytes_max) {
                    return Some(format!("{partition:?} on broker {id} exceeds its local retention"));
                }
                let is_too_large = exceeds(copies::both_tiers(machine, partition), setting("retention.bytes"));
                is_too_large.then(|| format!("{partition:?} on broker {id} exceeds retention.bytes"))
            })
        })
    }
}

impl Audit {
    /// The segments that one replica of the metadata topic has seen finished, by the records on its device.
    fn finished_on(&mut self, machine: &Machine, index: i32) -> Vec<Uuid> {
        let update = |(offset, key, value): (i64, Bytes, Option<Bytes>)| {
            let value = value.filter(|value| key.is_empty() && RECORD_STARTS.iter().any(|it| value.starts_with(it)));
            let value = value.unwrap_or_else(|| panic!("Kafka cannot parse offset {offset} of {METADATA_TOPIC}"));
            match RemoteRecord::decode(&value).expect("is a record")?.change {
                SegmentChange::Update(update) => Some((update.id, update.state)),
                SegmentChange::Add(_) => None,
            }
        };
        // A deletion that comes first voids the copy.
        let mut first_updates = BTreeMap::new();
        for (base, (epoch, batch)) in logs::on_device(machine, (METADATA_TOPIC, index)) {
            let decode = || logs::keyed_records_of(&batch).into_iter().filter_map(update).collect();
            for (id, state) in self.updates.entry((index, base, epoch)).or_insert_with(decode) {
                first_updates.entry(*id).or_insert(*state);
            }
        }
        first_updates.into_iter().filter(|(_, state)| *state == SegmentState::CopyFinished).map(|(id, _)| id).collect()
    }
}

/// A file as any loss of power leaves it.
fn durable_file(machine: &Machine, path: &str) -> Option<Bytes> {
    let (directory, name) = path.rsplit_once('/')?;
    let files = machine.0.disk.borrow().durable_files(Path::new(directory), |other| other == name);
    files.into_iter().next().map(|(_, contents)| contents)
}

/// Leader epochs are members too.
fn foreign_member(manifest: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(manifest).expect("is JSON");
    let mut members = text.rsplit("\":").skip(1).filter_map(|before| before.rsplit('"').next());
    members.find(|name| name.parse::<u32>().is_err() && !MANIFEST_MEMBERS.split(' ').any(|known| known == *name))
}

/// A snapshot must know the last batch of each idempotent producer of the segment, and none behind it.
fn wrong_in_snapshot(snapshot: &[u8], segment: &ReplicaLog, deleted_below: i64) -> Option<String> {
    let number = |entry: &[u8], at: usize| i64::from_be_bytes(entry[at..at + 8].try_into().expect("has eight bytes"));
    let entries =
        snapshot.get(SNAPSHOT_HEADER_BYTES..).unwrap_or_default().as_chunks::<SNAPSHOT_ENTRY_BYTES>().0.iter();
    let known: BTreeMap<i64, i64> = entries.map(|it| (number(it, 0), number(it, LAST_OFFSET_POSITION))).collect();
    if let Some(offset) = known.values().find(|offset| **offset >= logs::end(segment)) {
        return Some(format!("knows of offset {offset}"));
    }
    let headers = segment.values().map(|(_, batch)| *logs::batch_of(batch).header());
    let idempotent = headers.filter(|header| header.has_producer() && !header.attributes().is_transactional());
    let last = BTreeMap::from_iter(idempotent.map(|header| (header.producer_id().0, header.last_offset().0)));
    let (id, offset) = last.iter().find(|(id, offset)| **offset >= deleted_below && known.get(id) != Some(offset))?;
    Some(format!("has {:?} for producer {id}, whose last offset is {offset}", known.get(id)))
}
