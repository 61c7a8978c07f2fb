//! The log start that DeleteRecords leaves in the metadata topic, for a leader that has lost its log.
//!
//! Kafka has no record for it. So it is a tagged field in the custom metadata of a finished copy. Kafka does not look
//! into that, and the plugin skips tags that it does not know.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::segment::{RemoteSegment, SegmentChange, SegmentState, SegmentUpdate};
use crate::base::{LeaderEpoch, NodeId, Offset, Timestamp};
use crate::protocol::wire::{Reader, Writer};

/// Far from the tags of the plugin, which counts from 0.
const TAG: u32 = 10_000;

/// A leader's log start. The later epoch counts, because an unclean election can use deleted offsets again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordedStart {
    pub epoch: LeaderEpoch,
    pub offset: Offset,
}

impl RecordedStart {
    pub(super) fn of(segment: &RemoteSegment) -> Option<Self> {
        let mut reader = Reader::new(fields_of(segment)?.remove(&TAG)?);
        Some(Self { epoch: LeaderEpoch(reader.i32().ok()?), offset: Offset(reader.i64().ok()?) })
    }

    /// The record that says that `segment` is finished, and has this start. `None` if its custom metadata is not the
    /// plugin's.
    #[must_use]
    pub fn update(self, segment: &RemoteSegment, broker: NodeId, event_time: Timestamp) -> Option<SegmentChange> {
        let mut fields = fields_of(segment)?;
        fields.insert(TAG, [&self.epoch.0.to_be_bytes()[..], &self.offset.0.to_be_bytes()].concat().into());
        let mut writer = Writer::new();
        writer.unsigned_varint(u32::try_from(fields.len()).ok()?);
        for (tag, value) in fields {
            writer.unsigned_varint(tag);
            writer.unsigned_varint(u32::try_from(value.len()).ok()?);
            writer.raw(&value);
        }
        let custom_metadata = Some(writer.into_bytes());
        let state = SegmentState::CopyFinished;
        Some(SegmentChange::Update(SegmentUpdate { id: segment.id, state, broker, event_time, custom_metadata }))
    }
}

fn fields_of(segment: &RemoteSegment) -> Option<BTreeMap<u32, Bytes>> {
    let mut fields = BTreeMap::new();
    if let Some(bytes) = segment.custom_metadata.as_ref().filter(|bytes| !bytes.is_empty()) {
        let mut reader = Reader::new(bytes.clone());
        let read = reader.tagged_fields(&mut |tag, reader| {
            fields.insert(tag, reader.take(reader.remaining())?);
            Ok(true)
        });
        read.and_then(|()| reader.finish()).ok()?;
    }
    Some(fields)
}
