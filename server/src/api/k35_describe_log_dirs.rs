//! DescribeLogDirs: lists the sizes of the logs in each data directory, and the space on its file system.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use corelane_core::compact::{CompactCollect, CompactSort};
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
use crate::storage::files::log_directories::LogDirectory;
use crate::task_sync::all_of;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: DescribeLogDirsRequest = request.decode()?;
    let shard = &services.shard;
    if let Err(error_code) = services.security.access(request).cluster(Operation::DESCRIBE) {
        return request.respond(&DescribeLogDirsResponse { error_code, ..Default::default() });
    }
    let wanted: Option<BTreeSet<(&str, i32)>> = body.topics.as_ref().map(|topics| {
        // No topic has a longer name, and it would be compared once for each partition.
        let topics = topics.iter().filter(|topic| topic.topic.len() <= TOPIC_NAME_BYTES_MAX);
        let named = topics.flat_map(|topic| topic.partitions.iter().map(|index| (&*topic.topic, *index)));
        named.collect_set()
    });
    let start = Arc::clone(&shard.catalog().start);
    let mut topics: Vec<BTreeMap<String, Vec<DescribeLogDirsPartition>>> =
        vec![BTreeMap::new(); start.directories.0.len()];
    for log in shard.checkpoint_offsets(shard.view(request.origin).shards()).await {
        if wanted.as_ref().is_none_or(|wanted| wanted.contains(&(log.topic.as_str(), log.index.0)))
            && let Some(topics) = topics.get_mut(log.directory)
        {
            topics.entry(log.topic).or_default().push(DescribeLogDirsPartition {
                partition_index: log.index,
                partition_size: i64::try_from(log.bytes).unwrap_or(i64::MAX),
                // A leader does not lag behind itself.
                offset_lag: 0,
                is_future_key: false,
            });
        }
    }
    let directories = start.directories.0.iter().zip(topics).filter(|(directory, _)| directory.has_partitions);
    let results = all_of(directories.map(|(directory, topics)| describe(shard, directory, topics)).collect()).await;
    request.respond(&DescribeLogDirsResponse { results: request.collect(results.into_iter()), ..Default::default() })
}

async fn describe<S: ShardSys>(
    shard: &Shard<S>,
    directory: &LogDirectory,
    topics: BTreeMap<String, Vec<DescribeLogDirsPartition>>,
) -> DescribeLogDirsResult {
    let space = directory.space(&shard.sys).await;
    // A full disk is no error: it serves readers, and tools would hide the sizes that show what to delete.
    let works = space.is_some_and(|space| space.usable_bytes < RESUME_FREE_BYTES || !directory.is_failing());
    let known = space.and_then(|space| space.known());
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    DescribeLogDirsResult {
        error_code: if works { ErrorCode::NONE } else { ErrorCode::KAFKA_STORAGE_ERROR },
        log_dir: directory.path.display().to_string().into(),
        topics: topics
            .into_iter()
            .filter(|_| space.is_some())
            .map(|(name, mut partitions)| {
                partitions.compact_sort_by_key(|partition| partition.partition_index);
                DescribeLogDirsTopic { name: name.into(), partitions }
            })
            .collect(),
        total_bytes: known.map_or(-1, |space| bytes(space.total_bytes)),
        usable_bytes: known.map_or(-1, |space| bytes(space.usable_bytes)),
        is_cordoned: directory.is_cordoned(),
    }
}
