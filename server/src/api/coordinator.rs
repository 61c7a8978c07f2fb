//! Requests on groups go to the coordinator of their group.

use std::collections::BTreeSet;

use corelane_coordinators::group::{
    Answer, OFFSETS_TOPIC_NAME, PatternMatches, Request as GroupRequest, RequestContext,
};
use corelane_core::base::{PartitionIndex, ShardId, TopicId};
use corelane_core::metadata::{GROUP_VERSION, GROUP_VERSION_LEVEL};
use corelane_core::protocol::{ApiError, ErrorCode};
use corelane_core::security::acl::Operation;
use corelane_core::typed_request::TypedRequest;

use crate::catalog::Catalog;
use crate::request::Request;
use crate::security::Access;
use crate::services::Services;
use crate::shard::calls::{CreateInternalTopic, Group, GroupCall};
use crate::shard::errors::{ChangeError, Changed};
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::sys::scheduler::Turn;

const UNPACED_BYTES_MAX: usize = 1024;

/// The operations on a group, one bit for each code (KIP-430): Read, Delete, Describe, DescribeConfigs and
/// AlterConfigs.
pub(super) const GROUP_OPERATIONS: i32 = 0b1101_0100_1000;

/// Name of the consumer protocol in `group.coordinator.rebalance.protocols`.
const CONSUMER_PROTOCOL: &str = "consumer";

/// Whether groups may use the consumer protocol: the feature is finalized, and the settings allow it.
pub(super) fn has_consumer_protocol(catalog: &Catalog) -> bool {
    catalog.image.feature_level(GROUP_VERSION) >= GROUP_VERSION_LEVEL && allows_protocol(catalog, CONSUMER_PROTOCOL)
}

/// Whether `group.coordinator.rebalance.protocols` has this name.
pub(super) fn allows_protocol(catalog: &Catalog, name: &str) -> bool {
    let protocols = catalog.broker.value("group.coordinator.rebalance.protocols").unwrap_or_default();
    protocols.split(',').any(|protocol| protocol.trim() == name)
}

/// Checks that the cluster has share groups.
pub(super) fn check_share_groups(catalog: &Catalog) -> Result<(), ApiError> {
    let message = "Share groups are off. Turn them on with: corelane cluster features --set share.version=1";
    if catalog.image.has_share_groups() { Ok(()) } else { Err(ApiError::new(ErrorCode::UNSUPPORTED_VERSION, message)) }
}

/// Checks that the client may see all topics in the description of a group.
pub(super) async fn check_described_topics<'a>(
    sys: &impl ShardSys,
    access: &Access<'_>,
    topics: impl Iterator<Item = &'a str>,
) -> Result<(), ApiError> {
    let message = "The group has described topic(s) that the client is not authorized to describe.";
    let mut seen = BTreeSet::new();
    for topic in topics.take_while(|_| access.has_authorizer()) {
        sys.pace_small_step().await;
        if seen.insert(topic) {
            access.topic(Operation::DESCRIBE, topic).map_err(|code| ApiError::new(code, message))?;
        }
    }
    Ok(())
}

/// Collects the facts about the client that a coordinator needs.
pub(super) fn context<S: ShardSys>(shard: &Shard<S>, request: &Request) -> RequestContext {
    RequestContext {
        version: request.version,
        client_id: request.client_id.clone().unwrap_or_default(),
        client_host: format!("/{}", request.origin.peer).into(),
        principal: request.peer.principal(),
        address: request.origin.peer,
        random: shard.random_bits(),
        matches: PatternMatches::default(),
    }
}

/// The partition that a group maps to, and the shard that coordinates it. There is none until a client first asks for
/// the coordinator of any group.
pub(super) fn coordinator_of<S: ShardSys>(shard: &Shard<S>, group_id: &str) -> Option<(PartitionIndex, ShardId)> {
    shard.coordinator_of(OFFSETS_TOPIC_NAME, group_id)
}

/// The partition of an internal topic that an id maps to, and the shard that coordinates it. Creates the topic if it
/// does not exist.
pub(super) async fn find<S: ShardSys>(
    shard: &Shard<S>,
    topic: &'static str,
    id: &str,
) -> Changed<(PartitionIndex, ShardId)> {
    if shard.coordinator_of(topic, id).is_none()
        && let Err(why) = shard.call(shard.sys.control(), CreateInternalTopic(topic)).await
    {
        return Err(why);
    }
    shard.coordinator_of(topic, id).ok_or(ChangeError::TopicPending(topic))
}

/// Sends a request to the coordinator of a group, if the client is authorized for `operation` on the group.
pub(super) async fn call_if_authorized<S: ShardSys, Q: TypedRequest<GroupRequest, Answer>>(
    services: &Services<S>,
    request: &Request,
    operation: Operation,
    group_id: &str,
    typed: Q,
) -> Q::Answer {
    match services.security.access(request).group(operation, group_id) {
        Ok(()) => call(&services.shard, request, group_id, typed).await,
        Err(code) => refuse(request, typed, code),
    }
}

/// Builds an error response without calling a coordinator.
pub(super) fn refuse<Q: TypedRequest<GroupRequest, Answer>>(request: &Request, typed: Q, code: ErrorCode) -> Q::Answer {
    Q::response_from(typed.into_request().refuse(request.version, code))
}

/// Sends a request to the coordinator of a group.
pub(super) async fn call<S: ShardSys, Q: TypedRequest<GroupRequest, Answer>>(
    shard: &Shard<S>,
    request: &Request,
    group_id: &str,
    typed: Q,
) -> Q::Answer {
    let body = typed.into_request();
    let Some((partition, owner)) = coordinator_of(shard, group_id) else {
        // Another shard or node may have just created the topic. After any other code, librdkafka never asks for its
        // offsets again.
        let is_fetch = matches!(body, GroupRequest::OffsetFetch { .. });
        let code =
            if is_fetch { ErrorCode::COORDINATOR_LOAD_IN_PROGRESS } else { ErrorCode::COORDINATOR_NOT_AVAILABLE };
        return Q::response_from(body.refuse(request.version, code));
    };
    if !shard.view(request.origin).reaches(owner) {
        return Q::response_from(body.refuse(request.version, ErrorCode::NOT_COORDINATOR));
    }
    let account = request.account().clone();
    let group_call = GroupCall { partition, context: context(shard, request), request: body, account };
    Q::response_from(*shard.call(owner, Group(Box::new(group_call))).await)
}

/// As `Sys::pace_small_step`, but a small request neither pauses nor reads the clock.
pub(super) fn pace<'a>(sys: &'a impl ShardSys, request: &Request) -> Turn<'a> {
    if request.bytes() > UNPACED_BYTES_MAX { sys.pace_small_step() } else { sys.scheduler().turn_if(false) }
}

/// Whether a topic exists and has this partition.
pub(super) fn has_partition(catalog: &Catalog, topic: Option<TopicId>, index: i32) -> bool {
    topic.is_some_and(|topic| catalog.has_partition(PartitionKey { topic, index: PartitionIndex(index) }))
}
