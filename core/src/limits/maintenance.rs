//! Bounds of maintenance and rolling restarts.

/// The pause between two steps of the controller.
pub const MAINTENANCE_STEP_MS: u64 = 100;

/// A step looks at every partition. So many of them add a millisecond to its pause.
pub const MAINTENANCE_PARTITIONS_PER_MS: usize = 50;

/// Topics that a refusal names.
pub const MAINTENANCE_TOPICS_NAMED_MAX: usize = 20;

/// The time in which the installed program must have checked the settings.
pub const RESTART_CHECK_MS_MAX: u64 = 60_000;

/// The part of that program's error that is reported.
pub const RESTART_FAILURE_BYTES_MAX: u64 = 2_000;
