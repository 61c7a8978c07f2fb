//! Shares a read of a partition, or the creation of the topic, between its callers.
//!
//! A run serves the callers that came before it began. It has a task of its own, so a caller that gives up cancels
//! nothing. Each waiting caller has a partition or a request behind it, which bounds their number.

use std::rc::Rc;

use corelane_core::base::{Monotonic, PartitionIndex};
use corelane_core::limits::{REMOTE_METADATA_BACKOFF_MS_MAX, REMOTE_METADATA_BACKOFF_MS_MIN, REMOTE_METADATA_WAIT_MS};
use corelane_core::remote::METADATA_TOPIC;

use super::failures::Subject;
use super::{Outcome, RemoteMetadata, in_partition};
use crate::shard::ShardSys;
use crate::storage::MetadataUnavailable;
use crate::sys::Class;
use crate::task_sync::{Either, Slot, first_of};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Job {
    Create,
    Read(PartitionIndex),
}

/// The state of one job.
#[derive(Default)]
pub(super) struct Runs {
    /// The callers of the next run.
    waiting: Vec<Rc<Slot<Outcome>>>,
    is_running: bool,
    /// The error of the last run, and the time of the next.
    failure: Option<(MetadataUnavailable, Monotonic)>,
    backoff_ms: u64,
}

impl Runs {
    /// Returns the slot for the caller's outcome, and whether it must start the task.
    fn join(&mut self, now: Monotonic) -> Outcome<(Rc<Slot<Outcome>>, bool)> {
        if let Some((error, _)) = self.failure.as_ref().filter(|(_, retry_at)| now < *retry_at) {
            return Err(error.clone());
        }
        if self.waiting.len() == self.waiting.capacity() {
            // Callers that have given up during a long replay.
            self.waiting.retain(|slot| Rc::strong_count(slot) > 1);
        }
        let slot = Rc::new(Slot::default());
        self.waiting.push(Rc::clone(&slot));
        Ok((slot, !std::mem::replace(&mut self.is_running, true)))
    }

    /// Returns whether another run follows.
    fn end(&mut self, outcome: Outcome, now: Monotonic) -> bool {
        self.backoff_ms = match outcome {
            Ok(()) => 0,
            Err(_) => (self.backoff_ms * 2).clamp(REMOTE_METADATA_BACKOFF_MS_MIN, REMOTE_METADATA_BACKOFF_MS_MAX),
        };
        self.failure = outcome.err().map(|error| (error, now.plus_ms(self.backoff_ms)));
        if let Some((error, _)) = &self.failure {
            self.waiting.drain(..).for_each(|slot| slot.fill(Err(error.clone())));
        }
        self.is_running = !self.waiting.is_empty();
        self.is_running
    }
}

impl<S: ShardSys> RemoteMetadata<S> {
    /// Succeeds once a run that began after this call has succeeded.
    pub(super) async fn await_run(self: &Rc<Self>, job: Job) -> Outcome {
        let deadline = self.shard.sys.now().plus_ms(REMOTE_METADATA_WAIT_MS);
        let slot = self.request_run(job)?;
        match (first_of(slot.take(), self.shard.sys.sleep_until(deadline)).await, job) {
            (Either::First(outcome), _) => outcome,
            (Either::Second(()), Job::Create) => Err(MetadataUnavailable(format!("{METADATA_TOPIC} is being created"))),
            (Either::Second(()), Job::Read(index)) => {
                let offset = self.with_replay(index, |replay| replay.position.offset);
                let late = Err(in_partition(index, &format!("it is still being read, now at offset {offset}")));
                self.note(Subject::Job(job), &late);
                late
            }
        }
    }

    /// Fails at once while the job backs off.
    pub(super) fn request_run(self: &Rc<Self>, job: Job) -> Outcome<Rc<Slot<Outcome>>> {
        let sys = &self.shard.sys;
        let (slot, is_first) = self.with_runs(job, |runs| runs.join(sys.now()))?;
        if is_first {
            sys.spawn_as(Class::Background, "remote metadata", Rc::clone(self).run(job));
        }
        Ok(slot)
    }

    async fn run(self: Rc<Self>, job: Job) {
        loop {
            let served = self.with_runs(job, |runs| std::mem::take(&mut runs.waiting));
            let outcome = match job {
                Job::Create => self.create_topic().await,
                Job::Read(index) => self.read(index).await,
            };
            self.note(Subject::Job(job), &outcome);
            served.into_iter().for_each(|slot| slot.fill(outcome.clone()));
            if !self.with_runs(job, |runs| runs.end(outcome, self.shard.sys.now())) {
                return;
            }
        }
    }

    fn with_runs<T>(&self, job: Job, work: impl FnOnce(&mut Runs) -> T) -> T {
        work(self.runs.borrow_mut().entry(job).or_default())
    }
}
