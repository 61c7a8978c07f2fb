//! Metadata: lists brokers, topics and the leaders of partitions. Creates topics that do not exist, if that is allowed.

use std::collections::BTreeSet;

use corelane_core::base::Uuid;
use corelane_core::metadata::is_internal_topic;
use corelane_core::protocol::messages::metadata_request::MetadataRequestTopic;
use corelane_core::protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use corelane_core::protocol::messages::{MetadataRequest, MetadataResponse};
use corelane_core::protocol::{ErrorCode, Request as _, Weigh};
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::security::acl::{Operation, ResourceType};

use super::HandlerResult;
use super::audit;
use super::metadata_fields::{Broker, PartitionFields, brokers};
use crate::catalog::{Catalog, Topic};
use crate::quota::changes;
use crate::remote_metadata::creatable;
use crate::request::Request;
use crate::request::wide::LIGHT_LOOKUPS_MAX;
use crate::security::Access;
use crate::services::Services;
use crate::shard::calls::{AutoCreateTopics, CreateOwnTopics};
use crate::shard::listener_view::ListenerView;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::task_sync::collect_paced;

/// First version in which an empty list of topics means none. Before, it means all.
const VERSION_WITH_NULL_TOPICS: i16 = 1;
/// First version that can ask not to create topics.
const VERSION_WITH_AUTO_CREATE_FLAG: i16 = 4;
/// First version that may name topics by id. Versions 10 and 11 have the field and must not use it (KAFKA-12701).
const VERSION_WITH_TOPIC_IDS: i16 = 12;
/// The value of the field if the client does not ask for operations.
const NO_OPERATIONS: i32 = i32::MIN;
/// The operations on a topic, a bit for each code (KIP-430).
pub(super) const TOPIC_OPERATIONS: i32 = 0b1101_1111_1000;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let mut body: MetadataRequest = request.decode_wide(&services.shard.sys).await?;
    if request.version >= VERSION_WITH_TOPIC_IDS {
        prefer_ids(&mut body, request.version);
    }
    let shard = &services.shard;
    let wanted = match &body.topics {
        None => None,
        Some(topics) if topics.is_empty() && request.version < VERSION_WITH_NULL_TOPICS => None,
        Some(topics) => Some(topics.as_slice()),
    };
    if let Some(wanted) =
        wanted.filter(|wanted| request.version < VERSION_WITH_TOPIC_IDS && wanted.iter().any(is_by_id))
    {
        return request.respond(&refused(wanted));
    }
    let access = services.security.access(request);
    let mut uncreatable = BTreeSet::new();
    if let Some(wanted) = wanted.filter(|wanted| !wanted.iter().any(has_id))
        && may_create(shard, request, &body)
    {
        uncreatable = create_missing(services, request, &access, wanted).await;
    }
    if services.failover.is_on.get() && wanted.is_none_or(|wanted| !wanted.is_empty()) {
        await_failover(services, wanted).await;
        services.failover.note_informed(&request.peer);
    }

    let builder = if is_wide(&shard.catalog(), wanted) { Some(request.begin_wide_response().await) } else { None };
    // The brokers and the leaders come from one catalog, whatever is published between two turns.
    let catalog = shard.catalog();
    let view = shard.view(request.origin);
    let killed =
        view.fenced_brokers().into_iter().filter(|broker| services.failover.is_still_listed(broker.id, &request.peer));
    let brokers = brokers(shard, request)
        .chain(killed.map(Broker::from))
        .map(|Broker { id: node_id, host, port, rack }| MetadataResponseBroker { node_id, host, port, rack })
        .collect();
    let all = catalog.topics().take_while(|_| wanted.is_none());
    let visible = all.map(|topic| access.lists(ResourceType::TOPIC, &topic.image.name).then_some(Ok(&**topic)));
    let named = wanted.into_iter().flatten().map(|wanted| Some(find(&catalog, &access, &uncreatable, wanted)));
    let operations = body.include_topic_authorized_operations && request.version >= 8;
    let mut topics = Vec::new();
    for found in visible.chain(named) {
        shard.sys.pace_small_step().await;
        let mut topic = match found {
            Some(Ok(topic)) => describe(&shard.sys, &view, topic).await,
            Some(Err(unknown)) => unknown,
            None => continue,
        };
        let name = topic.name.as_deref().filter(|_| operations && topic.error_code.is_none());
        let allowed = name.map(|name| access.operations(ResourceType::TOPIC, name, TOPIC_OPERATIONS));
        topic.topic_authorized_operations = allowed.unwrap_or(NO_OPERATIONS);
        if !request.account().charge(topic.weight_bytes()) {
            break;
        }
        topics.push(topic);
    }
    drop(builder);
    let response = MetadataResponse {
        brokers,
        cluster_id: Some(shard.cluster_id().to_string().into()),
        controller_id: view.this_broker(),
        topics,
        cluster_authorized_operations: if body.include_cluster_authorized_operations
            && (8..=10).contains(&request.version)
        {
            access.cluster_operations(super::k60_describe_cluster::CLUSTER_OPERATIONS)
        } else {
            NO_OPERATIONS
        },
        ..Default::default()
    };
    request.respond_wide(&shard.sys, response).await
}

fn is_wide(catalog: &Catalog, wanted: Option<&[MetadataRequestTopic]>) -> bool {
    let mut lookups = 0;
    let mut exceeds = |topic: Option<&Topic>| {
        lookups += topic.map_or(1, |topic| topic.image.partition_count());
        lookups > LIGHT_LOOKUPS_MAX
    };
    match wanted {
        None => catalog.topics().any(|topic| exceeds(Some(topic))),
        Some(wanted) => wanted.iter().any(|wanted| exceeds(look_up(catalog, wanted))),
    }
}

fn look_up<'a>(catalog: &'a Catalog, wanted: &MetadataRequestTopic) -> Option<&'a Topic> {
    catalog.topic_by_id(wanted.topic_id).or_else(|| catalog.topic_by_name(wanted.name.as_deref()?)).map(|it| &**it)
}

/// Waits while the answer might name a lost leader. `None` stands for all topics.
async fn await_failover<S: ShardSys>(services: &Services<S>, wanted: Option<&[MetadataRequestTopic]>) {
    let catalog = services.shard.catalog();
    let topics: Vec<_> = match wanted {
        None => catalog.topics().map(|topic| &**topic).collect(),
        Some(wanted) => {
            let found = wanted.iter().map(|wanted| look_up(&catalog, wanted));
            collect_paced(&services.shard.sys, found).await.into_iter().flatten().collect()
        }
    };
    let partitions = || topics.iter().flat_map(|topic| topic.image.partitions()).map(|(_, partition)| partition);
    services.failover.check.run(&services.shard, partitions().filter_map(|it| it.leader)).await;
    services.failover.hold(|suspect| partitions().any(|it| it.replicas.contains(&suspect))).await;
}

fn has_id(wanted: &MetadataRequestTopic) -> bool {
    wanted.topic_id != Uuid::ZERO
}

fn is_by_id(wanted: &MetadataRequestTopic) -> bool {
    wanted.name.is_none() || has_id(wanted)
}

/// As in Kafka, names do not count once any topic has an id.
fn prefer_ids(body: &mut MetadataRequest, version: i16) {
    if let Some(topics) = body.topics.as_mut().filter(|topics| topics.iter().any(has_id)) {
        topics.retain(has_id);
        topics.iter_mut().for_each(|topic| topic.name = None);
        body.drop_repeats(version);
    }
}

/// The response to a request that names topics by id in a version that cannot. As in Kafka, it has no brokers, and an
/// error for every topic.
fn refused(wanted: &[MetadataRequestTopic]) -> MetadataResponse {
    let refused = wanted.iter().map(|wanted| MetadataResponseTopic {
        error_code: ErrorCode::INVALID_REQUEST,
        // The name is not nullable in these versions.
        name: Some(wanted.name.clone().unwrap_or_default()),
        topic_id: wanted.topic_id,
        ..Default::default()
    });
    MetadataResponse { topics: refused.collect(), ..Default::default() }
}

fn may_create<S: ShardSys>(shard: &Shard<S>, request: &Request, body: &MetadataRequest) -> bool {
    let allowed = request.version < VERSION_WITH_AUTO_CREATE_FLAG || body.allow_auto_topic_creation;
    allowed && shard.settings.config.auto_create_topics
}

/// Creates the named topics that do not exist, before the response. Kafka responds that they are unknown and creates
/// them in the background. Here clients need no second try, and clients that cannot handle the error (pykafka) work. In
/// a cluster the response waits for the controllers only briefly.
///
/// Returns the missing topics that the client may describe but not create.
async fn create_missing<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    access: &Access<'_>,
    wanted: &[MetadataRequestTopic],
) -> BTreeSet<String> {
    let catalog = services.shard.catalog();
    let mut missing = BTreeSet::new();
    let mut uncreatable = BTreeSet::new();
    let mut may_create_all = None;
    for name in wanted.iter().filter_map(|topic| topic.name.as_ref()) {
        services.shard.sys.pace_small_step().await;
        // Its absence is no secret to a client that may describe it.
        if catalog.topic_by_name(name).is_some() || !access.lists(ResourceType::TOPIC, name) {
            continue;
        }
        if *may_create_all.get_or_insert_with(|| access.has_cluster(Operation::CREATE))
            || access.topic(Operation::CREATE, name).is_ok()
        {
            missing.insert(name.to_string());
        } else {
            uncreatable.insert(name.to_string());
        }
    }
    // The brokers' defaults do not suit this topic. A broker without tiered storage leaves it to the others.
    if missing.remove(METADATA_TOPIC)
        && let Some(topic) = creatable(&services.shard.settings.config, &catalog)
        && let Err(error) = services.shard.call(services.shard.sys.control(), CreateOwnTopics(vec![topic])).await
    {
        tracing::warn!(%error, "topics could not be created");
    }
    if !missing.is_empty() {
        match services.shard.call(services.shard.sys.control(), AutoCreateTopics(missing.into_iter().collect())).await {
            Ok(answers) => {
                let actor = audit::actor_of(request);
                for (name, _) in answers.iter().filter(|(_, outcome)| outcome.is_ok()) {
                    audit::record_automatic_topic(&actor, name);
                    services.shard.sys.pace_small_step().await;
                }
                let created = answers.iter().filter_map(|(_, outcome)| outcome.as_ref().ok());
                let partitions = created.map(|topic| usize::try_from(topic.partition_count).unwrap_or(0)).sum();
                changes::count(&services.quotas, request, partitions).await;
            }
            Err(error) => tracing::warn!(%error, "topics could not be created"),
        }
    }
    uncreatable
}

/// The topic, or the part of the response that has its error.
fn find<'a>(
    catalog: &'a Catalog,
    access: &Access<'_>,
    uncreatable: &BTreeSet<String>,
    wanted: &MetadataRequestTopic,
) -> Result<&'a Topic, MetadataResponseTopic> {
    let id = wanted.topic_id;
    let name = wanted.name.as_ref().filter(|_| !has_id(wanted));
    let unknown = |code: ErrorCode| {
        Err(MetadataResponseTopic {
            error_code: code,
            name: name.cloned(),
            topic_id: wanted.topic_id,
            ..Default::default()
        })
    };
    match name {
        Some(name) if uncreatable.contains(&**name) || access.topic(Operation::DESCRIBE, name).is_err() => {
            unknown(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        }
        Some(name) => match catalog.topic_by_name(name) {
            Some(topic) => Ok(topic),
            None if corelane_core::metadata::check_topic_name(name).is_err() => {
                unknown(ErrorCode::INVALID_TOPIC_EXCEPTION)
            }
            None => unknown(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        },
        None => match catalog.topic_by_id(id) {
            Some(topic) if access.topic(Operation::DESCRIBE, &topic.image.name).is_err() => {
                unknown(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
            }
            Some(topic) => Ok(topic),
            None => unknown(ErrorCode::UNKNOWN_TOPIC_ID),
        },
    }
}

async fn describe<S: ShardSys>(sys: &S, view: &ListenerView<'_, S>, topic: &Topic) -> MetadataResponseTopic {
    let partitions = topic.image.partitions().map(|(index, partition)| {
        let key = PartitionKey { topic: topic.image.id, index };
        let PartitionFields { error_code, leader_id, leader_epoch, replicas, isr, offline_replicas, .. } =
            PartitionFields::new(view, key, partition);
        MetadataResponsePartition {
            error_code,
            partition_index: index,
            leader_id,
            leader_epoch,
            replica_nodes: replicas,
            isr_nodes: isr,
            offline_replicas,
        }
    });
    MetadataResponseTopic {
        name: Some(topic.image.name.to_string().into()),
        topic_id: topic.image.id,
        is_internal: is_internal_topic(&topic.image.name),
        partitions: collect_paced(sys, partitions).await,
        topic_authorized_operations: NO_OPERATIONS,
        ..Default::default()
    }
}
