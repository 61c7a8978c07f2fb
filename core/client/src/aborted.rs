//! Filters the batches of aborted transactions out of a fetch response.

use std::collections::BTreeSet;

use corelane_core::base::{Offset, ProducerId};
use corelane_core::compact::CompactSort;
use corelane_core::protocol::messages::fetch_response::PartitionData;
use corelane_core::record::{Batch, ControlType};

/// The aborted transactions in a fetch response (KIP-98). The broker lists the first offset of each, and an abort
/// marker in the log ends it.
#[derive(Debug)]
pub struct Aborted {
    /// Transactions that have not begun yet, in descending order of offset.
    upcoming: Vec<(Offset, ProducerId)>,
    open: BTreeSet<ProducerId>,
}

impl Aborted {
    /// Takes the list from one partition of a fetch response.
    #[must_use]
    pub fn new(part: &PartitionData) -> Self {
        let listed = part.aborted_transactions.as_deref().unwrap_or_default();
        let mut upcoming: Vec<_> = listed.iter().map(|entry| (entry.first_offset, entry.producer_id)).collect();
        upcoming.compact_sort_by(|a, b| b.cmp(a));
        Self { upcoming, open: BTreeSet::new() }
    }

    /// Whether a `read_committed` consumer sees the batch. Call this for each batch, in order.
    pub fn admits(&mut self, batch: &Batch) -> bool {
        let header = batch.header();
        while let Some((_, producer)) = self.upcoming.pop_if(|(first, _)| *first <= header.last_offset()) {
            self.open.insert(producer);
        }
        if header.attributes().is_control() {
            let payload = batch.payload();
            let key = batch.records(&payload).next().and_then(Result::ok).and_then(|record| record.key);
            if key.and_then(ControlType::of_key) == Some(ControlType::Abort) {
                self.open.remove(&header.producer_id());
            }
            return false;
        }
        !(header.attributes().is_transactional() && self.open.contains(&header.producer_id()))
    }
}
