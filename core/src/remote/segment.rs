//! A remote segment, as the metadata topic describes it.

use bytes::Bytes;

use crate::base::{NodeId, Offset, Timestamp, Uuid};
use crate::log::epochs::EpochEntry;

/// The life of a remote segment. The numbers are those of the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SegmentState {
    CopyStarted = 0,
    CopyFinished = 1,
    DeletionStarted = 2,
    DeletionFinished = 3,
}

impl SegmentState {
    /// Whether a record may change this state to `next`. Kafka drops other records too.
    #[must_use]
    pub fn may_become(self, next: Self) -> bool {
        self == next
            || matches!(
                (self, next),
                (Self::CopyStarted, Self::CopyFinished | Self::DeletionStarted)
                    | (Self::CopyFinished, Self::DeletionStarted)
                    | (Self::DeletionStarted, Self::DeletionFinished)
            )
    }
}

/// One attempt to copy a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    pub id: Uuid,
    pub start: Offset,
    /// The offset after its last. Records and manifests have the last offset itself.
    pub end: Offset,
    pub max_timestamp: Timestamp,
    /// The writer of its latest record.
    pub broker: NodeId,
    /// The time of that record.
    pub event_time: Timestamp,
    /// Ascending by epoch. Kafka also lists epochs without records, which share their start with the next one.
    pub epochs: Vec<EpochEntry>,
    /// Size of its `.log`.
    pub bytes: u64,
    /// The plugin's tagged fields, which may name other keys for the objects.
    pub custom_metadata: Option<Bytes>,
    pub state: SegmentState,
    /// It is known to have no transaction index (`txnIdxEmpty`).
    pub has_no_aborts: bool,
}

/// A later record about a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentUpdate {
    pub id: Uuid,
    pub state: SegmentState,
    pub broker: NodeId,
    pub event_time: Timestamp,
    pub custom_metadata: Option<Bytes>,
}

/// The content of one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SegmentChange {
    Add(RemoteSegment),
    Update(SegmentUpdate),
}

impl RemoteSegment {
    /// The record that takes it to `state`.
    #[must_use]
    pub fn update(&self, state: SegmentState, broker: NodeId, event_time: Timestamp) -> SegmentChange {
        let custom_metadata = self.custom_metadata.clone();
        SegmentChange::Update(SegmentUpdate { id: self.id, state, broker, event_time, custom_metadata })
    }
}
