//! The rates of all topics in one interval.
//!
//! Each interval keeps its own busiest topics. So no topic holds a place while it is idle, or after it is deleted.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use corelane_core::base::TopicId;

use crate::limits::history::SAMPLE_TOPICS_MAX;

/// A short form of a topic's id. A topic that is created again has a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct TopicKey(u64);

impl TopicKey {
    /// The name counts only for a topic without an id, as before Kafka 2.8.
    pub(crate) fn new(id: TopicId, name: &str) -> Self {
        let name = (id == TopicId::default()).then_some(name);
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one((id, name)))
    }
}

/// The topics that a chart adds up.
pub(crate) enum Selection {
    All,
    Only(BTreeSet<TopicKey>),
}

/// `N` rates for each topic that was not idle. An unknown rate is NaN, which makes each sum with it unknown.
pub(crate) struct TopicRates<const N: usize> {
    total: [f32; N],
    busiest: Box<[(TopicKey, [f32; N])]>,
    /// All other topics were idle.
    is_complete: bool,
}

impl<const N: usize> TopicRates<N> {
    pub(super) fn new(total: [f32; N], mut topics: Vec<(TopicKey, [f32; N])>) -> Self {
        let is_complete = topics.len() <= SAMPLE_TOPICS_MAX;
        if !is_complete {
            // `max` turns NaN into 0, so unknown topics are dropped first.
            let weight = |rates: &[f32; N]| rates.iter().sum::<f32>().max(0.0);
            topics.select_nth_unstable_by(SAMPLE_TOPICS_MAX, |a, b| weight(&b.1).total_cmp(&weight(&a.1)));
            topics.truncate(SAMPLE_TOPICS_MAX);
        }
        // A copy has the exact size. Shrinking in place could keep the large allocation.
        Self { total, busiest: topics.as_slice().into(), is_complete }
    }

    pub(super) fn unknown() -> Self {
        Self::of_total([f32::NAN; N])
    }

    pub(super) fn of_total(total: [f32; N]) -> Self {
        Self { total, busiest: Box::default(), is_complete: false }
    }

    pub(super) fn busiest(&self) -> &[(TopicKey, [f32; N])] {
        &self.busiest
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// It knows the rate of no topic.
    pub(super) fn is_gap(&self) -> bool {
        self.busiest.is_empty() && !self.total.iter().all(|rate| rate.is_finite())
    }

    pub(crate) fn sum(&self, selection: &Selection) -> Option<[f64; N]> {
        let sum = match selection {
            Selection::All => self.total,
            Selection::Only(keys) => {
                let (mut sum, mut found) = ([0.0; N], 0);
                for (_, rates) in self.busiest.iter().filter(|(key, _)| keys.contains(key)) {
                    add(&mut sum, *rates);
                    found += 1;
                }
                (self.is_complete || found == keys.len()).then_some(sum)?
            }
        };
        sum.iter().all(|rate| rate.is_finite()).then(|| sum.map(f64::from))
    }
}

pub(super) fn add<const N: usize>(sum: &mut [f32; N], rates: [f32; N]) {
    sum.iter_mut().zip(rates).for_each(|(sum, rate)| *sum += rate);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_that_does_not_fit_is_unknown_and_an_idle_one_is_zero() {
        let rates = |count: u64| {
            let known = (1..=count).map(|number| (TopicKey(number), [number as f32]));
            TopicRates::new([7.0], known.chain([(TopicKey(0), [f32::NAN])]).collect())
        };
        let only = |numbers: &[u64]| Selection::Only(numbers.iter().copied().map(TopicKey).collect());
        assert_eq!(rates(10).sum(&only(&[2, 3, 11])), Some([5.0]));
        assert_eq!(rates(10).sum(&only(&[0, 2])), None);
        let full = rates(10_000);
        assert_eq!((size_of_val(&*full.busiest), size_of::<(TopicKey, [f32; 3])>()), (500 * 16, 24));
        assert_eq!([9_500, 9_501].map(|number| full.sum(&only(&[number]))), [None, Some([9_501.0])]);
        assert_eq!(full.sum(&Selection::All), Some([7.0]));
    }
}
