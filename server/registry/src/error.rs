//! Errors with Confluent's codes.

use corelane_client::RequestError;
use corelane_tokio_client::is_login_refused;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// The `error_code` of a response. Its first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    BadRequest = 400,
    Unauthorized = 401,
    NoSuchPath = 404,
    BodyTooLarge = 413,
    TooManyLogins = 429,
    Forbidden = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    ConfigNotSet = 40408,
    ModeNotSet = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidConfig = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    IdMismatch = 42207,
    InvalidSubject = 42208,
    TooLarge = 42209,
    Store = 50001,
    Timeout = 50002,
}

#[derive(Clone, Debug)]
pub(crate) struct Error {
    pub(crate) code: Code,
    pub(crate) message: String,
    /// The same call to the brokers may succeed a moment later.
    pub(crate) is_temporary: bool,
}

impl Code {
    pub(crate) fn because(self, message: impl Into<String>) -> Error {
        Error { code: self, message: message.into(), is_temporary: false }
    }

    pub(crate) fn status(self) -> u16 {
        let code = self as u16;
        if code < 1000 { code } else { code / 100 }
    }
}

impl Error {
    pub(crate) fn unsupported(feature: &str, remedy: &str) -> Self {
        Code::NotPermitted.because(format!("This registry does not support {feature}; {remedy}."))
    }

    pub(crate) fn subject_not_found(subject: &str) -> Self {
        Code::SubjectNotFound.because(format!("Subject '{subject}' not found."))
    }

    pub(crate) fn timeout() -> Self {
        Code::Timeout.because("The request timed out. A change may have been stored; repeat the request.")
    }

    pub(crate) fn temporary(message: impl Into<String>) -> Self {
        Self { is_temporary: true, ..Code::Store.because(message) }
    }
}

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        let code = if is_login_refused(&error) { Code::Unauthorized } else { Code::Store };
        Self { code, message: format!("The broker cannot be used: {error}"), is_temporary: error.is_retriable() }
    }
}

impl From<corelane_formats::Error> for Error {
    fn from(error: corelane_formats::Error) -> Self {
        Code::InvalidSchema.because(format!("Invalid schema: {error}"))
    }
}
