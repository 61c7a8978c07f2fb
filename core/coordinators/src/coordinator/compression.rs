//! Compresses the large batches of coordinators. Small ones would gain less than their trip to a helper thread costs.

use corelane_core::base::Timestamp;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::{
    AppendError, AppendRules, Batch, Codec, Compression, CompressionRule, ProducedRecords, ValidBatch, codec,
    continued_checksum,
};

/// Size up to which a batch stays uncompressed, if it fits.
const UNCOMPRESSED_BYTES_MAX: usize = 16 * 1024;

/// The codec that the value of a setting such as `offsets.topic.compression.codec` names.
#[must_use]
pub fn codec_of(value: Option<&str>) -> Codec {
    value.and_then(|id| id.parse().ok()).and_then(Codec::from_id).unwrap_or_default()
}

/// The rules for [`compress`], or `None` if the batch is stored as it is.
#[must_use]
pub fn rules_for(batch: &Batch, codec: Codec, bytes_max: usize) -> Option<AppendRules> {
    (codec != Codec::None && batch.bytes().len() > bytes_max.min(UNCOMPRESSED_BYTES_MAX)).then(|| AppendRules {
        compression: CompressionRule::Topic(Compression { codec, level: None }),
        max_message_bytes: bytes_max as u64,
        ..AppendRules::default()
    })
}

/// Compresses a coordinator's batch, unless that makes it larger.
///
/// # Errors
/// MESSAGE_TOO_LARGE if it does not fit even then.
pub fn compress(records: &ProducedRecords, rules: &AppendRules, _: Timestamp) -> Result<ValidBatch, AppendError> {
    let mut batch = Batch::split_from(&mut records.bytes().clone()).expect("a coordinator has built the batch");
    let mut header = *batch.header();
    if let CompressionRule::Topic(compression) = rules.compression
        && let Ok(payload) = codec::compress(compression, batch.payload_slice())
        && payload.len() < batch.payload_slice().len()
        && header.set_payload_bytes(payload.len())
    {
        header.set_attributes(header.attributes().with_codec(compression.codec));
        header.set_crc(continued_checksum(header.covered_crc(), &payload));
        batch = Batch::assemble(header, &payload);
    }
    if batch.bytes().len() as u64 > rules.max_message_bytes {
        return Err(AppendError::new(ErrorCode::MESSAGE_TOO_LARGE, "the compressed batch exceeds max.message.bytes"));
    }
    Ok(ValidBatch::internal(batch))
}
