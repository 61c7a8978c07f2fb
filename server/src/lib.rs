//! The broker: performs the decisions of `corelane_core` on shards, sockets and files.
//!
//! The modules form layers, which ARCHITECTURE.md draws.

mod api;
mod catalog;
mod cluster;
mod connection;
mod controller;
mod coordination;
pub mod counters;
mod dead_letters;
mod error_hints;
mod failover;
mod inter_node;
pub mod logging;
mod metadata;
pub mod metrics;
pub mod node;
mod outbox;
mod pattern_jobs;
mod quorum;
mod quota;
mod remote_metadata;
mod replication;
mod request;
mod security;
mod services;
pub mod settings;
pub mod shard;
mod share;
mod shared_set;
mod storage;
mod subscription;
pub mod sys;
mod task_sync;
mod tiering;
pub mod tls;
mod transport;

pub use crate::settings::token_keys::TokenKeys;
pub use api::{SERVED, SERVED_BY_CONTROLLER};
