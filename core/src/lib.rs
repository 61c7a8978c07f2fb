//! The base of the broker's logic: records, logs, replication, metadata, settings and security.
//!
//! Pure and deterministic. Nothing here does I/O, reads a clock, starts a thread or draws a random number; time and
//! random bits come in as arguments. Dependencies point one way: this crate decides, and the server performs.

pub mod ascii;
pub mod compact;
pub mod config;
pub mod failover;
pub mod id_map;
pub mod limits;
pub mod log;
pub mod metadata;
pub mod owners;
pub mod partition;
mod partition_key;
pub mod pattern;
pub mod quota;
pub mod record;
pub mod remote;
pub mod replication;
pub mod security;
pub mod share_waits;
pub mod shared_map;
pub mod telemetry;
pub mod text_file;
pub mod typed_request;
pub use corelane_ring as ring;
pub mod fetch_session;
pub mod test_assertions;
pub mod test_support;

pub use corelane_protocol as protocol;
pub use corelane_protocol::base;
