//! The work that changes the files of a log besides appends: retention, compaction, truncation, moves and tiering.
//!
//! A job takes the guards that it needs from the log. The services decide when it runs.

mod cleaning_permits;
pub(crate) mod compaction;
pub(crate) mod cut_records;
mod moves;
pub(crate) mod retention;
pub(crate) mod tiered;
pub(crate) mod truncation;

pub(super) use self::cleaning_permits::CleaningPermits;
pub(crate) use self::moves::copy::LogCopy;
pub(crate) use self::moves::switch::SwitchError;
pub(super) use self::moves::table::LogMoves;
pub(crate) use self::moves::table::{LogMove, MoveError, MoveId};
