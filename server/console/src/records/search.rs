//! Visits the records of a partition that match a query, in the order of their offsets.

use std::ops::{ControlFlow, Range};

use corelane_core::record::Record;

use super::{Content, Decoder, Decoding, Matcher, Part, Query, Reader, State};
use crate::failure::{Failure, Result};

/// A record that matches.
pub(crate) struct Found<'a> {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) time: i64,
    pub(crate) record: Record<'a>,
    pub(crate) state: State,
    pub(super) parts: &'a [Content<'a>; 2],
    pub(super) matcher: &'a Matcher,
}

/// The timestamps of the first and the last record that a visit looked at, whether they matched or not.
#[derive(Default)]
pub(crate) struct Seen {
    pub(super) first_time: Option<i64>,
    pub(super) last_time: Option<i64>,
}

pub(crate) struct Search<'a> {
    pub(crate) reader: Reader<'a>,
    decoder: Decoder<'a>,
    pub(super) query: &'a Query,
    decodings: [Decoding; 2],
    is_strict: bool,
    /// The failure at which a strict search would have ended.
    pub(crate) missing_schema: Option<Failure>,
}

impl<'a> Search<'a> {
    pub(crate) fn new(reader: Reader<'a>, decoder: Decoder<'a>, query: &'a Query) -> Self {
        Self { reader, decoder, query, decodings: query.decodings, is_strict: false, missing_schema: None }
    }

    /// A search whose records are copied, not shown. It reads schemas only if it needs them to select records, and then
    /// fails without the registry, where a list would warn and miss matches.
    pub(crate) fn strict(mut self) -> Self {
        for (part, decoding) in Part::ALL.into_iter().zip(&mut self.decodings) {
            if !self.query.matcher.reads(part) {
                *decoding = Decoding::Hex;
            }
        }
        Self { is_strict: true, ..self }
    }

    /// Reads one fetch, and moves the start of the range past it. The record at which `accept` breaks stays unread.
    pub(crate) async fn visit(
        &mut self,
        partition: i32,
        range: &mut Range<i64>,
        mut accept: impl FnMut(&Found<'_>) -> ControlFlow<()>,
    ) -> Result<Seen> {
        let fetched = self.reader.fetch(partition, range.start).await?;
        let (matcher, mut seen) = (&self.query.matcher, Seen::default());
        for (batch, state) in fetched.batches {
            if batch.header().base_offset().0 >= range.end {
                break;
            }
            // A batch that cannot be read is reported, and does not block the way to the others.
            let batch = self.reader.open(partition, batch, range.start);
            let Ok(batch) = batch.map_err(|failure| self.reader.warn(failure.to_string())) else { continue };
            for (offset, time, record) in batch.records() {
                let (offset, time) = (offset.0, time.0);
                if offset >= range.end {
                    break;
                }
                seen = Seen { first_time: seen.first_time.or(Some(time)), last_time: Some(time) };
                self.reader.share_thread().await;
                if !self.query.times.contains(&time) {
                    continue;
                }
                let mut parts = self.decoder.decode_both(record, self.decodings).await;
                parts.iter_mut().for_each(Content::guess);
                for (part, content) in Part::ALL.into_iter().zip(&parts) {
                    self.check_schema(part, content, record)?;
                }
                if matcher.admits(&parts, record)
                    && accept(&Found { partition, offset, time, record, state, parts: &parts, matcher }).is_break()
                {
                    range.start = offset;
                    return Ok(seen);
                }
            }
        }
        range.start = fetched.next.min(range.end);
        Ok(seen)
    }

    /// Reports a key or value that names a schema and is not decoded, since it may hide a match.
    fn check_schema(&mut self, part: Part, content: &Content<'_>, record: Record<'_>) -> Result<()> {
        let (matcher, name) = (&self.query.matcher, part.name());
        if let Some(failure) = content.registry_failure() {
            let about = format!("The search needs a schema, or another decoder for {name}s");
            if self.is_strict {
                return Err(failure.clone().about(about));
            }
            if matcher.reads(part) {
                self.missing_schema.get_or_insert_with(|| failure.clone().about(about));
            }
            self.reader.warn(format!("Records are shown and searched without their schema: {failure}"));
        } else if !self.is_strict
            && content.is_undecoded()
            && matcher.reads_fields(part)
            && part.framed(record).is_some()
        {
            self.reader
                .warn(format!("Some {name}s name a schema and are not decoded, so the filter may miss their fields."));
        }
        Ok(())
    }
}
