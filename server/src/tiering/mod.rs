//! Moves the old segments of a shard's tiered logs to the remote store, and applies both retentions.
//!
//! **A local segment goes only when its remote copy and the record of that copy are durable.**
//!
//! | step | on the local disks | in the store | in the metadata topic | a crash here leaves |
//! | --- | --- | --- | --- | --- |
//! | the segment has ended, is synced, and has no open transaction | the segment | – | – | the same |
//! | the leader records the start of a copy | the same | – | started | a record, which is cleaned up |
//! | it uploads the log, the indexes and the manifest | the same | the objects | started | objects, likewise |
//! | it records the end, and reads that back | the same | the same | finished | a finished copy |
//! | each replica reads that record, and finds the manifest | the same | the same | finished | the same |
//! | its local retention ends | the leader epochs alone | the same | finished | the segment or not |
//! | the total retention ends: the leader stores a higher log start | that start | the same | finished | garbage |
//! | it records the start of the deletion, and deletes | the same | some objects | deletion started | the same |
//! | it records the end | the same | – | deletion finished | nothing |
//!
//! Each round visits every tiered log in a task of its own. Uploads run beside the visits, so a slow one delays no
//! retention.

mod deletions;
pub(crate) mod ending;
mod local_retention;
pub(crate) mod log_start;
mod marker;
mod pace;
mod uploads;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;

use corelane_core::base::{LeaderEpoch, Monotonic, Offset, Uuid};
use corelane_core::limits::{REMOTE_VISITS_MAX, RESUME_INTERVAL_MS};
use corelane_core::partition::Leadership;
use corelane_core::remote::history::RemoteHistory;
use corelane_core::remote::records::RemoteRecord;
use corelane_core::remote::segment::{RemoteSegment, SegmentChange};
use corelane_core::remote::store::{StoreError, StoreFault};

use crate::replication::roles::Leading;
use crate::shard::calls::{AppendRemoteRecords, GetRemoteHistory};
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::storage::remote::copy::Snapshot;
use crate::storage::remote::{Freshness, MetadataUnavailable, RemoteTier};
use crate::storage::{PartitionKey, PartitionLog};
use crate::sys::Class;
use crate::task_sync::Semaphore;

/// The reason why a step has failed. The next round repeats it.
#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Metadata(#[from] MetadataUnavailable),
    #[error(transparent)]
    Disk(#[from] io::Error),
}

/// A log that is tiered, or whose objects are still to be deleted.
struct TieredPartition<S: ShardSys> {
    log: Rc<PartitionLog<S>>,
    is_visited: Cell<bool>,
    is_uploading: Cell<bool>,
    is_refetching: Cell<bool>,
    /// Since when this follower has lacked records, now that tiering has ended.
    lacks_since: Cell<Option<Monotonic>>,
    /// The leadership for which the metadata topic has been read to its end.
    caught_up_in: Cell<Option<LeaderEpoch>>,
    /// The copies of local records that this node has seen in its store.
    confirmed: RefCell<BTreeSet<Uuid>>,
    /// A failed upload. Its next attempt keeps the id, so a store that refuses writes does not grow the metadata.
    unfinished: RefCell<Option<(LeaderEpoch, RemoteSegment)>>,
    /// The producer snapshot of the last upload, while more are due.
    snapshot: RefCell<Option<Snapshot>>,
    /// The oldest segment that waits for its upload, and since when.
    waiting: Cell<Option<(Offset, Monotonic)>>,
    /// The missing copy that the last visit has reported. Readers report others.
    missing: RefCell<Option<String>>,
    /// The local failure that was logged last.
    logged: RefCell<Option<String>>,
}

impl<S: ShardSys> TieredPartition<S> {
    fn new(log: Rc<PartitionLog<S>>) -> Rc<Self> {
        Rc::new(Self {
            log,
            is_visited: Cell::new(false),
            is_uploading: Cell::new(false),
            is_refetching: Cell::new(false),
            lacks_since: Cell::new(None),
            caught_up_in: Cell::new(None),
            confirmed: RefCell::default(),
            unfinished: RefCell::default(),
            snapshot: RefCell::default(),
            waiting: Cell::new(None),
            missing: RefCell::default(),
            logged: RefCell::default(),
        })
    }

    /// The leader epoch, if this node leads a log whose files are whole, and whose history it knows.
    fn led_in(&self) -> Option<LeaderEpoch> {
        match self.log.machine.borrow().leadership() {
            Leadership::Ours(epoch) if self.log.is_intact() && !self.log.awaits_remote_history() => Some(epoch),
            _ => None,
        }
    }

    fn is_new_leader(&self) -> bool {
        self.led_in().is_some_and(|epoch| Some(epoch) != self.caught_up_in.get())
    }

    /// The store and the metadata topic log their own failures, once for all partitions.
    fn report(&self, step: &str, error: &StepError) {
        let is_local = match error {
            StepError::Store(error) => matches!(error.fault, StoreFault::LocalFile | StoreFault::Damaged),
            StepError::Metadata(_) => false,
            StepError::Disk(_) => self.log.is_intact(),
        };
        let text = Some(error.to_string());
        if is_local && self.logged.replace(text.clone()) != text {
            tracing::warn!(partition = %self.log.name, %error, "{step} has failed; it is tried again");
        } else {
            tracing::debug!(partition = %self.log.name, %error, "{step} has failed");
        }
    }
}

/// The tiering of one shard.
pub(crate) struct Tiering<S: ShardSys> {
    shard: Rc<Shard<S>>,
    leading: Rc<Leading<S>>,
    tier: Rc<RemoteTier<S>>,
    partitions: RefCell<BTreeMap<PartitionKey, Rc<TieredPartition<S>>>>,
    /// For each data directory, so that a hanging disk holds up no other.
    visits: Vec<Rc<Semaphore>>,
    uploads: Rc<Semaphore>,
    refetches: Rc<Semaphore>,
    paced_at: Cell<Option<Monotonic>>,
}

/// Starts the tiering of a shard, if the broker has tiered storage.
pub(crate) fn start<S: ShardSys>(shard: &Rc<Shard<S>>, leading: &Rc<Leading<S>>) {
    let Some(tier) = shard.remote_tier.clone() else { return };
    let weak = Rc::downgrade(shard);
    tier.load_history.get_or_init(|| {
        Box::new(move |key, freshness| {
            let shard = weak.upgrade();
            Box::pin(async move {
                let shard = shard.ok_or_else(|| MetadataUnavailable("the broker has stopped".to_owned()))?;
                shard.call(FIRST_SHARD, GetRemoteHistory(key, freshness)).await
            })
        })
    });
    let tiering = Rc::new(Tiering {
        shard: Rc::clone(shard),
        leading: Rc::clone(leading),
        tier,
        partitions: RefCell::default(),
        visits: shard.directories.iter().map(|_| Rc::default()).collect(),
        uploads: Rc::default(),
        refetches: Rc::default(),
        paced_at: Cell::new(None),
    });
    tiering.tier.check_store.get_or_init(|| Tiering::store_check(Rc::downgrade(&tiering)));
    shard.sys.spawn_as(Class::Background, "checks of the store", Rc::clone(&tiering).watch_store());
    shard.sys.spawn_as(Class::Background, "tiering", tiering.run());
}

impl<S: ShardSys> Tiering<S> {
    fn interval_ms(&self) -> u64 {
        self.shard.settings.config.remote.as_ref().map_or(RESUME_INTERVAL_MS, |remote| remote.task_interval_ms)
    }

    fn is_any_disk_near_floor(&self) -> bool {
        self.shard.catalog().start.directories.0.iter().any(|it| it.needs_room() || it.shared.floor.is_near())
    }

    async fn run(self: Rc<Self>) {
        let sys = &self.shard.sys;
        let mut due = sys.now();
        while !self.shard.stopping.get() {
            let is_due = sys.now() >= due;
            if is_due || self.is_any_disk_near_floor() {
                self.round(is_due).await;
            }
            if is_due {
                due = sys.now().plus_ms(self.interval_ms());
            }
            sys.sleep_until(due.min(sys.now().plus_ms(RESUME_INTERVAL_MS))).await;
        }
    }

    /// Visits all tiered logs, or only those whose disk needs room.
    async fn round(self: &Rc<Self>, is_for_all: bool) {
        let known = self.partitions.borrow().clone();
        let mut current = BTreeMap::new();
        for (key, log) in &self.shard.partitions.all() {
            self.shard.sys.pace_small_step().await;
            let may_have_objects = log.is_tiered() || log.remote_history().is_some_and(|history| !history.is_empty());
            self.note_deletion_setting(log);
            if !may_have_objects && !log.is_deletion_requested() && !log.machine.borrow().lacks_records() {
                continue;
            }
            let partition = known.get(key).filter(|it| Rc::ptr_eq(&it.log, log)).cloned();
            let partition = partition.unwrap_or_else(|| TieredPartition::new(Rc::clone(log)));
            // An earlier leader may have left objects of a topic that is no longer tiered.
            let has_work = may_have_objects || (log.is_deletion_requested() && partition.is_new_leader());
            if is_for_all {
                self.begin_refetch(&partition);
            }
            if has_work && (is_for_all || log.is_near_floor()) && !partition.is_visited.replace(true) {
                self.shard.sys.spawn("tiered log", Rc::clone(self).visit(Rc::clone(&partition)));
            }
            current.insert(*key, partition);
        }
        let catalog = self.shard.catalog();
        self.tier.counters.partitions.borrow_mut().retain(|key, _| current.contains_key(key));
        self.tier.counters.totals.borrow_mut().retain(|topic, _| catalog.topic_by_name(topic).is_some());
        self.partitions.replace(current);
    }

    async fn visit(self: Rc<Self>, partition: Rc<TieredPartition<S>>) {
        let directory = self.shard.catalog().start.directories.index_of(&partition.log);
        let _permit = self.visits[directory].acquire(REMOTE_VISITS_MAX).await;
        if partition.log.is_intact()
            && !partition.log.awaits_remote_history()
            && !self.shard.stopping.get()
            && let Err(error) = Box::pin(self.tend(&partition)).await
        {
            partition.report("the retention of a tiered log", &error);
        }
        partition.is_visited.set(false);
    }

    async fn tend(self: &Rc<Self>, partition: &Rc<TieredPartition<S>>) -> Result<(), StepError> {
        let log = &partition.log;
        let led_in = partition.led_in();
        // A new leader must know all copies of the earlier ones. Later, it writes the records itself.
        let is_new = partition.is_new_leader();
        let age_max_ms = if log.is_near_floor() { RESUME_INTERVAL_MS } else { self.interval_ms() } / 2;
        let loaded =
            log.load_remote_history(if is_new { Freshness::Current } else { Freshness::WithinMs(age_max_ms) }).await;
        if loaded.is_ok() {
            partition.caught_up_in.set(led_in);
            self.begin_uploads(partition);
        }
        self.count_copy_lag(partition);
        // An older history is enough for this, so it frees space also while the metadata topic is away.
        let removed = self.apply_local_retention(partition).await;
        let expired = match (loaded, led_in) {
            (Ok(history), Some(epoch)) => self.apply_total_retention(partition, epoch, history).await,
            (loaded, _) => loaded.map(|_| None).map_err(StepError::from),
        };
        if let (Ok(absent), Ok(gap)) = (&removed, &expired) {
            self.note_missing(partition, gap.clone().or_else(|| absent.clone()));
        }
        removed.and(expired).map(drop)
    }

    fn note_missing(&self, partition: &TieredPartition<S>, missing: Option<String>) {
        let before = partition.missing.replace(missing.clone());
        if let Some(cause) = missing.as_ref().filter(|_| before != missing) {
            tracing::error!(partition = %partition.log.name, %cause, "a remote segment is missing");
        }
        self.tier.counters.set(partition.log.key, |state| {
            if missing.is_some() || state.missing == before {
                state.missing = missing;
            }
        });
    }

    /// Whether this node still leads in `epoch`, and may go on with uploads and deletions.
    fn leads(&self, partition: &TieredPartition<S>, epoch: LeaderEpoch) -> bool {
        partition.led_in() == Some(epoch) && !self.shard.stopping.get()
    }
}

/// Appends to the metadata topic. Returns the history with these changes.
async fn record<S: ShardSys>(
    shard: &Shard<S>,
    log: &PartitionLog<S>,
    changes: Vec<SegmentChange>,
) -> Result<RemoteHistory, StepError> {
    let record = |change| RemoteRecord { topic: log.topic.clone(), partition: log.key, change };
    let append = AppendRemoteRecords(changes.into_iter().map(record).collect());
    Ok(log.note_remote_history(shard.call(FIRST_SHARD, append).await?))
}
