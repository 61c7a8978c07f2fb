//! Configuration: every setting that Kafka knows, with its type, default, range and effect in this broker. The module
//! resolves values from topic overrides, the broker's file and the defaults, and builds the rows of DescribeConfigs.
//!
//! No setting is ignored silently. One that can have no effect is accepted with a notice: it tunes Kafka's internals,
//! or Kafka does not know it either. A setting is rejected only if ignoring it would affect access control or data.

mod access;
mod audit;
mod authorizer;
mod broker;
mod broker_table;
pub mod capacity;
mod cluster;
mod connections;
mod controller;
mod definition;
mod describe;
mod disks;
mod duration;
mod dynamic;
mod environment;
mod foreign;
mod group_rules;
mod group_table;
mod kerberos;
mod listener;
mod listener_lists;
mod log_cleanup;
mod log_levels;
mod oauth;
mod offset_reset;
mod properties;
mod providers;
pub mod queues;
mod remote;
mod remote_store;
mod remote_topic;
mod resolution;
mod roles;
mod sasl;
mod security;
mod streams_groups;
mod throttled;
mod tls;
mod topic;
mod topic_table;
mod unchecked;
mod unresolved;
mod web;

pub use access::Access;
pub use audit::{AuditConfig, is_secret};
pub use broker::{AppendEngine, BrokerConfig, CORE_DIRECT_NODE_ID_MAX, ConfigError, IoEngine, Notice, NoticeKind};
pub use broker_table::BROKER;
pub use cluster::{ClusterConfig, ReplicaFetchConfig};
pub use connections::InvalidHostLimit;
pub use controller::{ControllerConfig, QuorumConfig};
pub use definition::{
    Allowed, ConfigType, Definition, Dynamic, Effect, InvalidUpdate, InvalidValue, elements as list_elements, find,
    normalize,
};
pub use describe::{
    ConfigRow, ConfigSource, ConfigSynonym, describe_all_brokers, describe_broker, describe_client_metrics,
    describe_group, describe_topic,
};
pub use disks::{
    CORDONS_SETTING, FLOOR_SETTING, InvalidCordon, VERSION_WITH_CORDONS, check_unseen_cordons, floor_bytes,
};
pub use duration::parse_iso_duration;
pub use dynamic::{
    InvalidBrokerConfig, can_change_at_run_time, validate_broker_config, validate_node_config, why_idle,
};
pub use environment::{Environment, MOUNTED_CONFIG};
pub use group_table::{
    CLIENT_METRICS, DEAD_LETTER_TOPIC, GROUP, GroupOverrides, InvalidGroupConfig, RESERVED_PREFIX,
    validate_group_configs,
};
pub use kerberos::KerberosConfig;
pub use listener::{InvalidListener, Listener};
pub use log_cleanup::LogCleanupConfig;
pub use log_levels::{LogLevel, LogLevelChange, LogLevels, ROOT_LOGGER};
pub use oauth::{KeyLocation, KeySource, OauthConfig, TrustStore};
pub use offset_reset::OffsetReset;
pub use properties::{Setting, SettingSource, parse_override, parse_properties};
pub use providers::{ConfigProviders, ProviderInput};
pub use remote::{MetadataTopicConfig, RemoteConfig};
pub use remote_store::{AccessKeys, CredentialSource, S3Config, StoreBackend, StoreConfig};
pub use remote_topic::{InvalidTiering, can_be_tiered, validate_tiering};
pub use resolution::{PUBLIC_TEXTS, Resolution};
pub use roles::NodeKind;
pub use sasl::SaslConfig;
pub use security::{ListenerSecurity, SecurityProtocol};
pub use streams_groups::InvalidStreamsValue;
pub use throttled::{ReplicaList, ReplicationRates, ThrottledReplicas};
pub use tls::{CLUSTER_TRUST_STORE, STORES};
pub use topic::{InvalidTopicConfig, TopicConfig, TopicOverrides, validate_topic_config, validate_topic_configs};
pub use topic_table::{DELETION_PROTECTION, TOPIC};
pub use unchecked::{last_value, listener_names, listener_protocols};
pub use web::{CONNECT_PREFIX, WebAccess, WebConfig};

#[cfg(test)]
mod tests;
