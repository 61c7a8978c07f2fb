//! The broker's own settings: read from its file and the command line, checked, and turned into values.

use super::authorizer;
use super::broker_table::{BROKER, BROKERS};
use super::cluster::{self, ClusterConfig};
use super::connections;
use super::controller::ControllerConfig;
use super::definition::{Effect, elements, find, normalize};
use super::describe::{ConfigSource, SET_BY};
use super::disks::{CORDONS_SETTING, check_cordons};
use super::dynamic;
use super::foreign;
use super::listener::{Listener, parse_address};
use super::listener_lists::ListenerLists;
use super::properties::{Setting, SettingSource};
use super::providers::{self, ConfigProviders, PROVIDERS};
use super::remote::{PluginPrefixes, RemoteConfig};
use super::resolution::{Resolution, may_be_secret};
use super::roles::NodeKind;
use super::sasl::SaslConfig;
use super::security::{self, LISTENER_PREFIX, ListenerSecurity};
use super::throttled::ReplicationRates;
use super::web::{CONNECT_PREFIX, WebConfig};
use crate::base::NodeId;
use crate::compact::CompactCollect;
use crate::limits::TAIL_POOL_BYTES_MIN;
use crate::metadata::SnapshotRules;
use crate::quota::{ConnectionLimits, Window};
use crate::security::acl::AclRules;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Largest `node.id` of a node with core-direct listeners, where broker ids combine it with the shard's number.
pub const CORE_DIRECT_NODE_ID_MAX: NodeId = NodeId(90_000);

/// A setting that cannot be accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{location}: {message}")]
pub struct ConfigError {
    pub location: SettingSource,
    /// The name of the setting at fault, if the error is about one.
    pub setting: Option<String>,
    /// The problem and its remedy.
    pub message: String,
}

impl ConfigError {
    #[must_use]
    pub fn new(location: SettingSource, message: String) -> Self {
        Self { location, setting: None, message }
    }

    #[must_use]
    pub fn of_setting(location: SettingSource, name: &str, problem: &str) -> Self {
        Self { location, setting: Some(name.to_owned()), message: format!("{name}: {problem}") }
    }
}

/// A warning about an accepted setting, usually that it has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    pub location: SettingSource,
    pub kind: NoticeKind,
    pub message: String,
}

/// The meaning of a notice, for code that acts on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoticeKind {
    /// The node ignores the setting with this name.
    NoEffect(String),
    /// The node ignores the setting with this name, because tiered storage is off.
    TieringIsOff(String),
    /// The notice is only shown.
    Other,
}

impl Notice {
    /// A notice that is only shown.
    #[must_use]
    pub fn new(location: SettingSource, message: String) -> Self {
        Self { location, kind: NoticeKind::Other, message }
    }

    fn no_effect(location: SettingSource, kind: fn(String) -> NoticeKind, name: &str, reason: &str) -> Self {
        Self { location, kind: kind(name.to_owned()), message: format!("{name} has no effect: {reason}") }
    }

    pub(super) fn says_no_effect(&self, name: &str) -> bool {
        matches!(&self.kind, NoticeKind::NoEffect(own) | NoticeKind::TieringIsOff(own) if own == name)
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.location, self.message)
    }
}

/// The settings of one broker. The default is that of an empty file.
#[derive(Clone)]
pub struct BrokerConfig {
    set: BTreeMap<String, (String, SettingSource)>,
    /// Set at run time for this broker.
    dynamic: BTreeMap<String, String>,
    /// Set at run time for every broker.
    dynamic_default: BTreeMap<String, String>,
    /// Only their names are used, to recognise placeholders in dynamic settings.
    pub(super) providers: ConfigProviders,
    /// The names in `set` whose values are secrets from providers.
    pub(super) resolved_secrets: Vec<String>,

    // Identity.
    /// This broker's id (`node.id`).
    pub node_id: NodeId,
    /// Its rack (`broker.rack`).
    pub rack: Option<String>,

    // Roles.
    /// The node has the role of a broker (`process.roles`).
    pub is_broker: bool,
    /// How the broker takes part in its cluster.
    pub cluster: ClusterConfig,
    /// The node's own controller; `None` if the controllers are other nodes.
    pub controller: Option<ControllerConfig>,

    // Listeners.
    /// Endpoints to open (`listeners`): those of the broker, then those of the controller.
    pub listeners: Vec<Listener>,
    /// The addresses given to clients (`advertised.listeners`), one for each of `listeners`. An empty host stands for
    /// the machine's name, which [`name_machine`](Self::name_machine) fills in.
    pub advertised: Vec<Listener>,
    /// Encryption and authentication for each of `listeners`.
    pub security: Vec<ListenerSecurity>,

    // Storage.
    /// The data directory, the first of `log_dirs`.
    pub log_dir: String,
    /// All data directories (`log.dirs`, `log.dir`).
    pub log_dirs: Vec<String>,
    /// The metadata log was found in `log_dir`, so `metadata.log.dir` does not apply.
    pub keeps_metadata_in_log_dir: bool,
    /// `None` if tiered storage is off (`remote.log.storage.system.enable`), or the node is no broker.
    pub remote: Option<RemoteConfig>,

    // Topics.
    /// Default partition count of a new topic (`num.partitions`).
    pub num_partitions: i32,
    /// Default replication factor of a new topic (`default.replication.factor`).
    pub default_replication_factor: i16,
    /// Naming an unknown topic creates it (`auto.create.topics.enable`).
    pub auto_create_topics: bool,
    /// Topics can be deleted (`delete.topic.enable`).
    pub delete_topics: bool,
    /// The rules that apply in addition to the ACLs; `None` if authorization is off (`authorizer.class.name`).
    pub authorizer: Option<AclRules>,

    // Limits.
    /// Bytes of the largest request (`socket.request.max.bytes`).
    pub request_max_bytes: u32,
    /// Maximum size of a fetch response (`fetch.max.bytes`).
    pub fetch_max_bytes: u32,
    /// Fetch sessions that are kept (`max.incremental.fetch.session.cache.slots`).
    pub fetch_sessions_max: u32,
    /// Milliseconds after its last write that an idempotent producer is remembered (`producer.id.expiration.ms`).
    pub producer_id_expiration_ms: i64,
    /// A transaction begins in a partition only after its coordinator has verified it
    /// (`transaction.partition.verification.enable`).
    pub verifies_transactions: bool,
    /// Limits on the number of connections and on their creation rate (`max.connection*`).
    pub connection_limits: ConnectionLimits,
    /// How quotas of clients are measured (`quota.window.num`, `quota.window.size.seconds`).
    pub quota_window: Window,
    /// The same for changes of metadata (`controller.quota.window.num`, `controller.quota.window.size.seconds`).
    pub controller_quota_window: Window,
    /// Rates for throttled replicas. They can be set at run time only.
    pub replication_rates: ReplicationRates,

    // The metadata log.
    /// Size at which a segment rolls: `metadata.log.segment.bytes`, or `internal.metadata.log.segment.bytes`, which has
    /// no minimum.
    pub metadata_segment_bytes: u32,
    /// Age at which a segment rolls (`metadata.log.segment.ms`).
    pub metadata_segment_ms: i64,
    /// When snapshots are taken and how long they are retained (`metadata.log.max.*`, `metadata.max.retention.*`).
    pub metadata_snapshots: SnapshotRules,

    // Corelane's own settings.
    /// The HTTP address for health checks and metrics, if any (`corelane.admin.address`).
    pub admin_address: Option<(String, u16)>,
    /// The console and the schema registry, if one of them is served.
    pub web: Option<WebConfig>,
    /// How appended records get to their files (`corelane.append.engine`).
    pub append_engine: AppendEngine,
    /// The size of the journal of each shard and data directory (`corelane.journal.bytes`).
    pub journal_bytes: u64,
    /// The most tail buffers of a shard, and the size of its tail journals together (`corelane.write.behind.bytes`).
    pub write_behind_bytes: usize,
    /// Whether the kernel sends large responses without a copy (`corelane.send.zero.copy`).
    pub zero_copy_sends: bool,
    /// Whether a connection moves to the shard that owns the partitions it uses (`corelane.connections.move`).
    pub connections_move: bool,
    /// Names of those of `listeners` on which each shard is a broker of its own (`corelane.core.direct.listeners`).
    core_direct: Vec<String>,
    /// The kernel interface that shards use for I/O (`corelane.io.engine`).
    pub io_engine: IoEngine,
    /// How long an idle shard polls before it sleeps (`corelane.spin.us`).
    pub spin_us: u32,
}

/// Values may be passwords, so few are shown.
impl fmt::Debug for BrokerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node_id, listeners, log_dirs, .. } = self;
        let mut text = f.debug_struct("BrokerConfig");
        text.field("node_id", node_id).field("listeners", listeners).field("log_dirs", log_dirs).finish_non_exhaustive()
    }
}

/// How appended records get to their files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AppendEngine {
    /// [`Journal`](Self::Journal), but strict topics use [`Direct`](Self::Direct) in a directory that Kafka or a
    /// release without journals has used.
    #[default]
    Auto,
    /// The shard writes to the page cache with a positioned write, and then syncs if the topic requires it.
    Inline,
    /// Topics with `flush.messages=1` use direct I/O through the shard's ring, and are durable when the write
    /// completes. All other topics are written as with [`Inline`](Self::Inline).
    Direct,
    /// The small batches of topics with `flush.messages=1` share the writes of a journal. Their large batches are
    /// written as with [`Direct`](Self::Direct). Busy logs of other topics are written behind.
    Journal,
    /// As [`Journal`](Self::Journal), but quiet logs are written behind too, and also on slow devices.
    Behind,
}

impl AppendEngine {
    /// Whether topics with `flush.messages=1` may be written past the page cache.
    #[must_use]
    pub fn goes_past_the_cache(self) -> bool {
        self != Self::Inline
    }

    /// Whether a data directory gets journals, given its choice for [`Auto`](Self::Auto).
    #[must_use]
    pub fn uses_journal(self, by_default: bool) -> bool {
        matches!(self, Self::Journal | Self::Behind) || (self == Self::Auto && by_default)
    }

    /// Whether plain topics may be written past the page cache.
    #[must_use]
    pub fn writes_behind(self) -> bool {
        !matches!(self, Self::Inline | Self::Direct)
    }
}

/// The kernel interface that shards use for I/O.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IoEngine {
    /// io_uring where it can be used, else epoll.
    #[default]
    Auto,
    /// io_uring, or the node does not start.
    IoUring,
    /// epoll, and helper threads for files.
    Epoll,
}

impl Default for BrokerConfig {
    fn default() -> Self {
        match Self::from_settings(&[]) {
            Ok((config, _)) => config,
            Err(errors) => unreachable!("the defaults are not valid: {errors:?}"),
        }
    }
}

/// These two settings have a field in [`BrokerConfig`] and can change at run time.
const PRODUCER_ID_EXPIRATION: &str = "producer.id.expiration.ms";
const TRANSACTION_VERIFICATION: &str = "transaction.partition.verification.enable";

impl BrokerConfig {
    /// Checks `settings` and derives the values. If a name is repeated, the last value wins.
    ///
    /// # Errors
    /// All invalid settings, in the order in which they were given.
    pub fn from_settings(settings: &[Setting]) -> Result<(Self, Vec<Notice>), Vec<ConfigError>> {
        let (mut config, mut reader) = Reader::read(settings);
        if !reader.unresolved.is_empty() {
            let (without_placeholders, second) = Reader::read(&reader.without_unresolved(settings)?);
            config = without_placeholders;
            reader.errors = second.errors;
        }
        if reader.errors.is_empty() { Ok((config, reader.notices)) } else { Err(reader.errors) }
    }

    /// How long a partition may wait to join a transaction while the previous one is being ended.
    #[must_use]
    pub fn add_partition_timeout_ms(&self) -> u64 {
        let value = self.value("add.partitions.to.txn.retry.backoff.max.ms");
        value.and_then(|text| text.parse().ok()).unwrap_or_default()
    }

    /// Whether each shard appears as a broker of its own on this listener, given as an index into `listeners`.
    #[must_use]
    pub fn is_core_direct(&self, listener: usize) -> bool {
        self.listeners.get(listener).is_some_and(|listener| self.core_direct.contains(&listener.name))
    }

    /// The SASL settings of a listener, given as an index into `listeners`; `None` if it has no SASL.
    #[must_use]
    pub fn sasl(&self, listener: usize) -> Option<&SaslConfig> {
        self.security.get(listener)?.sasl.as_ref()
    }

    /// Whether some listener has no configured host, and so advertises the machine's name.
    #[must_use]
    pub fn advertises_machine(&self) -> bool {
        self.advertised.iter().any(|listener| listener.host.is_empty())
    }

    /// Advertises `name` on the listeners that have no configured host.
    pub fn name_machine(&mut self, name: &str) {
        for listener in self.advertised.iter_mut().filter(|listener| listener.host.is_empty()) {
            name.clone_into(&mut listener.host);
        }
    }

    /// A copy with the dynamic settings from the metadata: those of this broker, and the defaults of all brokers.
    /// Another broker may have stored values that are invalid, have placeholders or cannot change at run time. These
    /// are ignored.
    #[must_use]
    pub fn with_dynamic(&self, own: &BTreeMap<String, String>, of_all: &BTreeMap<String, String>) -> Self {
        let mut changed = self.clone();
        for names in [own, of_all].into_iter().filter_map(|settings| settings.get(PROVIDERS)) {
            changed.providers.declare(names);
        }
        let fitting = |config: &Self, settings: &BTreeMap<String, String>, for_all| {
            let stored = |(name, value): (&String, &String)| {
                Some((name.clone(), dynamic::stored(config, name, value, for_all)?))
            };
            settings.iter().filter_map(stored).collect_map()
        };
        changed.dynamic = fitting(&changed, own, false);
        changed.dynamic_default = fitting(&changed, of_all, true);
        changed.producer_id_expiration_ms =
            changed.value(PRODUCER_ID_EXPIRATION).and_then(|text| text.parse().ok()).unwrap_or_default();
        changed.verifies_transactions = changed.value(TRANSACTION_VERIFICATION) == Some("true");
        changed.replication_rates = ReplicationRates::of(&changed, of_all);
        changed.connection_limits = connections::limits(&changed);
        changed.remote = changed.remote.take().map(|remote| remote.with_dynamic(&changed));
        changed
    }

    /// The configured value of `name`, as Kafka would show it. A dynamic value for this broker wins over a dynamic
    /// default, which wins over the file and the command line.
    #[must_use]
    pub fn set(&self, name: &str) -> Option<&str> {
        SET_BY.iter().find_map(|source| self.set_by(*source, name))
    }

    /// Every name that is set by any source.
    pub(super) fn names_set(&self) -> impl Iterator<Item = &str> {
        let dynamic = self.dynamic.keys().chain(self.dynamic_default.keys());
        let names = self.set.keys().chain(dynamic).map(String::as_str).collect_set();
        names.into_iter()
    }

    /// Value of `name` that this source set.
    #[must_use]
    pub(super) fn set_by(&self, source: ConfigSource, name: &str) -> Option<&str> {
        match source {
            ConfigSource::DynamicBroker => self.dynamic.get(name).map(String::as_str),
            ConfigSource::DynamicDefaultBroker => self.dynamic_default.get(name).map(String::as_str),
            ConfigSource::StaticBroker => self.set.get(name).map(|(value, _)| value.as_str()),
            ConfigSource::Topic | ConfigSource::Default | ConfigSource::ClientMetrics | ConfigSource::Group => None,
        }
    }

    /// Value of `name`, set or default; none if it is null or unknown.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<&str> {
        self.set(name).or_else(|| find(BROKER, name).and_then(|definition| definition.default))
    }
}

/// The settings while they are checked.
#[derive(Default)]
pub(super) struct Reader {
    pub(super) kind: NodeKind,
    pub(super) set: BTreeMap<String, (String, SettingSource)>,
    pub(super) providers: ConfigProviders,
    pub(super) plugin_prefixes: PluginPrefixes,
    /// The settings that had placeholders.
    pub(super) resolutions: BTreeMap<String, Arc<Resolution>>,
    /// The settings that still have some, each with the reason.
    pub(super) unresolved: BTreeMap<String, (String, SettingSource)>,
    pub(super) notices: Vec<Notice>,
    pub(super) errors: Vec<ConfigError>,
}

impl Reader {
    fn read(settings: &[Setting]) -> (BrokerConfig, Self) {
        let mut reader = Self {
            kind: NodeKind::of(settings),
            providers: ConfigProviders::of(settings),
            plugin_prefixes: PluginPrefixes::of(settings),
            ..Self::default()
        };
        for setting in settings {
            reader.take(setting);
        }
        (reader.build(), reader)
    }

    /// Checks one setting by itself and keeps it.
    fn take(&mut self, setting: &Setting) {
        let Setting { name, value, location, .. } = setting;
        self.note_resolution(setting);
        let mut fail = |message| {
            self.errors.push(ConfigError { location: location.clone(), setting: Some(name.clone()), message });
        };
        let mut value = value.clone();
        let notice = match security::definition_of(name) {
            None if name.starts_with(LISTENER_PREFIX) => None,
            None if name.starts_with(CONNECT_PREFIX) => (self.kind == NodeKind::Controller).then(|| BROKERS.to_owned()),
            None if providers::is_declaration(name) => self.providers.why_idle(name),
            None if self.plugin_prefixes.covers(name) => None,
            None => Some(foreign::reason(name)),
            Some(definition) => {
                value = match definition.check(&value) {
                    Ok(value) => value,
                    Err(_) if self.unresolved.contains_key(name) => definition.default.unwrap_or_default().to_owned(),
                    Err(expected) => return fail(format!("{name}={}: must be {expected}", setting.written())),
                };
                let default = definition.default.map(|text| normalize(definition, text));
                match definition.effect_on(self.kind) {
                    // Its effect depends on the listeners, and is checked later.
                    _ if name.starts_with(LISTENER_PREFIX) => None,
                    Effect::Acts => None,
                    Effect::Idle(reason) => Some(reason.to_owned()),
                    Effect::DefaultOnly if default.as_deref().unwrap_or_default() == value => {
                        Some("this version does not implement it; the value is Kafka's default".to_owned())
                    }
                    Effect::DefaultOnly if self.kind != NodeKind::Single => {
                        return fail(format!("{name}: this version does not implement it; {}", cluster::REMEDY));
                    }
                    Effect::DefaultOnly => {
                        let accepted = default.filter(|text| !text.is_empty());
                        let accepted =
                            accepted.map_or_else(String::new, |text| format!(", or set it to its default {text}"));
                        return fail(format!("{name}: this version does not implement it; remove the line{accepted}"));
                    }
                }
            }
        };
        if let Some(reason) = notice.filter(|_| !self.set.contains_key(name) && !authorizer::reads(name)) {
            self.notices.push(Notice::no_effect(location.clone(), NoticeKind::NoEffect, name, &reason));
        }
        if let Some((_, earlier)) = self.set.insert(name.clone(), (value, location.clone()))
            && matches!((&earlier, location), (SettingSource::File { .. }, SettingSource::File { .. }))
        {
            let message = format!("{name} is set again; the value given at {earlier} is dropped");
            self.notices.push(Notice::new(location.clone(), message));
        }
    }

    pub(super) fn text(&self, name: &str) -> &str {
        match self.set.get(name) {
            Some((value, _)) => value,
            None => find(BROKER, name).and_then(|definition| definition.default).unwrap_or_default(),
        }
    }

    pub(super) fn number(&self, name: &str) -> i64 {
        self.text(name).parse().unwrap_or_default()
    }

    fn bytes(&self, name: &str) -> u32 {
        u32::try_from(self.number(name)).unwrap_or_default()
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    fn location(&self, name: &str) -> SettingSource {
        self.set.get(name).map_or(SettingSource::BuiltIn, |(_, location)| location.clone())
    }

    /// An error hides any provided text, since a secret in the wrong setting may be its cause.
    pub(super) fn fail(&mut self, name: &str, problem: String) {
        let problem = self.conceal(name, problem);
        self.errors.push(ConfigError::of_setting(self.location(name), name, &problem));
    }

    pub(super) fn notice(&mut self, name: &str, message: String) {
        let message = self.conceal_secret(name, message);
        self.notices.push(Notice::new(self.location(name), message));
    }

    pub(super) fn note_no_effect(&mut self, name: &str, reason: &str) {
        self.note_ignored(NoticeKind::NoEffect, name, reason);
    }

    pub(super) fn note_ignored(&mut self, kind: fn(String) -> NoticeKind, name: &str, reason: &str) {
        let reason = self.conceal_secret(name, reason.to_owned());
        self.notices.push(Notice::no_effect(self.location(name), kind, name, &reason));
    }

    fn check_write_behind(&mut self, directories: usize) {
        const NAME: &str = "corelane.write.behind.bytes";
        let is_too_small = (1..TAIL_POOL_BYTES_MIN * directories as u64).contains(&self.number(NAME).unsigned_abs());
        if is_too_small && self.set.contains_key(NAME) && self.text("corelane.append.engine") != "behind" {
            self.notice(NAME, format!("{NAME} is below 16 MiB for each data directory, so write-behind is off"));
        }
    }

    /// Checks the rules that involve several settings, and derives the values.
    fn build(&mut self) -> BrokerConfig {
        let node_id = self.node_id();
        let is_broker = self.kind != NodeKind::Controller;
        let voters = self.voters();
        let own_voter = voters.iter().find(|(id, ..)| *id == node_id);
        let ListenerLists { listeners, advertised, of_broker } = self.listeners(own_voter);
        let controller = self.controller(node_id, of_broker..listeners.len());
        let security = self.security(&listeners);
        let core_direct = self.core_direct(node_id, &listeners);
        let cluster = self.cluster(node_id, voters, &listeners[..of_broker]);
        let log_dirs = self.log_dirs();
        let admin_address = self.http_address("corelane.admin.address");
        let web = if is_broker { self.web(&listeners[..of_broker], &security) } else { None };
        self.check_groups();
        self.check_old_addresses();
        let default_replication_factor = i16::try_from(self.number("default.replication.factor")).unwrap_or_default();
        if default_replication_factor != 1 && self.kind == NodeKind::Single {
            let message = format!(
                "default.replication.factor is {default_replication_factor}, and this broker runs alone: as in Kafka, a \
                 topic can only be created if it asks for 1 replica; set it to 1"
            );
            self.notice("default.replication.factor", message);
        }
        self.check_write_behind(log_dirs.len());
        if let Err(error) = connections::hosts(self.text(connections::OF_HOSTS)) {
            self.fail(connections::OF_HOSTS, error.to_string());
        }
        let mut config = BrokerConfig {
            set: self.shown(node_id),
            dynamic: BTreeMap::new(),
            dynamic_default: BTreeMap::new(),
            providers: self.providers.clone(),
            resolved_secrets: self.resolutions.keys().filter(|name| may_be_secret(name)).cloned().collect(),
            node_id,
            rack: self.set.get("broker.rack").map(|(rack, _)| rack.clone()),
            is_broker,
            cluster,
            controller,
            listeners,
            advertised,
            security,
            core_direct,
            log_dir: log_dirs.first().cloned().unwrap_or_default(),
            log_dirs,
            keeps_metadata_in_log_dir: false,
            num_partitions: i32::try_from(self.number("num.partitions")).unwrap_or(1),
            default_replication_factor,
            auto_create_topics: self.flag("auto.create.topics.enable"),
            delete_topics: self.flag("delete.topic.enable"),
            authorizer: self.authorizer(),
            request_max_bytes: self.bytes("socket.request.max.bytes"),
            fetch_max_bytes: self.bytes("fetch.max.bytes"),
            fetch_sessions_max: self.bytes("max.incremental.fetch.session.cache.slots"),
            producer_id_expiration_ms: self.number(PRODUCER_ID_EXPIRATION),
            remote: None,
            verifies_transactions: self.flag(TRANSACTION_VERIFICATION),
            connection_limits: ConnectionLimits::default(),
            quota_window: self.quota_window("quota.window.num", "quota.window.size.seconds"),
            controller_quota_window: self
                .quota_window("controller.quota.window.num", "controller.quota.window.size.seconds"),
            replication_rates: ReplicationRates::default(),
            metadata_segment_bytes: match self.bytes("internal.metadata.log.segment.bytes") {
                0 => self.bytes("metadata.log.segment.bytes"),
                internal => internal,
            },
            metadata_segment_ms: self.number("metadata.log.segment.ms"),
            metadata_snapshots: self.metadata_snapshots(),
            admin_address,
            web,
            append_engine: self.append_engine(),
            journal_bytes: self.number("corelane.journal.bytes").unsigned_abs(),
            write_behind_bytes: usize::try_from(self.number("corelane.write.behind.bytes")).unwrap_or(0),
            zero_copy_sends: self.flag("corelane.send.zero.copy"),
            connections_move: self.flag("corelane.connections.move"),
            io_engine: match self.text("corelane.io.engine") {
                "io_uring" => IoEngine::IoUring,
                "epoll" => IoEngine::Epoll,
                _ => IoEngine::Auto,
            },
            spin_us: self.bytes("corelane.spin.us"),
        };
        config.connection_limits = connections::limits(&config);
        config.remote = self.remote(&config);
        config
    }

    fn append_engine(&self) -> AppendEngine {
        match self.text("corelane.append.engine") {
            "inline" => AppendEngine::Inline,
            "journal" => AppendEngine::Journal,
            "direct" => AppendEngine::Direct,
            "behind" => AppendEngine::Behind,
            _ => AppendEngine::Auto,
        }
    }

    fn quota_window(&self, samples: &str, seconds: &str) -> Window {
        Window { samples: self.bytes(samples).into(), sample_ms: u64::from(self.bytes(seconds)) * 1_000 }
    }

    fn metadata_snapshots(&self) -> SnapshotRules {
        let bytes = |name| u64::try_from(self.number(name)).ok();
        SnapshotRules {
            bytes_between: bytes("metadata.log.max.record.bytes.between.snapshots").unwrap_or(u64::MAX),
            interval_ms: bytes("metadata.log.max.snapshot.interval.ms").filter(|interval_ms| *interval_ms > 0),
            retention_bytes: bytes("metadata.max.retention.bytes"),
            retention_ms: Some(self.number("metadata.max.retention.ms")).filter(|age_ms| *age_ms >= 0),
        }
    }

    /// The configured settings, plus those that are implicit here. Kafka requires them, so tools look for them.
    fn shown(&self, node_id: NodeId) -> BTreeMap<String, (String, SettingSource)> {
        let mut set = self.set.clone();
        for (name, value) in [
            ("node.id", node_id.to_string()),
            ("broker.id", node_id.to_string()),
            ("process.roles", "broker,controller".to_owned()),
        ] {
            set.entry(name.to_owned()).or_insert((value, SettingSource::BuiltIn));
        }
        set
    }

    /// `node.id`, or its older name `broker.id`, or 1 as in Kafka's own example file.
    fn node_id(&mut self) -> NodeId {
        let given = |name: &str| self.set.contains_key(name).then(|| self.number(name));
        let (node, broker) = (given("node.id"), given("broker.id").filter(|id| *id >= 0));
        if let (Some(node), Some(broker)) = (node, broker)
            && node != broker
        {
            self.fail("broker.id", format!("is {broker}, but node.id is {node}; remove broker.id"));
        }
        NodeId(i32::try_from(node.or(broker).unwrap_or(1)).unwrap_or(1))
    }

    /// Rejects the obsolete address settings unless their successor is set. Ignoring them would make the broker listen
    /// on another address, or on all addresses.
    fn check_old_addresses(&mut self) {
        for (name, successor, harmless) in foreign::OLD_ADDRESSES {
            let value = self.set.get(*name).map(|(value, _)| value.trim().to_owned());
            if let Some(value) = value.filter(|value| !value.is_empty() && value != harmless)
                && !self.set.contains_key(*successor)
            {
                let message = format!("{value} would be ignored; use {successor}=PLAINTEXT://host:port instead");
                self.fail(name, message);
            }
        }
    }

    /// Names of the core-direct ones among the listeners that are opened.
    fn core_direct(&mut self, node_id: NodeId, listeners: &[Listener]) -> Vec<String> {
        const NAME: &str = "corelane.core.direct.listeners";
        let named: Vec<String> = elements(self.text(NAME)).map(str::to_ascii_uppercase).collect();
        if self.kind != NodeKind::Single && !named.is_empty() {
            let message = "each shard would be a broker of its own there, and a cluster knows this node as one broker; \
                           remove the line";
            self.fail(NAME, message.to_owned());
            return Vec::new();
        }
        if let Some(unknown) = named.iter().find(|name| listeners.iter().all(|listener| listener.name != **name)) {
            self.fail(NAME, format!("{unknown} is not among `listeners`; add one like {unknown}://localhost:9192"));
        }
        if !named.is_empty() && node_id > CORE_DIRECT_NODE_ID_MAX {
            let message = format!(
                "with core-direct listeners node.id can be at most {CORE_DIRECT_NODE_ID_MAX}, and it is {node_id}"
            );
            self.fail(NAME, message);
        }
        named
    }

    pub(super) fn http_address(&mut self, name: &str) -> Option<(String, u16)> {
        let text = self.text(name).trim().to_owned();
        let address = parse_address(&text);
        if address.is_none() && !text.is_empty() {
            self.fail(name, format!("`{text}` is not of the form host:port, like localhost:8080"));
        }
        address
    }

    fn log_dirs(&mut self) -> Vec<String> {
        let name = if self.set.contains_key("log.dirs") { "log.dirs" } else { "log.dir" };
        let directories: Vec<String> = elements(self.text(name)).map(str::to_owned).collect();
        if directories.is_empty() {
            self.fail(name, "name a directory for the data".to_owned());
        }
        if self.kind != NodeKind::Controller
            && let Err(error) = check_cordons(self.text(CORDONS_SETTING), &directories)
        {
            self.fail(CORDONS_SETTING, error.to_string());
        }
        directories
    }
}
