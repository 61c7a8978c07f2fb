//! AlterReplicaLogDirs: moves replicas to another data directory. Moves are not implemented, so only a replica's
//! current directory is accepted. The response has no field for a message, so the reason is logged.

use std::path::Path;

use corelane_core::base::PartitionIndex;
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use corelane_core::protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::storage::PartitionKey;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: AlterReplicaLogDirsRequest = request.decode()?;
    let shard = &services.shard;
    let allowed = services.security.access(request).cluster(Operation::ALTER);
    let catalog = shard.catalog();
    let directories = &catalog.start.directories;
    // With one directory every replica is in it.
    let has_choice = allowed.is_ok() && directories.of_partitions().count() > 1;
    let checkpoint_offsets = if has_choice { shard.checkpoint_offsets(shard.all_shards()).await } else { Vec::new() };
    let locations =
        checkpoint_offsets.iter().map(|log| ((log.topic.as_str(), log.index.0), log.directory)).collect_map();
    let outcome = |topic: &str, index: i32, target: usize| match locations.get(&(topic, index)) {
        _ if directories.0[target].is_offline() => ErrorCode::KAFKA_STORAGE_ERROR,
        _ if directories.0[target].is_cordoned() => ErrorCode::INVALID_REPLICA_ASSIGNMENT,
        // As in Kafka. Its tool asks again until a reassignment has brought the replica.
        None if has_choice => ErrorCode::REPLICA_NOT_AVAILABLE,
        Some(present) if *present != target => ErrorCode::INVALID_REQUEST,
        _ => ErrorCode::NONE,
    };
    let mut results = Vec::new();
    for directory in &body.dirs {
        let wanted = Path::new(&*directory.path);
        let target = directories.of_partitions().find(|(_, known)| known.path == wanted).map(|(target, _)| target);
        for topic in &directory.topics {
            let known = catalog.topic_by_name(&topic.name);
            let result = |index: &i32| {
                let key = known.map(|known| PartitionKey { topic: known.image.id, index: PartitionIndex(*index) });
                let error = match (target, key.filter(|key| catalog.has_partition(*key))) {
                    _ if allowed.is_err() => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
                    (None, _) => ErrorCode::LOG_DIR_NOT_FOUND,
                    (Some(_), None) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                    (Some(target), Some(_)) => outcome(&topic.name, *index, target),
                };
                AlterReplicaLogDirPartitionResult { partition_index: *index, error_code: error }
            };
            results.push(AlterReplicaLogDirTopicResult {
                topic_name: topic.name.clone(),
                partitions: topic.partitions.iter().map(result).collect(),
            });
        }
    }
    if results.iter().flat_map(|topic| &topic.partitions).any(|it| it.error_code == ErrorCode::INVALID_REQUEST) {
        tracing::warn!(
            "a move between data directories was refused, because this version has none; cordon the directory \
             (cordoned.log.dirs), and move the replica to another broker and back"
        );
    }
    request.respond(&AlterReplicaLogDirsResponse { results, ..Default::default() })
}
