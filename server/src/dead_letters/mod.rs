//! Writes dead letters (KIP-1191), on the shard that leads their source partition.
//!
//! Letters that cannot be written wait until the cause is mended, where Kafka gives them up. They are lost only if
//! their group no longer names a topic. An attempt that has timed out may still succeed, so a letter may appear twice.
//!
//! Bounds: a shard makes [`DEAD_LETTER_BATCHES_MAX`] attempts at a time. Waiting letters have permits of their own, so
//! they cannot starve the others. Between attempts a shard holds only offsets.
//!
//! Each record is written, counted as lost, or left to the next leader.

mod produce;
mod report;

use std::cell::Cell;
use std::ops::RangeInclusive;
use std::rc::Rc;

use bytes::Bytes;
use corelane_coordinators::share::dead_letter::{DeadRange, Failure, LetterBatch, Letters, Source, Target};
use corelane_core::base::{LeaderEpoch, Monotonic, Offset};
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::{
    DEAD_LETTER_BATCH_BYTES, DEAD_LETTER_BATCHES_MAX, DEAD_LETTER_READ_MS_MAX, DEAD_LETTER_RETRY_MS_MAX,
    DEAD_LETTER_WAIT_MS, DEAD_LETTER_WAITING_BATCHES_MAX, REMOTE_DEAD_LETTER_WAIT_MS,
};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::messages::ProduceRequest;
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};

use self::report::Report;
use crate::inter_node::peers::Peers;
use crate::inter_node::retries::Retries;
use crate::shard::calls::CreateOwnTopics;
use crate::shard::{Shard, ShardSys};
use crate::storage::{PartitionKey, PartitionLog, ReadItem, read};
use crate::task_sync::{LockMutex, Mutex};

/// A guess that keeps the read for a few records small. A read returns at least one whole batch.
const USUAL_RECORD_BYTES: u64 = 16 * 1024;

/// The broker stops, no longer leads the source, or has dropped the share partition. Its next load writes the letters.
#[derive(Debug)]
pub(crate) struct Interrupted;

pub(crate) struct DeadLetters<S: ShardSys> {
    shard: Rc<Shard<S>>,
    peers: Peers<S, ProduceRequest>,
    permits: [Mutex; DEAD_LETTER_BATCHES_MAX],
    next_permit: Cell<usize>,
    report: Report<S>,
}

impl<S: ShardSys> DeadLetters<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>) -> Rc<Self> {
        let (peers, permits, next_permit) = Default::default();
        Rc::new(Self { shard: Rc::clone(shard), peers, permits, next_permit, report: Report::new(shard) })
    }

    /// Returns once each record has its dead letter, or is counted as lost. `is_current` tells whether the state that
    /// the ranges come from is still loaded.
    pub(crate) async fn write(
        &self,
        group: &KafkaString,
        source: PartitionKey,
        ranges: Vec<DeadRange>,
        is_current: &dyn Fn() -> bool,
    ) -> Result<(), Interrupted> {
        let sys = &self.shard.sys;
        let topic = KafkaString::copied(&self.shard.catalog().topic_by_id(source.topic).ok_or(Interrupted)?.image.name);
        let mut letters = Letters::new(group.clone(), topic, source.index, ranges);
        let check = || if is_current() { self.check_leads(source) } else { Err(Interrupted) };
        let mut retries = None;
        let mut wait = None;
        let mut read_deadline = None;
        while let Some(span) = letters.span() {
            let permit = self.permit(wait.is_some()).await;
            check()?;
            let begun = Retries::within(sys, DEAD_LETTER_RETRY_MS_MAX);
            let attempt = self.attempt(source, &letters, span, &mut read_deadline).await;
            drop(permit);
            match attempt {
                Ok(rest) => {
                    letters = rest;
                    retries = None;
                    wait = None;
                    read_deadline = None;
                }
                Err(Failure::Unnamed) => return check().map(|()| self.report.lost(&letters, &Failure::Unnamed)),
                Err(failure) if failure.is_retriable() && retries.get_or_insert(begun).pause(sys).await => {}
                Err(failure) => {
                    check()?;
                    wait.get_or_insert_with(|| self.report.begin_wait()).remind(&letters, &failure);
                    sys.sleep_until(sys.now().plus_ms(DEAD_LETTER_WAIT_MS)).await;
                }
            }
        }
        Ok(())
    }

    /// Fails the requests to brokers that are fenced.
    pub(crate) fn metadata_changed(&self, image: &MetadataImage) {
        self.peers.metadata_changed(image);
    }

    fn permit(&self, is_waiting: bool) -> LockMutex {
        let (of_waiting, of_others) = self.permits.split_at(DEAD_LETTER_WAITING_BATCHES_MAX);
        let permits = if is_waiting { of_waiting } else { of_others };
        let next = self.next_permit.replace(self.next_permit.get().wrapping_add(1)) % permits.len();
        permits.iter().find(|permit| !permit.is_locked()).unwrap_or(&permits[next]).lock()
    }

    fn check_leads(&self, source: PartitionKey) -> Result<(), Interrupted> {
        let leads = self.shard.partitions.served(source).is_ok_and(|log| log.check_leads().is_ok());
        if leads && !self.shard.stopping.get() { Ok(()) } else { Err(Interrupted) }
    }

    /// Writes one batch, and returns the remaining letters.
    async fn attempt(
        &self,
        source: PartitionKey,
        letters: &Letters,
        span: RangeInclusive<Offset>,
        read_deadline: &mut Option<Monotonic>,
    ) -> Result<Letters, Failure> {
        let sys = &self.shard.sys;
        let catalog = self.shard.newest_catalog();
        let target = Target::of(&catalog.image, &letters.group).ok_or(Failure::Unnamed)?;
        target.check(&catalog.image, &catalog.broker)?;
        let Some(topic) = catalog.topic_by_name(target.topic) else {
            return Err(Failure::NotCreated(self.create(target).await));
        };
        let rules = &topic.settings.append;
        let bytes_max = usize::try_from(rules.max_message_bytes.min(rules.segment_bytes)).unwrap_or(usize::MAX);
        let (letters, now) = (letters.clone(), sys.wall());
        let LetterBatch { batch, too_large, unreadable, rest, .. } = if target.copies {
            let stored = self.read(source, span, read_deadline).await?;
            sys.spawn_blocking(move || letters.next_batch(Some(stored), bytes_max, now)).await
        } else {
            letters.next_batch(None, bytes_max, now)
        };
        let count = batch.record_count().unsigned_abs().into();
        self.produce(topic, source.index, batch).await.map_err(Failure::Refused)?;
        self.report.written(&rest, count, &too_large, &unreadable);
        Ok(rest)
    }

    /// Asks for the topic. The error is retriable unless the controller has refused, so the next attempt finds it.
    async fn create(&self, target: Target<'_>) -> ApiError {
        match self.shard.call(self.shard.sys.control(), CreateOwnTopics(vec![target.creatable()])).await {
            Ok(answers) => answers
                .into_iter()
                .find_map(|(_, outcome)| outcome.err())
                .unwrap_or_else(|| ApiError::new(ErrorCode::REQUEST_TIMED_OUT, "no controller has answered")),
            Err(error) => ApiError::new(error.code(), error.to_string()),
        }
    }

    /// Reads the stored batches from the start of `span` on. Returns none if the log no longer has them, or if reads
    /// have failed until `deadline`, which the first failure sets.
    async fn read(
        &self,
        source: PartitionKey,
        span: RangeInclusive<Offset>,
        deadline: &mut Option<Monotonic>,
    ) -> Result<Source, Failure> {
        let not_yet = |code: ErrorCode| Failure::Unread(code.name().to_owned());
        let log = self.shard.partitions.served(source).map_err(not_yet)?;
        let log_start = log.machine().log_start();
        let offset = log_start.max(*span.start());
        // The high watermark of a new leader may lag behind records that were delivered.
        if (log.machine().high_watermark()..log.machine().log_end()).contains(&offset) {
            return Err(not_yet(ErrorCode::OFFSET_NOT_AVAILABLE));
        }
        let bytes = ((*span.end() - *span.start()).unsigned_abs() + 1).saturating_mul(USUAL_RECORD_BYTES);
        let bytes_max = usize::try_from(bytes).unwrap_or(usize::MAX).min(DEAD_LETTER_BATCH_BYTES);
        let read = if log.machine().is_remote(offset) {
            let patient_until = self.shard.sys.now().plus_ms(REMOTE_DEAD_LETTER_WAIT_MS);
            match log.remote_reader().read(offset, bytes_max, patient_until).await {
                // The letter waits for the store, however long that takes.
                Err(failure) if !failure.is_lasting() => return Err(Failure::Unread(failure.to_string())),
                read => read.map_err(|failure| Failure::Unread(failure.to_string())),
            }
        } else {
            self.read_local(log, offset, bytes_max).await
        };
        let now = self.shard.sys.now();
        *deadline = read.is_err().then(|| deadline.unwrap_or(now.plus_ms(DEAD_LETTER_READ_MS_MAX)));
        let batches = if deadline.is_some_and(|deadline| deadline <= now) { Bytes::new() } else { read? };
        Ok(Source { batches, log_start })
    }

    async fn read_local(&self, log: Rc<PartitionLog<S>>, offset: Offset, bytes_max: usize) -> Result<Bytes, Failure> {
        let wanted = Wanted {
            offset,
            bytes_max: i32::try_from(bytes_max).unwrap_or(i32::MAX),
            current_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: Offset(-1),
        };
        let item = ReadItem {
            partition: log.key,
            wanted,
            committed_only: false,
            from_any_replica: true,
            follower: None,
            is_held_back: false,
        };
        let found = read::find(Ok(log), &item).await;
        match found.range {
            None if found.is_remote => Err(Failure::Unread("the records have just become remote".to_owned())),
            None if found.error.is_none() => Ok(Bytes::new()),
            None => Err(Failure::Unread(found.error.name().to_owned())),
            Some(range) => {
                let len = usize::try_from(range.whole_bytes).unwrap_or_default();
                match self.shard.storage.read(&range.batches, len).await {
                    Ok(batches) if batches.len() == len => Ok(batches),
                    Ok(_) => Err(Failure::Unread("the segment file is too short".to_owned())),
                    Err(error) => Err(Failure::Unread(error.to_string())),
                }
            }
        }
    }
}
