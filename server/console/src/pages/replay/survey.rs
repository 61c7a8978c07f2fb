//! Reads the first records of a replay, and finds what would go wrong in the target.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::mem;
use std::ops::ControlFlow;
use std::time::Instant;

use corelane_formats::wire::SchemaId;

use crate::context::Context;
use crate::failure::Result;
use crate::format::{Count, Size, counted};
use crate::limits::replay::{
    SURVEY_MATCHES_MIN, SURVEY_READS_MIN, SURVEY_ROWS_MAX, SURVEY_SCHEMAS_MAX, SURVEY_TIME_MAX,
};
use crate::records::{Decoder, Found, Part, Query, Reader, Row, Rows, Search, State};
use crate::registry::{self, Stored};
use crate::replay::{Choices, Extent, Rules, Target, attempt, content_bytes, dead_letter};
use crate::text::Text;

#[derive(Default)]
pub(super) struct Survey {
    pub(super) rows: Vec<Row>,
    pub(super) warnings: Vec<String>,
    /// The number of dead letters for each topic.
    pub(super) origins: BTreeMap<Text, i64>,
    pub(super) share_letters: i64,
    matches: i64,
    unread_offsets: i64,
    /// The originals that the rows name.
    originals: Vec<(Text, i32, i64)>,
    // The rest describes the records that would be written.
    empty_letters: i64,
    uncommitted: i64,
    without_key: i64,
    bytes_max: usize,
    oldest_ms: Option<i64>,
    /// The number of keys, and of values, with each schema or with none.
    schemas: [HashMap<Option<SchemaId>, i64>; 2],
}

impl Survey {
    pub(super) async fn read(
        context: &Context,
        mut reader: Reader<'_>,
        choices: &Choices,
        extent: &Extent,
    ) -> Result<Self> {
        // The message list shows aborted records, so the preview reads them too, and says that they are left out.
        let (skips_aborted, mut aborted) = (mem::take(&mut reader.is_committed), 0);
        let mut search = Search::new(reader, Decoder::new(context), &choices.query);
        let mut unread: VecDeque<_> = extent.ranges.clone().into_iter().collect();
        let (mut survey, mut reads, start) = (Self::default(), 0, Instant::now());
        let is_late = || start.elapsed() > SURVEY_TIME_MAX;
        while (reads < SURVEY_READS_MIN || !is_late())
            && let Some((partition, mut range)) = unread.pop_front()
        {
            let note = |found: &Found<'_>| {
                if survey.matches >= SURVEY_MATCHES_MIN && is_late() {
                    return ControlFlow::Break(());
                }
                if !choices.admits_origin(found.record) {
                    return ControlFlow::Continue(());
                }
                if skips_aborted && found.state == State::Aborted {
                    aborted += 1;
                } else {
                    survey.note_match(choices, found);
                }
                ControlFlow::Continue(())
            };
            attempt(search.visit(partition, &mut range, note)).await?;
            reads += 1;
            unread.extend((!range.is_empty()).then_some((partition, range)));
        }
        survey.unread_offsets = unread.iter().map(|(_, range)| range.end - range.start).fold(0, i64::saturating_add);
        survey.warnings.extend(search.reader.warnings.iter().cloned());
        survey.warnings.extend(search.missing_schema.map(|failure| format!("The replay will stop. {failure}")));
        survey.warn(aborted, "aborted record", "will be left out. The option Transactions changes that.");
        Ok(survey)
    }

    fn note_match(&mut self, choices: &Choices, found: &Found<'_>) {
        let (record, is_shown) = (found.record, self.rows.len() < SURVEY_ROWS_MAX);
        self.matches += 1;
        self.share_letters += i64::from(dead_letter::is_of_share_group(record));
        self.rows.extend(is_shown.then(|| found.row()));
        let origin = dead_letter::origin(record).map(Text::new);
        if !(choices.wants_original)(record) {
            self.note_copy(found);
        } else if self.originals.len() < SURVEY_ROWS_MAX
            && let Some(topic) = &origin
            && let Some((partition, offset)) = dead_letter::original(record, topic.raw())
        {
            self.originals.push((topic.clone(), partition, offset));
        }
        if let Some(origin) = origin.filter(|it| self.origins.len() < SURVEY_ROWS_MAX || self.origins.contains_key(it))
        {
            *self.origins.entry(origin).or_default() += 1;
        }
    }

    fn note_copy(&mut self, found: &Found<'_>) {
        let record = found.record;
        self.empty_letters += i64::from(dead_letter::is_empty(record));
        self.uncommitted += i64::from(matches!(found.state, State::Aborted | State::Open));
        self.without_key += i64::from(record.key.is_none());
        self.bytes_max = self.bytes_max.max(content_bytes(record));
        self.oldest_ms = self.oldest_ms.into_iter().chain([found.time]).filter(|time| *time >= 0).min();
        for (part, counts) in Part::ALL.into_iter().zip(&mut self.schemas).filter(|(part, _)| part.of(record).is_some())
        {
            let id = part.framed(record).map(|framed| framed.id);
            if id.is_none() || counts.len() < SURVEY_SCHEMAS_MAX || counts.contains_key(&id) {
                *counts.entry(id).or_default() += 1;
            }
        }
    }

    /// The first of the records that are copied in place of their dead letters.
    pub(super) async fn read_originals(
        &mut self,
        context: &Context,
        choices: &Choices,
        target: &Text,
    ) -> Result<Option<Rows>> {
        if self.originals.is_empty() {
            return Ok(None);
        }
        let context = context.with_input(choices.input_of_originals(target));
        let query = Query::read(&context.input)?;
        let mut search = Search::new(Reader::new(&context).await?, Decoder::new(&context), &query);
        let (mut rows, mut problem) = (Vec::new(), None);
        for (topic, partition, offset) in self.originals.clone() {
            let (count, mut range) = (rows.len(), offset..offset + 1);
            let note = |found: &Found<'_>| {
                self.note_copy(found);
                rows.push(found.row());
                ControlFlow::Continue(())
            };
            if topic != *target {
                problem = Some(format!("It is in {topic}, and a replay reads originals only from its target."));
            } else if let Err(failure) = attempt(search.visit(partition, &mut range, note)).await {
                problem = Some(failure.to_string());
                break;
            } else if rows.len() == count {
                problem = Some(Reader::missing(partition, offset).to_string());
            }
        }
        self.warnings
            .extend(problem.map(|it| format!("The replay will stop at a letter whose original it cannot read. {it}")));
        (!rows.is_empty()).then(|| Rows::new(&context.input, search.reader.topic.id, rows)).transpose()
    }

    /// Adds the warnings for a target.
    pub(super) async fn judge(&mut self, context: &Context, choices: &Choices, target: &Target) {
        let name = &target.topic.name;
        if self.only_origin().is_none() && self.origins.contains_key(name) {
            self.warnings.push(format!("The dead letters come from several topics. All of them will go to {name}."));
        } else if self.unread_offsets > 0 && self.origins.contains_key(name) && choices.origin.is_none() {
            let advice = format!("Click {name} above to copy only its own.");
            self.warnings.push(format!("The letters that were not checked may come from other topics. {advice}"));
        }
        if *name == choices.source {
            self.warnings.push("The target is the source. Its consumers will get these records again.".to_owned());
        }
        self.warn(self.uncommitted, "record", "of aborted or open transactions will become visible to all consumers.");
        self.warn(self.empty_letters, "dead letter", "without key and value will be copied as null.");
        match &target.rules {
            Ok(rules) => self.judge_settings(choices, rules),
            Err(failure) => self.warnings.push(format!("The target's limits and retention are not checked: {failure}")),
        }
        for (part, counts) in Part::ALL.into_iter().zip(self.schemas.clone()).filter(|(_, counts)| !counts.is_empty()) {
            let subject = registry::subject_of(name, part);
            match registry::in_time(misfits(context, &subject, counts)).await {
                Ok(count) => self.warn(
                    count,
                    part.name(),
                    &format!("without a schema of {subject} may break the target's consumers."),
                ),
                Err(failure) => return self.warnings.push(format!("The target's schemas are not checked: {failure}")),
            }
        }
    }

    fn judge_settings(&mut self, choices: &Choices, rules: &Rules) {
        if rules.is_compacted {
            self.warn(self.without_key, "record", "without a key will stop the replay, as the target is compacted.");
            self.warnings.push("Each copy replaces the current value of its key in the compacted target.".to_owned());
        }
        if let Some(limit) = rules.batch_bytes_max.filter(|limit| self.bytes_max > *limit) {
            let [size, limit] = [self.bytes_max, limit].map(|bytes| Size(Some(bytes as i64)));
            self.warnings.push(format!(
                "A record has {size}, and the target takes {limit}. The replay stops there unless it fits compressed."
            ));
        }
        let age_ms = self.oldest_ms.map(|time| jiff::Timestamp::now().as_millisecond() - time);
        let exceeds = |limit: Option<i64>| limit.is_some() && age_ms > limit;
        let of_times = [
            (rules.has_append_time, "The target uses LogAppendTime, so it replaces the original timestamps."),
            (exceeds(rules.age_ms_max), "The target refuses timestamps this old (message.timestamp.before.max.ms)."),
            (exceeds(rules.retention_ms), "Records are older than the target's retention. It may delete them at once."),
        ];
        let warning = of_times.into_iter().find(|(applies, _)| *applies && choices.keeps_times);
        self.warnings.extend(warning.map(|(_, text)| text.to_owned()));
    }

    fn warn(&mut self, count: i64, noun: &str, rest: &str) {
        let bound = if self.unread_offsets > 0 { "At least " } else { "" };
        self.warnings.extend((count > 0).then(|| format!("{bound}{} {rest}", counted(count, noun))));
    }

    pub(super) fn only_origin(&self) -> Option<Text> {
        self.origins.keys().next().filter(|_| self.origins.len() == 1).cloned()
    }

    pub(super) fn may_have_records(&self) -> bool {
        self.matches > 0 || self.unread_offsets > 0
    }

    pub(super) fn summary(&self, extent: &Extent) -> String {
        let most = counted(self.matches.saturating_add(self.unread_offsets), "record");
        if self.unread_offsets == 0 {
            return format!("{most} to copy.");
        }
        let (read, found) = (counted(extent.offsets() - self.unread_offsets, "offset"), Count(Some(self.matches)));
        format!("Up to {most} to copy. The preview has checked {read}, and found {found}.")
    }
}

/// The number of keys or values that do not use the subject, if it exists.
async fn misfits(context: &Context, subject: &Text, counts: HashMap<Option<SchemaId>, i64>) -> Result<i64> {
    let (mut misfits, _permit) = (0, context.reader_permit().await?);
    if Stored::latest(context, subject).await?.is_some() {
        for (id, count) in counts {
            match id {
                Some(id) if registry::has_schema(context, subject, id).await? => {}
                _ => misfits += count,
            }
        }
    }
    Ok(misfits)
}
