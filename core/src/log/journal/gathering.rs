//! The ring of a tail journal. Its frames are lists of slices, because their batches are large and in memory anyway.

use bytes::{Bytes, BytesMut};
use zerocopy::IntoBytes;

use super::{Checkpoint, Destination, FrameHeader, HEADER_POSITIONS, Ring};
use crate::base::FilePosition;
use crate::limits::{BLOCK_BYTES, TAIL_FRAME_PARTS};
use crate::log::blocks::into_bytes;
use crate::record::continued_checksum;

/// The headers of many entries share an allocation of this size.
const HEADERS_BYTES: usize = 16 * 1024;

#[derive(Debug)]
pub struct GatheringRing {
    ring: Ring,
    /// The open frame. Its first slice is a stand-in for the header.
    slices: Vec<Bytes>,
    headers: BytesMut,
}

impl GatheringRing {
    #[must_use]
    pub fn new(salt: u64, bytes: u64) -> Self {
        Self { ring: Ring::new(salt, bytes), slices: vec![Bytes::new()], headers: BytesMut::new() }
    }

    /// Whether an entry must wait for the next frame.
    #[must_use]
    pub fn is_frame_full(&self, to: Destination<'_>, batch_bytes: usize) -> bool {
        self.slices.len() > 1
            && self.ring.open_bytes_with(to, batch_bytes) as u64 > self.ring.capacity / TAIL_FRAME_PARTS
    }

    /// Whether the open frame can take an entry without overwriting a needed one.
    #[must_use]
    pub fn has_room(&self, to: Destination<'_>, batch_bytes: usize) -> bool {
        self.ring.start_of(self.ring.open_bytes_with(to, batch_bytes)).is_some()
    }

    /// Adds an entry that [has room](Self::has_room). Returns the sequence number of its frame.
    pub fn add(&mut self, to: Destination<'_>, batches: Vec<Bytes>) -> u64 {
        let header = self.ring.admit(to, batches.iter().map(Bytes::len).sum()).expect("the entry has room");
        if self.headers.capacity() < size_of_val(&header) + to.folder.len() {
            self.headers.reserve(HEADERS_BYTES);
        }
        self.headers.extend_from_slice(header.as_bytes());
        self.headers.extend_from_slice(to.folder.as_bytes());
        self.slices.push(self.headers.split().freeze());
        self.slices.extend(batches);
        self.ring.checkpoint().sequence
    }

    /// Completes the open frame unless it is empty, and returns its position and its whole blocks. Frames must be
    /// written in order, one at a time.
    pub fn seal(&mut self) -> Option<(FilePosition, Vec<Bytes>)> {
        const PADDING: &[u8] = &[0; BLOCK_BYTES];
        let count = Some(self.slices.len()).filter(|count| *count > 1)?;
        let mut slices = std::mem::replace(&mut self.slices, Vec::with_capacity(count + 1));
        self.slices.push(Bytes::new());
        let (place, mut header) = self.ring.end_frame();
        // A kill may tear this write, so it vouches only for the length before it.
        self.ring.file_end = self.ring.file_end.max(place.end);
        let covered = super::checksum(header.as_bytes()).get();
        header.crc = slices.iter().fold(covered, |crc, slice| continued_checksum(crc, slice)).into();
        let padding_bytes = usize::try_from(place.end.0 - place.start.0).ok()? - header.bytes.get() as usize;
        *slices.first_mut()? = Bytes::copy_from_slice(FrameHeader::as_bytes(&header));
        slices.push(Bytes::from_static(PADDING).slice(..padding_bytes));
        Some((place.start, slices))
    }

    /// The start of the open frame.
    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        self.ring.checkpoint()
    }

    /// The frames before this point fill half of the ring if they are not freed.
    #[must_use]
    pub fn half_a_turn_ago(&self) -> Checkpoint {
        Checkpoint { position: self.checkpoint().position.saturating_sub(self.ring.capacity / 2), sequence: 0 }
    }

    #[must_use]
    pub fn would_free(&self, checkpoint: Checkpoint) -> bool {
        checkpoint > self.ring.tail
    }

    /// Both copies of the header, which say that a replay begins at `checkpoint`.
    #[must_use]
    pub fn headers(&self, checkpoint: Checkpoint) -> Vec<Bytes> {
        vec![into_bytes(self.ring.header(checkpoint)); HEADER_POSITIONS.len()]
    }

    /// Lets new frames overwrite those before `checkpoint`. Its headers are written.
    pub fn free(&mut self, checkpoint: Checkpoint) {
        self.ring.free(checkpoint);
    }
}
