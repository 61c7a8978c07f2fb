//! The partitions' logs on disk. This module carries out the decisions of `corelane_core::partition` and
//! `corelane_core::log`.
//!
//! Each partition has a [`PartitionLog`] on the shard that owns it. Its parts keep their fields to themselves, each in
//! its own module. The flows that need several parts are methods of `PartitionLog`.
//!
//! Large operations that are rare, such as opening, cleaning and truncating, return boxed futures and are never
//! inlined. Their code would otherwise be compiled again into each caller.
//!
//! A recovery cuts only data that a crash can have torn. Other damage takes that one partition offline. The small
//! writes that a start, an election or a deletion needs go through `files::reserve_file`.

mod disk;
mod jobs;
mod local;
mod log;
mod remote;

pub(crate) use corelane_core::record::AppendError;
pub(crate) use corelane_core::replication::PartitionKey;

pub(crate) use self::disk::{
    Availability, CLEAN_SHUTDOWN, CheckpointOffsets, CheckpointScope, CheckpointTexts, Checkpoints, DirectoryUse,
    FailingLogs, Fate, Journal, Location, LogDirectories, LogDirectory, LogLocations, LogName, LowerEntries,
    MoveFolder, PARTITION_METADATA, Priority, RECOVERY_POINTS, Reserve, RunFile, checkpoints, failed_sync, has_log,
    has_lost_journal, is_unusable_log, remove_topics, remove_tree, rename_folder, replay_all, report_unusable_log,
    reserve_file, retire_refused, unusable, unusable_log,
};
pub(crate) use self::jobs::{
    CleaningLimits, CleaningPermits, DirtyLog, Doubted, EarlierSegments, InstallError, LogCopy, LogMove, LogMoves,
    MoveError, MoveId, SwitchError, Target, key_bytes_for,
};
pub(crate) use self::local::{
    BatchList, BatchQuery, Cached, DeleteRecordsItem, LeaderEpochFile, OpenFiles, Place, SegmentCopy, SharedClock,
    Snapshot, TailCache, await_directory, delete_records, producers, scan_whole,
};
pub(crate) use self::log::{
    Acks, AppendItem, AppendResult, AppendResults, Appended, BEHIND_REFUSAL, ConfirmSettings, DueLogs, EpochEndItem,
    EpochEndResult, Incoming, Interest, ListItem, ListResult, ListTarget, LogOrError, LogView, MarkerItem, OnProgress,
    OpenOptions, PartitionLog, ProducerTotal, Range, ReadItem, ReadResult, SegmentsItem, State, VerifyWithCoordinator,
    Watch, Watcher, WideWindows, WriteBatcher, list_offset, open_partition_log, read, readable, segment_offsets,
    unless_stalled,
};
pub use self::log::{PartitionReport, UnsyncedReport};
pub(crate) use self::remote::{
    CheckStore, Freshness, HistoryResult, MetadataUnavailable, NodeDownloads, RemoteRecords, RemoteTier, SampledSegment,
};
