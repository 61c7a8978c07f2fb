//! The rules that even out the bytes and the number of replicas on the nodes. They keep the spread of each topic.

use std::collections::BTreeSet;

use corelane_core::limits::{BALANCE_TOLERANCE_BYTES_MIN, BALANCE_TOLERANCE_PARTS, PLAN_EXCHANGES_TRIED_MAX};

use super::layout::{Holder, Layout, UNIT, times};
use super::sweep;

/// The mean [level](Holder::level) of the nodes, and the distance from it that a plan aims at.
#[derive(Clone, Copy, Default)]
struct Band {
    mean: u64,
    slack: u64,
    is_trial: bool,
}

impl Band {
    fn of(layout: &Layout<'_>) -> Self {
        let mean = layout.mean(|node| layout.nodes[node].bytes);
        Self {
            mean,
            slack: (mean / BALANCE_TOLERANCE_PARTS).max(BALANCE_TOLERANCE_BYTES_MIN) / 2,
            is_trial: layout.is_trial,
        }
    }

    fn widest_distance(self, layout: &Layout<'_>) -> u64 {
        layout.serving().map(|node| layout.nodes[node].level().abs_diff(self.mean)).max().unwrap_or_default()
    }

    /// The most bytes that can move between these nodes, before one of them passes through the band.
    fn within(self, from: &Holder, to: &Holder) -> u64 {
        let slack = if self.is_trial { self.slack / 4 } else { self.slack };
        let given = from.share((from.level() + slack).saturating_sub(self.mean));
        given.min(to.share((self.mean + slack).saturating_sub(to.level())))
    }

    /// The same, if the move brings a node towards the band.
    fn towards(self, from: &Holder, to: &Holder) -> u64 {
        let is_across = from.level() > self.mean && to.level() < self.mean;
        if is_across && self.excludes(from, to) { self.within(from, to) } else { 0 }
    }

    /// The most bytes whose move brings two nodes closer. Racks or large partitions can put the band out of reach.
    fn closer(self, from: &Holder, to: &Holder) -> u64 {
        let gap = from.level().saturating_sub(to.level());
        if gap <= self.distance_min() || !self.excludes(from, to) {
            return 0;
        }
        times(if self.is_trial { gap / 5 * 3 } else { gap / 4 * 3 }, 2 * UNIT, from.scale + to.scale)
    }

    fn excludes(self, from: &Holder, to: &Holder) -> bool {
        from.level() > self.mean + self.distance_min() || to.level() + self.distance_min() < self.mean
    }

    fn distance_min(self) -> u64 {
        if self.is_trial { 2 * self.slack } else { self.slack }
    }
}

pub(super) fn even_bytes(layout: &mut Layout<'_>) {
    let band = Band::of(layout);
    let mut partitions = layout.largest_first.clone();
    partitions.retain(|partition| layout.given[*partition].bytes > 0);
    let mut pass = Pass { band, ..Pass::default() };
    layout.serving().for_each(|node| pass.insert(layout, node));
    let widest = if layout.follows_trial { band.slack * 3 / 2 } else { 2 * band.slack };
    for may_pass_band in [false, true] {
        // The first passes change only what moves anyway, and so add no copy.
        for (may_copy, may_exchange) in [(false, true), (true, false), (true, true)] {
            let tolerance = if layout.has_moved && !may_pass_band { band.slack } else { widest };
            if band.widest_distance(layout) <= tolerance {
                return;
            }
            if !may_copy && !layout.has_moved {
                continue;
            }
            pass = Pass { may_pass_band, may_copy, may_exchange, ..pass };
            if may_exchange && pass.held.is_empty() {
                pass.list_replicas(layout);
            }
            sweep(&partitions, |partition| pass.step(layout, partition));
        }
    }
}

#[derive(Default)]
struct Pass {
    band: Band,
    may_pass_band: bool,
    may_copy: bool,
    may_exchange: bool,
    emptiest_first: Vec<usize>,
    /// The replicas that could be exchanged, by [`key`].
    held: BTreeSet<Key>,
}

type Key = (usize, usize, u64, usize);

fn key(layout: &Layout<'_>, partition: usize, node: usize) -> Key {
    (layout.topic_of[partition], node, layout.given[partition].bytes, partition)
}

struct Step {
    from: usize,
    to: usize,
    /// A smaller partition of the same topic, which goes the other way.
    exchanged: Option<usize>,
}

impl Pass {
    fn insert(&mut self, layout: &Layout<'_>, node: usize) {
        let at =
            self.emptiest_first.partition_point(|other| layout.nodes[*other].level() <= layout.nodes[node].level());
        self.emptiest_first.insert(at, node);
    }

    fn list_replicas(&mut self, layout: &Layout<'_>) {
        for &partition in layout.topics.iter().map(|topic| &topic.largest_first).filter(|all| all.len() > 1).flatten() {
            self.held.extend(layout.sources(partition).map(|node| key(layout, partition, node)));
        }
    }

    fn shift(&mut self, layout: &mut Layout<'_>, partition: usize, from: usize, to: usize) {
        layout.shift(partition, from, to);
        if self.held.remove(&key(layout, partition, from)) {
            self.held.insert(key(layout, partition, to));
        }
    }

    fn step(&mut self, layout: &mut Layout<'_>, partition: usize) -> bool {
        let steps = layout.sources(partition).filter_map(|from| self.find(layout, partition, from));
        let Some(step) = steps.max_by_key(|step| layout.nodes[step.from].level()) else { return false };
        self.shift(layout, partition, step.from, step.to);
        step.exchanged.into_iter().for_each(|other| self.shift(layout, other, step.to, step.from));
        self.emptiest_first.retain(|node| *node != step.from && *node != step.to);
        [step.from, step.to].into_iter().for_each(|node| self.insert(layout, node));
        true
    }

    fn bytes_max(&self, layout: &Layout<'_>, from: usize, to: usize) -> u64 {
        let from = &layout.nodes[from];
        let to = &layout.nodes[to];
        if self.may_pass_band { self.band.closer(from, to) } else { self.band.towards(from, to) }
    }

    fn allows(&self, layout: &Layout<'_>, partition: usize, from: usize, to: usize) -> bool {
        layout.allows(partition, from, to) && (self.may_copy || layout.is_free(partition, from, to))
    }

    fn find(&self, layout: &Layout<'_>, partition: usize, from: usize) -> Option<Step> {
        let emptier = self.emptiest_first.iter().copied().take_while(|to| self.bytes_max(layout, from, *to) > 0);
        let mut targets = emptier.filter(|to| self.allows(layout, partition, from, *to)).peekable();
        let emptiest = *targets.peek()?;
        let siblings = layout.siblings(partition, from);
        let fits = |to: &usize| layout.given[partition].bytes <= self.bytes_max(layout, from, *to);
        // If it does not fit on the largest disks, it fits on no fuller ones.
        let mut fitting = targets.take_while(|to| layout.nodes[*to].scale != UNIT || fits(to)).filter(fits);
        if let Some(to) = fitting.find(|to| layout.siblings(partition, *to) < siblings) {
            return Some(Step { from, to, exchanged: None });
        }
        let other = self.may_exchange.then(|| self.exchange(layout, partition, from, emptiest))??;
        Some(Step { from, to: emptiest, exchanged: Some(other) })
    }

    fn exchange(&self, layout: &Layout<'_>, partition: usize, from: usize, to: usize) -> Option<usize> {
        let (topic, bytes) = (layout.topic_of[partition], layout.given[partition].bytes);
        let bytes_min = bytes.saturating_sub(self.bytes_max(layout, from, to));
        // Two copies of nearly the same size would cost much, and change little.
        let end = (topic, to, bytes - bytes / 4, 0);
        let smaller = self.held.range((topic, to, bytes_min, 0)..).take_while(|key| **key < end).map(|key| key.3);
        smaller.take(PLAN_EXCHANGES_TRIED_MAX).find(|other| self.allows(layout, *other, to, from))
    }
}

/// Moves the smallest replicas, as long as the bytes stay even. A node needs them to lead its share of partitions.
pub(super) fn even_counts(layout: &mut Layout<'_>) {
    let band = Band::of(layout);
    let mean = layout.mean(|node| layout.nodes[node].replicas);
    let shares = Vec::from_iter(layout.nodes.iter().map(|node| node.share(mean)));
    let is_short = |&node: &usize| layout.nodes[node].replicas + shares[node] / BALANCE_TOLERANCE_PARTS < shares[node];
    let smallest_first = Vec::from_iter(layout.largest_first.iter().rev().copied());
    let mut targets = Vec::from_iter(layout.serving().filter(is_short));
    sweep(&smallest_first, |partition| {
        let count = |node: usize| layout.nodes[node].replicas * layout.nodes[node].scale;
        targets.retain(|node| layout.nodes[*node].replicas < shares[*node]);
        let step = |from: usize| {
            let fits = |to: &usize| {
                layout.given[partition].bytes <= band.within(&layout.nodes[from], &layout.nodes[*to])
                    && layout.siblings(partition, *to) < layout.siblings(partition, from)
            };
            Some((from, layout.lowest(partition, from, targets.iter().copied().filter(fits), count)?))
        };
        let steps =
            layout.sources(partition).filter(|from| layout.nodes[*from].replicas > shares[*from]).filter_map(step);
        let best = steps.max_by_key(|(from, _)| count(*from));
        best.inspect(|(from, to)| layout.shift(partition, *from, *to)).is_some()
    });
}
