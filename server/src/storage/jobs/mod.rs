//! Removes records from logs: by retention, by compaction, and by truncation.

mod cleaning_permits;
pub(crate) mod compaction;
pub(crate) mod cut_records;
mod moves;
pub(crate) mod tiered;

pub(crate) use self::cleaning_permits::CleaningPermits;
pub(crate) use self::compaction::{CleaningLimits, DirtyLog, key_bytes_for};
pub(super) use self::compaction::{CleaningState, PassError};
pub(super) use self::cut_records::CutRecords;
pub(super) use self::moves::MoveState;
pub(crate) use self::moves::copy::LogCopy;
pub(crate) use self::moves::switch::{SwitchError, Target};
pub(crate) use self::moves::table::{LogMove, LogMoves, MoveError, MoveId};
pub(super) use self::tiered::ending::DeletionRequest;
pub(crate) use self::tiered::ending::EarlierSegments;
pub(crate) use self::tiered::install::InstallError;
pub(crate) use self::tiered::lost_markers::Doubted;
pub(super) use self::tiered::lost_markers::LostMarkers;
