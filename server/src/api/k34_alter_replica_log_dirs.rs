//! AlterReplicaLogDirs: moves a replica to another data directory, or names the directory of one that is still to come.
//! The current directory cancels a move. The response has no field for a message, so reasons are logged.

use std::path::Path;

use corelane_audit::Entry;
use corelane_core::base::PartitionIndex;
use corelane_core::limits::{PREFERRED_DIRECTORIES_MAX, TOPIC_NAME_BYTES_MAX};
use corelane_core::metadata::quoted;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use corelane_core::protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use corelane_core::security::acl::Operation;

use super::{HandlerResult, audit};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::storage::{DiskId, MoveError, PartitionKey};

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: AlterReplicaLogDirsRequest = request.decode()?;
    let shard = &services.shard;
    let allowed = services.security.access(request).cluster(Operation::ALTER);
    let catalog = shard.catalog();
    let directories = shard.directories();
    let mut refusal = None;
    let actor = audit::actor_of(request);
    let mut outcome = async |topic: &str, index: PartitionIndex, target: DiskId, verb: &mut Option<&'static str>| {
        let name = (topic.to_owned(), index);
        let key = catalog.topic_by_name(topic).map(|known| PartitionKey { topic: known.image.id, index });
        let pending = key.and_then(|key| shard.node().storage.moves.pending(key));
        // The source of a move is often cordoned.
        let cancels = pending.is_some_and(|(_, it)| it.source == target);
        if directories[target].is_broken() && !cancels {
            return ErrorCode::KAFKA_STORAGE_ERROR;
        }
        if directories[target].is_cordoned() && !cancels {
            return ErrorCode::INVALID_REPLICA_ASSIGNMENT;
        }
        if let Some(key) = key.filter(|key| catalog.holds(*key)) {
            let stays = pending.is_none() && shard.node().storage.locations.get(key).directory == Some(target);
            let answer = match shard.move_log(key, target, None).await {
                Ok(()) if stays => Some(ErrorCode::NONE),
                Ok(()) => {
                    *verb = Some(if cancels { "cancelled" } else { "started" });
                    Some(ErrorCode::NONE)
                }
                Err(MoveError::NotHere) => None,
                Err(MoveError::Cordoned) => Some(ErrorCode::INVALID_REPLICA_ASSIGNMENT),
                Err(error @ (MoveError::Offline | MoveError::NoRoom)) => {
                    refusal = Some((format!("{topic}-{index}"), target, error));
                    Some(ErrorCode::KAFKA_STORAGE_ERROR)
                }
            };
            if let Some(code) = answer {
                // An earlier request may have come while the log was being opened.
                shard.node().storage.locations.take_preferred(&name);
                return code;
            }
        }
        if !shard.node().storage.locations.prefer(name, directories[target].id) {
            ErrorCode::POLICY_VIOLATION
        } else if key.is_some_and(|key| catalog.has_partition(key)) {
            // As in Kafka. Its tool asks again until a reassignment has brought the replica.
            ErrorCode::REPLICA_NOT_AVAILABLE
        } else {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        }
    };
    let mut results = Vec::new();
    for directory in &body.dirs {
        let wanted = Path::new(&*directory.path);
        let target = directories.of_partitions().find(|(_, known)| known.path == wanted);
        for topic in &directory.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for index in &topic.partitions {
                shard.sys.pace_small_step().await;
                let key = catalog
                    .image
                    .topic_id(&topic.name)
                    .map(|topic| PartitionKey { topic, index: PartitionIndex(*index) });
                let source = key.and_then(|key| shard.node().storage.locations.get(key).directory);
                let mut verb = None;
                let error = match target {
                    _ if allowed.is_err() => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
                    _ if topic.name.len() > TOPIC_NAME_BYTES_MAX => ErrorCode::INVALID_TOPIC_EXCEPTION,
                    None => ErrorCode::LOG_DIR_NOT_FOUND,
                    Some((target, _)) => outcome(&topic.name, PartitionIndex(*index), target, &mut verb).await,
                };
                let old = source.map(|it| directories[it].path.to_string_lossy());
                let mut entry = Entry::new("move replica", &topic.name).key(&index.to_string()).values(
                    old.as_deref(),
                    Some(if target.is_some() { &directory.path } else { quoted(&directory.path) }),
                );
                if let Some(verb) = verb {
                    entry =
                        entry.summary(&format!("{verb} the move between data directories of {}-{index}", topic.name));
                }
                audit::record(&actor, entry, Some(error));
                partitions.push(AlterReplicaLogDirPartitionResult { partition_index: *index, error_code: error });
            }
            results.push(AlterReplicaLogDirTopicResult { topic_name: topic.name.clone(), partitions });
        }
    }
    let has = |code: ErrorCode| results.iter().flat_map(|topic| &topic.partitions).any(|it| it.error_code == code);
    if has(ErrorCode::POLICY_VIOLATION) {
        tracing::warn!(
            "a directory for a future replica was refused, because {PREFERRED_DIRECTORIES_MAX} others have one; let \
             them arrive, or restart this broker, which forgets them"
        );
    }
    if let Some((partition, target, error)) = refusal {
        let to = directories[target].path.display();
        tracing::warn!(%partition, %to, %error, "a move between data directories was refused");
    }
    request.respond_wide(&services.shard.sys, AlterReplicaLogDirsResponse { results, ..Default::default() }).await
}
