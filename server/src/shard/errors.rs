//! The failures that replies carry from one shard to another.

use std::io;
use std::sync::Arc;

use corelane_core::protocol::{ApiError, ErrorCode};

use crate::storage::DiskId;

/// The result of a change of the metadata.
pub type Changed<T> = Result<T, ChangeError>;

/// A change of the metadata failed as a whole.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ChangeError {
    #[error("the controllers of the cluster decide on this")]
    NotController,
    #[error("there are no delegation tokens")]
    TokensDisabled,
    #[error("the controllers gave no producer ids: {0}")]
    ProducerIdsDenied(ErrorCode),
    #[error("{0} is not there yet")]
    TopicPending(&'static str),
    /// The change exceeds a limit, or the creation of an internal topic was rejected.
    #[error("{}", .0.message)]
    Rejected(ApiError),
    /// The metadata log did not accept the change. The kind of the cause distinguishes a full disk from other failures.
    #[error("the change could not be recorded: {0}")]
    NotRecorded(#[source] Arc<io::Error>),
    /// No controller answered, so the change may still be made. The kind of the cause distinguishes a timeout from
    /// other failures.
    #[error(transparent)]
    Unanswered(Arc<io::Error>),
    /// The request was not decided, so it has changed nothing.
    #[error("the controller is busy with earlier requests")]
    Busy,
    #[error("the request was given up")]
    Abandoned,
}

impl ChangeError {
    /// The error code for a request that has failed as a whole.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::NotController => ErrorCode::NOT_CONTROLLER,
            Self::TokensDisabled => ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED,
            Self::ProducerIdsDenied(code) | Self::Rejected(ApiError { code, .. }) => *code,
            Self::NotRecorded(_) => ErrorCode::KAFKA_STORAGE_ERROR,
            Self::TopicPending(_) | Self::Unanswered(_) | Self::Busy | Self::Abandoned => ErrorCode::REQUEST_TIMED_OUT,
        }
    }
}

/// The checkpoint files were not written.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CheckpointError {
    #[error("the broker is stopping")]
    Stopping,
    #[error(transparent)]
    Io(Arc<io::Error>),
}

/// A log could not be synced and closed.
#[derive(Debug, thiserror::Error)]
#[error("{partition}: {source}")]
pub struct CloseError {
    pub(crate) partition: String,
    pub(crate) disk: DiskId,
    pub(crate) source: io::Error,
}
