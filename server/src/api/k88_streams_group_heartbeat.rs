//! StreamsGroupHeartbeat: takes the topology of a Kafka Streams application, and gives a member its tasks (KIP-1071).
//!
//! Missing internal topics are created in the background, as if the client had sent CreateTopics. Version 1 can ask
//! for a description of the topology. Kafka does so only with a Java plug-in, and this broker never does.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use corelane_coordinators::group::{StreamsHeartbeatAnswer, TopicCreations, topology_topics};
use corelane_core::protocol::messages::create_topics_request::CreatableTopic;
use corelane_core::protocol::messages::{CreateTopicsRequest, StreamsGroupHeartbeatRequest};
use corelane_core::protocol::{ApiError, ApiKey, ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;

use super::audit;
use super::{HandlerResult, coordinator, forwarded, k19_create_topics, membership};
use crate::catalog::Catalog;
use crate::request::Request;
use crate::request::wide::may_use_helpers;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::task_sync::collect_paced;

/// Every controller serves this version of CreateTopics.
const CREATE_TOPICS_VERSION: i16 = 7;
const CREATE_TOPICS_TIMEOUT_MS: i32 = 30_000;

/// As in Kafka, a failed creation is repeated after this many heartbeat intervals.
const RETRY_INTERVALS: u64 = 2;

/// The largest request whose topology a shard checks itself.
const CHECKED_BYTES_MAX: usize = 2 * 1024;

pub(super) async fn serve<S: ShardSys>(services: &Rc<Services<S>>, request: &Request) -> HandlerResult<S> {
    let sys = &services.shard.sys;
    let (body, in_order) = request.decode_in_order::<StreamsGroupHeartbeatRequest>(sys).await?;
    if body.member_epoch <= 0 || body.active_tasks.is_some() {
        request.mark_wide();
    }
    let body = match checked(services, request, body).await {
        Ok(body) => body,
        Err(refusal) => return request.respond(&refusal.response),
    };
    let mut answer = membership::call(&services.shard, request, in_order, body.group_id.clone(), body).await;
    if !answer.missing_topics.is_empty()
        && let Some(reason) = begin_creation(services, request, &answer).await
    {
        answer.explain_missing_topics(&reason);
    }
    request.respond_wide(sys, answer.response).await
}

/// Checks that the cluster's features and the broker's settings allow streams groups.
pub(super) fn check_enabled(catalog: &Catalog) -> Result<(), ApiError> {
    let remedy = if !catalog.image.has_streams_groups() {
        "run `corelane cluster features --set streams.version=1`"
    } else if !coordinator::allows_protocol(catalog, "streams") {
        "add streams to group.coordinator.rebalance.protocols"
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorCode::UNSUPPORTED_VERSION, format!("Streams groups are not enabled; {remedy}.")))
}

#[expect(clippy::result_large_err, reason = "the request is about as large as the answer")]
async fn checked<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    body: StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatRequest, StreamsHeartbeatAnswer> {
    let sys = &services.shard.sys;
    check_enabled(&services.shard.catalog())?;
    let access = services.security.access(request);
    access.group(Operation::READ, &body.group_id)?;
    let is_large = body.topology.is_some() && request.bytes() > CHECKED_BYTES_MAX;
    let list = move || (topology_topics(&body), body);
    let (topics, body) = if is_large && may_use_helpers(sys) { sys.spawn_blocking(list).await } else { list() };
    membership::check_topics(sys, &access, &topics?).await?;
    Ok(body)
}

/// Begins to create the missing topics. Returns the reason if that is forbidden or has failed before.
async fn begin_creation<S: ShardSys>(
    services: &Rc<Services<S>>,
    request: &Request,
    answer: &StreamsHeartbeatAnswer,
) -> Option<String> {
    let sys = &services.shard.sys;
    let access = services.security.access(request);
    let missing = &answer.missing_topics;
    if !access.has_cluster(Operation::CREATE) {
        let denied = missing.iter().map(|it| access.topic(Operation::CREATE, &it.name).err().map(|_| it.name.as_str()));
        let denied: Vec<&str> = collect_paced(sys, denied).await.into_iter().flatten().collect();
        if !denied.is_empty() {
            return Some(format!("Unauthorized to CREATE on topics {}", denied.join(", ")));
        }
    }
    let failures = collect_paced(sys, missing.iter().map(|it| services.streams_topics.borrow().failure(it))).await;
    let as_client = request.implied(ApiKey::CreateTopics, CREATE_TOPICS_VERSION);
    let retry_ms = RETRY_INTERVALS * u64::from(answer.response.heartbeat_interval_ms.unsigned_abs());
    sys.spawn("streams topics", create(Rc::clone(services), as_client, Arc::clone(missing), retry_ms));
    TopicCreations::describe(failures.into_iter().flatten())
}

async fn create<S: ShardSys>(
    services: Rc<Services<S>>,
    request: Request,
    missing: Arc<[CreatableTopic]>,
    retry_ms: u64,
) {
    let sys = &services.shard.sys;
    let mut selection = services.streams_topics.borrow_mut().begin_selection(sys.now());
    for topic in missing.iter() {
        services.streams_topics.borrow_mut().select(&mut selection, topic);
        sys.pace_small_step().await;
    }
    let topics = selection.topics;
    if topics.is_empty() {
        return;
    }
    let names: Vec<KafkaString> = topics.iter().map(|topic| topic.name.clone()).collect();
    let body = CreateTopicsRequest { topics, timeout_ms: CREATE_TOPICS_TIMEOUT_MS, validate_only: false };
    let results = if services.shard.forwards_changes() {
        forwarded::send(&services.shard, &request, &body).await.map(|response| response.topics)
    } else {
        let results = k19_create_topics::create(&services, &request, body, None).await;
        let actor = audit::actor_of(&request);
        for created in results.iter().filter(|it| it.error_code.is_none()) {
            audit::record_automatic_topic(&actor, &created.name);
        }
        Ok(results)
    };
    let mut reasons = BTreeMap::new();
    for it in results.iter().flatten() {
        sys.pace_small_step().await;
        // Another shard may have created a topic first.
        if !it.error_code.is_none() && it.error_code != ErrorCode::TOPIC_ALREADY_EXISTS {
            reasons.insert(it.name.as_str(), it.error_message.as_deref().unwrap_or(it.error_code.message()));
        }
    }
    for name in &names {
        sys.pace_small_step().await;
        if let Err(error) = &results {
            reasons.insert(name.as_str(), error.message.as_str());
        }
        let mut creations = services.streams_topics.borrow_mut();
        match reasons.get(name.as_str()) {
            Some(reason) => creations.failed(name, reason, sys.recent().plus_ms(retry_ms)),
            None => creations.succeeded(name),
        }
    }
    if let Some((&topic, &reason)) = reasons.first_key_value() {
        tracing::warn!(topic, reason, count = reasons.len(), "internal topics of a streams group were not created");
    }
}
