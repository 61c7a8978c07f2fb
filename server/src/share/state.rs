//! The memory that an owner keeps for share groups.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_coordinators::share::partition::{SharePartition, Takeover};
use corelane_coordinators::share::session::{Session, SessionId};
use corelane_coordinators::share::settings::DeliverySettings;
use corelane_coordinators::share::state::CoordinatorKeys;
use corelane_core::base::{LeaderEpoch, Monotonic, Offset};
use corelane_core::protocol::{ApiError, KafkaString};

use super::budget::Charge;
use super::handover::{Dropped, Inheritance};
use super::losses::LossLog;
use crate::storage::{BatchList, BatchQuery, PartitionKey, PartitionLog, Watcher};
use crate::sys::Sys;
use crate::task_sync::{Mutex, Slot};

/// A group that has feeds or share partitions on this shard.
pub(super) struct Group {
    pub(super) id: KafkaString,
    /// Stands for the id in keys, because the id may be long.
    pub(super) number: u64,
    pub(super) keys: CoordinatorKeys,
    pub(super) settings: Cell<DeliverySettings>,
    pub(super) feed_count: Cell<usize>,
    pub(super) losses: Rc<LossLog>,
}

/// The number of a group, and a partition.
pub(super) type EntryKey = (u64, PartitionKey);

/// The part of a session that this shard serves.
pub(super) struct Feed {
    pub(super) session: Arc<Session>,
    pub(super) group: Rc<Group>,
    pub(super) partitions: RefCell<FeedPartitions>,
    /// Its request waits for `min_bytes`, so it must learn of all new records.
    pub(super) is_measuring: Cell<bool>,
    /// Its changes take turns, and follow each other in the order of their arrival. So does its end.
    pub(super) changing: Mutex,
    /// The beginning of its last wait for a leadership, unless that has come.
    pub(super) early_since: Cell<Option<Monotonic>>,
}

#[derive(Default)]
pub(super) struct FeedPartitions {
    pub(super) subscribed: BTreeSet<PartitionKey>,
    /// They may have records or an error. The feed is parked in all others.
    pub(super) ready: BTreeSet<PartitionKey>,
    /// The last one that gave records. The next request begins behind it.
    pub(super) served: Option<PartitionKey>,
    /// They have woken this session, and wake the next one after its call.
    pub(super) woken_by: BTreeSet<PartitionKey>,
}

impl Feed {
    pub(super) fn key(&self, partition: PartitionKey) -> EntryKey {
        (self.group.number, partition)
    }
}

/// A share partition with its sessions. It stays until it has no session, no lock, no wait and nothing to write.
/// An ordered one then stays unloaded, for its handover.
pub(super) struct Entry<S: Sys> {
    pub(super) group: Rc<Group>,
    pub(super) partition: PartitionKey,
    pub(super) phase: RefCell<Phase<S>>,
    pub(super) subscribers: RefCell<Subscribers>,
    /// Its calls to the coordinator come from one task, one after the other.
    pub(super) has_task: Cell<bool>,
    /// No call to the coordinator begins before this time.
    pub(super) retry_at: Cell<Monotonic>,
    pub(super) timer_at: Cell<Option<Monotonic>>,
    /// The state may have been reset since the current load has read it.
    pub(super) is_load_doubted: Cell<bool>,
    /// The wait for the holders of the locks that an earlier load has lost.
    pub(super) takeover: Cell<Option<Takeover>>,
    pub(super) dropped: RefCell<Option<Dropped>>,
    /// The beginning and the end of the last drain.
    pub(super) drain: Cell<Option<(Monotonic, Monotonic)>>,
    /// The delay and the retention of the last warning, in milliseconds.
    pub(super) warned_of_retention: Cell<(u64, u64)>,
}

#[derive(Default)]
pub(super) struct Subscribers {
    pub(super) all: BTreeMap<SessionId, Rc<Feed>>,
    /// They have found nothing, and do not look again until they are marked.
    pub(super) parked: BTreeSet<SessionId>,
    /// The last one that was woken. Waiting sessions take turns.
    pub(super) woken: Option<SessionId>,
    /// Whether there were records after the last change.
    pub(super) had_records: bool,
}

pub(super) enum Phase<S: Sys> {
    Loading,
    Active(Rc<Active<S>>),
    /// Fetches get the error. The next request that has got it starts another load.
    Failed(ApiError),
}

/// Gets the result of a write.
pub(super) type WriteSlot = Rc<Slot<Result<(), ApiError>>>;

/// A loaded share partition. A task that outlasts the phase changes only this, which nobody reads any more.
pub(super) struct Active<S: Sys> {
    pub(super) log: Rc<PartitionLog<S>>,
    pub(super) watcher: Rc<dyn Watcher>,
    pub(super) leader_epoch: Cell<LeaderEpoch>,
    pub(super) machine: RefCell<SharePartition>,
    pub(super) charge: Charge,
    /// The end of the window, and the time at which it got there or a worker last renewed a lock.
    pub(super) admitted: Cell<(Offset, Monotonic)>,
    /// The acknowledgements that the next write stores.
    pub(super) awaiting: RefCell<Vec<WriteSlot>>,
    /// Two fetches that wait for the disk would list the same batches.
    pub(super) reading: Mutex,
    /// The reasons to expect a reset that no check has covered yet. Nothing is delivered while there are any.
    pub(super) doubts: Cell<u64>,
    /// The time of the next routine check for a reset.
    pub(super) check_at: Cell<Monotonic>,
    /// The beginning of the last call in which the coordinator has accepted the leader epoch.
    pub(super) confirmed_at: Cell<Monotonic>,
    pub(super) writes_dead_letters: Cell<bool>,
    /// The log's count of remote changes when a read last had to wait for a download.
    pub(super) awaits_download: Cell<Option<u64>>,
    pub(super) is_draining: Cell<bool>,
    /// The last housekeeping has left the overdue locks for the next one.
    pub(super) has_put_off_expiry: Cell<bool>,
    pub(super) inheritance: Inheritance,
}

impl<S: Sys> Active<S> {
    /// The first offset that a fetch can acquire now.
    pub(super) fn next_offset(&self) -> Option<Offset> {
        let machine = self.machine.borrow();
        let offset = machine.next_offset().filter(|_| !self.is_draining.get() && !self.is_downloading())?;
        (self.doubts.get() == 0 && offset < self.log.visible_end(machine.settings().committed_only)).then_some(offset)
    }

    fn is_downloading(&self) -> bool {
        self.awaits_download.get().is_some_and(|changes| changes == self.remote_changes())
    }

    fn remote_changes(&self) -> u64 {
        self.log.remote.as_ref().map_or(0, |remote| remote.changes())
    }

    /// Lists batches. If they must be downloaded, the partition has no records until the log reports a change.
    pub(super) async fn list_batches(&self, query: &BatchQuery) -> io::Result<BatchList<S::File>> {
        let list = self.log.list_batches(query).await?;
        if list.is_pending {
            self.awaits_download.set(Some(self.remote_changes()));
        }
        Ok(list)
    }
}

impl<S: Sys> Entry<S> {
    pub(super) fn new(group: &Rc<Group>, partition: PartitionKey) -> Self {
        Self {
            group: Rc::clone(group),
            partition,
            phase: RefCell::new(Phase::Loading),
            subscribers: RefCell::default(),
            has_task: Cell::new(false),
            retry_at: Cell::default(),
            timer_at: Cell::new(None),
            is_load_doubted: Cell::new(false),
            takeover: Cell::new(None),
            dropped: RefCell::default(),
            drain: Cell::new(None),
            warned_of_retention: Cell::default(),
        }
    }

    pub(super) fn key(&self) -> EntryKey {
        (self.group.number, self.partition)
    }

    pub(super) fn active(&self) -> Option<Rc<Active<S>>> {
        match &*self.phase.borrow() {
            Phase::Active(active) => Some(Rc::clone(active)),
            Phase::Loading | Phase::Failed(_) => None,
        }
    }

    pub(super) fn is_current(&self, active: &Rc<Active<S>>) -> bool {
        self.active().is_some_and(|current| Rc::ptr_eq(&current, active))
    }

    pub(super) fn error(&self) -> Option<ApiError> {
        match &*self.phase.borrow() {
            Phase::Failed(error) => Some(error.clone()),
            Phase::Loading | Phase::Active(_) => None,
        }
    }

    pub(super) fn has_records(&self) -> bool {
        self.active().is_some_and(|active| active.next_offset().is_some())
    }

    pub(super) fn has_subscribers(&self) -> bool {
        !self.subscribers.borrow().all.is_empty()
    }

    /// Stops deliveries until a check has shown that the stored state was not reset.
    pub(super) fn doubt(&self) {
        match self.active() {
            Some(active) => active.doubts.update(|doubts| doubts + 1),
            None => self.is_load_doubted.set(true),
        }
    }

    /// Drops the loaded state with its locks. Acknowledgements that wait get the error.
    pub(super) fn fail(&self, error: ApiError) {
        if let Some(active) = self.active() {
            let machine = &mut *active.machine.borrow_mut();
            let at = active.log.sys.now();
            let epoch = active.leader_epoch.get();
            self.takeover.set(machine.takeover_after_loss(at));
            self.dropped.replace(machine.outstanding(at).map(|outstanding| Dropped {
                outstanding,
                epoch,
                at,
                is_sent: false,
            }));
            self.drain.set(None);
            machine.shed(u64::MAX);
            self.group.take_losses(&active, machine);
            active.charge.update(self.key(), machine);
            active.log.unwatch(active.watcher.watch());
            active.awaiting.take().iter().for_each(|slot| slot.fill(Err(error.clone())));
        }
        self.phase.replace(Phase::Failed(error));
    }

    /// As [`fail`](Self::fail), but fetches wait for a new load.
    pub(super) fn reload(&self, error: ApiError) {
        self.fail(error);
        self.phase.replace(Phase::Loading);
    }
}
