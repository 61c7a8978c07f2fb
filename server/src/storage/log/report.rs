//! The state of a log, for metrics and for DescribeProducers.

use corelane_core::base::Offset;
use corelane_core::partition::Leadership;
use corelane_core::protocol::messages::describe_producers_response::ProducerState;
use corelane_core::replication::PartitionKey;

use super::PartitionLog;
use crate::storage::disk::DiskId;
use crate::storage::local::UnsyncedReport;
use crate::sys::Sys;

/// The offsets, size and health of a partition's log.
#[derive(Clone, Copy, Debug)]
pub struct PartitionReport {
    pub key: PartitionKey,
    /// This broker leads it.
    pub is_led: bool,
    /// It takes no records.
    pub is_failing: bool,
    pub directory: DiskId,
    pub log_start: Offset,
    /// The offset behind its last record.
    pub log_end: Offset,
    /// The offset behind the last record that consumers see.
    pub high_watermark: Offset,
    /// The offset behind the last record that readers of committed data see.
    pub last_stable_offset: Offset,
    pub segments: usize,
    /// Bytes of all segments.
    pub bytes: u64,
    /// Appends that are not acknowledged yet.
    pub pending_appends: usize,
    pub unsynced: UnsyncedReport,
}

impl<S: Sys> PartitionLog<S> {
    pub(crate) fn report(&self) -> PartitionReport {
        let machine = self.machine.borrow();
        PartitionReport {
            key: self.key,
            is_led: matches!(machine.leadership(), Leadership::Ours(_)),
            is_failing: self.is_failing(),
            directory: self.disk(),
            log_start: machine.log_start(),
            log_end: machine.log_end(),
            high_watermark: machine.high_watermark(),
            last_stable_offset: machine.last_stable_offset(),
            segments: machine.segments().len(),
            bytes: machine.segments().iter().map(|segment| segment.bytes).sum(),
            pending_appends: self.pending.len(),
            unsynced: self.local.unsynced_report(),
        }
    }

    /// The producers that the partition knows. They may be millions, so `charge` must grant their bytes first.
    pub(crate) fn describe_producers(&self, charge: impl FnOnce(usize) -> bool) -> Option<Vec<ProducerState>> {
        let machine = self.machine.borrow();
        let states = machine.producers().iter().map(|(id, entry)| ProducerState {
            producer_id: id,
            producer_epoch: i32::from(entry.epoch.0),
            last_sequence: entry.last_sequence(),
            last_timestamp: entry.last_timestamp,
            coordinator_epoch: entry.coordinator_epoch,
            current_txn_start_offset: entry.transaction_start.unwrap_or(Offset(-1)),
        });
        charge(machine.producers().len() * size_of::<ProducerState>()).then(|| states.collect())
    }
}
