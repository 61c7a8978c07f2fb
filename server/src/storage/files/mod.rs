//! The files and directories of logs, and the checkpoints of a data directory.

pub(crate) mod checkpoints;
pub(crate) mod directory;
pub(crate) mod failed_sync;
pub(crate) mod leader_epoch_file;
pub(crate) mod log_directories;
pub(crate) mod log_files;
pub(crate) mod log_locations;
pub(crate) mod open_files;
pub(crate) mod reserve_file;
pub(crate) mod run_file;
pub(crate) mod segment_lock;
pub(crate) mod segments;
