//! The state of a log, for metrics.

use corelane_core::base::Offset;
use corelane_core::partition::Leadership;
use corelane_core::replication::PartitionKey;

use super::PartitionLog;
use crate::sys::Sys;

/// Where the log of a partition stands.
#[derive(Clone, Copy, Debug)]
pub struct PartitionReport {
    pub key: PartitionKey,
    /// This broker leads it.
    pub is_led: bool,
    /// It takes no records.
    pub is_failing: bool,
    /// The index of its data directory.
    pub directory: usize,
    pub log_start: Offset,
    /// The offset behind its last record.
    pub log_end: Offset,
    /// The offset behind the last record that consumers see.
    pub high_watermark: Offset,
    /// The offset behind the last record that readers of committed data see.
    pub last_stable_offset: Offset,
    pub segments: usize,
    /// Bytes of all segments.
    pub bytes: u64,
    /// Appends that are not acknowledged yet.
    pub pending_appends: usize,
    pub unsynced: UnsyncedReport,
}

/// Records that are not on the device, and that a loss of power would take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnsyncedReport {
    pub bytes: u64,
    /// Milliseconds since the first of them was written.
    pub age_ms: u64,
}

impl<S: Sys> PartitionLog<S> {
    /// `directory` is the index of the log's data directory.
    pub(crate) fn report(&self, directory: usize) -> PartitionReport {
        let machine = self.machine.borrow();
        PartitionReport {
            key: self.key,
            is_led: matches!(machine.leadership(), Leadership::Ours(_)),
            is_failing: self.is_failing(),
            directory,
            log_start: machine.log_start(),
            log_end: machine.log_end(),
            high_watermark: machine.high_watermark(),
            last_stable_offset: machine.last_stable_offset(),
            segments: machine.segments().len(),
            bytes: machine.segments().iter().map(|segment| segment.bytes).sum(),
            pending_appends: self.pending.len(),
            unsynced: self.writer.unsynced.report(self.sys.now()),
        }
    }
}
