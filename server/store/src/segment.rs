//! Reads a local segment for an upload: step by step, at the node's pace, and with its checksums verified.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use corelane_core::limits::STORE_STEP_BYTES;
use corelane_core::remote::store::{SegmentOffsets, StoreError, StoreFault};

use crate::checksums::{Checksums, Flaw};
use crate::lane::Progress;
use crate::pace::Pace;
use crate::{Cancelled, unavailable};

pub(crate) type SegmentFile = Box<dyn AsRef<File> + Send + Sync>;

/// The first `bytes` of a file. Its methods block.
pub(crate) struct Segment {
    pub(crate) bytes: u64,
    file: SegmentFile,
    position: u64,
    checksums: Checksums,
    pace: Pace,
    cancelled: Cancelled,
    pause: fn(),
}

impl Segment {
    pub(crate) fn new(
        file: SegmentFile,
        bytes: u64,
        offsets: Option<SegmentOffsets>,
        pace: Pace,
        cancelled: Cancelled,
        pause: fn(),
    ) -> Self {
        Self { bytes, file, position: 0, checksums: Checksums::of(offsets), pace, cancelled, pause }
    }

    pub(crate) fn is_read(&self) -> bool {
        self.position == self.bytes
    }

    /// Replaces the contents of `buffer` by the next step. The last one succeeds only if all batches are intact.
    pub(crate) fn read_step(&mut self, buffer: &mut Vec<u8>, progress: &Progress) -> Result<(), StoreError> {
        let bytes = (self.bytes - self.position).min(STORE_STEP_BYTES as u64) as usize;
        loop {
            progress.step()?;
            if self.cancelled.load(Relaxed) {
                return Err(unavailable("the upload was cancelled"));
            }
            match self.pace.take(bytes, Instant::now()) {
                Some(pause) => std::thread::sleep(pause),
                None => break,
            }
        }
        (self.pause)();
        if buffer.len() != bytes {
            // Unlike `resize`, this is quick in a build without optimisation too.
            *buffer = vec![0; bytes];
        }
        let local = |why: String| StoreError::new(StoreFault::LocalFile, format!("the local segment {why}"));
        let file: &File = (*self.file).as_ref();
        file.read_exact_at(buffer, self.position)
            .map_err(|error| local(format!("cannot be read at position {}: {error}", self.position)))?;
        self.position += bytes as u64;
        let corrupt = |flaw| match flaw {
            Flaw::Corrupt(position) => local(format!("has a corrupt batch at position {position}")),
            Flaw::Lacks(offset) => local(format!(
                "lacks offset {offset}, which another replica may have; let that one lead and rebuild this one. If \
                 none has it, consume the earlier records, also the remote ones, and then delete the records up to there"
            )),
        };
        self.checksums.update(buffer).map_err(corrupt)?;
        if self.is_read() { self.checksums.finish().map_err(corrupt) } else { Ok(()) }
    }
}
