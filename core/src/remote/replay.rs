//! Replays one partition of the metadata topic: from its batches to the histories of the partitions that map to it.
//!
//! A history that lacks records looks like a log with fewer remote segments, and its leader would give those up. So a
//! replay stops at each [`Loss`], unless a rebuild has made up for it, or the operator has accepted it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::METADATA_TOPIC;
use super::history::RemoteHistory;
use super::records::{RemoteRecord, metadata_partition};
use super::segment::{SegmentChange, SegmentState, SegmentUpdate};
use crate::base::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use crate::limits::REMOTE_METADATA_OPENED_BYTES_MAX;
use crate::partition_key::PartitionKey;
use crate::record::{Batch, BatchError, Batches};

/// The broker setting with which a replay goes on behind a [`Loss`].
pub const SKIP_LOST_SETTING: &str = "corelane.remote.metadata.skip.lost";

/// How far a replay has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub offset: Offset,
    /// That of the batch before. With it, a leader notices that its log has diverged (KIP-595).
    pub epoch: LeaderEpoch,
    /// The number of earlier offsets whose records were lost.
    pub lost: i64,
}

impl Position {
    /// A position without a batch before it.
    #[must_use]
    pub const fn at(offset: Offset) -> Self {
        Self { offset, epoch: LeaderEpoch::NONE, lost: 0 }
    }

    /// The position at a log start, below which the records are removed.
    #[must_use]
    pub fn skipped_to(self, start: Offset) -> Self {
        Self { lost: self.lost.saturating_add(start.0.saturating_sub(self.offset.0)), ..Self::at(start) }
    }
}

impl Default for Position {
    fn default() -> Self {
        Self::at(Offset(0))
    }
}

/// Records that every replay of the partition lacks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Loss {
    #[error("records from offset {0} on were removed by retention, compaction or DeleteRecords")]
    Removed(Offset),
    #[error("the record at offset {0} cannot be read: {1}")]
    Unreadable(Offset, String),
    #[error("the record at offset {0} belongs in another partition, so the topic's partition count has changed")]
    Misplaced(Offset),
}

/// The partition that is replayed.
#[derive(Clone, Copy, Debug)]
pub struct Source {
    pub index: PartitionIndex,
    /// The number of partitions of the metadata topic.
    pub partitions: usize,
    /// The replay goes on behind the losses before this offset.
    pub skips_below: Offset,
}

/// The result of [`Source::decode`].
#[derive(Debug, Default)]
pub struct Decoded {
    pub records: Vec<RemoteRecord>,
    pub next: Position,
    /// The loss whose batch is at `next`.
    pub loss: Option<Loss>,
    /// The first loss that was skipped.
    pub skipped: Option<Loss>,
    /// A [repair](Source::repair) has made up for all losses before this offset.
    pub repaired_to: Offset,
    /// The number of lost offsets before that.
    pub repaired: i64,
}

/// The contents of one batch.
#[derive(Default)]
struct Part {
    records: Vec<RemoteRecord>,
    /// The offsets that are not lost.
    intact: i64,
    loss: Option<Loss>,
}

impl Source {
    /// The record with which a rebuild ends. It states how many offsets the rebuild has found `lost`, so it does not
    /// cover a later loss. To Kafka, it deletes an unknown segment of an unknown partition.
    #[must_use]
    pub fn repair(self, lost: i64, now: Timestamp) -> Option<RemoteRecord> {
        let mut keys = (0..i32::MAX).map(|it| PartitionKey { topic: Uuid::METADATA_TOPIC, index: PartitionIndex(it) });
        let partition = keys.find(|key| metadata_partition(*key, self.partitions) == self.index)?;
        let change = SegmentChange::Update(SegmentUpdate {
            id: Uuid::METADATA_TOPIC,
            state: SegmentState::DeletionFinished,
            broker: NodeId(-1),
            event_time: now,
            custom_metadata: Some(Bytes::copy_from_slice(&lost.to_be_bytes())),
        });
        Some(RemoteRecord { topic: METADATA_TOPIC.to_owned(), partition, change })
    }

    /// Decodes the whole batches of a fetch at `from`, or the first of them if they hold very much.
    #[must_use]
    pub fn decode(self, batches: Bytes, from: Position) -> Decoded {
        let mut decoded = Decoded { next: from, ..Decoded::default() };
        let mut opened_bytes = 0;
        for batch in Batches::new(batches) {
            let offset = decoded.next.offset;
            let mut part = Part::default();
            let next = match &batch {
                Err(BatchError::Incomplete { .. }) => break,
                Err(error) => {
                    part.loss = Some(Loss::Unreadable(offset, error.to_string()));
                    Position::at(offset.plus(1))
                }
                Ok(batch) if batch.header().last_offset() < offset => continue,
                Ok(batch) => {
                    opened_bytes += self.decode_batch(batch, offset, &mut part);
                    Position {
                        epoch: batch.header().leader_epoch(),
                        ..Position::at(batch.header().last_offset().plus(1))
                    }
                }
            };
            if part.loss.is_some() && offset >= self.skips_below {
                decoded.loss = part.loss;
                break;
            }
            decoded.skipped = decoded.skipped.or(part.loss);
            decoded.next = Position { lost: decoded.next.skipped_to(next.offset).lost - part.intact, ..next };
            for record in part.records {
                match repaired_by(&record) {
                    Some(lost) if lost >= decoded.next.lost => {
                        decoded.repaired_to = next.offset;
                        decoded.repaired = decoded.next.lost;
                    }
                    Some(_) => {}
                    None => decoded.records.push(record),
                }
            }
            if opened_bytes >= REMOTE_METADATA_OPENED_BYTES_MAX {
                break;
            }
        }
        decoded
    }

    /// Returns the size of the decompressed payload.
    fn decode_batch(self, batch: &Batch, from: Offset, part: &mut Part) -> usize {
        let header = batch.header();
        let mut lost = |loss| _ = part.loss.get_or_insert(loss);
        let opened = match batch.is_crc_valid() {
            true => batch.open(REMOTE_METADATA_OPENED_BYTES_MAX).map_err(|error| error.to_string()),
            false => Err("its batch has a wrong checksum".to_owned()),
        };
        let opened = match opened {
            Ok(opened) => opened,
            Err(why) => {
                lost(Loss::Unreadable(from, why));
                return 0;
            }
        };
        let is_control = header.attributes().is_control();
        if header.base_offset() > from || (!is_control && header.record_count() <= header.last_offset_delta()) {
            lost(Loss::Removed(from));
        }
        part.intact = i64::from(is_control);
        for record in batch.records(&opened).filter(|_| !is_control) {
            let Ok(record) = record.inspect_err(|error| lost(Loss::Unreadable(from, error.to_string()))) else { break };
            let offset = header.base_offset().plus(record.offset_delta.into());
            if offset < from {
                continue;
            }
            match RemoteRecord::decode(&opened.slice_ref(record.value.unwrap_or_default())) {
                Ok(Some(record)) if metadata_partition(record.partition, self.partitions) != self.index => {
                    lost(Loss::Misplaced(offset));
                }
                Ok(record) => {
                    part.intact += 1;
                    part.records.extend(record);
                }
                Err(error) => lost(Loss::Unreadable(offset, error.to_string())),
            }
        }
        opened.len()
    }
}

/// The number of lost offsets, if this is a [repair](Source::repair).
fn repaired_by(record: &RemoteRecord) -> Option<i64> {
    let SegmentChange::Update(update) = &record.change else { return None };
    let stated = update.custom_metadata.as_deref().filter(|_| record.partition.topic == Uuid::METADATA_TOPIC)?;
    Some(i64::from_be_bytes(stated.try_into().ok()?))
}

/// The histories that one metadata partition describes.
#[derive(Clone, Debug, Default)]
pub struct Histories {
    /// With their topics' names. An empty one still knows how far segments were deleted.
    partitions: BTreeMap<PartitionKey, (Arc<str>, RemoteHistory)>,
    segments: usize,
    /// No forgotten history had a higher version.
    empty_version: u64,
}

impl Histories {
    pub fn apply(&mut self, record: RemoteRecord) {
        let empty = || (record.topic.into(), RemoteHistory::empty_at(self.empty_version));
        let (_, history) = self.partitions.entry(record.partition).or_insert_with(empty);
        self.segments -= history.len();
        history.apply(record.change);
        self.segments += history.len();
    }

    /// Frees the empty histories of partitions that are gone.
    pub fn forget_empty(&mut self, is_gone: &dyn Fn(PartitionKey) -> bool) {
        self.partitions.retain(|partition, (_, history)| {
            let goes = history.is_empty() && is_gone(*partition);
            if goes {
                self.empty_version = self.empty_version.max(history.version());
            }
            !goes
        });
    }

    /// A partition's version never falls.
    #[must_use]
    pub fn of(&self, partition: PartitionKey) -> RemoteHistory {
        let known = self.partitions.get(&partition);
        known.map_or_else(|| RemoteHistory::empty_at(self.empty_version), |(_, history)| history.clone())
    }

    /// The partitions that have segments, with their topics' names.
    pub fn iter(&self) -> impl Iterator<Item = (PartitionKey, &Arc<str>, &RemoteHistory)> {
        self.partitions.iter().map(|(key, (topic, history))| (*key, topic, history)).filter(|(.., it)| !it.is_empty())
    }

    #[must_use]
    pub fn segments(&self) -> usize {
        self.segments
    }
}

/// Whether `history` shows each segment in the state that the last of its records asks for. A deletion may have come
/// further. Another broker's record can make one of these invalid, so that a replay drops it.
#[must_use]
pub fn have_taken_effect(records: &[RemoteRecord], history: &RemoteHistory) -> bool {
    let mut seen = BTreeSet::new();
    records.iter().rev().all(|record| {
        let (id, wanted) = match &record.change {
            SegmentChange::Add(segment) => (segment.id, segment.state),
            SegmentChange::Update(update) => (update.id, update.state),
        };
        let state = history.get(id).map_or(SegmentState::DeletionFinished, |segment| segment.state);
        !seen.insert(id) || state == wanted || (wanted == SegmentState::DeletionStarted && state > wanted)
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::log::epochs::EpochEntry;
    use crate::record::{BatchBuilder, BatchOptions, Codec, Compression};
    use crate::remote::segment::RemoteSegment;

    const PARTITION: PartitionKey = PartitionKey { topic: Uuid([7; 16]), index: PartitionIndex(0) };
    const SOURCE: Source = Source { index: PartitionIndex(0), partitions: 1, skips_below: Offset(0) };
    const SKIPPING: Source = Source { skips_below: Offset(i64::MAX), ..SOURCE };

    pub(in crate::remote) fn segment(number: u8) -> RemoteSegment {
        let start = Offset(i64::from(number) * 10);
        RemoteSegment {
            id: Uuid([number; 16]),
            start,
            end: start.plus(10),
            max_timestamp: Timestamp(1),
            broker: NodeId(1),
            event_time: Timestamp(0),
            epochs: vec![EpochEntry { epoch: LeaderEpoch(0), start_offset: start }],
            bytes: 100,
            custom_metadata: None,
            state: SegmentState::CopyStarted,
            has_no_aborts: true,
        }
    }

    fn record(number: u8, state: SegmentState) -> RemoteRecord {
        let change = match state {
            SegmentState::CopyStarted => SegmentChange::Add(segment(number)),
            _ => segment(number).update(state, NodeId(1), Timestamp(0)),
        };
        RemoteRecord { topic: "orders".to_owned(), partition: PARTITION, change }
    }

    fn added(number: u8) -> Bytes {
        record(number, SegmentState::CopyStarted).encode()
    }

    fn batch(base: i64, values: &[Bytes], options: BatchOptions) -> Vec<u8> {
        let options = BatchOptions { base_offset: Offset(base), leader_epoch: LeaderEpoch(3), ..options };
        let mut builder = BatchBuilder::new(options);
        values.iter().for_each(|value| builder.append(Timestamp(1), None, Some(value), &[]));
        builder.build().unwrap().bytes().to_vec()
    }

    fn plain(base: i64, values: &[Bytes]) -> Vec<u8> {
        batch(base, values, BatchOptions::default())
    }

    #[test]
    fn a_fetch_may_begin_and_end_within_batches_of_any_kind() {
        let compression = Compression { codec: Codec::Gzip, ..Compression::default() };
        let compressed = BatchOptions { compression, ..BatchOptions::default() };
        let control = BatchOptions { control: true, ..BatchOptions::default() };
        let fetched = [
            plain(0, &[added(1), added(2)]),
            batch(2, &[added(3), added(4)], compressed),
            batch(4, &[Bytes::from_static(b"marker")], control),
            plain(5, &[added(5)])[..70].to_vec(),
        ];
        let decoded = SOURCE.decode(fetched.concat().into(), Position::at(Offset(1)));
        assert_eq!(decoded.records, [2, 3, 4].map(|number| record(number, SegmentState::CopyStarted)));
        assert_eq!(
            (decoded.next, decoded.loss),
            (Position { offset: Offset(5), epoch: LeaderEpoch(3), lost: 0 }, None)
        );
    }

    #[test]
    fn a_replay_stops_at_a_loss_unless_it_may_skip() {
        let mut corrupt = plain(1, &[added(2), added(3)]);
        *corrupt.last_mut().unwrap() ^= 1;
        let gap = plain(2, &[added(3)]);
        let foreign = plain(1, &[added(2), Bytes::from_static(b"hello")]);
        for (second, kept, why) in [(corrupt, 2, "checksum"), (gap, 3, "removed"), (foreign, 3, "offset 2 cannot")] {
            let fetched = Bytes::from([plain(0, &[added(1)]), second, plain(3, &[added(4)])].concat());
            let stopped = SOURCE.decode(fetched.clone(), Position::default());
            assert_eq!((stopped.records.len(), stopped.next.offset), (1, Offset(1)), "{why}");
            assert!(stopped.loss.as_ref().unwrap().to_string().contains(why), "{:?}", stopped.loss);
            let skipped = SKIPPING.decode(fetched, Position::default());
            assert_eq!((skipped.records.len(), skipped.next.offset, skipped.skipped), (kept, Offset(4), stopped.loss));
            assert_eq!(skipped.next.lost, 4 - kept as i64, "{why}");
        }
    }

    #[test]
    fn a_repair_covers_only_the_losses_that_its_rebuild_has_seen() {
        let repair = SOURCE.repair(2, Timestamp(0)).unwrap().encode();
        let batches = [plain(2, &[added(1)]), plain(3, &[repair]), plain(5, &[added(2)])];
        let decoded = SKIPPING.decode(batches.concat().into(), Position::default());
        assert_eq!((decoded.repaired_to, decoded.records.len()), (Offset(4), 2));
        let repaired = Source { skips_below: Offset(4), ..SOURCE }.decode(batches.concat().into(), Position::default());
        assert_eq!((repaired.records.len(), repaired.loss), (1, Some(Loss::Removed(Offset(4)))));
        let shortened = SKIPPING.decode(batches[1..].concat().into(), Position::default().skipped_to(Offset(3)));
        assert_eq!(shortened.repaired_to, Offset(0));
    }

    #[test]
    fn a_record_of_another_partition_is_a_loss() {
        let index = PartitionIndex(1 - metadata_partition(PARTITION, 2).0);
        let decoded =
            Source { index, partitions: 2, ..SOURCE }.decode(plain(0, &[added(1)]).into(), Position::default());
        assert_eq!(decoded.loss, Some(Loss::Misplaced(Offset(0))));
    }

    #[test]
    fn an_emptied_history_frees_its_memory_and_keeps_its_version() {
        use SegmentState::{CopyFinished, CopyStarted, DeletionFinished, DeletionStarted};
        let mut histories = Histories::default();
        for number in [1, 2] {
            for (state, segments) in [(CopyStarted, 1), (CopyFinished, 1), (DeletionStarted, 1), (DeletionFinished, 0)]
            {
                let before = histories.of(PARTITION).version();
                histories.apply(record(number, state));
                histories.forget_empty(&|_| true);
                assert!(histories.of(PARTITION).version() > before);
                assert_eq!([histories.segments(), histories.partitions.len()], [segments; 2]);
            }
        }
    }

    #[test]
    fn a_copy_that_another_broker_deletes_is_not_finished() {
        use SegmentState::{CopyFinished, CopyStarted, DeletionFinished, DeletionStarted};
        let mut histories = Histories::default();
        let copied = [record(1, CopyStarted), record(1, CopyFinished)];
        for (state, expected) in [
            (CopyStarted, [false, false]),
            (CopyFinished, [true, false]),
            (DeletionStarted, [false, true]),
            (DeletionFinished, [false, true]),
        ] {
            histories.apply(record(1, state));
            let history = histories.of(PARTITION);
            let found = [&copied[..], &[record(1, DeletionStarted)]].map(|it| have_taken_effect(it, &history));
            assert_eq!(found, expected, "{state:?}");
        }
    }
}
