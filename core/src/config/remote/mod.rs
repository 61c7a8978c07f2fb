//! The broker's settings for tiered storage.
//!
//! Kafka hands the settings with two prefixes to its plugins. Here they configure the built-in store, which is
//! compatible with Aiven's plugin, and the built-in metadata topic. Their names are in no table, so DescribeConfigs and
//! `corelane bundle` show none of their values.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::broker::{BrokerConfig, NoticeKind, Reader};
use super::broker_table::{BROKER, BROKERS, METADATA_CLIENT};
use super::definition::{Definition, Effect, find, int, long, short};
use super::properties::Setting;
use super::remote_store::{StoreBackend, StoreConfig};
use super::remote_topic::check_local_retention;
use super::roles::NodeKind;
use super::topic::{TopicConfig, TopicOverrides};
use super::unchecked::last_value;
use crate::compact::CompactCollect;

const SWITCH: &str = "remote.log.storage.system.enable";
const STORE_CLASS: &str = "remote.log.storage.manager.class.name";
const STORE_PREFIX: &str = "remote.log.storage.manager.impl.prefix";
const METADATA_CLASS: &str = "remote.log.metadata.manager.class.name";
const METADATA_PREFIX: &str = "remote.log.metadata.manager.impl.prefix";
const CREDENTIALS: &str = "corelane.remote.credentials";
const AIVEN_CLASS: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const TIERING_IS_OFF: &str = "tiered storage is off without remote.log.storage.system.enable=true";

const PARTITIONS: Definition = int("remote.log.metadata.topic.num.partitions").default("50").at_least(1);
const REPLICAS: Definition = short("remote.log.metadata.topic.replication.factor").default("3").at_least(1);
const MIN_ISR: Definition = short("remote.log.metadata.topic.min.isr").default("2").at_least(1);
const RETENTION: Definition = long("remote.log.metadata.topic.retention.ms").default("-1").at_least(-1);

/// The settings of a broker with `remote.log.storage.system.enable=true`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteConfig {
    pub store: Arc<StoreConfig>,
    pub metadata_topic: MetadataTopicConfig,
    /// Milliseconds between two rounds of uploads and deletions (`remote.log.manager.task.interval.ms`).
    pub task_interval_ms: u64,
    /// `remote.log.manager.copy.max.bytes.per.second`, if it limits anything.
    pub copy_bytes_per_second: Option<u64>,
    /// `remote.log.manager.fetch.max.bytes.per.second`, if it limits anything.
    pub fetch_bytes_per_second: Option<u64>,
    /// Milliseconds that a search by time may wait for the store (`remote.list.offsets.request.timeout.ms`).
    pub list_offsets_timeout_ms: u64,
    /// An empty follower begins after the last copied offset (`follower.fetch.last.tiered.offset.enable`).
    pub follower_skips_copied: bool,
    /// Memory of the node for downloaded records and indexes, if it is set (`corelane.remote.cache.bytes`).
    pub cache_bytes: Option<u64>,
}

/// The settings with which `__remote_log_metadata` is created (`rlmm.config.remote.log.metadata.topic.*`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataTopicConfig {
    pub partitions: i32,
    pub replication_factor: i16,
    pub min_isr: i32,
    pub retention_ms: i64,
}

impl RemoteConfig {
    /// The store's directory, if it is one.
    #[must_use]
    pub fn directory(&self) -> Option<&Path> {
        if let StoreBackend::Directory(directory) = &self.store.backend { Some(directory) } else { None }
    }

    /// The settings that may change at run time are those of `broker`.
    fn new(store: Arc<StoreConfig>, metadata_topic: MetadataTopicConfig, broker: &BrokerConfig) -> Self {
        let number = |name| broker.value(name).and_then(|text| text.parse::<u64>().ok());
        let quota = |name| number(name).filter(|rate| *rate < i64::MAX.unsigned_abs());
        Self {
            store,
            metadata_topic,
            task_interval_ms: number("remote.log.manager.task.interval.ms").unwrap_or_default(),
            copy_bytes_per_second: quota("remote.log.manager.copy.max.bytes.per.second"),
            fetch_bytes_per_second: quota("remote.log.manager.fetch.max.bytes.per.second"),
            list_offsets_timeout_ms: number("remote.list.offsets.request.timeout.ms").unwrap_or_default(),
            follower_skips_copied: broker.value("follower.fetch.last.tiered.offset.enable") == Some("true"),
            cache_bytes: number("corelane.remote.cache.bytes"),
        }
    }

    pub(super) fn with_dynamic(self, broker: &BrokerConfig) -> Self {
        Self::new(self.store, self.metadata_topic, broker)
    }
}

impl BrokerConfig {
    /// Whether topics may be tiered, as far as this node is concerned. A controller needs no store for that.
    #[must_use]
    pub fn allows_tiering(&self) -> bool {
        self.value(SWITCH) == Some("true")
    }

    /// Whether this broker has an object store, and `name` is one of the store's settings.
    pub(super) fn is_of_object_store(&self, name: &str) -> bool {
        let has_prefix = self.value(STORE_PREFIX).is_some_and(|prefix| name.starts_with(prefix));
        self.remote.is_some() && has_prefix && find(BROKER, name).is_none()
    }
}

/// The beginnings of the names that Kafka would hand to its plugins.
#[derive(Default)]
pub(super) struct PluginPrefixes {
    store: String,
    metadata: String,
}

impl PluginPrefixes {
    pub(super) fn of(settings: &[Setting]) -> Self {
        let prefix = |name: &str| {
            let given = last_value(settings, name).map(str::trim).filter(|prefix| !prefix.is_empty());
            given.or_else(|| find(BROKER, name)?.default).unwrap_or_default().to_owned()
        };
        Self { store: prefix(STORE_PREFIX), metadata: prefix(METADATA_PREFIX) }
    }

    pub(super) fn covers(&self, name: &str) -> bool {
        (name.starts_with(&self.store) || name.starts_with(&self.metadata)) && find(BROKER, name).is_none()
    }
}

/// Whether a setting of the table acts only while tiered storage is on.
pub(super) fn needs_switch(name: &str) -> bool {
    const FAMILIES: [&str; 4] = ["corelane.remote.", "follower.fetch.last.tiered.", "log.local.retention.", "remote."];
    name != SWITCH && FAMILIES.iter().any(|family| name.starts_with(family))
}

impl Reader {
    /// `None` if the node uses no store, or the settings have an error.
    pub(super) fn remote(&mut self, broker: &BrokerConfig) -> Option<RemoteConfig> {
        if self.kind == NodeKind::Controller || !self.flag(SWITCH) {
            self.note_unused_tiering();
            return None;
        }
        if let Err(error) = check_local_retention(&TopicConfig::resolve(broker, &TopicOverrides::new())) {
            let name = error.broker_setting();
            self.fail(name, format!("must be -2, or at most the retention that log.retention.* sets ({error})"));
        }
        let metadata_topic = self.metadata_topic();
        Some(RemoteConfig::new(Arc::new(self.store()?), metadata_topic, broker))
    }

    fn note_unused_tiering(&mut self) {
        let acts = |name: &str| find(BROKER, name).is_some_and(|it| it.effect_on(self.kind) == Effect::Acts);
        let is_unused = |name: &&String| self.plugin_prefixes.covers(name) || (needs_switch(name) && acts(name));
        let unused: Vec<String> = self.set.keys().filter(is_unused).cloned().collect();
        for name in unused {
            if self.kind == NodeKind::Controller {
                self.note_no_effect(&name, BROKERS);
            } else {
                self.note_ignored(NoticeKind::TieringIsOff, &name, TIERING_IS_OFF);
            }
        }
    }

    /// The settings of one plugin, without their prefix.
    fn of_plugin(&self, prefix: &str) -> BTreeMap<String, String> {
        let own = self.set.iter().filter(|(name, _)| self.plugin_prefixes.covers(name));
        own.filter_map(|(name, (value, _))| Some((name.strip_prefix(prefix)?.to_owned(), value.trim().to_owned())))
            .collect_map()
    }

    fn store(&mut self) -> Option<StoreConfig> {
        let class = self.text(STORE_CLASS);
        if !class.is_empty() && class != AIVEN_CLASS {
            let message = format!(
                "the Java class {class} cannot run here, and its objects cannot be read; the built-in store has the \
                 format of {AIVEN_CLASS}. Name that class, or remove the line"
            );
            self.fail(STORE_CLASS, message);
            return None;
        }
        let prefix = self.plugin_prefixes.store.clone();
        let whole = |name: String| if name == CREDENTIALS { name } else { format!("{prefix}{name}") };
        let credentials = Some(self.text(CREDENTIALS)).filter(|source| !source.is_empty());
        match StoreConfig::parse(&self.of_plugin(&prefix), credentials) {
            Ok((store, idle)) => {
                for (name, reason) in idle {
                    self.note_no_effect(&whole(name), &reason);
                }
                Some(store)
            }
            Err((name, message)) => {
                let name = whole(name);
                if self.set.contains_key(&name) {
                    self.fail(&name, message);
                } else {
                    self.fail(SWITCH, format!("{name}: {message}"));
                }
                None
            }
        }
    }

    fn metadata_topic(&mut self) -> MetadataTopicConfig {
        let class = self.text(METADATA_CLASS);
        if find(BROKER, METADATA_CLASS).is_some_and(|it| it.default != Some(class)) {
            let message = format!(
                "the Java class {class} cannot run here; remote segments are listed only in Kafka's topic \
                 __remote_log_metadata. Remove the line if no segment is listed elsewhere"
            );
            self.fail(METADATA_CLASS, message);
        }
        let prefix = self.plugin_prefixes.metadata.clone();
        for name in self.of_plugin(&prefix).into_keys() {
            let is_read = [PARTITIONS, REPLICAS, MIN_ISR, RETENTION].iter().any(|it| it.name == name);
            // Both plugins may have the same prefix.
            if !is_read && prefix != self.plugin_prefixes.store {
                self.note_no_effect(&format!("{prefix}{name}"), why_idle_for_metadata(&name));
            }
        }
        let retention_ms = self.metadata_number(&RETENTION);
        let name = format!("{prefix}{}", RETENTION.name);
        if retention_ms == 0 {
            self.fail(&name, "must be -1, or more than 0".to_owned());
        } else if retention_ms > 0 {
            let message = format!("with {name}, remote segments that are older cannot be found any more; set it to -1");
            self.notice(&name, message);
        }
        MetadataTopicConfig {
            partitions: i32::try_from(self.metadata_number(&PARTITIONS)).unwrap_or(1),
            replication_factor: i16::try_from(self.metadata_number(&REPLICAS)).unwrap_or(1),
            min_isr: i32::try_from(self.metadata_number(&MIN_ISR)).unwrap_or(1),
            retention_ms,
        }
    }

    /// An invalid value is an error, and gives the default.
    fn metadata_number(&mut self, definition: &Definition) -> i64 {
        let name = format!("{}{}", self.plugin_prefixes.metadata, definition.name);
        let default = definition.default.unwrap_or_default();
        let checked = definition.check(self.set.get(&name).map_or(default, |(value, _)| value));
        let value = checked.unwrap_or_else(|expected| {
            self.fail(&name, format!("must be {expected}"));
            default.to_owned()
        });
        value.parse().unwrap_or_default()
    }
}

fn why_idle_for_metadata(name: &str) -> &'static str {
    let is_among = |families: &[&str]| {
        name.strip_prefix("remote.log.metadata.").is_some_and(|rest| families.iter().any(|it| rest.starts_with(it)))
    };
    if is_among(&["common.client.", "producer.", "consumer.", "admin."]) {
        METADATA_CLIENT
    } else if is_among(&["consume.wait.", "initialization."]) {
        "a broker keeps trying to read __remote_log_metadata"
    } else {
        "Kafka's metadata manager has no setting of this name"
    }
}

#[cfg(test)]
mod tests;
