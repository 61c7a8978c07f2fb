//! The parts that commands share: arguments, settings, requests to a cluster, output and failures.

pub(crate) mod admin;
pub(crate) mod arguments;
pub(crate) mod broker_settings;
pub(crate) mod client_properties;
pub(crate) mod client_settings;
pub(crate) mod config_providers;
pub(crate) mod coordinator;
pub(crate) mod draft;
pub(crate) mod failure;
pub(crate) mod jaas_file;
pub(crate) mod java_options;
mod librdkafka;
pub(crate) mod local_controller;
pub(crate) mod logging;
pub(crate) mod metadata_directory;
pub(crate) mod name_pattern;
pub(crate) mod output;
pub(crate) mod profiles;
pub(crate) mod time;
pub(crate) mod value_error;
