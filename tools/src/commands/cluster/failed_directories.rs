//! The data directories that take no records, for `corelane cluster status --check`.
//!
//! The metadata does not show them on a single node, nor while they have no partitions.

use corelane_client::Destination;
use corelane_core::base::NodeId;
use corelane_core::limits::{DIRECTORY_PROBE_MS_MAX, RESUME_FREE_BYTES};
use corelane_core::protocol::messages::DescribeLogDirsRequest;

use crate::support::admin::Admin;
use crate::support::output::note;

/// A broker with a hanging disk answers after its probe has given up.
const TIMEOUT_MS: u64 = DIRECTORY_PROBE_MS_MAX + 1_000;

/// Names the failed and the full directories of a broker on the standard error, and counts them.
pub(super) fn report(admin: &mut Admin, broker: i32) -> usize {
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()) };
    let response = admin.within(TIMEOUT_MS, |admin| admin.call(Destination::Node(NodeId(broker)), request));
    let Ok(response) = response else {
        note(format!("corelane: broker {broker} does not describe its data directories; check its disks"));
        return 1;
    };
    let mut count = 0;
    for result in response.results {
        let state = if u64::try_from(result.usable_bytes).is_ok_and(|bytes| bytes < RESUME_FREE_BYTES) {
            "is full; delete topics, lower their retention, or enlarge the disk"
        } else if result.error_code.is_none() {
            continue;
        } else {
            "has failed; the broker's log names the cause"
        };
        note(format!("corelane: the data directory {} of broker {broker} {state}", result.log_dir));
        count += 1;
    }
    count
}
