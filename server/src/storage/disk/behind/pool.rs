//! The chunks that no tail needs. Readers still find their bytes, so the one that was written first is reused first.

use std::collections::VecDeque;

use crate::sys::Chunk;

#[derive(Default)]
pub(super) struct Pool {
    written: VecDeque<Chunk>,
    empty: Vec<Chunk>,
}

impl Pool {
    pub(super) fn new(chunks: Vec<Chunk>) -> Self {
        Self { written: chunks.into(), empty: Vec::new() }
    }

    /// Makes sure that so many chunks can be [taken](Self::take). It skips those that are being sent.
    pub(super) fn provide(&mut self, count: usize) -> bool {
        for _ in 0..self.written.len() {
            let Some(oldest) = self.written.pop_front_if(|_| self.empty.len() < count) else { break };
            match oldest.recycle() {
                Ok(empty) => self.empty.push(empty),
                Err(in_use) => self.written.push_back(in_use),
            }
        }
        self.empty.len() >= count
    }

    pub(super) fn take(&mut self) -> Chunk {
        self.empty.pop().expect("the chunk was provided")
    }

    /// The segment must have all bytes of the chunk.
    pub(super) fn give_back(&mut self, chunk: Chunk) {
        self.written.push_back(chunk);
    }
}
