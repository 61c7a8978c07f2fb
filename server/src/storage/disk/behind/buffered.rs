//! Reads a segment whose end may be only in tail buffers. A chunk is recycled only after its write, so the file has
//! every byte that no chunk has.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use corelane_core::base::FilePosition;

use crate::sys::{Sys, WeakChunk};

/// A chunk, and the position of its first byte in its segment.
#[derive(Clone)]
pub(super) struct ChunkPlace {
    pub(super) start: FilePosition,
    pub(super) chunk: WeakChunk,
}

/// The chunks that had bytes of a range when a read was planned, in order. It keeps none of them from being recycled,
/// and works on any shard.
#[derive(Clone, Default)]
pub(crate) struct Buffered(Option<Arc<[ChunkPlace]>>);

/// Where the next bytes of a range are.
pub(crate) enum Source {
    /// In these slices. They hold their chunks, so they must be dropped before any wait.
    Memory(Vec<Bytes>),
    /// In the file, up to this position.
    File(FilePosition),
}

impl Buffered {
    pub(super) fn new(places: Arc<[ChunkPlace]>) -> Self {
        Self(Some(places))
    }

    /// Whether a chunk still has the `start` of the planned range.
    pub(in crate::storage) fn has(&self, start: FilePosition) -> bool {
        self.0.as_deref().and_then(<[_]>::first).is_some_and(|first| first.start <= start && first.chunk.exists())
    }

    /// Finds the first bytes of a range that is not empty. From memory, it stops after about `bytes_max`.
    pub(crate) fn source(&self, Range { start, end }: Range<FilePosition>, bytes_max: usize) -> Source {
        let places = self.0.as_deref().unwrap_or_default();
        let later = places.partition_point(|place| place.start <= start);
        let mut position = start;
        let mut slices = Vec::new();
        for place in &places[later.saturating_sub(1)..] {
            let is_wanted = place.start <= position && position < end && position.0 - start.0 < bytes_max as u64;
            let Some(contents) = is_wanted.then(|| place.chunk.contents()).flatten() else { break };
            let from = (position.0 - place.start.0) as usize;
            let to = contents.len().min((end.0 - place.start.0) as usize);
            if from >= to {
                break;
            }
            position = place.start.plus(to as u64);
            slices.push(contents.slice(from..to));
        }
        if slices.is_empty() {
            let next = places[later..].iter().find(|place| place.chunk.exists());
            return Source::File(next.map_or(end, |place| place.start.min(end)));
        }
        Source::Memory(slices)
    }

    /// Reads `len` bytes of a segment whose `.log` is `file`; fewer at its end.
    pub(in crate::storage) async fn read<S: Sys>(
        &self,
        sys: &S,
        file: &S::File,
        start: FilePosition,
        len: usize,
    ) -> io::Result<Bytes> {
        if self.0.is_none() {
            return sys.read_at(file, start, len).await;
        }
        let mut bytes = BytesMut::with_capacity(len);
        while bytes.len() < len {
            let position = start.plus(bytes.len() as u64);
            match self.source(position..start.plus(len as u64), len) {
                Source::Memory(slices) => slices.into_iter().for_each(|slice| bytes.extend_from_slice(&slice)),
                Source::File(end) => {
                    let wanted = (end.0 - position.0) as usize;
                    let part = Box::pin(sys.read_at(file, position, wanted)).await?;
                    bytes.extend_from_slice(&part);
                    if part.len() < wanted {
                        break;
                    }
                }
            }
        }
        Ok(bytes.freeze())
    }
}
