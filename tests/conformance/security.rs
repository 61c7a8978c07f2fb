//! Fixtures for the tests of logins and delegation tokens.

use corelane_core::protocol::ErrorCode;

pub(crate) const REFUSED: ErrorCode = ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED;
