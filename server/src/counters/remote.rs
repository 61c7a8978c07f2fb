//! The counters of tiered storage on one shard. The health report and the metrics need no call to the store.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::AddAssign;

use corelane_core::base::Monotonic;
use corelane_core::limits::{REMOTE_FAILING_OBJECTS_MAX, REMOTE_FAILURE_AGE_MS_MAX};
use corelane_core::replication::PartitionKey;

/// A failure that has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failing {
    pub since: Monotonic,
    /// That of the latest attempt.
    pub cause: String,
    pub latest: Monotonic,
}

impl Failing {
    /// Only a call can end a failure, and its reader or its topic may be gone.
    pub(crate) fn holds(&self, now: Monotonic) -> bool {
        now < self.latest.plus_ms(REMOTE_FAILURE_AGE_MS_MAX)
    }
}

/// The failures of one kind of request to the store.
#[derive(Default)]
pub(crate) struct Failures {
    /// Any success ends it.
    all: RefCell<Option<Failing>>,
    /// By key, with the number of successes at the last attempt. Only a success for the same key ends one. Its `latest`
    /// moves only if other requests have succeeded meanwhile, so an outage of the whole store leaves no report here.
    objects: RefCell<BTreeMap<String, (Failing, u64)>>,
    successes: Cell<u64>,
}

impl Failures {
    /// Notes the result of a request. Returns true if that begins or ends a failure of all requests.
    pub(crate) fn note(&self, key: String, now: Monotonic, cause: Option<String>) -> bool {
        let mut objects = self.objects.borrow_mut();
        let successes = self.successes.get();
        if let Some(cause) = &cause {
            objects.retain(|_, (failing, _)| failing.holds(now));
            let failing = Failing { since: now, cause: cause.clone(), latest: now };
            if let Some(known) = objects.get_mut(&key) {
                if known.1 != successes {
                    *known = (Failing { since: known.0.since, ..failing }, successes);
                }
            } else if objects.len() < REMOTE_FAILING_OBJECTS_MAX {
                objects.insert(key, (failing, successes));
            }
        } else {
            objects.remove(&key);
            self.successes.set(successes + 1);
        }
        note_attempt(&self.all, now, cause)
    }

    pub(crate) fn do_all_fail(&self, now: Monotonic) -> bool {
        self.all.borrow().as_ref().is_some_and(|it| it.holds(now))
    }

    /// The duration in milliseconds and the cause of the longest failure.
    pub(crate) fn longest(&self, now: Monotonic) -> Option<(u64, String)> {
        let all = self.all.borrow();
        let objects = self.objects.borrow();
        let of_objects = objects.values().map(|(it, _)| (it.latest, it)).filter(|(latest, it)| *latest > it.since);
        let failures = all.iter().map(|it| (now, it)).chain(of_objects).filter(|(_, it)| it.holds(now));
        let (end, longest) = failures.max_by_key(|(end, it)| end.since_ns(it.since))?;
        Some((end.since_ns(longest.since) / 1_000_000, longest.cause.clone()))
    }
}

/// The state of one tiered partition. Only its leader has sizes and lags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemotePartitionState {
    pub remote_bytes: u64,
    pub remote_segments: u64,
    /// Ended segments that have no copy yet.
    pub copy_lag_bytes: u64,
    pub copy_lag_segments: u64,
    /// Since when the oldest of them could have been copied.
    pub copy_due_since: Option<Monotonic>,
    /// Remote segments whose deletion is due.
    pub delete_lag_bytes: u64,
    pub delete_lag_segments: u64,
    /// Segments with records that an unclean election has left aside.
    pub diverged_segments: u64,
    /// A needed object is absent or damaged; the text says which.
    pub missing: Option<String>,
}

/// Totals since the start, for one topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteTotals {
    pub copy_requests: u64,
    pub copy_errors: u64,
    pub copied_bytes: u64,
    pub fetch_requests: u64,
    pub fetch_errors: u64,
    pub fetched_bytes: u64,
    pub delete_requests: u64,
    pub delete_errors: u64,
    pub follower_installs: u64,
    pub follower_install_errors: u64,
}

impl AddAssign for RemoteTotals {
    fn add_assign(&mut self, other: Self) {
        self.copy_requests += other.copy_requests;
        self.copy_errors += other.copy_errors;
        self.copied_bytes += other.copied_bytes;
        self.fetch_requests += other.fetch_requests;
        self.fetch_errors += other.fetch_errors;
        self.fetched_bytes += other.fetched_bytes;
        self.delete_requests += other.delete_requests;
        self.delete_errors += other.delete_errors;
        self.follower_installs += other.follower_installs;
        self.follower_install_errors += other.follower_install_errors;
    }
}

/// A copy of one shard's counters, for the metrics.
#[derive(Clone, Debug)]
pub struct RemoteReport {
    pub all: RemoteTotals,
    pub topics: BTreeMap<String, RemoteTotals>,
    pub partitions: BTreeMap<PartitionKey, RemotePartitionState>,
}

/// The counters of one shard.
#[derive(Default)]
pub(crate) struct RemoteCounters {
    /// Each kind counts apart, because a store that is full, or a policy that lacks a right, fails only one.
    pub(crate) reads: Failures,
    pub(crate) writes: Failures,
    pub(crate) deletions: Failures,
    /// The store answers, and is not the cluster's.
    pub(crate) foreign: RefCell<Option<Failing>>,
    /// The outcome of the check that shard 0 repeats after a start until it succeeds. It is false while the store
    /// answers without the marker, and there is no list of remote segments to compare it with.
    pub(crate) first_check: RefCell<Option<Result<bool, String>>>,
    /// Only shard 0 reads and writes the metadata topic.
    pub(crate) metadata_failing: RefCell<Option<Failing>>,
    /// The remote segments that the node held in memory at its last append to that topic.
    pub(crate) listed_segments: Cell<usize>,
    /// The tiering service removes the entries of logs that are gone.
    pub(crate) partitions: RefCell<BTreeMap<PartitionKey, RemotePartitionState>>,
    /// By topic name; likewise.
    pub(crate) totals: RefCell<BTreeMap<String, RemoteTotals>>,
    /// It includes the topics that are gone, so it never falls.
    all: RefCell<RemoteTotals>,
}

impl RemoteCounters {
    pub(crate) fn count(&self, topic: &str, change: impl FnOnce(&mut RemoteTotals)) {
        let mut added = RemoteTotals::default();
        change(&mut added);
        *self.totals.borrow_mut().entry(topic.to_owned()).or_default() += added;
        *self.all.borrow_mut() += added;
    }

    pub(crate) fn report(&self) -> RemoteReport {
        let partitions = self.partitions.borrow().clone();
        RemoteReport { all: *self.all.borrow(), topics: self.totals.borrow().clone(), partitions }
    }

    pub(crate) fn set(&self, partition: PartitionKey, change: impl FnOnce(&mut RemotePartitionState)) {
        change(self.partitions.borrow_mut().entry(partition).or_default());
    }
}

/// Notes the result of an attempt. Returns true if that begins or ends a failure.
pub(crate) fn note_attempt(failing: &RefCell<Option<Failing>>, now: Monotonic, cause: Option<String>) -> bool {
    let before = failing.take();
    let has_changed = before.is_some() != cause.is_some();
    let since = before.filter(|it| it.holds(now)).map_or(now, |it| it.since);
    failing.replace(cause.map(|cause| Failing { since, cause, latest: now }));
    has_changed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_success_ends_an_outage_and_hides_no_failing_object() {
        let at = |seconds: u64| Monotonic(0).plus_ms(seconds * 1_000);
        let denied = || Some("denied".to_owned());
        let failures = Failures::default();
        for seconds in [0, 70] {
            failures.note("abandoned".to_owned(), at(seconds), denied());
        }
        assert_eq!(failures.longest(at(71)), Some((71_000, "denied".to_owned())));
        failures.note("new".to_owned(), at(72), None);
        assert_eq!(failures.longest(at(73)), None);

        for seconds in [100, 130, 160] {
            failures.note("archived".to_owned(), at(seconds), denied());
            failures.note("new".to_owned(), at(seconds + 1), None);
        }
        assert_eq!(failures.longest(at(170)), Some((60_000, "denied".to_owned())));
        assert!(!failures.do_all_fail(at(170)));
        failures.note("archived".to_owned(), at(171), None);
        assert_eq!(failures.longest(at(172)), None);
    }
}
