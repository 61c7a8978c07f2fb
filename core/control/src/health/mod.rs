//! The health of a cluster, for `corelane cluster status`, the console and the metrics.
//!
//! Each node describes itself in a [`NodeReport`]. A reader collects the [`Facts`] that it can get, and [`findings()`]
//! judges them. An unknown fact never causes a finding.

mod absence;
mod blocked;
mod clocks;
mod facts;
mod finding;
mod json;
pub mod load_rows;
mod old_keys;
mod partitions;
mod plan_progress;
mod queue_wait;
mod remote;
mod report;
mod rules;
mod start_report;
#[cfg(test)]
mod tests;
mod usage;

pub use blocked::{Affected, Blocked};
pub use clocks::ClockOffset;
pub use facts::{Broker, BrokerState, Facts, HangingTransaction, Quorum, request};
pub use finding::{Finding, Kind, Severity, size, with_connection};
pub use partitions::Partitions;
pub use plan_progress::PlanProgress;
pub use queue_wait::QueueWait;
pub use remote::{Outage, Remote};
pub use report::{Certificate, Disk, FailedRestart, LOG_KEY, NodeReport, Operations, REPORT_KEY};
pub use rules::findings;
pub use start_report::StartReport;
pub use usage::Usage;
