//! Builds the frames of a journal, and decides where they go.

use std::ops::Range;

use zerocopy::IntoBytes;

use super::{Destination, EntryHeader, FileHeader, FrameHeader, MAGIC, RING_START, VERSION, checksum};
use crate::base::FilePosition;
use crate::limits::{BLOCK_BYTES, JOURNAL_FRAME_BYTES_MAX, ZEROED_AHEAD_BYTES_MIN, ZEROED_BYTES};
use crate::log::blocks::{Block, block_start, zeros};

/// The state of a journal's ring. One frame is *open*: it takes entries.
#[derive(Debug)]
pub struct Ring {
    salt: u64,
    pub(super) capacity: u64,
    /// Where the open frame begins.
    head: Checkpoint,
    /// Where the first frame begins that a replay needs.
    pub(super) tail: Checkpoint,
    open_bytes: usize,
    pub(super) file_end: FilePosition,
}

/// The start of a frame. The ring can be freed up to there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Checkpoint {
    /// Counted over all rounds.
    pub(super) position: u64,
    pub(super) sequence: u64,
}

/// A frame to write.
#[derive(Debug)]
pub struct Frame {
    /// The file must first grow by these zeros. Writes into blocks that exist need no commit of the file system.
    pub zeros: Range<FilePosition>,
    pub position: FilePosition,
    /// Whole blocks at the start of the buffer.
    pub bytes: usize,
}

impl Ring {
    #[must_use]
    pub fn new(salt: u64, bytes: u64) -> Self {
        Self {
            salt,
            capacity: block_start(FilePosition(bytes)).0,
            head: Checkpoint::default(),
            tail: Checkpoint::default(),
            open_bytes: size_of::<FrameHeader>(),
            file_end: FilePosition(RING_START as u64),
        }
    }

    /// The size of a buffer for the open frame. Such a frame always fits until the ring is half full.
    #[must_use]
    pub fn buffer_bytes(&self) -> usize {
        let quarter = block_start(FilePosition(self.capacity / 4)).0;
        usize::try_from(quarter).unwrap_or(usize::MAX).min(JOURNAL_FRAME_BYTES_MAX)
    }

    /// Adds an entry to the open frame in `buffer`. False if the buffer or the ring has no room for it.
    pub fn add<'a>(
        &mut self,
        buffer: &mut [u8],
        to: Destination<'_>,
        batches: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> bool {
        let batch_bytes: usize = batches.clone().map(<[u8]>::len).sum();
        let end = self.open_bytes_with(to, batch_bytes);
        let Some(mut space) = buffer.get_mut(self.open_bytes..end) else { return false };
        let Some(header) = self.admit(to, batch_bytes) else { return false };
        put(&mut space, header.as_bytes());
        put(&mut space, to.folder.as_bytes());
        batches.for_each(|slice| put(&mut space, slice));
        true
    }

    /// The size of the open frame with one more entry.
    pub(super) fn open_bytes_with(&self, to: Destination<'_>, batch_bytes: usize) -> usize {
        self.open_bytes + size_of::<EntryHeader>() + to.folder.len() + batch_bytes
    }

    /// Where the open frame begins if it grows to `end` bytes. `None` if it would overwrite a needed frame.
    pub(super) fn start_of(&self, end: usize) -> Option<u64> {
        // A frame that would cross the end of the file moves to the start of the next round.
        let crosses = self.head.position % self.capacity + end as u64 > self.capacity;
        let start = if crosses { self.head.position.next_multiple_of(self.capacity) } else { self.head.position };
        if start + end as u64 > self.tail.position + self.capacity {
            return None;
        }
        Some(start)
    }

    /// Counts an entry in the open frame if the ring has room for it, and returns its header.
    pub(super) fn admit(&mut self, to: Destination<'_>, batch_bytes: usize) -> Option<EntryHeader> {
        let end = self.open_bytes_with(to, batch_bytes);
        self.head.position = self.start_of(end)?;
        self.open_bytes = end;
        Some(EntryHeader {
            token: to.token.0.into(),
            segment: to.segment.0.into(),
            position: to.position.0.into(),
            batch_bytes: u32::try_from(batch_bytes).expect("they fit into a frame").into(),
            folder_bytes: u16::try_from(to.folder.len()).expect("it is the name of a file").into(),
        })
    }

    /// Completes the open frame in `buffer`, and opens the next. Frames must be written in order, one at a time.
    pub fn seal(&mut self, buffer: &mut [u8]) -> Frame {
        let used = self.open_bytes;
        let bytes = used.next_multiple_of(BLOCK_BYTES);
        let (place, header) = self.end_frame();
        let zeros = self.grow_to(place.end);
        let header = FrameHeader { file_bytes: self.file_end.0.into(), ..header };
        let (frame, padding) = buffer.split_at_mut(bytes).0.split_at_mut(used);
        padding.fill(0);
        put_header(frame, header.as_bytes());
        Frame { zeros, position: place.start, bytes }
    }

    /// Opens the next frame. Returns the blocks of the one that was open, and its header without the checksum.
    pub(super) fn end_frame(&mut self) -> (Range<FilePosition>, FrameHeader) {
        let used = std::mem::replace(&mut self.open_bytes, size_of::<FrameHeader>());
        let bytes = used.next_multiple_of(BLOCK_BYTES);
        let position = FilePosition(RING_START as u64 + self.head.position % self.capacity);
        let header = FrameHeader {
            crc: 0.into(),
            bytes: u32::try_from(used).expect("a frame is small").into(),
            salt: self.salt.into(),
            sequence: self.head.sequence.into(),
            file_bytes: self.file_end.0.into(),
        };
        self.head = Checkpoint { sequence: self.head.sequence + 1, position: self.head.position + bytes as u64 };
        (position..position.plus(bytes as u64), header)
    }

    fn grow_to(&mut self, needed: FilePosition) -> Range<FilePosition> {
        let before = self.file_end;
        if needed > before {
            let ahead = needed.plus(needed.0.clamp(ZEROED_AHEAD_BYTES_MIN, ZEROED_BYTES));
            self.file_end = ahead.min(FilePosition(RING_START as u64 + self.capacity));
        }
        before..self.file_end
    }

    #[must_use]
    pub fn is_half_full(&self) -> bool {
        self.head.position - self.tail.position >= self.capacity / 2
    }

    /// Whether a replay would need no frame.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.head.sequence == self.tail.sequence
    }

    /// The point up to which the ring can be freed, once all entries so far are synced in their segments.
    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        self.head
    }

    /// A copy of the header that says so.
    #[must_use]
    pub fn header(&self, checkpoint: Checkpoint) -> Vec<Block> {
        header_block(VERSION, self.salt, checkpoint.sequence)
    }

    /// Lets new frames overwrite those before `checkpoint`. Both copies of its header are on the device.
    pub fn free(&mut self, checkpoint: Checkpoint) {
        self.tail = checkpoint;
    }
}

pub(super) fn header_block(version: u32, salt: u64, first_needed: u64) -> Vec<Block> {
    let header = FileHeader {
        crc: 0.into(),
        magic: MAGIC,
        version: version.into(),
        salt: salt.into(),
        first_needed: first_needed.into(),
    };
    let mut block = zeros(BLOCK_BYTES as u64);
    put_header(block.as_mut_bytes(), header.as_bytes());
    block
}

fn put(space: &mut &mut [u8], bytes: &[u8]) {
    space.split_off_mut(..bytes.len()).expect("the space was measured").copy_from_slice(bytes);
}

/// Writes the header of `whole`, and then its checksum.
fn put_header(mut whole: &mut [u8], header: &[u8]) {
    put(&mut &mut *whole, header);
    let crc = checksum(whole);
    put(&mut whole, crc.as_bytes());
}
