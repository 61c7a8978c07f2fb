//! Our own facts about a copy, for which Kafka has no record.
//!
//! They are tagged fields in its custom metadata. Kafka does not look into that, and the plugin skips tags that it does
//! not know.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::segment::RemoteSegment;
use crate::protocol::wire::{Reader, Writer};

/// They are far from the tags of the plugin, which counts from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    /// See [`super::log_start`].
    LogStart = 10_000,
    /// The store has confirmed the checksums of its objects, or they were read back.
    Confirmed = 10_001,
    /// It is deleted because other copies or local segments have its records, and not because they have expired.
    Replaced = 10_002,
}

impl RemoteSegment {
    #[must_use]
    pub fn has(&self, tag: Tag) -> bool {
        self.field(tag).is_some()
    }

    /// With a tag that needs no value, unless its custom metadata is not the plugin's.
    #[must_use]
    pub fn marked(&self, tag: Tag) -> Self {
        self.with_field(tag, Bytes::from_static(&[1])).unwrap_or_else(|| self.clone())
    }

    pub(super) fn field(&self, tag: Tag) -> Option<Bytes> {
        self.fields()?.remove(&(tag as u32))
    }

    /// `None` if its custom metadata is not the plugin's.
    pub(super) fn with_field(&self, tag: Tag, value: Bytes) -> Option<Self> {
        let mut fields = self.fields()?;
        fields.insert(tag as u32, value);
        let mut writer = Writer::new();
        writer.unsigned_varint(u32::try_from(fields.len()).ok()?);
        for (tag, value) in fields {
            writer.unsigned_varint(tag);
            writer.unsigned_varint(u32::try_from(value.len()).ok()?);
            writer.raw(&value);
        }
        Some(Self { custom_metadata: Some(writer.into_bytes()), ..self.clone() })
    }

    fn fields(&self) -> Option<BTreeMap<u32, Bytes>> {
        let mut fields = BTreeMap::new();
        if let Some(bytes) = self.custom_metadata.as_ref().filter(|bytes| !bytes.is_empty()) {
            let mut reader = Reader::new(bytes.clone());
            let read = reader.tagged_fields(&mut |tag, reader| {
                fields.insert(tag, reader.take(reader.remaining())?);
                Ok(true)
            });
            read.and_then(|()| reader.finish()).ok()?;
        }
        Some(fields)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{LeaderEpoch, NodeId, Offset, Timestamp};
    use crate::remote::history::RemoteHistory;
    use crate::remote::log_start::RecordedStart;
    use crate::remote::replay::tests::segment;
    use crate::remote::segment::{SegmentChange, SegmentState};

    fn history_with(copy: &RemoteSegment) -> RemoteHistory {
        let mut history = RemoteHistory::default();
        history.apply(SegmentChange::Add(copy.clone()));
        history.apply(copy.marked(Tag::Confirmed).update(SegmentState::CopyFinished, NodeId(1), Timestamp(0)));
        history
    }

    #[test]
    fn a_recorded_log_start_keeps_the_confirmation() {
        let copy = segment(1);
        let mut history = history_with(&copy);
        let start = RecordedStart { epoch: LeaderEpoch(0), offset: Offset(15) };
        assert!(history.apply(start.update(history.get(copy.id).unwrap(), NodeId(1), Timestamp(0)).unwrap()));
        let known = history.get(copy.id).unwrap();
        assert_eq!([copy.has(Tag::Confirmed), known.has(Tag::Confirmed)], [false, true]);
        assert_eq!(RecordedStart::of(known), Some(start));
    }

    #[test]
    fn the_deletion_of_a_replaced_copy_does_not_explain_a_gap_before_it() {
        for (deleted, expected) in [(segment(1), 20), (segment(1).marked(Tag::Replaced), 0)] {
            let mut history = history_with(&segment(1));
            assert!(history.apply(deleted.update(SegmentState::DeletionStarted, NodeId(1), Timestamp(0))));
            assert_eq!(history.deleted_to(), Offset(expected));
        }
    }
}
