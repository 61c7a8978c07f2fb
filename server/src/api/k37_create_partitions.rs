//! CreatePartitions: adds partitions to topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::create_partitions_request::CreatePartitionsTopic;
use corelane_core::protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use corelane_core::protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::controller::pacing::extract_if;
use crate::quota::changes;
use crate::request::Request;
use crate::security::{Access, repeated};
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::calls::CreatePartitions;
use crate::task_sync::collect_paced;

/// First version whose clients know THROTTLING_QUOTA_EXCEEDED.
const VERSION_WITH_QUOTA: i16 = 3;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let (mut body, in_order) = request.decode_in_order::<CreatePartitionsRequest>(&services.shard.sys).await?;
    let sys = &services.shard.sys;
    let view = services.shard.view(request.origin);
    for assignment in body.topics.iter_mut().filter_map(|topic| topic.assignments.as_mut()).flatten() {
        assignment.broker_ids.iter_mut().for_each(|id| *id = view.node(*id));
        sys.pace_small_step().await;
    }
    let denied = take_denied(&services.shard.sys, &services.security.access(request), &mut body).await;
    drop(in_order);
    let too_much = take_throttled(services, request, &mut body).await;
    let body = Arc::new(body);
    let mut results =
        match services.shard.call(sys.control(), CreatePartitions(Arc::clone(&body), request.witness.clone())).await {
            Ok(answers) => {
                let results = answers.into_iter().map(|(name, outcome)| CreatePartitionsTopicResult {
                    name: name.into(),
                    error_code: outcome.as_ref().err().map_or(ErrorCode::NONE, |error| error.code),
                    // Kafka gives no message for an unknown topic. Clients replace null by their own.
                    error_message: outcome
                        .err()
                        .filter(|error| error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
                        .map(|error| error.message.into()),
                });
                collect_paced(sys, results).await
            }
            Err(why) => {
                let failed = body.topics.iter().map(|topic| CreatePartitionsTopicResult {
                    name: topic.name.clone(),
                    error_code: why.code(),
                    error_message: Some(why.to_string().into()),
                });
                collect_paced(sys, failed).await
            }
        };
    results.extend(denied.iter().map(|topic| CreatePartitionsTopicResult {
        name: topic.name.clone(),
        error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        error_message: None,
    }));
    request.drop_wide(sys, (body, denied));
    results.extend(too_much);
    request.respond_wide(&services.shard.sys, CreatePartitionsResponse { results, ..Default::default() }).await
}

/// Removes the topics that the client may not change.
async fn take_denied(
    sys: &impl ShardSys,
    access: &Access<'_>,
    body: &mut CreatePartitionsRequest,
) -> Vec<CreatePartitionsTopic> {
    if !access.has_authorizer() {
        return Vec::new();
    }
    // A topic that is named twice gets its own error.
    let repeated = repeated(sys, body.topics.iter().map(|topic| topic.name.clone())).await;
    let is_denied = |topic: &mut CreatePartitionsTopic| {
        !repeated.contains(&topic.name) && access.topic(Operation::ALTER, &topic.name).is_err()
    };
    extract_if(sys, &mut body.topics, is_denied).await
}

/// Removes the topics whose new partitions exceed the client's quota, and returns their results. Topics that fail
/// validation do not count.
async fn take_throttled<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    body: &mut CreatePartitionsRequest,
) -> Vec<CreatePartitionsTopicResult> {
    if !changes::are_limited(&services.quotas, request) {
        return Vec::new();
    }
    let topics = collect_paced(&services.shard.sys, body.topics.iter().cloned()).await;
    let tried = CreatePartitionsRequest { topics, validate_only: true, ..*body };
    let shard = &services.shard;
    let Ok(answers) = shard.call(shard.sys.control(), CreatePartitions(Arc::new(tried), Default::default())).await
    else {
        return Vec::new();
    };
    let catalog = shard.catalog();
    let mut counts = BTreeMap::new();
    for topic in &body.topics {
        counts.insert(&*topic.name, topic.count);
        shard.sys.pace_small_step().await;
    }
    let possible = answers.into_iter().filter(|(_, outcome)| outcome.is_ok()).filter_map(|(name, _)| {
        let wanted = *counts.get(&*name)?;
        let before = catalog.topic_by_name(&name)?.image.partition_count();
        Some((name, usize::try_from(wanted).ok()?.saturating_sub(before)))
    });
    let possible = collect_paced(&shard.sys, possible).await;
    let too_much = changes::refused(&services.quotas, request, VERSION_WITH_QUOTA, possible).await;
    let throttled = extract_if(&shard.sys, &mut body.topics, |topic| too_much.contains(&*topic.name)).await;
    request.drop_wide(&shard.sys, throttled);
    let error = changes::quota_exceeded();
    let refused = too_much.into_iter().map(|name| CreatePartitionsTopicResult {
        name: name.into(),
        error_code: error.code,
        error_message: Some(error.message.clone().into()),
    });
    collect_paced(&shard.sys, refused).await
}
