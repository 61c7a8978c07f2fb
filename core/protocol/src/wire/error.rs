//! What can be wrong with bytes that came in, and with values that are to go out.

/// Why bytes could not be decoded, where, and in which field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} at byte {position}: {kind}", if .field.is_empty() { "value" } else { .field })]
pub struct DecodeError {
    /// What is wrong.
    pub kind: DecodeErrorKind,
    /// Bytes from the start of what the reader was given to the value at fault.
    pub position: usize,
    /// `Struct.field` that was being read; empty before the first.
    pub field: &'static str,
}

/// What is wrong with the bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeErrorKind {
    /// The value needs more bytes than there are left.
    #[error("needs {needed} bytes, {remaining} are left")]
    Truncated {
        /// Bytes that the value needs.
        needed: usize,
        /// Bytes that are left.
        remaining: usize,
    },
    /// An array claims more elements than the bytes left could hold.
    #[error("{count} elements cannot fit into the {remaining} bytes left")]
    CountTooLarge {
        /// Elements claimed.
        count: usize,
        /// Bytes that are left.
        remaining: usize,
    },
    /// Null, in a field or version that has none.
    #[error("is null but must not be")]
    UnexpectedNull,
    /// A string longer than 32767 bytes.
    #[error("string of {length} bytes, at most 32767 are allowed")]
    StringTooLong {
        /// Its length in bytes.
        length: usize,
    },
    /// A variable-length integer with more bits than its type.
    #[error("variable-length integer has too many bits")]
    VarintTooLong,
    /// A tagged field that is shorter than the size written before it.
    #[error("tagged field ends {unread} bytes before its stated size")]
    TaggedFieldSize {
        /// Bytes left over.
        unread: usize,
    },
    /// A tag that exists, but not in this version.
    #[error("tag {tag} does not exist in this version")]
    TagNotInVersion {
        /// The tag.
        tag: u32,
    },
    /// More tagged fields than any message has.
    #[error("{count} tagged fields, at most 10000 are allowed")]
    TooManyTaggedFields {
        /// Fields claimed.
        count: u32,
    },
    /// The decoded value would take more memory than it may.
    #[error("takes {needed} bytes of memory, {left} are left for it")]
    OutOfMemory {
        /// Bytes that its next part takes.
        needed: usize,
        /// Bytes that it may still take.
        left: usize,
    },
    /// Bytes behind the end of the value.
    #[error("{count} bytes follow the end")]
    TrailingBytes {
        /// How many.
        count: usize,
    },
    /// A version of the message that does not exist.
    #[error("version {version} does not exist")]
    UnsupportedVersion {
        /// The version asked for.
        version: i16,
    },
}

/// Why a value could not be encoded, and which field is to blame. Always a fault of ours, never of a client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {kind}")]
pub struct EncodeError {
    /// What is wrong.
    pub kind: EncodeErrorKind,
    /// `Struct.field` that was being written, or the name of the message.
    pub field: &'static str,
}

/// What is wrong with the value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeErrorKind {
    /// A version of the message that does not exist.
    #[error("version {version} does not exist")]
    UnsupportedVersion {
        /// The version asked for.
        version: i16,
    },
    /// A field carries a value that this version cannot, and that the receiver must not miss.
    #[error("version {version} cannot carry this value")]
    FieldNotInVersion {
        /// The version asked for.
        version: i16,
    },
    /// `None` in a field that cannot be null in this version.
    #[error("cannot be null in this version")]
    UnexpectedNull,
    /// A string of more than 32767 bytes, or bytes or an array beyond `i32::MAX`.
    #[error("length {length} is too long")]
    TooLong {
        /// Length in bytes or elements.
        length: usize,
    },
}
