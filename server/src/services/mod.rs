//! x

pub(crate) mod checkpoint_writer;
pub(crate) mod housekeeping;
pub(crate) mod log_deletion;
pub(crate) mod metadata_updates;
pub(crate) mod role_changes;
pub(crate) mod slow_logs;
