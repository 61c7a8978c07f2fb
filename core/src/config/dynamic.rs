//! Dynamic broker settings: which ones can change at run time, and to which values.
//!
//! Kafka keeps them in the metadata log, for one broker or for all. Those that have an effect here are applied at once.
//! The others are stored and described, so that infrastructure scripts work and the settings take effect wherever the
//! data directory is used next.

use super::broker::BrokerConfig;
use super::broker_table::{BROKER, OPERATION, THROTTLES};
use super::connections::{self, InvalidHostLimit};
use super::definition::{Definition, Dynamic, Effect, InvalidUpdate, find, normalize};
use super::disks::{self, CORDONS_SETTING, InvalidCordon};
use super::roles::NodeKind;
use super::security::{SecurityProtocol, definition_of};
use super::tls::{STORES, is_of_store};
use super::web::CONNECT_PREFIX;
use super::{authorizer, foreign, providers};
use crate::base::NodeId;
use crate::metadata::{MetadataImage, healing};
use crate::protocol::ErrorCode;

/// Why a broker setting cannot be changed at run time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBrokerConfig {
    #[error("These security configs can be dynamically updated only per-listener using the listener prefix: [{0}]")]
    NeedsListenerPrefix(String),
    #[error("Cannot update these configs dynamically: [{0}]; set it in the broker's file and restart")]
    ReadOnly(String),
    #[error("Cannot update these configs at default cluster level, broker id must be specified: [{0}]")]
    NeedsBrokerId(String),
    /// Kafka can change it at run time, but this broker cannot.
    #[error("{0} cannot change while this broker runs; set it in its file and restart")]
    NeedsRestart(String),
    #[error("{name} has no effect in this version; only its default {default} is accepted")]
    DefaultOnly { name: &'static str, default: &'static str },
    #[error("{0}: config providers act only in the broker's file; put the placeholder there, or set the value itself")]
    Placeholder(String),
    #[error("the controllers run Kafka or an older Corelane, and would not carry this out")]
    OlderControllers,
    #[error(transparent)]
    Value(#[from] InvalidUpdate),
    #[error(transparent)]
    Cordon(#[from] InvalidCordon),
    #[error("{name}: {0}", name = connections::OF_HOSTS)]
    HostLimit(#[from] InvalidHostLimit),
    #[error("{name} must be {comparison} than or equal to {limit}, which is {allowed}")]
    OutOfBounds { name: &'static str, comparison: &'static str, limit: &'static str, allowed: i64 },
}

impl InvalidBrokerConfig {
    /// The code that Kafka has: INVALID_CONFIG where its controller refuses, INVALID_REQUEST where its broker does.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Cordon(InvalidCordon::OldMetadata | InvalidCordon::Unchecked(_)) => ErrorCode::INVALID_CONFIG,
            _ => ErrorCode::INVALID_REQUEST,
        }
    }
}

/// Connection limits, which can be set per listener at run time.
const OF_CONNECTIONS: &[&str] = &[connections::COUNT, connections::RATE];

fn known(name: &str) -> Option<&'static Definition> {
    find(BROKER, name).filter(|definition| definition.is_offered()).or_else(|| find(THROTTLES, name))
}

/// The effective value of a setting from the metadata. `None` if it cannot change at run time or is invalid.
pub(super) fn stored(broker: &BrokerConfig, name: &str, value: &str, for_all: bool) -> Option<String> {
    check_placeholders(broker, name, value).ok()?;
    let Some(definition) = known(name) else { return Some(value.to_owned()) };
    let can_change = match definition.dynamic {
        Dynamic::No => false,
        Dynamic::PerBroker => !for_all && (definition.effect != Effect::Acts || name == CORDONS_SETTING),
        Dynamic::ClusterWide => true,
    };
    definition.check(value).ok().filter(|_| can_change)
}

/// Whether a client can give this setting a new value for one running broker. DescribeConfigs follows Kafka, and calls
/// more settings writable.
#[must_use]
pub fn can_change_at_run_time(name: &str) -> bool {
    let Some(definition) = known(name).filter(|_| !STORES.contains(&name)) else { return false };
    let is_accepted = |kind| match definition.effect_on(kind) {
        Effect::Acts => definition.dynamic == Dynamic::ClusterWide || name == CORDONS_SETTING,
        Effect::Idle(_) => definition.dynamic != Dynamic::No,
        Effect::DefaultOnly => false,
    };
    [NodeKind::Single, NodeKind::Broker, NodeKind::Combined].into_iter().all(is_accepted)
}

/// Nothing resolves a placeholder that a client has set, and its text must not act either.
fn check_placeholders(broker: &BrokerConfig, name: &str, value: &str) -> Result<(), InvalidBrokerConfig> {
    let acts = |definition: &Definition| definition.effect_on(kind_for_changes(broker)) == Effect::Acts;
    if broker.providers.has_placeholder(value) && definition_of(name).or_else(|| known(name)).is_some_and(acts) {
        return Err(InvalidBrokerConfig::Placeholder(name.to_owned()));
    }
    Ok(())
}

/// Checks a setting for the node with the id `node`, or for all if that is empty. `own` is the node that checks.
///
/// # Errors
/// As [`validate_broker_config`], as far as `own` can know.
pub fn validate_node_config(
    image: &MetadataImage,
    own: &BrokerConfig,
    node: &str,
    name: &str,
    value: &str,
) -> Result<(), InvalidBrokerConfig> {
    if name.starts_with(OPERATION.name) && !image.controllers().any(|it| image.knows_operations(it.controller_id)) {
        return Err(InvalidBrokerConfig::OlderControllers);
    }
    if name.starts_with(healing::PREFIX) && !image.controllers().any(|it| image.controller_heals(it.controller_id)) {
        return Err(InvalidBrokerConfig::OlderControllers);
    }
    // This runs for each setting, and the id may have thousands of leading zeros.
    let id = if node.starts_with("00") || node.starts_with(['+', '-']) { None } else { node.parse().ok() };
    let other = id.map(NodeId).filter(|id| *id != own.node_id);
    if name == CORDONS_SETTING && !value.trim().is_empty() {
        disks::check_support(image)?;
    }
    match (validate_broker_config(own, name, value, node.is_empty()), other) {
        // The bounds and the directories are in the other node's file.
        (
            Err(InvalidBrokerConfig::OutOfBounds { .. } | InvalidBrokerConfig::Cordon(InvalidCordon::Unknown { .. })),
            Some(_),
        ) => Ok(()),
        // Kafka may be able to apply the setting.
        (
            Err(
                InvalidBrokerConfig::NeedsRestart(_)
                | InvalidBrokerConfig::DefaultOnly { .. }
                | InvalidBrokerConfig::Placeholder(_),
            ),
            Some(id),
        ) if !runs_corelane(image, id) => Ok(()),
        (checked, _) => checked,
    }
}

/// Our nodes register features that Kafka does not have.
fn runs_corelane(image: &MetadataImage, id: NodeId) -> bool {
    let is_ours = |feature: &str| feature.starts_with("corelane.");
    match image.broker(id) {
        Some(broker) => broker.features.iter().any(|it| is_ours(&it.name)),
        None => image.controllers().any(|it| it.controller_id == id && it.features.iter().any(|it| is_ours(&it.name))),
    }
}

/// Checks a setting of `broker` that a client sets while it runs. `for_all` says that it is to hold for every broker.
///
/// As in Kafka, names that it does not know are accepted: plug-ins may have them.
///
/// # Errors
/// The setting cannot change at run time, the value is invalid, or ignoring it would affect access control.
pub fn validate_broker_config(
    broker: &BrokerConfig,
    name: &str,
    value: &str,
    for_all: bool,
) -> Result<(), InvalidBrokerConfig> {
    check_placeholders(broker, name, value)?;
    if name.starts_with(CONNECT_PREFIX) {
        return Err(InvalidBrokerConfig::ReadOnly(name.to_owned()));
    }
    if authorizer::reads(name) || broker.is_of_object_store(name) {
        return Err(InvalidBrokerConfig::NeedsRestart(name.to_owned()));
    }
    let Some(definition) = known(name) else {
        // Kafka 4.3 stores the settings of later releases as unknown names. A file's checks hold for them too.
        return match find(BROKER, name) {
            Some(later) => check_value(broker, later, value),
            None => check_of_listener(broker, name, value, for_all),
        };
    };
    if STORES.contains(&name) {
        return Err(InvalidBrokerConfig::NeedsListenerPrefix(name.to_owned()));
    }
    match definition.dynamic {
        Dynamic::No => return Err(InvalidBrokerConfig::ReadOnly(name.to_owned())),
        Dynamic::PerBroker if for_all => return Err(InvalidBrokerConfig::NeedsBrokerId(name.to_owned())),
        Dynamic::PerBroker | Dynamic::ClusterWide => {}
    }
    check_value(broker, definition, value)
}

fn check_value(broker: &BrokerConfig, definition: &Definition, value: &str) -> Result<(), InvalidBrokerConfig> {
    let name = definition.name;
    let value = definition.check_new(value)?;
    let at_default = definition.default.is_some_and(|default| normalize(definition, default) == value);
    match definition.effect_on(kind_for_changes(broker)) {
        Effect::Acts if name == CORDONS_SETTING => Ok(disks::check_cordons(&value, &broker.log_dirs)?),
        Effect::Acts if definition.dynamic == Dynamic::ClusterWide => check_bounds(broker, name, &value),
        Effect::Acts => Err(InvalidBrokerConfig::NeedsRestart(name.to_owned())),
        Effect::DefaultOnly if !at_default => Err(InvalidBrokerConfig::DefaultOnly {
            name: definition.name,
            default: definition.default.unwrap_or("null"),
        }),
        Effect::Idle(_) | Effect::DefaultOnly => Ok(()),
    }
}

/// The kind of node by which a change is judged. A controller stores settings for its brokers too.
fn kind_for_changes(node: &BrokerConfig) -> NodeKind {
    if node.is_broker { node.kind() } else { NodeKind::Combined }
}

/// Checks a setting with a listener prefix. Kafka stores these but applies only key stores and trust stores. The others
/// are rejected on a secure listener, because the user expects them to change who can connect.
fn check_of_listener(broker: &BrokerConfig, name: &str, value: &str, for_all: bool) -> Result<(), InvalidBrokerConfig> {
    if broker.listener_of_store(name).is_some() {
        if for_all {
            return Err(InvalidBrokerConfig::NeedsBrokerId(name.to_owned()));
        }
        let checked = definition_of(name).map_or(Ok(()), |definition| definition.check_new(value).map(drop));
        return Ok(checked?);
    }
    let is_secure =
        |listener: usize| broker.security.get(listener).is_some_and(|it| it.protocol != SecurityProtocol::Plaintext);
    let of_listener = broker.listeners.iter().position(|listener| name.starts_with(&listener.settings_prefix()));
    // A listener that this node lacks may be a secure one of another node, which can renew its own stores.
    let is_ignored_elsewhere = broker.kind() != NodeKind::Single && (for_all || !is_of_store(name));
    match definition_of(name) {
        Some(definition) if OF_CONNECTIONS.contains(&definition.name) => Ok(definition.check_new(value).map(drop)?),
        Some(definition)
            if of_listener.map_or(is_ignored_elsewhere, is_secure) && definition.effect == Effect::Acts =>
        {
            Err(InvalidBrokerConfig::NeedsRestart(name.to_owned()))
        }
        Some(definition) => Ok(definition.check_new(value).map(drop)?),
        None => Ok(()),
    }
}

/// Why a setting has no effect here; `None` if it has one. Only broker settings can have names that are in no table.
#[must_use]
pub fn why_idle(table: &'static [Definition], name: &str, node: &BrokerConfig) -> Option<String> {
    let kind = kind_for_changes(node);
    match find(table, name).or_else(|| find(THROTTLES, name)).map(|definition| definition.effect_on(kind)) {
        _ if providers::is_declaration(name) => Some("config providers act only in the broker's file".to_owned()),
        None if is_of_store(name) || name.starts_with(OPERATION.name) => None,
        None => Some(foreign::reason(name)),
        Some(Effect::Idle(reason)) => Some(reason.to_owned()),
        Some(Effect::Acts | Effect::DefaultOnly) => None,
    }
}

/// Checks a value against its bounds, which are static settings.
fn check_bounds(broker: &BrokerConfig, name: &str, value: &str) -> Result<(), InvalidBrokerConfig> {
    const INTERVALS: [[&str; 3]; 3] = [
        [
            "group.consumer.assignment.interval.ms",
            "group.consumer.min.assignment.interval.ms",
            "group.consumer.max.assignment.interval.ms",
        ],
        [
            "group.share.assignment.interval.ms",
            "group.share.min.assignment.interval.ms",
            "group.share.max.assignment.interval.ms",
        ],
        [
            "group.streams.assignment.interval.ms",
            "group.streams.min.assignment.interval.ms",
            "group.streams.max.assignment.interval.ms",
        ],
    ];
    if name == connections::OF_HOSTS {
        return Ok(connections::hosts(value).map(drop)?);
    }
    let Some([name, min, max]) = INTERVALS.into_iter().find(|[interval, ..]| *interval == name) else { return Ok(()) };
    let bound = |name: &str| -> i64 { broker.value(name).and_then(|text| text.parse().ok()).unwrap_or_default() };
    let Ok(value) = value.parse::<i64>() else { return Ok(()) };
    for (limit, is_beyond, comparison) in [(min, value < bound(min), "greater"), (max, value > bound(max), "less")] {
        if is_beyond {
            return Err(InvalidBrokerConfig::OutOfBounds { name, comparison, limit, allowed: bound(limit) });
        }
    }
    Ok(())
}
