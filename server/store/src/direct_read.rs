//! Reads a range of a file past the page cache, which saves its pages and a copy.

use std::fs::File;

use bytes::Bytes;
use corelane_core::limits::BLOCK_BYTES;
use rustix::fs::{AtFlags, OFlags, StatxFlags, fcntl_getfl, fcntl_setfl, statx};
use rustix::io::pread;

use crate::range_buffers::RangeBuffer;

/// `None` if the caller must read through the page cache, which also names the cause of an error.
pub(crate) fn read(file: &File, start: u64, bytes: usize) -> Option<Bytes> {
    if !has_direct_io(file) {
        return None;
    }
    let usual = fcntl_getfl(file).ok()?;
    fcntl_setfl(file, usual | OFlags::DIRECT).ok()?;
    let contents = read_blocks(file, start, bytes);
    fcntl_setfl(file, usual).ok()?;
    contents
}

/// btrfs, ZFS, tmpfs and FUSE state no alignment. They accept the flag, but may copy or cache all the same.
fn has_direct_io(file: &File) -> bool {
    statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN)
        .is_ok_and(|it| (1..=BLOCK_BYTES).contains(&(it.stx_dio_offset_align.max(it.stx_dio_mem_align) as usize)))
}

fn read_blocks(file: &File, start: u64, bytes: usize) -> Option<Bytes> {
    let skipped = (start % BLOCK_BYTES as u64) as usize;
    let block_bytes = (skipped + bytes).next_multiple_of(BLOCK_BYTES);
    let mut buffer = RangeBuffer::take(BLOCK_BYTES + block_bytes);
    let padding = buffer.bytes.as_ptr().align_offset(BLOCK_BYTES);
    let read_bytes = pread(file, &mut buffer.bytes[padding..padding + block_bytes], start - skipped as u64).ok()?;
    let wanted = padding + skipped..padding + skipped + bytes;
    (skipped + bytes <= read_bytes).then(|| buffer.freeze().slice(wanted))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn blocks_give_exactly_the_range_and_nothing_beyond_the_end() {
        let contents: Vec<u8> = (0..50_000_u32).map(|it| (it % 251) as u8).collect();
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&contents).unwrap();
        for (start, end) in [(0, 4_096), (1, 4_097), (4_095, 50_000), (8_192, 8_193), (0, 50_000)] {
            assert_eq!(read_blocks(&file, start as u64, end - start).unwrap(), contents[start..end]);
            let direct = read(&file, start as u64, end - start);
            assert_eq!(direct.as_deref(), has_direct_io(&file).then_some(&contents[start..end]));
        }
        assert_eq!(read(&file, 40_000, 10_001), None);
        assert!(!fcntl_getfl(&file).unwrap().contains(OFlags::DIRECT));
    }
}
