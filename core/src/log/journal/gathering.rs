//! The ring of a tail journal. Its frames are lists of slices, because their batches are large and in memory anyway.

use bytes::{Bytes, BytesMut};
use zerocopy::IntoBytes;

use super::{Checkpoint, Destination, FrameHeader, HEADER_POSITIONS, Ring};
use crate::base::FilePosition;
use crate::limits::{BLOCK_BYTES, DIRECT_WRITE_BYTES_MAX, TAIL_FRAME_PARTS};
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

    /// Whether an entry must wait for the next frame. The checksum of a frame holds the shard, as the copy of an append
    /// does.
    #[must_use]
    pub fn is_frame_full(&self, to: Destination<'_>, batch_bytes: usize) -> bool {
        self.slices.len() > 1
            && self.ring.open_bytes_with(to, batch_bytes) as u64
                > DIRECT_WRITE_BYTES_MAX.min(self.ring.capacity / TAIL_FRAME_PARTS)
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
        // A kill may tear this write, so only the next header vouches for the new length.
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

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;
    use crate::base::{Offset, ShardId};
    use crate::log::journal::{Token, read};

    const RING_BYTES: u64 = 64 * BLOCK_BYTES as u64;

    /// Writes block by block, and checks after each that a replay would find all `needed` entries.
    fn write(file: &mut Vec<u8>, start: FilePosition, slices: &[Bytes], needed: &VecDeque<(Checkpoint, Bytes)>) {
        for (number, block) in slices.concat().chunks(BLOCK_BYTES).enumerate() {
            let at = start.0 as usize + number * BLOCK_BYTES;
            file.resize(file.len().max(at + BLOCK_BYTES), 0);
            file[at..at + BLOCK_BYTES].copy_from_slice(block);
            let contents = read(file);
            assert_eq!(contents.error, None);
            assert!(needed.iter().all(|(_, bytes)| contents.entries.iter().any(|(_, found)| found == bytes)));
        }
    }

    #[test]
    fn a_kill_within_any_write_leaves_the_needed_entries_and_no_error() {
        let mut ring = GatheringRing::new(7, RING_BYTES);
        let mut file = ring.headers(Checkpoint::default()).concat();
        let mut needed = VecDeque::new();
        for (number, bytes) in (0..100).zip([100, 9_000, 4_000, 20_000, 1].into_iter().cycle()) {
            let position = FilePosition(number.into());
            let to = Destination { folder: "a-0", token: Token::new(ShardId(0), 1), segment: Offset(0), position };
            while !ring.has_room(to, bytes) {
                needed.pop_front();
                let (oldest, _) = needed[0];
                write(&mut file, FilePosition(0), &ring.headers(oldest), &needed);
                ring.free(oldest);
            }
            let pin = ring.checkpoint();
            let batches = Bytes::from(vec![number; bytes]);
            ring.add(to, vec![batches.slice(..bytes / 3), batches.slice(bytes / 3..)]);
            let (start, slices) = ring.seal().unwrap();
            write(&mut file, start, &slices, &needed);
            needed.push_back((pin, batches));
        }
        assert!(ring.seal().is_none() && ring.checkpoint().position > 3 * RING_BYTES);
    }
}
