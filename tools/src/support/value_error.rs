//! The error of the small parsers for option values and client settings.

use std::error::Error;

use super::time::TimeError;

/// Why a value is invalid. The caller prints the name of the option or setting in front of the message.
#[derive(Debug, thiserror::Error)]
pub enum ValueError {
    /// The value has none of the accepted forms, which the field lists.
    #[error("it is {0}")]
    Expected(&'static str),
    #[error("it is a number from {min} on")]
    BelowMinimum { min: String },
    #[error("it is a number from 1 to {max}")]
    CountOutOfRange { max: usize },
    #[error("{0} is not a number from 1 on")]
    NotPositive(String),
    #[error("`{0}` is no number")]
    NotANumber(String),
    #[error("write it as name=value")]
    NotAPair,
    #[error("it is not of the form QUOTA=VALUE")]
    NotAQuota,
    #[error("it is neither a number nor earliest or latest")]
    NotAnOffset,
    #[error("it is neither a time (2026-01-31T08:30, -1h, milliseconds since 1970) nor one of {}", .names.join(", "))]
    NotATimestamp { names: Vec<&'static str> },
    #[error("`{0}` is not there, only range, roundrobin, sticky and cooperative-sticky are")]
    UnknownAssignor(String),
    #[error("set it to one or more of {}", .supported.join(", "))]
    UnknownMechanism { supported: Vec<&'static str> },
    #[error("write it with its type, as User:{0}")]
    PrincipalWithoutType(String),
    #[error("write it as host:port")]
    MissingPort,
    #[error("write a name or an address without a port, such as broker1.example.org or 10.0.0.7")]
    InvalidHost,
    #[error("files of this name are for something else")]
    ReservedClientName,
    #[error("use letters, digits and . _ - @; files get this name too")]
    InvalidClientName,
    #[error(transparent)]
    Time(#[from] TimeError),
    /// The error of a parser in another crate.
    #[error(transparent)]
    Other(Box<dyn Error + Send + Sync>),
}
