//! The history of each job, and the checks on it.
//!
//! - No job is applied after a later one of its key, or after another worker has got it.
//! - A job that no worker has finished was removed from the log, or has reached the delivery limit.
//! - A job whose acceptance or rejection was confirmed is not delivered again.
//! - No delivery comes before the end of the group's delay, or of the pause after a failure.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use bytes::Bytes;
use corelane_core::base::Monotonic;
use corelane_core::protocol::ErrorCode;

use super::{BACKOFF_MS_MAX, COMPACTION_LAG_MS, LOCK_MS, OrderedCase, RETENTION_MS};
use crate::groups::share::Position;
use crate::groups::share_consumer::{REJECT, RELEASE};

/// The beginning of each violation of order.
pub const OUT_OF_ORDER: &str = "out of order";

/// The things that a run counts, to show that its faults and checks had an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    BrokerKilled,
    BrokerRestarted,
    LeaderMoved,
    /// A new leader has delivered an old job before the end of the takeover time.
    HandedOver,
    KilledAtHandover,
    /// It held records.
    WorkerKilled,
    WriteLost,
    WriteUnanswered,
    /// A leader has given up a write, and told a worker.
    WriteFailed,
    Applied,
    AppliedAgain,
    AppliedWithoutKey,
    AppliedWithoutBroker,
    AppliedWithoutConnection,
    Released,
    Rejected,
    PauseChecked,
    DelayChecked,
    LostToCompaction,
    LostToRetention,
    LostToDeliveryLimit,
}

pub type Tally = BTreeMap<Event, u64>;

/// One delivery of a job.
pub(super) struct Attempt {
    pub(super) member: String,
    pub(super) broker: usize,
    pub(super) count: i16,
    /// The lock began between these two times.
    pub(super) asked_at: Monotonic,
    pub(super) received_at: Monotonic,
}

#[derive(Default)]
struct Job {
    value: Bytes,
    key: Option<u64>,
    sent_at: Monotonic,
    last: Option<Attempt>,
    count_max: i16,
    /// The earliest beginning of the pause after the last attempt. A clean close may end a lock without one.
    pause_from: Option<Monotonic>,
    is_release_confirmed: bool,
    /// A worker has applied or rejected it.
    is_finished: bool,
    confirmed_at: Option<Monotonic>,
    history: String,
}

impl Job {
    fn note(&mut self, now: Monotonic, event: fmt::Arguments<'_>) {
        write!(self.history, "\n    {} ms: {event}", now.0 / 1_000_000).expect("a string takes any text");
    }
}

pub(super) struct Ledger {
    case: OrderedCase,
    pub(super) violations: Vec<String>,
    pub(super) tally: Tally,
    pub(super) broker_ends: [u64; 3],
    /// The end of the last fetch of each partition that had no response. It may have used up an attempt.
    pub(super) unanswered_at: BTreeMap<i32, Monotonic>,
    /// The broker that was last elected for each partition, and a time before that election.
    pub(super) elections: BTreeMap<i32, (usize, Monotonic)>,
    /// The jobs whose offsets are not known, by value.
    sent: BTreeMap<Bytes, Job>,
    jobs: BTreeMap<Position, Job>,
    /// The highest offset by partition and key.
    applied: BTreeMap<(i32, u64), i64>,
}

impl Ledger {
    pub(super) fn new(case: OrderedCase) -> Self {
        let (violations, tally, broker_ends, unanswered_at, sent, jobs, applied) = Default::default();
        Self { case, violations, tally, broker_ends, unanswered_at, elections: BTreeMap::new(), sent, jobs, applied }
    }

    pub(super) fn count(&mut self, event: Event) {
        *self.tally.entry(event).or_default() += 1;
    }

    fn job(&mut self, position: Position) -> &mut Job {
        self.jobs.get_mut(&position).expect("the job was placed")
    }

    fn violation(&mut self, what: &str, positions: &[Position]) {
        // A few histories are enough to read.
        let shown = positions.iter().filter(|_| self.violations.len() < 3);
        let histories: Vec<_> = shown.map(|it| format!("\n  {it:?}{}", self.jobs[it].history)).collect();
        self.violations.push(format!("{what}: {positions:?}{}", histories.concat()));
    }

    /// Returns the value of its record.
    pub(super) fn new_job(&mut self, key: Option<u64>, now: Monotonic) -> Bytes {
        let value = Bytes::from(format!("job {}", self.sent.len() + self.jobs.len()));
        let mut job = Job { value: value.clone(), key, sent_at: now, ..Job::default() };
        job.note(now, format_args!("produced with the key {key:?}"));
        self.sent.insert(value.clone(), job);
        value
    }

    /// A response has named the offset of a job.
    pub(super) fn place(&mut self, position: Position, value: &Bytes) {
        if let Some(job) = self.sent.remove(value) {
            self.jobs.entry(position).or_insert(job);
        }
        assert_eq!(self.jobs.get(&position).map(|job| &job.value), Some(value), "the job at {position:?}");
    }

    pub(super) fn deliver(&mut self, position: Position, attempt: Attempt) {
        let Attempt { broker, count, asked_at, received_at: now, .. } = attempt;
        if let Some(&(elected, at)) = self.elections.get(&position.0)
            && elected == broker
            && self.job(position).last.as_ref().is_some_and(|last| last.broker != broker)
            && now < at.plus_ms(self.case.takeover_ms)
        {
            self.count(Event::HandedOver);
        }
        let (case, job) = (self.case, self.job(position));
        job.note(now, format_args!("delivery {count} by broker {} to {}", broker + 1, attempt.member));
        let failed = job.last.replace(attempt).filter(|last| last.count < count && case.backoff_ms > 0);
        let pause_ms = failed.map(|failed| (case.backoff_ms << (failed.count - 1)).min(BACKOFF_MS_MAX));
        let pause_from = job.pause_from.replace(asked_at.plus_ms(LOCK_MS.min(case.takeover_ms)));
        let pause_end = pause_from.zip(pause_ms).map(|(from, ms)| from.plus_ms(ms));
        let delay_end = (case.delay_ms > 0).then_some(job.sent_at.plus_ms(case.delay_ms));
        job.is_release_confirmed = false;
        job.count_max = job.count_max.max(count);
        if job.confirmed_at.is_some_and(|at| at <= asked_at) {
            self.violation("delivered after its end was confirmed", &[position]);
        }
        for (end, event, what) in [
            (pause_end, Event::PauseChecked, "the pause ends early"),
            (delay_end, Event::DelayChecked, "the delay ends early"),
        ] {
            match end {
                Some(end) if now < end => self.violation(what, &[position]),
                Some(_) => self.count(event),
                None => {}
            }
        }
    }

    pub(super) fn apply(&mut self, position: Position, member: &str, now: Monotonic) {
        self.count(Event::Applied);
        self.job(position).note(now, format_args!("applied by {member}"));
        if std::mem::replace(&mut self.job(position).is_finished, true) {
            self.count(Event::AppliedAgain);
        }
        let Some(key) = self.job(position).key else { return self.count(Event::AppliedWithoutKey) };
        let (partition, offset) = position;
        let highest = *self.applied.entry((partition, key)).and_modify(|it| *it = offset.max(*it)).or_insert(offset);
        if highest > offset {
            self.violation(OUT_OF_ORDER, &[position, (partition, highest)]);
        } else if self.job(position).last.as_ref().is_some_and(|last| last.member != member) {
            self.violation("two workers have one key", &[position]);
        }
    }

    /// A member is about to send an acknowledgement.
    pub(super) fn acknowledge(&mut self, position: Position, kind: i8, now: Monotonic) {
        let job = self.job(position);
        job.is_finished |= kind == REJECT;
        job.pause_from = job.pause_from.min(Some(now));
        job.note(now, format_args!("acknowledgement {kind} is sent"));
    }

    pub(super) fn confirm(&mut self, position: Position, kind: i8, member: &str, code: ErrorCode, now: Monotonic) {
        let job = self.job(position);
        job.note(now, format_args!("acknowledgement {kind} of {member} gets {code}"));
        match code {
            ErrorCode::NONE if kind == RELEASE => {
                job.is_release_confirmed |= job.last.as_ref().is_some_and(|last| last.member == member);
                self.count(Event::Released);
            }
            ErrorCode::NONE => {
                job.confirmed_at.get_or_insert(now);
                if kind == REJECT {
                    self.count(Event::Rejected);
                }
            }
            _ => {}
        }
    }

    /// A member is about to close a session, which also releases the records of its earlier ones.
    pub(super) fn close(&mut self, member: &str) {
        for job in self.jobs.values_mut().filter(|job| job.confirmed_at.is_none() && !job.is_release_confirmed) {
            job.pause_from.take_if(|_| job.last.as_ref().is_some_and(|last| last.member == member));
        }
    }

    /// Finds the cause for each unfinished job of a partition. It must have held when the job's key went on.
    pub(super) fn check_missing(&mut self, partition: i32, replicas: &[Vec<Option<Bytes>>], now: Monotonic) {
        let (case, mut passed, mut causes) = (self.case, BTreeMap::new(), Vec::new());
        for (&position, job) in self.jobs.range((partition, 0)..(partition + 1, 0)).rev() {
            let passed_at = passed.get(&job.key).copied().unwrap_or(now);
            if let Some(last) = job.last.as_ref().filter(|_| job.key.is_some()) {
                passed.insert(job.key, passed_at.min(last.received_at));
            }
            let index = usize::try_from(position.1).expect("offsets are small");
            let is_removed = replicas.iter().any(|values| values.get(index).is_none_or(Option::is_none));
            // A timestamp is rounded down.
            let is_removed_after = |ms: u64| is_removed && job.sent_at.plus_ms(ms - 1) <= passed_at;
            let has_unseen =
                job.last.as_ref().is_some_and(|it| Some(&it.received_at) < self.unanswered_at.get(&partition));
            let cause = if job.is_finished {
                continue;
            } else if job.count_max >= case.delivery_count_max {
                Some(Event::LostToDeliveryLimit)
            } else if case.has_retention && is_removed_after(RETENTION_MS) {
                Some(Event::LostToRetention)
            } else if case.has_compaction && is_removed_after(COMPACTION_LAG_MS) {
                Some(Event::LostToCompaction)
            } else {
                (has_unseen && job.count_max + 1 == case.delivery_count_max).then_some(Event::LostToDeliveryLimit)
            };
            causes.push((position, cause));
        }
        for (position, cause) in causes {
            match cause {
                Some(event) => self.count(event),
                None => self.violation("missing without a cause", &[position]),
            }
        }
    }
}
