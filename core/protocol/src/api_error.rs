//! Why a request, or a part of one, is refused.

use std::fmt;

use crate::ErrorCode;

/// What the answer says of a refusal.
#[derive(Clone, Debug, PartialEq, Eq)]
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

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ApiError {}
