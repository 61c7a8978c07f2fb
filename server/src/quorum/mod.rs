//! This node's replica of the metadata log, on the control thread. It is a voter or an observer of the quorum.
//!
//! Several tasks share the state machine of [`corelane_control::quorum`]. The `sender` runs its timers and sends its
//! requests, the `writer` changes its files, and the `publisher` hands committed images to the shards. Only the
//! publisher ever waits for a shard. The log is an ordinary partition, strict on a controller, so it shares appends,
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
//! | durable: synced | the durable image | the batch | the batch | the change survives | other nodes may fetch it |
//! | a voter has fetched and synced it | the same | the batch, there too | the batch, there too | the next leader may or may not have it | the leader, by that voter's next Fetch |
//! | the leadership ends before the commit | the proposed image is dropped | the batch | the batch | the next leader keeps or truncates it | its proposer: NOT_CONTROLLER |
//! | committed: durable on a majority | the committed image | the batch | the batch | every later leader has it | its proposer; other nodes may apply it |
//! | published: every shard has the image | the same | the batch | the batch | the change survives | a client of this node's broker |
//!
//! So a refused change never appears later. After a failed sync or a lost leadership, the outcome is unknown.
//!
//! Changes that free space or keep the cluster available must work on a full disk. The log reserves space that only
//! they may use ([`Proposal::may_use_reserve`](corelane_control::quorum::Proposal)). Other changes are refused before
//! anything is written.
//!
//! A broker applies records without a sync, because the voters have the original. After a failed write, its next
//! start fetches them again.

mod active;
mod answers;
mod commit_mark;
mod disks;
mod first_files;
mod other_keys;
mod other_quorum;
mod publisher;
mod sender;
mod start;
mod store;
mod unfinished_write;
mod voter_changes;
mod waiters;
mod writer;

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use corelane_control::quorum::{Address, Member, QuorumStatus, Replica, RoleName};
use corelane_core::base::{LeaderEpoch, NodeId, Offset};
use corelane_core::config::QuorumConfig;
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::messages::FetchRequest;

pub(crate) use self::active::{ActiveController, QuorumLeader};
use self::disks::Disks;
use self::publisher::Publication;
use self::sender::Peers;
use self::store::MetadataStore;
pub(crate) use self::waiters::CommitError;
use self::waiters::Waiters;
use crate::metadata::snapshots::Contents;
use crate::shard::{Shard, ShardSys};
use crate::storage::CheckpointOffsets;
use crate::task_sync::{LocalBoxFuture, Mutex, Signal, first_of};

/// Resolves when the log is committed up to its end at the time of a proposal. Dropping it cancels nothing.
pub(crate) type Commit = LocalBoxFuture<'static, Result<Offset, CommitError>>;

/// The replica. See the module.
pub(crate) struct Quorum<S: ShardSys> {
    shard: Rc<Shard<S>>,
    pub(crate) leader: Rc<QuorumLeader>,
    opened: OnceCell<(RefCell<Replica>, MetadataStore<S>)>,
    /// The state after the last call of the replica.
    seen: Cell<Summary>,
    peers: Peers<S>,
    /// The records that formatting has chosen for an empty log.
    formatted: RefCell<Option<MetadataImage>>,
    waiters: Waiters,
    /// Why the records that open this node's epoch could not be written.
    opening_error: RefCell<Option<Arc<io::Error>>>,
    disks: Disks,
    /// Raised after each call that may have given the replica something to send or to write.
    driven: Signal,
    /// Raised when the role, the log's end or the committed image has changed, and when the node stops.
    advanced: Signal,
    /// This node has started as the only voter, and its cluster may have run before.
    may_have_forgotten_voters: Cell<bool>,
    is_publishing: Cell<bool>,
    /// First offset of the metadata log that the newest catalog lacks, and the signal of its moves.
    installed_end: Cell<Offset>,
    installed: Signal,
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

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Summary {
    status: QuorumStatus,
    active_epoch: Option<LeaderEpoch>,
    is_caught_up: bool,
}

impl<S: ShardSys> Quorum<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>) -> Rc<Self> {
        Rc::new(Self {
            shard: Rc::clone(shard),
            leader: Rc::default(),
            opened: OnceCell::new(),
            seen: Cell::default(),
            peers: Peers::default(),
            formatted: RefCell::default(),
            waiters: Waiters::default(),
            opening_error: RefCell::default(),
            disks: Disks::default(),
            driven: Signal::default(),
            advanced: Signal::default(),
            may_have_forgotten_voters: Cell::new(false),
            is_publishing: Cell::new(false),
            installed_end: Cell::new(Offset(0)),
            installed: Signal::default(),
            published_end: Cell::new(Offset(0)),
            published_image: RefCell::default(),
            next_publication: RefCell::default(),
            published: Signal::default(),
            publishing: Mutex::default(),
            fault: RefCell::default(),
            failed: Signal::default(),
        })
    }

    fn opened(&self) -> &(RefCell<Replica>, MetadataStore<S>) {
        self.opened.get().expect("no listener and no task runs before the metadata log is open")
    }

    fn store(&self) -> &MetadataStore<S> {
        &self.opened().1
    }

    /// The state machine, to read. No `await` may come while it is borrowed.
    fn replica(&self) -> Ref<'_, Replica> {
        self.without_effects(|_| ());
        self.opened().0.borrow()
    }

    /// Calls the state machine for something that no other task waits for.
    fn without_effects<T>(&self, call: impl FnOnce(&mut Replica) -> T) -> T {
        let mut replica = self.opened().0.borrow_mut();
        replica.set_time(self.shard.sys.now(), self.shard.sys.wall());
        call(&mut replica)
    }

    /// Calls the state machine, and passes the consequences on.
    fn drive<T>(&self, call: impl FnOnce(&mut Replica) -> T) -> T {
        let (result, withheld_vote) = self.without_effects(|replica| {
            let result = call(replica);
            replica.run_timers();
            (result, replica.take_withheld_vote())
        });
        if let Some(candidate) = withheld_vote {
            self.leader.note_withheld_vote(candidate);
        }
        self.pass_on(&self.opened().0.borrow());
        self.driven.raise();
        result
    }

    fn pass_on(&self, replica: &Replica) {
        let (status, config) = (replica.status(), &self.shard.settings.config);
        if let Some(fault) = replica.fault().filter(|_| self.fault.borrow().is_none()) {
            self.fail(fault.to_string());
        }
        self.leader.set(replica.leader().map(ActiveController::from));
        let summary = Summary { status, active_epoch: replica.active_epoch(), is_caught_up: replica.is_caught_up() };
        self.shard.node().control.has_other_voters.store(!replica.is_only_voter(), Ordering::Relaxed);
        let before = self.seen.replace(summary);
        if summary == before {
            return;
        }
        if summary.is_caught_up && self.shard.has_controller() {
            self.shard.set_committed(Arc::clone(replica.committed()));
        }
        // A high watermark of a later epoch may cover other records than the proposed ones.
        if status.epoch == before.status.epoch {
            self.waiters.commit(status.high_watermark);
        }
        if summary.active_epoch != before.active_epoch {
            self.waiters.end_all();
        }
        let is_news = (status.role, status.epoch) != (before.status.role, before.status.epoch);
        if is_news && self.shard.has_controller() && config.takes_members() {
            let role = status.role.as_str();
            let epoch = status.epoch.0;
            let leader = status.leader.map(|id| id.0);
            tracing::info!(role, epoch, leader, "this node has a new role in the metadata quorum");
        }
        self.advanced.raise();
    }

    fn config(&self) -> QuorumConfig {
        self.shard.settings.config.controller.as_ref().map(|controller| controller.quorum).unwrap_or_default()
    }

    /// The levels and users that formatting has chosen, if the log had none at the start.
    pub(crate) fn formatted(&self) -> Option<MetadataImage> {
        self.formatted.borrow().clone()
    }

    /// The image with all proposed changes. Decisions are made on it.
    pub(crate) fn proposed(&self) -> Arc<MetadataImage> {
        Arc::clone(self.replica().proposed())
    }

    pub(crate) fn committed(&self) -> Arc<MetadataImage> {
        Arc::clone(self.replica().committed())
    }

    /// The nodes that fetch from this one and do not vote.
    pub(crate) fn observer_count(&self) -> usize {
        self.opened.get().map_or(0, |_| self.replica().observer_count())
    }

    pub(crate) fn status(&self) -> QuorumStatus {
        self.seen.get().status
    }

    /// Whether the committed image is known to be recent.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.seen.get().is_caught_up
    }

    /// The epoch in which this node leads and takes changes.
    pub(crate) fn active_epoch(&self) -> Option<LeaderEpoch> {
        self.seen.get().active_epoch
    }

    /// Resolves when this node takes changes in another epoch than `previous`.
    pub(crate) async fn activation(&self, previous: Option<LeaderEpoch>) {
        while self.active_epoch().is_none_or(|epoch| Some(epoch) == previous) {
            self.advanced.next().await;
        }
    }

    /// Whether an election and its repetition should have ended by now. A majority of the voters is then missing.
    pub(crate) fn has_lost_majority(&self) -> bool {
        let QuorumConfig { fetch_timeout_ms, election_timeout_ms, .. } = self.config();
        self.leaderless_ms() >= fetch_timeout_ms + 3 * election_timeout_ms
    }

    /// The time for which this node has neither led nor fetched from a leader.
    pub(crate) fn leaderless_ms(&self) -> u64 {
        self.replica().leaderless_ms()
    }

    pub(crate) fn high_watermark_request(&self) -> FetchRequest {
        self.replica().high_watermark_request()
    }

    /// Empty unless this node leads.
    pub(crate) fn members(&self) -> Vec<Member> {
        self.replica().members()
    }

    pub(crate) fn voter_ids(&self) -> Vec<NodeId> {
        self.replica().voters().iter().map(|voter| voter.id).collect()
    }

    pub(crate) fn voter_addresses(&self) -> Vec<(NodeId, Address)> {
        self.replica().voter_addresses()
    }

    /// Looks for another leader, if that node leads.
    pub(crate) fn suspect(&self, node: NodeId) {
        self.drive(|replica| replica.suspect(node));
    }

    pub(crate) fn trust(&self, node: NodeId) {
        self.drive(|replica| replica.trust(node));
    }

    /// Lets another voter lead, if there is one.
    pub(crate) fn resign(&self) {
        self.drive(Replica::resign);
    }

    /// Begins the stop. A leader resigns, and stays a moment because its successor may need its vote.
    pub(crate) async fn hand_over(&self) {
        if self.opened.get().is_none() {
            return;
        }
        let sys = &self.shard.sys;
        // When a whole cluster stops, the last brokers need a majority for their controlled shutdown.
        let deadline = sys.now().plus_ms(self.config().fetch_timeout_ms);
        while self.is_another_voter_stopping() && self.leader.is_known() && sys.now() < deadline {
            first_of(self.advanced.next(), sys.sleep_until(deadline)).await;
        }
        let has_led = self.status().role == RoleName::Leader;
        self.drive(Replica::begin_stop);
        let deadline = sys.now().plus_ms(self.config().election_timeout_ms);
        while has_led && !self.leader.is_known() && sys.now() < deadline {
            first_of(self.advanced.next(), sys.sleep_until(deadline)).await;
        }
    }

    fn is_another_voter_stopping(&self) -> bool {
        let replica = self.replica();
        let others = replica.voters().iter().filter(|voter| voter.id != self.shard.settings.config.node_id);
        let mut brokers = others.filter_map(|voter| replica.committed().broker(voter.id));
        brokers.any(|broker| broker.in_controlled_shutdown && !broker.fenced)
    }

    /// Ends the node after an error that needs an operator.
    pub(crate) fn fail(&self, why: String) {
        tracing::error!(%why, "this broker leaves the cluster");
        *self.fault.borrow_mut() = Some(why);
        self.failed.raise();
    }

    /// Resolves with the reason once [`fail`](Self::fail) was called.
    pub(crate) async fn failure(&self) -> String {
        loop {
            let failed = self.failed.next();
            let fault = self.fault.borrow().clone();
            if let Some(why) = fault {
                self.remember_other_quorum().await;
                return why;
            }
            failed.await;
        }
    }

    /// Runs the periodic work of the log and its snapshots. This also tries to reopen the log after a failed write.
    pub(crate) fn run_housekeeping(&self) {
        let contents = self.replica().snapshot_contents();
        self.store().tend(contents.map(|(image, voters)| Contents { image, voters }));
    }

    /// Ends the waits of fetches, of votes and for a publication, once `shard.stopping` is set.
    pub(crate) fn stop_waiting(&self) {
        self.driven.raise();
        self.advanced.raise();
        self.published.raise();
    }

    /// Waits for pending appends and for the publication in progress, syncs the log and returns its offsets.
    ///
    /// # Errors
    /// A write or a sync failed, or the log was never opened.
    pub(crate) async fn close(&self) -> io::Result<CheckpointOffsets> {
        let (_, store) = self.opened.get().ok_or_else(|| io::Error::other("the metadata log is not open"))?;
        // The proposers learn the outcome, and the close below reports a failed sync.
        let _outcome = self.all_committed().await;
        let _guard = self.publishing.lock().await;
        let mut offsets = store.close().await?;
        // Another leader may replace the records above the high watermark, so no start may take them for synced.
        offsets.recovery_point = offsets.recovery_point.min(self.status().high_watermark);
        Ok(offsets)
    }
}
