//! AlterConfigs: replaces all settings of a resource. Settings that it does not name get their defaults.

use std::collections::BTreeMap;

use corelane_control::controller::ConfigOperation;
use corelane_coordinators::share::dead_letter::Target;
use corelane_core::compact::CompactCollect;
use corelane_core::config::{BROKER, DEAD_LETTER_TOPIC, TOPIC, why_idle};
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use corelane_core::protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};
use corelane_core::protocol::wire::KafkaString;
use corelane_core::protocol::{ApiError, ErrorCode};
use corelane_core::security::acl::Operation;

use super::{HandlerResult, forwarded, renewal};
use crate::request::Request;
use crate::request::witness;
use crate::security::words;
use crate::services::Services;
use crate::shard::calls::AlterConfigs;
use crate::shard::errors::Changed;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::collect_paced;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let (body, place) = request.decode_in_order::<AlterConfigsRequest>(&services.shard.sys).await?;
    let mut place = Some(place);
    let shard = &services.shard;
    let mut denied =
        denied(services, request, body.resources.iter().map(|it| (it.resource_type, &*it.resource_name))).await;
    for (resource, denied) in body.resources.iter().zip(&mut denied).filter(|(_, denied)| denied.is_none()) {
        shard.sys.pace().await;
        // The check of a broker's settings may wait for files.
        place.take_if(|_| ConfigResourceKind(resource.resource_type) == ConfigResourceKind::BROKER);
        let set = resource.configs.iter().map(|config| (&*config.name, ConfigOperation::Set(config.value.as_deref())));
        let mut name = resource.resource_name.clone();
        name_node(shard, request, resource.resource_type, &mut name);
        let set: Vec<_> = set.collect();
        *denied = renewal::change_error(shard, request, resource.resource_type, &name, &set, renewal::Unnamed::Reset)
            .await
            .or_else(|| dead_letter_error(shard, resource.resource_type, &name, &set));
    }
    drop(place);
    let mut command = body.clone();
    let mut is_denied = denied.iter().map(Option::is_some);
    command.resources.retain(|_| !is_denied.next().unwrap_or_default());
    for resource in &mut command.resources {
        name_node(shard, request, resource.resource_type, &mut resource.resource_name);
    }
    let others = command.resources.len();
    note_resources(shard, request, body.resources.iter().map(|it| (it.resource_type, &it.resource_name)), &denied);
    let mut of_others = match others {
        0 if !denied.is_empty() => Vec::new(),
        _ if shard.forwards_changes() => {
            let answered = forwarded::send(shard, request, &command).await.map(|response| {
                let answers = response.responses.into_iter();
                answers
                    .map(|it| ((it.resource_type, it.resource_name), (it.error_code, it.error_message)))
                    .collect_map()
            });
            in_order(&answered, command.resources.into_iter().map(|it| (it.resource_type, it.resource_name)))
        }
        _ => outcomes(shard.call(shard.sys.control(), AlterConfigs(command, request.witness.clone())).await, others),
    }
    .into_iter();
    let answers = body.resources.iter().zip(denied);
    let answers: Vec<_> =
        answers.filter_map(|(resource, denied)| Some((resource, denied.or_else(|| of_others.next())?))).collect();
    for (resource, (error, _)) in &answers {
        if error.is_none() && !body.validate_only {
            log_idle(shard, request, resource.resource_type, resource.configs.iter().map(|config| &*config.name));
        }
    }
    let responses = answers.into_iter().map(|(resource, (error_code, error_message))| AlterConfigsResourceResponse {
        error_code,
        error_message,
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
    });
    let responses: Vec<_> = collect_paced(&services.shard.sys, responses).await;
    request.respond_wide(&services.shard.sys, AlterConfigsResponse { responses, ..Default::default() }).await
}

/// Returns an error for each resource whose settings the client may not change. Authorization comes before validation.
pub(super) async fn denied<'a, S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    resources: impl Iterator<Item = (i8, &'a str)>,
) -> Vec<Option<(ErrorCode, Option<KafkaString>)>> {
    let access = services.security.access(request);
    let mut denied = Vec::new();
    for (kind, name) in resources {
        services.shard.sys.pace().await;
        let kind = ConfigResourceKind(kind);
        // Kafka asks for this right before it changes the loggers of a controller.
        let is_of_controller = kind == ConfigResourceKind::BROKER_LOGGER && services.shard.is_control();
        let operation = if is_of_controller { Operation::CLUSTER_ACTION } else { Operation::ALTER_CONFIGS };
        denied.push(access.configs(operation, kind, name).err().map(|code| (code, Some(words(code).into()))));
    }
    denied
}

/// Checks the name of a group's dead-letter topic. The brokers set its prefix, so a controller cannot judge it.
pub(super) fn dead_letter_error<S: ShardSys>(
    shard: &Shard<S>,
    kind: i8,
    group: &str,
    changes: &[(&str, ConfigOperation<'_>)],
) -> Option<Outcome> {
    if ConfigResourceKind(kind) != ConfigResourceKind::GROUP || shard.is_control() {
        return None;
    }
    let (_, operation) = changes.iter().find(|(name, _)| *name == DEAD_LETTER_TOPIC)?;
    let ConfigOperation::Set(Some(topic)) = operation else { return None };
    let catalog = shard.catalog();
    let why = Target::check_new_name(&catalog.image, &catalog.broker, group, topic).err()?;
    Some((ErrorCode::INVALID_CONFIG, Some(why.to_string().into())))
}

/// Logs accepted settings that do nothing here. The protocol has no field for a notice. The broker that forwards a
/// request logs them itself.
pub(super) fn log_idle<'a, S: ShardSys>(
    shard: &Shard<S>,
    request: &Request,
    kind: i8,
    names: impl Iterator<Item = &'a str>,
) {
    let table = match ConfigResourceKind(kind) {
        _ if request.is_forwarded => return,
        ConfigResourceKind::BROKER => BROKER,
        ConfigResourceKind::TOPIC => TOPIC,
        _ => return,
    };
    for name in names {
        if let Some(reason) = why_idle(table, name, &shard.settings.config) {
            tracing::warn!(setting = name, reason, "a setting was stored that has no effect");
        }
    }
}

/// Replaces the name of a broker as the client knows it by its name in the metadata.
pub(super) fn name_node<S: ShardSys>(shard: &Shard<S>, request: &Request, kind: i8, name: &mut KafkaString) {
    if matches!(ConfigResourceKind(kind), ConfigResourceKind::BROKER | ConfigResourceKind::BROKER_LOGGER) {
        *name = shard.view(request.origin).node_name(name).into();
    }
}

/// Tells the audit log which resources the controllers do not get.
pub(super) fn note_resources<'a, S: ShardSys>(
    shard: &Shard<S>,
    request: &Request,
    resources: impl Iterator<Item = (i8, &'a KafkaString)>,
    denied: &[Option<Outcome>],
) {
    let resources = resources.zip(denied).map(|((kind, name), denied)| {
        let mut name = name.clone();
        name_node(shard, request, kind, &mut name);
        let is_logger = ConfigResourceKind(kind) == ConfigResourceKind::BROKER_LOGGER;
        witness::Resource { name, is_local: is_logger || denied.is_some() }
    });
    request.witness.note(|facts| facts.resources = resources.collect());
}

type Resource = (i8, KafkaString);
type Outcome = (ErrorCode, Option<KafkaString>);

/// Returns the outcomes in request order. The controllers use their own order, and list a repeated resource only once.
pub(super) fn in_order(
    answered: &Result<BTreeMap<Resource, Outcome>, ApiError>,
    resources: impl Iterator<Item = Resource>,
) -> Vec<Outcome> {
    let missing = || (ErrorCode::UNKNOWN_SERVER_ERROR, Some("the controllers have left this resource out".into()));
    let outcomes = resources.map(|resource| match answered {
        Ok(outcomes) => outcomes.get(&resource).cloned().unwrap_or_else(missing),
        Err(error) => (error.code, Some(error.message.clone().into())),
    });
    outcomes.collect()
}

/// The error code and message for each resource of the request.
pub(super) fn outcomes(
    outcome: Changed<Vec<Result<(), ApiError>>>,
    count: usize,
) -> Vec<(ErrorCode, Option<KafkaString>)> {
    match outcome {
        Ok(answers) => answers
            .into_iter()
            .map(|answer| match answer {
                Ok(()) => (ErrorCode::NONE, None),
                Err(error) => (error.code, Some(error.message.into())),
            })
            .collect(),
        Err(why) => vec![(why.code(), Some(why.to_string().into())); count],
    }
}
