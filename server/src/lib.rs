//! What the broker does: performs, on shards, sockets and files, what `corelane_core` decides.

mod api;
mod cluster;
mod connection;
mod coordination;
mod error_hints;
pub mod logging;
mod metadata;
pub mod metrics;
pub mod node;
mod pattern_jobs;
mod quota;
mod replication;
mod security;
pub mod shard;
mod shared_set;
mod storage;
mod subscription;
pub mod sys;
mod task_sync;
pub mod tls;

pub use api::SERVED;
pub use security::token_keys::TokenKeys;
