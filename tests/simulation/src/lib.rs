//! A deterministic simulation of the broker's environment: the same seed gives the same run, to the last byte.
//!
//! [`sys::SimulatedSys`] implements [`corelane_server::sys::Sys`] on a [`machine::Machine`] with a [`disk`] that can
//! lose power and an in-memory [`network`], under an [`executor`] with a virtual clock. So the broker's own code runs
//! here and can be crashed at each disk operation. The responses that clients got are then compared with the surviving
//! data. A failing seed is the bug report.
//!
//! [`cluster`] runs several brokers under a [`controller`], and cuts the links between them. [`quorum`] runs
//! several controllers.

mod administrator;
pub mod bounds;
pub mod broker;
pub mod bucket;
pub mod case;
pub mod changes;
pub mod client;
pub mod cluster;
pub mod controller;
pub mod disk;
pub mod executor;
mod export;
pub mod groups;
pub mod machine;
pub mod mailbox;
mod member;
pub mod network;
pub mod plans;
mod producer;
pub mod promises;
pub mod quorum;
pub mod random;
pub mod reading;
pub mod requests;
pub mod signal;
pub mod sys;
pub mod toy;
pub mod trace;

mod transactor;
pub mod workload;
