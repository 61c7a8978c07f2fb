//! Errors as the user reads them.

use std::{fmt, io};

use axum::Extension;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use corelane_client::RequestError;
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_tokio_client::{LoginError, is_login_refused};

use crate::text::visible;

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

/// The reason why a request, or a part of a page, has no result.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    message: String,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, message: impl fmt::Display) -> Self {
        Self { status, message: visible(&message.to_string(), true) }
    }

    pub(crate) fn invalid(message: impl fmt::Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(message: impl fmt::Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// The page that sent the request shows something that has changed since.
    pub(crate) fn outdated(message: impl fmt::Display) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    pub(crate) fn unavailable(message: impl fmt::Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Somebody has changed the subject of a form since its page was loaded.
    pub(crate) fn needs_reload(change: impl fmt::Display) -> Self {
        Self::new(
            StatusCode::CONFLICT,
            format!("Nothing was changed, because this page is out of date: {change}. Reload it."),
        )
    }

    pub(crate) fn logged_out() -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "Your session has ended. Log in again.")
    }

    /// Names the thing that the failure is about.
    pub(crate) fn about(self, subject: impl fmt::Display) -> Self {
        Self::new(self.status, format!("{subject}: {self}"))
    }

    fn of_broker(code: ErrorCode, message: &str) -> Self {
        let name = code.name();
        if name.ends_with("AUTHORIZATION_FAILED") {
            return Self::new(StatusCode::FORBIDDEN, format!("Your user is not allowed to do this ({name})."));
        }
        let status = match code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::GROUP_ID_NOT_FOUND => StatusCode::NOT_FOUND,
            _ if code.is_retriable() => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, format!("{} ({name})", if message.is_empty() { code.message() } else { message }))
    }
}

/// Turns the error of a broker's response into a failure.
pub(crate) fn check(code: ErrorCode, message: Option<&KafkaString>) -> Result<()> {
    if code.is_none() { Ok(()) } else { Err(Failure::of_broker(code, message.map_or("", KafkaString::as_str))) }
}

/// Adds the missing right to a refusal. Brokers do not name it.
pub(crate) fn needs(right: &str) -> impl FnOnce(Failure) -> Failure {
    move |failure| match failure.status {
        StatusCode::FORBIDDEN => Failure::new(failure.status, format!("{failure} It needs {right}.")),
        _ => failure,
    }
}

/// The result for the one item of a request.
pub(crate) fn only<T>(results: Vec<T>) -> Result<T> {
    results.into_iter().next().ok_or_else(|| Failure::unavailable("The broker's response is empty."))
}

/// The response is plain text. The guard makes a page of it if the browser wants one.
impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.status, Extension(self.clone()), self.message).into_response()
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        match error {
            _ if is_login_refused(&error) => Self::logged_out(),
            RequestError::Refused { code, message } => Self::of_broker(code, &message),
            RequestError::Unwritable(error) => Self::invalid(format!("This does not fit into a request: {error}")),
            error => Self::unavailable(format!("The request to the cluster failed: {error}")),
        }
    }
}

impl From<LoginError> for Failure {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Refused(_) => Self::logged_out(),
            LoginError::Unavailable(error) => error.into(),
        }
    }
}

impl From<askama::Error> for Failure {
    fn from(error: askama::Error) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, error)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, error)
    }
}
