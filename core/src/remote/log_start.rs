//! The log start that DeleteRecords leaves in the metadata topic, for a leader that has lost its log.
//!
//! It is a [tag](super::tags) of a finished copy.

use super::segment::{RemoteSegment, SegmentChange, SegmentState};
use super::tags::Tag;
use crate::base::{LeaderEpoch, NodeId, Offset, Timestamp};
use crate::protocol::wire::Reader;

/// A leader's log start. The later epoch counts, because an unclean election can use deleted offsets again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordedStart {
    pub epoch: LeaderEpoch,
    pub offset: Offset,
}

impl RecordedStart {
    pub(super) fn of(segment: &RemoteSegment) -> Option<Self> {
        let mut reader = Reader::new(segment.field(Tag::LogStart)?);
        Some(Self { epoch: LeaderEpoch(reader.i32().ok()?), offset: Offset(reader.i64().ok()?) })
    }

    /// The record that says that `segment` is finished, and has this start. `None` if its custom metadata is not the
    /// plugin's.
    #[must_use]
    pub fn update(self, segment: &RemoteSegment, broker: NodeId, event_time: Timestamp) -> Option<SegmentChange> {
        let value = [&self.epoch.0.to_be_bytes()[..], &self.offset.0.to_be_bytes()].concat();
        Some(segment.with_field(Tag::LogStart, value.into())?.update(SegmentState::CopyFinished, broker, event_time))
    }
}
