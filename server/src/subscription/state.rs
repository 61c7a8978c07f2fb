//! The subscriptions of a shard's connections, and the feeds that it has for the subscriptions of all shards.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::vec;

use corelane_core::base::{Monotonic, ShardId};
use corelane_core::fetch_session::{SessionCache, SessionVersion, Wanted};
use corelane_core::id_map::IdMap;
use corelane_core::limits::{
    FETCH_STEP_PARTITIONS, HOUSEKEEPING_INTERVAL_MS, LIGHT_PARTITIONS_MAX, NEW_LEADER_SHORT_POLLS_MS,
};

use super::crowd::Crowd;
use super::table::Table;
use crate::replication::roles::Leading;
use crate::request::handover::SessionKey;
use crate::request::peer::SubscriptionId;
use crate::request::wide::drop_in_turns;
use crate::shard::notices::{Board, Change, Notice, Reader, Wakes};
use crate::shard::{Shard, ShardSys};
use crate::storage::{LogView, PartitionKey, PartitionLog, Watch};
use crate::sys::Class;
use crate::task_sync::Signal;

/// Serves fetches on one shard: as the reader for its connections, and as the owner of its partitions.
pub(crate) struct Fetches<S: ShardSys> {
    pub(super) shard: Rc<Shard<S>>,
    pub(super) leading: Rc<Leading<S>>,
    pub(crate) sessions: RefCell<SessionCache<SessionKey>>,
    pub(crate) subscriptions: Subscriptions<S::File>,
    pub(crate) feeds: Feeds<S>,
    pub(super) crowd: Crowd,
}

impl<S: ShardSys> Fetches<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>, leading: &Rc<Leading<S>>) -> Rc<Self> {
        let (settings, shards) = (&shard.settings, usize::from(shard.sys.shards()));
        Rc::new(Self {
            shard: Rc::clone(shard),
            leading: Rc::clone(leading),
            sessions: RefCell::new(SessionCache::new(settings.fetch_sessions_max().div_ceil(shards))),
            subscriptions: Subscriptions::default(),
            feeds: Feeds::new(),
            crowd: Crowd::default(),
        })
    }

    /// Applies a notice. One for an ended subscription is normal, and is ignored.
    pub(crate) fn noticed(&self, from: ShardId, notice: Notice<S::File>) {
        let Some(subscription) = self.subscriptions.get(notice.id) else { return };
        let wakes = notice.wakes;
        subscription.take_notice(from, notice);
        if from != self.shard.sys.shard() {
            subscription.may_hold_records.set(true);
        }
        match wakes {
            Wakes::Now => subscription.news.raise(),
            Wakes::InTurn => self.crowd.add_reader(&subscription),
            // The loop over the mail checks its budget by the last reading of the clock.
            Wakes::WithLastPart => _ = self.shard.sys.now(),
        }
    }

    pub(super) fn step_rows(&self) -> usize {
        self.shard.sys.step_size(FETCH_STEP_PARTITIONS)
    }

    /// Frees a wide table or feed in turns. Each has its own task, so clients cannot build them faster.
    pub(super) fn dismantle(&self, rows: Box<dyn Iterator<Item = ()>>) {
        // An executor that drops its requests takes no more tasks.
        if self.shard.stopping.get() {
            return rows.for_each(drop);
        }
        let sys = self.shard.sys.clone();
        self.shard.sys.spawn_as(Class::Heavy, "ended subscription", async move { drop_in_turns(&sys, rows).await });
    }
}

/// One subscription, on the shard of its reader.
pub(crate) struct Subscription<File> {
    pub(super) id: SubscriptionId,
    pub(super) board: Arc<Board>,
    pub(crate) table: RefCell<Table<File>>,
    /// The version of the fetch session that the table mirrors.
    pub(crate) session: Cell<Option<SessionVersion>>,
    /// The value of [`Subscriptions::routing`] when its partitions were routed.
    pub(super) routing: Cell<u64>,
    /// The shards that have a feed for it.
    pub(super) feeds: RefCell<BTreeSet<ShardId>>,
    /// For each shard, the number of announcements that its notices have covered.
    pub(super) received: RefCell<Vec<u64>>,
    /// Messages with reads that are not answered yet.
    pub(super) unanswered: Cell<usize>,
    /// Raised by a notice, by a change of a log on this shard, and when the node stops.
    pub(super) news: Signal,
    pub(super) is_in_use: Cell<bool>,
    pub(super) is_in_crowd: Cell<bool>,
    /// Its table may have records that other shards have lent.
    may_hold_records: Cell<bool>,
    /// Its connection has ended.
    pub(super) is_abandoned: Cell<bool>,
    /// Its part of [`Subscriptions::kept_rows`].
    pub(super) kept_rows: Cell<usize>,
}

/// The two kinds of readers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fetcher {
    Consumer,
    Follower,
}

impl<File> Subscription<File> {
    pub(super) fn fetcher(&self) -> Fetcher {
        if self.board.reader.replica.is_some() { Fetcher::Follower } else { Fetcher::Consumer }
    }

    pub(super) fn take_notice(&self, from: ShardId, notice: Notice<File>) {
        let mut table = self.table.borrow_mut();
        notice.findings.into_iter().for_each(|finding| table.note(finding));
        if notice.wakes == Wakes::WithLastPart {
            return;
        }
        self.received.borrow_mut()[usize::from(from.0)] = notice.announced;
        self.unanswered.set(self.unanswered.get() - notice.answers);
    }
}

/// The subscriptions of one shard.
pub(crate) struct Subscriptions<File> {
    pub(super) all: RefCell<BTreeMap<SubscriptionId, Rc<Subscription<File>>>>,
    next: Cell<u64>,
    /// Counts the changes of the metadata that may change which partitions a client can read.
    pub(super) routing: Cell<u64>,
    /// Rows of the subscriptions that are kept between requests: of consumers, and of followers.
    kept_rows: [Cell<usize>; 2],
    /// Fetches wait only briefly if they begin before this time: those of consumers, and those of followers.
    pub(super) short_polls_until: [Cell<Monotonic>; 2],
}

impl<File> Default for Subscriptions<File> {
    fn default() -> Self {
        Self {
            all: RefCell::default(),
            next: Cell::new(0),
            routing: Cell::new(0),
            kept_rows: Default::default(),
            short_polls_until: Default::default(),
        }
    }
}

impl<File> Subscriptions<File> {
    pub(super) fn open(&self, reader: Reader, shards: u16) -> Rc<Subscription<File>> {
        let subscription = Rc::new(Subscription {
            id: SubscriptionId(self.next.replace(self.next.get() + 1)),
            table: RefCell::new(Table::new(shards, reader.replica.is_some())),
            board: Arc::new(Board::new(reader, shards)),
            session: Cell::new(None),
            routing: Cell::new(self.routing.get()),
            feeds: RefCell::default(),
            received: RefCell::new(vec![0; shards.into()]),
            unanswered: Cell::new(0),
            news: Signal::default(),
            is_in_use: Cell::new(false),
            is_in_crowd: Cell::new(false),
            may_hold_records: Cell::new(false),
            is_abandoned: Cell::new(false),
            kept_rows: Cell::new(0),
        });
        self.all.borrow_mut().insert(subscription.id, Rc::clone(&subscription));
        subscription
    }

    /// The budget that a subscription counts against. Consumers cannot use up that of followers.
    pub(super) fn kept_rows(&self, subscription: &Subscription<File>) -> &Cell<usize> {
        &self.kept_rows[subscription.fetcher() as usize]
    }

    pub(super) fn get(&self, id: SubscriptionId) -> Option<Rc<Subscription<File>>> {
        self.all.borrow().get(&id).cloned()
    }

    /// Drops the lent records of readers that pause, so that their owners can lend to others.
    pub(crate) fn drop_unread_records(&self, now: Monotonic) {
        for subscription in self.all.borrow().values().filter(|it| it.may_hold_records.get()) {
            if subscription.board.requested_at().plus_ms(HOUSEKEEPING_INTERVAL_MS) <= now {
                subscription.may_hold_records.set(false);
                subscription.table.borrow_mut().drop_cached();
            }
        }
    }

    /// Makes every subscription route its partitions again before its next read.
    pub(crate) fn reroute(&self) {
        self.routing.set(self.routing.get() + 1);
    }

    /// Leaders have moved. A reader can ask for more partitions only after its present Fetch, and may learn of the
    /// election a little later. So the waiting fetches end, and the next ones are short.
    pub(crate) fn shorten_polls(&self, of: Fetcher, now: Monotonic) {
        self.short_polls_until[of as usize].set(now.plus_ms(NEW_LEADER_SHORT_POLLS_MS));
        self.all.borrow().values().filter(|it| it.fetcher() == of).for_each(|it| it.news.raise());
    }

    /// Wakes every long poll, when the node stops.
    pub(crate) fn wake_all(&self) {
        self.all.borrow().values().for_each(|subscription| subscription.news.raise());
    }

    /// How many fetches wait for their results or for more records.
    pub(crate) fn in_use(&self) -> usize {
        self.all.borrow().values().filter(|subscription| subscription.is_in_use.get()).count()
    }
}

/// One partition of a feed. Its log and its feed reach it without a look-up.
pub(super) struct FeedRow<S: ShardSys> {
    pub(super) row: u32,
    pub(super) feed: Weak<Feed<S>>,
    /// The log that was read last, which `watch` is on.
    pub(super) log: RefCell<Weak<PartitionLog<S>>>,
    pub(super) watch: Watch,
    /// `None` once the reader has removed the partition.
    pub(super) entry: RefCell<Option<FeedEntry>>,
}

/// The reader's position in a partition.
#[derive(Clone, Copy)]
pub(super) struct FeedEntry {
    pub(super) stamp: u64,
    pub(super) partition: PartitionKey,
    /// Its offset is the one from which the reader is expected to go on.
    pub(super) wanted: Wanted,
    pub(super) state: EntryState,
    /// The state of the log when it was last watched.
    pub(super) seen: Option<LogView>,
    /// The number of the reader's request, and the count of notices with results since it began.
    pub(super) notices: (u64, u8),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EntryState {
    /// The reader waits for a result. The flag is true if its request has just arrived.
    Requested(bool),
    /// The log is watched. The flag is true if the reader's result stays valid until the log changes.
    Watched(bool),
    /// The log has changed. The flag is that of `Watched`; if it is true, the notice may carry a new result.
    Changed(bool),
    /// The reader knows that it must request a new result.
    Stale,
}

/// The reader's shard, and the subscription there.
pub(super) type FeedKey = (ShardId, SubscriptionId);

/// The partitions of one subscription that this shard owns.
pub(super) struct Feed<S: ShardSys> {
    pub(super) fetches: Weak<Fetches<S>>,
    pub(super) key: FeedKey,
    pub(super) board: Arc<Board>,
    pub(super) rows: RefCell<IdMap<u32, Rc<FeedRow<S>>>>,
    /// Changes that the next notice applies first, each list with the `is_fresh` of its message. A reader sends more
    /// reads only after that notice.
    pub(super) unapplied: RefCell<VecDeque<(vec::IntoIter<Change>, bool)>>,
    /// The rows for the next notice.
    pub(super) due: RefCell<Vec<Rc<FeedRow<S>>>>,
    pub(super) announced: Cell<u64>,
    pub(super) unanswered: Cell<usize>,
    /// It is among [`Feeds::due`], or its notices are being made.
    pub(super) is_active: Cell<bool>,
    /// It is among [`Feeds::held`].
    pub(super) is_held: Cell<bool>,
    /// Many other readers wait for the same news.
    pub(super) shares_news: Cell<bool>,
    pub(super) is_in_crowd: Cell<bool>,
    /// Its subscription is gone. Some rows may still watch their logs.
    pub(super) has_ended: Cell<bool>,
}

impl<S: ShardSys> Feed<S> {
    pub(super) fn new(fetches: &Rc<Fetches<S>>, key: FeedKey, board: Arc<Board>) -> Self {
        let (rows, due, announced, unanswered, is_active) = Default::default();
        Self {
            fetches: Rc::downgrade(fetches),
            key,
            board,
            rows,
            due,
            announced,
            unanswered,
            is_active,
            is_held: Cell::new(false),
            unapplied: RefCell::default(),
            shares_news: Cell::new(false),
            is_in_crowd: Cell::new(false),
            has_ended: Cell::new(false),
        }
    }

    pub(super) fn has_news(&self) -> bool {
        !self.due.borrow().is_empty() || !self.unapplied.borrow().is_empty()
    }

    /// Whether the next notice is heavy work.
    pub(super) fn is_wide(&self) -> bool {
        self.due.borrow().len() > LIGHT_PARTITIONS_MAX || !self.unapplied.borrow().is_empty()
    }

    /// Finds a row, or adds it.
    pub(super) fn row(self: &Rc<Self>, row: u32) -> Rc<FeedRow<S>> {
        let new = || {
            let (log, watch, entry) = Default::default();
            Rc::new(FeedRow { row, feed: Rc::downgrade(self), log, watch, entry })
        };
        Rc::clone(self.rows.borrow_mut().entry(row).or_insert_with(new))
    }
}

/// The feeds of one shard.
pub(crate) struct Feeds<S: ShardSys> {
    pub(super) all: RefCell<BTreeMap<FeedKey, Rc<Feed<S>>>>,
    /// Feeds for other shards that have news.
    pub(super) due: RefCell<VecDeque<Rc<Feed<S>>>>,
    pub(super) has_due: Signal,
    /// Feeds with news from heavy work, which may go on with their other partitions.
    pub(super) held: RefCell<Vec<Rc<Feed<S>>>>,
    pub(super) has_held: Signal,
    /// Readers of this shard were woken, and may not have run since.
    pub(crate) has_woken_readers: Cell<bool>,
}

impl<S: ShardSys> Feeds<S> {
    fn new() -> Self {
        let (all, due, has_due, has_woken_readers) = Default::default();
        Self { all, due, has_due, held: RefCell::default(), has_held: Signal::default(), has_woken_readers }
    }

    pub(super) fn get(&self, key: FeedKey) -> Option<Rc<Feed<S>>> {
        self.all.borrow().get(&key).cloned()
    }
}
