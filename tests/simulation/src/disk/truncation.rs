//! Faults that strike in the middle of a truncation, which random faults hardly ever do.

use super::{Crash, Disk, Operation};

/// A fault that follows the truncation of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterTruncation {
    /// The process is killed before it syncs the truncation.
    Kill,
    /// The next sync fails.
    FailSync,
    /// The disk is full, and stays full when files are removed.
    FillDisk,
    /// The checkpoint files cannot be replaced.
    RefuseCheckpoints,
}

impl Disk {
    /// Injects [`after_truncation`](Self::after_truncation) if `operation` truncates synced bytes of a segment.
    pub(super) fn strike_if_truncation(&mut self, operation: &Operation) {
        let Some(fault) = self.after_truncation.filter(|_| self.truncates_synced_segment(operation)) else { return };
        self.after_truncation = None;
        match fault {
            AfterTruncation::Kill => self.crash_at(self.points, Crash::Kill),
            AfterTruncation::FailSync => self.faults.failing_sync = Some(self.syncs),
            AfterTruncation::FillDisk => self.faults.blocks_bytes = Some(0),
            AfterTruncation::RefuseCheckpoints => self.faults.refuses_checkpoints = true,
        }
    }

    fn truncates_synced_segment(&self, operation: &Operation) -> bool {
        let Operation::Truncate(inode, len) = operation else { return false };
        let mut names = self.names.inodes().filter_map(|directory| self.names.list(directory).ok()).flatten();
        self.files.get(inode).is_some_and(|file| *len < file.durable().len())
            && names.any(|(name, named)| named == inode && name.ends_with(".log"))
    }
}
