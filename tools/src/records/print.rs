//! How a record is printed: a pattern like kcat's, or JSON.

use std::io::{self, Write};

use corelane_core::base::{LeaderEpoch, Offset, PartitionIndex, Timestamp};
use corelane_core::record::{Header, Record, TimestampType};
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};
use serde_json::ser::{CharEscape, CompactFormatter, Formatter};

use super::console_format::ConsoleFormat;

/// A record with its topic, partition and offset.
pub(crate) struct ConsumedRecord<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
    pub(crate) timestamp: Timestamp,
    pub(crate) timestamp_type: TimestampType,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) record: &'a Record<'a>,
}

/// The output format of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// The pieces of a pattern, in order.
    Pattern(Vec<Piece>),
    /// One JSON object per line.
    Json,
    /// The format of Kafka's console consumer.
    Console(ConsoleFormat),
}

/// A piece of a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    KeyLength,
    Value,
    ValueLength,
    Headers,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum PatternError {
    #[error("%{0} is none of %t %p %o %T %k %K %s %S %h %%")]
    UnknownField(char),
    #[error("a % at the end stands for nothing; write %% for the sign")]
    TrailingPercent,
    #[error("\\x{0} is not \\x and two hexadecimal digits")]
    InvalidHex(String),
    #[error("\\{0} is none of \\n \\t \\r \\0 \\\\ \\xHH")]
    UnknownEscape(char),
    #[error("a backslash at the end stands for nothing; write \\\\ for one")]
    TrailingBackslash,
}

impl Format {
    /// Parses a pattern: `%t` topic, `%p` partition, `%o` offset, `%T` timestamp, `%k` key, `%K` its length, `%s` (or
    /// `%v`) value, `%S` its length, `%h` headers, `%%` a percent sign, and `\n`, `\t`, `\r`, `\0`, `\\`, `\xHH`.
    pub(crate) fn parse(pattern: &str) -> Result<Self, PatternError> {
        let mut pieces = Vec::new();
        let mut text = Vec::new();
        let mut characters = pattern.chars();
        while let Some(c) = characters.next() {
            let piece = match c {
                '%' => match characters.next() {
                    Some('t') => Piece::Topic,
                    Some('p') => Piece::Partition,
                    Some('o') => Piece::Offset,
                    Some('T') => Piece::Timestamp,
                    Some('k') => Piece::Key,
                    Some('K') => Piece::KeyLength,
                    Some('s' | 'v') => Piece::Value,
                    Some('S') => Piece::ValueLength,
                    Some('h') => Piece::Headers,
                    Some('%') => {
                        text.push(b'%');
                        continue;
                    }
                    Some(other) => return Err(PatternError::UnknownField(other)),
                    None => return Err(PatternError::TrailingPercent),
                },
                '\\' => {
                    text.push(escape(&mut characters)?);
                    continue;
                }
                c => {
                    let mut buffer = [0; 4];
                    text.extend_from_slice(c.encode_utf8(&mut buffer).as_bytes());
                    continue;
                }
            };
            if !text.is_empty() {
                pieces.push(Piece::Text(std::mem::take(&mut text)));
            }
            pieces.push(piece);
        }
        if !text.is_empty() {
            pieces.push(Piece::Text(text));
        }
        Ok(Self::Pattern(pieces))
    }

    pub(crate) fn print(&self, out: &mut impl Write, consumed: &ConsumedRecord<'_>) -> io::Result<()> {
        match self {
            Self::Json => print_json(out, consumed),
            Self::Console(format) => format.print(out, consumed),
            Self::Pattern(pieces) => pieces.iter().try_for_each(|piece| piece.print(out, consumed)),
        }
    }
}

fn escape(characters: &mut std::str::Chars<'_>) -> Result<u8, PatternError> {
    match characters.next() {
        Some('n') => Ok(b'\n'),
        Some('t') => Ok(b'\t'),
        Some('r') => Ok(b'\r'),
        Some('0') => Ok(0),
        Some('\\') => Ok(b'\\'),
        Some('x') => {
            let digits: String = characters.take(2).collect();
            u8::from_str_radix(&digits, 16).map_err(|_| PatternError::InvalidHex(digits))
        }
        Some(other) => Err(PatternError::UnknownEscape(other)),
        None => Err(PatternError::TrailingBackslash),
    }
}

impl Piece {
    fn print(&self, out: &mut impl Write, consumed: &ConsumedRecord<'_>) -> io::Result<()> {
        let ConsumedRecord { topic, partition, offset, timestamp, record, .. } = consumed;
        let length = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| i64::try_from(bytes.len()).unwrap_or(i64::MAX));
        match self {
            Self::Text(text) => out.write_all(text),
            Self::Topic => write!(out, "{topic}"),
            Self::Partition => write!(out, "{partition}"),
            Self::Offset => write!(out, "{offset}"),
            Self::Timestamp => write!(out, "{timestamp}"),
            Self::Key => out.write_all(record.key.unwrap_or_default()),
            Self::KeyLength => write!(out, "{}", length(record.key)),
            Self::Value => out.write_all(record.value.unwrap_or_default()),
            Self::ValueLength => write!(out, "{}", length(record.value)),
            Self::Headers => {
                for (i, Header { key, value }) in record.headers.enumerate() {
                    if i > 0 {
                        out.write_all(b",")?;
                    }
                    out.write_all(key)?;
                    out.write_all(b"=")?;
                    out.write_all(value.unwrap_or(b"NULL"))?;
                }
                Ok(())
            }
        }
    }
}

/// One object: `topic`, `partition`, `offset`, `timestamp`, `key`, `value`, and `headers` as a list of objects with
/// `key` and `value`. Bytes that are not UTF-8 are in `key_hex` or `value_hex` instead.
fn print_json(out: &mut impl Write, consumed: &ConsumedRecord<'_>) -> io::Result<()> {
    let ConsumedRecord { topic, partition, offset, timestamp, record, .. } = consumed;
    let row = JsonRecord {
        topic,
        partition: partition.0,
        offset: offset.0,
        timestamp: timestamp.0,
        content: KeyValue { key: record.key, value: record.value },
        headers: record.headers.map(|Header { key, value }| KeyValue { key: Some(key), value }).collect(),
    };
    row.serialize(&mut serde_json::Serializer::with_formatter(&mut *out, NumericEscapes))?;
    out.write_all(b"\n")
}

#[derive(Serialize)]
struct JsonRecord<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    #[serde(flatten)]
    content: KeyValue<'a>,
    headers: Vec<KeyValue<'a>>,
}

/// The key and value of a record or a header.
struct KeyValue<'a> {
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl Serialize for KeyValue<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(2))?;
        for (name, hex_name, bytes) in [("key", "key_hex", self.key), ("value", "value_hex", self.value)] {
            match bytes.map(std::str::from_utf8).transpose() {
                Ok(text) => map.serialize_entry(name, &text)?,
                Err(_) => map.serialize_entry(hex_name, &hex(bytes.unwrap_or_default()))?,
            }
        }
        map.end()
    }
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

/// Compact JSON that writes backspace and form feed as `\u0008` and `\u000c` instead of `\b` and `\f`.
struct NumericEscapes;

impl Formatter for NumericEscapes {
    fn write_char_escape<W: Write + ?Sized>(&mut self, writer: &mut W, escape: CharEscape) -> io::Result<()> {
        let escape = match escape {
            CharEscape::Backspace => CharEscape::AsciiControl(0x08),
            CharEscape::FormFeed => CharEscape::AsciiControl(0x0c),
            other => other,
        };
        CompactFormatter.write_char_escape(writer, escape)
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::record::{BatchBuilder, BatchOptions};

    use super::*;

    fn printed(format: &Format, key: Option<&[u8]>, value: Option<&[u8]>) -> String {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let headers = [Header { key: b"a", value: Some(b"1") }, Header { key: b"b", value: None }];
        builder.append(Timestamp(5), key, value, &headers);
        let batch = builder.build().unwrap();
        let payload = batch.payload();
        let record = batch.records(&payload).next().unwrap().unwrap();
        let mut out = Vec::new();
        let consumed = ConsumedRecord {
            topic: "t",
            partition: PartitionIndex(2),
            offset: Offset(7),
            timestamp: Timestamp(5),
            timestamp_type: TimestampType::CreateTime,
            epoch: LeaderEpoch(0),
            record: &record,
        };
        format.print(&mut out, &consumed).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn patterns_name_what_is_printed() {
        let format = Format::parse("%t/%p/%o@%T %K:%k %S:%s [%h] 100%%\\x41\\n").unwrap();
        assert_eq!(printed(&format, Some(b"k"), Some(b"val")), "t/2/7@5 1:k 3:val [a=1,b=NULL] 100%A\n");
        assert_eq!(printed(&format, None, None), "t/2/7@5 -1: -1: [a=1,b=NULL] 100%A\n");
        for bad in ["%", "%q", "\\", "\\q", "\\xg0"] {
            assert!(Format::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn json_keeps_what_is_text_and_shows_the_rest_in_hexadecimal() {
        assert_eq!(
            printed(&Format::Json, Some(b"\"\\\n\x01"), Some(b"\xff\x00")),
            "{\"topic\":\"t\",\"partition\":2,\"offset\":7,\"timestamp\":5,\"key\":\"\\\"\\\\\\n\\u0001\",\
             \"value_hex\":\"ff00\",\"headers\":[{\"key\":\"a\",\"value\":\"1\"},{\"key\":\"b\",\"value\":null}]}\n"
        );
        assert!(printed(&Format::Json, None, Some(b"\x08\x0c\x7f/")).contains("\"value\":\"\\u0008\\u000c\x7f/\""));
        assert!(printed(&Format::Json, None, Some(b"")).contains("\"key\":null,\"value\":\"\""));
    }
}
