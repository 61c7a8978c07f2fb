//! Records per second in the whole cluster, from the growth of the topics' end offsets.

use std::time::Duration;

use corelane_core::compact::CompactSort;

use super::topics::TopicRates;
use super::{Chart, Moment, Ring, Selection, TopicKey, Unit};
use crate::limits::history::{ENDS_MAX, INTERVAL};

/// Offsets are sampled less often in a large cluster. No line joins samples that are further apart than this.
const GAP: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(crate) struct Ends {
    /// The topics of the last sample, sorted by key.
    topics: Box<[End]>,
    samples: Ring<TopicRates<1>>,
    /// The time between the last two samples.
    interval: Option<Duration>,
    keeps_only_total: bool,
}

struct End {
    key: TopicKey,
    first_seen: Moment,
    offset: Option<i64>,
}

impl Ends {
    pub(super) fn of_total() -> Self {
        Self { keeps_only_total: true, ..Self::default() }
    }

    pub(crate) fn is_older_than(&self, age: Duration) -> bool {
        self.samples.last().is_none_or(|(at, _)| Moment::now().since(*at) > age)
    }

    /// How many of these topics are being sampled.
    pub(crate) fn covered(&self, keys: impl Iterator<Item = TopicKey>) -> usize {
        if self.is_older_than(GAP) { 0 } else { keys.filter_map(|key| self.find(key)).count() }
    }

    pub(super) fn covers(&self, key: TopicKey) -> bool {
        self.covered([key].into_iter()) > 0
    }

    pub(super) fn recent(&self, span: Duration) -> impl Iterator<Item = &TopicRates<1>> {
        self.samples.recent(span).map(|(_, rates)| rates)
    }

    pub(crate) fn record(&mut self, at: Moment, mut ends: impl Iterator<Item = (TopicKey, Option<i64>)>) {
        let interval = self.samples.last().map(|(last, _)| at.since(*last));
        // Two tabs may sample at once.
        if interval.is_some_and(|interval| interval < Duration::from_secs(1)) {
            return;
        }
        let was_interrupted = interval.zip(self.interval).is_some_and(|(now, usual)| now > usual.max(INTERVAL) * 4);
        self.interval = interval;
        let (mut topics, mut rates) = (Vec::new(), Vec::new());
        for (key, offset) in ends.by_ref().take(ENDS_MAX) {
            let before = self.find(key);
            topics.push(End { key, first_seen: before.map_or(at, |end| end.first_seen), offset });
            // A topic counts from its first sample on: it may be old, and only have become visible.
            let Some((before, interval)) = before.zip(interval) else { continue };
            match offset.zip(before.offset).and_then(|(now, before)| now.checked_sub(before)) {
                Some(0) => {}
                Some(records @ 1..) => rates.push((key, [records as f32 / interval.as_secs_f32()])),
                // A leader is missing, or an unclean election has cut a log.
                _ => rates.push((key, [f32::NAN])),
            }
        }
        let has_total = (topics.is_empty() || !self.topics.is_empty()) && ends.next().is_none();
        // `sum` of no floats is -0, and a browser shows that sign.
        let total = if has_total { rates.iter().fold(0.0, |sum, (_, [rate])| sum + rate) } else { f32::NAN };
        let sample =
            if self.keeps_only_total { TopicRates::of_total([total]) } else { TopicRates::new([total], rates) };
        self.samples.push(at, if was_interrupted { TopicRates::unknown() } else { sample });
        topics.compact_sort_by_key(|end| end.key);
        self.topics = topics.into();
    }

    fn find(&self, key: TopicKey) -> Option<&End> {
        self.topics.get(self.topics.binary_search_by_key(&key, |end| end.key).ok()?)
    }

    pub(crate) fn chart(&self, selection: &Selection, span: Duration) -> Chart {
        let (moments, rates): (Vec<_>, Vec<_>) = self.rates(selection, span).unzip();
        Chart::new(Unit::RecordsPerSecond, moments, GAP).line("In", rates)
    }

    fn rates(&self, selection: &Selection, span: Duration) -> impl Iterator<Item = (Moment, Option<f64>)> {
        let first_seen = match selection {
            Selection::All => self.samples.iter().next().map(|(at, _)| *at),
            Selection::Only(keys) => keys.iter().filter_map(|key| Some(self.find(*key)?.first_seen)).min(),
        };
        let samples = self.samples.recent(span).filter(move |(at, _)| first_seen.is_some_and(|first| *at > first));
        samples.map(|(at, rates)| (*at, rates.sum(selection).map(|[rate]| rate)))
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::base::Uuid;

    use super::*;

    #[test]
    fn only_growth_between_two_known_ends_of_the_same_topic_is_a_rate() {
        let [old, new] = [1, 2].map(|id| TopicKey::new(Uuid([id; 16]), "orders"));
        let of_old = [Some(900), Some(950), Some(950), None, Some(990), Some(980)].map(|end| (old, end));
        let mut ends = Ends::default();
        for (round, end) in (0..).zip(of_old.into_iter().chain([(new, Some(5_000)), (new, Some(5_020))])) {
            ends.record(Moment::at_second(round * 10), [end].into_iter());
        }
        let rates = |selection| ends.rates(&selection, Duration::MAX).map(|it| it.1).collect::<Vec<_>>();
        assert_eq!(rates(Selection::All), [Some(5.0), Some(0.0), None, None, None, Some(0.0), Some(2.0)]);
        assert_eq!(rates(Selection::Only([new].into())), [Some(2.0)]);
    }
}
