//! Tools that test the broker with malformed bytes and misbehaving clients.
//!
//! [`fuzz`] runs the [`targets`], plain functions over bytes, on samples and seeded mutations, and watches their
//! allocations. [`everyday`] has the requests of an honest client. [`world`] starts the unchanged broker in the
//! simulation, where hostile clients are deterministic.

pub mod allocation;
pub mod everyday;
pub mod fuzz;
pub mod reasons;
pub mod requests;
pub mod targets;
pub mod world;
