//! Classifies the error codes of brokers.

use corelane_core::protocol::{ErrorCode, KafkaString};

use super::request::RequestError;

pub(crate) fn check(code: ErrorCode) -> Result<(), ErrorCode> {
    if code.is_none() { Ok(()) } else { Err(code) }
}

/// Checks an error code that comes with a message.
pub(crate) fn refusal(code: ErrorCode, message: Option<KafkaString>) -> Result<(), RequestError> {
    check(code)
        .map_err(|code| RequestError::Refused { code, message: message.as_deref().unwrap_or_default().to_owned() })
}

/// Whether the error means that the client's metadata is out of date.
pub(crate) fn is_stale_metadata(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::LEADER_NOT_AVAILABLE
            | ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::NETWORK_EXCEPTION
            | ErrorCode::KAFKA_STORAGE_ERROR
            | ErrorCode::LISTENER_NOT_FOUND
            | ErrorCode::REPLICA_NOT_AVAILABLE
            | ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::UNKNOWN_LEADER_EPOCH
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::INCONSISTENT_TOPIC_ID
    )
}
