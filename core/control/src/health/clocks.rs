//! Compares the clocks of the brokers. A wrong one misjudges the timestamps of producers, and the expiry of offsets.

use std::collections::BTreeMap;

use corelane_core::base::{NodeId, Timestamp};
use corelane_core::compact::CompactSort;
use corelane_core::limits::CLOCK_WARNING_MS;

use super::{Broker, Finding, Kind};

/// How far a node's clock is ahead of the reader's. The node has read it at some moment of the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClockOffset {
    ms_min: i64,
    ms_max: i64,
}

impl Broker {
    /// Takes the reader's times around the request for the report.
    pub fn compare_clock(&mut self, sent: Timestamp, answered: Timestamp) {
        let clock_ms = self.report.as_ref().and_then(|report| report.clock_ms).filter(|_| sent <= answered);
        self.clock =
            clock_ms.map(|ms| ClockOffset { ms_min: ms.saturating_sub(answered.0), ms_max: ms.saturating_sub(sent.0) });
    }
}

/// The median clock counts as right. The reader's own only breaks a tie.
pub(super) fn add_findings(nodes: &BTreeMap<NodeId, &Broker>, found: &mut Vec<Finding>) {
    let mut clocks: Vec<ClockOffset> = nodes.values().filter_map(|node| node.clock).collect();
    if clocks.len().is_multiple_of(2) {
        clocks.push(ClockOffset::default());
    }
    clocks.compact_sort();
    let median = clocks[clocks.len() / 2];
    for (id, clock) in nodes.iter().filter_map(|(id, node)| Some((*id, node.clock?))) {
        let ahead = (clock.ms_min.saturating_sub(median.ms_max), "ahead");
        let (ms, direction) = ahead.max((median.ms_min.saturating_sub(clock.ms_max), "behind"));
        if ms >= CLOCK_WARNING_MS {
            // The majority may be wrong, and must not take over from a clock that is behind it.
            let (remedy, command) = if direction == "ahead" {
                (
                    "Correct its clock, and check NTP. Until then, this keeps it from leading:",
                    format!("maintenance {id}"),
                )
            } else {
                (
                    "Check NTP on all brokers, because the others may be ahead. This shows clock_ms:",
                    "status --json".into(),
                )
            };
            found.push(Finding::new(
                Kind::ClockSkew,
                &[id],
                &format!("The clock of broker {id} is {} s {direction}", ms / 1_000),
                "A wrong clock gives wrong append times, may refuse records for their timestamps, and shifts expiries.",
                remedy,
                &format!("cluster {command}"),
            ));
        }
    }
}
