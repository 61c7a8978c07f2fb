//! The data path of share groups (KIP-932). A share partition lives on the shard that owns its log.
//!
//! # Where the state is
//!
//! "Stored" means that the share coordinator's append to `__share_group_state` is acknowledged. The record is then in
//! the page cache of every in-sync replica, and survives `kill -9`. It reaches the disk as the records of any topic do:
//! before the acknowledgement with `flush.messages=1`, else later.
//!
//! | step | memory | stored | the client knows | after a kill |
//! | --- | --- | --- | --- | --- |
//! | load | nothing | the leader epoch | nothing | the same load |
//! | first load | the start by `share.auto.offset.reset` | that start | nothing | the same start |
//! | acquire | lock, count + 1 | nothing new | nothing | delivered with the same count |
//! | response | the same | nothing new | records, counts | the same |
//! | acknowledge | lock and outcome | maybe the outcome | nothing | either state |
//! | its write succeeds | outcome | outcome, count, start | success | never delivered again, unless released |
//! | its write fails | lock and outcome; the write is repeated | maybe the outcome | an error | either state |
//! | renew | a later expiry | nothing new | success | delivered again |
//! | lock or session ends | available or given up | by the next write | nothing | at worst one more delivery |
//! | dead letter | Archiving, then Archived | each in turn | success after the first | maybe a second dead letter |
//! | back-off | the end of the pause | available, with the count | success | the pause begins again |
//! | delay | the first batch that is not due | nothing | nothing | found again by its timestamp |
//! | batches are opened | hashes, chains, record bytes | nothing | nothing | opened again |
//! | a key goes on | its next record is ready | the end of the one before | success | it waits for the takeover |
//!
//! # Who is woken
//!
//! Each owner keeps a [`Feed`] for a session, with the partitions that may have records for it. The session's
//! [`Readiness`](corelane_coordinators::share::session::Readiness) marks the owners that have any. A request calls only
//! those, so idle partitions and shards cost it nothing.
//!
//! A partition that gets records marks all its feeds, but wakes only one waiting request. Once that request has taken
//! its part, the partition wakes the next if records are left.
//!
//! | file | runs on the shard of | job |
//! | --- | --- | --- |
//! | `sessions` | the connection | opens, finds and closes sessions, and sends their changes to the owners |
//! | `long_poll` | the connection | collects records from the owners, and waits for them |
//! | `feeds` | the owner | applies the changes and acknowledgements of a session |
//! | `acquiring` | the owner | reads batch headers, and locks offsets |
//! | `opening` | the owner | reads keys and records for ordered groups |
//! | `budget` | the owner | bounds the memory of all windows |
//! | `events` | the owner | follows logs, metadata and time, and wakes requests |
//! | `waits`, `losses` | the owner | report why records wait, and count those that are lost |
//! | `loading`, `notices` | the owner | reads the stored state, fits it to the log, and logs surprises |
//! | `handover` | the owner | passes ordered partitions to their next leaders |
//! | `persistence` | the owner | calls the share coordinator and the dead-letter writer |

mod acquiring;
mod budget;
mod events;
mod feeds;
mod handover;
mod loading;
pub(crate) mod long_poll;
mod losses;
mod notices;
mod opening;
mod persistence;
pub(crate) mod sessions;
mod state;
mod waits;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};

use corelane_coordinators::share::session::SessionId;
use corelane_core::base::Monotonic;
use corelane_core::limits::SHARE_OPENINGS_MAX;
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};

use self::budget::WindowBudget;
use self::losses::LossLog;
use self::notices::Notices;
use self::state::{Entry, EntryKey, Feed, Group};
use crate::coordination::share_client::ShareStateClient;
use crate::counters::share::{ShareCounts, ShareReport};
use crate::dead_letters::DeadLetters;
use crate::replication::roles::Leading;
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Mutex, Signal};

/// The share partitions of one shard, and the ShareFetch requests that wait on it.
pub(crate) struct Shares<S: ShardSys> {
    shard: Rc<Shard<S>>,
    leading: Rc<Leading<S>>,
    coordinator: Rc<ShareStateClient<S>>,
    dead_letters: Rc<DeadLetters<S>>,
    groups: RefCell<BTreeMap<KafkaString, Weak<Group>>>,
    next_group: Cell<u64>,
    entries: RefCell<BTreeMap<EntryKey, Rc<Entry<S>>>>,
    feeds: RefCell<BTreeMap<SessionId, Rc<Feed>>>,
    /// At most one for each entry.
    timers: RefCell<BTreeSet<(Monotonic, EntryKey)>>,
    waiting: RefCell<BTreeMap<SessionId, Rc<Signal>>>,
    counts: RefCell<ShareCounts>,
    notices: Notices,
    /// The last time at which the cluster had a broker of Kafka, or of a release without queue settings.
    mixed_at: Cell<Option<Monotonic>>,
    /// The last time at which it had only one broker.
    alone_at: Cell<Option<Monotonic>>,
    /// The broker stops, and its ordered partitions deliver no more.
    has_handed_over: Cell<bool>,
    budget: Rc<WindowBudget>,
    losses: Rc<LossLog>,
    opening_permits: [Mutex; SHARE_OPENINGS_MAX],
}

impl<S: ShardSys> Shares<S> {
    pub(crate) fn new(
        shard: &Rc<Shard<S>>,
        leading: &Rc<Leading<S>>,
        coordinator: &Rc<ShareStateClient<S>>,
        dead_letters: &Rc<DeadLetters<S>>,
    ) -> Rc<Self> {
        Rc::new(Self {
            shard: Rc::clone(shard),
            leading: Rc::clone(leading),
            coordinator: Rc::clone(coordinator),
            dead_letters: Rc::clone(dead_letters),
            groups: RefCell::default(),
            next_group: Cell::new(0),
            entries: RefCell::default(),
            feeds: RefCell::default(),
            timers: RefCell::default(),
            waiting: RefCell::default(),
            counts: RefCell::default(),
            notices: Notices::default(),
            mixed_at: Cell::new(None),
            alone_at: Cell::new(None),
            has_handed_over: Cell::new(false),
            budget: Rc::default(),
            losses: Rc::default(),
            opening_permits: Default::default(),
        })
    }

    pub(crate) async fn report(&self) -> ShareReport {
        let waits = self.report_waits().await;
        let directory = (self.shard.sys.shard() == FIRST_SHARD).then_some(&self.shard.node().share_sessions);
        ShareReport {
            counts: *self.counts.borrow(),
            partitions: self.entries.borrow().len(),
            ranges: self.budget.ranges(),
            cached_bytes: self.budget.cached_bytes(),
            losses: *self.losses.total.borrow(),
            waits,
            waiting_fetches: self.waiting.borrow().len(),
            sessions: directory.map_or(0, |directory| directory.session_count()),
            session_partitions: directory.map_or(0, |directory| directory.partition_count()),
        }
    }

    fn entry(&self, key: EntryKey) -> Option<Rc<Entry<S>>> {
        self.entries.borrow().get(&key).cloned()
    }
}

/// An error with the standard message of its code.
pub(crate) fn error_of(code: ErrorCode) -> ApiError {
    ApiError::new(code, code.message())
}
