//! The ids, targets and errors of requests.

use super::connection::ConnectionError;
use corelane_core::base::NodeId;
use corelane_core::protocol::ApiKey;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::wire::{DecodeError, EncodeError, EncodeErrorKind};

/// Identifies a request within one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// The broker that a request goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// Any broker that is reachable.
    Any,
    /// The controller, if it is known. Any broker forwards such requests.
    Controller,
    Node(NodeId),
    /// That broker, on a second connection. A broker answers in order, so a fetch that waits for records would hold up
    /// commits and heartbeats, and a commit the next fetch.
    Coordinator(NodeId),
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The connection was lost or never made. The request may or may not have taken effect.
    #[error("{address}: {error}")]
    Connection {
        /// The address, as `host:port`.
        address: String,
        #[source]
        error: ConnectionError,
    },
    /// No address is known for the broker.
    #[error("no address is known for broker {0}")]
    UnknownNode(NodeId),
    /// The broker serves no version of this API that we know.
    #[error("the broker does not serve {} in a version that we know", .0.name())]
    Unsupported(ApiKey),
    /// The protocol, or the broker's version of the API, cannot carry the request.
    #[error("{why}: {0}", why = why_unwritable(.0))]
    Unwritable(#[source] EncodeError),
    #[error("the broker's answer is malformed: {0}")]
    Malformed(#[source] DecodeError),
    /// The response has an error code.
    #[error("{code}{}{message}", if .message.is_empty() { "" } else { ": " })]
    Refused {
        code: ErrorCode,
        /// The broker's error message, which may be empty.
        message: String,
    },
}

fn why_unwritable(error: &EncodeError) -> &'static str {
    match error.kind {
        EncodeErrorKind::TooLong { .. } => "a text in Kafka's protocol has at most 32,767 bytes",
        EncodeErrorKind::OverLimit => "the request must be sent in parts",
        _ => "the broker is too old for this",
    }
}

impl RequestError {
    /// Whether the broker lacks the API, or has its feature turned off.
    #[must_use]
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Self::Unsupported(_) | Self::Refused { code: ErrorCode::UNSUPPORTED_VERSION, .. })
    }

    /// Whether the same request may succeed later.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Connection { error: ConnectionError::Refused(_), .. } => false,
            Self::Connection { .. } | Self::UnknownNode(_) => true,
            Self::Refused { code, .. } => code.is_retriable(),
            Self::Unsupported(_) | Self::Unwritable(_) | Self::Malformed(_) => false,
        }
    }
}
