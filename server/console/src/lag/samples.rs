//! The lag of the last hour, for each pair of a group and a topic.
//!
//! It holds no names. A page reads only the series that the viewer's own survey has just found, and adds them up. So a
//! sum never includes a topic that the viewer may not describe.

use std::collections::VecDeque;
use std::time::Duration;

use corelane_core::compact::CompactSort;

use super::figures::{GroupLag, Lag};
use crate::history::Moment;
use crate::limits::lag::{POINTS_MAX, SAMPLE_POINTS_MAX};
use crate::text::Text;

pub(super) const HOUR: Duration = Duration::from_secs(3_600);
/// The shortest time between two samples of a series.
pub(super) const STEP: Duration = Duration::from_secs(5);

/// The lag of a group at one time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    /// Only differences have a meaning.
    pub(super) at_ms: i64,
    pub(super) records: f64,
    pub(super) age_ms: Option<i64>,
    pub(super) committed: i64,
}

impl Sample {
    /// Nothing is unread, except transaction markers.
    pub(super) fn is_done(&self) -> bool {
        self.age_ms == Some(0)
    }
}

/// Unknown values are NaN.
#[derive(Clone, Copy)]
struct Point {
    series: u64,
    committed: i64,
    records: f32,
    age_ms: f32,
}

impl Point {
    fn new((series, lag): (u64, Lag)) -> Self {
        let [records, age_ms] = [lag.records.0, lag.age.known_ms()].map(|it| it.map_or(f32::NAN, |it| it as f32));
        Self { series, committed: lag.committed, records, age_ms }
    }
}

/// The points of one step, sorted by series.
struct Slot {
    at: Moment,
    points: Vec<Point>,
    /// It has all series that existed, not only those of a viewer.
    is_complete: bool,
}

impl Slot {
    fn find(&self, series: u64) -> Option<&Point> {
        self.points.get(self.points.binary_search_by_key(&series, |point| point.series).ok()?)
    }
}

#[derive(Default)]
pub(super) struct Samples(VecDeque<Slot>);

impl Samples {
    /// Adds the series that the current step does not have yet. If they are too many, the first groups win.
    pub(super) fn record(&mut self, at: Moment, groups: &[GroupLag], is_complete: bool) {
        self.add(at, groups.iter().flat_map(|group| group.series(None)).map(Point::new), is_complete);
    }

    fn add(&mut self, at: Moment, points: impl Iterator<Item = Point>, is_complete: bool) {
        self.0.retain(|slot| at.since(slot.at) <= HOUR);
        if self.0.back().is_none_or(|slot| at.since(slot.at) >= STEP) {
            self.0.push_back(Slot { at, points: Vec::new(), is_complete: false });
        }
        let Some(slot) = self.0.back_mut() else { return };
        let new = points.filter(|point| slot.find(point.series).is_none());
        let new: Vec<_> = new.take(SAMPLE_POINTS_MAX - slot.points.len()).collect();
        slot.points.reserve_exact(new.len());
        slot.points.extend(new);
        slot.points.compact_sort_by_key(|point| point.series);
        slot.is_complete |= is_complete && slot.points.len() < SAMPLE_POINTS_MAX;
        while self.point_count() > POINTS_MAX {
            self.thin_out(at);
        }
    }

    /// The mean time between two samples of a full hour, after thinning out.
    pub(super) fn thinned_step(&self) -> Duration {
        HOUR.mul_f64(self.0.iter().map(|slot| slot.points.len()).max().unwrap_or(0) as f64 / POINTS_MAX as f64)
    }

    fn point_count(&self) -> usize {
        self.0.iter().map(|slot| slot.points.len()).sum()
    }

    /// Drops the large slot that leaves the smallest gap. Recent gaps weigh more, because the trend needs those slots.
    fn thin_out(&mut self, now: Moment) {
        let large_count = self.point_count() / self.0.len().max(1) / 2;
        let large: Vec<_> = self.0.iter().enumerate().filter(|(_, slot)| slot.points.len() >= large_count).collect();
        let gaps = large.windows(3).filter_map(|three| {
            let [(_, before), (index, slot), (_, after)] = three else { return None };
            Some((after.at.since(before.at).as_micros() / (now.since(slot.at) + HOUR / 4).as_millis(), *index))
        });
        self.0.remove(gaps.min().map_or(0, |(_, index)| index));
    }

    /// The lag of a group in one topic or in all, up to its survey. `None` is an unknown lag.
    pub(super) fn of(
        &self,
        group: &GroupLag,
        only: Option<&Text>,
        period: Duration,
        needs_all_topics: bool,
    ) -> Vec<(Moment, Option<Sample>)> {
        let present: Vec<_> = group.series(only).map(Point::new).collect();
        let (mut samples, mut points, mut count_max) = (Vec::new(), Vec::new(), 1);
        let first = self.0.partition_point(|slot| group.at.since(slot.at) > period);
        for slot in self.0.range(first..).take_while(|slot| slot.at < group.at) {
            // The group may have begun to read a topic later. Any other partial sum would be too small.
            let count_min = if slot.is_complete && !needs_all_topics { count_max } else { present.len().max(1) };
            if slot.points.len() < count_min {
                continue;
            }
            points.clear();
            points.extend(present.iter().filter_map(|point| slot.find(point.series)));
            if points.len() >= count_min {
                count_max = points.len();
                samples.push((slot.at, sum(-(group.at.since(slot.at).as_millis() as i64), &points)));
            }
        }
        samples.push((group.at, sum(0, &present)));
        samples
    }
}

fn sum(at_ms: i64, points: &[Point]) -> Option<Sample> {
    let records: f64 = points.iter().map(|point| f64::from(point.records)).sum();
    let age_ms = points.iter().map(|point| point.age_ms).reduce(f32::max)?;
    let is_age_known = age_ms > 0.0 || points.iter().all(|point| point.age_ms == 0.0);
    let committed = points.iter().map(|point| point.committed).fold(0, i64::wrapping_add);
    (!records.is_nan()).then_some(Sample { at_ms, records, age_ms: is_age_known.then_some(age_ms as i64), committed })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_history_still_spans_the_hour() {
        let mut samples = Samples::default();
        let point = |series| Point { series, committed: 0, records: 0.0, age_ms: 0.0 };
        for step in 0..=250 {
            samples.add(Moment::at_second(step * 20), (0..6_000).map(point), true);
            assert!(samples.0.iter().map(|slot| slot.points.capacity()).sum::<usize>() <= POINTS_MAX);
        }
        let mut previous = Moment::at_second(1_400);
        for slot in &samples.0 {
            assert!(slot.at >= previous && slot.at.since(previous) <= samples.thinned_step() * 3);
            previous = slot.at;
        }
        assert_eq!(previous, Moment::at_second(5_000));
    }
}
