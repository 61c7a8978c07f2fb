//! The subcommands of `corelane`, one module each.

pub(crate) mod acls;
pub(crate) mod bundle;
pub(crate) mod certificates;
pub(crate) mod check;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod consume;
pub(crate) mod delete_records;
pub(crate) mod format;
pub(crate) mod groups;
pub(crate) mod log_dump;
pub(crate) mod offsets;
pub(crate) mod perf;
pub(crate) mod produce;
pub(crate) mod profile;
pub(crate) mod quotas;
pub(crate) mod reassignment;
pub(crate) mod schemas;
pub(crate) mod setup;
pub(crate) mod start;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod users;
pub(crate) mod web;
