//! Confluent's wire format: how a record's key or value names its schema.
//!
//! The name is a 0 byte and a 32-bit id, or a 1 byte and a 16-byte GUID. It is a prefix of the data, or the value of a
//! record header. For Protobuf, the indexes of the message follow it in the same place.

use std::borrow::Cow;
use std::fmt;

use prost::encoding::{decode_varint, encode_varint};

use crate::error::{Error, Result};

/// The record header that names the key's schema.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The record header that names the value's schema.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// The name of a schema in a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// For `GET /schemas/ids/{id}`.
    Id(i32),
    /// For `GET /schemas/guids/{guid}`.
    Guid([u8; 16]),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(out, "{id}"),
            Self::Guid(guid) => guid.iter().enumerate().try_for_each(|(index, byte)| {
                write!(out, "{}{byte:02x}", if matches!(index, 4 | 6 | 8 | 10) { "-" } else { "" })
            }),
        }
    }
}

/// A key or value that names its schema.
#[derive(Debug)]
pub struct Framed<'a> {
    /// The schema.
    pub id: SchemaId,
    /// The input of [`crate::Schema::decode`].
    pub payload: Cow<'a, [u8]>,
}

/// Finds the schema of a key or value. `header` is the value of [`KEY_HEADER`] or [`VALUE_HEADER`], if there is one.
pub fn unframe<'a>(data: &'a [u8], header: Option<&[u8]>) -> Option<Framed<'a>> {
    let (id, payload) = match header.and_then(split_id) {
        Some((id, [])) => (id, Cow::Borrowed(data)),
        Some((id, indexes)) => (id, Cow::Owned([indexes, data].concat())),
        None => split_id(data).map(|(id, payload)| (id, Cow::Borrowed(payload)))?,
    };
    Some(Framed { id, payload })
}

/// Puts a schema id in front of the output of [`crate::Schema::encode`].
pub fn frame(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}

fn split_id(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes {
        [0, rest @ ..] => rest.split_first_chunk().map(|(id, rest)| (SchemaId::Id(i32::from_be_bytes(*id)), rest)),
        [1, rest @ ..] => rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(*guid), rest)),
        _ => None,
    }
}

/// Reads a zigzag varint: an integer of Avro, or a message index.
pub(crate) fn read_zigzag(input: &mut &[u8]) -> Result<i64> {
    let bits = decode_varint(input).map_err(|_| Error::new("the record ends too early or has an invalid number"))?;
    Ok((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed())
}

pub(crate) fn write_zigzag(value: i64, out: &mut Vec<u8>) {
    encode_varint(((value << 1) ^ (value >> 63)).cast_unsigned(), out);
}
