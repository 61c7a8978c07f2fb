//! Reads each replica as a `read_committed` consumer does.
//!
//! Equal segments do not prove that consumers get equal records. Each replica has transaction indexes of its own, and
//! consumers skip only the transactions that these list. The markers in the log say what is right.

use std::collections::BTreeSet;

use corelane_core::base::Monotonic;
use corelane_core::protocol::messages::{FetchRequest, fetch_response};
use corelane_core::record::EndMarker;

use super::clients::RETRY_MS;
use super::logs::{self, Cleanup, ReplicaLog};
use super::tiers::copies;
use super::{Cluster, broker_of};
use crate::promises::Partition;
use crate::reading::{FETCH_VERSION, request};

pub(super) const READ_COMMITTED: i8 = 1;

impl Cluster {
    /// Checks that each replica serves the committed records of `log`; if it is compacted, the last of each key.
    pub(super) async fn compare_committed(&self, partition: Partition, log: &ReplicaLog, give_up: Monotonic) {
        let cleanup = Cleanup::of(&self.clients.controller.image(), partition.0);
        let outcomes = logs::transactions(log);
        // The history judges open transactions.
        if outcomes.is_empty() && cleanup == Cleanup::Delete || outcomes.values().any(Option::is_none) {
            return;
        }
        let expected = logs::committed(log);
        let Some(is) = self.clients.state_of(partition) else { return };
        for id in &is.replicas {
            let fault = loop {
                match self.read_committed(broker_of(*id), partition, logs::end(log), cleanup).await {
                    Ok((from, read)) => break logs::difference(&read, &expected, from, cleanup),
                    Err(obstacle) if self.executor().now() >= give_up => break Some(obstacle),
                    Err(_) => self.executor().sleep_ms(RETRY_MS).await,
                }
            };
            if let Some(fault) = fault {
                let what = format!("{partition:?}: read_committed on broker {id} differs from the log: {fault}");
                self.clients.violation(what);
            }
        }
    }

    /// The first offset that counts, and the batches from there to `end`.
    async fn read_committed(
        &self,
        broker: usize,
        partition: Partition,
        end: i64,
        cleanup: Cleanup,
    ) -> Result<(i64, ReplicaLog), String> {
        self.clients.allow_retention(partition);
        let machine = self.nodes[broker].machine();
        let first = copies::both_tiers(machine, partition).into_keys().next().unwrap_or(end);
        let from = first.max(self.clients.history.borrow().deleted_below(partition));
        let mut read = ReplicaLog::new();
        let mut offset = from;
        if cleanup == Cleanup::Compact {
            // Retention removes a segment that compaction has emptied, and followers take the leader's log start. The
            // last record of a key must not lie below it, so `from` stays.
            let fetch = request(partition, end, 0);
            let response = self.clients.call(broker, FETCH_VERSION, &fetch).await.ok_or("a fetch has no answer")?;
            offset = from.max(response.responses[0].partitions[0].log_start_offset.0);
        }
        while offset < end {
            let fetch = FetchRequest { isolation_level: READ_COMMITTED, ..request(partition, offset, 1) };
            let response = self.clients.call(broker, FETCH_VERSION, &fetch).await.ok_or("a fetch has no answer")?;
            let part = &response.responses[0].partitions[0];
            if !part.error_code.is_none() || part.last_stable_offset.0 < end {
                return Err(format!("{}, and {} of {end} are stable", part.error_code, part.last_stable_offset));
            }
            let batches = logs::parse(part.records.clone().unwrap_or_default());
            if logs::end(&batches) <= offset {
                // A fetch waits only for a time for its downloads. A consumer then asks again.
                if offset < copies::local_start(machine, partition) {
                    return Err(format!("the remote records at {offset} do not come"));
                }
                break;
            }
            offset = logs::end(&batches);
            read.extend(without_aborted(batches, part).into_iter().filter(|(base, _)| *base < end));
        }
        Ok((from, read))
    }
}

/// Drops the markers, and the batches of the transactions that a response lists as aborted.
pub(super) fn without_aborted(mut batches: ReplicaLog, part: &fetch_response::PartitionData) -> ReplicaLog {
    let mut listed = Vec::from_iter(part.aborted_transactions.iter().flatten());
    let mut aborting = BTreeSet::new();
    batches.retain(|_, (_, bytes)| {
        let batch = logs::batch_of(bytes);
        let header = batch.header();
        aborting.extend(listed.extract_if(.., |it| it.first_offset <= header.last_offset()).map(|it| it.producer_id));
        if header.attributes().is_control() {
            if EndMarker::parse(&batch.payload()).is_some_and(|marker| !marker.committed) {
                aborting.remove(&header.producer_id());
            }
            return false;
        }
        !(header.attributes().is_transactional() && aborting.contains(&header.producer_id()))
    });
    batches
}
