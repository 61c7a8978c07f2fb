//! Finds the entries of a journal that a replay needs.
//!
//! Every block is examined. A reader that stopped at the first bad frame would take damage for the journal's end.

use zerocopy::FromBytes;

use super::{Destination, EntryHeader, FileHeader, FrameHeader, MAGIC, RING_START, Token, VERSION, checksum};
use crate::base::{FilePosition, Offset};
use crate::compact::CompactSort;
use crate::limits::BLOCK_BYTES;

/// A state of a journal that no crash explains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JournalError {
    #[error("both copies of its header are corrupt")]
    Header,
    #[error("it has format version {0}, so a later release must start on it and stop cleanly first")]
    Version(u32),
    #[error("its frame {0} is corrupt, and later ones are whole")]
    Frame(u64),
    #[error("it has lost its end: it had {0} bytes")]
    Shortened(u64),
}

/// A journal's contents.
#[derive(Debug, Default)]
pub struct JournalContents<'a> {
    /// Sorted by destination.
    pub entries: Vec<(Destination<'a>, &'a [u8])>,
    /// Set if entries may be missing.
    pub error: Option<JournalError>,
}

/// Reads a whole journal.
#[must_use]
pub fn read(file: &[u8]) -> JournalContents<'_> {
    let mut entries = Vec::new();
    // The headers are on the device before the file grows beyond them.
    let error = if file.len() > RING_START { read_frames(file, &mut entries).err() } else { None };
    entries.compact_sort();
    JournalContents { entries, error }
}

/// The salt of a journal, unless both copies of its header are missing or corrupt.
#[must_use]
pub fn salt(file: &[u8]) -> Option<u64> {
    file.chunks(BLOCK_BYTES).take(RING_START / BLOCK_BYTES).find_map(file_header).map(|header| header.salt.get())
}

fn read_frames<'a>(file: &'a [u8], entries: &mut Vec<(Destination<'a>, &'a [u8])>) -> Result<(), JournalError> {
    let copies = file.chunks(BLOCK_BYTES).take(RING_START / BLOCK_BYTES).filter_map(file_header);
    let header = copies.max_by_key(|header| header.first_needed).ok_or(JournalError::Header)?;
    if header.version != VERSION {
        return Err(JournalError::Version(header.version.get()));
    }
    let mut sequences = Vec::new();
    let mut file_bytes = 0;
    for start in (RING_START..file.len()).step_by(BLOCK_BYTES) {
        let Some((frame, mut rest)) = file.get(start..).and_then(|bytes| needed_frame(header, bytes)) else { continue };
        sequences.push(frame.sequence.get());
        file_bytes = frame.file_bytes.get().max(file_bytes);
        while !rest.is_empty() {
            entries.push(take_entry(&mut rest).ok_or(JournalError::Frame(frame.sequence.get()))?);
        }
    }
    if file_bytes > file.len() as u64 {
        return Err(JournalError::Shortened(file_bytes));
    }
    // A frame is written only after the one before it is on the device, so a crash can tear only the newest.
    sequences.compact_sort();
    let gap = sequences.into_iter().zip(header.first_needed.get()..=u64::MAX).find(|(found, wanted)| found != wanted);
    gap.map_or(Ok(()), |(_, missing)| Err(JournalError::Frame(missing)))
}

fn file_header(block: &[u8]) -> Option<&FileHeader> {
    let (header, _) = FileHeader::ref_from_prefix(block).ok()?;
    (header.magic == MAGIC && header.crc == checksum(block)).then_some(header)
}

/// The frame at the start of `bytes` and its entries, if it is whole and no checkpoint has freed it.
fn needed_frame<'a>(file: &FileHeader, bytes: &'a [u8]) -> Option<(&'a FrameHeader, &'a [u8])> {
    let (header, _) = FrameHeader::ref_from_prefix(bytes).ok()?;
    if header.salt != file.salt || header.sequence < file.first_needed {
        return None;
    }
    let frame = bytes.get(..header.bytes.get() as usize).filter(|frame| header.crc == checksum(frame))?;
    Some((header, frame.get(size_of::<FrameHeader>()..)?))
}

fn take_entry<'a>(bytes: &mut &'a [u8]) -> Option<(Destination<'a>, &'a [u8])> {
    let header = EntryHeader::ref_from_bytes(bytes.split_off(..size_of::<EntryHeader>())?).ok()?;
    let folder = std::str::from_utf8(bytes.split_off(..usize::from(header.folder_bytes.get()))?).ok()?;
    let destination = Destination {
        folder: Some(folder).filter(|name| !name.contains('/') && *name != "..")?,
        token: Token(header.token.get()),
        segment: Offset(header.segment.get()),
        position: FilePosition(header.position.get()),
    };
    Some((destination, bytes.split_off(..header.batch_bytes.get() as usize)?))
}
