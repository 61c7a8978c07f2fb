//! The work on the local part of a tiered log. `tiering` decides when it is due.

mod ending;
mod install;
mod local_segments;
mod lost_markers;

pub(crate) use self::ending::{EarlierSegments, request_remote_deletion, settle_local_start, takes_earlier_segments};
pub(crate) use self::install::{follow_behind_remote, lead_behind_remote};
pub(crate) use self::local_segments::{end_active_segment, expire_below, file_times, remove_copied_segments};
pub(crate) use self::lost_markers::restore_markers;
