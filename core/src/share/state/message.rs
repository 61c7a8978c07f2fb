//! The requests of a share coordinator, and their answers.

use crate::base::{LeaderEpoch, Offset, PartitionIndex, TopicId};

/// A partition for which a share group has state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatePartition {
    pub topic: TopicId,
    pub index: PartitionIndex,
}

/// The group epoch at which a share partition was initialized. A reset of its offset raises it, which fences writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateEpoch(pub i32);

impl StateEpoch {
    /// The sender asks for no check.
    pub const NONE: Self = Self(-1);
}

/// The stored state of an offset. The coordinator only compares these numbers, so it keeps unknown ones too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeliveryState(pub i8);

impl DeliveryState {
    pub const AVAILABLE: Self = Self(0);
    pub const ACKNOWLEDGED: Self = Self(2);
    /// The record is on its way to the dead-letter topic (KIP-1191).
    pub const ARCHIVING: Self = Self(3);
    pub const ARCHIVED: Self = Self(4);
}

/// Consecutive offsets with the same state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    pub first: Offset,
    /// Inclusive.
    pub last: Offset,
    pub state: DeliveryState,
    pub delivery_count: i16,
}

/// Creates the state of a share partition, or replaces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Initialize {
    pub state_epoch: StateEpoch,
    /// With -1, the partition's leader chooses by `share.auto.offset.reset`.
    pub start: Offset,
}

/// Changes that the leader of a partition merges into the stored state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub state_epoch: StateEpoch,
    pub leader_epoch: LeaderEpoch,
    /// With -1, the start offset stays.
    pub start: Offset,
    /// The number of acknowledged and archived offsets from the start offset on.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
}

/// The state from which the leader of a partition continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredState {
    pub state_epoch: StateEpoch,
    pub start: Offset,
    /// Sorted and disjoint. None lies below `start`.
    pub batches: Vec<StateBatch>,
}

/// The progress of a share partition. The start offset and the count are -1 if it has no state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    pub state_epoch: StateEpoch,
    pub leader_epoch: LeaderEpoch,
    pub start: Offset,
    pub delivery_complete_count: i32,
}
