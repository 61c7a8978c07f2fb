//! The traffic of each topic in the last seconds, in the whole cluster.

use std::collections::HashMap;

use super::topics::TopicRates;
use super::{History, TopicKey};
use crate::limits::history::RANKING_SPAN;

/// Records in, bytes in and bytes out, each per second. `None` is unknown.
pub(crate) type Rates = [Option<f64>; 3];

pub(crate) struct Ranking {
    topics: HashMap<TopicKey, Rates>,
    /// The rates of the topics that no sample names.
    others: Rates,
}

impl Ranking {
    /// Only Corelane's counters have bytes, and only end offsets cover brokers of any kind.
    pub(crate) fn of(history: &History, keys: impl Iterator<Item = TopicKey>) -> Self {
        let load = history.load();
        let samples = load.samples.recent(RANKING_SPAN).map(|(_, sample)| &sample.traffic);
        if let Some(ranking) = Self::mean(samples).filter(|_| !load.has_unreported) {
            return ranking;
        }
        drop(load);
        let ends = history.ends();
        let mut ranking = Self { topics: HashMap::new(), others: Rates::default() };
        if let Some(mean) = Self::mean(ends.recent(RANKING_SPAN)) {
            ranking.topics.extend(keys.filter(|key| ends.covers(*key)).map(|key| (key, mean.rates(key))));
        }
        ranking
    }

    pub(crate) fn rates(&self, key: TopicKey) -> Rates {
        self.topics.get(&key).copied().unwrap_or(self.others)
    }

    /// Sorts topics by their records, and then by their bytes. It is 0 for idle topics and unknown rates.
    pub(crate) fn order(&self, key: TopicKey) -> [u64; 3] {
        // Numbers that are not negative have the order of their bits.
        self.rates(key).map(|rate| rate.map_or(0, f64::to_bits))
    }

    /// `None` if all samples are gaps.
    fn mean<'a, const N: usize>(samples: impl Iterator<Item = &'a TopicRates<N>>) -> Option<Self> {
        let samples: Vec<_> = samples.filter(|sample| !sample.is_gap()).collect();
        let idle: Rates = std::array::from_fn(|column| (column < N).then_some(0.0));
        let mut topics = HashMap::new();
        for (key, rates) in samples.iter().flat_map(|sample| sample.busiest()) {
            for (mean, rate) in topics.entry(*key).or_insert(idle).iter_mut().zip(rates) {
                *mean = mean.map(|mean| mean + f64::from(*rate) / samples.len() as f64).filter(|it| it.is_finite());
            }
        }
        let others = if samples.iter().all(|sample| sample.is_complete()) { idle } else { Rates::default() };
        (!samples.is_empty()).then_some(Self { topics, others })
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::base::Uuid;

    use super::*;

    #[test]
    fn a_gap_does_not_lower_a_rate_and_an_unknown_rate_is_not_zero() {
        let [busy, leaderless, idle] = [1, 2, 3].map(|id| TopicKey::new(Uuid([id; 16]), ""));
        let samples = [
            TopicRates::new([f32::NAN], vec![(busy, [400.0]), (leaderless, [f32::NAN])]),
            TopicRates::unknown(),
            TopicRates::new([205.0], vec![(busy, [200.0]), (leaderless, [5.0])]),
        ];
        let ranking = Ranking::mean(samples.iter()).unwrap();
        let expected = [[Some(300.0), None, None], [None; 3], [Some(0.0), None, None]];
        assert_eq!([busy, leaderless, idle].map(|key| ranking.rates(key)), expected);
        assert!(Ranking::mean(samples[1..2].iter()).is_none());
    }
}
