//! The topics of OffsetCommit, TxnOffsetCommit and OffsetDelete. Partitions that do not exist or are forbidden get
//! their error here, and the coordinator gets the others. A large request takes turns.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use corelane_core::base::TopicId;
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;

use super::coordinator::{has_partition, pace};
use crate::catalog::Catalog;
use crate::request::Request;
use crate::security::Access;
use crate::shard::{Shard, ShardSys};

/// A topic of one of these requests.
pub(super) trait OffsetTopic {
    type Partition;
    /// A topic of the response.
    type Answer;

    fn name(&self) -> &KafkaString;

    /// Its id, if this version names topics by id.
    fn id(&self, _version: i16) -> Option<TopicId> {
        None
    }

    /// Takes the name and the id from the catalog, if the coordinator needs both.
    fn identify(&mut self, _name: &str, _id: TopicId) {}

    fn partitions(&mut self) -> &mut Vec<Self::Partition>;

    fn index(partition: &Self::Partition) -> i32;

    fn refuse(&self, indexes: Vec<i32>, error_code: ErrorCode) -> Self::Answer;
}

/// Takes the unknown and forbidden partitions out of `topics`, and returns their part of the response. The coordinator
/// refuses a topic that is deleted after this check.
pub(super) async fn take_refused<S: ShardSys, T: OffsetTopic>(
    shard: &Shard<S>,
    request: &Request,
    access: &Access<'_>,
    topics: &mut Vec<T>,
) -> Vec<T::Answer> {
    // Another shard may serve a new partition while this one still opens logs. A wait for this shard's catalog would
    // let a later commit overtake.
    let catalog = shard.newest_catalog();
    let mut refused = Vec::new();
    for topic in topics.iter_mut() {
        pace(&shard.sys, request).await;
        refused.extend(check(&shard.sys, request, access, &catalog, topic).await);
    }
    topics.retain_mut(|topic| !topic.partitions().is_empty());
    refused
}

async fn check<T: OffsetTopic>(
    sys: &impl ShardSys,
    request: &Request,
    access: &Access<'_>,
    catalog: &Catalog,
    topic: &mut T,
) -> Option<T::Answer> {
    let id = topic.id(request.version).or_else(|| catalog.image.topic_id(topic.name()));
    let known = id.and_then(|id| catalog.topic_by_id(id));
    if let Some(known) = known {
        topic.identify(&known.image.name, known.image.id);
    }
    let allowed = match known {
        None if topic.id(request.version).is_some() => Err(ErrorCode::UNKNOWN_TOPIC_ID),
        _ => access.topic(Operation::READ, topic.name()),
    };
    let partitions = topic.partitions();
    let mut missing = Vec::new();
    for position in 0..partitions.len() {
        pace(sys, request).await;
        let index = T::index(&partitions[position]);
        if allowed.is_ok() && has_partition(catalog, id, index) {
            partitions.swap(position - missing.len(), position);
        } else {
            missing.push(index);
        }
    }
    if missing.is_empty() {
        return None;
    }
    partitions.truncate(partitions.len() - missing.len());
    partitions.shrink_to_fit();
    Some(topic.refuse(missing, allowed.err().unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)))
}

/// Adds the refused topics to the coordinator's response. If a topic with the same `key` is there already, `join`
/// merges their partitions.
pub(super) async fn add_refused<T, K: Ord>(
    sys: &impl ShardSys,
    topics: &mut Vec<T>,
    refused: Vec<T>,
    key: impl Fn(&T) -> K,
    join: impl Fn(&mut T, T),
) {
    if refused.is_empty() {
        return;
    }
    let mut indexes = BTreeMap::new();
    for (index, topic) in topics.iter().enumerate() {
        sys.pace_small_step().await;
        indexes.entry(key(topic)).or_insert(index);
    }
    for topic in refused {
        sys.pace_small_step().await;
        match indexes.entry(key(&topic)) {
            Entry::Occupied(entry) => join(&mut topics[*entry.get()], topic),
            Entry::Vacant(entry) => {
                entry.insert(topics.len());
                topics.push(topic);
            }
        }
    }
}
