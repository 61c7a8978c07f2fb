//! The logic of a partition's log: file names and formats, indexes, rolling, producer state and recovery.
//!
//! Files, formats and names are Apache Kafka's, so that either can start on the other's directory. Nothing here
//! touches a file; the server reads and writes what these functions say.

#![deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation)]
#![cfg_attr(test, allow(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation))]

pub mod aborted;
pub mod blocks;
pub mod checkpoint;
pub mod clean_shutdown;
pub mod compaction;
pub mod cut_file;
pub mod epochs;
pub mod fuzz;
pub mod index;
pub mod journal;
pub mod meta_properties;
pub mod names;
pub mod partition_metadata;
pub mod producers;
pub mod read_plan;
pub mod recovery;
pub mod retention;
pub mod retention_clock;
pub mod roll;
pub mod segment_offsets;
pub mod write_behind;

pub use blocks::{Block, BlockTail};
pub use checkpoint::{OffsetCheckpoint, TextError, TextProblem};
pub use clean_shutdown::CleanShutdown;
pub use compaction::CompactionRules;
pub use epochs::{EpochEntry, LeaderEpochs};
pub use index::{IndexBuilder, IndexOptions, OffsetEntry, TimeEntry};
pub use meta_properties::{MetaProperties, is_reserved_directory_id};
pub use names::{PartitionDirectory, SegmentFile, SegmentFileKind};
pub use partition_metadata::PartitionMetadata;
pub use producers::{ProducerStates, ProducerVerdict};
pub use recovery::{LogPlan, PreviousRun, SegmentFacts, SegmentPlan, SegmentScan};
pub use retention::{RetainedSegment, RetentionRules};
pub use roll::{RollReason, RollRules};
