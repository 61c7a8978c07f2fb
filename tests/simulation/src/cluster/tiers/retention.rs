//! The offset below which the total retention of a tiered topic may have deleted records.
//!
//! The bound errs upwards. It counts each batch that any replica has had, and each record that is on its way.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::copies::end_of;
use crate::cluster::clients::Clients;
use crate::cluster::logs::{self, ReplicaLog};
use crate::promises::Partition;
use crate::sys::wall_at;

/// Most bytes that a record takes in a segment, beside its value.
const OVERHEAD_BYTES_MAX: usize = 80;

/// The batches that have been uploaded, or removed from a disk, by their offsets and leader epochs.
pub(in crate::cluster) type Departed = BTreeMap<Partition, BTreeMap<(i64, i32), Bytes>>;

impl Clients {
    pub(super) fn topic_setting(&self, topic: &str, name: &str) -> Option<i64> {
        self.controller.image().topic_config(topic)?.get(name)?.parse().ok()
    }

    pub(super) fn is_tiered(&self, topic: &str) -> bool {
        let image = self.controller.image();
        image.topic_config(topic).and_then(|it| it.get("remote.storage.enable")).is_some_and(|it| it == "true")
    }

    pub(super) fn note_departed(&self, partition: Partition, batches: &ReplicaLog) {
        let mut departed = self.departed.borrow_mut();
        for (base, (epoch, batch)) in batches {
            let before = departed.entry(partition).or_default().insert((*base, *epoch), batch.clone());
            assert!(before.is_none_or(|it| it == batch), "{partition:?}: two batches of epoch {epoch} at {base}");
        }
    }

    /// Whether retention or a client may have deleted all records below `offset`.
    pub(in crate::cluster) fn may_start_at(&self, partition: Partition, offset: i64) -> bool {
        let may = || offset <= self.history.borrow().deleted_below(partition);
        if !may() {
            self.allow_retention(partition);
        }
        may()
    }

    /// Tells the history which records of a tiered partition may be gone by now.
    pub(in crate::cluster) fn allow_retention(&self, partition: Partition) {
        let age_max_ms = self.topic_setting(partition.0, "retention.ms");
        let bytes_max = self.topic_setting(partition.0, "retention.bytes").and_then(|it| usize::try_from(it).ok());
        if !self.is_tiered(partition.0) || age_max_ms.is_none() && bytes_max.is_none() {
            return;
        }
        let mut batches = self.departed.borrow().get(&partition).cloned().unwrap_or_default();
        let local = self.brokers.iter().flat_map(|machine| logs::read(machine, partition));
        batches.extend(local.map(|(base, (epoch, batch))| ((base, epoch), batch)));
        let now = wall_at(self.executor().now());
        let by_age = age_max_ms.and_then(|age_max_ms| {
            let is_old = |batch: &&Bytes| now.0 - logs::batch_of(batch).header().max_timestamp().0 >= age_max_ms;
            batches.values().rev().find(is_old).map(end_of)
        });
        let by_size = bytes_max.and_then(|bytes_max| {
            // Replicas roll at offsets of their own, and a leader estimates the size of an overlap.
            let estimated =
                self.topic_setting(partition.0, "internal.segment.bytes").filter(|_| self.brokers.len() > 1);
            let estimated_bytes = usize::try_from(estimated.unwrap_or(0)).expect("is small");
            let mut bytes = estimated_bytes + self.unwritten_bytes(partition, &batches);
            batches.iter().rev().find_map(|((base, _), batch)| {
                bytes += batch.len();
                (bytes >= bytes_max).then_some(*base)
            })
        });
        self.history.borrow_mut().may_delete(partition, by_age.max(by_size).unwrap_or(0));
    }

    /// A leader may have counted these, and lost them since.
    fn unwritten_bytes(&self, partition: Partition, batches: &BTreeMap<(i64, i32), Bytes>) -> usize {
        let written: BTreeSet<Bytes> = batches.values().flat_map(logs::records_of).map(|(_, value)| value).collect();
        let history = self.history.borrow();
        let unwritten = history.sent_to(partition).filter(|value| !written.contains(*value));
        unwritten.map(|value| value.len() + OVERHEAD_BYTES_MAX).sum()
    }
}
