//! IncrementalAlterConfigs: changes single settings of a resource (KIP-339), and levels of loggers (KIP-412).

use corelane_control::controller::ConfigOperation;
use corelane_control::controller::maintenance::FAILURE;
use corelane_core::compact::CompactCollect;
use corelane_core::config::LogLevelChange;
use corelane_core::metadata::keys::ANSWER;
use corelane_core::metadata::operations::{PREFIX, parse_node_key};
use corelane_core::metadata::{ConfigResourceKind, healing};
use corelane_core::protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use corelane_core::protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use corelane_core::protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;

use super::k33_alter_configs::{dead_letter_error, denied, in_order, log_idle, name_node, note_resources, outcomes};
use super::{HandlerResult, forwarded, k44_disconnect, renewal};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::calls::IncrementalAlterConfigs;
use crate::task_sync::collect_paced;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let (body, place) = request.decode_in_order::<IncrementalAlterConfigsRequest>(&services.shard.sys).await?;
    if let [resource] = &body.resources[..]
        && ConfigResourceKind(resource.resource_type) == ConfigResourceKind::CONNECTIONS
        && !(body.validate_only || services.shard.is_control())
    {
        drop(place);
        return k44_disconnect::serve(services, request, resource).await;
    }
    let mut place = Some(place);
    let shard = &services.shard;
    let mut denied =
        denied(services, request, body.resources.iter().map(|it| (it.resource_type, &*it.resource_name))).await;
    for (resource, denied) in body.resources.iter().zip(&mut denied) {
        shard.sys.pace_small_step().await;
        check_operation_rights(services, request, resource, denied);
    }
    for (resource, denied) in body.resources.iter().zip(&mut denied).filter(|(_, denied)| denied.is_none()) {
        shard.sys.pace().await;
        // The check of a broker's settings may wait for files.
        place.take_if(|_| ConfigResourceKind(resource.resource_type) == ConfigResourceKind::BROKER);
        let changes = resource.configs.iter().map(|config| {
            (&*config.name, ConfigOperation::from_number(config.config_operation, config.value.as_deref()))
        });
        let mut name = resource.resource_name.clone();
        name_node(shard, request, resource.resource_type, &mut name);
        let changes: Vec<_> = changes.collect();
        *denied =
            renewal::change_error(shard, request, resource.resource_type, &name, &changes, renewal::Unnamed::Keep)
                .await
                .or_else(|| dead_letter_error(shard, resource.resource_type, &name, &changes));
    }
    drop(place);
    let mut command = body.clone();
    let mut is_denied = denied.iter().map(Option::is_some);
    command.resources.retain(|_| !is_denied.next().unwrap_or_default());
    for resource in &mut command.resources {
        name_node(shard, request, resource.resource_type, &mut resource.resource_name);
    }
    // Loggers belong to this process. They are not in the metadata.
    let is_logger = |kind| ConfigResourceKind(kind) == ConfigResourceKind::BROKER_LOGGER;
    let loggers: Vec<AlterConfigsResource> =
        command.resources.extract_if(.., |resource| is_logger(resource.resource_type)).collect();
    let others = command.resources.len();
    let validate_only = command.validate_only;
    note_resources(shard, request, body.resources.iter().map(|it| (it.resource_type, &it.resource_name)), &denied);
    let mut of_others = match others {
        0 if !body.resources.is_empty() => Vec::new(),
        _ if shard.forwards_changes() => {
            let answered = forwarded::send(shard, request, &command).await.map(|response| {
                let answers = response.responses.into_iter();
                answers
                    .map(|it| ((it.resource_type, it.resource_name), (it.error_code, it.error_message)))
                    .collect_map()
            });
            in_order(&answered, command.resources.into_iter().map(|it| (it.resource_type, it.resource_name)))
        }
        _ => outcomes(
            shard.call(shard.sys.control(), IncrementalAlterConfigs(command, request.witness.clone())).await,
            others,
        ),
    }
    .into_iter();
    // Only this node's id is a valid resource name.
    let node = shard.settings.config.node_id.to_string();
    let is_named_twice = loggers.iter().filter(|resource| *resource.resource_name == *node).nth(1).is_some();
    let mut of_loggers = loggers.iter().map(|resource| match level_changes(resource, &node, is_named_twice) {
        Ok(changes) => match shard.settings.log.change(&changes, validate_only) {
            Ok(()) => (ErrorCode::NONE, None),
            Err(error) => (error.code, Some(error.message.into())),
        },
        Err(error) => (ErrorCode::INVALID_REQUEST, Some(error.to_string().into())),
    });
    let answers = body.resources.iter().zip(denied).filter_map(|(resource, denied)| {
        let is_logger = is_logger(resource.resource_type);
        let answer = denied.or_else(|| if is_logger { of_loggers.next() } else { of_others.next() });
        Some((resource, answer?))
    });
    let responses = answers.map(|(resource, (error_code, error_message))| {
        if error_code.is_none() && !validate_only {
            let set = resource.configs.iter().filter(|config| config.value.is_some());
            log_idle(shard, request, resource.resource_type, set.map(|config| &*config.name));
        }
        AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
        }
    });
    let responses: Vec<_> = collect_paced(&services.shard.sys, responses).await;
    request.respond_wide(&services.shard.sys, IncrementalAlterConfigsResponse { responses, ..Default::default() }).await
}

/// Operations stop nodes and move replicas, so they also need Alter. A node needs only ClusterAction to report its
/// failure. An answer in a key rotation names an authority to trust, so only the controller listener takes it.
fn check_operation_rights<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    resource: &AlterConfigsResource,
    denied: &mut Option<(ErrorCode, Option<KafkaString>)>,
) {
    let is_of_brokers = ConfigResourceKind(resource.resource_type) == ConfigResourceKind::BROKER;
    if !is_of_brokers
        || !resource.configs.iter().any(|it| it.name.starts_with(PREFIX) || it.name.starts_with(healing::PREFIX))
    {
        return;
    }
    let access = services.security.access(request);
    let fields = || resource.configs.iter().map(|it| parse_node_key(&it.name).map(|(_, field)| field));
    let is_report = fields().all(|field| matches!(field, Some(FAILURE | ANSWER)));
    let is_from_node = services.shard.is_control() && !request.is_forwarded;
    let is_set = resource.configs.iter().map(|it| it.value.is_some());
    if fields().zip(is_set).any(|it| it == (Some(ANSWER), true))
        && !(is_from_node && access.has_cluster(Operation::CLUSTER_ACTION))
    {
        *denied = Some((ErrorCode::INVALID_REQUEST, Some("only a node answers in a key rotation".into())));
    } else if is_report && access.has_cluster(Operation::CLUSTER_ACTION) {
        *denied = None;
    } else if let Err(code) = access.cluster(Operation::ALTER) {
        *denied = Some((code, Some("this needs the rights Alter and AlterConfigs on the cluster".into())));
    }
}

/// A BROKER_LOGGER resource does not name this node exactly once. The messages are Kafka's.
#[derive(Debug, thiserror::Error)]
enum LoggerResourceError {
    #[error("Node id must be an integer, but it is: {0}")]
    NotAnInteger(String),
    #[error("Unexpected node id. Expected {expected}, but received {received}")]
    OtherNode { expected: String, received: String },
    #[error("Each resource must appear at most once.")]
    Duplicate,
}

/// Returns the requested level changes, if the resource is `node`.
fn level_changes<'a>(
    resource: &'a AlterConfigsResource,
    node: &str,
    is_named_twice: bool,
) -> Result<Vec<LogLevelChange<'a>>, LoggerResourceError> {
    let name = &*resource.resource_name;
    if name.parse::<i32>().is_err() {
        return Err(LoggerResourceError::NotAnInteger(name.to_owned()));
    }
    if *name != *node {
        return Err(LoggerResourceError::OtherNode { expected: node.to_owned(), received: name.to_owned() });
    }
    if is_named_twice {
        return Err(LoggerResourceError::Duplicate);
    }
    let changes = resource.configs.iter().map(|config| LogLevelChange {
        logger: &config.name,
        operation: config.config_operation,
        value: config.value.as_deref(),
    });
    Ok(changes.collect())
}
