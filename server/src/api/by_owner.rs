//! Groups the partitions of a request by the shard that owns them, and calls each of these shards once.

use std::collections::BTreeMap;
use std::future::Future;

use corelane_core::base::{PartitionIndex, ShardId};
use corelane_core::protocol::{ErrorCode, KafkaString};

use crate::request::Request;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::task_sync::all_of;

/// For each partition of one topic: its index, and the owner's result or the error that prevented the call.
pub(super) type PartitionResults<R> = Vec<(i32, Result<R, ErrorCode>)>;

/// Calls the owners of all partitions that a request names. The results are in request order.
///
/// - `authorize` checks each topic name, before the existence of the topic matters.
/// - `topics` yields each topic name, and the index and request data of each partition.
/// - `to_item` builds the item for the owner. It gets an error as the key of a partition that does not exist.
/// - `call` sends items to one owner, which returns one result for each.
pub(super) async fn for_each_partition<'a, S: ShardSys, P, Q, R, F: Future<Output = Vec<R>>>(
    shard: &Shard<S>,
    request: &Request,
    authorize: impl Fn(&str) -> Result<(), ErrorCode>,
    topics: impl IntoIterator<Item = (&'a KafkaString, impl IntoIterator<Item = (i32, P)>)>,
    to_item: impl Fn(Result<PartitionKey, ErrorCode>, P) -> Result<Q, ErrorCode>,
    call: impl Fn(ShardId, Vec<Q>) -> F,
) -> Vec<(&'a KafkaString, PartitionResults<R>)> {
    let catalog = shard.catalog();
    let view = shard.view(request.origin);
    let mut by_owner = ByOwner::new();
    let mut results: Vec<(&KafkaString, PartitionResults<R>)> = Vec::new();
    for (name, partitions) in topics {
        let authorized = authorize(name);
        let topic = catalog.topic_by_name(name);
        let mut of_topic = Vec::new();
        for (index, partition) in partitions {
            let key = topic
                .map(|topic| PartitionKey { topic: topic.image.id, index: PartitionIndex(index) })
                .filter(|key| catalog.has_partition(*key))
                .ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
            let position = (results.len(), of_topic.len());
            let added = authorized
                .and_then(|()| to_item(key, partition))
                .and_then(|item| by_owner.add(key.and_then(|key| view.route(key)), position, item));
            // The owner's result replaces this error if the item was added.
            of_topic.push((index, Err(added.err().unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR))));
        }
        results.push((name, of_topic));
    }
    for ((topic, partition), result) in by_owner.call_all(call).await {
        if let Some((_, slot)) = results.get_mut(topic).and_then(|(_, partitions)| partitions.get_mut(partition)) {
            *slot = Ok(result);
        }
    }
    results
}

/// Items for the owners of partitions, each with the position of its result in the response.
pub(super) struct ByOwner<P, Q> {
    owners: BTreeMap<ShardId, (Vec<P>, Vec<Q>)>,
}

impl<P, Q> ByOwner<P, Q> {
    pub(super) fn new() -> Self {
        Self { owners: BTreeMap::new() }
    }

    /// Adds an item for the owner that `route` names.
    ///
    /// # Errors
    /// Returns the error of `route`, which sends the client to another broker.
    pub(super) fn add(&mut self, route: Result<ShardId, ErrorCode>, position: P, item: Q) -> Result<(), ErrorCode> {
        let (positions, items) = self.owners.entry(route?).or_default();
        positions.push(position);
        items.push(item);
        Ok(())
    }

    /// The shards that will be called.
    pub(super) fn owners(&self) -> impl Iterator<Item = ShardId> {
        self.owners.keys().copied()
    }

    /// Calls all owners concurrently, each once. `call` returns one result for each item. Every call is polled once, in
    /// shard order, before any is awaited.
    pub(super) async fn call_all<R, F: Future<Output = Vec<R>>>(
        self,
        call: impl Fn(ShardId, Vec<Q>) -> F,
    ) -> Vec<(P, R)> {
        let (mut positions, mut calls) = (Vec::new(), Vec::new());
        for (owner, (of_owner, items)) in self.owners {
            positions.push(of_owner);
            calls.push(call(owner, items));
        }
        let results = all_of(calls).await;
        positions.into_iter().zip(results).flat_map(|(positions, results)| positions.into_iter().zip(results)).collect()
    }
}
