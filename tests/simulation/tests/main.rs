//! Tests of whole brokers in the simulation, and of the simulation itself. They are one program, because linking the
//! broker takes longer than most of them run.
//!
//! `cargo test --profile wide -p corelane-simulation -- --include-ignored FILE::` runs the tests of one file.

mod bad_days;
mod chosen;
mod cluster;
mod contract;
mod controller;
mod controller_crashes;
mod crashes_in_a_row;
mod device_errors;
mod every_point;
mod failed_syncs;
mod failover;
mod flush_ms;
mod found;
mod full_disk;
mod groups;
mod interrupted_cleaning;
mod journal;
mod links;
mod members;
mod metadata_snapshots;
mod ordered;
mod overload;
mod producer_limit;
mod provoked;
mod quorum;
mod quorum_judge;
mod released_directory;
mod scenarios;
mod seeds;
mod subscriptions;
mod tail_cache;
mod tiered;
mod toy_broker;
mod transactions;
