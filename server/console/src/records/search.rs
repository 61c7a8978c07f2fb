//! Visits the records of a partition that match a query, in the order of their offsets.

use std::ops::{ControlFlow, Range};
use std::time::Instant;

use corelane_core::record::Record;

use super::{Content, Decoder, Decoding, Matcher, Part, Query, Reader, State};
use crate::failure::{Failure, Result};
use crate::limits::search::VISIT_TIME_MAX;

/// A record that matches.
pub(crate) struct Found<'a> {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) time: i64,
    pub(crate) record: Record<'a>,
    pub(crate) state: State,
    /// Only a strict search has others: the records that might match if they could be decoded.
    pub(crate) is_match: bool,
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
    /// The failure at which a strict search of committed records would have ended.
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
    /// So does the rest of a fetch that takes long to search.
    pub(crate) async fn visit(
        &mut self,
        partition: i32,
        range: &mut Range<i64>,
        mut accept: impl FnMut(&Found<'_>) -> ControlFlow<()>,
    ) -> Result<Seen> {
        let fetched = self.reader.fetch(partition, range.start).await?;
        let (matcher, mut seen, start) = (&self.query.matcher, Seen::default(), Instant::now());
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
                let has_paused = self.reader.share_thread().await;
                if has_paused && seen.last_time.is_some() && start.elapsed() > VISIT_TIME_MAX {
                    range.start = offset;
                    return Ok(seen);
                }
                seen = Seen { first_time: seen.first_time.or(Some(time)), last_time: Some(time) };
                if !self.query.times.contains(&time) {
                    continue;
                }
                let mut parts = self.decoder.decode_both(record, self.decodings).await;
                parts.iter_mut().for_each(Content::guess);
                let mut hides_fields = false;
                for (part, content) in Part::ALL.into_iter().zip(&parts) {
                    self.check_registry(part, content, state)?;
                    hides_fields |= self.hides_fields(part, content, record);
                }
                let is_match = matcher.admits(&parts, record);
                let found = Found { partition, offset, time, record, state, is_match, parts: &parts, matcher };
                if (is_match || (self.is_strict && hides_fields)) && accept(&found).is_break() {
                    range.start = offset;
                    return Ok(seen);
                }
            }
        }
        range.start = fetched.next.min(range.end);
        Ok(seen)
    }

    fn check_registry(&mut self, part: Part, content: &Content<'_>, state: State) -> Result<()> {
        let Some(failure) = content.registry_failure() else { return Ok(()) };
        let about = format!("The search needs a schema, or another decoder for {}s", part.name());
        if self.is_strict {
            return Err(failure.clone().about(about));
        }
        if self.query.matcher.reads(part) && state != State::Aborted {
            self.missing_schema.get_or_insert_with(|| failure.clone().about(about));
        }
        self.reader.warn(format!("Records are shown and searched without their schema: {failure}"));
        Ok(())
    }

    /// Whether the filter reads fields of a key or value that names a schema and is not decoded. A list warns of that.
    fn hides_fields(&mut self, part: Part, content: &Content<'_>, record: Record<'_>) -> bool {
        let hides = content.is_undecoded() && self.query.matcher.reads_fields(part) && part.framed(record).is_some();
        if hides && !self.is_strict && content.registry_failure().is_none() {
            let name = part.name();
            self.reader
                .warn(format!("Some {name}s name a schema and are not decoded, so the filter may miss their fields."));
        }
        hides
    }
}
