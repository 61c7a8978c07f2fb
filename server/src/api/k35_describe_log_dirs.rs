//! DescribeLogDirs: lists the sizes of the logs in each data directory, and the space on its file system.
//!
//! The target of a move lists its copy as a future replica, also while the move waits for its turn.

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::base::PartitionIndex;
use corelane_core::limits::{RESUME_FREE_BYTES, TOPIC_NAME_BYTES_MAX};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use corelane_core::protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::services::Services;
use crate::shard::{Shard, ShardSys};
use crate::storage::{LogDirectory, PartitionKey};
use crate::task_sync::{all_of, collect_paced};

/// The bytes of each log, by its topic. A copy also has its lag.
type Sizes = BTreeMap<String, BTreeMap<PartitionIndex, (u64, Option<i64>)>>;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: DescribeLogDirsRequest = request.decode_wide(&services.shard.sys).await?;
    let shard = &services.shard;
    if let Err(error_code) = services.security.access(request).cluster(Operation::DESCRIBE) {
        return request.respond(&DescribeLogDirsResponse { error_code, ..Default::default() });
    }
    let mut wanted = BTreeSet::new();
    // No topic has a longer name, and it would be compared once for each partition.
    for topic in body.topics.iter().flatten().filter(|topic| topic.topic.len() <= TOPIC_NAME_BYTES_MAX) {
        for index in &topic.partitions {
            shard.sys.pace_small_step().await;
            wanted.insert((&*topic.topic, *index));
        }
    }
    let catalog = shard.catalog();
    // Order: a move that ends meanwhile must not look like one that was given up.
    let moves = shard.node().storage.moves.list();
    let mut topics = vec![Sizes::new(); shard.directories().all().len()];
    for log in shard.checkpoint_offsets(shard.view(request.origin).shards()).await {
        shard.sys.pace_small_step().await;
        if body.topics.is_some() && !wanted.contains(&(log.topic.as_str(), log.index.0)) {
            continue;
        }
        if !moves.is_empty()
            && let Some(topic) = catalog.image.topic_id(&log.topic)
            && let Ok(at) = moves.binary_search_by_key(&PartitionKey { topic, index: log.index }, |(key, _)| *key)
            && let (_, moving) = moves[at]
            && moving.source == log.directory
        {
            let copy = (moving.copied_bytes, Some(moving.offset_lag()));
            topics[moving.target.index()].entry(log.topic.clone()).or_default().insert(log.index, copy);
        }
        if let Some(topics) = topics.get_mut(log.directory.index()) {
            topics.entry(log.topic).or_default().insert(log.index, (log.bytes, None));
        }
    }
    let directories = shard.directories().all().iter().zip(topics).filter(|(directory, _)| directory.has_partitions);
    let results = all_of(directories.map(|(directory, topics)| describe(shard, directory, topics)).collect()).await;
    let results = request.collect(results.into_iter());
    request.respond_wide(&services.shard.sys, DescribeLogDirsResponse { results, ..Default::default() }).await
}

async fn describe<S: ShardSys>(shard: &Shard<S>, directory: &LogDirectory, sizes: Sizes) -> DescribeLogDirsResult {
    let space = directory.space(&shard.sys).await;
    // A full disk is no error: it serves readers, and tools would hide the sizes that show what to delete.
    let works = space.is_some_and(|space| space.usable_bytes < RESUME_FREE_BYTES || !directory.is_failing());
    let known = space.and_then(|space| space.known());
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let mut topics = Vec::new();
    for (name, logs) in sizes.into_iter().filter(|_| space.is_some()) {
        let partitions = logs.into_iter().map(|(partition_index, (size, lag))| DescribeLogDirsPartition {
            partition_index,
            partition_size: bytes(size),
            // A leader does not lag behind itself.
            offset_lag: lag.unwrap_or(0),
            is_future_key: lag.is_some(),
        });
        let partitions = collect_paced(&shard.sys, partitions).await;
        topics.push(DescribeLogDirsTopic { name: name.into(), partitions });
    }
    DescribeLogDirsResult {
        error_code: if works { ErrorCode::NONE } else { ErrorCode::KAFKA_STORAGE_ERROR },
        log_dir: directory.path.display().to_string().into(),
        topics,
        total_bytes: known.map_or(-1, |space| bytes(space.total_bytes)),
        usable_bytes: known.map_or(-1, |space| bytes(space.usable_bytes)),
        is_cordoned: directory.is_cordoned(),
    }
}
