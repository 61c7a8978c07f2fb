//! Loads a group coordinator from its log.
//!
//! The log is read once from its start, batch by batch. The loader keeps the resulting state and not the records. So
//! its memory is bounded by [`GROUP_LOAD_FACTOR`] times a coordinator's limit plus one batch, however long the log is.
//! Loading takes as long as reading the log.
//!
//! Records of share groups (KIP-932) and streams groups (KIP-1071) stay in the log untouched. The loader notes only
//! that these groups exist and which members they have. Their offsets are served, and requests that need more are
//! refused.

use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::{Monotonic, Offset, ProducerId, Timestamp, Uuid};
use corelane_core::limits::GROUP_LOAD_FACTOR;
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::records::GroupMetadataValue;
use corelane_core::record::{Batch, EndMarker};

use super::classic::ClassicGroup;
use super::coordinator::GroupCoordinator;
use super::kind::GroupKind;
use super::log_record::{CommittedOffset, DecodedRecord, LogRecordError, OffsetKey, decode_log_record};
use super::message::detached_text;
use super::offsets::Stored;
use super::settings::GroupSettings;
use crate::coordinator::{self, Now};

/// Why a partition of `__consumer_offsets` cannot be loaded. It is not served at all then, because a group would lose
/// any offset that is skipped.
pub type LoadError = coordinator::LoadError<LogRecordError>;

/// The remedy that the error suggests when the state is too large.
const TOO_MUCH: &str = "raise corelane.coordinator.limit.percent, or \
                        delete groups or offsets that nobody uses with the broker that wrote them";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoadReport {
    /// Records read.
    pub records: u64,
    /// Records of unknown types, which were skipped.
    pub unknown_records: u64,
    pub groups: usize,
    /// Offsets loaded, including those of open transactions.
    pub offsets: usize,
}

/// A coordinator that is being loaded.
#[derive(Debug)]
pub struct GroupLoader {
    coordinator: GroupCoordinator,
    report: LoadReport,
}

impl GroupLoader {
    #[must_use]
    pub fn new(settings: GroupSettings, metadata: Arc<MetadataImage>) -> Self {
        let mut coordinator = GroupCoordinator::new(settings, Monotonic(0));
        coordinator.set_metadata(metadata);
        Self { coordinator, report: LoadReport::default() }
    }

    /// Replays the next batch of the partition, in log order up to the high watermark. Keeps no reference to its bytes.
    ///
    /// # Errors
    /// The batch cannot be decoded, or the state is too large. The loader is unusable afterwards.
    pub fn batch(&mut self, batch: &Batch) -> Result<(), LoadError> {
        let Some(payload) = self.open(batch)? else { return Ok(()) };
        self.replay(batch, &payload).collect()
    }

    /// The first half of [`batch`](Self::batch). Applies a marker, or returns the payload to [`replay`](Self::replay).
    ///
    /// # Errors
    /// The batch cannot be decompressed.
    pub fn open(&mut self, batch: &Batch) -> Result<Option<Bytes>, LoadError> {
        let header = batch.header();
        let base = header.base_offset();
        let payload = coordinator::open(batch)?;
        let producer = header.attributes().is_transactional().then_some(header.producer_id());
        if header.attributes().is_control() {
            if let (Some(producer), Some(marker)) = (producer, EndMarker::parse(&payload)) {
                self.coordinator.on_end_marker(producer, marker.committed, base);
            }
            return Ok(None);
        }
        Ok(Some(payload))
    }

    /// Replays one record with each step of the iterator.
    pub fn replay(&mut self, batch: &Batch, payload: &Bytes) -> impl Iterator<Item = Result<(), LoadError>> {
        let header = batch.header();
        let base = header.base_offset();
        let producer = header.attributes().is_transactional().then_some(header.producer_id());
        batch.records(payload).map(move |record| {
            let record = record.map_err(|error| LoadError::Records(base, error))?;
            let slice = |bytes: &[u8]| payload.slice_ref(bytes);
            self.record(
                base.plus(i64::from(record.offset_delta)),
                producer,
                record.key.map(slice),
                record.value.map(slice),
            )
        })
    }

    fn record(
        &mut self,
        offset: Offset,
        producer: Option<ProducerId>,
        key: Option<Bytes>,
        value: Option<Bytes>,
    ) -> Result<(), LoadError> {
        self.report.records += 1;
        match decode_log_record(key, value).map_err(|error| LoadError::Record(offset, error))? {
            DecodedRecord::Offset(key, committed) => self.coordinator.replay_offset(offset, producer, &key, committed),
            DecodedRecord::Group(id, value) => self.coordinator.replay_group(&id, value.as_ref()),
            DecodedRecord::Share(id, part) => self.coordinator.replay_share(&id, part),
            DecodedRecord::Consumer(id, part) => self.coordinator.replay_consumer(&id, part),
            DecodedRecord::Streams(id, part) => self.coordinator.replay_streams(&id, part),
            DecodedRecord::Unknown(_) => self.report.unknown_records += 1,
        }
        if self.coordinator.bytes / GROUP_LOAD_FACTOR > self.coordinator.settings.state_bytes_max {
            return Err(LoadError::TooMuch(offset, TOO_MUCH));
        }
        Ok(())
    }

    /// Returns the coordinator after the last batch. The sessions of all members restart.
    #[must_use]
    pub fn finish(self, now: Now) -> (GroupCoordinator, LoadReport) {
        let (mut coordinator, report) = self.finish_paused();
        coordinator.resume(now);
        (coordinator, report)
    }

    /// As [`finish`](Self::finish), but the coordinator's first event must be [`resume`](GroupCoordinator::resume).
    #[must_use]
    pub fn finish_paused(self) -> (GroupCoordinator, LoadReport) {
        let Self { coordinator, mut report } = self;
        report.groups = coordinator.groups.len();
        report.offsets = coordinator.offset_count;
        (coordinator, report)
    }
}

impl GroupCoordinator {
    fn replay_offset(
        &mut self,
        record_offset: Offset,
        producer: Option<ProducerId>,
        key: &OffsetKey,
        committed: Option<CommittedOffset>,
    ) {
        let Some(committed) = committed else {
            self.with_offsets(&key.group, |offsets| offsets.remove(&key.topic, key.partition));
            return;
        };
        if !self.groups.contains_key(&key.group) {
            self.replay_new(&key.group);
        }
        let topic_id = match committed.topic_id {
            Uuid::ZERO => self.known_topics.namesake(&key.topic).id(),
            id => id,
        };
        let committed = CommittedOffset { metadata: detached_text(&committed.metadata), topic_id, ..committed };
        let stored = Stored { committed, record_offset };
        let topic = detached_text(&key.topic);
        match producer {
            None => {
                self.with_offsets(&key.group, |offsets| offsets.put(&topic, key.partition, stored));
            }
            Some(producer) => {
                self.transactions.entry(producer).or_default().insert(detached_text(&key.group));
                self.with_offsets(&key.group, |offsets| {
                    offsets.put_transactional(&topic, key.partition, producer, stored);
                });
            }
        }
    }

    /// Creates a group that only has offsets so far.
    fn replay_new(&mut self, id: &KafkaString) {
        self.replay_kind(id, ClassicGroup::new(detached_text(id), Timestamp::NONE), false);
    }

    fn replay_kind(&mut self, id: &KafkaString, kind: impl GroupKind, is_recorded: bool) {
        if self.groups.contains_key(id) {
            self.set_kind(id, Box::new(kind));
        } else {
            self.insert(kind);
        }
        if let Some(group) = self.groups.get_mut(id) {
            group.is_recorded = is_recorded;
        }
    }

    fn replay_group(&mut self, id: &KafkaString, value: Option<&GroupMetadataValue>) {
        match value {
            Some(value) => self.replay_kind(id, ClassicGroup::loaded(detached_text(id), value), true),
            None => self.replay_end::<ClassicGroup>(id),
        }
    }

    /// Applies the tombstone of a group of the kind `K`. Any remaining offsets stay, in a group that only has offsets.
    pub(super) fn replay_end<K: GroupKind>(&mut self, id: &KafkaString) {
        match self.groups.get(id).filter(|group| group.kind.is::<K>()) {
            Some(group) if group.offsets.is_empty() => self.remove_group(id),
            Some(_) => self.replay_new(id),
            None => {}
        }
    }

    /// Applies any other record of a group of the kind `K`. A record with a value creates the group if necessary. A
    /// tombstone does not, because it may be left over from a group that was deleted or converted.
    pub(super) fn replay_part<K: GroupKind>(
        &mut self,
        id: &KafkaString,
        has_value: bool,
        new: impl FnOnce(KafkaString) -> K,
        apply: impl FnOnce(&mut K),
    ) {
        if has_value && self.group::<K>(id).is_none() {
            self.replay_kind(id, new(detached_text(id)), true);
        }
        let Some(group) = self.groups.get_mut(id).and_then(|group| group.kind.downcast_mut::<K>()) else { return };
        let before = group.bytes();
        apply(group);
        self.bytes = self.bytes - before + group.bytes();
    }

    /// Starts the sessions of all members after a load.
    pub fn resume(&mut self, now: Now) {
        self.expiry_at = now.monotonic.plus_ms(self.settings.retention_check_interval_ms);
        let ids: Vec<_> = self.groups.keys().cloned().collect();
        for id in ids {
            self.with_kind(now, &id, |kind, context| kind.resume(context));
        }
        assert_eq!(self.append_count(), 0, "members that were just loaded have not joined again");
    }
}
