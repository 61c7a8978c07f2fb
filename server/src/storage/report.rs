//! The state of a log, for metrics.

use corelane_core::partition::Leadership;

use super::PartitionLog;
use crate::metrics::report::PartitionReport;
use crate::sys::Sys;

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
            unsynced: self.unsynced.report(self.sys.now()),
        }
    }
}
