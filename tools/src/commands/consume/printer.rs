//! Decodes the records of fetched batches by their schemas, and prints them.

use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};

use corelane_client::FetchedBatch;
use corelane_core::base::{Offset, Timestamp};
use corelane_core::record::Record;
use corelane_formats::wire::{SchemaId, unframe};

use super::Consume;
use crate::records::print::{ConsumedRecord, Format};
use crate::records::schema::{Decoded, Part};
use crate::registry::SchemaCache;
use crate::support::failure::Failure;
use crate::support::output::note;

/// The size of the output buffer. It is flushed whenever no more records are available.
const OUTPUT_BYTES: usize = 256 * 1024;
/// The number of schemas for which an undecodable record is reported.
const WARNINGS_MAX: usize = 10;

pub(super) struct Printer<'a> {
    consume: &'a Consume,
    format: &'a Format,
    schemas: Option<SchemaCache>,
    out: BufWriter<StdoutLock<'static>>,
    pub(super) is_terminal: bool,
    pub(super) printed: u64,
    warned: Vec<(Part, SchemaId)>,
    suggests_registry: bool,
}

impl<'a> Printer<'a> {
    pub(super) fn new(consume: &'a Consume, schemas: Option<SchemaCache>) -> Self {
        let is_terminal = io::stdout().is_terminal();
        Self {
            consume,
            format: if consume.json { &Format::Json } else { &consume.format },
            suggests_registry: is_terminal && schemas.is_none(),
            schemas,
            out: BufWriter::with_capacity(OUTPUT_BYTES, io::stdout().lock()),
            is_terminal,
            printed: 0,
            warned: Vec::new(),
        }
    }

    pub(super) fn wants_more(&self) -> bool {
        self.consume.max_messages.is_none_or(|max| self.printed < max)
    }

    /// Prints the records of a batch. If `--max-messages` or `--until` stops it, returns the first offset left out.
    pub(super) fn print(&mut self, batch: &FetchedBatch) -> Result<Option<Offset>, Failure> {
        for record @ (offset, timestamp, _) in batch.records() {
            if !self.wants_more() || self.consume.until.is_some_and(|until| timestamp >= until) {
                return Ok(Some(offset));
            }
            let mut consumed = self.consumed(batch, &record);
            if self.schemas.is_some() || self.suggests_registry {
                consumed.decoded_key = self.decode(Part::Key, &consumed)?;
                consumed.decoded_value = self.decode(Part::Value, &consumed)?;
            }
            self.format.print(&mut self.out, &consumed)?;
            self.printed += 1;
        }
        Ok(None)
    }

    /// Prints one record of a share group. The error has the kind `InvalidData` if the record does not fit the format.
    pub(super) fn print_acquired(
        &mut self,
        batch: &FetchedBatch,
        record: &(Offset, Timestamp, Record<'_>),
        delivery_count: i16,
    ) -> io::Result<()> {
        let consumed = ConsumedRecord { delivery_count: Some(delivery_count), ..self.consumed(batch, record) };
        self.printed += 1;
        self.format.print(&mut self.out, &consumed)
    }

    fn consumed<'b>(
        &self,
        batch: &'b FetchedBatch,
        (offset, timestamp, record): &'b (Offset, Timestamp, Record<'b>),
    ) -> ConsumedRecord<'b> {
        let header = batch.batch.header();
        ConsumedRecord {
            topic: &batch.topic,
            partition: batch.partition,
            offset: *offset,
            timestamp: *timestamp,
            timestamp_type: header.attributes().timestamp_type(),
            epoch: header.leader_epoch(),
            delivery_count: None,
            record,
            decoded_key: None,
            decoded_value: None,
            is_for_terminal: self.is_terminal,
        }
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    /// Fails only if the registry cannot be asked. Bytes that fit no schema may never have had one.
    fn decode(&mut self, part: Part, consumed: &ConsumedRecord<'_>) -> Result<Option<Decoded>, Failure> {
        if self.consume.schemas.is_raw(part) || !self.format.shows(part) {
            return Ok(None);
        }
        let ConsumedRecord { topic, partition, offset, record, .. } = consumed;
        let header = record.headers.filter(|header| header.key == part.header()).last().and_then(|it| it.value);
        let Some(framed) = consumed.bytes(part).and_then(|bytes| unframe(bytes, header)) else { return Ok(None) };
        let (id, name) = (framed.id, part.name());
        let Some(schemas) = &mut self.schemas else {
            // Small binary numbers begin like the id 0.
            if id != SchemaId::Id(0) && std::mem::take(&mut self.suggests_registry) {
                note(format!("hint: a {name} seems to have the schema {id}. With --registry URL it is decoded."));
            }
            return Ok(None);
        };
        let why = match schemas.get(id, part.subject(topic)) {
            Ok(parsed) => match parsed.schema.decode(&framed.payload) {
                Ok(json) => {
                    return Ok(Some(Decoded { json, id, message: parsed.schema.message_name(&framed.payload) }));
                }
                Err(error) => error.to_string(),
            },
            Err(error) if error.is_of_schema() => error.to_string(),
            Err(error) => return Err(error.into()),
        };
        if self.warned.len() < WARNINGS_MAX && !self.warned.contains(&(part, id)) {
            self.warned.push((part, id));
            self.flush()?;
            note(format!(
                "warning: topic {topic}, partition {partition}, offset {offset}: the {name} cannot be decoded by \
                 schema {id}: {why}\nSuch {name}s are printed as they are. If {name}s have no schema, add --raw={name}."
            ));
        }
        Ok(None)
    }
}
