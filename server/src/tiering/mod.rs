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
//! | each replica reads that record, and confirms the copy | the same | the same | finished | the same |
//! | its local retention ends | the leader epochs alone | the same | finished | the segment or not |
//! | the total retention ends: the leader stores a higher log start | that start | the same | finished | garbage |
//! | it records the start of the deletion, and deletes | the same | some objects | deletion started | the same |
//! | it records the end | the same | – | deletion finished | nothing |
//!
//! Each round visits every tiered log in a task of its own. A visit applies the local retention. Uploads, read-backs
//! and the total retention run beside it, each with its own permits, so one that fails or hangs delays no other.

mod confirmation;
mod deletions;
pub(crate) mod ending;
mod local_retention;
pub(crate) mod log_start;
mod marker;
mod pace;
mod repairs;
mod uploads;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::mem::{Discriminant, discriminant};
use std::rc::Rc;

use corelane_core::base::{LeaderEpoch, Monotonic, Offset, Uuid};
use corelane_core::limits::{REMOTE_PATROLS_MAX, REMOTE_VISITS_MAX, RESUME_INTERVAL_MS};
use corelane_core::partition::Leadership;
use corelane_core::remote::history::RemoteHistory;
use corelane_core::remote::records::RemoteRecord;
use corelane_core::remote::segment::SegmentChange;
use corelane_core::remote::store::{StoreError, StoreFault};

use self::repairs::Loss;
use self::uploads::Unfinished;
use crate::replication::roles::Leading;
use crate::shard::calls::{AppendRemoteRecords, GetRemoteHistory};
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::storage::{Freshness, MetadataUnavailable, PartitionKey, PartitionLog, RemoteTier, Snapshot};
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

/// The kinds of work on a log. Each reports its own failures.
#[derive(Clone, Copy, Debug)]
enum Step {
    Upload(Offset),
    Repair,
    ReadBack,
    Refetch,
    LocalRetention,
    TotalRetention,
}

impl std::fmt::Display for Step {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Upload(base) => write!(out, "the upload of the segment at offset {base}"),
            Self::Repair => out.write_str("the repair of a remote segment"),
            Self::ReadBack => out.write_str("the comparison of a remote segment"),
            Self::Refetch => out.write_str("fetching the records that this replica lacks"),
            Self::LocalRetention => out.write_str("the local retention of a tiered log"),
            Self::TotalRetention => out.write_str("the retention of a tiered log"),
        }
    }
}

/// A log that is tiered, or whose objects are still to be deleted.
struct TieredPartition<S: ShardSys> {
    log: Rc<PartitionLog<S>>,
    is_visited: Cell<bool>,
    is_uploading: Cell<bool>,
    is_refetching: Cell<bool>,
    /// Since when this follower has lacked records, now that tiering has ended.
    lacks_since: Cell<Option<Monotonic>>,
    is_reading_back: Cell<bool>,
    is_expiring: Cell<bool>,
    is_patrol_due: Cell<bool>,
    /// The leadership for which the metadata topic has been read to its end.
    caught_up_in: Cell<Option<LeaderEpoch>>,
    /// The local records below it have copies. Each visit forgets it, so it only spares the uploads a long walk.
    known_copied_to: Cell<Offset>,
    /// The copies of local records that this node has made sure of, and the offsets up to which it has.
    confirmed: RefCell<BTreeMap<Uuid, Offset>>,
    /// The start and the id of the copy that the last patrol has looked at.
    patrolled: Cell<Option<(Offset, Uuid)>>,
    losses: RefCell<BTreeMap<(Offset, Uuid), Loss>>,
    /// Repairs in a row whose new copy was lost at once.
    vain_repairs: Cell<usize>,
    /// The failed uploads, by their first offsets.
    unfinished: RefCell<BTreeMap<Offset, Unfinished>>,
    /// The producer snapshot of the last upload, while more are due.
    snapshot: RefCell<Option<Snapshot>>,
    /// Since when a segment has been ready for its upload, and none has succeeded.
    waiting_since: Cell<Option<Monotonic>>,
    /// The reason why the total retention has found a gap.
    gap: RefCell<Option<String>>,
    /// The reason why a local segment stays although it has a copy.
    kept: RefCell<Option<String>>,
    /// The one of those two that was reported last. Readers report other missing copies.
    missing: RefCell<Option<String>>,
    /// The local failure that was logged last, for each kind of step.
    logged: RefCell<Vec<(Discriminant<Step>, String)>>,
}

impl<S: ShardSys> TieredPartition<S> {
    fn new(log: Rc<PartitionLog<S>>) -> Rc<Self> {
        Rc::new(Self {
            log,
            is_visited: Cell::new(false),
            is_uploading: Cell::new(false),
            is_refetching: Cell::new(false),
            lacks_since: Cell::new(None),
            is_reading_back: Cell::new(false),
            is_expiring: Cell::new(false),
            is_patrol_due: Cell::new(false),
            caught_up_in: Cell::new(None),
            known_copied_to: Cell::new(Offset(0)),
            confirmed: RefCell::default(),
            patrolled: Cell::new(None),
            losses: RefCell::default(),
            vain_repairs: Cell::new(0),
            unfinished: RefCell::default(),
            snapshot: RefCell::default(),
            waiting_since: Cell::new(None),
            gap: RefCell::default(),
            kept: RefCell::default(),
            missing: RefCell::default(),
            logged: RefCell::default(),
        })
    }

    /// The leader epoch, if this node leads a log whose files are whole, and whose history it knows.
    fn led_in(&self) -> Option<LeaderEpoch> {
        match self.log.machine().leadership() {
            Leadership::Ours(epoch) if self.log.is_intact() && !self.log.awaits_remote_history() => Some(epoch),
            _ => None,
        }
    }

    fn is_new_leader(&self) -> bool {
        self.led_in().is_some_and(|epoch| Some(epoch) != self.caught_up_in.get())
    }

    /// The store and the metadata topic log their own failures, once for all partitions.
    fn report(&self, step: Step, error: &StepError) {
        let is_local = match error {
            StepError::Store(error) => matches!(error.fault, StoreFault::LocalFile | StoreFault::Damaged),
            StepError::Metadata(_) => false,
            StepError::Disk(_) => self.log.is_intact(),
        };
        let entry = (discriminant(&step), error.to_string());
        let mut logged = self.logged.borrow_mut();
        if is_local && !logged.contains(&entry) {
            logged.retain(|(kind, _)| *kind != entry.0);
            logged.push(entry);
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
    expiries: Vec<Rc<Semaphore>>,
    uploads: Rc<Semaphore>,
    refetches: Rc<Semaphore>,
    read_backs: Rc<Semaphore>,
    /// Counts the patrols, which go round all logs.
    patrols: Cell<usize>,
    paced_at: Cell<Option<Monotonic>>,
}

/// Starts the tiering of a shard, if the broker has tiered storage.
pub(crate) fn start<S: ShardSys>(shard: &Rc<Shard<S>>, leading: &Rc<Leading<S>>) {
    let Some(tier) = shard.storage.remote_tier.clone() else { return };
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
        visits: shard.disk_ids().map(|_| Rc::default()).collect(),
        expiries: shard.disk_ids().map(|_| Rc::default()).collect(),
        uploads: Rc::default(),
        refetches: Rc::default(),
        read_backs: Rc::default(),
        patrols: Cell::new(0),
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
        self.shard.directories().all().iter().any(|it| it.needs_room() || it.shared.floor.is_near())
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
        if is_for_all && !known.is_empty() {
            let first = self.patrols.get() % known.len();
            known.values().cycle().skip(first).take(REMOTE_PATROLS_MAX).for_each(|it| it.is_patrol_due.set(true));
            self.patrols.set(first + REMOTE_PATROLS_MAX);
        }
        let mut current = BTreeMap::new();
        for (key, log) in &self.shard.partitions.all() {
            self.shard.sys.pace_small_step().await;
            let may_have_objects =
                log.is_tiered() || log.remote_reader().history().is_some_and(|history| !history.is_empty());
            self.note_deletion_setting(log);
            if !may_have_objects && !log.is_deletion_requested() && !log.machine().lacks_records() {
                continue;
            }
            let partition = known.get(key).filter(|it| Rc::ptr_eq(&it.log, log)).cloned();
            let partition = partition.unwrap_or_else(|| TieredPartition::new(Rc::clone(log)));
            // An earlier leader may have left objects of a topic that is no longer tiered.
            let has_work = may_have_objects || (log.is_deletion_requested() && partition.is_new_leader());
            if is_for_all {
                self.begin_refetch(&partition);
            }
            if has_work && (is_for_all || log.local.is_near_floor()) && !partition.is_visited.replace(true) {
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
        let directory = partition.log.disk();
        let _permit = self.visits[directory.index()].acquire(REMOTE_VISITS_MAX).await;
        if partition.log.is_intact()
            && !partition.log.awaits_remote_history()
            && !self.shard.stopping.get()
            && let Err(error) = Box::pin(self.tend(&partition)).await
        {
            partition.report(Step::LocalRetention, &error);
        }
        partition.is_visited.set(false);
    }

    async fn tend(self: &Rc<Self>, partition: &Rc<TieredPartition<S>>) -> Result<(), StepError> {
        let log = &partition.log;
        let led_in = partition.led_in();
        // A new leader must know all copies of the earlier ones. Later, it writes the records itself.
        let is_new = partition.is_new_leader();
        let age_max_ms = if log.local.is_near_floor() { RESUME_INTERVAL_MS } else { self.interval_ms() } / 2;
        let loaded = log
            .remote_reader()
            .load_history(if is_new { Freshness::Current } else { Freshness::WithinMs(age_max_ms) })
            .await;
        partition.known_copied_to.set(Offset(0));
        if let Ok(history) = &loaded {
            partition.caught_up_in.set(led_in);
            self.begin_uploads(partition);
            if let Some(epoch) = led_in.filter(|_| !partition.is_expiring.get()) {
                partition.is_expiring.set(true);
                let expiry = Rc::clone(self).expire(Rc::clone(partition), epoch, history.clone());
                self.shard.sys.spawn("total retention", expiry);
            }
        }
        if led_in.is_none() {
            partition.gap.take();
        }
        self.count_copy_lag(partition);
        // An older history is enough for this, so it frees space also while the metadata topic is away.
        let removed = self.apply_local_retention(partition).await;
        self.note_missing(partition);
        removed.and(loaded.map(drop).map_err(StepError::from))
    }

    async fn expire(self: Rc<Self>, partition: Rc<TieredPartition<S>>, epoch: LeaderEpoch, history: RemoteHistory) {
        let directory = partition.log.disk();
        let _permit = self.expiries[directory.index()].acquire(REMOTE_VISITS_MAX).await;
        if self.leads(&partition, epoch) {
            match Box::pin(self.apply_total_retention(&partition, epoch, history)).await {
                Ok(gap) => drop(partition.gap.replace(gap)),
                Err(error) => partition.report(Step::TotalRetention, &error),
            }
            self.note_missing(&partition);
        }
        partition.is_expiring.set(false);
    }

    fn note_missing(&self, partition: &TieredPartition<S>) {
        let missing = partition.gap.borrow().clone().or_else(|| partition.kept.borrow().clone());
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
        self.is_in_term(partition, Leadership::Ours(epoch))
    }

    /// Whether this replica still has the role and the leader epoch of `term`, and may go on with its work.
    fn is_in_term(&self, partition: &TieredPartition<S>, term: Leadership) -> bool {
        let log = &partition.log;
        let is_same = log.machine().leadership() == term;
        is_same && log.is_intact() && !log.awaits_remote_history() && !self.shard.stopping.get()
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
    Ok(log.remote_reader().note_history(shard.call(FIRST_SHARD, append).await?))
}
