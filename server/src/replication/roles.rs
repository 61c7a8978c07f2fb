//! The roles of a shard's partitions in the cluster: which it leads and who follows them, and which it fetches from
//! others.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};

use corelane_core::base::{Monotonic, NodeId};
use corelane_core::id_map::{IdMap, IdSet};
use corelane_core::replication::{Fetcher, FollowerFetch, IsrChange, IsrRequests, LeaderReplicas};

use super::bulk::{BulkTopics, Leaving};
use super::confirmation::Confirmations;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::sys::Class;
use crate::task_sync::Signal;

/// Changes of in-sync replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IsrChanges {
    /// A replica left.
    pub shrinks: u64,
    /// A replica came back.
    pub expands: u64,
}

/// The state of the partitions that a shard leads.
pub(crate) struct Leading<S: ShardSys> {
    pub(super) shard: Rc<Shard<S>>,
    /// Logs that are alone have no entry.
    pub(super) replicas: RefCell<IdMap<PartitionKey, LeaderReplicas>>,
    /// Partitions that may not be [settled](LeaderReplicas::is_settled). Only those are checked for lagging followers.
    pub(super) unsettled: RefCell<IdSet<PartitionKey>>,
    /// Changes of ISRs that the controllers are to make.
    pub(super) requests: RefCell<IsrRequests>,
    /// Raised when an ISR change is queued, and when the first partition gets followers.
    pub(super) changed: Signal,
    /// Raised when a follower has reported its progress, and when the followers of a partition have changed.
    pub(super) fetched: Signal,
    /// The numbers of requested ISR shrinks and expansions.
    pub(crate) isr_changes: Cell<IsrChanges>,
    /// Partitions whose leadership change failed, because the log could not finish a truncation.
    pub(crate) delayed: RefCell<BTreeSet<PartitionKey>>,
    pub(crate) confirmations: Confirmations<S>,
}

impl<S: ShardSys> Leading<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>) -> Rc<Self> {
        let (replicas, unsettled, requests, changed, fetched, isr_changes, delayed, confirmations) = Default::default();
        Rc::new(Self {
            shard: Rc::clone(shard),
            replicas,
            unsettled,
            requests,
            changed,
            fetched,
            isr_changes,
            delayed,
            confirmations,
        })
    }

    pub(super) fn request_isr_change(&self, key: PartitionKey, change: Option<IsrChange>) {
        if let Some(change) = change {
            self.requests.borrow_mut().enqueue(key, change);
            self.changed.raise();
        }
    }

    /// Counts a change of in-sync replicas.
    pub(super) fn count(&self, change: impl FnOnce(&mut IsrChanges)) {
        let mut changes = self.isr_changes.get();
        change(&mut changes);
        self.isr_changes.set(changes);
    }

    /// Records that a follower has repeated its last fetch until `at`. Its subscription served those fetches without
    /// this shard.
    pub(crate) fn still_fetched(&self, key: PartitionKey, fetch: FollowerFetch, at: Monotonic) {
        if let Some(replicas) = self.replicas.borrow_mut().get_mut(&key) {
            replicas.still_fetched(fetch, at);
        }
    }

    /// Forgets the followers of a partition that this broker no longer leads, or that has none any more.
    pub(crate) fn resign(&self, key: PartitionKey) {
        if self.replicas.borrow_mut().remove(&key).is_some() {
            self.fetched.raise();
        }
    }
}

/// The leaders that a shard fetches from.
pub(crate) struct Following<S: ShardSys> {
    pub(super) shard: Rc<Shard<S>>,
    pub(super) leaders: Rc<Leaders>,
}

pub(super) type Leaders = RefCell<BTreeMap<(NodeId, Traffic), Rc<Leader>>>;

/// The partitions that share a connection to a leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Traffic {
    /// Producers may wait for these.
    Live,
    /// The same, for [topics with large fetches](super::bulk).
    Bulk,
    /// The new replicas of a reassignment, until they have caught up.
    Copies,
}

impl Traffic {
    pub(super) fn class(self) -> Class {
        match self {
            Self::Live => Class::Light,
            Self::Bulk => Class::Heavy,
            Self::Copies => Class::Background,
        }
    }
}

/// A broker that leads partitions of this shard, for one kind of [`Traffic`].
pub(super) struct Leader {
    pub(super) id: NodeId,
    pub(super) traffic: Traffic,
    /// The leaders of the shard, this one among them.
    pub(super) all: Weak<Leaders>,
    /// Only copies have this. They continue there once they have caught up.
    live: Option<Rc<Leader>>,
    /// The other direction of `live`.
    copies: RefCell<Weak<Leader>>,
    pub(super) bulk_topics: Rc<RefCell<BulkTopics>>,
    pub(super) leaving: Leaving,
    pub(super) fetcher: RefCell<Fetcher>,
    /// Raised when its partitions have changed, and when a step that had to wait has ended.
    pub(super) changed: Signal,
    /// The leader has returned an authorization error.
    pub(super) is_forbidden: Cell<bool>,
    /// Stalled partitions for which a warning was logged.
    pub(super) warned: RefCell<BTreeSet<PartitionKey>>,
    /// The responses that have appends in progress, and their bytes.
    pub(super) unstored: Cell<(usize, usize)>,
}

impl Leader {
    pub(super) fn new(
        id: NodeId,
        traffic: Traffic,
        all: &Rc<Leaders>,
        live: Option<Rc<Self>>,
        fetcher: Fetcher,
    ) -> Rc<Self> {
        let this = Rc::new(Self {
            id,
            all: Rc::downgrade(all),
            traffic,
            bulk_topics: live.as_ref().map_or_else(Rc::default, |live| Rc::clone(&live.bulk_topics)),
            leaving: Leaving::default(),
            live: live.filter(|_| traffic == Traffic::Copies),
            copies: RefCell::default(),
            fetcher: RefCell::new(fetcher),
            changed: Signal::default(),
            is_forbidden: Cell::new(false),
            warned: RefCell::default(),
            unstored: Cell::default(),
        });
        if let Some(live) = &this.live {
            live.copies.replace(Rc::downgrade(&this));
        }
        this
    }

    /// Whether a copy may be handed to this connection at any time.
    pub(super) fn expects_copies(&self) -> bool {
        self.copies.borrow().upgrade().is_some_and(|copies| !copies.fetcher.borrow().is_empty())
    }

    /// Whether a copy that is handed over now would wait long for its next fetch.
    pub(super) fn is_live_in_long_poll(&self) -> bool {
        self.live.as_ref().is_some_and(|live| live.fetcher.borrow().is_in_long_poll())
    }

    pub(super) fn is_for_copies(&self) -> bool {
        self.traffic == Traffic::Copies
    }

    /// Moves a copy to the live connection.
    pub(super) fn hand_over_if_caught_up(&self, key: PartitionKey) {
        if let Some(live) = &self.live {
            self.hand_over(key, live);
        }
    }

    /// Moves a partition to another connection. False if it lags, backs off, or has a step in progress.
    pub(super) fn hand_over(&self, key: PartitionKey, to: &Self) -> bool {
        let has_moved = self.fetcher.borrow_mut().hand_over_if_caught_up(key, &mut to.fetcher.borrow_mut());
        if has_moved {
            to.changed.raise();
            self.changed.raise();
        }
        has_moved
    }

    /// Waits until a condition holds that can only change with its partitions or their steps.
    pub(super) async fn until(&self, holds: impl Fn() -> bool) {
        while !holds() {
            self.changed.next().await;
        }
    }
}

impl<S: ShardSys> Following<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>) -> Self {
        Self { shard: Rc::clone(shard), leaders: Rc::default() }
    }

    /// Whether a partition is fetched.
    pub(crate) fn follows(&self, key: PartitionKey) -> bool {
        self.leaders.borrow().values().any(|leader| leader.fetcher.borrow().follows(key))
    }

    /// Wakes the fetchers. One whose partitions are all throttled may otherwise wait for hours, at the old rate.
    pub(crate) fn settings_changed(&self) {
        self.leaders.borrow().values().for_each(|leader| leader.changed.raise());
    }

    /// Stops fetching a partition.
    pub(crate) fn unfollow(&self, key: PartitionKey) {
        for leader in self.leaders.borrow().values() {
            leader.fetcher.borrow_mut().unfollow(key);
            leader.warned.borrow_mut().remove(&key);
            leader.changed.raise();
        }
    }
}
