//! DescribeLogDirs: lists the sizes of the logs in each data directory, and the space on its file system.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use corelane_core::limits::TOPIC_NAME_BYTES_MAX;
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
        named.collect()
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
    let mut results = Vec::new();
    for (directory, topics) in start.directories.0.iter().zip(topics).filter(|(directory, _)| directory.has_partitions)
    {
        results.push(describe(shard, &directory.path, topics).await);
    }
    request.respond(&DescribeLogDirsResponse { results, ..Default::default() })
}

async fn describe<S: ShardSys>(
    shard: &Shard<S>,
    directory: &Path,
    topics: BTreeMap<String, Vec<DescribeLogDirsPartition>>,
) -> DescribeLogDirsResult {
    let space = shard.sys.disk_space(directory.to_owned()).await;
    if let Err(error) = &space {
        tracing::warn!(%error, directory = %directory.display(), "the file system does not say what it holds");
    }
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    DescribeLogDirsResult {
        error_code: if space.is_ok() { ErrorCode::NONE } else { ErrorCode::KAFKA_STORAGE_ERROR },
        log_dir: directory.display().to_string().into(),
        topics: topics
            .into_iter()
            .map(|(name, mut partitions)| {
                partitions.sort_by_key(|partition| partition.partition_index);
                DescribeLogDirsTopic { name: name.into(), partitions }
            })
            .collect(),
        total_bytes: space.as_ref().map_or(-1, |space| bytes(space.total_bytes)),
        usable_bytes: space.as_ref().map_or(-1, |space| bytes(space.usable_bytes)),
        ..Default::default()
    }
}
