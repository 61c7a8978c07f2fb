//! The recent load of partitions, and the text in which a stop records it.
//!
//! Load is an estimate from bytes and operations, because reading the thread's CPU time takes a system call.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::base::{PartitionIndex, Uuid};
use crate::compact::{CompactCollect, CompactSort};
use crate::limits::{LOAD_OPERATION_BYTES, LOAD_READ_BYTES_DIVISOR, RECORDED_LOAD_BYTES_MIN, RECORDED_LOADS_MAX};
use crate::replication::PartitionKey;

const VERSION: &str = "0";

/// The recent load of one log.
#[derive(Debug, Default)]
pub struct LoadMeter(Cell<u64>);

impl LoadMeter {
    #[inline]
    pub fn add(&self, load: u64) {
        self.0.set(self.0.get().saturating_add(load));
    }

    #[inline]
    pub fn note_write(&self, bytes: u64) {
        self.add(LOAD_OPERATION_BYTES + bytes);
    }

    /// An empty read does not count, so a partition stays idle while readers poll it.
    #[inline]
    pub fn note_read(&self, bytes: u64) {
        if bytes > 0 {
            self.add(LOAD_OPERATION_BYTES + bytes / LOAD_READ_BYTES_DIVISOR);
        }
    }

    pub fn halve(&self) {
        self.0.set(self.0.get() / 2);
    }

    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.get()
    }
}

/// The load of the busiest partitions of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedLoads(BTreeMap<PartitionKey, u64>);

impl RecordedLoads {
    /// Keeps the busiest of these partitions.
    #[must_use]
    pub fn new(mut loads: Vec<(PartitionKey, u64)>) -> Self {
        loads.retain(|(_, load)| *load >= RECORDED_LOAD_BYTES_MIN);
        loads.compact_sort_by_key(|(_, load)| Reverse(*load));
        loads.truncate(RECORDED_LOADS_MAX);
        Self(loads.collect_map())
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The load of a partition; 0 if none is recorded.
    #[must_use]
    pub fn of(&self, key: PartitionKey) -> u64 {
        self.0.get(&key).copied().unwrap_or(0)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (PartitionKey, u64)> {
        self.0.iter().map(|(key, load)| (*key, *load))
    }

    /// A version, a count, and a line for each partition.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut lines = vec![format!("{VERSION}\n{}\n", self.0.len())];
        lines.extend(self.entries().map(|(key, load)| format!("{} {} {load}\n", key.topic, key.index)));
        lines.concat()
    }

    /// `None` if the text is damaged or has another version.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(text).ok().filter(|text| text.ends_with('\n'))?.lines();
        lines.next().filter(|version| *version == VERSION)?;
        let count: usize = lines.next()?.parse().ok()?;
        let mut loads = Vec::new();
        for line in lines {
            let (topic, rest) = line.split_once(' ')?;
            let (index, load) = rest.split_once(' ')?;
            let key = PartitionKey { topic: Uuid::parse(topic)?, index: PartitionIndex(index.parse().ok()?) };
            loads.push((key, load.parse().ok()?));
        }
        (loads.len() == count).then(|| Self::new(loads))
    }
}
