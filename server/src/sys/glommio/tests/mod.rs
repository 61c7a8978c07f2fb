//! What only the implementation with io_uring does, beside what all do.

mod fairness;
mod watchdog;

use super::{GlommioSys as RealSys, run_shards};

#[path = "../../tests/mod.rs"]
#[allow(clippy::duplicate_mod, reason = "each implementation passes the same tests")]
mod shared;
