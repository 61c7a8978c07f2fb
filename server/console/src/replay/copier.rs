//! Moves records from the source to the writer.
//!
//! At every await, a record is in exactly one place: unread, staged, with the writer, confirmed or skipped. So a round
//! may fail or time out anywhere, and the next one goes on without a gap or a repetition.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use corelane_core::compact::CompactCollect;
use corelane_core::record::{BatchOptions, Record};
use tokio::time::{Instant, timeout};

use super::plan::check_is_same;
use super::record::{OwnedRecord, Place, pack};
use super::stop::{Flaw, Skips, Stop};
use super::writer::Writer;
use super::{Plan, Rules, dead_letter};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::Size;
use crate::kafka::Topic;
use crate::limits::STEP_TIME_MAX;
use crate::limits::replay::{ATTEMPT_TIME_MAX, RECORD_BYTES_MAX, ROUND_BYTES_MAX};
use crate::records::{Decoder, Found, Reader, Search};

/// A rate is spread over so many rounds.
const ROUNDS_PER_SECOND: u32 = 5;

pub(super) struct Copier {
    plan: Arc<Plan>,
    /// The partitions take turns.
    unread: VecDeque<(i32, Range<i64>)>,
    staged: VecDeque<(Place, Staged)>,
    pub(super) writer: Writer,
    pub(super) skips: Skips,
    /// Read anew for each run, as the user may have changed a setting to get past a stop.
    pub(super) rules: Option<Rules>,
}

/// A record that matches the query, and is not yet checked.
enum Staged {
    /// With the partition in which it was found.
    Record(i32, OwnedRecord),
    /// A dead letter, with the place of its original in the target.
    Letter(i32, i64),
    ForeignLetter,
    Oversized,
    Undecoded,
}

#[derive(Clone, Default)]
pub(crate) struct Progress {
    pub(crate) copied: i64,
    pub(crate) unconfirmed: usize,
    /// The first offset that is not done, in each partition that has one.
    pub(crate) next: BTreeMap<i32, i64>,
    /// Records beyond `next` may have reached other partitions of the target.
    pub(crate) is_ragged: bool,
    pub(crate) skips: Skips,
    pub(super) held_bytes: usize,
}

impl Copier {
    pub(super) fn new(plan: Arc<Plan>) -> Self {
        let unread = plan.extent.ranges.clone().into_iter().collect();
        Self { plan, unread, staged: VecDeque::new(), writer: Writer::default(), skips: Skips::default(), rules: None }
    }

    pub(super) fn progress(&self) -> Progress {
        let mut next = self.unread.iter().map(|(partition, range)| (*partition, range.start)).collect_map();
        let mut held_bytes = 0;
        // The writer holds a record and its batch.
        let waiting = self.writer.waiting().map(|(place, record)| (*place, 2 * record.bytes));
        for ((partition, offset), bytes) in self.staged.iter().map(|(place, it)| (*place, it.bytes())).chain(waiting) {
            next.entry(partition).and_modify(|next| *next = offset.min(*next)).or_insert(offset);
            held_bytes += bytes;
        }
        let (copied, unconfirmed) = (self.writer.confirmed(), self.writer.unconfirmed());
        Progress {
            copied,
            unconfirmed,
            next,
            is_ragged: !self.writer.is_empty(),
            skips: self.skips.clone(),
            held_bytes,
        }
    }

    /// Writes once, and reads before that if nothing waits. Returns the time at which the next round is due.
    pub(super) async fn round(&mut self, context: &Context) -> Result<Instant, Stop> {
        let (start, before) = (Instant::now(), self.writer.confirmed());
        let rules = self.rules(context).await?;
        if self.writer.is_empty() {
            let filled = self.fill(context, rules).await;
            // The records before an obstacle are written first. The next round meets it again.
            if self.writer.is_empty() {
                return filled.map(|()| start);
            }
        }
        let target = attempt(Topic::find(&context.client, &self.plan.target)).await?;
        check_is_same(&target, &self.plan.target_id)?;
        let bytes_max = rules.batch_bytes_max.unwrap_or(ROUND_BYTES_MAX);
        self.writer.write(&context.client, &target, bytes_max, &mut self.skips).await?;
        let written = Duration::from_secs(self.writer.confirmed().abs_diff(before));
        let paced = self.plan.choices.records_per_second.map_or(start, |rate| start + written / rate.get());
        Ok(paced.max(Instant::now() + mem::take(&mut self.writer.throttle)))
    }

    async fn rules(&mut self, context: &Context) -> Result<Rules> {
        if self.rules.is_none() {
            self.rules = Some(match Rules::read(&context.client, &self.plan.target).await {
                Err(failure) if failure.status == StatusCode::FORBIDDEN => Rules::default(),
                rules => rules.map_err(|failure| failure.about(&self.plan.target))?,
            });
        }
        Ok(self.rules.unwrap_or_default())
    }

    async fn fill(&mut self, context: &Context, rules: Rules) -> Result<(), Stop> {
        let _turn = context.console.replays.reading.acquire().await.map_err(Failure::unavailable)?;
        let read = if self.staged.is_empty() { attempt(self.read(context)).await } else { Ok(()) };
        attempt(self.admit(context, rules)).await.and(read)
    }

    async fn read(&mut self, context: &Context) -> Result<(), Stop> {
        let Self { plan, unread, staged, skips, .. } = self;
        let reader = Reader::new(context).await?;
        check_is_same(&reader.topic, &plan.extent.source_id)?;
        let mut search = Search::new(reader, Decoder::new(context), &plan.choices.query).strict();
        let count_max = plan.choices.records_per_second.map_or(u32::MAX, |rate| rate.get().div_ceil(ROUNDS_PER_SECOND));
        let is_full = |count: usize, bytes: usize| count >= count_max as usize || bytes >= ROUND_BYTES_MAX;
        let (start, mut bytes) = (Instant::now(), 0);
        while let Some((partition, mut range)) = unread.front().cloned() {
            let (first, mut matches) = (range.start, Vec::new());
            let collect = |found: &Found<'_>| {
                if is_full(staged.len() + matches.len(), bytes) {
                    return ControlFlow::Break(());
                }
                if plan.choices.admits_origin(found.record) {
                    let item = Staged::of_match(plan, found);
                    bytes += item.bytes();
                    matches.push(((partition, found.offset), item));
                }
                ControlFlow::Continue(())
            };
            search.visit(partition, &mut range, collect).await.map_err(|it| it.about(&plan.choices.source))?;
            for warning in mem::take(&mut search.reader.warnings) {
                let reason = format!("{warning} This concerns offsets up to {}.", range.start.min(range.end) - 1);
                let flaw = if search.reader.is_withheld { Flaw::Withheld } else { Flaw::Unreadable };
                skips.skip(flaw, (partition, first), reason)?;
            }
            staged.extend(matches);
            unread.pop_front();
            unread.extend((!range.is_empty()).then_some((partition, range)));
            if is_full(staged.len(), bytes) || start.elapsed() > STEP_TIME_MAX {
                break;
            }
        }
        Ok(())
    }

    /// Hands staged records to the writer, up to the first that the target would refuse.
    async fn admit(&mut self, context: &Context, rules: Rules) -> Result<(), Stop> {
        let originals = context.with_input(self.plan.choices.input_of_originals(&self.plan.target));
        let (mut reader, start, mut bytes) = (None, Instant::now(), 0);
        while let Some((place, item)) = self.staged.front_mut() {
            let mut objection = None;
            if let Staged::Letter(partition, offset) = *item {
                let reader = match &mut reader {
                    Some(_) if start.elapsed() > STEP_TIME_MAX || bytes >= ROUND_BYTES_MAX => break,
                    Some(reader) => reader,
                    empty => empty.insert(Reader::new(&originals).await?),
                };
                match Staged::of_original(&self.plan, reader, partition, offset).await {
                    Ok(original) => *item = original,
                    Err(failure) if matches!(failure.status, StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST) => {
                        let flaw = if reader.is_withheld { Flaw::WithheldOriginal } else { Flaw::NoOriginal };
                        objection = Some((flaw, format!("The letter's original cannot be read. {failure}")));
                    }
                    Err(failure) => return Err(failure.about(format!("Reading {}", self.plan.target)).into()),
                }
            }
            if let Some((flaw, reason)) = objection.or(item.objection(rules)?) {
                self.skips.skip(flaw, *place, reason)?;
                self.staged.pop_front();
            } else if let Some((place, Staged::Record(partition, record))) = self.staged.pop_front() {
                bytes += record.bytes;
                self.writer.push(self.plan.target_partition(partition, record.key.as_deref()), place, record);
            }
        }
        self.staged.shrink_to_fit();
        Ok(())
    }
}

impl Staged {
    fn new(plan: &Plan, partition: i32, time: i64, record: Record<'_>) -> Self {
        let record = OwnedRecord::new(record, plan.choices.keeps_times.then_some(time));
        record.map_or(Self::Oversized, |record| Self::Record(partition, record))
    }

    fn of_match(plan: &Plan, found: &Found<'_>) -> Self {
        if !found.is_match {
            return Self::Undecoded;
        }
        if !(plan.choices.wants_original)(found.record) {
            return Self::new(plan, found.partition, found.time, found.record);
        }
        let original = dead_letter::original(found.record, plan.target.raw());
        original.map_or(Self::ForeignLetter, |(partition, offset)| Self::Letter(partition, offset))
    }

    async fn of_original(plan: &Plan, reader: &mut Reader<'_>, partition: i32, offset: i64) -> Result<Self> {
        let batch = reader.batch_at(partition, offset).await?;
        reader.share_thread().await;
        let (_, time, record) = batch.records().next().ok_or_else(|| Reader::missing(partition, offset))?;
        Ok(Self::new(plan, partition, time.0, record))
    }

    fn bytes(&self) -> usize {
        if let Self::Record(_, record) = self { record.bytes } else { size_of::<(Place, Self)>() }
    }

    fn objection(&self, rules: Rules) -> Result<Option<(Flaw, String)>> {
        Ok(match (self, rules.batch_bytes_max) {
            (Self::ForeignLetter, _) => Some((Flaw::NoOriginal, "The letter names no original in the target.".into())),
            (Self::Undecoded, _) => {
                let reason = "The record names a schema and cannot be decoded, so the filter cannot read its fields.";
                Some((Flaw::Undecoded, reason.into()))
            }
            (Self::Oversized, _) => {
                let limit = Size(Some(RECORD_BYTES_MAX as i64));
                Some((Flaw::TooLarge, format!("A replay copies no record above {limit}. Use a Kafka client for it.")))
            }
            (Self::Record(_, record), _) if rules.is_compacted && record.key.is_none() => {
                Some((Flaw::Invalid, "The record has no key, and the target is compacted.".into()))
            }
            (Self::Record(_, record), Some(limit)) if record.bytes > limit => {
                let bytes = pack(&[record], BatchOptions::default(), limit)?.bytes().len();
                let reason =
                    || format!("The record takes {bytes} bytes, and the target's max.message.bytes is {limit}.");
                (bytes > limit).then(|| (Flaw::TooLarge, reason()))
            }
            _ => None,
        })
    }
}

/// Keeps a silent broker from holding up a replay.
pub(crate) async fn attempt<T, E: From<Failure>>(work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    let late = |_| Failure::unavailable("A broker does not answer, or your quota is used up.");
    timeout(ATTEMPT_TIME_MAX, work).await.map_err(late)?
}
