//! x

pub(crate) mod memory_budget;
pub(crate) mod meter;
