//! Why a request, or a part of one, is refused.

use crate::ErrorCode;

/// What the answer says of a refusal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The error code.
    pub code: ErrorCode,
    /// What is wrong and what would be right, for the person behind the client.
    pub message: String,
}

impl ApiError {
    /// A refusal with that code and message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}
