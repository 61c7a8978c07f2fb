//! Kafka's built-in deserializers, which turn bytes into text for the console consumer.

use super::error::FormatterError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deserializer {
    /// Text, or anything else that is printed as it is.
    Bytes,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Boolean,
    Uuid,
}

impl Deserializer {
    /// Looks up one of Kafka's deserializers by its simple class name.
    pub(crate) fn of_class(class: &str) -> Result<Self, FormatterError> {
        Ok(match class.trim().rsplit('.').next().unwrap_or(class) {
            "StringDeserializer" | "ByteArrayDeserializer" | "ByteBufferDeserializer" | "BytesDeserializer" => {
                Self::Bytes
            }
            "ShortDeserializer" => Self::Short,
            "IntegerDeserializer" => Self::Integer,
            "LongDeserializer" => Self::Long,
            "FloatDeserializer" => Self::Float,
            "DoubleDeserializer" => Self::Double,
            "BooleanDeserializer" => Self::Boolean,
            "UUIDDeserializer" => Self::Uuid,
            _ => return Err(FormatterError::UnknownDeserializer(class.to_owned())),
        })
    }

    /// Deserializes a value and formats it as text.
    pub(crate) fn text(self, bytes: &[u8]) -> Result<Vec<u8>, FormatterError> {
        let text = match self {
            Self::Bytes => return Ok(bytes.to_vec()),
            Self::Short => i16::from_be_bytes(exact(bytes)?).to_string(),
            Self::Integer => i32::from_be_bytes(exact(bytes)?).to_string(),
            Self::Long => i64::from_be_bytes(exact(bytes)?).to_string(),
            Self::Float => {
                let number = f32::from_be_bytes(exact(bytes)?);
                decimal(number.into(), number.to_string(), format!("{number:E}"))
            }
            Self::Double => {
                let number = f64::from_be_bytes(exact(bytes)?);
                decimal(number, number.to_string(), format!("{number:E}"))
            }
            Self::Boolean => match exact(bytes)? {
                [0] => "false".to_owned(),
                [1] => "true".to_owned(),
                [other] => return Err(FormatterError::InvalidBoolean(other)),
            },
            // Kafka serializes a UUID as text.
            Self::Uuid => String::from_utf8_lossy(bytes).into_owned(),
        };
        Ok(text.into_bytes())
    }
}

fn exact<const N: usize>(bytes: &[u8]) -> Result<[u8; N], FormatterError> {
    bytes.try_into().map_err(|_| FormatterError::WrongLength { expected: N, actual: bytes.len() })
}

/// Formats a number as Java does: always with a fraction, and with an exponent if it is large or small.
pub(crate) fn decimal(number: f64, plain: String, scientific: String) -> String {
    let with_fraction = |digits: &str| if digits.contains('.') { digits.to_owned() } else { format!("{digits}.0") };
    match number.abs() {
        _ if number.is_nan() => "NaN".to_owned(),
        f64::INFINITY => if number > 0.0 { "Infinity" } else { "-Infinity" }.to_owned(),
        0.0 | 1e-3..1e7 => with_fraction(&plain),
        _ => {
            let (digits, exponent) = scientific.split_once('E').unwrap_or((&scientific, "0"));
            format!("{}E{exponent}", with_fraction(digits))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_as_java_writes_them() {
        let text = |class: &str, bytes: &[u8]| {
            let deserializer =
                Deserializer::of_class(&format!("org.apache.kafka.common.serialization.{class}Deserializer"));
            deserializer.and_then(|each| each.text(bytes)).map(|text| String::from_utf8(text).unwrap())
        };
        for (class, bytes, expected) in [
            ("String", &b"a\xc3\xbc"[..], "a\u{fc}"),
            ("Short", &[0xff, 0xfe], "-2"),
            ("Integer", &[0, 0, 1, 0], "256"),
            ("Long", &[0, 0, 0, 0, 0, 0, 0, 7], "7"),
            ("Float", &1.5_f32.to_be_bytes(), "1.5"),
            ("Float", &0.1_f32.to_be_bytes(), "0.1"),
            ("Double", &2.0_f64.to_be_bytes(), "2.0"),
            ("Double", &1e7_f64.to_be_bytes(), "1.0E7"),
            ("Double", &b"12345678"[..], "1.0300843656201408E-71"),
            ("Float", &b"abcd"[..], "2.6100788E20"),
            ("Double", &f64::NEG_INFINITY.to_be_bytes(), "-Infinity"),
            ("Boolean", &[1], "true"),
        ] {
            assert_eq!(text(class, bytes).unwrap(), expected, "{class}");
        }
        for (class, bytes) in [("Long", &b"text"[..]), ("Boolean", &[2]), ("Avro", &[])] {
            assert!(text(class, bytes).is_err(), "{class}");
        }
    }
}
