//! The rows of a DescribeConfigs response.

use super::broker::BrokerConfig;
use super::broker_table::{BROKER, OPERATION, THROTTLES};
use super::definition::{ConfigType, Definition, Dynamic, find};
use super::group_table::{CLIENT_METRICS, GROUP, GroupOverrides};
use super::queues;
use super::topic::{TopicOverrides, effective};
use super::topic_table::{DELETION_PROTECTION, TOPIC};

/// Where a value comes from; the numbers are those that DescribeConfigs carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    /// Set on the topic.
    Topic = 1,
    /// Set on this broker while it ran.
    DynamicBroker = 2,
    /// Set on all brokers while they ran.
    DynamicDefaultBroker = 3,
    /// Set in the broker's file or on its command line.
    StaticBroker = 4,
    Default = 5,
    /// Set on the subscription to client metrics.
    ClientMetrics = 7,
    /// Set on the group.
    Group = 8,
}

/// The sources of a broker setting, highest precedence first.
pub(super) const SET_BY: [ConfigSource; 3] =
    [ConfigSource::DynamicBroker, ConfigSource::DynamicDefaultBroker, ConfigSource::StaticBroker];

/// One of the candidates for a row's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub name: String,
    /// Its value; none if it is null or must not be shown.
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// One row of a DescribeConfigs response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigRow {
    pub name: String,
    /// Its value; none if it is null or must not be shown.
    pub value: Option<String>,
    pub source: ConfigSource,
    /// The value must not be shown.
    pub is_sensitive: bool,
    /// It cannot be changed while the broker runs.
    pub read_only: bool,
    pub kind: ConfigType,
    /// The candidates for the value, highest precedence first.
    pub synonyms: Vec<ConfigSynonym>,
}

/// A setting of Kafka 4.4 that acts is shown only where it is set or asked for, so that lists are those of Kafka 4.3.
/// So is the one topic setting of our own.
fn shown(
    table: &'static [Definition],
    wanted: Option<&[&str]>,
    is_set: impl Fn(&str) -> bool,
) -> impl Iterator<Item = &'static Definition> {
    let wanted: Option<Vec<String>> = wanted.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
    let is_asked = wanted.is_some();
    table
        .iter()
        .filter(|definition| !definition.internal && definition.is_offered())
        .filter(move |definition| {
            !(definition.since_4_4 || definition.name == DELETION_PROTECTION) || is_asked || is_set(definition.name)
        })
        .filter(move |definition| wanted.as_ref().is_none_or(|names| names.iter().any(|name| name == definition.name)))
}

/// Rows of a topic: all of them, or those of `wanted` that exist.
#[must_use]
pub fn describe_topic(broker: &BrokerConfig, overrides: &TopicOverrides, wanted: Option<&[&str]>) -> Vec<ConfigRow> {
    shown(TOPIC, wanted, |name| overrides.contains_key(name))
        .map(|definition| {
            let name = definition.name;
            let own = overrides.get(name).map(|value| {
                let value = Some(value.clone());
                ConfigSynonym { name: name.to_owned(), value, source: ConfigSource::Topic }
            });
            let synonyms: Vec<_> = own.into_iter().chain(broker_synonyms(broker, definition.inherits)).collect();
            ConfigRow {
                name: name.to_owned(),
                value: effective(broker, overrides, name),
                source: source_of(&synonyms),
                is_sensitive: false,
                read_only: false,
                kind: definition.kind,
                synonyms,
            }
        })
        .collect()
}

/// Rows of this broker: all of them, or those of `wanted` that exist. Configured names that Kafka does not know come
/// last. Their values are hidden, because they may be a plug-in's passwords.
#[must_use]
pub fn describe_broker(broker: &BrokerConfig, wanted: Option<&[&str]>) -> Vec<ConfigRow> {
    let others = broker.names_set().filter(|name| find(BROKER, name).is_none());
    let others = others.filter(|name| wanted.is_none_or(|wanted| wanted.contains(name)));
    let known = shown(BROKER, wanted, |name| broker.set(name).is_some()).map(|definition| definition.name);
    known.chain(others).map(|name| describe_setting(broker, name)).collect()
}

fn describe_setting(broker: &BrokerConfig, name: &str) -> ConfigRow {
    let definition = definition_of(name);
    let kind = definition.map_or(ConfigType::Unknown, |definition| definition.kind);
    let is_sensitive = is_sensitive(broker, name, kind);
    let synonyms = match definition {
        Some(definition) if definition.name == name => broker_synonyms(broker, chain_from(&definition.name)),
        Some(general) => broker_synonyms(broker, &[name, general.name]),
        None => broker_synonyms(broker, &[name]),
    };
    ConfigRow {
        name: name.to_owned(),
        value: broker.value(name).filter(|_| !is_sensitive).map(str::to_owned),
        source: source_of(&synonyms),
        is_sensitive,
        read_only: definition.is_none_or(|definition| definition.dynamic == Dynamic::No || definition.name != name),
        kind,
        synonyms,
    }
}

/// Looks a definition up by a name that may have a listener prefix.
pub(super) fn definition_of(name: &str) -> Option<&'static Definition> {
    let general = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')).map(|(_, rest)| rest);
    let name = general.unwrap_or(name);
    find(BROKER, name).or_else(|| find(THROTTLES, name)).or(name.starts_with(OPERATION.name).then_some(&OPERATION))
}

fn is_sensitive(broker: &BrokerConfig, name: &str, kind: ConfigType) -> bool {
    matches!(kind, ConfigType::Password | ConfigType::Unknown) || broker.resolved_secrets.iter().any(|it| it == name)
}

/// Rows of the dynamic defaults of all brokers: all of them, or those of `wanted`.
#[must_use]
pub fn describe_all_brokers(broker: &BrokerConfig, wanted: Option<&[&str]>) -> Vec<ConfigRow> {
    let set = |name: &str| broker.set_by(ConfigSource::DynamicDefaultBroker, name).is_some();
    describe_broker(broker, wanted)
        .into_iter()
        .filter(|row| set(&row.name))
        .map(|mut row| {
            row.synonyms.retain(|synonym| synonym.source == ConfigSource::DynamicDefaultBroker);
            row.source = ConfigSource::DynamicDefaultBroker;
            row.value = row.synonyms.first().and_then(|synonym| synonym.value.clone());
            row
        })
        .collect()
}

/// Rows of a group, which need not exist. An unset value comes from the broker setting with the prefix `group.`.
/// Our own settings are listed only if the group has one of them, so that other lists are Kafka's.
#[must_use]
pub fn describe_group(broker: &BrokerConfig, overrides: &GroupOverrides, wanted: Option<&[&str]>) -> Vec<ConfigRow> {
    let mut rows = describe_overrides(GROUP, overrides, ConfigSource::Group, wanted, |name| {
        if name == queues::TAKEOVER {
            let own = overrides.get("share.record.lock.duration.ms").map(String::as_str);
            let value = own.or_else(|| broker.value("group.share.record.lock.duration.ms")).map(str::to_owned);
            return Some(vec![ConfigSynonym { name: name.to_owned(), value, source: ConfigSource::Default }]);
        }
        let name = if name == "streams.assignor.name" { "streams.assignors" } else { name };
        find(BROKER, &format!("group.{name}")).map(|inherits| broker_synonyms(broker, &[inherits.name]))
    });
    if wanted.is_none() && !overrides.keys().any(|name| name.starts_with(queues::PREFIX)) {
        rows.retain(|row| !row.name.starts_with(queues::PREFIX));
    }
    rows
}

/// Rows of a subscription to client metrics: all of them, or those of `wanted` that exist.
#[must_use]
pub fn describe_client_metrics(overrides: &GroupOverrides, wanted: Option<&[&str]>) -> Vec<ConfigRow> {
    describe_overrides(CLIENT_METRICS, overrides, ConfigSource::ClientMetrics, wanted, |_| None)
}

/// Rows of a resource with overrides. `inherited` returns the broker settings that a name falls back to, if any.
fn describe_overrides(
    table: &'static [Definition],
    overrides: &GroupOverrides,
    source: ConfigSource,
    wanted: Option<&[&str]>,
    inherited: impl Fn(&str) -> Option<Vec<ConfigSynonym>>,
) -> Vec<ConfigRow> {
    let row = |definition: &'static Definition| {
        let synonym = |value, source| ConfigSynonym { name: definition.name.to_owned(), value, source };
        let set = overrides.get(definition.name).map(|value| synonym(Some(value.clone()), source));
        let default = || vec![synonym(definition.default.map(str::to_owned), ConfigSource::Default)];
        let synonyms: Vec<_> = set.into_iter().chain(inherited(definition.name).unwrap_or_else(default)).collect();
        ConfigRow {
            name: definition.name.to_owned(),
            value: synonyms.first().and_then(|synonym| synonym.value.clone()),
            source: source_of(&synonyms),
            is_sensitive: false,
            read_only: false,
            kind: definition.kind,
            synonyms,
        }
    };
    // Groups are those of Kafka 4.4, so they list its settings too.
    shown(table, wanted, |_| true).map(row).collect()
}

/// A broker setting and its fallbacks: the `inherits` list of a topic configuration, from that name on.
fn chain_from<'a>(name: &'a &'static str) -> &'a [&'static str] {
    let chains = TOPIC.iter().map(|definition| definition.inherits);
    let rest =
        |chain: &'static [&'static str]| chain.iter().position(|link| link == name).and_then(|at| chain.get(at..));
    chains.into_iter().find_map(rest).unwrap_or(std::slice::from_ref(name))
}

/// The values of a chain of broker settings, configured values before defaults. The list is empty unless the first
/// setting has a value. Kafka responds in this way, and tools compare against its responses.
fn broker_synonyms(broker: &BrokerConfig, chain: &[&str]) -> Vec<ConfigSynonym> {
    let synonym = |name: &str, value: &str, source| {
        let kind = definition_of(name).map_or(ConfigType::Unknown, |definition| definition.kind);
        ConfigSynonym {
            name: name.to_owned(),
            value: (!is_sensitive(broker, name, kind)).then(|| value.to_owned()),
            source,
        }
    };
    let set = SET_BY.into_iter().flat_map(|source| {
        chain.iter().filter_map(move |name| Some(synonym(name, broker.set_by(source, name)?, source)))
    });
    let defaults =
        chain.iter().filter_map(|name| Some(synonym(name, find(BROKER, name)?.default?, ConfigSource::Default)));
    let first = chain.first().copied().unwrap_or_default();
    set.chain(defaults).skip_while(|synonym| synonym.name != first).collect()
}

/// The source of the effective value.
fn source_of(synonyms: &[ConfigSynonym]) -> ConfigSource {
    synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source)
}
