//! Reports the failures of the metadata topic in the log and in the counter that the health report reads.

use std::collections::BTreeMap;
use std::rc::Rc;

use corelane_core::base::{Monotonic, PartitionIndex};
use corelane_core::limits::{REMOTE_METADATA_CHECK_MS, REMOTE_METADATA_FAILURE_MS};

use super::runs::Job;
use super::{Outcome, RemoteMetadata};
use crate::counters::remote::note_attempt;
use crate::shard::ShardSys;

/// The things that can fail. The report names the first that does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Job(Job),
    Write(PartitionIndex),
    /// Its identity.
    Topic,
}

/// The cause and the time of each subject's latest failure.
pub(super) type Failures = BTreeMap<Subject, (String, Monotonic)>;

impl<S: ShardSys> RemoteMetadata<S> {
    pub(super) fn note(&self, subject: Subject, outcome: &Outcome) {
        if self.shard.stopping.get() {
            return;
        }
        let now = self.shard.sys.now();
        let mut failures = self.failures.borrow_mut();
        match outcome {
            Ok(()) => failures.remove(&subject),
            Err(error) => failures.insert(subject, (error.to_string(), now)),
        };
        let cause = failures.values().next().map(|(cause, _)| cause);
        match (note_attempt(&self.shard.counters.remote.metadata_failing, now, cause.cloned()), cause) {
            (true, Some(error)) => tracing::warn!(%error, "the metadata topic of tiered storage fails"),
            (true, None) => tracing::info!("the metadata topic of tiered storage works again"),
            (false, _) => {}
        }
    }

    /// Keeps the report current while nobody reads or writes.
    pub(super) async fn keep_checking(self: Rc<Self>) {
        let sys = &self.shard.sys;
        while !self.shard.stopping.get() {
            let now = sys.now();
            self.failures.borrow_mut().retain(|_, (_, at)| now < at.plus_ms(REMOTE_METADATA_FAILURE_MS));
            self.note(Subject::Topic, &self.known_topic(&self.catalog()).map(drop));
            let failing: Vec<_> = self.failures.borrow().keys().copied().collect();
            for subject in failing {
                if let Subject::Job(job) = subject {
                    _ = self.request_run(job);
                }
            }
            sys.sleep_until(now.plus_ms(REMOTE_METADATA_CHECK_MS)).await;
        }
    }
}
