//! The traits that generated messages implement.

use std::fmt::Debug;
use std::ops::RangeInclusive;

use crate::wire::{DecodeError, DecodeErrorKind, EncodeError, EncodeErrorKind, Reader, Writer};
use crate::{ApiError, ApiKey, ErrorCode, KafkaString};

/// A message in all its versions.
///
/// A field that a version lacks has its schema default after decoding; its value is checked when encoding.
pub trait Message: Clone + Debug + Default + PartialEq + Sized {
    /// The type's name.
    const NAME: &'static str;
    /// The API that a request or response belongs to.
    const API_KEY: Option<i16>;
    /// The versions that exist.
    const VERSIONS: RangeInclusive<i16>;
    /// The first version with compact lengths and tagged fields (KIP-482).
    const FLEXIBLE_FROM: Option<i16>;

    /// Reads the message; bytes behind it are left to the caller, see [`Reader::finish`].
    ///
    /// # Errors
    /// There is no such version, or the bytes are not a message.
    fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Writes the message.
    ///
    /// # Errors
    /// There is no such version, or a field has a value that the version cannot carry and that must not be lost.
    fn encode(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError>;

    /// Bytes of memory that [`decode`](Self::decode) would take beside the frame. Takes none itself.
    ///
    /// # Errors
    /// As `decode`.
    fn decoded_bytes(reader: &Reader, version: i16) -> Result<usize, DecodeError> {
        let mut reader = reader.measuring();
        match Self::decode(&mut reader, version) {
            Err(DecodeError { kind: DecodeErrorKind::OutOfMemory { needed, .. }, .. }) => {
                Ok(reader.measured().saturating_add(needed))
            }
            decoded => decoded.map(|_| reader.measured()),
        }
    }

    /// Checks that `version` exists, before anything is read.
    #[doc(hidden)]
    fn check_decoded_version(reader: &mut Reader, version: i16) -> Result<(), DecodeError> {
        if Self::VERSIONS.contains(&version) {
            return Ok(());
        }
        Err(reader.field(Self::NAME).error(DecodeErrorKind::UnsupportedVersion { version }))
    }

    /// Checks that `version` exists, before anything is written.
    #[doc(hidden)]
    fn check_encoded_version(writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if Self::VERSIONS.contains(&version) {
            return Ok(());
        }
        Err(writer.field(Self::NAME).error(EncodeErrorKind::UnsupportedVersion { version }))
    }
}

/// A request message.
pub trait Request: Message {
    /// The response, which uses the request's version.
    type Response: Message;
    const API: ApiKey;

    /// The response that refuses the whole request; none if the API has an error code only for each part.
    fn error_response(error_code: ErrorCode) -> Option<Self::Response>;

    /// The response with this error for the whole request, and for each part that the schema marks with `of`. Some
    /// versions of some APIs have no place for either.
    fn refusal(&self, error: &ApiError) -> Self::Response {
        self.refused_with(error.code, &KafkaString::copied(&error.message))
    }

    #[doc(hidden)]
    fn refused_with(&self, code: ErrorCode, message: &KafkaString) -> Self::Response;

    /// Removes the elements that equal an earlier one from the lists that the schema marks with `once`.
    fn drop_repeats(&mut self, version: i16);
}

/// A message that is stored in an internal log under a number.
pub trait Record: Message {
    /// The number of its type in that log.
    const ID: i16;
}
