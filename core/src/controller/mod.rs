//! The decisions of the active controller: each reads an image and returns records and an answer.

mod acls;
mod configs;
mod features;
mod placement;
mod quotas;
mod scram;
mod tokens;
mod topics;

pub use acls::{create_acls, delete_acls};
pub use configs::{ConfigAlteration, ConfigOperation, alter_configs};
pub use features::{FeatureUpdate, UpgradeType, update_features};
pub use quotas::{AlteredQuotas, alter_client_quotas};
pub use scram::alter_scram_credentials;
pub use tokens::{TokenChange, change_token};
pub use topics::{
    CreatedTopic, Decision, NewPartitions, NewTopic, TopicAnswer, TopicDefaults, TopicDeletion, TopicToDelete,
    ValidateConfigs, auto_create_topics, create_partitions, create_topics, delete_topics,
};
