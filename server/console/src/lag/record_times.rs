//! Looks up and remembers the time of the first unread record of each partition.
//!
//! The broker in this process reads it from its own replicas, as for its metric. Other partitions need a search.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use corelane_core::compact::{CompactCollect, CompactSort};
use tokio::time::timeout;

use super::figures::{Age, Precision, positions};
use super::survey::{LocalBroker, RecordKey, Survey};
use super::surveyor::{Place, Surveyor};
use super::time_search::TimeSearch;
use super::{lock, now_ms};
use crate::limits::lag::{
    RECORD_TIMES_MAX, REQUEST_PARTITIONS_MAX, RESPONSE_TIME_MAX, SEARCH_ROUNDS_MAX, SEARCHES_MAX,
    SURVEY_RECORD_TIMES_MAX, TAIL_OFFSETS_MAX,
};

/// A group that reads has usually left an offset after this time.
const RESTING_MS: i64 = 8_000;
/// The usual CPU time of one lookup in a log.
const LOOKUP_COST: Duration = Duration::from_micros(20);

/// The offsets of a partition that a group has not read.
#[derive(Clone, Copy)]
pub(super) struct Unread<'a> {
    pub(super) place: Place<'a>,
    pub(super) first: RecordKey,
    pub(super) end: i64,
}

/// The contents of a log from an offset to the end that it had when it was checked.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Tail {
    #[default]
    Unchecked,
    Records {
        end: i64,
    },
    /// There are only transaction markers and aborted records.
    Empty {
        end: i64,
    },
}

#[derive(Clone, Copy, Default)]
struct Entry {
    search: TimeSearch,
    tail: Tail,
    added_ms: i64,
    used_ms: i64,
}

#[derive(Default)]
pub(super) struct RecordTimes(HashMap<RecordKey, Entry>);

impl RecordTimes {
    pub(super) fn age(&self, unread: Unread<'_>, now_ms: i64) -> Age {
        let Some((unread, entry)) = self.skip_markers(unread) else { return Age::ZERO };
        let entry = entry.unwrap_or_default();
        // Many consumers never commit beyond the marker that ends the last transaction.
        if unread.end - unread.first.offset == 1 && entry.tail == Tail::Unchecked {
            return Age { ms: 0, precision: Precision::Estimate };
        }
        entry.search.age(now_ms)
    }

    fn skip_markers<'a>(&self, mut unread: Unread<'a>) -> Option<(Unread<'a>, Option<Entry>)> {
        while unread.first.offset < unread.end {
            match self.0.get(&unread.first).copied() {
                Some(Entry { tail: Tail::Empty { end }, .. }) => unread.first.offset = end,
                entry => return Some((unread, entry)),
            }
        }
        None
    }

    /// The partitions whose time is still to be looked up. There may not be time for all. So each group's largest lag
    /// comes first, and then the partitions in which a group stands still.
    pub(super) fn plan<'a>(&mut self, survey: &'a Survey, now_ms: i64) -> Vec<Unread<'a>> {
        let mut open = Vec::new();
        for group in &survey.groups {
            let mut all: Vec<_> = positions(survey, group).flat_map(|it| it.2).filter_map(|it| it.unread()).collect();
            all.compact_sort_by_key(|unread| unread.first.offset - unread.end);
            for (rank, unread) in all.into_iter().enumerate() {
                self.0.entry(unread.first).and_modify(|entry| entry.used_ms = now_ms);
                let Some((unread, entry)) = self.skip_markers(unread) else { continue };
                if entry.unwrap_or_default().search.question(now_ms).is_some() {
                    let is_moving = entry.is_none_or(|entry| now_ms - entry.added_ms < RESTING_MS);
                    open.push(((rank > 0, is_moving, rank, Reverse(unread.end - unread.first.offset)), unread));
                }
            }
        }
        open.compact_sort_by_key(|(priority, _)| *priority);
        let mut seen = HashSet::new();
        let distinct = open.into_iter().map(|(_, unread)| unread).filter(|unread| seen.insert(unread.first));
        let open: Vec<_> = distinct.take(SURVEY_RECORD_TIMES_MAX).collect();
        self.shrink_to(RECORD_TIMES_MAX - open.len());
        for unread in &open {
            self.0.entry(unread.first).or_insert(Entry { added_ms: now_ms, used_ms: now_ms, ..Entry::default() });
        }
        open
    }

    /// Forgets the entries that were used least recently. It frees more than needed, so that this is rare.
    fn shrink_to(&mut self, count: usize) {
        if self.0.len() > count {
            let mut entries: Vec<_> = self.0.drain().collect();
            entries.compact_sort_by_key(|(_, entry)| (Reverse(entry.used_ms), entry.search == TimeSearch::New));
            self.0.extend(entries.into_iter().take(count / 4 * 3));
        }
    }

    /// The partitions whose few unread offsets are old, and may hold no record.
    pub(super) fn unchecked_tails<'a>(&self, survey: &'a Survey, now_ms: i64) -> Vec<Unread<'a>> {
        let all = survey.groups.iter().flat_map(|group| positions(survey, group)).flat_map(|it| it.2);
        let unchecked = all.filter_map(|position| {
            let (unread, entry) = self.skip_markers(position.unread()?)?;
            let entry = entry.filter(|entry| entry.tail != Tail::Records { end: unread.end })?;
            let is_short = unread.end - unread.first.offset <= TAIL_OFFSETS_MAX;
            (is_short && entry.search.age(now_ms).ms > RESTING_MS).then_some(unread)
        });
        unchecked.collect()
    }

    pub(super) fn set_tail(&mut self, first: RecordKey, tail: Tail) {
        self.0.entry(first).and_modify(|entry| entry.tail = tail);
    }
}

/// The ways to look up times.
pub(super) struct Lookup<'a> {
    pub(super) times: &'a Mutex<RecordTimes>,
    pub(super) broker: Option<&'a dyn LocalBroker>,
    pub(super) surveyor: Option<&'a Surveyor<'a>>,
}

impl Lookup<'_> {
    /// Looks up times while `may_continue` allows it for the estimated CPU time so far. Returns that time.
    pub(super) async fn run(&self, survey: &Survey, may_continue: &(dyn Fn(Duration) -> bool + Sync)) -> Duration {
        let open = lock(self.times).plan(survey, now_ms());
        let mut cost = Duration::ZERO;
        for part in open.chunks(REQUEST_PARTITIONS_MAX) {
            if let Some(broker) = self.broker {
                self.read_locally(broker, part).await;
                cost += LOOKUP_COST * part.len() as u32;
            }
            for searches in part.chunks(SEARCHES_MAX) {
                if let Some(surveyor) = self.surveyor {
                    let start = Instant::now();
                    let least = LOOKUP_COST * self.search(surveyor, searches.to_vec()).await as u32;
                    // A lookup in a large compressed batch costs far more, and only the elapsed time shows that.
                    cost += start.elapsed().clamp(least, least * 20);
                }
                if !may_continue(cost) {
                    return cost;
                }
            }
        }
        cost
    }

    async fn read_locally(&self, broker: &dyn LocalBroker, part: &[Unread<'_>]) {
        let call = broker.record_times(part.iter().map(|unread| unread.first).collect());
        if let Ok(Ok(found)) = timeout(RESPONSE_TIME_MAX, call).await {
            let mut times = lock(self.times);
            for (unread, time_ms) in part.iter().zip(found) {
                let Some(time_ms) = time_ms else { continue };
                times.0.entry(unread.first).and_modify(|entry| entry.search = TimeSearch::Found(time_ms));
            }
        }
    }

    /// A request may name a partition once. Its answer serves all searches in that partition.
    async fn search(&self, surveyor: &Surveyor<'_>, mut open: Vec<Unread<'_>>) -> usize {
        let (now_ms, mut lookups) = (now_ms(), 0);
        for _ in 0..SEARCH_ROUNDS_MAX {
            let mut questions = BTreeMap::new();
            open.retain(|unread| {
                let question = lock(self.times).0.get(&unread.first).and_then(|entry| entry.search.question(now_ms));
                question.map(|time_ms| *questions.entry(unread.place).or_insert(time_ms)).is_some()
            });
            if open.is_empty() {
                break;
            }
            lookups += questions.len();
            let answers = surveyor.list_offsets(questions.clone().into_iter().collect()).await;
            let answers = answers.into_iter().map(|(place, at, time)| (place, (at, time))).collect_map();
            let mut times = lock(self.times);
            open.retain(|Unread { place, first, .. }| {
                let Some((&asked_ms, &answer)) = questions.get(place).zip(answers.get(place)) else { return false };
                times.0.entry(*first).and_modify(|entry| entry.search.learn(first.offset, asked_ms, answer, now_ms));
                true
            });
        }
        lookups
    }
}
