//! All hostile tests in one program, because linking the broker takes longer than most of them run. They can share the
//! process: memory and CPU time are counted for each thread.
//!
//! `cargo test --profile wide -p corelane-hostile -- --include-ignored FILE::` runs the tests of one file.

mod allocations;
mod clients;
mod controller_listener;
mod cost_of_a_record;
mod cost_of_validation;
mod crowded_requests;
mod fuzz;
mod logins;
mod long_names;
mod metadata_changes;
mod patterns;
