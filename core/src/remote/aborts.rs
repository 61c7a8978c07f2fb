//! The aborted transactions that a reader of remote records needs.
//!
//! A transaction is listed in the segment of its marker, which can be any later one. So the indexes are read ahead of
//! the records, until an entry shows that no transaction among those was still open.

use std::collections::VecDeque;

use super::manifest::InvalidObject;
use crate::base::Offset;
use crate::log::aborted::{ABORTED_BYTES, AbortedTransaction, parse};

/// The transactions whose abort markers lie in a range of offsets.
#[derive(Debug)]
pub struct AbortList {
    /// By their markers.
    entries: VecDeque<AbortedTransaction>,
    scanned_to: Offset,
    stable_to: Offset,
}

impl AbortList {
    #[must_use]
    pub fn new(from: Offset) -> Self {
        Self { entries: VecDeque::new(), scanned_to: from, stable_to: from }
    }

    /// Markers from here on are not listed yet.
    #[must_use]
    pub fn scanned_to(&self) -> Offset {
        self.scanned_to
    }

    /// Whether no later marker can abort a record below `end`.
    #[must_use]
    pub fn is_complete_to(&self, end: Offset) -> bool {
        self.stable_to >= end
    }

    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        (self.entries.capacity() * size_of::<AbortedTransaction>()) as u64
    }

    /// Adds the next entries of an index. Those from `end` on belong to another history.
    ///
    /// # Errors
    /// An entry is malformed.
    pub fn add(&mut self, window: &[u8], end: Offset) -> Result<(), InvalidObject> {
        if parse(window).count() < window.len() / ABORTED_BYTES {
            return Err(InvalidObject("its transaction index has a malformed entry".to_owned()));
        }
        self.entries.reserve(window.len() / ABORTED_BYTES);
        for entry in parse(window).take_while(|entry| entry.last_offset < end) {
            if entry.last_offset >= self.scanned_to {
                self.scanned_to = entry.last_offset.plus(1);
                self.stable_to = self.stable_to.max(entry.last_stable_offset.min(self.scanned_to));
                self.entries.push_back(entry);
            }
        }
        Ok(())
    }

    /// There is no further marker below `end`.
    pub fn skip_to(&mut self, end: Offset) {
        self.scanned_to = self.scanned_to.max(end);
    }

    /// No reader comes for the records below `offset`.
    pub fn forget_before(&mut self, offset: Offset) {
        self.entries.drain(..self.entries.partition_point(|entry| entry.last_offset < offset));
        if self.entries.len() < self.entries.capacity() / 4 {
            self.entries.shrink_to_fit();
        }
        self.skip_to(offset);
    }

    /// The listed transactions that have records from `from` to before `end`.
    #[must_use]
    pub fn within(&self, from: Offset, end: Offset) -> Vec<AbortedTransaction> {
        let mut found = Vec::new();
        for entry in self.entries.range(self.entries.partition_point(|entry| entry.last_offset < from)..) {
            found.extend(entry.concerns(from, end).then_some(*entry));
            if entry.last_stable_offset >= end {
                break;
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ProducerId;
    use crate::log::aborted::to_bytes;

    fn aborted(first: i64, last: i64, stable: i64) -> AbortedTransaction {
        AbortedTransaction {
            producer: ProducerId(first),
            first_offset: Offset(first),
            last_offset: Offset(last),
            last_stable_offset: Offset(stable),
        }
    }

    #[test]
    fn a_list_is_complete_only_behind_the_oldest_open_transaction() {
        let mut list = AbortList::new(Offset(10));
        list.add(&to_bytes(&[aborted(1, 5, 6), aborted(14, 20, 12)]), Offset(100)).unwrap();
        list.skip_to(Offset(100));
        assert!(list.is_complete_to(Offset(12)) && !list.is_complete_to(Offset(13)));
        list.add(&to_bytes(&[aborted(12, 150, 151)]), Offset(200)).unwrap();
        assert!(list.is_complete_to(Offset(151)));
        assert_eq!(list.within(Offset(10), Offset(30)), [aborted(14, 20, 12), aborted(12, 150, 151)]);
        assert_eq!(list.within(Offset(21), Offset(30)), [aborted(12, 150, 151)]);
    }

    #[test]
    fn markers_of_another_history_are_ignored() {
        let mut list = AbortList::new(Offset(0));
        list.add(&to_bytes(&[aborted(3, 50, 51)]), Offset(50)).unwrap();
        assert!(list.within(Offset(0), Offset(50)).is_empty() && !list.is_complete_to(Offset(4)));
    }

    #[test]
    fn a_malformed_entry_is_not_taken_for_the_end() {
        let index = to_bytes(&[aborted(3, 50, 51), aborted(4, 20, 51)]);
        assert!(AbortList::new(Offset(0)).add(&index, Offset(100)).is_err());
    }
}
