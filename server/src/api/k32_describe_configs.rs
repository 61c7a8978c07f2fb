//! DescribeConfigs: lists the settings of topics, brokers and groups with their sources, and the levels of loggers.
//!
//! A request for the settings of this node can also name [`REPORT_KEY`], [`StartReport::KEY`], [`LOG_KEY`] and
//! [`load_rows::KEY`], which no listing shows.

use std::sync::Arc;

use bytes::Bytes;
use corelane_control::health::{Blocked, LOG_KEY, QueueWait, REPORT_KEY, StartReport, load_rows};
use corelane_core::config::{
    ConfigRow, ConfigSource, ConfigType, describe_all_brokers, describe_broker, describe_client_metrics,
    describe_group, describe_topic,
};
use corelane_core::limits::DESCRIBED_AT_ONCE_MAX;
use corelane_core::metadata::{ConfigResource, ConfigResourceKind};
use corelane_core::protocol::messages::describe_configs_request::DescribeConfigsResource;
use corelane_core::protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use corelane_core::protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use corelane_core::protocol::wire::{EncodeError, Writer};
use corelane_core::protocol::{ErrorCode, KafkaString, Message};
use corelane_core::security::acl::{Operation, ResourceType};

use super::HandlerResult;
use crate::cluster::load;
use crate::logging::recent;
use crate::metrics::peer_format::PeerQuery;
use crate::request::{Request, ServeError};
use crate::security::{Access, words};
use crate::services::{Services, node_report, start_report};
use crate::shard::{Shard, ShardSys};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
/// The source of every level of a logger, however it was set.
const LOGGER_SOURCE: i8 = 6;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
const VERSION_FLEXIBLE: i16 = 4;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: DescribeConfigsRequest = request.decode_wide(&services.shard.sys).await?;
    if let Some(query) = PeerQuery::of(&body, services.shard.settings.config.node_id)
        && !services.shard.is_control()
        && services.security.access(request).may_follow()
    {
        return Box::pin(super::peer_queries::serve(&services.shard, request, query)).await;
    }
    if let Some((group, keys)) = QueueWait::asked_in(&body).filter(|_| !services.shard.is_control()) {
        return Box::pin(super::k32_queue_waits::serve(services, request, group, keys)).await;
    }
    let access = services.security.access(request);
    let describe = |resource: &DescribeConfigsResource| {
        let (kind, name) = (resource.resource_type, &resource.resource_name);
        if let Err(error_code) = access.configs(Operation::DESCRIBE_CONFIGS, ConfigResourceKind(kind), name) {
            return DescribeConfigsResult {
                error_code,
                error_message: Some(words(error_code).into()),
                resource_type: kind,
                resource_name: name.clone(),
                configs: Vec::new(),
            };
        }
        if resource.resource_type == BROKER_LOGGER {
            return loggers(&services.shard, request, resource);
        }
        let (error, message, rows) = match rows(&services.shard, request, resource) {
            Ok(rows) => (ErrorCode::NONE, Some(KafkaString::EMPTY), rows),
            Err((code, message)) => (code, Some(message.into()), Vec::new()),
        };
        DescribeConfigsResult {
            error_code: error,
            error_message: message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs: rows.into_iter().map(|row| config(row, body.include_synonyms, request.version)).collect(),
        }
    };
    // Tools ask for the settings of all topics at once. Encoded, they take a fifth of the memory.
    let mut response = request.encode_header(request.version)?;
    write_head(&mut response, body.resources.len(), request.version).map_err(ServeError::Encode)?;
    let mut report = None;
    let mut start = None;
    let mut has_load = false;
    for resources in body.resources.chunks(DESCRIBED_AT_ONCE_MAX) {
        let mut results = Vec::new();
        for resource in resources {
            services.shard.sys.pace().await;
            let mut result = describe(resource);
            if result.error_code.is_none() && names_key(resource, REPORT_KEY) {
                if report.is_none() {
                    report = Some(Box::pin(report_row(&services.shard, &access)).await);
                }
                result.configs.extend(report.clone());
            }
            if result.error_code.is_none() && names_key(resource, StartReport::KEY) {
                if start.is_none() {
                    start = Some(Box::pin(start_report::collect(&services.shard)).await.to_text());
                }
                result.configs.push(unlisted_row(StartReport::KEY.into(), start.clone()));
            }
            // The rows name all topics, as DescribeLogDirs does. They can be long, so a response has them once.
            if result.error_code.is_none()
                && names_key(resource, load_rows::KEY)
                && access.cluster(Operation::DESCRIBE).is_ok()
                && !std::mem::replace(&mut has_load, true)
            {
                let rows = Box::pin(load::rows(&services.shard)).await;
                result.configs.extend(rows.into_iter().map(|row| unlisted_row(load_rows::KEY.into(), Some(row))));
            }
            // The lines name any topic and group, so they need the right that sets the levels of loggers.
            if result.error_code.is_none()
                && names_key(resource, LOG_KEY)
                && access.cluster(Operation::ALTER_CONFIGS).is_ok()
            {
                result.configs.push(unlisted_row(LOG_KEY.into(), Some(recent::text())));
            }
            let result = encode(result, request.version).map_err(ServeError::Encode)?;
            request.charge(result.len())?;
            results.push(result);
        }
        response.splice(&results.concat().into());
    }
    response.raw(tail(request.version));
    request.frame(response)
}

fn names_key(resource: &DescribeConfigsResource, wanted: &str) -> bool {
    resource.resource_type == BROKER
        && !resource.resource_name.is_empty()
        && resource.configuration_keys.iter().flatten().any(|key| **key == *wanted)
}

async fn report_row<S: ShardSys>(shard: &Shard<S>, access: &Access<'_>) -> DescribeConfigsResourceResult {
    let mut report = node_report::collect(shard).await;
    let Blocked { below_min_isr, offline_logs, full_windows } = &mut report.usage.blocked;
    for (affected, kind) in
        [(below_min_isr, ResourceType::TOPIC), (offline_logs, ResourceType::TOPIC), (full_windows, ResourceType::GROUP)]
    {
        affected.names.retain(|name| access.lists(kind, name));
    }
    if let Some(remote) = &mut report.usage.remote {
        // DescribeLogDirs names all topics to a user with that right.
        let shows_errors = access.cluster(Operation::DESCRIBE).is_ok();
        remote.redact(&|name| access.lists(ResourceType::TOPIC, name), shows_errors);
    }
    unlisted_row(REPORT_KEY.into(), report.into_text())
}

pub(super) fn unlisted_row(name: KafkaString, value: Option<String>) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult {
        name,
        value: value.map(Into::into),
        read_only: true,
        config_source: ConfigSource::Default as i8,
        config_type: ConfigType::String as i8,
        ..Default::default()
    }
}

/// Writes the fields before the results: the throttle time, and their count.
fn write_head(writer: &mut Writer, count: usize, version: i16) -> Result<(), EncodeError> {
    writer.i32(0);
    writer.array_length(count, version >= VERSION_FLEXIBLE)
}

/// The bytes after the results: no tagged fields.
fn tail(version: i16) -> &'static [u8] {
    if version >= VERSION_FLEXIBLE { &[0] } else { &[] }
}

fn encode(result: DescribeConfigsResult, version: i16) -> Result<Bytes, EncodeError> {
    let (mut head, mut whole) = (Writer::new(), Writer::new());
    write_head(&mut head, 1, version)?;
    DescribeConfigsResponse { results: vec![result], throttle_time_ms: 0 }.encode(&mut whole, version)?;
    let end = whole.len() - tail(version).len();
    Ok(whole.into_bytes().slice(head.len()..end))
}

/// Loggers and their levels (KIP-412).
fn loggers<S: ShardSys>(
    shard: &Shard<S>,
    request: &Request,
    resource: &DescribeConfigsResource,
) -> DescribeConfigsResult {
    let name = &*resource.resource_name;
    let node = shard.settings.config.node_id.to_string();
    let problem = if name.is_empty() {
        Some("Broker id must not be empty".to_owned())
    } else if name.parse::<i32>().is_err() {
        Some(format!("Broker id must be an integer, but it is: {name}"))
    } else if shard.view(request.origin).node_name(name) != node {
        Some(format!("Unexpected broker id, expected {node} but received {name}"))
    } else {
        None
    };
    let is_wanted = |logger: &str| match &resource.configuration_keys {
        None => true,
        Some(keys) => keys.iter().any(|key| **key == *logger),
    };
    let levels = shard.settings.log.levels();
    let configs = levels.all().filter(|(logger, _)| problem.is_none() && is_wanted(logger));
    let configs = configs.map(|(logger, level)| DescribeConfigsResourceResult {
        name: logger.to_owned().into(),
        value: Some(level.to_string().into()),
        config_source: LOGGER_SOURCE,
        ..Default::default()
    });
    DescribeConfigsResult {
        configs: configs.collect(),
        error_code: if problem.is_some() { ErrorCode::INVALID_REQUEST } else { ErrorCode::NONE },
        error_message: Some(problem.unwrap_or_default().into()),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
    }
}

fn rows<S: ShardSys>(
    shard: &Shard<S>,
    request: &Request,
    resource: &DescribeConfigsResource,
) -> Result<Vec<ConfigRow>, (ErrorCode, String)> {
    let name = &*resource.resource_name;
    let keys: Option<Vec<&str>> =
        resource.configuration_keys.as_ref().map(|keys| keys.iter().map(|key| &**key).collect());
    let keys = keys.as_deref();
    let catalog = shard.catalog();
    let broker = &catalog.broker;
    match resource.resource_type {
        TOPIC => {
            if let Err(error) = corelane_core::metadata::check_topic_name(name) {
                return Err((ErrorCode::INVALID_TOPIC_EXCEPTION, error.to_string()));
            }
            let topic = catalog.topic_by_name(name);
            let topic = topic.ok_or((ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, String::new()))?;
            Ok(describe_topic(broker, &topic.settings.overrides, keys))
        }
        // The default for all brokers shows only settings that were changed at run time.
        BROKER if name.is_empty() => Ok(describe_all_brokers(broker, keys)),
        BROKER if shard.view(request.origin).node_name(name) == broker.node_id.to_string() => {
            Ok(describe_broker(broker, keys))
        }
        BROKER if name.parse::<i32>().is_err() => {
            Err((ErrorCode::INVALID_REQUEST, format!("Broker id must be an integer, but it is: {name}")))
        }
        BROKER => Err((
            ErrorCode::INVALID_REQUEST,
            format!("Unexpected broker id, expected {} or empty string, but received {name}", broker.node_id),
        )),
        CLIENT_METRICS if name.is_empty() => {
            Err((ErrorCode::INVALID_REQUEST, "Client metrics subscription name must not be empty".to_owned()))
        }
        CLIENT_METRICS => {
            let resource = ConfigResource { kind: ConfigResourceKind::CLIENT_METRICS, name: name.to_owned() };
            let none = Arc::default();
            Ok(describe_client_metrics(catalog.image.config(&resource).unwrap_or(&none), keys))
        }
        GROUP if name.is_empty() => Err((ErrorCode::INVALID_REQUEST, "Group name must not be empty".to_owned())),
        GROUP => {
            let group = ConfigResource { kind: ConfigResourceKind::GROUP, name: name.to_owned() };
            let none = Arc::default();
            Ok(describe_group(broker, catalog.image.config(&group).unwrap_or(&none), keys))
        }
        other => Err((ErrorCode::INVALID_REQUEST, format!("Unsupported resource type: {other}"))),
    }
}

fn config(row: ConfigRow, include_synonyms: bool, version: i16) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult {
        name: row.name.into(),
        value: row.value.map(Into::into),
        read_only: row.read_only,
        config_source: row.source as i8,
        is_sensitive: row.is_sensitive,
        synonyms: if include_synonyms {
            row.synonyms
                .into_iter()
                .map(|synonym| DescribeConfigsSynonym {
                    name: synonym.name.into(),
                    value: synonym.value.map(Into::into),
                    source: synonym.source as i8,
                })
                .collect()
        } else {
            Vec::new()
        },
        config_type: row.kind as i8,
        documentation: None,
        // Version 0 has no sources.
        is_default: version == 0 && row.source == ConfigSource::Default,
    }
}
