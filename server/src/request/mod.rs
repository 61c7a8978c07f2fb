//! Requests and responses as connections, handlers and services pass them around.
//!
//! Decoding is bounded in memory, because it happens before rights are checked.

pub(crate) mod handover;
pub(crate) mod memory_budget;
pub(crate) mod meter;
pub(crate) mod peer;
pub(crate) mod response;

use std::ops::RangeInclusive;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::limits::{SERVED_BYTES_FREE, SERVED_PART_BYTES};
use corelane_core::protocol::Request as RequestMessage;
use corelane_core::protocol::messages::{RequestHeader, ResponseHeader};
use corelane_core::protocol::wire::{DecodeError, DecodeErrorKind, EncodeError, KafkaString, Reader, Writer};
use corelane_core::protocol::{ApiKey, ErrorCode, Message};

use self::meter::Meter;
use self::peer::{Origin, Peer};
use self::response::{Piece, Response};

const LOGGER: &str = "corelane_server::api";

/// A request with its header decoded.
pub(crate) struct Request {
    pub(crate) key: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) client_id: Option<KafkaString>,
    pub(crate) origin: Origin,
    /// The client. A long poll ends when it closes the connection.
    pub(crate) peer: Rc<Peer>,
    /// Measures the cost of the request, if there are quotas.
    pub(crate) meter: Option<Rc<Meter>>,
    /// A broker has sent it in an Envelope. `peer` is then the client of that broker.
    pub(crate) is_forwarded: bool,
    pub(crate) body: Reader,
}

impl Request {
    /// Decodes the header of a frame.
    ///
    /// # Errors
    /// The reason why the connection must be closed: a request in an unknown format cannot get a response.
    pub(crate) fn parse(
        frame: Bytes,
        peer: &Rc<Peer>,
        served_versions: impl Fn(ApiKey) -> Option<RangeInclusive<i16>>,
    ) -> Result<Self, HeaderError> {
        let origin = peer.origin;
        let mut peek = Reader::new(frame.clone());
        let number = peek.field("request_api_key").i16()?;
        let version = peek.field("request_api_version").i16()?;
        let correlation_id = peek.field("correlation_id").i32()?;
        let key = ApiKey::from_i16(number).ok_or(HeaderError::UnknownApi(number))?;
        let served = served_versions(key).ok_or(HeaderError::UnsupportedApi(key))?;
        let refused = !served.contains(&version);
        if refused && key == ApiKey::ApiVersions {
            // Only this API responds to versions that are not served. It does not read their body.
            let body = Reader::new(Bytes::new());
            let peer = Rc::clone(peer);
            return Ok(Self {
                key,
                version,
                correlation_id,
                client_id: None,
                origin,
                peer,
                meter: None,
                is_forwarded: false,
                body,
            });
        }
        if refused {
            return Err(HeaderError::UnsupportedVersion { key, version, served });
        }
        let mut body = Reader::new(frame);
        let header = RequestHeader::decode(&mut body, key.request_header_version(version))?;
        let body = body.with_memory(SERVED_BYTES_FREE, SERVED_PART_BYTES);
        let (client_id, peer) = (header.client_id, Rc::clone(peer));
        Ok(Self { key, version, correlation_id, client_id, origin, peer, meter: None, is_forwarded: false, body })
    }

    /// Bytes of the whole request.
    pub(crate) fn bytes(&self) -> usize {
        self.body.whole().len()
    }

    /// Decodes the body. Comes before everything else that a handler does, because it may end in
    /// [`ServeError::Memory`], and the request is then served again.
    pub(crate) fn decode<M: RequestMessage>(&self) -> Result<M, ServeError> {
        M::decode(&mut self.body.clone(), self.version).map_err(|error| match error.kind {
            DecodeErrorKind::OutOfMemory { .. } => match M::decoded_bytes(&self.body, self.version) {
                Ok(bytes) => Self::lacks_memory::<M>(bytes),
                Err(error) => ServeError::Decode(error),
            },
            _ => ServeError::Decode(error),
        })
    }

    /// The error that postpones a request until it has `bytes` of memory.
    pub(crate) fn lacks_memory<M: RequestMessage>(bytes: usize) -> ServeError {
        ServeError::Memory { bytes, refuse: Self::refuse::<M> }
    }

    /// Marks the request as the content of an Envelope. It may use the memory that the Envelope was granted.
    pub(crate) fn forwarded_in(self, envelope: &Self) -> Self {
        Self { is_forwarded: true, ..self.with_memory(envelope.body.memory_left()) }
    }

    /// The response that refuses the whole request; none if its API has no error code for that.
    fn refuse<M: RequestMessage>(&self) -> Option<Vec<Bytes>> {
        self.encode(self.version, &M::error_response(ErrorCode::INVALID_REQUEST)?).ok()?.into_frame().ok()
    }

    /// Lets the decoded request use up to `bytes` of memory.
    fn with_memory(self, bytes: usize) -> Self {
        Self { body: self.body.with_memory(bytes, SERVED_PART_BYTES), ..self }
    }

    /// Encodes the response.
    pub(crate) fn respond<F, M: Message>(&self, message: &M) -> Result<Response<F>, ServeError> {
        self.respond_in(self.version, message)
    }

    /// Encodes the response in a version that may differ from the request's.
    pub(crate) fn respond_in<F, M: Message>(&self, version: i16, message: &M) -> Result<Response<F>, ServeError> {
        let slices = self.encode(version, message)?.into_frame().map_err(ServeError::Encode)?;
        Ok(Response::Frame(slices.into_iter().map(Piece::Bytes).collect(), None))
    }

    /// Encodes header and body of the response. The result still has to become a frame.
    pub(crate) fn encode<M: Message>(&self, version: i16, message: &M) -> Result<Writer, ServeError> {
        let mut writer = Writer::frame();
        let header = ResponseHeader { correlation_id: self.correlation_id };
        header.encode(&mut writer, self.key.response_header_version(version)).map_err(ServeError::Encode)?;
        message.encode(&mut writer, version).map_err(ServeError::Encode)?;
        Ok(writer)
    }
}

/// A request header that the broker does not accept.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HeaderError {
    #[error("malformed request header: {0}")]
    Malformed(#[from] DecodeError),
    #[error("unknown api key {0}")]
    UnknownApi(i16),
    #[error("{} ({}) is not served", .0.name(), *.0 as i16)]
    UnsupportedApi(ApiKey),
    #[error("{} version {version} is not served, only {served:?}", .key.name())]
    UnsupportedVersion { key: ApiKey, version: i16, served: RangeInclusive<i16> },
}

/// The reason why there is no response, and the connection is closed.
#[derive(Debug)]
pub(crate) enum ServeError {
    /// The request is malformed, which is the client's fault.
    Decode(DecodeError),
    /// The response could not be encoded, which is the broker's fault.
    Encode(EncodeError),
    /// Decoding the request needs more memory than it has reserved.
    Memory {
        bytes: usize,
        /// Builds the response for the case that the memory is denied.
        refuse: fn(&Request) -> Option<Vec<Bytes>>,
    },
}

/// A request that waits for memory.
pub(crate) struct Postponed {
    request: Request,
    /// The memory that it needs in addition to its frame.
    pub(crate) bytes: usize,
    refuse: fn(&Request) -> Option<Vec<Bytes>>,
}

impl Postponed {
    /// The request, to be served again with the memory that it wants.
    pub(crate) fn granted(self) -> Request {
        self.request.with_memory(self.bytes)
    }

    /// The response to a request that needs more memory than any request may have.
    pub(crate) fn refuse<F>(&self) -> Response<F> {
        let Request { key, version, client_id, body, .. } = &self.request;
        let (api, client) = (key.name(), client_id.as_deref().unwrap_or_default());
        let (bytes, needed) = (body.whole().len(), self.bytes);
        tracing::warn!(
            target: LOGGER, api,
            version,
            client,
            "a request of {bytes} bytes was refused, because it would take {needed} bytes of memory; \
             send it in parts, or raise socket.request.max.bytes"
        );
        match (self.refuse)(&self.request) {
            Some(slices) => Response::Frame(slices.into_iter().map(Piece::Bytes).collect(), None),
            None => Response::Close,
        }
    }
}

/// Converts the result of a handler. Malformed requests and encoding errors are logged, and close the connection.
pub(crate) fn response_or_close<F>(answered: Result<Response<F>, ServeError>, request: Request) -> Response<F> {
    answered.unwrap_or_else(|error| {
        if let ServeError::Memory { bytes, refuse } = error {
            return Response::Postponed(Box::new(Postponed { request, bytes, refuse }));
        }
        let (api, version) = (request.key.name(), request.version);
        let client = request.client_id.as_deref().unwrap_or_default();
        match error {
            ServeError::Decode(error) => {
                tracing::info!(target: LOGGER, api, version, client, %error, "malformed request")
            }
            ServeError::Encode(error) => {
                tracing::error!(target: LOGGER, api, version, client, %error, "answer could not be encoded")
            }
            ServeError::Memory { .. } => unreachable!("is looked at above"),
        }
        Response::Close
    })
}
