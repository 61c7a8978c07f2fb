//! The requests of a share coordinator, and their answers.

use std::sync::Arc;

use corelane_core::base::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};

use super::handover::Handover;
use crate::coordinator::{Append, RequestId};

/// A partition for which a share group has state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatePartition {
    pub topic: TopicId,
    pub index: PartitionIndex,
}

/// The group epoch at which a share partition was initialized. A reset of its offset raises it, which fences writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateEpoch(pub i32);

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
    pub handover: Option<Arc<Handover>>,
}

/// The progress of a share partition. The start offset and the count are -1 if it has no state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    pub state_epoch: StateEpoch,
    pub leader_epoch: LeaderEpoch,
    /// The state knows no record of a later epoch. Kafka never says so.
    pub is_epoch_exact: bool,
    pub start: Offset,
    pub delivery_complete_count: i32,
}

/// Names a share partition. The group comes last, so that most comparisons end before its id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateKey {
    pub partition: StatePartition,
    /// The coordinator keeps it, so it must not be a range of a request's frame.
    pub group: KafkaString,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Initialize(Initialize),
    /// Also fences the leaders of earlier epochs.
    Read(LeaderEpoch),
    Write(Write),
    Delete,
    Summarize {
        asks_if_exact: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub key: StateKey,
    pub operation: Operation,
}

/// The result of an operation that has succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    State(StoredState),
    Summary(Summary),
}

pub type Answer = Result<Outcome, ApiError>;

/// An error with the usual message of its code.
#[must_use]
pub fn refusal(code: ErrorCode) -> ApiError {
    ApiError::new(code, standard_message(code))
}

/// The message of an error without details. Kafka's tools print these, so they are Kafka's.
#[must_use]
pub fn standard_message(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => "This server does not host this topic-partition.",
        ErrorCode::INVALID_GROUP_ID => "The group id is invalid.",
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => "Topic authorization failed.",
        ErrorCode::GROUP_AUTHORIZATION_FAILED => "Group authorization failed.",
        ErrorCode::NON_EMPTY_GROUP => "The group is not empty.",
        code => code.message(),
    }
}

/// Permits a move of the log's start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prune {
    pub start: Offset,
    /// The records up to here replace those below `start`, so they must reach the device first.
    pub replaced_by: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Append(Append),
    Answer(RequestId, Answer),
    Prune(Prune),
}

/// Converts the state batches of a message or a record. The schema gives each of them a type of its own.
macro_rules! state_batches {
    (from $batches:expr) => {
        $batches
            .iter()
            .map(|batch| $crate::share::state::StateBatch {
                first: corelane_core::base::Offset(batch.first_offset),
                last: corelane_core::base::Offset(batch.last_offset),
                state: $crate::share::state::DeliveryState(batch.delivery_state),
                delivery_count: batch.delivery_count,
            })
            .collect::<Vec<_>>()
    };
    (for $module:ident, $batches:expr) => {
        $batches
            .iter()
            .map(|batch| $module::StateBatch {
                first_offset: batch.first.0,
                last_offset: batch.last.0,
                delivery_state: batch.state.0,
                delivery_count: batch.delivery_count,
            })
            .collect()
    };
}
pub(super) use state_batches;
