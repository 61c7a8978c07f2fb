//! The rule that evens out traffic. It changes leaders, and copies replicas only where that is not enough.
//!
//! Each step lowers the sum of the squared distances of the nodes from their shares, so no steps form a circle.

use std::cmp::Reverse;

use corelane_core::compact::CompactSort;
use corelane_core::limits::PLAN_PAIRED_PARTITIONS_MAX;

use super::gauge::{Gauge, Measure};
use super::layout::Layout;
use super::{Goal, sweep};

/// A partition with less of a node's traffic needs no other to make way for it.
const COARSE_PERCENT: i64 = 2;

pub(super) fn even(layout: &mut Layout<'_>) {
    Pass { measure: Measure::Led, may_copy: false }.run(layout);
    if layout.goal == Goal::Balance {
        Pass { measure: Measure::Led, may_copy: true }.run(layout);
        Pass { measure: Measure::Written, may_copy: true }.run(layout);
    }
}

#[derive(Clone, Copy)]
struct Pass {
    measure: Measure,
    may_copy: bool,
}

/// Takes the traffic of a partition to another node.
#[derive(Clone, Copy)]
struct Step {
    partition: usize,
    to: usize,
    /// The node that gives its replica up, unless the target has one already.
    replaced: Option<usize>,
}

/// The steps with the fewest copies, and among those with the highest gain.
#[derive(Default)]
struct Best {
    steps: Vec<Step>,
    rank: (Reverse<usize>, i128),
}

impl Best {
    fn offer(&mut self, steps: &[Step], gain: i128) {
        let rank = (Reverse(steps.iter().filter(|step| step.replaced.is_some()).count()), gain);
        if self.steps.is_empty() || rank > self.rank {
            *self = Self { steps: steps.to_vec(), rank };
        }
    }
}

impl Pass {
    fn run(self, layout: &mut Layout<'_>) {
        let mut busiest_first = layout.largest_first.clone();
        busiest_first.retain(|partition| layout.rate(self.measure, *partition) > 0);
        busiest_first.compact_sort_by_key(|partition| Reverse(layout.rate(self.measure, *partition)));
        let percent = layout.gauges[self.measure as usize].percent.iter().copied().max().unwrap_or_default();
        let coarse = busiest_first.partition_point(|it| layout.rate(self.measure, *it) >= COARSE_PERCENT * percent);
        let paired = &busiest_first[..coarse.min(PLAN_PAIRED_PARTITIONS_MAX)];
        let rate_min = paired.last().map_or(0, |partition| layout.rate(self.measure, *partition));
        sweep(&busiest_first, |partition| {
            if !layout.serving().any(|node| self.is_uneven(layout, node)) {
                return false;
            }
            let others = if layout.rate(self.measure, partition) >= rate_min { paired } else { &[] };
            let steps = self.find(layout, partition, others);
            for step in &steps {
                step.replaced.into_iter().for_each(|replaced| layout.shift(step.partition, replaced, step.to));
                if self.measure == Measure::Led {
                    layout.lead(step.partition, step.to);
                }
            }
            !steps.is_empty()
        });
    }

    fn is_uneven(self, layout: &Layout<'_>, node: usize) -> bool {
        let Gauge { surplus, percent, .. } = &layout.gauges[self.measure as usize];
        let tolerance = if self.may_copy { layout.thresholds().copies } else { layout.thresholds().leaders };
        surplus[node].abs() > tolerance * percent[node]
    }

    /// The nodes that can give the partition's traffic away. A leader stays for the sake of the other measure.
    fn sources<'a>(self, layout: &'a Layout<'_>, partition: usize) -> &'a [usize] {
        let (leader, followers) = layout.replicas[partition].split_at_checked(1).unwrap_or_default();
        if self.measure == Measure::Led { leader } else { followers }
    }

    /// If a partition is too busy for its target, that may pass one of `others` on, or give it in exchange.
    fn find(self, layout: &Layout<'_>, partition: usize, others: &[usize]) -> Vec<Step> {
        let rate = layout.rate(self.measure, partition);
        let surplus = &layout.gauges[self.measure as usize].surplus;
        let mut best = Best::default();
        for &from in self.sources(layout, partition).iter().filter(|node| layout.nodes[**node].serves()) {
            for to in layout.serving().filter(|to| surplus[*to] + rate < surplus[from]) {
                if let Some(gain) = self.gain(layout, &[(from, -rate), (to, rate)])
                    && let Some(step) = self.step(layout, partition, from, to)
                {
                    best.offer(&[step], gain);
                }
            }
            if best.steps.is_empty() && rate >= self.margin(layout, from) {
                others.iter().for_each(|other| self.pair(layout, partition, from, *other, &mut best));
            }
        }
        best.steps
    }

    fn pair(self, layout: &Layout<'_>, partition: usize, from: usize, other: usize, best: &mut Best) {
        let rate = layout.rate(self.measure, partition);
        let passed = layout.rate(self.measure, other);
        for &middle in self.sources(layout, other).iter().filter(|node| **node != from && other != partition) {
            for &to in layout.replicas[other].iter().chain([&from]).filter(|node| **node != middle) {
                let gain = if to != from {
                    self.gain(layout, &[(from, -rate), (middle, rate - passed), (to, passed)])
                } else if rate - passed >= self.margin(layout, from) {
                    self.gain(layout, &[(from, passed - rate), (middle, rate - passed)])
                } else {
                    None
                };
                if let Some(gain) = gain
                    && let Some(first) = self.step(layout, partition, from, middle)
                    && let Some(second) = self.step(layout, other, middle, to)
                {
                    best.offer(&[first, second], gain);
                }
            }
        }
    }

    fn margin(self, layout: &Layout<'_>, node: usize) -> i64 {
        layout.thresholds().gain * layout.gauges[self.measure as usize].percent[node]
    }

    /// The fall of the squared distances, if these changes of traffic clearly help an uneven node.
    fn gain(self, layout: &Layout<'_>, changes: &[(usize, i64)]) -> Option<i128> {
        let surplus = &layout.gauges[self.measure as usize].surplus;
        let mut gain = 0;
        let mut needed = 0;
        let mut helps = false;
        for (place, &(node, change)) in changes.iter().enumerate() {
            let fall = -i128::from(change) * i128::from(2 * surplus[node] + change);
            // The node in the middle of a chain hardly changes.
            let is_end = place == 0 || place == changes.len() - 1;
            helps |= is_end && fall > 0 && self.is_uneven(layout, node);
            gain += fall;
            needed = needed.max(2 * i128::from(change.abs()) * i128::from(self.margin(layout, node)));
        }
        (helps && gain >= needed).then_some(gain)
    }

    fn step(self, layout: &Layout<'_>, partition: usize, from: usize, to: usize) -> Option<Step> {
        if !layout.nodes[to].serves() || !layout.is_worth_moving(self.measure, partition, to) {
            return None;
        }
        let is_led = self.measure == Measure::Led;
        if is_led && layout.replicas[partition].contains(&to) {
            return Some(Step { partition, to, replaced: None });
        }
        let may_give =
            |node: &usize| self.may_copy && (is_led || *node == from) && layout.is_safe(partition, *node, to);
        let written = &layout.gauges[Measure::Written as usize].surplus;
        let replaced = layout.sources(partition).filter(may_give).max_by_key(|node| written[*node])?;
        Some(Step { partition, to, replaced: Some(replaced) })
    }
}
