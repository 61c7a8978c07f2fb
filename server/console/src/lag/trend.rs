//! Decides from its history whether a group catches up.
//!
//! Lag is a sawtooth: it grows between two commits, and falls at each. So only the samples that follow a commit are
//! compared, and a change must be larger than a tooth.

use std::fmt;
use std::time::Duration;

use super::figures::span;
use super::samples::Sample;
use crate::format::{Count, UNKNOWN};

/// The longest usual time between two commits, with a margin. Kafka Connect commits once a minute.
pub(super) const COMMIT_INTERVAL_MS: i64 = 75_000;
/// The first of these periods in which the lag has changed decides.
const WINDOWS_MS: [i64; 2] = [90_000, 300_000];
/// The part of the history that a verdict needs, even if samples are minutes apart.
pub(super) const LOOKBACK: Duration = Duration::from_secs(1_200);
/// A group is behind if an unread record is this old, as in the alert GroupIsLate.
pub(super) const BEHIND_MS: i64 = 300_000;
/// The time after which a group without members counts as stopped, unless its commits have been further apart.
const STOPPED_MS: i64 = 8_000;
/// The samples after commits that a verdict needs.
const COMMITS_MIN: usize = 4;
/// A jump of the lag is this many times larger than the commits and the other rises around it.
const JUMP_FACTOR: f64 = 3.0;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Trend {
    Unknown,
    /// The history is too short.
    Measuring,
    KeepingUp,
    CatchingUp {
        per_second: f64,
        remaining_ms: i64,
    },
    /// The group reads as fast as records arrive, but has a backlog.
    Steady,
    FallingBehind {
        per_second: f64,
    },
    /// Records wait, and the group does not commit.
    Stalled {
        for_ms: i64,
    },
}

impl Trend {
    /// The last sample is the present.
    pub(super) fn of(samples: &[Sample], has_members: bool) -> Self {
        let Some(now) = samples.last() else { return Self::Unknown };
        if now.is_done() {
            return Self::KeepingUp;
        }
        let pairs = samples.iter().zip(samples.iter().skip(1));
        let commits: Vec<_> =
            pairs.filter(|(a, b)| a.committed != b.committed || b.is_done()).map(|it| *it.1).collect();
        let since = commits.last().or(samples.first()).unwrap_or(now);
        let patience_ms = match commits.as_slice() {
            // Consumers that assign their own partitions commit without being members.
            [.., a, b, c] if !has_members => {
                ((b.at_ms - a.at_ms).max(c.at_ms - b.at_ms) * 3 / 2).clamp(STOPPED_MS, usual_patience_ms(a, b, c))
            }
            _ if !has_members => STOPPED_MS,
            [.., a, b, c] => usual_patience_ms(a, b, c),
            _ => COMMIT_INTERVAL_MS,
        };
        let for_ms = now.at_ms - since.at_ms;
        // A record that has just arrived has not waited, however old the previous sample is.
        if for_ms >= patience_ms && !(since.is_done() && now.age_ms.is_some_and(|age_ms| age_ms < patience_ms)) {
            // Records that arrived long ago do not make the lag grow now.
            let earlier = samples.iter().rfind(|it| now.at_ms - it.at_ms >= COMMIT_INTERVAL_MS);
            let per_second = slope(earlier.filter(|it| it.at_ms > since.at_ms).unwrap_or(since), now);
            return if per_second > 0.0 { Self::FallingBehind { per_second } } else { Self::Stalled { for_ms } };
        }
        match Self::of_commits(since_jump(&commits)) {
            // One partition may stand still while the others move.
            Self::KeepingUp if since.records > 0.0 && now.age_ms >= Some(BEHIND_MS) => Self::Steady,
            trend => trend,
        }
    }

    fn of_commits(commits: &[Sample]) -> Self {
        let Some(since) = commits.last().filter(|_| commits.len() >= COMMITS_MIN) else {
            return if commits.iter().any(Sample::is_done) { Self::KeepingUp } else { Self::Measuring };
        };
        let [short, long] = WINDOWS_MS.map(|window_ms| {
            let older = commits.partition_point(|sample| sample.at_ms < since.at_ms - window_ms);
            commits.split_at(older.min(commits.len() - COMMITS_MIN)).1
        });
        // A group that has caught up is as close as the records of its last commit.
        let is_close = since.is_done() || since.records <= tooth(short);
        match change(short).or_else(|| change(long)) {
            Some(per_second) if per_second > 0.0 && !is_close => Self::FallingBehind { per_second },
            Some(slope) if !is_close => {
                Self::CatchingUp { per_second: -slope, remaining_ms: (since.records / -slope * 1e3) as i64 }
            }
            _ if is_close || since.age_ms.is_some_and(|age_ms| age_ms < COMMIT_INTERVAL_MS) => Self::KeepingUp,
            _ => Self::Steady,
        }
    }

    pub(super) fn is_worsening(self) -> bool {
        matches!(self, Self::FallingBehind { .. } | Self::Stalled { .. })
    }

    /// The CSS class of its colour.
    pub(crate) fn style(self) -> &'static str {
        match self {
            Self::Unknown | Self::Measuring => "hint",
            Self::KeepingUp => "good",
            Self::CatchingUp { .. } => "accent",
            Self::Steady => "caution",
            Self::FallingBehind { .. } | Self::Stalled { .. } => "bad",
        }
    }

    pub(crate) fn explanation(self) -> String {
        match self {
            Self::Unknown | Self::KeepingUp => String::new(),
            Self::Measuring => "The trend needs a few commits.".to_owned(),
            Self::CatchingUp { per_second, remaining_ms } => {
                format!("Done in about {}, gaining {}.", span(remaining_ms), rate(per_second))
            }
            Self::Steady => "The backlog stays about the same.".to_owned(),
            Self::FallingBehind { per_second } => format!("The lag grows by {}.", rate(per_second)),
            Self::Stalled { for_ms } => format!("No progress for at least {}.", span(for_ms)),
        }
    }
}

impl fmt::Display for Trend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => UNKNOWN,
            Self::Measuring => "Measuring",
            Self::KeepingUp => "Keeping up",
            Self::CatchingUp { .. } => "Catching up",
            Self::Steady => "Not catching up",
            Self::FallingBehind { .. } => "Falling behind",
            Self::Stalled { .. } => "Stalled",
        })
    }
}

/// The time within which the next commit is due, after these three.
fn usual_patience_ms(a: &Sample, b: &Sample, c: &Sample) -> i64 {
    COMMIT_INTERVAL_MS.max((b.at_ms - a.at_ms).min(c.at_ms - b.at_ms) * 3 / 2)
}

fn rate(per_second: f64) -> String {
    let (count, unit) = match per_second {
        2.0.. => (per_second, "s"),
        0.04.. => (per_second * 60.0, "min"),
        _ => (per_second * 3_600.0, "h"),
    };
    format!("{} records/{unit}", Count(Some(count.round() as i64)))
}

fn slope(from: &Sample, to: &Sample) -> f64 {
    (to.records - from.records) * 1e3 / (to.at_ms - from.at_ms).max(1) as f64
}

/// Leaves out the time before a burst of records, a stop or a reset. It says nothing about the work on that backlog.
fn since_jump(commits: &[Sample]) -> &[Sample] {
    let steps: Vec<_> = commits.iter().zip(commits.iter().skip(1)).collect();
    let rise = |(from, to): &(&Sample, &Sample)| to.records - from.records;
    let jump = steps.iter().enumerate().rposition(|(index, step)| {
        let mut nearby = steps.iter().enumerate().skip(index.saturating_sub(COMMITS_MIN)).take(COMMITS_MIN * 2 + 1);
        let limit = rise(step) / JUMP_FACTOR;
        nearby.all(|(other, it)| read(it.0, it.1).max(0.0) < limit && (other == index || rise(it) < limit))
    });
    commits.split_at(jump.map_or(0, |index| index + 1)).1
}

fn read(from: &Sample, to: &Sample) -> f64 {
    to.committed.wrapping_sub(from.committed) as f64
}

/// The change of the lag per second, if the timing of commits cannot explain it.
fn change(commits: &[Sample]) -> Option<f64> {
    let (first, last) = commits.first().zip(commits.last())?;
    ((last.records - first.records).abs() > tooth(commits)).then(|| slope(first, last))
}

/// The most records by which the timing of commits can change the lag.
fn tooth(commits: &[Sample]) -> f64 {
    let Some((first, last)) = commits.first().zip(commits.last()) else { return 0.0 };
    let arrived_per_ms = (read(first, last) + last.records - first.records) / (last.at_ms - first.at_ms).max(1) as f64;
    // The members of a group commit at different times, so one tooth may span several samples.
    let (mut largest_commit, mut longest_pause_ms) = (0.0_f64, 0);
    for (from, to) in commits.iter().zip(commits.iter().skip(1)) {
        largest_commit = largest_commit.max(read(from, to));
        longest_pause_ms = longest_pause_ms.max(to.at_ms - from.at_ms);
    }
    let tooth_ms = (longest_pause_ms * 2).min(COMMIT_INTERVAL_MS);
    let arrived = |ms: i64| arrived_per_ms.max(0.0) * ms as f64;
    arrived(tooth_ms).max((largest_commit * 2.0).min(arrived(COMMIT_INTERVAL_MS)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 100 records arrive each second. Four members read at `speed` together, and commit `stagger_ms` apart.
    fn history(backlog: i64, speed: i64, commit_ms: i64, stagger_ms: i64, sample_ms: i64) -> Vec<Sample> {
        let end = |ms: i64| backlog + ms / 10;
        let sample = |at_ms: i64| {
            let last_commits = (0..4).map(|member| at_ms - (at_ms + member * stagger_ms) % commit_ms);
            let committed = last_commits.map(|ms| (ms * speed / 1_000).min(end(ms))).sum::<i64>() / 4;
            let records = end(at_ms) - committed;
            Sample { at_ms, records: records as f64, age_ms: Some(records * 10), committed }
        };
        (0..1_500_000 / sample_ms).map(|index| sample(61_234 + index * sample_ms)).collect()
    }

    fn assert_always(backlog: i64, speed: i64, expected: &str) {
        for commit_ms in [100, 5_000, 5_030, 9_900, 30_000, 60_000] {
            for (stagger_ms, sample_ms) in [(0, 5_000), (0, 10_000), (0, 41_000), (4_000, 5_000), (9_000, 10_000)] {
                let samples = history(backlog, speed, commit_ms, stagger_ms, sample_ms);
                for count in samples.len() / 4..samples.len() {
                    let trend = Trend::of(&samples[..count], true).to_string();
                    assert_eq!(trend, expected, "{commit_ms} {stagger_ms} {sample_ms} {count}");
                }
            }
        }
    }

    #[test]
    fn the_sawtooth_of_commits_never_changes_the_verdict() {
        assert_always(0, 1_000, "Keeping up");
        assert_always(500_000, 100, "Not catching up");
        assert_always(500_000, 170, "Catching up");
        assert_always(0, 40, "Falling behind");
        assert_always(0, 0, "Falling behind");
    }

    #[test]
    fn the_estimate_counts_the_records_that_still_arrive() {
        let samples = history(500_000, 200, 5_030, 0, 10_000);
        let Trend::CatchingUp { remaining_ms, .. } = Trend::of(&samples, true) else { panic!() };
        let error_ms = samples.last().unwrap().at_ms + remaining_ms - 5_000_000;
        assert!(error_ms.abs() < 400_000, "{error_ms}");
    }

    #[test]
    fn a_group_that_works_on_a_burst_catches_up() {
        let mut samples = history(0, 1_000, 5_000, 0, 5_000);
        let last = *samples.last().unwrap();
        samples.extend((1..=4).map(|step| Sample {
            at_ms: last.at_ms + step * 5_000,
            records: (100_000 - step * 5_000) as f64,
            age_ms: Some(step * 5_000),
            committed: last.committed + step * 5_500,
        }));
        assert_eq!(Trend::of(&samples, true), Trend::CatchingUp { per_second: 1_000.0, remaining_ms: 80_000 });
    }

    #[test]
    fn a_group_without_members_keeps_up_only_while_it_commits() {
        for commit_ms in [100, 5_030, 9_900, 30_000, 60_000] {
            let samples = history(0, 1_000, commit_ms, 0, 5_000);
            for count in samples.len() / 4..samples.len() {
                assert_eq!(Trend::of(&samples[..count], false), Trend::KeepingUp, "{commit_ms} {count}");
            }
        }
        let idle = [0, 5_000, 10_000].map(|at_ms| Sample { at_ms, records: 0.0, age_ms: Some(0), committed: 7 });
        for mut samples in [idle.to_vec(), history(0, 1_000, 5_000, 0, 5_000)] {
            let last = *samples.last().unwrap();
            let records = last.records + 1_000.0;
            samples.push(Sample { at_ms: last.at_ms + 10_000, records, age_ms: Some(10_000), ..last });
            assert_eq!(Trend::of(&samples, false), Trend::FallingBehind { per_second: 100.0 });
            assert_eq!(Trend::of(&samples, true), Trend::KeepingUp);
        }
    }

    #[test]
    fn a_stopped_group_stalls_once_no_records_arrive() {
        let sample = |at_ms, records| Sample { at_ms, records, age_ms: Some(at_ms), committed: 7 };
        let samples = [sample(0, 0.0), sample(30_000, 600.0), sample(60_000, 600.0), sample(120_000, 600.0)];
        assert_eq!(Trend::of(&samples[..2], false), Trend::FallingBehind { per_second: 20.0 });
        assert_eq!(Trend::of(&samples, false), Trend::Stalled { for_ms: 120_000 });
    }

    #[test]
    fn members_get_time_to_commit() {
        let waiting = |ms| [0, ms].map(|at_ms| Sample { at_ms, records: 5.0, age_ms: Some(900_000), committed: 7 });
        assert_eq!(Trend::of(&waiting(60_000), true), Trend::Measuring);
        assert_eq!(Trend::of(&waiting(60_000), false), Trend::Stalled { for_ms: 60_000 });
        assert_eq!(Trend::of(&waiting(80_000), true), Trend::Stalled { for_ms: 80_000 });
    }
}
