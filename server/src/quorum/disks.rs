//! Knows which voters have a full disk, and notices when the disk of this replica hangs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;

use corelane_control::controller::METADATA_DISK_FULL;
use corelane_control::quorum::Replica;
use corelane_core::base::{Monotonic, NodeId};
use corelane_core::limits::{FULL_DISK_REPORT_MS_MAX, FULL_DISK_RESIGNATION_INTERVAL_MS};
use corelane_core::protocol::messages::{BrokerHeartbeatRequest, FetchRequest};
use corelane_core::replication::NO_ROOM_BYTES;

use super::Quorum;
use crate::shard::ShardSys;
use crate::storage::unless_stalled;

#[derive(Default)]
pub(super) struct Disks {
    /// The other voters that have reported a full disk, and when each report expires.
    full_until: RefCell<BTreeMap<NodeId, Monotonic>>,
    /// The earliest time at which a full disk makes this node resign again.
    next_resignation: Cell<Monotonic>,
    /// The writes in progress that have taken a whole broker session.
    hanging_writes: Cell<usize>,
}

impl<S: ShardSys> Quorum<S> {
    /// Reports a full disk, also without a broker. Leaders of the metadata log have no other use for this field.
    pub(super) fn mark_if_full(&self, request: &mut FetchRequest) {
        if self.shard.directories().metadata().is_full() {
            let partitions = request.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|it| it.partition_max_bytes = NO_ROOM_BYTES);
        }
    }

    pub(super) fn note_fetch(&self, request: &FetchRequest) {
        let wanted = request.topics.first().and_then(|topic| topic.partitions.first());
        let is_full = wanted.is_some_and(|it| it.partition_max_bytes == NO_ROOM_BYTES);
        self.note_report(NodeId(request.replica_state.replica_id), is_full);
    }

    /// A voter whose writes fail fetches without its id, so only its broker can report then.
    pub(crate) fn note_heartbeat(&self, request: &BrokerHeartbeatRequest) {
        self.note_report(request.broker_id, request.offline_log_dirs.contains(&METADATA_DISK_FULL));
    }

    fn note_report(&self, id: NodeId, is_full: bool) {
        let is_full_voter = is_full
            && id != self.shard.settings.config.node_id
            && self.replica().voters().iter().any(|voter| voter.id == id);
        if is_full_voter {
            self.disks.full_until.borrow_mut().insert(id, self.shard.sys.now().plus_ms(FULL_DISK_REPORT_MS_MAX));
        } else {
            self.disks.full_until.borrow_mut().remove(&id);
        }
    }

    /// The number of voters that the leader knows to have a full disk.
    pub(crate) fn full_voters(&self) -> usize {
        self.other_full_voters() + usize::from(self.shard.directories().metadata().is_full())
    }

    fn other_full_voters(&self) -> usize {
        let mut full_until = self.disks.full_until.borrow_mut();
        full_until.retain(|_, until| self.shard.sys.now() < *until);
        full_until.len()
    }

    /// Decides whether a leader resigns for a change that its full disk withholds. That helps only if a majority has
    /// room. Not every voter can report, so some leader must also stay long enough to delete topics.
    pub(super) fn take_resignation(&self) -> bool {
        let now = self.shard.sys.now();
        let majority_has_room = 2 * (self.other_full_voters() + 1) < self.replica().voters().len();
        let resigns = majority_has_room && now >= self.disks.next_resignation.get();
        if resigns {
            self.disks.next_resignation.set(now.plus_ms(FULL_DISK_RESIGNATION_INTERVAL_MS));
        }
        resigns
    }

    /// Whether a write of this replica has been in progress for a whole broker session.
    pub(crate) fn is_disk_hanging(&self) -> bool {
        self.disks.hanging_writes.get() > 0
    }

    /// Awaits a write, and notices if it hangs.
    pub(super) async fn watched<T>(&self, write: impl Future<Output = T>) -> T {
        let (sys, settings) = (&self.shard.sys, &self.shard.settings);
        let mut write = pin!(write);
        // The only voter could record its fencing only after the write.
        if self.shard.decides_alone() {
            return write.await;
        }
        let log_end = || self.store().log_end();
        if let Some(outcome) = unless_stalled(sys, settings.session_ms(), write.as_mut(), log_end).await {
            return outcome;
        }
        tracing::warn!(
            path = %settings.data_directory.display(),
            "a write to this disk has taken broker.session.timeout.ms; other nodes do the work of this one until it \
             ends. Check the disk"
        );
        self.disks.hanging_writes.update(|count| count + 1);
        self.drive(Replica::write_hangs);
        let outcome = write.await;
        self.disks.hanging_writes.update(|count| count - 1);
        outcome
    }
}
