//! The subcommands that need the server, one module each.

pub(crate) mod check;
pub(crate) mod log_replay;
pub(crate) mod setup;
pub(crate) mod start;
pub(crate) mod tiered;
pub(crate) mod web;
