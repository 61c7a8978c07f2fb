//! Why a request, or a part of one, is refused.

use crate::ErrorCode;

/// The error code and message of a response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The error code.
    pub code: ErrorCode,
    /// Tells the client's user what is wrong and how to correct it.
    pub message: String,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}
