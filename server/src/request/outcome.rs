//! Turns the result of a handler into a response, a refusal, or another attempt.
//!
//! Every result passes [`response_or_close`], so no response reaches a connection without being charged.

use bytes::Bytes;
use corelane_core::limits::RESPONSE_BYTES_FREE;
use corelane_core::protocol::wire::{DecodeError, EncodeError, EncodeErrorKind, Reader, Writer};
use corelane_core::protocol::{ApiError, ApiKey, ErrorCode};

use super::Request;
use super::memory_budget::responses::{ExcessPermit, Stop};
use super::response::{Piece, Response, Serving};
use super::wide::may_use_helpers;
use crate::sys::Sys;

/// Encodes the response that refuses a whole request, from its body, its version and the header of the response.
pub(super) type Refuse = fn(&Reader, i16, Writer, &ApiError) -> Option<Vec<Bytes>>;

/// A response, or a refusal that is still being encoded.
type Outcome<S> = Result<Response<<S as Sys>::File>, Serving<S>>;

/// The reason why a handler has no response.
#[derive(Debug)]
pub(crate) enum ServeError {
    /// The request is malformed, which is the client's fault.
    Decode(DecodeError),
    /// The response could not be encoded.
    Encode(EncodeError),
    /// Decoding the request needs more memory than it has reserved.
    Memory {
        bytes: usize,
        /// Builds the response for the case that the memory is denied.
        refuse: Refuse,
    },
    /// The account of the response has stopped it.
    Stopped(Stop),
    /// See [`Request::rejected`].
    Rejected(Box<ApiError>, Refuse),
    /// A forwarded request has got no response, and its client must not retry.
    Abandoned(Box<ApiError>),
}

/// A request that waits for memory.
pub(crate) struct Postponed {
    pub(crate) request: Request,
    /// The memory that it needs in addition to its frame.
    pub(crate) bytes: usize,
    refuse: Refuse,
}

impl Postponed {
    /// The request, to be served again with the memory that it wants.
    pub(crate) fn granted(self) -> Request {
        self.request.with_memory(self.bytes)
    }

    /// The response to a request that needs more memory than any request may have.
    pub(crate) fn refuse<F>(&self) -> Response<F> {
        let (bytes, needed) = (self.request.bytes(), self.bytes);
        let message = format!(
            "a request of {bytes} bytes was refused, because it would take {needed} bytes of memory; \
             send it in parts, or raise socket.request.max.bytes"
        );
        self.request.refused(Some(self.refuse), &ApiError::new(ErrorCode::INVALID_REQUEST, message))
    }
}

impl Request {
    /// The request, whose handler ends at `decode` and answers with this error. The answer names the parts of the
    /// request if `memory_bytes` suffice to decode them.
    pub(crate) fn rejected(self, error: ApiError, memory_bytes: usize) -> Self {
        Self { rejection: Some(Box::new(error)), ..self.with_memory(memory_bytes) }
    }

    /// The request, to be served again with the right to exceed the pool of responses.
    pub(crate) fn with_excess_permit(self, permit: ExcessPermit) -> Self {
        Self { excess_permit: Some(permit.into()), ..self }
    }

    /// Logs the error, and sends it. Closes the connection if the response has no place for an error, because the
    /// client would take it for an empty result.
    fn refused<F>(&self, refuse: Option<Refuse>, error: &ApiError) -> Response<F> {
        self.frame_or_close(self.prepare_refusal(refuse, error.clone())())
    }

    /// As [`refused`](Self::refused). A helper thread encodes the refusal of a large request.
    fn refused_wide<S: Sys>(self, sys: &S, refuse: Option<Refuse>, error: ApiError) -> Outcome<S> {
        if !self.is_large() || !may_use_helpers(sys) {
            return Ok(self.refused(refuse, &error));
        }
        self.mark_wide();
        let encoded = sys.spawn_blocking(self.prepare_refusal(refuse, error));
        Err(Box::pin(async move { self.frame_or_close(encoded.await) }))
    }

    fn prepare_refusal(&self, refuse: Option<Refuse>, error: ApiError) -> impl FnOnce() -> Option<Vec<Bytes>> + use<> {
        let api = self.key.name();
        let version = self.version;
        let client = self.client_id.as_deref().unwrap_or_default();
        tracing::warn!(api, version, client, "{error}");
        let body = self.body.borrow().clone();
        let mut headers = [(); 3].map(|()| self.encode_header(version).ok()).into_iter().flatten();
        // The Java client ignores the code of these responses.
        let is_ignored = matches!(self.key, ApiKey::Metadata | ApiKey::DescribeLogDirs);
        move || {
            let mut encode =
                |code, message: &str| refuse?(&body, version, headers.next()?, &ApiError::new(code, message));
            let shows_code = !is_ignored && encode(error.code, "") != encode(ErrorCode::NONE, "");
            if shows_code { encode(error.code, &error.message) } else { None }
        }
    }

    fn frame_or_close<F>(&self, slices: Option<Vec<Bytes>>) -> Response<F> {
        match slices {
            Some(slices) => self.charged(slices.into_iter().map(Piece::Bytes).collect(), 0),
            None => Response::Close,
        }
    }

    fn too_large(&self) -> ApiError {
        let limit = self.budget.response_bytes_max();
        let message = format!(
            "the response would take more than {limit} bytes of memory; \
             ask for less at a time, or raise corelane.response.max.bytes"
        );
        ApiError::new(ErrorCode::POLICY_VIOLATION, message)
    }

    /// Charges a frame until it is sent.
    fn charged<F>(&self, pieces: Vec<Piece<F>>, parts_bytes: usize) -> Response<F> {
        let bytes = pieces.iter().map(|piece| if let Piece::Bytes(bytes) = piece { bytes.len() } else { 0 }).sum();
        if bytes <= RESPONSE_BYTES_FREE {
            return Response::Frame(pieces, None);
        }
        let Some(memory) = self.budget.hold(bytes, parts_bytes) else {
            let message = "connection closed: responses that clients have not read fill the memory; \
                           raise corelane.response.max.bytes if these clients are healthy";
            return self.refused(None, &ApiError::new(ErrorCode::POLICY_VIOLATION, message));
        };
        Response::Frame(pieces, Some(memory))
    }
}

/// Converts the result of a handler. Malformed requests and encoding errors are logged, and close the connection.
pub(crate) fn response_or_close<S: Sys>(
    sys: &S,
    answered: Result<Response<S::File>, ServeError>,
    request: Request,
) -> impl Future<Output = Response<S::File>> + use<S> {
    // The future of each handler includes this one, which therefore holds no second request.
    let outcome = outcome(sys, answered, request);
    async move {
        match outcome {
            Ok(response) => response,
            Err(refusal) => refusal.await,
        }
    }
}

fn outcome<S: Sys>(sys: &S, answered: Result<Response<S::File>, ServeError>, mut request: Request) -> Outcome<S> {
    // The parts are gone with the handler.
    let parts_bytes = request.account.take().map_or(0, |account| account.bytes());
    let error = match answered {
        Ok(Response::Frame(pieces, None)) => return Ok(request.charged(pieces, parts_bytes)),
        Ok(response) => return Ok(response),
        Err(error) => error,
    };
    let (api, version) = (request.key.name(), request.version);
    let client = request.client_id.as_deref().unwrap_or_default();
    let refuse = request.refuse.get();
    Ok(match error {
        ServeError::Memory { bytes, refuse } => Response::Postponed(Box::new(Postponed { request, bytes, refuse })),
        ServeError::Rejected(error, refuse) => return request.refused_wide(sys, Some(refuse), *error),
        ServeError::Abandoned(error) => return request.refused_wide(sys, refuse, *error),
        ServeError::Stopped(Stop::PoolFull) => Response::AwaitsExcessPermit(Box::new(request)),
        ServeError::Stopped(Stop::TooLarge) => {
            let error = request.too_large();
            return request.refused_wide(sys, refuse, error);
        }
        // The request may have had its effect, so an error code would mislead.
        ServeError::Encode(EncodeError { kind: EncodeErrorKind::OverLimit, .. }) => {
            request.refused(None, &request.too_large())
        }
        ServeError::Decode(error) => {
            tracing::info!(api, version, client, %error, "malformed request");
            Response::Close
        }
        ServeError::Encode(error) => {
            tracing::error!(api, version, client, %error, "answer could not be encoded");
            Response::Close
        }
    })
}
