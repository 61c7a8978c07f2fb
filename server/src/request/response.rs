//! The result of a handler.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;

use super::memory_budget::ResponseMemory;
use super::{Postponed, Request};
use crate::storage::StoredBatches;
use crate::sys::Sys;

/// A part of a response.
pub(crate) enum Piece<F> {
    /// Bytes in memory.
    Bytes(Bytes),
    /// The first `len` bytes of batches that are sent from their file, or from tail buffers.
    Stored { batches: StoredBatches<F>, len: u32 },
}

/// The response to a request.
pub(crate) enum Response<F> {
    /// A complete frame with its size in front, and the memory that it holds until it is sent.
    Frame(Vec<Piece<F>>, Option<ResponseMemory>),
    /// No response: a Produce with acks=0.
    Nothing,
    /// The connection is closed after all earlier responses. Kafka does so with requests that it cannot parse.
    Close,
    /// None yet: the request is to be served again when it has memory.
    Postponed(Box<Postponed>),
    /// None yet: other responses fill the memory, so the request is served again once it may exceed the pool.
    AwaitsExcessPermit(Box<Request>),
}

impl<F> Response<F> {
    /// Its size, if it is charged to the pool of all shards.
    pub(crate) fn pooled_bytes(&self) -> Option<usize> {
        if let Self::Frame(_, Some(memory)) = self { memory.pooled_bytes() } else { None }
    }
}

/// A request that is being served.
pub(crate) type Serving<S> = Pin<Box<dyn Future<Output = Response<<S as Sys>::File>>>>;
