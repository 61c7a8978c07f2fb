//! The parts that commands share: arguments, settings, requests to a cluster, output and failures.

pub mod admin;
pub mod arguments;
pub mod broker_settings;
pub mod client_properties;
pub(crate) mod client_settings;
pub mod config_providers;
pub(crate) mod coordinator;
pub mod data_directory;
pub mod durable_file;
pub mod failure;
pub mod jaas_file;
pub mod java_options;
mod librdkafka;
pub mod local_controller;
pub mod metadata_directory;
pub(crate) mod name_pattern;
pub mod nohup;
pub mod notices;
pub mod output;
pub mod password;
pub(crate) mod producer_options;
pub mod profiles;
pub mod random;
pub(crate) mod registry_properties;
mod store_directory;
pub(crate) mod time;
pub mod value_error;
