//! The owner's side of a subscription: reads logs, watches them, and sends notices.
//!
//! A watch fires once. The feed then reads from the reader's expected offset, and watches again. It stops after a few
//! notices without a new request, so a reader that is slow or gone costs nothing.

use std::rc::{Rc, Weak};
use std::task::{Context, Waker};

use corelane_core::base::{LeaderEpoch, Offset, ShardId};
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::NOTICES_PER_FETCH_MAX;
use corelane_core::replication::{FollowerFetch, NO_ROOM_BYTES};

use super::state::{EntryState, Feed, FeedEntry, FeedRow, Fetches};
use crate::replication::throttling;
use crate::request::peer::SubscriptionId;
use crate::shard::ShardSys;
use crate::shard::calls::Mail;
use crate::shard::notices::{Change, Finding, Found, Notice, Reader, RowId, Subscribe, Wakes};
use crate::storage::{Interest, LogOrError, PartitionKey, ReadItem, ReadResult, State, Watch, Watcher, read};
use crate::sys::Class;
use crate::task_sync::first_of;

/// The longest that readers wait for the end of a pass. That of a follower may read from a slow disk.
const HELD_MS_MAX: u64 = 50;

impl Reader {
    fn follower_fetch(&self, wanted: &Wanted) -> Option<FollowerFetch> {
        let Wanted { offset, log_start, .. } = *wanted;
        let has_room = wanted.bytes_max != NO_ROOM_BYTES;
        self.replica.map(|(replica, broker_epoch)| FollowerFetch { replica, broker_epoch, offset, log_start, has_room })
    }

    pub(super) fn read_item(&self, partition: PartitionKey, wanted: Wanted) -> ReadItem {
        ReadItem {
            partition,
            wanted: Wanted { bytes_max: wanted.bytes_max.min(self.bytes_max), ..wanted },
            committed_only: self.committed_only,
            from_any_replica: self.from_any_replica,
            follower: self.follower_fetch(&wanted),
            is_held_back: false,
        }
    }

    fn interest(&self, wanted: &Wanted) -> Interest {
        // Whether a reader's log has diverged depends on all records here.
        let sees_end = self.replica.is_some() || wanted.last_fetched_epoch != LeaderEpoch::NONE;
        if sees_end { Interest::LogEnd } else { Interest::HighWatermark }
    }
}

/// The plans that a feed has made for one request.
///
/// A plan takes a search, and holds a file. So once the request is sure to be answered without a wait, further plans
/// are put off. The reader then asks for those that fit into its response.
#[derive(Default)]
struct Planned {
    bytes: u64,
    has_ended_segment: bool,
}

impl Planned {
    fn puts_off<S: ShardSys>(&self, reader: &Reader, log: &LogOrError<S>, offset: Offset) -> bool {
        self.bytes > reader.bytes_max.unsigned_abs().into()
            || (self.has_ended_segment && log.as_ref().is_ok_and(|log| log.is_in_ended_segment(offset)))
    }

    fn add<File>(&mut self, result: &ReadResult<File>) {
        self.bytes += result.whole_bytes();
        self.has_ended_segment |= result.goes_on;
    }
}

impl<S: ShardSys> Watcher for FeedRow<S> {
    fn watch(&self) -> &Watch {
        &self.watch
    }

    fn log_changed(self: Rc<Self>) {
        if let Some(feed) = self.feed.upgrade()
            && let Some(fetches) = feed.fetches.upgrade()
        {
            fetches.log_changed(feed, self);
        }
    }
}

impl<S: ShardSys> Fetches<S> {
    /// Changes the feed of a subscription of shard `from`, or opens it.
    pub(crate) fn subscribe(self: &Rc<Self>, from: ShardId, Subscribe { id, board, changes, is_fresh }: Subscribe) {
        let open = || Rc::new(Feed::new(self, (from, id), board));
        let feed = Rc::clone(self.feeds.all.borrow_mut().entry((from, id)).or_insert_with(open));
        let has_read = changes.iter().any(|change| matches!(change, Change::Read(..)));
        let is_put_off = changes.len() > self.step_rows() || !feed.unapplied.borrow().is_empty();
        if is_put_off {
            feed.unapplied.borrow_mut().push_back((changes.into_iter(), is_fresh));
        } else {
            self.apply(&feed, &mut changes.into_iter(), is_fresh);
        }
        feed.unanswered.set(feed.unanswered.get() + usize::from(has_read));
        if (has_read || is_put_off) && from != self.shard.sys.shard() && !feed.is_active.replace(true) {
            self.send_notices(feed);
        }
    }

    /// Applies one step of the changes that were put off. False if there are none.
    fn apply_next(&self, feed: &Rc<Feed<S>>) -> bool {
        let Some((mut changes, is_fresh)) = feed.unapplied.borrow_mut().pop_front() else { return false };
        self.apply(feed, &mut changes, is_fresh);
        if changes.len() > 0 {
            feed.unapplied.borrow_mut().push_front((changes, is_fresh));
        }
        true
    }

    fn apply(&self, feed: &Rc<Feed<S>>, changes: &mut impl Iterator<Item = Change>, is_fresh: bool) {
        for change in changes.take(self.step_rows()) {
            match change {
                Change::Remove(row) => {
                    feed.rows.borrow_mut().remove(&row).inspect(|row| self.replace_entry(feed, row, None));
                }
                Change::Read(RowId { row, stamp }, partition, wanted) => {
                    let (row, state) = (feed.row(row), EntryState::Requested(is_fresh));
                    let entry = FeedEntry { stamp, partition, wanted, state, seen: None, notices: (0, 0) };
                    self.replace_entry(feed, &row, Some(entry));
                    feed.due.borrow_mut().push(row);
                }
            }
        }
    }

    /// Ends the feed of a subscription of shard `from`.
    pub(crate) fn unsubscribe(self: &Rc<Self>, from: ShardId, id: SubscriptionId) {
        let Some(feed) = self.feeds.all.borrow_mut().remove(&(from, id)) else { return };
        feed.due.take();
        feed.unapplied.take();
        feed.has_ended.set(true);
        let this = Rc::clone(self);
        let rows = feed.rows.take().into_values().map(move |row| this.replace_entry(&feed, &row, None));
        if rows.len() > self.step_rows() {
            self.dismantle(Box::new(rows));
        } else {
            rows.for_each(drop);
        }
    }

    /// Ends the watch of a row, and gives it another entry.
    fn replace_entry(&self, feed: &Feed<S>, row: &FeedRow<S>, entry: Option<FeedEntry>) {
        if let (Some(before), Some(log)) = (row.entry.replace(entry), row.log.borrow().upgrade()) {
            log.unwatch(&row.watch);
            self.count_idle_fetches(feed, &before);
        }
    }

    /// Records the fetches that a follower has repeated while its cached result was valid.
    fn count_idle_fetches(&self, feed: &Feed<S>, entry: &FeedEntry) {
        if let (EntryState::Watched(true), Some(fetch)) = (entry.state, feed.board.reader.follower_fetch(&entry.wanted))
        {
            self.leading.still_fetched(entry.partition, fetch, feed.board.requested_at());
        }
    }

    /// Announces that a watched log has changed. This happens before any producer gets its response, and reads nothing
    /// yet.
    fn log_changed(&self, feed: Rc<Feed<S>>, row: Rc<FeedRow<S>>) {
        {
            let Some(entry) = &mut *row.entry.borrow_mut() else { return };
            let EntryState::Watched(lasts) = entry.state else { return };
            self.count_idle_fetches(&feed, entry);
            entry.state = EntryState::Changed(lasts);
        }
        if feed.has_ended.get() {
            return;
        }
        // Producers wait for a follower.
        if row.watch.was_crowded() && feed.board.reader.replica.is_none() {
            feed.shares_news.set(true);
        }
        let had_news = feed.has_news();
        feed.due.borrow_mut().push(row);
        let is_local = feed.key.0 == self.shard.sys.shard();
        if !is_local {
            feed.announced.set(feed.announced.get() + 1);
            feed.board.set_announced(self.shard.sys.shard(), feed.announced.get());
        }
        if is_local && had_news && !feed.is_held.get() {
            // A reader does not begin to wait while its feed has news.
            return;
        }
        if self.shard.sys.scheduler().class() != Class::Heavy {
            self.wake(feed);
        } else if !feed.is_held.replace(true) {
            self.feeds.held.borrow_mut().push(feed);
            self.feeds.has_held.raise();
        }
    }

    fn wake(&self, feed: Rc<Feed<S>>) {
        if feed.shares_news.get() {
            self.crowd.add_feed(&feed);
        } else {
            self.wake_now(feed);
        }
    }

    pub(super) fn wake_now(&self, feed: Rc<Feed<S>>) {
        if feed.key.0 == self.shard.sys.shard() {
            if let Some(subscription) = self.subscriptions.get(feed.key.1).filter(|it| it.is_in_use.get()) {
                self.feeds.has_woken_readers.set(true);
                subscription.news.raise();
            }
        } else if !feed.is_active.replace(true) {
            self.feeds.due.borrow_mut().push_back(feed);
            self.feeds.has_due.raise();
        }
    }

    fn wake_held(&self) {
        for feed in self.feeds.held.borrow_mut().drain(..) {
            feed.is_held.set(false);
            if feed.has_news() {
                self.wake(feed);
            }
        }
    }

    /// Runs for ever, and wakes the held feeds at the end of a pass over many logs.
    pub(crate) async fn keep_waking(self: Rc<Self>) {
        let sys = &self.shard.sys;
        let passes = &self.shard.storage.write_batcher.passes;
        loop {
            self.wake_held();
            self.feeds.has_held.next().await;
            if passes.is_any_open() {
                first_of(passes.ended.next(), sys.sleep_until(sys.recent().plus_ms(HELD_MS_MAX))).await;
            }
        }
    }

    /// Sends the notices of all changes so far, while the budget lasts. Those of one call to append travel together.
    pub(crate) fn send_due_notices(self: &Rc<Self>) {
        if !self.shard.storage.write_batcher.passes.is_any_open() {
            self.wake_held();
        }
        loop {
            let Some(feed) = self.feeds.due.borrow_mut().pop_front() else { return };
            self.send_notices(feed);
            if !self.feeds.due.borrow().is_empty() {
                self.shard.sys.now();
                if self.shard.sys.is_budget_spent() {
                    return;
                }
            }
        }
    }

    /// Runs for ever, and sends the notices that no append has sent.
    pub(crate) async fn keep_feeding(self: Rc<Self>) {
        loop {
            self.send_due_notices();
            if self.feeds.due.borrow().is_empty() {
                self.feeds.has_due.next().await;
            } else {
                self.shard.sys.pace().await;
            }
        }
    }

    /// Sends the notices of an active feed. If it has to wait for a turn, a read or a full ring, a separate task
    /// continues with this feed.
    fn send_notices(self: &Rc<Self>, feed: Rc<Feed<S>>) {
        let class = if feed.is_wide() { Class::Heavy } else { feed.board.class() };
        let this = Rc::clone(self);
        let mut sending = Box::pin(async move {
            while feed.has_news() {
                let notice = this.collect(&feed).await;
                this.send(&feed, notice).await;
            }
            feed.is_active.set(false);
        });
        let sys = &self.shard.sys;
        let mut poll = || sending.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        // A change of the class reads the clock.
        let polled = if sys.scheduler().class() == class { poll() } else { sys.with_class(class, poll) };
        if polled.is_pending() {
            sys.spawn_as(class, "notices", sending);
        }
    }

    async fn send(&self, feed: &Feed<S>, mut notice: Notice<S::File>) {
        let to = feed.key.0;
        if to == self.shard.sys.shard() {
            return self.noticed(to, notice);
        }
        let found = notice.findings.iter_mut().flat_map(|finding| &mut finding.found);
        let ranges = found.flat_map(|found| &mut found.result.range);
        if feed.board.reader.takes_records {
            self.shard.storage.tail_cache.lend_batches(ranges.map(|it| (&mut it.batches, it.whole_bytes)));
        } else {
            ranges.for_each(|range| range.batches.forget_cached());
        }
        self.shard.outbox.post(to, Mail::Notice(notice));
        self.shard.outbox.flushed(to).await;
    }

    /// Reads the requested and the changed partitions of a feed. It sends a wide notice in parts, and returns the last
    /// one. Only one task at a time calls this for a feed.
    pub(super) async fn collect(&self, feed: &Rc<Feed<S>>) -> Notice<S::File> {
        // Order: no wait follows the last change, because the notice answers all messages that have come by then.
        while self.apply_next(feed) {
            self.shard.sys.pace().await;
        }
        // The fetch of a follower raises high watermarks.
        let is_pass = feed.board.reader.replica.is_some() && feed.is_wide();
        let mut pass = is_pass.then(|| self.shard.storage.write_batcher.passes.begin());
        let mut due = feed.due.take();
        let announced = feed.announced.get();
        let answers = feed.unanswered.take();
        let wakes = if feed.shares_news.take() && answers == 0 { Wakes::InTurn } else { Wakes::Now };
        let mut findings = Vec::with_capacity(due.len().min(self.step_rows()));
        let mut planned = Planned::default();
        for (number, row) in due.drain(..).enumerate() {
            // Order: wait before the entry is copied. A change between a read and its watch would be missed.
            if findings.len() == self.step_rows() {
                let findings = std::mem::replace(&mut findings, Vec::with_capacity(self.step_rows()));
                let part = Notice { id: feed.key.1, announced: 0, answers: 0, findings, wakes: Wakes::WithLastPart };
                self.send(feed, part).await;
            }
            if number > 0 {
                self.shard.sys.pace_small_step().await;
            }
            let Some(mut entry) = row.entry.borrow().filter(|_| !feed.has_ended.get()) else { continue };
            let log = self.log_of(&row, entry.partition);
            let request = feed.board.requests();
            let notices = if entry.notices.0 == request { entry.notices.1 } else { 0 };
            let (found, is_stale) = match entry.state {
                EntryState::Requested(_) => {
                    self.shard.partitions.take_due_role(entry.partition);
                    let is_put_off = planned.puts_off(&feed.board.reader, &log, entry.wanted.offset);
                    let (found, is_stale) = self.read_entry(&log, &feed.board.reader, &entry, is_put_off).await;
                    planned.add(&found.result);
                    pass.take_if(|_| planned.has_ended_segment);
                    (Some(found), is_stale)
                }
                EntryState::Changed(true) if notices < NOTICES_PER_FETCH_MAX && has_same_role(&log, &entry) => {
                    entry.notices = (request, notices + 1);
                    let (found, is_stale) = self.read_entry(&log, &feed.board.reader, &entry, false).await;
                    // A later request may use this result, so it must not be a transient one.
                    let is_useful = !is_stale && (found.lasts_at.is_some() || found.result.range.is_some());
                    (is_useful.then_some(found), !is_useful)
                }
                EntryState::Changed(_) => (None, true),
                EntryState::Watched(_) | EntryState::Stale => continue,
            };
            let lasts_at = found.as_ref().and_then(|found| found.lasts_at);
            entry.wanted.offset = lasts_at.unwrap_or(entry.wanted.offset);
            entry.state = if is_stale { EntryState::Stale } else { EntryState::Watched(lasts_at.is_some()) };
            if row.store(&feed.board.reader, &log, entry) {
                findings.push(Finding { id: RowId { row: row.row, stamp: entry.stamp }, found, is_stale });
            }
        }
        if !feed.has_news() {
            feed.due.replace(due);
        }
        Notice { id: feed.key.1, announced, answers, findings, wakes }
    }

    fn log_of(&self, row: &FeedRow<S>, partition: PartitionKey) -> LogOrError<S> {
        let known = row.log.borrow().upgrade().inspect(|log| log.prefetch());
        let known = known.filter(|log| log.key == partition && log.state() != State::Closed);
        known.map_or_else(|| self.shard.partitions.served(partition), Ok)
    }

    /// Reads one partition. The flag says whether its log has changed while the read waited.
    async fn read_entry(
        &self,
        log: &LogOrError<S>,
        reader: &Reader,
        entry: &FeedEntry,
        is_put_off: bool,
    ) -> (Found<S::File>, bool) {
        let FeedEntry { partition, wanted, .. } = *entry;
        let mut item = reader.read_item(partition, wanted);
        let follower = item.follower;
        let is_held_back = follower
            .is_some_and(|fetch| !fetch.has_room || throttling::holds_back(&self.shard, partition, fetch.replica));
        item.is_held_back = is_held_back || is_put_off;
        let interest = reader.interest(&wanted);
        let before = log.as_ref().ok().map(|log| (log, log.view(interest)));
        let mut result = read::find(log.clone(), &item).await;
        let is_stale = before.is_some_and(|(log, view)| {
            log.traffic.fetched(result.error);
            log.load.note_read(result.whole_bytes());
            if !is_put_off && !result.is_remote {
                log.local.note_reader(result.range.as_ref().map_or(0, |range| range.bytes));
            }
            log.view(interest) != view
        });
        let mut lasts = !is_held_back;
        // Only a follower's own request reports its progress.
        if let (Some(fetch), EntryState::Requested(is_fresh)) = (follower, entry.state) {
            lasts &= log.as_ref().is_ok_and(|log| self.leading.followed(log, fetch, is_fresh, &mut result));
        }
        if let Some(rack) = &reader.rack {
            lasts &= !self.leading.redirect_to_rack(&item, rack, &mut result);
        }
        if is_put_off && !is_held_back {
            let is_served = result.error.is_none() && result.diverging.is_none() && result.preferred.is_none();
            result.is_unplanned = is_served && log.as_ref().is_ok_and(|log| log.is_ahead_of(&item));
        }
        let lasts_at = lasting_offset(&item, interest, &result).filter(|_| lasts);
        (Found { offset: wanted.offset, result, lasts_at }, is_stale)
    }
}

impl<S: ShardSys> FeedRow<S> {
    /// Stores an entry after its read, and watches its log. False if the reader has replaced or removed it meanwhile.
    fn store(self: &Rc<Self>, reader: &Reader, log: &LogOrError<S>, entry: FeedEntry) -> bool {
        let mut known = self.entry.borrow_mut();
        let Some(known) = known.as_mut().filter(|known| known.stamp == entry.stamp) else { return false };
        *known = entry;
        self.log.replace(log.as_ref().map_or(Weak::new(), Rc::downgrade));
        if let (EntryState::Watched(_), Ok(log)) = (entry.state, log) {
            let is_remote = reader.replica.is_none() && log.machine().is_remote(entry.wanted.offset);
            let interest = if is_remote { Interest::Remote } else { reader.interest(&entry.wanted) };
            known.seen = Some(log.watch(Rc::<Self>::clone(self), interest));
        }
        true
    }
}

/// Whether only the offsets of a log have changed since it was watched. After any other change the reader must send a
/// new read, because a follower's fetch may have to be counted again.
fn has_same_role<S: ShardSys>(log: &LogOrError<S>, entry: &FeedEntry) -> bool {
    log.as_ref().ok().zip(entry.seen).is_some_and(|(log, seen)| log.has_role_of(&seen))
}

/// The offset for which a result holds, without its records, until the log changes.
fn lasting_offset<File>(item: &ReadItem, interest: Interest, result: &ReadResult<File>) -> Option<Offset> {
    match &result.range {
        _ if !result.error.is_none() || result.diverging.is_some() || result.is_unplanned => None,
        // Each fetch asks again, which shows that the download is still wanted.
        _ if result.is_remote => None,
        None => Some(item.wanted.offset),
        // A consumer that gets all available records fetches from the end next.
        Some(range) if interest == Interest::HighWatermark && range.whole_bytes == range.bytes && !result.goes_on => {
            Some(if item.committed_only { result.last_stable_offset } else { result.high_watermark })
        }
        Some(_) => None,
    }
}
