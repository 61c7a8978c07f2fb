//! This node's replica of the metadata log, on the control thread. A node with a controller leads the log, and every
//! other node observes it.
//!
//! Three parts share the state machine of [`corelane_core::quorum`]. The leader's `writer` appends and commits, the
//! observer's `fetcher` copies the leader's log, and the `publisher` hands committed images to the shards. Only the
//! publisher ever waits for a shard. The log is an ordinary partition, strict on the leader, so it shares appends,
//! group commit, rolling and recovery with the data path.
//!
//! A change takes these steps on the leader:
//!
//! | step | in memory | in the page cache | on the device | a crash here | reported to |
//! | --- | --- | --- | --- | --- | --- |
//! | proposed | the proposed image | – | – | the change is lost | nobody |
//! | refused: the disk is full, or the write fails | the proposed image is the durable one again | a part of the batch at most | likewise | recovery truncates the part; the change is lost | its proposer: an error; later proposers: decide again |
//! | the log is reopened once there is space | the same | the part is truncated | truncated by the next sync | the same | nobody |
//! | written | the proposed image | the batch | any part of it | the change may survive | nobody |
//! | the sync fails | no more changes are accepted | the batch | unknown | the change may survive; the next start shows it | its proposer: an error that says so |
//! | durable: synced | the durable image | the batch | the batch | the change survives | observers may fetch it |
//! | committed: durable on a majority, which this voter is alone | the committed image | the batch | the batch | the change survives | its proposer; observers may apply it |
//! | published: every shard has the image | the same | the batch | the batch | the change survives | a client of this node's broker |
//!
//! So a refused change never appears later. The one exception is a failed sync, whose outcome is unknown.
//!
//! Changes that free space or keep the cluster available must work on a full disk. The log reserves space that only
//! they may use ([`Proposal::may_use_reserve`](corelane_core::quorum::Proposal)). Other changes are refused before
//! anything is written.
//!
//! An observer applies records without a sync, because the leader has the original. After a failed write, its next
//! start fetches them again.

mod active;
mod answers;
mod commit_mark;
mod fetcher;
mod publisher;
mod start;
mod store;
mod writer;

use std::cell::{Cell, OnceCell, RefCell, RefMut};
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::Offset;
use corelane_core::metadata::{MetadataImage, Voter};
use corelane_core::quorum::{Leader, Observer, QuorumStatus};

pub(crate) use self::active::{ActiveController, QuorumLeader};
use self::publisher::Publication;
use self::store::MetadataStore;
pub(crate) use self::writer::CommitError;
use self::writer::Waiters;
use crate::inter_node::access::NodeAccess;
use crate::metadata::snapshots::Contents;
use crate::shard::{Shard, ShardSys};
use crate::storage::files::checkpoints::CheckpointOffsets;
use crate::task_sync::{LocalBoxFuture, Mutex, Signal};

const LOGGER: &str = "corelane_server::cluster::membership";

/// Resolves when the log is committed up to its end at the time of a proposal. Dropping it cancels nothing.
pub(crate) type Commit = LocalBoxFuture<'static, Result<Offset, CommitError>>;

/// The replica. See the module.
pub(crate) struct Quorum<S: ShardSys> {
    shard: Rc<Shard<S>>,
    pub(crate) leader: Rc<QuorumLeader>,
    /// The certificates and the login for new connections to the controllers.
    pub(crate) access: Rc<RefCell<NodeAccess>>,
    role: RefCell<Role>,
    store: OnceCell<MetadataStore<S>>,
    /// The records that formatting has chosen for an empty log.
    formatted: RefCell<Option<MetadataImage>>,
    waiters: Waiters,
    /// Raised when records were queued.
    queued: Signal,
    /// Raised when an append has ended, well or not.
    appended: Signal,
    /// Raised when the committed image has advanced, and when the node stops.
    advanced: Signal,
    /// First offset of the metadata log that not every shard has applied.
    published_end: Cell<Offset>,
    published_image: RefCell<Arc<MetadataImage>>,
    next_publication: RefCell<Option<Publication>>,
    /// Raised when `published_end` moves, and when the node stops.
    pub(crate) published: Signal,
    /// Held during a publication.
    publishing: Mutex,
    fault: RefCell<Option<String>>,
    failed: Signal,
}

enum Role {
    Unopened,
    Leader(Box<Leader>),
    Observer(Box<Observer>),
}

impl Role {
    /// Whether the committed image is fit for the shards.
    fn is_caught_up(&self) -> bool {
        match self {
            Self::Unopened => false,
            Self::Leader(leader) => leader.is_caught_up(),
            Self::Observer(observer) => observer.is_caught_up(),
        }
    }

    fn committed(&self) -> Arc<MetadataImage> {
        match self {
            Self::Unopened => Arc::default(),
            Self::Leader(leader) => Arc::clone(leader.committed()),
            Self::Observer(observer) => observer.committed(),
        }
    }

    fn voters(&self) -> &[Voter] {
        match self {
            Self::Unopened => &[],
            Self::Leader(leader) => leader.voters(),
            Self::Observer(observer) => observer.voters(),
        }
    }
}

impl<S: ShardSys> Quorum<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>) -> Rc<Self> {
        Rc::new(Self {
            shard: Rc::clone(shard),
            leader: Rc::default(),
            access: Rc::new(RefCell::new(shard.settings.access.controllers.clone())),
            role: RefCell::new(Role::Unopened),
            store: OnceCell::new(),
            formatted: RefCell::default(),
            waiters: Waiters::default(),
            queued: Signal::default(),
            appended: Signal::default(),
            advanced: Signal::default(),
            published_end: Cell::new(Offset(0)),
            published_image: RefCell::default(),
            next_publication: RefCell::default(),
            published: Signal::default(),
            publishing: Mutex::default(),
            fault: RefCell::default(),
            failed: Signal::default(),
        })
    }

    /// The state machine of the leader, if this node leads. No `await` may come while it is borrowed.
    fn leading(&self) -> Option<RefMut<'_, Leader>> {
        let leader = RefMut::filter_map(self.role.borrow_mut(), |role| match role {
            Role::Leader(leader) => Some(&mut **leader),
            Role::Unopened | Role::Observer(_) => None,
        });
        leader.ok()
    }

    /// The levels and users that formatting has chosen, if the log had none at the start.
    pub(crate) fn formatted(&self) -> Option<MetadataImage> {
        self.formatted.borrow().clone()
    }

    /// The image with all proposed changes. Decisions are made on it.
    pub(crate) fn proposed(&self) -> Arc<MetadataImage> {
        let proposed = self.leading().map(|leader| Arc::clone(leader.proposed()));
        proposed.unwrap_or_else(|| self.committed())
    }

    pub(crate) fn committed(&self) -> Arc<MetadataImage> {
        self.role.borrow().committed()
    }

    /// Whether this node leads, and another has fetched lately.
    pub(crate) fn has_observers(&self) -> bool {
        self.leading().is_some_and(|leader| leader.has_observers(self.shard.sys.now()))
    }

    pub(crate) fn status(&self) -> QuorumStatus {
        match &*self.role.borrow() {
            Role::Unopened => QuorumStatus::default(),
            Role::Leader(leader) => leader.status(self.shard.sys.now()),
            Role::Observer(observer) => observer.status(),
        }
    }

    /// Ends the node after an error that needs an operator.
    pub(crate) fn fail(&self, why: String) {
        tracing::error!(target: LOGGER, %why, "this broker leaves the cluster");
        *self.fault.borrow_mut() = Some(why);
        self.failed.raise();
    }

    /// Resolves with the reason once [`fail`](Self::fail) was called.
    pub(crate) async fn failure(&self) -> String {
        loop {
            let failed = self.failed.next();
            if let Some(why) = self.fault.borrow().clone() {
                return why;
            }
            failed.await;
        }
    }

    /// Runs the periodic work of the leader's log and snapshots. This also tries to reopen the log after a failed
    /// write. An observer does that work after each fetch, when its files agree with its image.
    pub(crate) fn run_housekeeping(&self) {
        let is_due = self.leading().is_some_and(|leader| leader.is_caught_up());
        if is_due {
            self.tend_store();
        }
    }

    fn tend_store(&self) {
        if let Some(store) = self.store.get() {
            store.tend(|| {
                let role = self.role.borrow();
                Contents { image: role.committed(), voters: role.voters().to_vec() }
            });
        }
    }

    /// Ends the fetches that wait for records and the waits for a publication, once `shard.stopping` is set.
    pub(crate) fn stop_waiting(&self) {
        self.advanced.raise();
        self.published.raise();
    }

    /// Waits for pending appends and for the publication in progress, syncs the log and returns its offsets.
    ///
    /// # Errors
    /// A write or a sync failed, or the log was never opened.
    pub(crate) async fn close(&self) -> io::Result<CheckpointOffsets> {
        let store = self.store.get().ok_or_else(|| io::Error::other("the metadata log is not open"))?;
        // The proposers learn the outcome, and the close below reports a failed sync.
        let _outcome = self.all_committed().await;
        let _guard = self.publishing.lock().await;
        store.close().await
    }
}
