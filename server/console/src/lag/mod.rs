//! The lag of groups, now and in the last hour.
//!
//! A survey reads the offsets of groups and the ends of logs, and `record_times` adds the age of unread records. Pages
//! make their own survey as the viewer, so the brokers decide what they show. The `sampler` makes surveys while nobody
//! looks. Both add to the `samples`, from which the `trend` follows.

mod cache;
mod figures;
mod health;
pub(crate) mod offsets;
mod record_times;
mod sampler;
mod samples;
mod survey;
mod surveyor;
mod tails;
mod time_search;
mod trend;
mod viewer;

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use corelane_core::compact::CompactSort;

use self::cache::Cache;
pub(crate) use self::figures::{GroupLag, Lag, span};
pub(crate) use self::health::{Behind, behind};
use self::record_times::RecordTimes;
pub(crate) use self::sampler::sample;
use self::samples::{HOUR, STEP, Sample, Samples};
pub use self::survey::{GroupOffsets, LagSources, LocalBroker, LogRange, RecordKey, StoredOffset, Survey, TopicLogs};
use self::surveyor::Surveyor;
pub(crate) use self::trend::Trend;
pub(crate) use self::viewer::{AllGroups, OneGroup};
use crate::failure::{Failure, Result};
use crate::history::{Chart, Moment, Unit};
use crate::limits::lag::DENIALS_MAX;
use crate::text::Text;

/// A group that was denied is left alone for this time, because brokers log each denial.
const DENIAL_TIME: Duration = HOUR;

/// The state that all surveys share.
#[derive(Default)]
pub(crate) struct LagHistory {
    samples: Mutex<Samples>,
    times: Mutex<RecordTimes>,
    /// The time of the last denial, by the hash of a user and a group.
    denials: Mutex<HashMap<u64, Instant>>,
    recording: Mutex<sampler::Recording>,
    lists: Cache<AllGroups>,
    groups: Cache<GroupLag>,
    surveys: viewer::Permits,
}

impl LagHistory {
    /// The trend in one topic, or in all.
    pub(crate) fn trend(&self, group: &GroupLag, only: Option<&Text>) -> Trend {
        if group.lag(only).records.0.is_none() {
            return Trend::Unknown;
        }
        let samples = self.samples_of(group, only, trend::LOOKBACK);
        let known: Vec<_> = samples.into_iter().filter_map(|(_, sample)| sample).collect();
        Trend::of(&known, group.state.raw() != "Empty")
    }

    /// The charts of the lag in records and in seconds.
    pub(crate) fn charts(&self, group: &GroupLag) -> [(&'static str, Chart); 2] {
        let samples = self.samples_of(group, None, HOUR);
        let gap = lock(&self.recording).pause.max(STEP * 4).max(lock(&self.samples).thinned_step()) * 3;
        let chart = |unit| Chart::new(unit, samples.iter().map(|(at, _)| *at), gap);
        let records = samples.iter().map(|(_, sample)| Some(sample.as_ref()?.records));
        let seconds = samples.iter().map(|(_, sample)| Some(sample.as_ref()?.age_ms? as f64 / 1e3));
        [
            ("records", chart(Unit::Records).line("Unread", records)),
            ("age", chart(Unit::Seconds).line("Age of the oldest unread record", seconds)),
        ]
    }

    fn samples_of(&self, group: &GroupLag, only: Option<&Text>, period: Duration) -> Vec<(Moment, Option<Sample>)> {
        let needs_all_topics = lock(&self.recording).may_hide_part_of(group);
        lock(&self.samples).of(group, only, period, needs_all_topics)
    }

    /// Surveys the groups that a user may describe. A user who may describe the cluster lists the others too.
    async fn survey(
        &self,
        surveyor: &Surveyor<'_>,
        user: Option<&str>,
        skips_denied: bool,
    ) -> Result<(Survey, Vec<Failure>)> {
        lock(&self.denials).retain(|_, at| at.elapsed() < DENIAL_TIME);
        let is_denied = |group: &str| skips_denied && lock(&self.denials).contains_key(&hash((user, group)));
        let (mut survey, failures) = surveyor.all(&is_denied).await?;
        let mut denials = lock(&self.denials);
        survey.groups.retain(|group| {
            let key = hash((user, group.name.as_str()));
            let is_allowed = group.failure.as_ref().is_none_or(|failure| failure.status != StatusCode::FORBIDDEN);
            if is_allowed {
                denials.remove(&key);
            } else if denials.len() < DENIALS_MAX {
                denials.insert(key, Instant::now());
            }
            is_allowed
        });
        Ok((survey, failures))
    }

    /// Computes the lag of a survey's groups, and adds it to the history.
    fn record(&self, survey: &Survey, at: Moment, is_complete: bool) -> Vec<GroupLag> {
        let times = lock(&self.times);
        let mut groups: Vec<_> = survey.groups.iter().map(|group| GroupLag::new(survey, group, &times, at)).collect();
        // Abandoned groups must not crowd those with members out of the history.
        groups.compact_sort_by_key(|group| group.state.raw() == "Empty");
        lock(&self.samples).record(at, &groups, is_complete);
        groups
    }
}

/// Stands for a name of any length. The hash has a secret key, so nobody can choose a name that collides.
fn hash(name: impl Hash) -> u64 {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    KEY.hash_one(name)
}

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
