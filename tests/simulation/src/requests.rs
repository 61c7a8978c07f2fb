//! Requests as a server of the simulation receives and answers them.

use std::io;

use bytes::{Bytes, BytesMut};
use corelane_core::protocol::messages::{RequestHeader, ResponseHeader};
use corelane_core::protocol::wire::{DecodeError, Frame, Reader, Writer, next_frame};
use corelane_core::protocol::{ApiKey, Message, Request};
use corelane_server::sys::Sys as _;

use crate::network::End;
use crate::sys::SimulatedSys;

/// Largest accepted request.
const FRAME_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A request that cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum MalformedRequest {
    #[error(transparent)]
    Header(#[from] DecodeError),
    #[error("there is no API with key {0}")]
    UnknownApi(i16),
    #[error("{api} {version}: {source}")]
    Body { api: &'static str, version: i16, source: DecodeError },
}

/// A request of which the header is decoded.
pub struct ReceivedRequest {
    pub api: ApiKey,
    /// Its version, which is also that of the answer.
    pub version: i16,
    correlation_id: i32,
    body: Reader,
}

impl ReceivedRequest {
    /// Reads the header.
    ///
    /// # Errors
    /// The header is malformed, or the API is unknown.
    pub fn parse(frame: Bytes) -> Result<Self, MalformedRequest> {
        let mut beginning = Reader::new(frame.clone());
        let (key, version) = (beginning.i16()?, beginning.i16()?);
        let api = ApiKey::from_i16(key).ok_or(MalformedRequest::UnknownApi(key))?;
        let mut body = Reader::new(frame);
        let header = RequestHeader::decode(&mut body, api.request_header_version(version))?;
        Ok(Self { api, version, correlation_id: header.correlation_id, body })
    }

    /// Reads the request.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode<R: Request>(&self) -> Result<R, MalformedRequest> {
        let mut body = self.body.clone();
        let malformed = |source| MalformedRequest::Body { api: R::NAME, version: self.version, source };
        let request = R::decode(&mut body, self.version).map_err(malformed)?;
        body.finish().map_err(malformed)?;
        Ok(request)
    }

    /// The answer with its header, as it stands in a frame.
    ///
    /// # Panics
    /// If the version cannot carry it.
    #[must_use]
    pub fn answer<M: Message>(&self, response: &M) -> Bytes {
        let mut writer = Writer::new();
        let header = ResponseHeader { correlation_id: self.correlation_id };
        header.encode(&mut writer, self.api.response_header_version(self.version)).expect("the header is well-formed");
        response.encode(&mut writer, self.version).expect("the version carries the answer");
        writer.into_bytes()
    }
}

/// A connection that a server has accepted.
pub struct Served {
    sys: SimulatedSys,
    connection: End,
    received: BytesMut,
}

impl Served {
    /// Begins to serve a connection.
    #[must_use]
    pub fn new(sys: &SimulatedSys, connection: End) -> Self {
        Self { sys: sys.clone(), connection, received: BytesMut::new() }
    }

    /// The next request; `None` once the connection has ended.
    ///
    /// # Errors
    /// Its header is malformed.
    ///
    /// # Panics
    /// If the client sends no frames.
    pub async fn next(&mut self) -> Result<Option<ReceivedRequest>, MalformedRequest> {
        loop {
            let missing = match next_frame(&mut self.received, FRAME_BYTES_MAX).expect("a frame of a sane length") {
                Frame::Complete(frame) => return ReceivedRequest::parse(frame).map(Some),
                Frame::Incomplete { missing_bytes } => missing_bytes,
            };
            let buffer = std::mem::take(&mut self.received);
            let (received, buffer) = self.sys.receive(&self.connection, buffer, missing).await;
            self.received = buffer;
            if !received.is_ok_and(|count| count > 0) {
                return Ok(None);
            }
        }
    }

    /// Sends what [`ReceivedRequest::answer`] has returned.
    ///
    /// # Errors
    /// The connection has ended.
    ///
    /// # Panics
    /// If the answer is longer than a frame.
    pub async fn respond(&self, answer: Bytes) -> io::Result<()> {
        let size = i32::try_from(answer.len()).expect("fits in a frame").to_be_bytes();
        self.sys.send(&self.connection, vec![Bytes::copy_from_slice(&size), answer]).await
    }
}
