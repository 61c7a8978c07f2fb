//! Fetch 0 to 3: converts stored batches to the message formats of old clients.
//!
//! Large or compressed batches are converted on a helper thread. Their records are in memory three times then: as read,
//! decompressed and converted. So the bound is a few times the size of one response for each helper thread.

use bytes::Bytes;
use corelane_core::base::Offset;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::CodecError;
use corelane_core::record::legacy::{ConversionError, Converted, Format, down};

use crate::shard::ShardSys;

/// Converts the batches in `run` for a client that reads from `first_offset` on.
pub(super) async fn convert<S: ShardSys>(
    sys: &S,
    run: Bytes,
    format: Format,
    first_offset: Offset,
    bytes_max: usize,
) -> Result<Converted, ConversionError> {
    if down::is_quick(&run) {
        return down::down_convert(&run, format, first_offset, bytes_max);
    }
    sys.spawn_blocking(move || down::down_convert(&run, format, first_offset, bytes_max)).await
}

pub(super) fn error_code(error: ConversionError) -> ErrorCode {
    match error {
        ConversionError::UnknownToOldFormats => ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
        ConversionError::TooLarge | ConversionError::Codec(CodecError::TooLarge { .. }) => ErrorCode::MESSAGE_TOO_LARGE,
        ConversionError::Checksum(_) | ConversionError::Codec(_) | ConversionError::Record(_) => {
            ErrorCode::CORRUPT_MESSAGE
        }
    }
}
