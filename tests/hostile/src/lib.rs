//! Tools that test the broker with malformed bytes and misbehaving clients.
//!
//! [`everyday`] has the requests of an honest client. [`world`] starts the unchanged broker in the simulation, where
//! hostile clients are deterministic.

pub use corelane_fuzz::allocation;

pub mod everyday;
pub mod reasons;
pub mod requests;
pub mod world;
