//! How a record is printed: a pattern like kcat's, or JSON.

use std::borrow::Cow;
use std::io::{self, Write};

use corelane_core::base::{LeaderEpoch, Offset, PartitionIndex, Timestamp};
use corelane_core::record::{Header, Record, TimestampType};

use super::console_format::ConsoleFormat;
use super::json;
use super::schema::{Decoded, Part};
use crate::support::output::{escaped_json, escaped_text};

/// A record with its topic, partition and offset.
pub(crate) struct ConsumedRecord<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
    pub(crate) timestamp: Timestamp,
    pub(crate) timestamp_type: TimestampType,
    pub(crate) epoch: LeaderEpoch,
    /// Only a share group counts deliveries.
    pub(crate) delivery_count: Option<i16>,
    pub(crate) record: &'a Record<'a>,
    pub(crate) decoded_key: Option<Decoded>,
    pub(crate) decoded_value: Option<Decoded>,
    pub(crate) is_for_terminal: bool,
}

impl ConsumedRecord<'_> {
    pub(crate) fn bytes(&self, part: Part) -> Option<&[u8]> {
        if part == Part::Key { self.record.key } else { self.record.value }
    }

    fn json(&self, part: Part) -> Option<&str> {
        let decoded = if part == Part::Key { &self.decoded_key } else { &self.decoded_value };
        decoded.as_ref().map(|decoded| decoded.json.as_str())
    }

    /// The decoded JSON, or else the bytes.
    fn content(&self, part: Part) -> Option<&[u8]> {
        self.json(part).map(str::as_bytes).or(self.bytes(part))
    }

    fn print_content(&self, out: &mut impl Write, part: Part) -> io::Result<()> {
        match self.json(part) {
            Some(json) if self.is_for_terminal => out.write_all(escaped_json(json).as_bytes()),
            _ => out.write_all(&self.shown(self.content(part).unwrap_or_default())),
        }
    }

    /// Escapes binary data and control characters for a terminal, which would interpret them.
    pub(super) fn shown<'b>(&self, bytes: &'b [u8]) -> Cow<'b, [u8]> {
        if !self.is_for_terminal {
            return bytes.into();
        }
        match str::from_utf8(bytes) {
            Ok(text) if !text.contains('\0') => escaped_text(text).into_bytes().into(),
            _ => bytes.escape_ascii().collect(),
        }
    }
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
    Content(Part),
    Length(Part),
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
                    Some('k') => Piece::Content(Part::Key),
                    Some('K') => Piece::Length(Part::Key),
                    Some('s' | 'v') => Piece::Content(Part::Value),
                    Some('S') => Piece::Length(Part::Value),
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

    /// Whether the output can contain this part in decoded form.
    pub(crate) fn shows(&self, part: Part) -> bool {
        match self {
            Self::Json => true,
            Self::Console(_) => false,
            Self::Pattern(pieces) => pieces.contains(&Piece::Content(part)) || pieces.contains(&Piece::Length(part)),
        }
    }

    pub(crate) fn print(&self, out: &mut impl Write, consumed: &ConsumedRecord<'_>) -> io::Result<()> {
        match self {
            Self::Json if consumed.is_for_terminal => {
                let mut line = Vec::new();
                json::print(&mut line, consumed)?;
                out.write_all(escaped_json(&String::from_utf8_lossy(&line)).as_bytes())
            }
            Self::Json => json::print(out, consumed),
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
            Self::Content(part) => consumed.print_content(out, *part),
            Self::Length(part) => write!(out, "{}", length(consumed.content(*part))),
            Self::Headers => {
                for (i, Header { key, value }) in record.headers.enumerate() {
                    if i > 0 {
                        out.write_all(b",")?;
                    }
                    out.write_all(&consumed.shown(key))?;
                    out.write_all(b"=")?;
                    out.write_all(&consumed.shown(value.unwrap_or(b"NULL")))?;
                }
                Ok(())
            }
        }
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
            delivery_count: None,
            decoded_key: None,
            decoded_value: None,
            is_for_terminal: false,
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
