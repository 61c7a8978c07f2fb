//! The decoders that a user can choose for keys and values.

use corelane_formats::compact_json;
use corelane_formats::wire::{SchemaId, unframe};

use super::Part;
use crate::failure::{Failure, Result};
use crate::format::{self, Size};
use crate::input::Input;
use crate::limits::search::CONVERTED_BYTES_MAX;

/// Numbers are big-endian, as Kafka's serializers write them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decoding {
    Auto,
    Text,
    Json,
    Hex,
    Schema,
    Int16,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Float32,
    Float64,
    Boolean,
    Uuid,
}

impl Decoding {
    /// Each decoder with its name in URLs and exports, and its title in the form.
    pub(crate) const ALL: [(Self, &'static str, &'static str); 14] = [
        (Self::Auto, "auto", "Automatic"),
        (Self::Text, "text", "Text"),
        (Self::Json, "json", "JSON"),
        (Self::Hex, "hex", "Hex"),
        (Self::Schema, "schema", "Schema"),
        (Self::Int16, "int16", "Short (int16)"),
        (Self::Int32, "int32", "Integer (int32)"),
        (Self::Int64, "int64", "Long (int64)"),
        (Self::Uint32, "uint32", "Unsigned (uint32)"),
        (Self::Uint64, "uint64", "Unsigned (uint64)"),
        (Self::Float32, "float32", "Float (float32)"),
        (Self::Float64, "float64", "Double (float64)"),
        (Self::Boolean, "boolean", "Boolean"),
        (Self::Uuid, "uuid", "UUID"),
    ];

    /// The choices for the key and the value.
    pub(crate) fn read(input: &Input) -> Result<[Self; 2]> {
        let [key, value] = Part::ALL.map(Part::decoder_field).map(|field| {
            let name = if input.has(field) { input.get(field) } else { "auto" };
            let known = Self::ALL.iter().find(|known| known.1 == name).map(|known| known.0);
            known.ok_or_else(|| input.unknown(field, &format::list(Self::ALL.map(|known| known.1))))
        });
        Ok([key?, value?])
    }

    pub(crate) fn name(self) -> &'static str {
        Self::ALL.iter().find(|known| known.0 == self).map_or("", |known| known.1)
    }

    /// Recognizes binary numbers, which often pass for UTF-8. Small integers begin with their sign bits.
    pub(super) fn guess(bytes: &[u8]) -> Option<Self> {
        let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
        match (bytes.len(), bytes) {
            (4, [0, ..] | [0xff, 0xff, ..]) => Some(Self::Int32),
            (8, [0, ..] | [0xff, 0xff, ..]) => Some(Self::Int64),
            (2 | 4 | 8, _) if bytes.iter().any(is_binary) => Some(Self::Hex),
            _ => None,
        }
    }

    /// The text for some bytes, or `None` if they stay as they are.
    pub(super) fn convert(self, bytes: &[u8]) -> Result<Option<String>> {
        Ok(Some(match self {
            Self::Auto | Self::Schema | Self::Hex => return Ok(None),
            Self::Text if str::from_utf8(bytes).is_ok() => return Ok(None),
            Self::Text | Self::Json if bytes.len() > CONVERTED_BYTES_MAX => {
                return Err(Failure::invalid(format!("it has more than {}.", Size(Some(CONVERTED_BYTES_MAX as i64)))));
            }
            Self::Text => String::from_utf8_lossy(bytes).into_owned(),
            Self::Json => {
                let payload = unframe(bytes, None).map_or(bytes.into(), |framed| framed.payload);
                let json = str::from_utf8(&payload).ok().and_then(compact_json);
                json.ok_or_else(|| Failure::invalid("it is not JSON, repeats a member, or is nested too deeply."))?
            }
            Self::Int16 => i16::from_be_bytes(exactly(bytes)?).to_string(),
            Self::Int32 => i32::from_be_bytes(exactly(bytes)?).to_string(),
            Self::Int64 => i64::from_be_bytes(exactly(bytes)?).to_string(),
            Self::Uint32 => u32::from_be_bytes(exactly(bytes)?).to_string(),
            Self::Uint64 => u64::from_be_bytes(exactly(bytes)?).to_string(),
            Self::Float32 => format!("{:?}", f32::from_be_bytes(exactly(bytes)?)),
            Self::Float64 => format!("{:?}", f64::from_be_bytes(exactly(bytes)?)),
            Self::Boolean => match exactly(bytes)? {
                [byte @ (0 | 1)] => (byte == 1).to_string(),
                _ => return Err(Failure::invalid("its byte is neither 0 nor 1.")),
            },
            // Kafka's UUIDSerializer writes text.
            Self::Uuid if bytes.len() == 36 && bytes.iter().all(|it| it.is_ascii_hexdigit() || *it == b'-') => {
                String::from_utf8_lossy(bytes).into_owned()
            }
            Self::Uuid => SchemaId::Guid(exactly(bytes)?).to_string(),
        }))
    }
}

fn exactly<const N: usize>(bytes: &[u8]) -> Result<[u8; N]> {
    bytes.try_into().map_err(|_| Failure::invalid(format!("its length in bytes is {}, not {N}.", bytes.len())))
}
