//! The files and directories of logs, and the checkpoints of a data directory.

pub(crate) mod checkpoints;
mod directories;
pub(crate) mod failed_sync;
mod floor;
mod folders;
mod journal;
mod locations;
mod move_folders;
pub(crate) mod reserve_file;
mod run_file;
mod segment_files;
pub(crate) mod unusable;

pub(crate) use self::checkpoints::{
    Availability, CheckpointOffsets, CheckpointScope, CheckpointTexts, Checkpoints, LogName, LowerEntries,
    RECOVERY_POINTS,
};
pub(crate) use self::directories::{DirectoryUse, FailingLogs, LogDirectories, LogDirectory};
pub(super) use self::failed_sync::is_device_error;
pub(super) use self::floor::Credit;
pub(super) use self::folders::ensure_owned;
pub(crate) use self::folders::{Fate, PARTITION_METADATA, has_log, remove_topics, remove_tree, retire_refused};
pub(crate) use self::journal::Journal;
pub(super) use self::journal::file::JournalFile;
pub(super) use self::journal::is_missing;
pub(crate) use self::journal::missing::has_lost_journal;
pub(crate) use self::journal::replay::replay_all;
pub(crate) use self::locations::{Location, LogLocations};
pub(super) use self::move_folders::UNFINISHED;
pub(crate) use self::move_folders::{MoveFolder, rename_folder};
pub(crate) use self::reserve_file::{Priority, Reserve};
pub(crate) use self::run_file::{CLEAN_SHUTDOWN, RunFile};
pub(super) use self::segment_files::{
    SEGMENT_FILES, open_active, path_of, remove_all, remove_segment, remove_segments_durably, staged_path_of, sync_file,
};
pub(super) use self::unusable::{corruption_remedy, lost_remote_epochs};
pub(crate) use self::unusable::{is_unusable_log, report_unusable_log, unusable_log};
