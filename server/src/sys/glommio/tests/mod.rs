//! Tests that are specific to io_uring, and the shared tests of all implementations.

mod closing;
mod cold_reads;
mod fairness;
mod watchdog;
mod zero_copy;

use super::{GlommioSys as RealSys, run_shards};

#[path = "../../tests/mod.rs"]
#[allow(clippy::duplicate_mod, reason = "each implementation passes the same tests")]
mod shared;
