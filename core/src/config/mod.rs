//! Configuration: every name that Kafka knows with its type, default and range; what of it acts here; the values that
//! result from topic overrides, the broker's file and the defaults; and the rows that DescribeConfigs answers.
//!
//! A setting never fails to act in silence. One that acts is applied. One that can have no effect here is accepted with a
//! notice: it tunes machinery of Kafka's own, or Kafka does not know it either. One is refused only if ignoring it would
//! change who may do what, or what becomes of data.

mod access;
mod authorizer;
mod broker;
mod broker_table;
mod cluster;
mod connections;
mod definition;
mod describe;
mod dynamic;
mod environment;
mod foreign;
mod group_table;
mod listener;
mod log_cleanup;
mod log_levels;
mod oauth;
mod properties;
mod sasl;
mod security;
mod throttled;
mod tls;
mod topic;
mod topic_table;
mod web;

pub use access::Access;
pub use broker::{AppendEngine, BrokerConfig, CORE_DIRECT_NODE_ID_MAX, ConfigError, IoEngine, Notice};
pub use broker_table::BROKER;
pub use cluster::{ClusterConfig, ReplicaFetchConfig};
pub use connections::InvalidHostLimit;
pub use definition::{
    Allowed, ConfigType, Definition, Dynamic, Effect, InvalidUpdate, InvalidValue, elements as list_elements, find,
    normalize,
};
pub use describe::{
    ConfigRow, ConfigSource, ConfigSynonym, describe_all_brokers, describe_broker, describe_client_metrics,
    describe_group, describe_topic,
};
pub use dynamic::{InvalidBrokerConfig, validate_broker_config, why_idle};
pub use environment::{Environment, MOUNTED_CONFIG};
pub use group_table::{CLIENT_METRICS, GROUP, GroupOverrides, InvalidGroupConfig, validate_group_configs};
pub use listener::{InvalidListener, Listener};
pub use log_cleanup::LogCleanupConfig;
pub use log_levels::{LogLevel, LogLevelChange, LogLevels, ROOT_LOGGER};
pub use oauth::{KeyLocation, KeySource, OauthConfig, TrustStore};
pub use properties::{Setting, SettingSource, decode_properties, parse_override, parse_properties};
pub use sasl::SaslConfig;
pub use security::{ListenerSecurity, SecurityProtocol};
pub use throttled::{ReplicaList, ReplicationRates, ThrottledReplicas};
pub use tls::STORES;
pub use topic::{InvalidTopicConfig, TopicConfig, TopicOverrides, validate_topic_config, validate_topic_configs};
pub use topic_table::TOPIC;
pub use web::{WebAccess, WebConfig};

#[cfg(test)]
mod tests;
