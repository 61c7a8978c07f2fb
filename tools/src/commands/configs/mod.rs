//! `corelane configs`: describes and alters the settings of topics, brokers and groups.

mod queue_notes;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use corelane_client::{Destination, ErrorCode, admin};
use corelane_core::compact::CompactCollect;
use corelane_core::config::{BROKER, DEAD_LETTER_TOPIC, find};
use corelane_core::metadata::{ConfigResourceKind, healing, operations};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::ListConfigResourcesRequest;
use serde::Serialize;

use self::queue_notes::{is_share_group, note_queue_settings};
use crate::cluster::configs::{Entity, fetch_configs};
use crate::support::admin::{Admin, CONTROLLERS};
use crate::support::arguments::{ClusterArguments, may_hold_secret, plain_value, read_properties};
use crate::support::failure::Failure;
use crate::support::output::{OutputArguments, line, note, print_json, quoted};

/// The names of config sources.
const SOURCES: &[(i8, &str)] = &[
    (1, "DYNAMIC_TOPIC_CONFIG"),
    (2, "DYNAMIC_BROKER_CONFIG"),
    (3, "DYNAMIC_DEFAULT_BROKER_CONFIG"),
    (4, "STATIC_BROKER_CONFIG"),
    (5, "DEFAULT_CONFIG"),
    (6, "DYNAMIC_BROKER_LOGGER_CONFIG"),
    (7, "DYNAMIC_CLIENT_METRICS_CONFIG"),
    (8, "DYNAMIC_GROUP_CONFIG"),
];

/// Arguments of `corelane configs`.
#[derive(Args, Debug)]
pub struct Configs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print the dynamic settings of topics, brokers or groups.
    Describe {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        output: OutputArguments,
        #[command(flatten)]
        entity: EntityArguments,
        /// Print all settings, including defaults and those from the broker's file.
        #[arg(long)]
        all: bool,
    },
    /// Change settings of a topic, broker or group. Its other settings are kept.
    Alter {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        entity: EntityArguments,
        #[command(flatten)]
        changes: Changes,
    },
}

/// The entity to describe or alter. The options are those of kafka-configs.sh.
#[derive(Args, Debug, Default)]
pub(crate) struct EntityArguments {
    /// The type of the entity.
    #[arg(long, value_enum, value_name = "KIND")]
    entity_type: Option<EntityType>,
    /// Name of the topic or group, or id of the broker. Omit it to describe all topics, all brokers, or all groups that
    /// have settings.
    #[arg(long, value_name = "NAME", group = "named", requires = "entity_type")]
    entity_name: Option<String>,
    /// The cluster-wide defaults of brokers.
    #[arg(long, group = "named", requires = "entity_type")]
    entity_default: bool,
    /// The same as --entity-type topics --entity-name.
    #[arg(long, short = 't', value_name = "TOPIC", conflicts_with_all = ["entity_type", "broker", "group"])]
    topic: Option<String>,
    /// The same as --entity-type brokers --entity-default.
    #[arg(long, conflicts_with_all = ["entity_type", "broker", "group", "topic"])]
    broker_defaults: bool,
    /// The same as --entity-type broker-loggers --entity-name.
    #[arg(long, value_name = "ID", conflicts_with_all = ["entity_type", "broker", "group", "topic", "broker_defaults"])]
    broker_logger: Option<String>,
    /// The same as --entity-type brokers --entity-name.
    #[arg(long, value_name = "ID", conflicts_with_all = ["entity_type", "group"])]
    broker: Option<String>,
    /// The same as --entity-type groups --entity-name.
    #[arg(long, value_name = "GROUP", conflicts_with = "entity_type")]
    group: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum EntityType {
    Topics,
    Brokers,
    BrokerLoggers,
    Groups,
    ClientMetrics,
}

/// The settings to add and delete.
#[derive(Args, Clone, Debug)]
pub(crate) struct Changes {
    /// Settings and their values, as a=1,b=[x,y]; may be given several times. Times and sizes take units: 7d, 1GiB.
    #[arg(long, value_name = "NAME=VALUE")]
    add_config: Vec<String>,
    /// A properties file with settings to add. --add-config overrides it.
    #[arg(long, value_name = "FILE")]
    add_config_file: Option<PathBuf>,
    /// Settings to reset to their defaults, separated by commas.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) delete_config: Vec<String>,
    /// Prints no note about the deletion of a setting that is not set.
    #[arg(skip)]
    deletes_silently: bool,
}

impl Changes {
    /// The settings to add. Fails if there is nothing to add or delete.
    pub(crate) fn additions(&self) -> Result<BTreeMap<String, String>, Failure> {
        if self.add_config.is_empty() && self.add_config_file.is_none() && self.delete_config.is_empty() {
            return Err(Failure::new(
                "say what to change: --add-config NAME=VALUE or --delete-config NAME, or name a file with \
                 --add-config-file",
            ));
        }
        let of_file = self.add_config_file.as_deref().map(read_properties).transpose()?.unwrap_or_default();
        let mut additions = of_file.into_iter().collect_map();
        additions.extend(parse_additions(&self.add_config)?);
        Ok(additions)
    }

    /// Returns a copy that deletes a setting that is not set without a note, as Kafka's tool does.
    pub(crate) fn deleting_silently(&self) -> Self {
        Self { deletes_silently: true, ..self.clone() }
    }
}

impl EntityArguments {
    pub(crate) fn of(entity_type: EntityType, name: Option<&str>, entity_default: bool) -> Self {
        Self { entity_type: Some(entity_type), entity_name: name.map(str::to_owned), entity_default, ..Self::default() }
    }

    /// The selected entities: all of a type if no name is given.
    fn resolve(&self, admin: &mut Admin) -> Result<Vec<Entity>, Failure> {
        let broker = |text: &String| {
            let id = text.parse().map_err(|_| Failure::new(format!("`{text}` is no broker id; it is a number")))?;
            Ok(vec![Entity::Broker(id)])
        };
        let loggers = |id: &String| {
            let loggers = |entity| if let Entity::Broker(id) = entity { Entity::Loggers(id) } else { entity };
            Ok(broker(id)?.into_iter().map(loggers).collect())
        };
        match (&self.topic, &self.broker, self.entity_type, &self.entity_name) {
            _ if self.broker_defaults => Ok(vec![Entity::AllBrokers]),
            _ if self.broker_logger.is_some() => self.broker_logger.as_ref().map_or_else(|| Ok(Vec::new()), loggers),
            (Some(topic), ..) => Ok(vec![Entity::Topic(topic.clone())]),
            (_, Some(id), ..) => broker(id),
            _ if self.group.is_some() => Ok(self.group.iter().cloned().map(Entity::Group).collect()),
            (_, _, Some(EntityType::Groups), _) if self.entity_default => {
                Err(Failure::new("groups have no common settings: they have those of their brokers")
                    .remedy("See --entity-type brokers, group.consumer.*, group.share.* and group.streams.*."))
            }
            (_, _, Some(EntityType::Groups), Some(group)) => Ok(vec![Entity::Group(group.clone())]),
            (_, _, Some(EntityType::Groups), None) => {
                Ok(resource_names(admin, ConfigResourceKind::GROUP)?.into_iter().map(Entity::Group).collect())
            }
            (_, _, Some(EntityType::ClientMetrics), _) if self.entity_default => {
                Err(Failure::new("client metrics have no common settings: name a subscription with --entity-name"))
            }
            (_, _, Some(EntityType::ClientMetrics), Some(name)) => Ok(vec![Entity::ClientMetrics(name.clone())]),
            (_, _, Some(EntityType::ClientMetrics), None) => {
                Ok(resource_names(admin, ConfigResourceKind::CLIENT_METRICS)?
                    .into_iter()
                    .map(Entity::ClientMetrics)
                    .collect())
            }
            (_, _, Some(EntityType::Topics), _) if self.entity_default => {
                Err(Failure::new("topics have no common settings: they have those of their brokers")
                    .remedy("See --entity-type brokers --entity-default."))
            }
            (_, _, Some(EntityType::Topics), Some(topic)) => Ok(vec![Entity::Topic(topic.clone())]),
            (_, _, Some(EntityType::Brokers), Some(id)) => broker(id),
            (_, _, Some(EntityType::BrokerLoggers), Some(id)) => loggers(id),
            (_, _, Some(EntityType::BrokerLoggers), None) => {
                Err(Failure::new("loggers are those of one broker: name it with --entity-name"))
            }
            (_, _, Some(EntityType::Brokers), None) if self.entity_default => Ok(vec![Entity::AllBrokers]),
            (_, _, Some(EntityType::Topics), None) => {
                let names = admin.topics(None)?.into_iter().filter_map(|topic| topic.name);
                Ok(names.map(|name| Entity::Topic(name.to_string())).collect())
            }
            (_, _, Some(EntityType::Brokers), None) => Ok(admin
                .brokers()?
                .into_iter()
                .map(|node| Entity::Broker(node.0))
                .chain([Entity::AllBrokers])
                .collect()),
            (None, None, None, _) => Err(Failure::new(
                "say what: --topic NAME, --broker ID, --group NAME, or --entity-type topics|brokers|broker-loggers|groups",
            )),
        }
    }
}

/// The names of the resources of a type that have settings.
pub(crate) fn resource_names(admin: &mut Admin, kind: ConfigResourceKind) -> Result<Vec<String>, Failure> {
    let request = ListConfigResourcesRequest { resource_types: vec![kind.0] };
    let response = admin.call(Destination::Any, request)?;
    match response.error_code {
        ErrorCode::NONE => {}
        code => return Err(Failure::new(format!("resources with settings: {} ({})", code.message(), code.name()))),
    }
    // Version 0 of the API has no filter and lists only client metrics.
    let resources = response.config_resources.into_iter().filter(|each| each.resource_type == kind.0);
    Ok(resources.map(|each| each.resource_name.to_string()).collect())
}

impl Configs {
    pub fn run(&self) -> Result<(), Failure> {
        match &self.action {
            Action::Describe { cluster, output, entity, all } => {
                describe(&mut cluster.admin()?, entity, *all, output.json)
            }
            Action::Alter { cluster, entity, changes } => alter(&mut cluster.admin()?, entity, changes),
        }
    }
}

fn source_name(number: i8) -> &'static str {
    SOURCES.iter().find(|(source, _)| *source == number).map_or("UNKNOWN", |(_, name)| name)
}

#[derive(Serialize)]
struct Row {
    entity_type: &'static str,
    entity_name: String,
    name: String,
    value: Option<String>,
    source: &'static str,
    is_sensitive: bool,
    is_read_only: bool,
}

/// Prints the settings made on each entity itself, or with `all` every setting.
pub(crate) fn describe(admin: &mut Admin, wanted: &EntityArguments, all: bool, json: bool) -> Result<(), Failure> {
    for entity in wanted.resolve(admin)? {
        let mut rows = fetch_configs(admin, &entity)?;
        rows.retain(|row| all || row.config_source == entity.own_source());
        if json {
            print_json(rows.into_iter().map(|row| Row {
                entity_type: entity.type_name(),
                entity_name: entity.name(),
                name: row.name.to_string(),
                value: row.value.map(|value| value.to_string()),
                source: source_name(row.config_source),
                is_sensitive: row.is_sensitive,
                is_read_only: row.read_only,
            }))?;
            continue;
        }
        let what = match (&entity, all) {
            (Entity::AllBrokers, false) => "Default configs for",
            (_, true) => "All configs for",
            (_, false) => "Dynamic configs for",
        };
        line(format!("{what} {entity} are:"))?;
        for row in rows {
            let value = |value: Option<&KafkaString>| value.map_or_else(|| "null".to_owned(), ToString::to_string);
            let synonyms: Vec<String> = row
                .synonyms
                .iter()
                .map(|each| format!("{}:{}={}", source_name(each.source), each.name, value(each.value.as_ref())))
                .collect();
            let (name, own, sensitive) = (&row.name, value(row.value.as_ref()), row.is_sensitive);
            line(format!("  {name}={own} sensitive={sensitive} synonyms={{{}}}", synonyms.join(", ")))?;
        }
    }
    Ok(())
}

/// Parses `a=1,b=[x,y]`. Commas inside brackets belong to the value.
fn parse_additions(texts: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let mut additions = BTreeMap::new();
    for text in texts {
        let mut rest = text.as_str();
        let shown = |part: &str| if may_hold_secret(text) { "a hidden part".to_owned() } else { format!("`{part}`") };
        while !rest.is_empty() {
            let wrong = || Failure::new(format!("--add-config: {} is not NAME=VALUE", shown(rest)));
            let (name, behind) = rest.split_once('=').filter(|(name, _)| !name.trim().is_empty()).ok_or_else(wrong)?;
            let (value, next) = match behind.strip_prefix('[') {
                Some(list) => {
                    let (value, next) = list.split_once(']').ok_or_else(|| {
                        Failure::new(format!("--add-config: the bracket of {} is not closed", shown(behind)))
                    })?;
                    match next.strip_prefix(',') {
                        Some(next) => (value, next),
                        None if next.is_empty() => (value, next),
                        None => {
                            return Err(Failure::new(format!("--add-config: {} stands behind a bracket", shown(next))));
                        }
                    }
                }
                None => behind.split_once(',').unwrap_or((behind, "")),
            };
            additions.insert(name.trim().to_owned(), value.to_owned());
            rest = next;
        }
    }
    Ok(additions)
}

/// Changes the settings of one entity.
pub(crate) fn alter(admin: &mut Admin, wanted: &EntityArguments, changes: &Changes) -> Result<(), Failure> {
    let entities = match wanted {
        EntityArguments {
            topic: None,
            broker: None,
            group: None,
            entity_name: None,
            entity_default: false,
            broker_defaults: false,
            broker_logger: None,
            ..
        } => {
            return Err(Failure::new(
                "name the one thing that is to be changed: --topic, --broker, --group, --entity-name or --entity-default",
            ));
        }
        named => named.resolve(admin)?,
    };
    let [entity] = &entities[..] else { return Err(Failure::new("name the one thing that is to be changed")) };
    let mut additions = changes.additions()?;
    for (name, value) in &mut additions {
        *value = plain_value(name, value)?;
    }
    let mut unlisted: Vec<&String> = Vec::new();
    if !changes.delete_config.is_empty() && !changes.deletes_silently {
        let set = fetch_configs(admin, entity)?;
        let is_listed = |name: &&String| {
            set.iter().any(|row| row.name == name.as_str() && row.config_source == entity.own_source())
        };
        unlisted.extend(changes.delete_config.iter().filter(|name| !is_listed(name)));
    }
    // DescribeConfigs omits a stored setting that the broker ignores, so an unlisted one is deleted too.
    send_changes(admin, entity, &additions, &changes.delete_config)?;
    match entity {
        Entity::AllBrokers => line("Completed updating default config for brokers in the cluster."),
        entity => line(format!("Completed updating config for {entity}.")),
    }?;
    for name in unlisted {
        note(format!("note: {} was not set, or was stored without effect. Check its spelling.", quoted(name)));
    }
    // Brokers store any name, as Kafka does for its plugins.
    for name in additions.keys() {
        let is_checked = name.starts_with(operations::PREFIX) || name.starts_with(healing::PREFIX);
        let is_unknown = name.starts_with("corelane.") && !is_checked && find(BROKER, name).is_none();
        if is_unknown && matches!(entity, Entity::AllBrokers | Entity::Broker(_)) {
            note(format!("This version knows no setting {}. Check its spelling.", quoted(name)));
        }
    }
    if let (Entity::Group(group), Some(reset)) = (entity, additions.get("share.auto.offset.reset")) {
        note_stored_starts(admin, group, reset);
    }
    if let (Entity::Group(_), Some(topic)) = (entity, additions.get(DEAD_LETTER_TOPIC)) {
        note_missing_dead_letter_topic(admin, topic.trim());
    }
    if let Entity::Group(group) = entity {
        note_queue_settings(admin, group, &additions);
    }
    Ok(())
}

/// The setting is changed, so a failure here is none of the command.
fn note_missing_dead_letter_topic(admin: &mut Admin, topic: &str) {
    let is_missing = !topic.is_empty()
        && admin
            .metadata(Some(&[topic.to_owned()]))
            .is_ok_and(|found| found.topics.iter().any(|it| it.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    if is_missing {
        note(format!(
            "note: the dead-letter topic does not exist. Unless the brokers have \
             errors.deadletterqueue.auto.create.topics.enable=true, run:\n  \
             corelane topics create {} --config errors.deadletterqueue.group.enable=true",
            quoted(topic)
        ));
    }
}

pub(crate) fn send_changes(
    admin: &mut Admin,
    entity: &Entity,
    additions: &BTreeMap<String, String>,
    deletions: &[String],
) -> Result<(), Failure> {
    let set = additions.iter().map(|(name, value)| (name.as_str(), Some(value.clone())));
    let changes = set.chain(deletions.iter().map(|name| (name.as_str(), None))).collect();
    // A controller also changes the settings of a broker that is down.
    let is_for_controller = admin.endpoint_type() == CONTROLLERS && matches!(entity, Entity::Broker(_));
    let destination = if is_for_controller { Destination::Controller } else { entity.destination(admin)? };
    let request = admin::alter_configs(entity.kind(), &[(&entity.name(), changes)], false).to(destination);
    for result in admin.run(request)?.responses {
        let code = result.error_code;
        if !code.is_none() {
            return Err(entity.failure(code, result.error_message.as_deref()));
        }
    }
    Ok(())
}

/// Says that a new `share.auto.offset.reset` does not move the starts that the group has.
fn note_stored_starts(admin: &mut Admin, group: &str, reset: &str) {
    if is_share_group(admin, group) != Some(true) {
        return;
    }
    let target = match reset.trim().split_once(':') {
        Some((_, duration)) => format!("--by-duration {}", quoted(duration)),
        None => format!("--to-{}", reset.trim().to_ascii_lowercase()),
    };
    note(format!(
        "note: share.auto.offset.reset does not apply to partitions in which the group has begun. To move it there, \
         stop its members and run:\n  corelane groups reset-offsets {} --all-topics {target} --execute",
        quoted(group)
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_keep_the_commas_of_a_list() {
        let parsed = |text: &str| parse_additions(&[text.to_owned()]).map(|map| map.into_iter().collect::<Vec<_>>());
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(parsed("a=1,b=[x,y],c=").unwrap(), [pair("a", "1"), pair("b", "x,y"), pair("c", "")]);
        assert_eq!(parsed("a=x=y").unwrap(), [pair("a", "x=y")]);
        for bad in ["a", "=1", "a=[x", "a=[x]y", "a=1,b"] {
            assert!(parsed(bad).is_err(), "{bad}");
        }
    }
}
