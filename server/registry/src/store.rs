//! Keeps the state up to date with the topic, and runs requests against it.
//!
//! No lock is held while a request reads from the brokers, so a throttled user delays no other reader.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{panic, thread};

use corelane_audit::Actor;
use corelane_core::base::Offset;
use corelane_core::record::{Batch, TimestampType};
use corelane_tokio_client::Client;
use tokio::sync::Semaphore;

use crate::api::{self, Outcome, Request};
use crate::audit;
use crate::error::{Code, Error, Result};
use crate::limits::{BATCH_BYTES_MAX, LOADED_BYTES_MAX, WARNINGS_MAX, WORKERS_MAX};
use crate::state::State;
use crate::topic::{Leader, Topic, retrying, unreadable};

pub(crate) struct Store {
    topic: String,
    snapshot: Mutex<Option<Snapshot>>,
    /// Serializes this instance's changes. Without it they would still be correct, but all except one would start over.
    writer: tokio::sync::Mutex<()>,
    workers: Arc<Semaphore>,
}

/// The state that the log of one leader gives, up to an offset.
#[derive(Clone)]
struct Snapshot {
    leader: Leader,
    end: Offset,
    state: Arc<State>,
    /// The log was read to its end once.
    is_loaded: bool,
    warnings: usize,
}

/// Discards the snapshot if it is dropped by a panic. The next request then reads the topic from its start.
pub(crate) struct ReloadAfterPanic<'a>(&'a Store);

impl Drop for ReloadAfterPanic<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            *self.0.snapshot() = None;
        }
    }
}

impl Store {
    pub(crate) fn new(topic: String) -> Self {
        let workers = Arc::new(Semaphore::new(WORKERS_MAX));
        Self { topic, snapshot: Mutex::default(), writer: tokio::sync::Mutex::default(), workers }
    }

    /// Every request holds this, since a panic may leave a record half applied. All requests change the snapshot on one
    /// thread, so none can see it between the panic and the drop.
    pub(crate) fn reload_after_panic(&self) -> ReloadAfterPanic<'_> {
        ReloadAfterPanic(self)
    }

    /// Runs a request as the client's user, and returns the body of the response once its changes are stored.
    pub(crate) async fn run(&self, client: &Client, actor: &Arc<Actor>, request: Request) -> Result<String> {
        let (topic, request) = (Topic { name: &self.topic, client }, Arc::new(request));
        let mut write_guard = None;
        loop {
            let snapshot = retrying(|| self.catch_up(topic)).await?;
            let position = snapshot.as_ref().map(|snapshot| (snapshot.leader, snapshot.end));
            let state = snapshot.map(|snapshot| snapshot.state).unwrap_or_default();
            let Outcome { body, records } = self.decide(Arc::clone(&state), Arc::clone(&request)).await?;
            if records.is_empty() {
                return Ok(body);
            }
            let Some((leader, end)) = position else {
                retrying(|| topic.create()).await?;
                continue;
            };
            if write_guard.is_none() {
                retrying(|| topic.check_compacted()).await?;
                write_guard = Some(self.writer.lock().await);
            }
            // Deciding and waiting take time. A last look narrows the race with programs that append unconditionally.
            let is_current = retrying(|| self.catch_up(topic)).await?.map(|now| (now.leader, now.end)) == position;
            if is_current && retrying(|| topic.append_at(leader, end, &records)).await? {
                audit::appended(actor, &state, &records);
                return Ok(body);
            }
        }
    }

    async fn decide(&self, state: Arc<State>, request: Arc<Request>) -> Result<Outcome> {
        if !request.parses_schemas() {
            return api::serve(&state, &request);
        }
        // The worker keeps the permit, so that requests whose clients have left cannot pile up.
        let permit = Arc::clone(&self.workers).acquire_owned().await;
        let work = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            api::serve(&state, &request)
        });
        work.await.unwrap_or_else(|error| match error.try_into_panic() {
            Ok(payload) => panic::resume_unwind(payload),
            Err(error) => Err(Code::Store.because(error.to_string())),
        })
    }

    /// A snapshot with every change that was acknowledged before the call; `None` if the topic does not exist. It
    /// always fetches at least once, which is how the broker checks that the user may read.
    async fn catch_up(&self, topic: Topic<'_>) -> Result<Option<Snapshot>> {
        let Some(leader) = topic.leader().await? else { return Ok(None) };
        let mut goal = None;
        loop {
            let Some(from) = self.end_under(leader) else {
                let end = topic.start(leader).await?;
                let mut snapshot = self.snapshot();
                snapshot.take_if(|snapshot| snapshot.leader != leader);
                snapshot.get_or_insert(Snapshot { leader, end, state: Arc::default(), is_loaded: false, warnings: 0 });
                continue;
            };
            let fetched = topic.fetch(leader, from).await?;
            let mut guard = self.snapshot();
            // Other requests may have read on, or started over.
            let Some(snapshot) = guard.as_mut().filter(|it| it.leader == leader && it.end >= from) else { continue };
            // Compaction may have removed tombstones that this instance has not seen.
            let Some(fetched) = fetched.filter(|fetched| !snapshot.is_loaded || is_gapless(from, &fetched.batches))
            else {
                *guard = None;
                continue;
            };
            fetched.batches.iter().try_for_each(|batch| snapshot.apply(batch))?;
            if snapshot.end >= *goal.get_or_insert(fetched.high_watermark) {
                snapshot.is_loaded = true;
                return Ok(Some(snapshot.clone()));
            }
            if snapshot.end == from {
                return Err(Error::temporary(format!("The broker returns no records from offset {from}.")));
            }
        }
    }

    fn end_under(&self, leader: Leader) -> Option<Offset> {
        self.snapshot().as_ref().filter(|snapshot| snapshot.leader == leader).map(|snapshot| snapshot.end)
    }

    fn snapshot(&self) -> MutexGuard<'_, Option<Snapshot>> {
        self.snapshot.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Snapshot {
    fn apply(&mut self, batch: &Batch) -> Result<()> {
        let header = batch.header();
        if header.last_offset() < self.end {
            return Ok(());
        }
        let opened = batch.open(BATCH_BYTES_MAX).map_err(|error| unreadable(self.end, error))?;
        for record in batch.records(&opened).filter(|_| !header.attributes().is_control()) {
            let record = record.map_err(|error| unreadable(self.end, error))?;
            let offset = header.base_offset().plus(record.offset_delta.into());
            if self.state.size_bytes > LOADED_BYTES_MAX {
                return Err(unreadable(
                    offset,
                    format!("the schemas need more than {LOADED_BYTES_MAX} bytes of memory"),
                ));
            }
            let timestamp_ms = match header.attributes().timestamp_type() {
                TimestampType::LogAppendTime => header.max_timestamp().0,
                TimestampType::CreateTime => header.base_timestamp().0.wrapping_add(record.timestamp_delta_ms),
            };
            if offset >= self.end
                && let Err(reason) =
                    Arc::make_mut(&mut self.state).apply(record.key.unwrap_or_default(), record.value, timestamp_ms)
                && self.warnings < WARNINGS_MAX
            {
                self.warnings += 1;
                tracing::warn!(%offset, reason = ?reason.to_string(), "the schema registry cannot fully use a record of its topic");
            }
        }
        self.end = header.last_offset().plus(1);
        Ok(())
    }
}

/// Whether the batches have a record for every offset from `from` to their end.
fn is_gapless(from: Offset, batches: &[Batch]) -> bool {
    let records: i64 = batches.iter().map(|batch| i64::from(batch.header().record_count())).sum();
    batches.last().is_none_or(|last| last.header().last_offset() < from.plus(records))
}
