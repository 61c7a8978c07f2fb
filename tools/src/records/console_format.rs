//! Prints records as kafka-console-consumer.sh does, according to its formatter and the `print.*` properties.

use std::io::{self, Write};

use corelane_core::record::{Header, TimestampType};

use super::deserializer::Deserializer;
use super::error::FormatterError;
use super::internal_records::InternalTopic;
use super::print::ConsumedRecord;
use crate::support::output::note;

/// Kafka's message formatters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Formatter {
    /// Prints the selected parts of the record.
    Parts,
    /// Like `Parts`, and also logs a line on the standard error.
    Logging,
    /// Prints nothing.
    Silent,
    /// Prints a record of an internal topic as JSON.
    Internal(InternalTopic),
}

/// The parts of a record to print, and their separators. Fields are named after the formatter's properties.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConsoleFormat {
    formatter: Formatter,
    /// Go on after a record that cannot be printed.
    pub(crate) skips_failures: bool,
    print_timestamp: bool,
    print_partition: bool,
    print_offset: bool,
    print_delivery: bool,
    print_epoch: bool,
    print_headers: bool,
    print_key: bool,
    print_value: bool,
    key_separator: String,
    headers_separator: String,
    line_separator: String,
    null_literal: String,
    key_deserializer: Deserializer,
    value_deserializer: Deserializer,
    headers_deserializer: Deserializer,
}

impl Default for ConsoleFormat {
    fn default() -> Self {
        Self {
            formatter: Formatter::Parts,
            skips_failures: false,
            print_timestamp: false,
            print_partition: false,
            print_offset: false,
            print_delivery: false,
            print_epoch: false,
            print_headers: false,
            print_key: false,
            print_value: true,
            key_separator: "\t".to_owned(),
            headers_separator: ",".to_owned(),
            line_separator: "\n".to_owned(),
            null_literal: "null".to_owned(),
            key_deserializer: Deserializer::Bytes,
            value_deserializer: Deserializer::Bytes,
            headers_deserializer: Deserializer::Bytes,
        }
    }
}

impl ConsoleFormat {
    /// Looks up a formatter by its simple class name, because its package and outer class differ between Kafka
    /// releases.
    pub(crate) fn of_class(class: &str) -> Result<Self, FormatterError> {
        let formatter = match class.rsplit(['.', '$']).next().unwrap_or(class) {
            "DefaultMessageFormatter" => Formatter::Parts,
            "LoggingMessageFormatter" => Formatter::Logging,
            "NoOpMessageFormatter" => Formatter::Silent,
            "OffsetsMessageFormatter" => Formatter::Internal(InternalTopic::Offsets),
            "GroupMetadataMessageFormatter" => Formatter::Internal(InternalTopic::Groups),
            "TransactionLogMessageFormatter" => Formatter::Internal(InternalTopic::Transactions),
            "ShareGroupStateMessageFormatter" => Formatter::Internal(InternalTopic::ShareState),
            _ => return Err(FormatterError::UnknownFormatter(class.to_owned())),
        };
        Ok(Self { formatter, ..Self::default() })
    }

    /// Sets a property. Returns false if the property is not supported.
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<bool, FormatterError> {
        // Anything else is false, as in Java.
        let is_on = value.trim().eq_ignore_ascii_case("true");
        match name {
            "print.timestamp" => self.print_timestamp = is_on,
            "print.partition" => self.print_partition = is_on,
            "print.offset" => self.print_offset = is_on,
            "print.delivery" => self.print_delivery = is_on,
            "print.epoch" => self.print_epoch = is_on,
            "print.headers" => self.print_headers = is_on,
            "print.key" => self.print_key = is_on,
            "print.value" => self.print_value = is_on,
            "key.separator" => value.clone_into(&mut self.key_separator),
            "headers.separator" => value.clone_into(&mut self.headers_separator),
            "line.separator" => value.clone_into(&mut self.line_separator),
            "null.literal" => value.clone_into(&mut self.null_literal),
            "key.deserializer" => self.key_deserializer = Deserializer::of_class(value)?,
            "value.deserializer" => self.value_deserializer = Deserializer::of_class(value)?,
            "headers.deserializer" | "header.deserializer" => {
                self.headers_deserializer = Deserializer::of_class(value)?
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub(crate) fn print(&self, out: &mut impl Write, consumed: &ConsumedRecord<'_>) -> io::Result<()> {
        let text = match self.formatter {
            Formatter::Silent => return Ok(()),
            Formatter::Internal(topic) => {
                topic.explain(consumed.record).map(|json| json.map(|json| consumed.shown(json.as_bytes()).into_owned()))
            }
            Formatter::Parts | Formatter::Logging => self.parts(consumed).map(Some),
        };
        match text {
            Ok(Some(text)) => out.write_all(&text)?,
            Ok(None) => return Ok(()),
            Err(why) => {
                let ConsumedRecord { topic, partition, offset, .. } = consumed;
                let why = format!("{topic}-{partition}, offset {offset}: {why}");
                if self.skips_failures {
                    note(why);
                    return Ok(());
                }
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
        }
        if self.formatter == Formatter::Logging {
            let text = |bytes: Option<&[u8]>| {
                bytes.map_or_else(|| "null".to_owned(), |bytes| String::from_utf8_lossy(bytes).into_owned())
            };
            note(format!("key:{}, value:{}", text(consumed.record.key), text(consumed.record.value)));
        }
        Ok(())
    }

    fn parts(&self, consumed: &ConsumedRecord<'_>) -> Result<Vec<u8>, FormatterError> {
        let ConsumedRecord { partition, offset, timestamp, timestamp_type, epoch, record, .. } = consumed;
        let mut parts: Vec<Vec<u8>> = Vec::new();
        if self.print_timestamp {
            let kind = match timestamp_type {
                TimestampType::CreateTime => "CreateTime",
                TimestampType::LogAppendTime => "LogAppendTime",
            };
            parts.push(format!("{kind}:{timestamp}").into_bytes());
        }
        parts.extend(self.print_partition.then(|| format!("Partition:{partition}").into_bytes()));
        parts.extend(self.print_offset.then(|| format!("Offset:{offset}").into_bytes()));
        if self.print_delivery {
            let count = consumed.delivery_count.map_or_else(|| "NOT_PRESENT".to_owned(), |count| count.to_string());
            parts.push(format!("Delivery:{count}").into_bytes());
        }
        parts.extend(self.print_epoch.then(|| format!("Epoch:{epoch}").into_bytes()));
        let read = |deserializer: Deserializer, bytes: Option<&[u8]>| match bytes {
            Some(bytes) if consumed.is_for_terminal => Ok(consumed.shown(&deserializer.text(bytes)?).into_owned()),
            Some(bytes) => deserializer.text(bytes),
            None => Ok(self.null_literal.as_bytes().to_vec()),
        };
        if self.print_headers {
            let header = |Header { key, value }: Header<'_>| {
                Ok([&*consumed.shown(key), b":", read(self.headers_deserializer, value)?.as_slice()].concat())
            };
            let headers: Vec<Vec<u8>> = record.headers.map(header).collect::<Result<_, FormatterError>>()?;
            parts.push(match headers.is_empty() {
                true => b"NO_HEADERS".to_vec(),
                false => headers.join(self.headers_separator.as_bytes()),
            });
        }
        if self.print_key {
            parts.push(read(self.key_deserializer, record.key)?);
        }
        if self.print_value {
            parts.push(read(self.value_deserializer, record.value)?);
        }
        let mut line = parts.join(self.key_separator.as_bytes());
        line.extend_from_slice(self.line_separator.as_bytes());
        Ok(line)
    }
}
