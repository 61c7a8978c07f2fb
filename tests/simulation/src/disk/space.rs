//! Disk space: files take whole blocks, and may have preallocated some past their end.

use std::io;

use super::Disk;
use super::names::Inode;

const BLOCK_BYTES: usize = 4096;

impl Disk {
    /// Bytes of the blocks that files take.
    #[must_use]
    pub fn taken_bytes(&self) -> u64 {
        self.names.inodes().map(|inode| self.blocks_end(inode) as u64).sum()
    }

    /// Bytes of the free blocks; `None` without a limit.
    #[must_use]
    pub fn free_bytes(&self) -> Option<u64> {
        self.faults.blocks_bytes.map(|all| all.saturating_sub(self.taken_bytes()))
    }

    /// Bytes that may still be written; `None` without a limit. Only a limit makes this walk over all files.
    pub(super) fn capacity_left(&self) -> Option<usize> {
        let capacity = usize::try_from(self.faults.capacity_bytes?).ok()?;
        let written = self.files.values().filter(|file| !file.is_preallocated);
        Some(capacity.saturating_sub(written.map(|file| file.cached().len()).sum()))
    }

    /// Gives a file blocks up to `end` without changing its length.
    ///
    /// # Errors
    /// `StorageFull`, and nothing is reserved.
    pub fn reserve(&mut self, inode: Inode, end: usize) -> io::Result<()> {
        self.reach_file(inode)?;
        self.finish_late_write(inode);
        if self.fits(inode, end).is_some() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        // Files have no holes here. Noted as reserved, these blocks would outlive a length that a loss of power undoes.
        if end <= self.len(inode) {
            return Ok(());
        }
        let reserved = self.reserved.entry(inode).or_default();
        *reserved = end.next_multiple_of(BLOCK_BYTES).max(*reserved);
        Ok(())
    }

    /// The length at which a file that grows to `end` runs out of space; `None` if it fits.
    pub(super) fn fits(&self, inode: Inode, end: usize) -> Option<usize> {
        let free = usize::try_from(self.free_bytes()?).unwrap_or(usize::MAX);
        let blocks_end = self.blocks_end(inode);
        let grows = end.next_multiple_of(BLOCK_BYTES).saturating_sub(blocks_end);
        (grows > free).then(|| blocks_end + free / BLOCK_BYTES * BLOCK_BYTES)
    }

    fn blocks_end(&self, inode: Inode) -> usize {
        self.len(inode).next_multiple_of(BLOCK_BYTES).max(self.reserved.get(&inode).copied().unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use corelane_server::sys::OpenMode;

    use super::*;
    use crate::disk::Crash;
    use crate::random::Random;

    /// The bytes that a file takes after a loss of power has undone its length of two blocks.
    fn taken_after_reserving(end: usize) -> u64 {
        let mut disk = Disk::new(Random::new(0, "disk"));
        let inode = disk.open("/file".as_ref(), OpenMode::Create).unwrap();
        disk.file(inode).truncate(2 * BLOCK_BYTES);
        disk.reserve(inode, end).unwrap();
        disk.keeps_only_names = true;
        disk.crash_now(Crash::PowerLoss);
        disk.crash();
        assert_eq!(disk.len(inode), 0);
        disk.taken_bytes()
    }

    #[test]
    fn only_blocks_past_the_end_outlive_a_lost_length() {
        assert_eq!(taken_after_reserving(2 * BLOCK_BYTES), 0);
        assert_eq!(taken_after_reserving(2 * BLOCK_BYTES + 1), 3 * BLOCK_BYTES as u64);
    }
}
