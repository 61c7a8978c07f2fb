//! Direct writes without a sync. The device takes their pages in any order, and one may outlive its process.

use bytes::Bytes;
use corelane_core::limits::BLOCK_BYTES;

use super::names::Inode;
use super::{Begun, Disk, Operation, Outcome};

impl Disk {
    /// Panics if an operation would change a file while a direct write to it is in flight. Linux would let the page
    /// cache and the device disagree, or make the shard wait.
    pub(super) fn assert_no_direct_write(&mut self, operation: &Operation) {
        match operation {
            Operation::Truncate(inode, _) => self.finish_late_write(*inode),
            Operation::Write(inode, ..) | Operation::WriteBlocks(inode, ..) | Operation::WriteDirect(inode, ..) => {
                assert!(!self.late_writes.contains_key(inode), "{operation} meets a write of a killed process");
            }
            _ => return,
        }
        let is_direct = |begun: &&Begun| matches!(begun.operation, Operation::WriteDirect(..));
        for direct in self.in_flight.values().filter(is_direct) {
            assert!(direct.operation.file() != operation.file(), "{operation} meets {}", direct.operation);
        }
    }

    /// Some of the blocks from the first on, or all.
    pub(super) fn write_direct(&mut self, inode: Inode, position: usize, bytes: &Bytes) -> Outcome {
        let blocks = bytes.len() / BLOCK_BYTES;
        let count = if self.random.chance(50) { self.random.index(blocks) + 1 } else { blocks } * BLOCK_BYTES;
        self.file(inode).write(position, &bytes.slice(..count));
        self.journal_use.direct_writes += 1;
        Outcome::Written(count)
    }

    /// Waits for the write that a killed process has left in flight, as `fallocate` and a truncation do.
    pub(super) fn finish_late_write(&mut self, inode: Inode) {
        if let Some((position, bytes)) = self.late_writes.remove(&inode) {
            self.file(inode).write(position, &bytes);
        }
    }

    /// Writes everything to the device, as a clean shutdown of the machine does.
    pub(crate) fn sync_all(&mut self) {
        Vec::from_iter(self.late_writes.keys().copied()).into_iter().for_each(|inode| self.finish_late_write(inode));
        self.files.values_mut().for_each(|file| file.sync(file.changes()));
        self.names.keep_unsynced();
    }
}

impl Operation {
    /// The file whose contents it changes.
    fn file(&self) -> Option<Inode> {
        match self {
            Self::Write(inode, ..)
            | Self::WriteBlocks(inode, ..)
            | Self::WriteDirect(inode, ..)
            | Self::Truncate(inode, _) => Some(*inode),
            _ => None,
        }
    }
}
