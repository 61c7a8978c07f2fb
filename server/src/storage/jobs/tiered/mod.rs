//! The work on the local part of a tiered log.

pub(super) mod ending;
pub(super) mod install;
pub(super) mod local_segments;
pub(super) mod lost_markers;
