//! The coordinator of one partition of `__share_group_state`: its queue, its append and its timers.
//!
//! One append is in flight at a time. Requests that arrive meanwhile wait, and share the next one. The changes and the
//! answers of an append take effect when it is acknowledged, so a failed append needs no rollback.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::limits::{COORDINATOR_TIMEOUT_MS, SHARE_STATE_APPEND_BYTES, SHARE_STATE_QUEUE_BYTES_MAX};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::Codec;

use super::decision::{Change, Facts};
use super::entry::{Entries, Entry};
use super::message::{Answer, Effect, Operation, Prune, Request, StateKey, refusal};
use super::settings::ShareStateSettings;
use crate::coordinator::{Append, AppendId, LogRecord, Now, RequestId, append_error, is_too_long};

/// An append is staged in one step, and wakes all its callers in another.
const APPEND_RECORDS_MAX: usize = 128;

#[derive(Debug)]
pub struct ShareCoordinator {
    settings: ShareStateSettings,
    metadata: Arc<MetadataImage>,
    pub(super) entries: Entries,
    queue: VecDeque<Queued>,
    queue_bytes: usize,
    in_flight: Option<Staged>,
    last_append: AppendId,
    has_failed_appends: bool,
    /// Share partitions that need a cold snapshot, or a tombstone because their topic is deleted.
    cleanup: BTreeSet<StateKey>,
    cold_at: Monotonic,
    /// The log's end at the last round of cold snapshots.
    cold_below: Offset,
    prune_at: Monotonic,
    /// A move of the log's start waits for one interval, so that followers have written the snapshots to their disks.
    next_prune: Option<Prune>,
}

#[derive(Debug)]
struct Queued {
    id: RequestId,
    request: Request,
    since: Monotonic,
}

impl Queued {
    fn bytes(&self) -> usize {
        let batches = match &self.request.operation {
            Operation::Write(write) => size_of_val(write.batches.as_slice()),
            _ => 0,
        };
        size_of::<Self>() + self.request.key.group.len() + batches
    }
}

/// The content of one append.
#[derive(Debug, Default)]
struct Staged {
    records: Vec<LogRecord>,
    record_count: i64,
    bytes: usize,
    /// Some record is not a cold snapshot.
    has_changes: bool,
    entries: BTreeMap<StateKey, Option<Entry>>,
    answers: Vec<(RequestId, Answer)>,
}

impl Staged {
    fn has_room(&self) -> bool {
        self.bytes < SHARE_STATE_APPEND_BYTES && self.records.len() < APPEND_RECORDS_MAX
    }

    fn add(&mut self, key: StateKey, Change { record, entry }: Change) {
        // Only a loaded group id that is not UTF-8 can have become too long. No request can name it.
        let Ok(encoded) = record.encode(&key, entry.as_ref()) else { return };
        self.bytes += encoded.size_bytes_max();
        self.records.push(encoded);
        self.record_count += 1;
        self.has_changes |= !record.is_cold();
        self.entries.insert(key, entry);
    }
}

impl ShareCoordinator {
    pub(super) fn new(entries: Entries, settings: ShareStateSettings, metadata: Arc<MetadataImage>, now: Now) -> Self {
        Self {
            queue: VecDeque::new(),
            queue_bytes: 0,
            in_flight: None,
            last_append: AppendId(0),
            has_failed_appends: false,
            cleanup: BTreeSet::new(),
            cold_at: now.monotonic.plus_ms(settings.cold_interval_ms),
            cold_below: entries.end,
            prune_at: now.monotonic,
            next_prune: None,
            settings,
            metadata,
            entries,
        }
    }

    /// The codec for large batches.
    #[must_use]
    pub fn codec(&self) -> Codec {
        self.settings.codec
    }

    pub fn set_metadata(&mut self, metadata: Arc<MetadataImage>) {
        self.metadata = metadata;
    }

    /// Handles a request. Its answer is among the effects of this or of a later call.
    pub fn handle(&mut self, now: Now, id: RequestId, request: Request) -> Vec<Effect> {
        let queued = Queued { id, request, since: now.monotonic };
        let Request { key, operation } = &queued.request;
        if is_too_long(&key.group) || queued.bytes() > SHARE_STATE_QUEUE_BYTES_MAX {
            return vec![refuse(id, ErrorCode::INVALID_REQUEST)];
        }
        if matches!(operation, Operation::Summarize { .. }) {
            let decision = self.facts(now, key, self.entries.get(key)).decide(operation);
            return vec![Effect::Answer(id, decision.map(|(outcome, _)| outcome))];
        }
        if self.queue_bytes + queued.bytes() > SHARE_STATE_QUEUE_BYTES_MAX {
            return vec![refuse(id, ErrorCode::COORDINATOR_NOT_AVAILABLE)];
        }
        self.queue_bytes += queued.bytes();
        self.queue.push_back(queued);
        self.proceed(now, Vec::new())
    }

    /// Reports the offset of an append's first record, or its failure.
    pub fn on_append(&mut self, now: Now, id: AppendId, result: Result<Offset, ErrorCode>) -> Vec<Effect> {
        let Some(staged) = self.in_flight.take_if(|_| id == self.last_append) else { return Vec::new() };
        let answers = staged.answers.into_iter();
        let effects = match result {
            Ok(base) => {
                staged.entries.into_iter().for_each(|(key, entry)| self.entries.set(key, entry, base));
                self.entries.end = base.plus(staged.record_count);
                if staged.has_changes {
                    self.entries.changes_end = self.entries.end;
                }
                answers.map(|(id, answer)| Effect::Answer(id, answer)).collect()
            }
            Err(code) => {
                self.has_failed_appends = true;
                staged.entries.keys().for_each(|key| self.entries.demand_snapshot(key));
                // The timers find these again.
                self.cleanup.clear();
                let code = match code {
                    ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND => ErrorCode::COORDINATOR_NOT_AVAILABLE,
                    code => append_error(code),
                };
                answers.map(|(id, _)| refuse(id, code)).collect()
            }
        };
        self.proceed(now, effects)
    }

    /// Deletes the state of topics that the metadata no longer has.
    pub fn on_topics_deleted(&mut self, now: Now) -> Vec<Effect> {
        self.find_deleted_topics();
        self.proceed(now, Vec::new())
    }

    /// The instant at which [`on_time`](Self::on_time) is due.
    #[must_use]
    pub fn next_deadline(&self) -> Monotonic {
        self.cold_at.min(self.prune_at)
    }

    pub fn on_time(&mut self, now: Now) -> Vec<Effect> {
        let mut effects = Vec::new();
        let (first_needed, end) = (self.entries.first_needed(), self.entries.end);
        if self.prune_at <= now.monotonic {
            self.prune_at = now.monotonic.plus_ms(self.settings.prune_interval_ms);
            effects.extend(self.next_prune.replace(Prune { start: first_needed, replaced_by: end }).map(Effect::Prune));
            self.find_deleted_topics();
        }
        if self.cold_at <= now.monotonic {
            self.cold_at = now.monotonic.plus_ms(self.settings.cold_interval_ms);
            // A snapshot that only cold ones follow keeps no other records alive. So an idle log stops growing.
            let below = std::mem::replace(&mut self.cold_below, end).min(self.entries.changes_end);
            let cold = self.entries.iter().filter(|(_, entry)| entry.snapshot_offset < Some(below));
            self.cleanup.extend(cold.map(|(key, _)| key.clone()));
        }
        self.proceed(now, effects)
    }

    /// Ends all open requests.
    #[must_use]
    pub fn resign(self) -> Vec<Effect> {
        let staged = self.in_flight.into_iter().flat_map(|staged| staged.answers).map(|(id, _)| id);
        staged.chain(self.queue.iter().map(|it| it.id)).map(|id| refuse(id, ErrorCode::NOT_COORDINATOR)).collect()
    }

    fn find_deleted_topics(&mut self) {
        let staged = self.in_flight.iter().flat_map(|staged| staged.entries.keys());
        let keys = self.entries.iter().map(|(key, _)| key).chain(staged);
        self.cleanup.extend(keys.filter(|key| self.metadata.topic_by_id(key.partition.topic).is_none()).cloned());
    }

    /// Begins the next append, unless one is in flight.
    fn proceed(&mut self, now: Now, mut effects: Vec<Effect>) -> Vec<Effect> {
        if self.in_flight.is_some() {
            return effects;
        }
        let mut staged = Staged::default();
        while staged.has_room()
            && let Some(queued) = self.queue.pop_front()
        {
            self.queue_bytes -= queued.bytes();
            effects.extend(self.stage_request(now, queued, &mut staged));
        }
        while staged.has_room()
            && let Some(key) = self.cleanup.pop_first()
        {
            self.stage_cleanup(now, key, &mut staged);
        }
        assert_eq!(self.queue.is_empty(), self.queue_bytes == 0, "the bytes of the queue are counted");
        if !staged.records.is_empty() {
            self.last_append.0 += 1;
            let records = std::mem::take(&mut staged.records);
            effects.push(Effect::Append(Append { id: self.last_append, at: now.wall, records, producer: None }));
            self.in_flight = Some(staged);
        }
        effects
    }

    /// Returns the answer if it does not depend on the append.
    fn stage_request(&self, now: Now, queued: Queued, staged: &mut Staged) -> Option<Effect> {
        let Queued { id, request: Request { key, operation }, since } = queued;
        // Its sender may have got a timeout, and would not expect a change any more.
        if since.plus_ms(COORDINATOR_TIMEOUT_MS) <= now.monotonic {
            return Some(refuse(id, ErrorCode::COORDINATOR_NOT_AVAILABLE));
        }
        let (answer, change) = match self.facts(now, &key, self.latest(&key, staged)).decide(&operation) {
            Ok((outcome, change)) => (Ok(outcome), change),
            Err(error) => (Err(error), None),
        };
        if let Some(Change { entry: Some(after), .. }) = &change
            && let Some(before) = self.latest(&key, staged)
        {
            after.assert_follows(before);
        }
        match change {
            Some(change) => staged.add(key, change),
            None if staged.entries.contains_key(&key) => {}
            None => return Some(Effect::Answer(id, answer)),
        }
        staged.answers.push((id, answer));
        None
    }

    fn stage_cleanup(&self, now: Now, key: StateKey, staged: &mut Staged) {
        let Some(entry) = self.latest(&key, staged) else { return };
        let change = match self.metadata.topic_by_id(key.partition.topic) {
            Some(_) => Change::snapshot_of(entry, entry.created, now.wall.max(entry.created + 1)),
            None => Change::DELETION,
        };
        staged.add(key, change);
    }

    fn latest<'a>(&'a self, key: &StateKey, staged: &'a Staged) -> Option<&'a Entry> {
        staged.entries.get(key).map_or_else(|| self.entries.get(key), Option::as_ref)
    }

    fn facts<'a>(&'a self, now: Now, key: &StateKey, entry: Option<&'a Entry>) -> Facts<'a> {
        let index = key.partition.index;
        let partition = self.metadata.topic_by_id(key.partition.topic).and_then(|topic| topic.partition(index));
        Facts {
            index,
            current_epoch: partition.map(|it| it.leader_epoch),
            leader: partition.and_then(|it| it.leader),
            metadata: &self.metadata,
            entry,
            has_failed_appends: self.has_failed_appends,
            state_bytes: self.entries.bytes(),
            updates_per_snapshot: self.settings.updates_per_snapshot,
            now: now.wall,
        }
    }
}

fn refuse(id: RequestId, code: ErrorCode) -> Effect {
    Effect::Answer(id, Err(refusal(code)))
}
