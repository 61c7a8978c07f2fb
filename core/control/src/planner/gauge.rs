//! The traffic of each node as a plan has placed it so far, and the thresholds by which it is judged.

use corelane_core::limits::{REPORTED_BYTES_PER_SECOND_MAX, TRAFFIC_BYTES_PER_SECOND_MIN, TRAFFIC_PAYBACK_SECONDS_MAX};

use super::Role;
use super::layout::Layout;

/// The bytes a second that clients write to a partition, and read from it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub bytes_in: u64,
    pub bytes_out: u64,
}

impl Traffic {
    /// Adds the part that another shard or broker has served.
    pub fn include(&mut self, other: Self) {
        self.bytes_in = self.bytes_in.saturating_add(other.bytes_in).min(REPORTED_BYTES_PER_SECOND_MAX);
        self.bytes_out = self.bytes_out.saturating_add(other.bytes_out).min(REPORTED_BYTES_PER_SECOND_MAX);
    }

    #[must_use]
    pub fn sum(self) -> u64 {
        self.bytes_in.saturating_add(self.bytes_out)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Measure {
    /// The bytes in and out of the partitions that a node leads. All nodes get the same share.
    Led,
    /// The bytes into all its replicas. They fill its disks, so its share follows their size.
    Written,
}

/// Percentages of a node's share.
pub(super) struct Thresholds {
    /// Leaders change for a node that is further from its share.
    pub(super) leaders: i64,
    /// Replicas move for one that is further than this.
    pub(super) copies: i64,
    /// A change must do this much better than to reverse the places of two nodes.
    pub(super) gain: i64,
    /// The other rules may take a node this far beyond its share. If negative, they stop short of it.
    drift: i64,
    /// Beyond that, their target must stay this far below the former traffic of their source.
    descent: i64,
}

const OF_PLAN: Thresholds = Thresholds { leaders: 6, copies: 8, gain: 1, drift: 6, descent: 0 };
const OF_TRIAL: Thresholds = Thresholds { leaders: 13, copies: 13, gain: 8, drift: -1, descent: 10 };

#[derive(Default)]
pub(super) struct Gauge {
    /// The traffic of each node, less its share.
    pub(super) surplus: Vec<i64>,
    /// A hundredth of each share.
    pub(super) percent: Vec<i64>,
    /// A quieter partition is left to the other rules.
    rate_min: i64,
}

impl Gauge {
    pub(super) fn new(layout: &Layout<'_>, measure: Measure) -> Self {
        let mut surplus = vec![0; layout.nodes.len()];
        let mut of_partitions = 0;
        for (partition, replicas) in layout.replicas.iter().enumerate() {
            let rate = layout.rate(measure, partition);
            let holders = if measure == Measure::Led { 1 } else { replicas.len() };
            replicas.iter().take(holders).for_each(|node| surplus[*node] += rate);
            of_partitions += rate;
        }
        let sum: i64 = surplus.iter().zip(&layout.nodes).filter(|it| it.1.role != Role::Down).map(|it| it.0).sum();
        let equal_share = sum / layout.serving().count().max(1) as i64;
        let level = layout.level_of(sum as u64);
        let mut percent = Vec::new();
        for (surplus, node) in surplus.iter_mut().zip(&layout.nodes) {
            let share = if measure == Measure::Led { equal_share } else { node.share(level) as i64 };
            *surplus -= share;
            percent.push(share.max(TRAFFIC_BYTES_PER_SECOND_MIN) / 100);
        }
        let usual = of_partitions / layout.given.len().max(1) as i64;
        Self { surplus, percent, rate_min: if measure == Measure::Led { usual / 32 } else { usual * 2 } }
    }
}

impl Layout<'_> {
    pub(super) fn thresholds(&self) -> &'static Thresholds {
        if self.is_trial { &OF_TRIAL } else { &OF_PLAN }
    }

    pub(super) fn rate(&self, measure: Measure, partition: usize) -> i64 {
        let traffic = self.given[partition].traffic;
        (if measure == Measure::Led { traffic.sum() } else { traffic.bytes_in }) as i64
    }

    /// The rate above which traffic decides whether the partition goes to this node.
    fn rate_min(&self, measure: Measure, partition: usize, to: usize) -> i64 {
        let copied_bytes = if self.replicas[partition].contains(&to) { 0 } else { self.given[partition].bytes };
        self.gauges[measure as usize].rate_min.max((copied_bytes / TRAFFIC_PAYBACK_SECONDS_MAX) as i64)
    }

    pub(super) fn is_worth_moving(&self, measure: Measure, partition: usize, to: usize) -> bool {
        let rate_min = self.rate_min(measure, partition, to);
        self.rate(measure, partition) > if self.is_trial { rate_min * 3 / 2 } else { rate_min }
    }

    /// Whether a rule of a lower rank may move this traffic.
    pub(super) fn keeps_traffic(&self, measure: Measure, partition: usize, from: usize, to: usize) -> bool {
        let Gauge { surplus, percent, .. } = &self.gauges[measure as usize];
        let Thresholds { drift, descent, .. } = self.thresholds();
        let rate = self.rate(measure, partition);
        // A trickle of traffic must not keep a trial from seeing other faults.
        let trickle = if self.is_trial { TRAFFIC_BYTES_PER_SECOND_MIN / 25 } else { 0 };
        let reach = |node: usize| drift * percent[node] + trickle;
        rate == 0
            || (if self.is_trial { rate * 3 / 2 } else { rate }) <= self.rate_min(measure, partition, to)
            || (surplus[from] - rate >= -reach(from) && surplus[to] + rate <= reach(to))
            || surplus[to] + rate + descent * percent[from].max(percent[to]) <= surplus[from]
    }

    pub(super) fn shift_traffic(&mut self, measure: Measure, partition: usize, from: usize, to: usize) {
        let rate = self.rate(measure, partition);
        let surplus = &mut self.gauges[measure as usize].surplus;
        surplus[from] -= rate;
        surplus[to] += rate;
    }
}
