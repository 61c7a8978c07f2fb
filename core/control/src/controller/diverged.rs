//! Remembers the partitions that self-healing must leave alone.
//!
//! After an unclean election, an absent replica may have the only copy of acknowledged records. Its broker would delete
//! them if that replica were replaced. So the partition is listed in a setting until all its replicas are in sync. The
//! entry precedes the election in the log, so no controller sees the election without it.
//!
//! The list exists only while self-healing is on and every voter keeps it. Without a list, all partitions count.

use std::collections::BTreeSet;
use std::fmt::Write;

use corelane_core::base::{NodeId, PartitionIndex, TopicId, Uuid};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::CONFIG_TEXT_BYTES_MAX;
use corelane_core::metadata::healing::DIVERGED;
use corelane_core::metadata::operations::{NodeState, record};
use corelane_core::metadata::{MetadataImage, MetadataRecord, Partition};

use super::directories::has_failed;
use super::mover::partitions;
use super::partition_change::is_unclean;

type Key = (TopicId, PartitionIndex);

/// The stored value of a list that is too long for a setting.
const ALL: &str = "all";
/// The stored value of an empty list.
const EMPTY: &str = "none";

pub(super) enum Diverged {
    /// No list is kept, so any partition may have diverged.
    Unknown,
    /// The list is too long or unreadable, so all partitions count.
    All,
    Only(BTreeSet<Key>),
}

impl Diverged {
    pub(super) fn of(image: &MetadataImage) -> Self {
        match image.operations().get(DIVERGED) {
            None => Self::Unknown,
            Some(ALL) => Self::All,
            Some(EMPTY) => Self::Only(BTreeSet::new()),
            Some(list) => parse(list).map_or(Self::All, Self::Only),
        }
    }

    pub(super) fn contains(&self, key: Key) -> bool {
        match self {
            Self::Unknown | Self::All => true,
            Self::Only(keys) => keys.contains(&key),
        }
    }
}

/// Reads topic ids, each with its partitions: `ID:0:3 ID:1`.
fn parse(list: &str) -> Option<BTreeSet<Key>> {
    let mut keys = BTreeSet::new();
    for topic in list.split(' ') {
        let (id, indexes) = topic.split_once(':')?;
        let id = Uuid::parse(id)?;
        for index in indexes.split(':') {
            keys.insert((id, PartitionIndex(index.parse().ok()?)));
        }
    }
    Some(keys)
}

/// The record that stores `keys`, unless they are stored.
fn store(image: &MetadataImage, keys: &BTreeSet<Key>) -> Option<MetadataRecord> {
    let mut text = String::new();
    let mut last = None;
    for (id, index) in keys {
        let _ = if last.replace(id) == Some(id) { write!(text, ":{index}") } else { write!(text, " {id}:{index}") };
    }
    let text = match text.len() {
        0 => EMPTY,
        1..=CONFIG_TEXT_BYTES_MAX => text.trim_start(),
        _ => ALL,
    };
    (image.operations().get(DIVERGED) != Some(text)).then(|| record(DIVERGED, Some(text)))
}

fn partition(image: &MetadataImage, (id, index): Key) -> Option<&Partition> {
    image.topic_by_id(id)?.partition(index)
}

fn is_kept(image: &MetadataImage) -> bool {
    image.operations().healing_after_ms().is_some() && !image.ignores_healing()
}

/// The record that must precede the unclean elections in `records`.
pub(super) fn additions(image: &MetadataImage, records: &[MetadataRecord]) -> Option<MetadataRecord> {
    image.operations().get(DIVERGED)?;
    let elected = records.iter().filter_map(|record| {
        let MetadataRecord::PartitionChange(change) = record else { return None };
        let key = (change.topic_id, change.partition_id);
        partition(image, key).is_some_and(|it| it.replicas.len() > 1 && is_unclean(it, change)).then_some(key)
    });
    let mut elected = elected.peekable();
    elected.peek()?;
    let Diverged::Only(mut keys) = Diverged::of(image) else { return None };
    keys.extend(elected);
    store(image, &keys)
}

/// The record that ends a list which may miss an election.
pub(super) fn expiry(image: &MetadataImage) -> Option<MetadataRecord> {
    (!is_kept(image) && image.operations().get(DIVERGED).is_some()).then(|| record(DIVERGED, None))
}

/// Begins, shortens or ends the list. The brokers in `witnessed` have run since the last unclean election.
pub(super) fn upkeep(image: &MetadataImage, witnessed: &BTreeSet<NodeId>) -> Option<MetadataRecord> {
    if !is_kept(image) {
        return expiry(image);
    }
    let stored = Diverged::of(image);
    let is_new = matches!(stored, Diverged::Unknown);
    let is_in_doubt = |it: &Partition| {
        // A log on a failed disk has not followed that election, although its broker has run.
        let has_followed = |id: &NodeId| is_new && witnessed.contains(id) && !has_failed(image, it, *id);
        let is_known = |id| it.isr.contains(id) || it.adding_replicas.contains(id) || has_followed(id);
        it.replicas.len() > 1 && !it.replicas.iter().all(is_known)
    };
    let keys = match stored {
        Diverged::Only(keys) => {
            keys.into_iter().filter(|key| partition(image, *key).is_some_and(is_in_doubt)).collect_set()
        }
        Diverged::Unknown | Diverged::All => {
            let in_doubt = partitions(image).filter(|(_, _, partition)| is_in_doubt(partition));
            in_doubt.map(|(topic, index, _)| (topic.id, index)).collect_set()
        }
    };
    store(image, &keys)
}

/// Whether a reassignment replaces only the replica on `id`, as those of self-healing do.
pub(super) fn replaces(partition: &Partition, id: NodeId) -> bool {
    partition.removing_replicas == [id] && partition.adding_replicas.len() == 1
}

/// Whether a copy of self-healing must not complete. It may catch up before the next step cancels it.
pub(super) fn holds_back(image: &MetadataImage, key: Key, partition: &Partition) -> bool {
    let [id] = partition.removing_replicas[..] else { return false };
    let operations = image.operations();
    operations.rebuilding() == Some(id)
        && replaces(partition, id)
        && operations.state(id) != NodeState::Leaving
        && (!is_kept(image) || Diverged::of(image).contains(key))
}
