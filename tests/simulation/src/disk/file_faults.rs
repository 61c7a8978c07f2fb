//! Faults of a single file.

use std::path::Path;

use super::names::Inode;
use super::{Disk, Operation};

/// It lasts until it is taken back, or the machine crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFault {
    /// Writes fail with EIO, part of them done.
    FailWrites,
    /// Syncs fail with EIO and lose pages.
    FailSyncs,
    /// Syncs and direct writes take so much longer.
    Delay { ms: u64 },
}

impl Disk {
    pub(crate) fn set_file_fault(&mut self, path: &Path, fault: Option<FileFault>) {
        let inode = self.names.find(path).expect("the file exists");
        self.file_faults.remove(&inode);
        self.file_faults.extend(fault.map(|fault| (inode, fault)));
    }

    pub(super) fn has_fault(&self, inode: Inode, fault: FileFault) -> bool {
        self.file_faults.get(&inode) == Some(&fault)
    }

    pub(crate) fn file_delay_ms(&self, operation: &Operation) -> u64 {
        let (Operation::Sync(inode) | Operation::WriteBlocks(inode, ..) | Operation::WriteDirect(inode, ..)) =
            operation
        else {
            return 0;
        };
        if let Some(FileFault::Delay { ms }) = self.file_faults.get(inode) { *ms } else { 0 }
    }
}
