//! Turns requests to change settings into metadata records.
//!
//! AlterConfigs replaces all settings of a resource, and IncrementalAlterConfigs (KIP-339) changes some. Checks run in
//! Kafka's order. Only changed settings are validated individually, so one that another broker stored does not block
//! the others.

use std::collections::{BTreeMap, BTreeSet};

use super::topics::{Decision, repeated, too_many_records};
use crate::base::NodeId;
use crate::config::{
    BROKER, BrokerConfig, CLIENT_METRICS, ConfigType, Definition, GROUP, TOPIC, find, list_elements,
    validate_broker_config, validate_group_configs, validate_topic_config, validate_topic_configs,
};
use crate::limits::CONFIG_TEXT_BYTES_MAX;
use crate::metadata::{
    ConfigOverrides, ConfigResource, ConfigResourceKind, MetadataImage, MetadataRecord, check_topic_name,
};
use crate::protocol::{ApiError, ErrorCode};
use crate::telemetry::Subscription;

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
/// `broker` is the static configuration of this node, which is the only broker.
pub fn alter_configs(
    image: &MetadataImage,
    wanted: &[ConfigAlteration<'_>],
    validate_only: bool,
    broker: &BrokerConfig,
) -> Decision<Result<(), ApiError>> {
    let twice = repeated(wanted.iter().map(|alteration| &alteration.resource));
    let mut records = Vec::new();
    let mut answers: Vec<_> = wanted
        .iter()
        .map(|alteration| {
            if twice.contains(&alteration.resource) {
                return Err(invalid_request("Each resource must appear at most once."));
            }
            records.extend(alter(image, alteration, broker)?);
            Ok(())
        })
        .collect();
    if let Some(error) = too_many_records(&records) {
        records.clear();
        answers.iter_mut().filter(|answer| answer.is_ok()).for_each(|answer| *answer = Err(error.clone()));
    }
    if validate_only {
        records.clear();
    }
    Decision { records, answers }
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
    check_resource(resource, broker.node_id)?;
    let none = ConfigOverrides::new();
    let present = image.config(resource).map_or(&none, |overrides| overrides);
    let mut changes: BTreeMap<&str, Option<String>> = BTreeMap::new();
    if !incremental {
        changes.extend(present.keys().map(|name| (name.as_str(), None)));
    }
    for (name, operation) in operations {
        let old = present.get(*name).map(String::as_str);
        let value = new_value(resource.kind, name, *operation, old, broker)?;
        if let Some(value) = &value {
            check(resource, name, value, broker)?;
        }
        changes.insert(name, value);
    }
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
                Subscription::parse(&all)?;
                Ok(())
            }
            ConfigResourceKind::GROUP => validate_group_configs(broker, &all).map_err(|error| error.to_string()),
            _ => validate_topic_configs(broker, &all).map_err(|error| error.to_string()),
        };
        checked.map_err(invalid_config)?;
    }
    // Kafka validates the settings first, so an invalid one is the error even if the topic does not exist.
    if resource.kind == ConfigResourceKind::TOPIC && image.topic(&resource.name).is_none() {
        let message = format!("The topic '{}' does not exist.", resource.name);
        return Err(ApiError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message));
    }
    // As in Kafka, a broker setting gets a record even if its value is unchanged. That makes the broker reload a
    // renewed certificate.
    let is_renewed = |value: &Option<String>| resource.kind == ConfigResourceKind::BROKER && value.is_some();
    let changed = changes.into_iter().filter(|(name, value)| is_renewed(value) || present.get(*name) != value.as_ref());
    let record = |(name, value): (&str, Option<String>)| MetadataRecord::config(resource, name, value.as_deref());
    Ok(changed.map(record).collect())
}

fn check_resource(resource: &ConfigResource, node: NodeId) -> Result<(), ApiError> {
    let name = &resource.name;
    match resource.kind {
        ConfigResourceKind::TOPIC if name.is_empty() => {
            Err(invalid_request("Default topic resources are not allowed."))
        }
        ConfigResourceKind::TOPIC => {
            check_topic_name(name).map_err(|error| ApiError::new(ErrorCode::INVALID_TOPIC_EXCEPTION, error.to_string()))
        }
        ConfigResourceKind::BROKER if name.is_empty() || *name == node.to_string() => Ok(()),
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
    kind: ConfigResourceKind,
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
    let own = if kind == ConfigResourceKind::BROKER { broker.value(name) } else { inherited() };
    let mut result: Vec<&str> = list_elements(old.or(own).unwrap_or_default()).collect();
    match operation {
        ConfigOperation::Append(_) => {
            for element in list_elements(elements) {
                if !result.contains(&element) {
                    result.push(element);
                }
            }
        }
        _ => {
            let gone: BTreeSet<&str> = list_elements(elements).collect();
            result.retain(|element| !gone.contains(element));
        }
    }
    Ok(Some(result.join(",")))
}

fn check(resource: &ConfigResource, name: &str, value: &str, broker: &BrokerConfig) -> Result<(), ApiError> {
    // Kafka cannot read longer strings from its metadata log.
    if name.len().max(value.len()) > CONFIG_TEXT_BYTES_MAX {
        return Err(invalid_config(format!("a setting is longer than {CONFIG_TEXT_BYTES_MAX} bytes")));
    }
    match resource.kind {
        ConfigResourceKind::TOPIC => {
            validate_topic_config(name, value).map_err(|error| invalid_config(error.to_string()))
        }
        // `alter` validates these as a whole.
        ConfigResourceKind::CLIENT_METRICS | ConfigResourceKind::GROUP => Ok(()),
        _ => {
            let for_all = resource.name.is_empty();
            validate_broker_config(broker, name, value, for_all).map_err(|error| invalid_request(error.to_string()))
        }
    }
}

#[cfg(test)]
mod tests;
