//! A record as one JSON object, which `consume --json` prints and `produce --json` reads. docs/reference/records.md
//! lists the fields. `produce` also reads the lines that the console exports.
//!
//! Decoded keys and values stay text all the way. `serde_json::Value` would round decimals and reorder members.

use std::borrow::Cow;
use std::io::{self, Write};

use corelane_client::parse_header_line;
use corelane_core::base::{PartitionIndex, Timestamp};
use corelane_core::record::Header;
use corelane_core::text_file::UnmarkedUtf16;
use corelane_formats::wire::SchemaId;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::ser::{CharEscape, CompactFormatter, Formatter};

use super::print::ConsumedRecord;
use super::schema::Decoded;
use crate::registry::parse_id;
use crate::support::failure::Failure;
use crate::support::time::parse_time;

/// The field `key_schema` or `value_schema`.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields, expecting = "an object with id or guid")]
struct SchemaField {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    guid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

pub(super) fn print(out: &mut impl Write, consumed: &ConsumedRecord<'_>) -> io::Result<()> {
    let ConsumedRecord { topic, partition, offset, timestamp, record, decoded_key, decoded_value, .. } = consumed;
    out.write_all(b"{")?;
    print_field(out, "topic", topic)?;
    write!(out, r#","partition":{partition},"offset":{offset},"timestamp":{timestamp},"#)?;
    for (name, bytes, decoded) in [("key", record.key, decoded_key), ("value", record.value, decoded_value)] {
        match decoded {
            Some(decoded) => print_decoded(out, name, decoded)?,
            None => print_bytes(out, name, bytes)?,
        }
        out.write_all(b",")?;
    }
    out.write_all(br#""headers":["#)?;
    for (index, Header { key, value }) in record.headers.enumerate() {
        out.write_all(if index == 0 { b"{" } else { b",{" })?;
        print_bytes(out, "key", Some(key))?;
        out.write_all(b",")?;
        print_bytes(out, "value", value)?;
        out.write_all(b"}")?;
    }
    out.write_all(b"]}\n")
}

fn print_decoded(out: &mut impl Write, name: &str, decoded: &Decoded) -> io::Result<()> {
    write!(out, r#""{name}":{},"#, decoded.json)?;
    let (id, guid) = match decoded.id {
        SchemaId::Id(id) => (Some(id), None),
        guid @ SchemaId::Guid(_) => (None, Some(guid.to_string())),
    };
    print_field(out, &format!("{name}_schema"), &SchemaField { id, guid, message: decoded.message.clone() })
}

fn print_bytes(out: &mut impl Write, name: &str, bytes: Option<&[u8]>) -> io::Result<()> {
    match bytes.map(str::from_utf8).transpose() {
        Ok(text) => print_field(out, name, &text),
        Err(_) => write!(out, r#""{name}_hex":"{}""#, hex::encode(bytes.unwrap_or_default())),
    }
}

fn print_field(out: &mut impl Write, name: &str, value: &impl Serialize) -> io::Result<()> {
    write!(out, r#""{name}":"#)?;
    Ok(value.serialize(&mut serde_json::Serializer::with_formatter(out, NumericEscapes))?)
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

/// A key or value of the input, before a schema is applied.
pub(crate) enum Content<'a> {
    Null,
    /// Bytes that were given as hexadecimal digits. No schema applies to them.
    Binary(Vec<u8>),
    /// A line, a part of one, or any JSON but a string.
    Text(&'a [u8]),
    /// The content of a JSON string.
    String(String),
    Decoded(Decoded),
}

impl<'a> Content<'a> {
    /// The bytes to send if no schema applies.
    pub(crate) fn into_bytes(self) -> Option<Cow<'a, [u8]>> {
        match self {
            Self::Null => None,
            Self::Binary(bytes) => Some(bytes.into()),
            Self::Text(bytes) => Some(bytes.into()),
            Self::String(text) | Self::Decoded(Decoded { json: text, .. }) => Some(text.into_bytes().into()),
        }
    }
}

pub(crate) type InputHeader<'a> = (Cow<'a, [u8]>, Option<Cow<'a, [u8]>>);

/// A record of the input.
pub(crate) struct InputRecord<'a> {
    pub(crate) partition: Option<PartitionIndex>,
    pub(crate) timestamp: Option<Timestamp>,
    pub(crate) key: Content<'a>,
    pub(crate) value: Content<'a>,
    pub(crate) headers: Vec<InputHeader<'a>>,
}

pub(crate) fn parse(line: &[u8]) -> Result<InputRecord<'_>, Failure> {
    parse_record(line).map_err(|failure| {
        failure.remedy(
            r#"--json reads one object a line, such as {"key":"k","value":"v"}. Without it, each line is a value."#,
        )
    })
}

fn parse_record(line: &[u8]) -> Result<InputRecord<'_>, Failure> {
    UnmarkedUtf16::check(line)?;
    let text = str::from_utf8(line).map_err(|_| Failure::new("it is not UTF-8"))?.trim_start_matches('\u{feff}');
    read::<IgnoredAny>("invalid JSON", text)?;
    let mut fields = Fields::of(text)?;
    // These two describe where the record came from.
    fields.take("topic");
    fields.take("offset");
    let partition = fields.read("partition")?.map(PartitionIndex);
    let is_export = fields.0.iter().any(|(name, _)| name == "value_format");
    let timestamp = match fields.take(if is_export { "time" } else { "timestamp" }).map(|it| it.trim_matches('"')) {
        // Messages of format 0 have the timestamp -1.
        None | Some("null" | "-1") => None,
        Some(time) => Some(parse_time(time).map_err(|why| Failure::new(format!("timestamp: {why}")))?),
    };
    let (key, value) = (fields.part("key")?.unwrap_or(Content::Null), fields.part("value")?);
    let headers = parse_headers(fields.take("headers").unwrap_or("[]")).map_err(|failure| failure.during("headers"))?;
    fields.finish()?;
    let value = value.ok_or_else(|| Failure::new(r#"it has no value; write "value":null for a tombstone"#))?;
    Ok(InputRecord { partition, timestamp, key, value, headers })
}

fn parse_headers(json: &str) -> Result<Vec<InputHeader<'_>>, Failure> {
    let mut headers = Vec::new();
    if json.starts_with('[') {
        for element in elements(json) {
            let mut fields = Fields::of(element)?;
            let key = fields.content("key")?.and_then(Content::into_bytes);
            let value = fields.content("value")?.and_then(Content::into_bytes);
            fields.finish()?;
            headers.push((key.ok_or_else(|| Failure::new("a header has no key"))?, value));
        }
    } else if json.starts_with('"') {
        for line in read::<String>("their text", json)?.lines() {
            let (name, value) = parse_header_line(line).map_err(|why| Failure::new(why.to_string()))?;
            headers.push((name.into(), value.map(Into::into)));
        }
    } else if json != "null" {
        for (name, value) in Fields::of(json)?.0 {
            let value = content(&name, value)?.into_bytes();
            headers.push((name.into_bytes().into(), value));
        }
    }
    Ok(headers)
}

/// The unread fields of an object, each with its JSON text.
struct Fields<'a>(Vec<(String, &'a str)>);

impl<'a> Fields<'a> {
    fn of(json: &'a str) -> Result<Self, Failure> {
        if !json.trim_start().starts_with('{') {
            return Err(Failure::new(format!("`{json:.40}` is no object")));
        }
        let (mut elements, mut fields) = (elements(json), Vec::new());
        while let (Some(name), Some(value)) = (elements.next(), elements.next()) {
            fields.push((read("the name of a field", name)?, value));
        }
        Ok(Self(fields))
    }

    fn take(&mut self, name: &str) -> Option<&'a str> {
        let index = self.0.iter().position(|(other, _)| other == name)?;
        Some(self.0.remove(index).1)
    }

    fn read<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, Failure> {
        self.take(name).map_or(Ok(None), |json| read(name, json))
    }

    /// Takes `NAME` or `NAME_hex`.
    fn content(&mut self, name: &str) -> Result<Option<Content<'a>>, Failure> {
        match (self.take(name), self.read::<String>(&format!("{name}_hex"))?) {
            (json, None) => json.map(|json| content(name, json)).transpose(),
            (None | Some("null"), Some(digits)) => binary(&format!("{name}_hex"), &digits).map(Some),
            (Some(_), Some(_)) => Err(Failure::new(format!("it has both {name} and {name}_hex"))),
        }
    }

    /// Takes the key or value of a record, with its schema.
    fn part(&mut self, name: &str) -> Result<Option<Content<'a>>, Failure> {
        let field = format!("{name}_schema");
        let format = self.read::<String>(&format!("{name}_format"))?;
        let Some(SchemaField { id, guid, message }) = self.read(&field)? else {
            return self.formatted(name, format.as_deref());
        };
        let id = match (id, guid.as_deref().map(parse_id)) {
            (Some(id), None) => SchemaId::Id(id),
            (None, Some(Ok(guid))) => guid,
            _ => return Err(Failure::new(format!("{field} needs either an id or a valid guid"))),
        };
        let json = self.take(name).ok_or_else(|| Failure::new(format!("it has {field} but no {name}")))?;
        // An export has the decoded JSON in a string.
        let json = if format.is_some() { read(name, json)? } else { json.to_owned() };
        Ok(Some(Content::Decoded(Decoded { json, id, message })))
    }

    /// Takes a key or value without a schema. An export names its format.
    fn formatted(&mut self, name: &str, format: Option<&str>) -> Result<Option<Content<'a>>, Failure> {
        match format {
            None | Some("text" | "null") => self.content(name),
            Some("hex") => self.read::<String>(name)?.map(|digits| binary(name, &digits)).transpose(),
            Some(format) => Err(Failure::new(format!(
                "the {name} was decoded as {format:.40}, which does not tell its bytes; export it with the decoder Hex"
            ))),
        }
    }

    fn finish(self) -> Result<(), Failure> {
        match self.0.first() {
            Some((name, _)) => Err(Failure::new(format!("the field `{name:.80}` is unknown or repeated"))),
            None => Ok(()),
        }
    }
}

fn binary<'a>(field: &str, digits: &str) -> Result<Content<'a>, Failure> {
    let wrong = |_| Failure::new(format!("{field} needs two hexadecimal digits for each byte"));
    hex::decode(digits).map(Content::Binary).map_err(wrong)
}

fn content<'a>(name: &str, json: &'a str) -> Result<Content<'a>, Failure> {
    match json {
        "null" => Ok(Content::Null),
        _ if json.starts_with('"') => read(name, json).map(Content::String),
        _ => Ok(Content::Text(json.as_bytes())),
    }
}

/// The texts of the items of a valid array, or of the names and values of a valid object.
fn elements(json: &str) -> impl Iterator<Item = &str> {
    let mut rest = json;
    std::iter::from_fn(move || {
        rest = rest.trim_start().strip_prefix(['[', '{', ',', ':'])?.trim_start();
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        let (element, behind) = rest.split_at_checked(values.byte_offset())?;
        rest = behind;
        Some(element)
    })
}

fn read<T: DeserializeOwned>(context: &str, json: &str) -> Result<T, Failure> {
    // The caller names the line of the input.
    let wrong = |error| Failure::new(format!("{context}: {error}").replace(" at line 1 column ", " at column "));
    serde_json::from_str(json).map_err(wrong)
}
