//! Sends a frame whose records are in files or in tail buffers. Each part comes from where it is at that moment.

use std::collections::VecDeque;
use std::io;
use std::mem::take;
use std::ops::Range;

use bytes::{Buf, Bytes};
use corelane_core::base::FilePosition;
use corelane_core::limits::{BUFFERED_SEND_BYTES_MAX, BUFFERED_SEND_SLICES_MAX};

use crate::request::response::Piece;
use crate::storage::{Source, StoredBatches};
use crate::sys::Sys;
use crate::transport::Transport;

/// The unsent rest of a piece.
enum Part<'a, File> {
    Bytes(Bytes),
    Stored(&'a StoredBatches<File>, Range<FilePosition>),
}

enum Step<'a, File> {
    /// Slices that may wait for the client.
    Owned(Vec<Bytes>),
    /// Slices of which some hold tail buffers, so they may not.
    Borrowed(Vec<Bytes>),
    File(&'a StoredBatches<File>, Range<FilePosition>),
}

/// The unsent parts of a frame. None is empty.
struct Unsent<'a, File> {
    parts: VecDeque<Part<'a, File>>,
    stored_parts: usize,
}

/// Sends `slices` and then the `pieces`, at least up to the last stored one. The rest is left in `slices`.
pub(super) async fn send_frame<S: Sys>(
    sys: &S,
    transport: &Transport<S>,
    slices: &mut Vec<Bytes>,
    mut pieces: Vec<Piece<S::File>>,
) -> io::Result<()> {
    let stored_parts = pieces.iter().filter(|piece| matches!(piece, Piece::Stored { len: 1.., .. })).count();
    let parts = pieces.iter_mut().map(|piece| match piece {
        Piece::Bytes(bytes) => Part::Bytes(take(bytes)),
        Piece::Stored { batches, len } => {
            Part::Stored(batches, batches.position()..batches.position().plus((*len).into()))
        }
    });
    if stored_parts == 0 {
        slices.extend(parts.filter_map(Part::into_bytes));
        return Ok(());
    }
    let parts = slices.drain(..).map(Part::Bytes).chain(parts).filter(|part| part.len() > 0).collect();
    let mut unsent = Unsent { parts, stored_parts };
    while unsent.stored_parts > 0 {
        let sent = match unsent.next_step() {
            Step::Owned(slices) => {
                let bytes = total(&slices);
                transport.send(slices).await.map(|()| bytes)?
            }
            Step::Borrowed(slices) => {
                let bytes = transport.send_some(slices).await?;
                sys.pace().await;
                bytes
            }
            Step::File(batches, Range { start, end }) => {
                let bytes = (end.0 - start.0) as u32;
                transport.send_file(batches.file(), start, bytes, batches.final_end()).await?;
                bytes as usize
            }
        };
        unsent.advance(sent);
    }
    slices.extend(unsent.parts.into_iter().filter_map(Part::into_bytes));
    Ok(())
}

fn total(slices: &[Bytes]) -> usize {
    slices.iter().map(Bytes::len).sum()
}

impl<File> Part<'_, File> {
    fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Stored(_, range) => (range.end.0 - range.start.0) as usize,
        }
    }

    fn into_bytes(self) -> Option<Bytes> {
        if let Self::Bytes(bytes) = self { Some(bytes) } else { None }
    }
}

impl<'a, File> Unsent<'a, File> {
    /// Gathers the first parts that are in memory, so that one send serves many partitions.
    fn next_step(&self) -> Step<'a, File> {
        let mut slices = Vec::with_capacity((2 * self.parts.len()).min(BUFFERED_SEND_SLICES_MAX));
        let mut borrowed_bytes = 0;
        for part in self.parts.iter().take(BUFFERED_SEND_SLICES_MAX) {
            match part {
                Part::Bytes(bytes) => slices.push(bytes.clone()),
                Part::Stored(batches, range) => {
                    match batches.source(range.clone(), BUFFERED_SEND_BYTES_MAX - borrowed_bytes) {
                        Source::File(end) if slices.is_empty() => return Step::File(batches, range.start..end),
                        Source::File(_) => break,
                        Source::Memory(found) => {
                            let bytes = total(&found);
                            borrowed_bytes += bytes;
                            slices.extend(found);
                            if bytes < part.len() || borrowed_bytes >= BUFFERED_SEND_BYTES_MAX {
                                break;
                            }
                        }
                    }
                }
            }
        }
        if borrowed_bytes > 0 { Step::Borrowed(slices) } else { Step::Owned(slices) }
    }

    fn advance(&mut self, mut sent: usize) {
        while let Some(part) = self.parts.pop_front_if(|part| part.len() <= sent) {
            sent -= part.len();
            self.stored_parts -= usize::from(matches!(part, Part::Stored(..)));
        }
        match self.parts.front_mut() {
            Some(Part::Bytes(bytes)) => bytes.advance(sent),
            Some(Part::Stored(_, range)) => range.start = range.start.plus(sent as u64),
            None => {}
        }
    }
}
