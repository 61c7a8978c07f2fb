//! Replication of partitions between brokers, as decisions without I/O.
//!
//! A follower cuts its log only where the leader's epochs say so, or when its end is outside the leader's local log.
//!
//! | machine | one for each | job |
//! | --- | --- | --- |
//! | [`LeaderReplicas`] | partition that this broker leads | progress of the followers, high watermark, in-sync replicas (ISR), answers to acks=all |
//! | [`IsrRequests`] | broker | takes changes of ISRs to the controller |
//! | [`Fetcher`] | connection to a leader | fetches the partitions that this broker follows |
//! | [`Throttles`] | broker | keeps the copying of the replicas that are being moved to a rate |
//!
//! A follower performs the [steps](FollowerStep) of its fetcher on its log with [`split_records`],
//! [`LeaderOffsets::applied`] and [`truncation_point`].
//!
//! Two rules make an acknowledged record survive an election. Followers acknowledge only by their next fetch offset,
//! never by having been sent records. And the high watermark counts every replica that the controller may consider in
//! sync, including those in pending changes.

#![deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation)]
#![cfg_attr(test, allow(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation))]

mod alter_partition;
mod checksums;
mod fetcher;
mod follower_log;
mod follower_session;
mod isolation;
mod leader;
mod no_room;
mod refetch;
mod remote_start;
mod tail_search;
#[cfg(test)]
mod tests;
mod throttle;
mod versions;

pub use alter_partition::{IsrAnswer, IsrChange, IsrMember, IsrRequests};
pub use checksums::Checksums;
pub use fetcher::{Fetcher, FetcherSettings, FollowerStep, FollowerTask, ReplicaRequest};
pub use follower_log::{FollowerLog, LeaderOffsets, RecordsFault, ReplicatedRecords, split_records, truncation_point};
pub use leader::{FollowerFetch, LeaderLog, LeaderReplicas, ReplicaRules};
pub use no_room::{NO_ROOM_BYTES, no_room_feature, serves_followers_without_room};
pub use refetch::{ANY_REPLICA, Refetch, RefetchFault, RefetchStep, RefetchedSegment, ReplicaOffsets};
pub use remote_start::{LeaderTail, ProducerReplay, ReplayPlan, epochs_up_to, last_epoch_of, newest_copy};
pub use throttle::{Throttle, Throttles};

pub use crate::partition_key::PartitionKey;
