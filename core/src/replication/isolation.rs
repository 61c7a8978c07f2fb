//! Finds the partition that breaks the responses of a fetcher, by bisection.
//!
//! A leader sends records straight from their file. If it cannot read them, it has already announced their size, and
//! can only close the connection. No error names the partition, and each later response breaks in the same way.

use std::collections::BTreeSet;

use super::PartitionKey;

/// The reaction to a broken response.
pub(super) enum Verdict {
    /// Leave these out until [`Isolation::passed`] returns them.
    Suspend(Vec<PartitionKey>),
    /// Leave this one out for a while.
    Isolate(PartitionKey),
}

#[derive(Debug, Default)]
pub(super) struct Isolation {
    /// The last response broke off. A single one begins no search, because any lost connection causes that.
    has_broken: bool,
    /// The suspects in the current request.
    tested: Vec<PartitionKey>,
    /// The suspended halves. The last is tested first.
    untested: Vec<Vec<PartitionKey>>,
    /// Partitions that were isolated, and have got no records since.
    isolated: BTreeSet<PartitionKey>,
}

impl Isolation {
    /// The response for the `requested` partitions broke off.
    pub(super) fn broke_off(&mut self, requested: &BTreeSet<PartitionKey>) -> Verdict {
        let is_repeated = std::mem::replace(&mut self.has_broken, true);
        if let Some(known) = self.isolated.iter().find(|key| requested.contains(key)) {
            return Verdict::Isolate(*known);
        }
        self.tested.retain(|key| requested.contains(key));
        if self.tested.is_empty() && is_repeated {
            self.tested.extend(requested);
        }
        match *self.tested.as_slice() {
            [] => Verdict::Suspend(Vec::new()),
            [only] => {
                self.isolated.insert(only);
                Verdict::Isolate(only)
            }
            _ => {
                let half = self.tested.split_off(self.tested.len() / 2);
                self.untested.push(half.clone());
                Verdict::Suspend(half)
            }
        }
    }

    /// The tested partitions broke nothing. Returns those to test next.
    pub(super) fn passed(&mut self) -> Vec<PartitionKey> {
        self.has_broken = false;
        self.tested = self.untested.pop().unwrap_or_default();
        self.tested.clone()
    }

    pub(super) fn has_untested(&self) -> bool {
        !self.untested.is_empty()
    }

    /// A partition has got records, or is not fetched any more.
    pub(super) fn forget(&mut self, partition: PartitionKey) {
        self.isolated.remove(&partition);
    }
}
