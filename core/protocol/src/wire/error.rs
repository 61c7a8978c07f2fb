//! Errors of decoding and encoding.

/// Why bytes could not be decoded, where, and in which field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} at byte {position}: {kind}", if .field.is_empty() { "value" } else { .field })]
pub struct DecodeError {
    pub kind: DecodeErrorKind,
    /// Position of the faulty value, in bytes from the start of the reader's input.
    pub position: usize,
    /// `Struct.field` that was being read; empty before the first.
    pub field: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeErrorKind {
    /// The value needs more bytes than there are left.
    #[error("needs {needed} bytes, {remaining} are left")]
    Truncated { needed: usize, remaining: usize },
    /// An array claims more elements than the bytes left could hold.
    #[error("{count} elements cannot fit into the {remaining} bytes left")]
    CountTooLarge { count: usize, remaining: usize },
    /// Null, in a field or version that has none.
    #[error("is null but must not be")]
    UnexpectedNull,
    /// A string longer than 32767 bytes.
    #[error("string of {length} bytes, at most 32767 are allowed")]
    StringTooLong { length: usize },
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
    TagNotInVersion { tag: u32 },
    /// More tagged fields than any message has.
    #[error("{count} tagged fields, at most 10000 are allowed")]
    TooManyTaggedFields { count: u32 },
    /// The decoded value would take more memory than it may.
    #[error("takes {needed} bytes of memory, {left} are left for it")]
    OutOfMemory {
        /// Bytes that the next part needs.
        needed: usize,
        /// Bytes left in the memory budget.
        left: usize,
    },
    /// Bytes behind the end of the value.
    #[error("{count} bytes follow the end")]
    TrailingBytes { count: usize },
    /// A version of the message that does not exist.
    #[error("version {version} does not exist")]
    UnsupportedVersion { version: i16 },
}

/// Why a value could not be encoded, and which field is to blame. Always a fault of ours, never of a client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {kind}")]
pub struct EncodeError {
    pub kind: EncodeErrorKind,
    /// `Struct.field` that was being written, or the name of the message.
    pub field: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeErrorKind {
    #[error("the message is larger than its limit")]
    OverLimit,
    /// A version of the message that does not exist.
    #[error("version {version} does not exist")]
    UnsupportedVersion { version: i16 },
    /// A field carries a value that this version cannot, and that the receiver must not miss.
    #[error("version {version} cannot carry this value")]
    FieldNotInVersion { version: i16 },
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
