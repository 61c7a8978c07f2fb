//! DeleteTopics: deletes topics by name, or by id from version 6 on.

use corelane_core::base::Uuid;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::delete_topics_response::DeletableTopicResult;
use corelane_core::protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::controller::pacing::extract_if;
use crate::quota::changes;
use crate::request::Request;
use crate::security::repeated;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::calls::DeleteTopics;

/// First version that can name a topic by id.
const VERSION_WITH_IDS: i16 = 6;
/// First version whose clients know THROTTLING_QUOTA_EXCEEDED.
const VERSION_WITH_QUOTA: i16 = 5;
/// First version whose clients know TOPIC_DELETION_DISABLED.
const VERSION_WITH_DISABLED: i16 = 3;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let (body, in_order) = request.decode_in_order::<DeleteTopicsRequest>(&services.shard.sys).await?;
    let shard = &services.shard;
    let mut unwanted: Vec<(Option<String>, Uuid)> = if request.version >= VERSION_WITH_IDS {
        body.topics.iter().map(|topic| (topic.name.as_ref().map(ToString::to_string), topic.topic_id)).collect()
    } else {
        body.topic_names.iter().map(|name| (Some(name.to_string()), Uuid::ZERO)).collect()
    };
    let mut rejected = Vec::new();
    if shard.settings.config.delete_topics {
        rejected = take_denied(services, request, &mut unwanted).await;
        drop(in_order);
        rejected.extend(take_throttled(services, request, &mut unwanted).await);
    }
    let failed = |code: ErrorCode, why: &str| {
        let results = unwanted.iter().map(|(name, id)| DeletableTopicResult {
            name: name.clone().map(Into::into),
            topic_id: *id,
            error_code: code,
            error_message: Some(why.to_owned().into()),
        });
        results.collect::<Vec<_>>()
    };
    let mut responses: Vec<DeletableTopicResult> = if !shard.settings.config.delete_topics {
        let disabled = request.version >= VERSION_WITH_DISABLED;
        let code = if disabled { ErrorCode::TOPIC_DELETION_DISABLED } else { ErrorCode::INVALID_REQUEST };
        failed(code, "delete.topic.enable is false on this broker")
    } else {
        match shard
            .call(shard.sys.control(), DeleteTopics(unwanted.clone(), body.timeout_ms, request.witness.clone()))
            .await
        {
            Ok(deletions) => deletions
                .into_iter()
                .map(|deletion| DeletableTopicResult {
                    name: deletion.name.map(Into::into),
                    topic_id: deletion.id,
                    error_code: deletion.outcome.as_ref().err().map_or(ErrorCode::NONE, |error| error.code),
                    error_message: deletion.outcome.err().map(|error| error.message.into()),
                })
                .collect(),
            Err(why) => failed(why.code(), &why.to_string()),
        }
    };
    responses.extend(rejected);
    request.respond_wide(&services.shard.sys, DeleteTopicsResponse { responses, ..Default::default() }).await
}

/// Removes the topics that the client may not delete, and returns their results. A client that may not even describe a
/// topic does not learn the name that belongs to an id.
async fn take_denied<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    unwanted: &mut Vec<(Option<String>, Uuid)>,
) -> Vec<DeletableTopicResult> {
    let access = services.security.access(request);
    if !access.has_authorizer() || access.has_cluster(Operation::DELETE) {
        return Vec::new();
    }
    let catalog = services.shard.catalog();
    // A topic that is named twice, or in two ways, gets its own error.
    let repeated = repeated(&services.shard.sys, unwanted.iter().cloned()).await;
    let denied = extract_if(&services.shard.sys, unwanted, |topic| {
        let by_id = catalog.topic_by_id(topic.1).map(|known| known.image.name.to_string());
        let is_odd = repeated.contains(topic) || topic.0.is_some() == (topic.1 != Uuid::ZERO);
        if is_odd {
            return false;
        }
        // The controller may know an id that this catalog does not have yet, and would delete its topic unchecked.
        let Some(name) = topic.0.clone().or(by_id) else { return true };
        let may_see = access.topic(Operation::DESCRIBE, &name).is_ok();
        let is_denied = !may_see || access.topic(Operation::DELETE, &name).is_err();
        if is_denied && may_see {
            topic.0 = Some(name);
        }
        is_denied
    });
    let refused = denied.await.into_iter().map(|(name, topic_id)| {
        let (error_code, message) = match name {
            None if catalog.topic_by_id(topic_id).is_none() => {
                (ErrorCode::UNKNOWN_TOPIC_ID, "This server does not host this topic ID.")
            }
            _ => (ErrorCode::TOPIC_AUTHORIZATION_FAILED, "Topic authorization failed."),
        };
        DeletableTopicResult { name: name.map(Into::into), topic_id, error_code, error_message: Some(message.into()) }
    });
    refused.collect()
}

/// Removes the topics whose deletion exceeds the client's quota, and returns their results.
async fn take_throttled<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    unwanted: &mut Vec<(Option<String>, Uuid)>,
) -> Vec<DeletableTopicResult> {
    if !changes::are_limited(&services.quotas, request) {
        return Vec::new();
    }
    let catalog = services.shard.catalog();
    let partitions = |(name, id): &(Option<String>, Uuid)| {
        let topic = name.as_ref().map_or_else(|| catalog.topic_by_id(*id), |name| catalog.topic_by_name(name));
        topic.map(|topic| topic.image.partition_count())
    };
    let known = unwanted.iter().filter_map(|topic| Some((topic.clone(), partitions(topic)?)));
    let too_much = changes::refused(&services.quotas, request, VERSION_WITH_QUOTA, known.collect()).await;
    unwanted.retain(|topic| !too_much.contains(topic));
    let error = changes::quota_exceeded();
    let refused = too_much.into_iter().map(|(name, topic_id)| DeletableTopicResult {
        name: name.map(Into::into),
        topic_id,
        error_code: error.code,
        error_message: Some(error.message.clone().into()),
    });
    refused.collect()
}
