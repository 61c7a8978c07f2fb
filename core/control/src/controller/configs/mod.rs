//! Turns requests to change settings into metadata records.
//!
//! AlterConfigs replaces all settings of a resource, and IncrementalAlterConfigs (KIP-339) changes some. Checks run in
//! Kafka's order. Only changed settings are validated individually, so one that another broker stored does not block
//! the others.
//!
//! In Kafka the broker that receives the request validates broker settings, and the controller only stores them. Ours
//! validates them too, because a request may come straight to it, or through a broker that runs Kafka.

use std::collections::BTreeMap;

use corelane_core::base::NodeId;
use corelane_core::compact::CompactCollect;
use corelane_core::config::{
    BROKER, BrokerConfig, CLIENT_METRICS, ConfigType, Definition, GROUP, InvalidTopicConfig, TOPIC, find,
    list_elements, queues, validate_broker_config, validate_group_configs, validate_node_config, validate_tiering,
    validate_topic_config, validate_topic_configs,
};
use corelane_core::limits::CONFIG_TEXT_BYTES_MAX;
use corelane_core::metadata::{
    ConfigOverrides, ConfigResource, ConfigResourceKind, MetadataImage, MetadataRecord, check_topic_name,
};
use corelane_core::protocol::records::ConfigRecord;
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};
use corelane_core::telemetry::Subscription;

use super::min_isr::{check_min_isr_change, clear_elr_records};
use super::operation_error::OperationError;
use super::operations::{cancellations, check_change, is_operation};
use super::queues::check_brokers;
use super::share_state_topic::check_topic_setting;
use super::tiering;
use super::topics::{Decision, repeated, too_many_records};

/// Topic settings that only delay uploads. Our brokers ignore them and lose nothing, so a cluster may store them for
/// its Kafka brokers.
const WITHOUT_EFFECT: &[&str] = &["remote.copy.lag.bytes", "remote.copy.lag.ms"];

/// An operation on one setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigOperation<'a> {
    Set(Option<&'a str>),
    /// Restores the default.
    Delete,
    /// Adds these elements to a list.
    Append(Option<&'a str>),
    /// Removes these elements from a list.
    Subtract(Option<&'a str>),
    /// An unknown operation code.
    Unknown(i8),
}

impl<'a> ConfigOperation<'a> {
    /// By the number that IncrementalAlterConfigs carries.
    #[must_use]
    pub fn from_number(number: i8, value: Option<&'a str>) -> Self {
        match number {
            0 => Self::Set(value),
            1 => Self::Delete,
            2 => Self::Append(value),
            3 => Self::Subtract(value),
            other => Self::Unknown(other),
        }
    }

    fn lacks_value(&self) -> bool {
        matches!(self, Self::Set(None) | Self::Append(None) | Self::Subtract(None))
    }
}

/// The operations on the settings of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigAlteration<'a> {
    pub resource: ConfigResource,
    /// Settings by name.
    pub operations: Vec<(&'a str, ConfigOperation<'a>)>,
    /// If true, settings that are not named keep their values. Otherwise they return to their defaults.
    pub incremental: bool,
}

/// Decides a request to alter settings; one answer for each resource, in the order of the request.
///
/// `broker` is the configuration of the controller's node.
pub fn alter_configs(
    image: &MetadataImage,
    wanted: &[ConfigAlteration<'_>],
    broker: &BrokerConfig,
) -> Decision<Result<(), ApiError>> {
    let twice = repeated(wanted.iter().map(|alteration| &alteration.resource));
    let mut records = Vec::new();
    let mut compiled_count = 0;
    let mut answers: Vec<_> = wanted
        .iter()
        .map(|alteration| {
            if twice.contains(&alteration.resource) {
                return Err(invalid_request("Each resource must appear at most once."));
            }
            records.extend(alter(image, alteration, broker, &mut compiled_count)?);
            Ok(())
        })
        .collect();
    records.extend(cancellations(image, broker, &records));
    records.extend(clear_elr_records(image, &records));
    if let Some(error) = too_many_records(&records) {
        records.clear();
        answers.iter_mut().filter(|answer| answer.is_ok()).for_each(|answer| *answer = Err(error.clone()));
    }
    Decision { records, answers }
}

/// Checks the settings of a new topic. `broker` is the configuration of the controller's node.
///
/// # Errors
/// A setting is invalid, two contradict each other, or a Corelane broker would break the promise of one.
pub fn validate_new_topic(broker: &BrokerConfig, configs: &BTreeMap<&str, &str>) -> Result<(), InvalidTopicConfig> {
    configs.iter().try_for_each(|(name, value)| check_of_topic(broker, name, value))?;
    let overrides = configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect_map();
    check_together(broker, &ConfigOverrides::new(), &overrides)
}

/// Checks all settings of a topic, which are to replace those of `before`.
fn check_together(
    broker: &BrokerConfig,
    before: &ConfigOverrides,
    after: &ConfigOverrides,
) -> Result<(), InvalidTopicConfig> {
    validate_topic_configs(broker, after)?;
    Ok(validate_tiering(broker, before, after)?)
}

fn invalid_request(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::INVALID_REQUEST, message)
}

fn invalid_config(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::INVALID_CONFIG, message)
}

fn alter(
    image: &MetadataImage,
    alteration: &ConfigAlteration<'_>,
    broker: &BrokerConfig,
    compiled_count: &mut usize,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let ConfigAlteration { resource, operations, incremental } = alteration;
    if let Some(name) = repeated(operations.iter().map(|(name, _)| *name)).first() {
        return Err(invalid_request(format!("Error due to duplicate config keys: {name}")));
    }
    let without_value = operations.iter().filter(|(_, operation)| operation.lacks_value());
    let without_value: Vec<&str> = without_value.map(|(name, _)| *name).collect();
    if !without_value.is_empty() {
        return Err(invalid_request(format!("Null value not supported for : {}", without_value.join(", "))));
    }
    check_resource(resource, broker)?;
    let none = ConfigOverrides::new();
    let present = image.config(resource).map_or(&none, |overrides| overrides);
    let mut changes: BTreeMap<&str, Option<String>> = BTreeMap::new();
    if !incremental {
        changes.extend(present.keys().filter(|name| !is_operation(resource, name)).map(|name| (name.as_str(), None)));
    }
    for (name, operation) in operations {
        let old = present.get(*name).map(String::as_str);
        let value = new_value(resource, name, *operation, old, broker)?;
        if is_operation(resource, name) {
            // Tools write back all settings that they have read.
            if !incremental && value.as_deref() == old {
                continue;
            }
            check_operation(image, broker, alteration, name, value.as_deref())?;
            if let Some(value) = &value {
                validate_broker_config(broker, name, value, true)
                    .map_err(|error| invalid_request(error.to_string()))?;
            }
        } else if let Some(value) = &value {
            check(image, resource, name, value, broker)?;
        }
        changes.insert(name, value);
    }
    changes.iter().try_for_each(|(name, value)| check_min_isr_change(image, resource, name, value.as_deref()))?;
    if matches!(
        resource.kind,
        ConfigResourceKind::CLIENT_METRICS | ConfigResourceKind::GROUP | ConfigResourceKind::TOPIC
    ) {
        let mut all = present.clone();
        for (name, value) in &changes {
            match value {
                Some(value) => drop(all.insert((*name).to_owned(), value.clone())),
                None => drop(all.remove(*name)),
            }
        }
        let checked = match resource.kind {
            ConfigResourceKind::CLIENT_METRICS => {
                Subscription::check_change(present, &all, compiled_count)?;
                Ok(())
            }
            ConfigResourceKind::GROUP => validate_group_configs(broker, &all).map_err(|error| error.to_string()),
            _ => check_together(broker, present, &all).map_err(|error| error.to_string()),
        };
        checked.map_err(invalid_config)?;
        if resource.kind == ConfigResourceKind::TOPIC {
            tiering::check_change(image, broker, &resource.name, present, &all)?;
        }
    }
    // Kafka validates the settings first, so an invalid one is the error even if the topic does not exist.
    check_existence(image, resource, broker.node_id)?;
    // As in Kafka, a broker setting gets a record even if its value is unchanged. That makes the broker reload a
    // renewed certificate. A queue setting gets one for a node whose snapshot Kafka has written without it.
    let is_renewed = |name: &str| resource.kind == ConfigResourceKind::BROKER || name.starts_with(queues::PREFIX);
    let changed = changes.into_iter().filter(|(name, value)| is_renewed(name) || present.get(*name) != value.as_ref());
    // The records share the name of the resource, which may be long.
    let resource_name = KafkaString::copied(&resource.name);
    let record = |(name, value): (&str, Option<String>)| {
        let name = KafkaString::copied(name);
        let value = value.map(Into::into);
        ConfigRecord { resource_type: resource.kind.0, resource_name: resource_name.clone(), name, value }.into()
    };
    Ok(changed.map(record).collect())
}

fn check_operation(
    image: &MetadataImage,
    broker: &BrokerConfig,
    alteration: &ConfigAlteration<'_>,
    name: &str,
    value: Option<&str>,
) -> Result<(), OperationError> {
    if name.len().max(value.map_or(0, str::len)) > CONFIG_TEXT_BYTES_MAX {
        return Err(OperationError::TooLong);
    }
    if value.is_some() && !(alteration.incremental && alteration.resource.name.is_empty()) {
        return Err(OperationError::WrongRequest);
    }
    check_change(image, broker, name, value)
}

fn check_existence(image: &MetadataImage, resource: &ConfigResource, controller: NodeId) -> Result<(), ApiError> {
    let name = &resource.name;
    let is_registered = |id: NodeId| {
        id == controller || image.broker(id).is_some() || image.controllers().any(|other| other.controller_id == id)
    };
    match (resource.kind, name.parse().map(NodeId)) {
        (ConfigResourceKind::TOPIC, _) if image.topic(name).is_none() => {
            Err(ApiError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, format!("The topic '{name}' does not exist.")))
        }
        (ConfigResourceKind::BROKER, Ok(id)) if !is_registered(id) => {
            Err(ApiError::new(ErrorCode::BROKER_ID_NOT_REGISTERED, format!("No node with id {id} found.")))
        }
        // No broker reads such settings. Stored ones can still be removed.
        (ConfigResourceKind::BROKER, Ok(id)) if *name != id.to_string() && image.config(resource).is_none() => {
            Err(invalid_request(format!("Write the broker id as {id}, without a sign or leading zeros.")))
        }
        _ => Ok(()),
    }
}

fn check_resource(resource: &ConfigResource, broker: &BrokerConfig) -> Result<(), ApiError> {
    let name = &resource.name;
    let node = broker.node_id;
    match resource.kind {
        ConfigResourceKind::TOPIC if name.is_empty() => {
            Err(invalid_request("Default topic resources are not allowed."))
        }
        ConfigResourceKind::TOPIC => {
            check_topic_name(name).map_err(|error| ApiError::new(ErrorCode::INVALID_TOPIC_EXCEPTION, error.to_string()))
        }
        ConfigResourceKind::BROKER if name.is_empty() || *name == node.to_string() => Ok(()),
        ConfigResourceKind::BROKER if broker.takes_members() => match name.parse::<i32>() {
            Ok(0..) => Ok(()),
            Ok(_) => Err(invalid_request("Invalid negative broker ID.")),
            Err(_) => Err(invalid_request("Unable to parse broker name as a base 10 number.")),
        },
        ConfigResourceKind::BROKER if name.parse::<i32>().is_err() => {
            Err(invalid_request(format!("Node id must be an integer, but it is: {name}")))
        }
        ConfigResourceKind::BROKER => {
            Err(invalid_request(format!("Unexpected broker id, expected {node}, but received {name}")))
        }
        ConfigResourceKind::BROKER_LOGGER => Err(invalid_request(
            "Unknown resource type 8: the levels of loggers are changed one by one, with IncrementalAlterConfigs"
                .to_owned(),
        )),
        ConfigResourceKind::GROUP if name.is_empty() => {
            Err(invalid_request("Default group resources are not allowed."))
        }
        ConfigResourceKind::CLIENT_METRICS if name.is_empty() => {
            Err(invalid_request("Subscription name can't be empty"))
        }
        ConfigResourceKind::CLIENT_METRICS | ConfigResourceKind::GROUP => Ok(()),
        ConfigResourceKind(number) => Err(invalid_request(format!("Unknown resource type {number}"))),
    }
}

fn definition(kind: ConfigResourceKind, name: &str) -> Option<&'static Definition> {
    let table = match kind {
        ConfigResourceKind::TOPIC => TOPIC,
        ConfigResourceKind::CLIENT_METRICS => CLIENT_METRICS,
        ConfigResourceKind::GROUP => GROUP,
        _ => BROKER,
    };
    find(table, name)
}

/// The value that an operation results in; `None` is the default.
fn new_value(
    resource: &ConfigResource,
    name: &str,
    operation: ConfigOperation<'_>,
    old: Option<&str>,
    broker: &BrokerConfig,
) -> Result<Option<String>, ApiError> {
    let elements = match operation {
        ConfigOperation::Set(value) => return Ok(value.map(str::to_owned)),
        ConfigOperation::Delete => return Ok(None),
        ConfigOperation::Unknown(number) => {
            return Err(invalid_request(format!(
                "Unknown operations type {number}; there are 0 (set), 1 (delete), 2 (append) and 3 (subtract)"
            )));
        }
        ConfigOperation::Append(elements) | ConfigOperation::Subtract(elements) => elements.unwrap_or_default(),
    };
    let kind = resource.kind;
    let known = definition(kind, name);
    let list = known.filter(|definition| definition.kind == ConfigType::List).ok_or_else(|| {
        let verb = if matches!(operation, ConfigOperation::Append(_)) { "append" } else { "subtract" };
        invalid_config(match kind {
            ConfigResourceKind::BROKER if known.is_none() => format!("Unknown config name: {name}"),
            ConfigResourceKind::BROKER => format!("Config value {verb} is not allowed for config key: {name}"),
            _ => format!("Can't {} to key {name} because its type is not LIST.", verb.to_uppercase()),
        })
    })?;
    // Without an override, the list starts from the broker's value or the default.
    let inherited = || list.inherits.iter().find_map(|name| broker.set(name)).or(list.default);
    let own = match kind {
        ConfigResourceKind::BROKER if concerns_other_nodes(resource, broker) => list.default,
        ConfigResourceKind::BROKER => broker.value(name),
        _ => inherited(),
    };
    let mut result: Vec<&str> = list_elements(old.or(own).unwrap_or_default()).collect();
    match operation {
        ConfigOperation::Append(_) => {
            let mut present = result.iter().copied().collect_set();
            result.extend(list_elements(elements).filter(|element| present.insert(element)));
        }
        _ => {
            let gone = list_elements(elements).collect_set();
            result.retain(|element| !gone.contains(element));
        }
    }
    Ok(Some(result.join(",")))
}

fn check(
    image: &MetadataImage,
    resource: &ConfigResource,
    name: &str,
    value: &str,
    broker: &BrokerConfig,
) -> Result<(), ApiError> {
    // Kafka cannot read longer strings from its metadata log.
    if name.len().max(value.len()) > CONFIG_TEXT_BYTES_MAX {
        return Err(invalid_config(format!("a setting is longer than {CONFIG_TEXT_BYTES_MAX} bytes")));
    }
    match resource.kind {
        ConfigResourceKind::TOPIC => {
            check_of_topic(broker, name, value).map_err(|error| invalid_config(error.to_string()))?;
            check_topic_setting(&resource.name, name, value)
        }
        // `alter` validates these two as a whole.
        ConfigResourceKind::CLIENT_METRICS => Ok(()),
        ConfigResourceKind::GROUP => check_brokers(image, name, value),
        _ => validate_node_config(image, broker, &resource.name, name, value)
            .map_err(|error| ApiError::new(error.code(), error.to_string())),
    }
}

fn check_of_topic(broker: &BrokerConfig, name: &str, value: &str) -> Result<(), InvalidTopicConfig> {
    match validate_topic_config(name, value) {
        Err(InvalidTopicConfig::DefaultOnly { .. }) if broker.takes_members() && WITHOUT_EFFECT.contains(&name) => {
            Ok(())
        }
        checked => checked,
    }
}

/// Whether the settings of a broker resource hold for a node other than the controller's.
fn concerns_other_nodes(resource: &ConfigResource, broker: &BrokerConfig) -> bool {
    broker.takes_members() && resource.name != broker.node_id.to_string()
}

#[cfg(test)]
mod tests;
