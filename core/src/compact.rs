//! Sorting and collecting that add little machine code.
//!
//! The standard library compiles a sort of about 6 KB for each closure, and for each iterator that is collected into a
//! B-tree. Hundreds of those slow the build down. Use these methods instead, except in code that runs for each batch.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// Stable sorts that all share one sort of indices. They allocate only if the slice is out of order.
pub trait CompactSort<T> {
    /// Like [`slice::sort_by`].
    fn compact_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like [`slice::sort_by_key`].
    fn compact_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.compact_sort_by(|a, b| key(a).cmp(&key(b)));
    }

    /// Like [`slice::sort`].
    fn compact_sort(&mut self)
    where
        T: Ord,
    {
        self.compact_sort_by(T::cmp);
    }
}

impl<T> CompactSort<T> for [T] {
    fn compact_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let sources = sorted_indices(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        permute(sources, &mut |a, b| self.swap(a, b));
    }
}

/// For each place, the index of the element that belongs there. Empty if none has to move.
#[inline(never)]
fn sorted_indices(count: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..count).all(|index| compare(index - 1, index).is_le()) {
        return Vec::new();
    }
    let mut indices = Vec::from_iter(0..count);
    indices.sort_by(|a, b| compare(*a, *b));
    indices
}

/// Walks each cycle of the permutation once. A place that is done becomes its own source.
#[inline(never)]
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut place = start;
        loop {
            let source = std::mem::replace(&mut sources[place], place);
            if source == start {
                break;
            }
            swap(place, source);
            place = source;
        }
    }
}

/// Collects into B-trees by insertion, which needs no sort.
pub trait CompactCollect: IntoIterator + Sized {
    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }

    /// The last value of a key wins.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: IntoIterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }
}

impl<I: IntoIterator> CompactCollect for I {}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every list of up to six keys from four. The second number tells equal keys apart.
    #[test]
    fn the_results_are_those_of_the_standard_library() {
        for length in 0..=6 {
            for digits in 0..1_u32 << (2 * length) {
                let mut pairs = Vec::from_iter((0..length).map(|place| ((digits >> (2 * place)) & 3, place)));
                assert_eq!(pairs.clone().collect_map(), BTreeMap::from_iter(pairs.clone()));
                assert_eq!(pairs.iter().collect_set(), BTreeSet::from_iter(&pairs));
                let mut expected = pairs.clone();
                expected.sort_by_key(|pair| pair.0);
                pairs.compact_sort_by_key(|pair| pair.0);
                assert_eq!(pairs, expected);
            }
        }
    }
}
