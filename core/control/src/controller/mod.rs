//! The decisions of the active controller: each reads an image and returns records and an answer.
//!
//! Only sessions, timers and the brokers' reports of leaderless logs are outside the image. An unclean election takes
//! the best reported log (`best_copy`).

mod acls;
mod activation;
mod alter_partition;
mod best_copy;
mod changes;
mod cluster_control;
mod configs;
mod directories;
mod disk_marks;
mod diverged;
pub mod drains;
mod elections;
mod features;
mod floor;
mod heartbeats;
pub mod keys;
mod known_logs;
pub mod log_reports;
pub mod maintenance;
mod min_isr;
pub mod mover;
mod old_nodes;
mod only_broker;
mod operation_error;
mod operations;
mod partition_change;
mod placement;
mod producer_ids;
mod protection;
mod queues;
mod quotas;
mod random_stream;
mod reassignment;
pub mod refusal;
mod registration;
mod requests;
mod scram;
mod sessions;
mod share_state_topic;
mod silence;
mod suspects;
pub mod tiering;
mod tokens;
mod topics;
mod totals;
mod unclean;

pub use acls::{create_acls, delete_acls};
pub use activation::{activation_records, controller_registration};
pub use cluster_control::{ClusterControl, ElectionCounts};
pub use configs::{ConfigAlteration, ConfigOperation, alter_configs, validate_new_topic};
pub use disk_marks::{METADATA_DISK_FULL, floor_mark, readable_mark};
pub use elections::{PREFERRED, UNCLEAN, UNCLEAN_DRY_RUN};
pub use features::{FeatureUpdate, UpgradeType, controller_features, served_levels, update_features};
pub use old_nodes::leader_refusal;
pub use only_broker::retake_shortened;
pub use operations::check_voters;
pub use protection::{check_protecting_voters, protects_and_audits};
pub use queues::check_queue_voters;
pub use quotas::{AlteredQuotas, alter_client_quotas};
pub use random_stream::RandomStream;
pub use requests::{Context, Request, Response, Sender};
pub use scram::alter_scram_credentials;
pub use tokens::{TokenChange, change_token};
pub use topics::{
    CreatedTopic, Decision, NewPartitions, NewTopic, TopicAnswer, TopicDefaults, TopicDeletion, TopicToDelete,
    ValidateConfigs, auto_create_topics, create_partitions, create_topics, delete_topics,
};
pub use totals::{check_totals, metadata_percent};

#[cfg(test)]
mod tests;
