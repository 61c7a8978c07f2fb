//! Group coordinators, which manage membership, assignments and committed offsets.
//!
//! The shard that leads a partition of `__consumer_offsets` coordinates the groups that map to it
//! ([`coordinator_partition`](crate::coordinator::coordinator_partition)). One [`GroupCoordinator`] serves one such
//! partition. It keeps all durable state there in Kafka's record format, so Kafka's tools read our records and we read
//! theirs.
//!
//! The coordinator does no I/O. Its inputs are requests, the time and the results of appends. Its outputs are answers
//! and appends, as [`Effect`]s in order. An answer that promises durability leaves only after its append was
//! acknowledged.
//!
//! Every request gets exactly one answer. Committed offsets always equal those that a restart would read from the
//! acknowledged log. Each kind of group is a folder behind the trait `GroupKind`.
//!
//! | in | when |
//! | --- | --- |
//! | [`GroupLoader`], batch by batch, then [`finish`](GroupLoader::finish) | the partition was opened, or this broker became its leader |
//! | [`handle`](GroupCoordinator::handle) | a request came |
//! | [`on_append`](GroupCoordinator::on_append) | the high watermark passed an append, or it failed |
//! | [`on_time`](GroupCoordinator::on_time) | [`next_deadline`](GroupCoordinator::next_deadline) is over |
//! | [`on_end_marker`](GroupCoordinator::on_end_marker) | the end of a transaction was written to the partition |
//! | [`metadata_changed`](GroupCoordinator::metadata_changed) | there is another state of the metadata |
//! | [`note_newest`](GroupCoordinator::note_newest), [`note_current`](GroupCoordinator::note_current) | before a request about offsets; after the load |
//! | [`forget_deleted_topics`](GroupCoordinator::forget_deleted_topics), for each group | topics may be gone |
//! | [`on_share_state`](GroupCoordinator::on_share_state) | the share coordinators have answered a job |
//! | [`on_assigned`](GroupCoordinator::on_assigned) | the assignor of a large group has finished |
//! | [`resign`](GroupCoordinator::resign) | the partition is led elsewhere, or its log is fenced |

#![deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation)]
#![cfg_attr(test, allow(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation))]

mod classic;
mod commit;
mod consumer;
mod context;
mod coordinator;
mod deleted_topics;
mod kind;
mod listing;
mod load;
mod log_record;
mod member_cost;
mod message;
mod offsets;
mod partitions;
mod progress;
mod record_key;
mod removal;
mod settings;
mod share;
mod streams;
mod subscriptions;
mod timing;
mod topic_history;
mod versions;

pub use consumer::{AssignmentJob, Assignor, NewTargets, Part as ConsumerGroupPart, PatternMatches, PatternSearch};
pub use coordinator::GroupCoordinator;
pub use listing::{LISTED_GROUPS_MAX, short_list_filter};
pub use load::{GroupLoader, LoadError, LoadReport};
pub use log_record::{
    CommittedOffset, DecodedRecord, LogRecordError, OffsetKey, decode_log_record, group_record, group_tombstone,
    offset_record, offset_tombstone,
};
pub use message::{
    Answer, DeleteGroup, DescribeConsumerGroup, DescribeGroup, DescribeStreamsGroup, Effect, ListGroups, OffsetFetch,
    Request, RequestContext,
};
pub use progress::GroupProgress;
pub use settings::{ConsumerSettings, GroupSettings, MigrationPolicy};
pub use share::{
    ChangeOffsets, DescribeShareGroup, Failures, ListStatePartitions, OffsetsChange, Part as ShareGroupPart,
    ShareGroupSettings, StateChange, StateJob,
};
pub use streams::{
    Part as StreamsGroupPart, StreamsHeartbeatAnswer, StreamsSettings, TaskSettings, TopicCreations, TopicSelection,
    topology_topics,
};
pub use timing::{Timing, TimingSettings};
pub use versions::{offset_fetch_groups, offset_fetch_response};

pub use crate::coordinator::OFFSETS_TOPIC_NAME;

#[cfg(test)]
mod tests;
