//! Lag in records and in time, of a partition, a topic and a group.

use std::fmt;

use corelane_client::GroupType;

use super::record_times::{RecordTimes, Unread};
use super::survey::{GroupOffsets, LogRange, RecordKey, StoredOffset, Survey, TopicLogs};
use super::{hash, now_ms};
use crate::failure::Failure;
use crate::format::{Count, UNKNOWN};
use crate::history::Moment;
use crate::text::Text;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Precision {
    Exact,
    Estimate,
    /// The time of some records is not known, and they may be older.
    AtLeast,
}

/// The age of the oldest unread record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Age {
    pub(super) ms: i64,
    pub(super) precision: Precision,
}

impl Age {
    pub(super) const ZERO: Self = Self { ms: 0, precision: Precision::Exact };
    pub(super) const UNKNOWN: Self = Self { ms: 0, precision: Precision::AtLeast };

    pub(crate) fn known_ms(self) -> Option<i64> {
        (self != Self::UNKNOWN).then_some(self.ms)
    }
}

impl fmt::Display for Age {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.known_ms(), self.precision) {
            (None, _) => f.write_str(UNKNOWN),
            (Some(ms), Precision::Exact) => f.write_str(&span(ms)),
            (Some(ms), Precision::Estimate) => write!(f, "≈ {}", span(ms)),
            (Some(ms), Precision::AtLeast) => write!(f, "≥ {}", span(ms)),
        }
    }
}

pub(crate) fn span(ms: i64) -> String {
    match ms.saturating_add(500) / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..600 => format!("{} min {} s", seconds / 60, seconds % 60),
        seconds @ 600..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{:.1} h", seconds as f64 / 3_600.0),
        seconds => format!("{} d", Count(Some(seconds / 86_400))),
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Lag {
    pub(crate) records: Count,
    pub(crate) age: Age,
    /// The wrapping sum of the group's offsets. It changes when the group commits.
    pub(super) committed: i64,
}

impl Lag {
    pub(crate) const UNKNOWN: Self = Self { records: Count(None), age: Age::UNKNOWN, committed: 0 };

    /// The records are unknown if those of one part are. There is no total without parts.
    pub(super) fn total(parts: impl Iterator<Item = Self>) -> Option<Self> {
        parts.reduce(|a, b| Self {
            records: Count(a.records.0.zip(b.records.0).map(|(a, b)| a.saturating_add(b))),
            age: Age { ms: a.age.ms.max(b.age.ms), precision: a.age.precision.max(b.age.precision) },
            committed: a.committed.wrapping_add(b.committed),
        })
    }

    pub(super) fn of(position: Position<'_>, times: &RecordTimes, now_ms: i64) -> Self {
        let age = match position.unread() {
            Some(unread) => times.age(unread, now_ms),
            None if position.records() == Some(0) => Age::ZERO,
            None => Age::UNKNOWN,
        };
        Self { records: Count(position.records()), age, committed: position.stored.offset.unwrap_or(0) }
    }
}

/// The offset of a group in one partition.
#[derive(Clone, Copy)]
pub(super) struct Position<'a> {
    pub(super) topic: &'a str,
    pub(super) stored: StoredOffset,
    logs: &'a TopicLogs,
    is_share: bool,
}

impl<'a> Position<'a> {
    fn is_written(&self) -> bool {
        self.logs.log(self.stored.partition).is_some_and(LogRange::is_written)
    }

    /// Deleted records cannot be read any more, and do not count.
    fn records(&self) -> Option<i64> {
        let log = self.logs.log(self.stored.partition)?;
        let readable = log.end?.saturating_sub(self.stored.offset?.max(log.start)).max(0);
        Some(if self.is_share { self.stored.share_lag?.clamp(0, readable) } else { readable })
    }

    pub(super) fn unread(&self) -> Option<Unread<'a>> {
        let partition = self.stored.partition;
        let log = self.logs.log(partition).filter(|_| self.records() != Some(0))?;
        let first = RecordKey { topic: self.logs.id, partition, offset: self.stored.offset?.max(log.start) };
        Some(Unread {
            place: (log.leader?, self.topic, partition),
            first,
            end: log.end.filter(|it| *it > first.offset)?,
        })
    }
}

/// The positions of a group in each topic that exists.
pub(super) fn positions<'a>(
    survey: &'a Survey,
    group: &'a GroupOffsets,
) -> impl Iterator<Item = (&'a str, &'a TopicLogs, impl Iterator<Item = Position<'a>> + Clone)> {
    let is_share = group.kind == GroupType::Share;
    group.topics.iter().filter_map(move |(topic, offsets)| {
        let logs = survey.topics.get(topic)?;
        let existing = offsets.iter().filter(|stored| logs.log(stored.partition).is_some());
        Some((topic.as_str(), logs, existing.map(move |&stored| Position { topic, stored, logs, is_share })))
    })
}

pub(crate) struct TopicLag {
    pub(crate) name: Text,
    /// `None` if the group has no offset there yet.
    pub(crate) lag: Option<Lag>,
    /// The key of the group and the topic in the history.
    pub(super) series: u64,
    /// The partitions that have records, and no offset of the group.
    left_out: usize,
}

/// A group with its lag in the topics that one user may describe.
pub(crate) struct GroupLag {
    pub(crate) name: Text,
    pub(crate) kind: GroupType,
    pub(crate) state: Text,
    pub(crate) failure: Option<Failure>,
    pub(crate) topics: Vec<TopicLag>,
    /// The time of the survey.
    pub(super) at: Moment,
}

impl GroupLag {
    pub(super) fn new(survey: &Survey, group: &GroupOffsets, times: &RecordTimes, at: Moment) -> Self {
        let (group_key, now_ms) = (hash(&group.name), now_ms());
        let topics = positions(survey, group).map(|(name, logs, positions)| TopicLag {
            name: Text::new(name),
            lag: Lag::total(positions.clone().map(|position| Lag::of(position, times, now_ms))),
            series: hash((group_key, logs.id)),
            left_out: logs.written().saturating_sub(positions.filter(|it| it.is_written()).count()),
        });
        let (name, state) = (Text::new(&group.name), Text::new(&group.state));
        Self { name, kind: group.kind, state, failure: group.failure.clone(), topics: topics.collect(), at }
    }

    /// The series and the lag of one topic, or of all.
    pub(super) fn series(&self, only: Option<&Text>) -> impl Iterator<Item = (u64, Lag)> {
        let topics = self.topics.iter().filter(move |topic| only.is_none_or(|only| topic.name == *only));
        topics.filter_map(|topic| Some((topic.series, topic.lag?)))
    }

    /// The number of partitions with records that [`Self::lag`] leaves out, in topics where the group has offsets.
    pub(crate) fn left_out(&self, only: Option<&Text>) -> usize {
        let topics = self.topics.iter().filter(|it| it.lag.is_some() && only.is_none_or(|only| it.name == *only));
        topics.map(|topic| topic.left_out).sum()
    }

    /// The lag in records, marked if it is only a lower bound.
    pub(crate) fn shown_records(&self, only: Option<&Text>) -> String {
        let records = self.lag(only).records;
        format!("{}{records}", if records.0.is_some() && self.left_out(only) > 0 { "≥ " } else { "" })
    }

    /// The lag in one topic, or in all.
    pub(crate) fn lag(&self, only: Option<&Text>) -> Lag {
        Lag::total(self.series(only).map(|(_, lag)| lag)).unwrap_or(Lag::UNKNOWN)
    }
}
