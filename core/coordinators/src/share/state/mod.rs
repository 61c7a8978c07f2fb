//! Share coordinators (KIP-932). They store which records of a partition a share group has finished.
//!
//! One [`ShareCoordinator`] serves one partition of `__share_group_state`, in Kafka's format. Group coordinators
//! initialize and delete the state of a share partition. The partition's leader reads it once, and then writes every
//! acknowledgement.
//!
//! A share partition has a snapshot record, followed by update records. Compaction would drop updates that are still
//! needed. So the coordinator moves the log's start to the oldest current snapshot instead, and repeats the snapshots
//! of idle share partitions (cold snapshots) so that the start can move.
//!
//! One append is in flight, and its changes count once it is acknowledged.

#![deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation)]
#![cfg_attr(test, allow(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation))]

mod coordinator;
mod decision;
mod entry;
mod handover;
mod key;
mod load;
mod log_record;
mod merge;
mod message;
mod ranges;
mod rewind;
mod settings;
#[cfg(test)]
mod tests;
mod wire;

pub use coordinator::ShareCoordinator;
pub use corelane_core::metadata::SHARE_STATE_TOPIC_NAME;
pub use handover::{Handover, Held};
pub use key::{CoordinatorKeys, canonical_key, check_key_bytes};
pub use load::{ShareLoadError, ShareLoadReport, ShareLoader};
pub use log_record::{ShareRecordError, StateRecord, decode_state_record};
pub use message::{
    Answer, DeliveryState, Effect, Initialize, Operation, Outcome, Prune, Request, StateBatch, StateEpoch, StateKey,
    StatePartition, StoredState, Summary, Write, refusal, standard_message,
};
pub use settings::ShareStateSettings;
pub use wire::StateRequest;
