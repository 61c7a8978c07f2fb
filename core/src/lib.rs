//! The logic of the broker: formats, arithmetic and state machines.
//!
//! Pure and deterministic. Nothing here does I/O, reads a clock, starts a thread or draws a random number; time and
//! random bits come in as arguments. Dependencies point one way: this crate decides, and the server performs.

pub mod compact;
pub mod config;
pub mod controller;
pub mod coordinator;
pub mod failover;
pub mod group;
pub mod health;
pub mod id_map;
pub mod limits;
pub mod log;
pub mod metadata;
pub mod owners;
pub mod partition;
pub mod pattern;
pub mod planner;
pub mod quorum;
pub mod quota;
pub mod record;
pub mod replication;
pub mod security;
pub mod share;
pub mod shared_map;
pub mod telemetry;
pub mod text_file;
pub mod typed_request;
pub use corelane_ring as ring;
pub mod fetch_session;
#[cfg(any(test, feature = "test-support"))]
pub mod test_support;
pub mod transaction;

pub use corelane_protocol as protocol;
pub use corelane_protocol::base;
