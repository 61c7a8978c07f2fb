//! The data directories that take no records, for `corelane cluster status`.
//!
//! The metadata does not show them on a single node, nor while they have no partitions.

use corelane_client::Destination;
use corelane_core::base::NodeId;
use corelane_core::limits::{DIRECTORY_PROBE_MS_MAX, RESUME_FREE_BYTES};
use corelane_core::protocol::messages::DescribeLogDirsRequest;
use serde::Serialize;

use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::line;

/// A broker with a hanging disk answers after its probe has given up.
const TIMEOUT_MS: u64 = DIRECTORY_PROBE_MS_MAX + 1_000;

#[derive(Serialize)]
pub(super) struct FailedDirectory {
    broker: i32,
    path: String,
    full: bool,
}

/// Asks these brokers. One that does not answer is left out, because the controllers are about to fence it.
pub(super) fn find(admin: &mut Admin, brokers: impl Iterator<Item = i32>) -> Vec<FailedDirectory> {
    let mut found = Vec::new();
    for broker in brokers {
        let request = DescribeLogDirsRequest { topics: Some(Vec::new()) };
        let response = admin.within(TIMEOUT_MS, |admin| admin.call(Destination::Node(NodeId(broker)), request));
        for result in response.map(|response| response.results).unwrap_or_default() {
            let full = u64::try_from(result.usable_bytes).is_ok_and(|bytes| bytes < RESUME_FREE_BYTES);
            if full || !result.error_code.is_none() {
                found.push(FailedDirectory { broker, path: result.log_dir.to_string(), full });
            }
        }
    }
    found
}

pub(super) fn print(directories: &[FailedDirectory]) -> Result<(), Failure> {
    for FailedDirectory { broker, path, full } in directories {
        let state = if *full {
            "is full. Delete topics, lower their retention, or enlarge the disk"
        } else {
            "has failed. The broker's log names the cause"
        };
        line(format!("The data directory {path} of broker {broker} {state}.\n"))?;
    }
    Ok(())
}
