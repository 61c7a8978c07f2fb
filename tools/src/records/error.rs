//! Errors of the console consumer's formatters and deserializers.

use corelane_core::protocol::wire::DecodeError;

/// Why a formatter cannot be set up, or cannot print a record.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FormatterError {
    #[error(
        "the Java class {0} cannot run here; there are DefaultMessageFormatter, LoggingMessageFormatter, \
         NoOpMessageFormatter, OffsetsMessageFormatter, GroupMetadataMessageFormatter, \
         TransactionLogMessageFormatter, ShareGroupStateMessageFormatter"
    )]
    UnknownFormatter(String),
    #[error(
        "the Java class {0} cannot run here; there are the deserializers of org.apache.kafka.common.serialization \
         for String, ByteArray, Short, Integer, Long, Float, Double, Boolean and UUID"
    )]
    UnknownDeserializer(String),
    #[error("the deserializer wants {expected} bytes, and there are {actual}")]
    WrongLength { expected: usize, actual: usize },
    #[error("{0} is neither true (1) nor false (0)")]
    InvalidBoolean(u8),
    #[error("malformed {part}: {source}")]
    Malformed { part: &'static str, source: DecodeError },
    #[error("version {0} of its value is not known")]
    UnknownVersion(i16),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}
