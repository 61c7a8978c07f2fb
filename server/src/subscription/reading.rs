//! The reader's side of a subscription: brings its table up to date, and waits for records.

use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{Monotonic, ShardId};
use corelane_core::fetch_session::{SessionFetch, Wanted};
use corelane_core::limits::{
    LIGHT_PARTITIONS_MAX, REMOTE_FETCH_WAIT_MS, REPLICA_STEP_WAIT_MS_MAX, REQUESTED_AT_ONCE_MAX,
    SUBSCRIPTION_FREE_ROWS_MAX, SUBSCRIPTION_IDLE_MS, SUBSCRIPTION_ROWS_MAX,
};

use super::state::{Fetches, Subscription};
use super::table::{Router, Table, Taken};
use crate::request::handover::SessionKey;
use crate::request::pacer::in_steps;
use crate::request::peer::{Peer, SubscriptionId};
use crate::shard::ShardSys;
use crate::shard::calls::{Mail, Plan, Read};
use crate::shard::notices::{Change, Reader, Subscribe};
use crate::sys::Class;
use crate::sys::scheduler::Turn;
use crate::task_sync::{Either, all_of, first_of};

/// A subscription while one request uses it. It ends if the request is dropped.
pub(crate) struct Lease<'a, S: ShardSys> {
    fetches: &'a Rc<Fetches<S>>,
    peer: &'a Peer,
    pub(crate) subscription: Rc<Subscription<S::File>>,
}

impl<'a, S: ShardSys> Lease<'a, S> {
    /// The subscription of a connection, or a new one if that is in use or is for another kind of request.
    pub(crate) fn take(fetches: &'a Rc<Fetches<S>>, peer: &'a Peer, reader: Reader) -> Self {
        let kept = peer.subscription.get().and_then(|id| fetches.subscriptions.get(id));
        let subscription = match kept.filter(|kept| !kept.is_in_use.get()) {
            Some(kept) if kept.board.reader == reader => kept,
            other => {
                other.inspect(|other| fetches.end_subscription(other));
                fetches.subscriptions.open(reader, fetches.shard.sys.shards())
            }
        };
        subscription.is_in_use.set(true);
        subscription.board.begin_request(fetches.shard.sys.now());
        subscription.board.set_class(peer.flow.class());
        Self { fetches, peer, subscription }
    }

    /// Makes the rest of the request heavy work, also in its feeds.
    pub(crate) fn set_heavy(&self) {
        self.peer.flow.set_class(Class::Heavy);
        self.subscription.board.set_class(Class::Heavy);
    }

    /// Paces between two passes over the partitions, unless they are few.
    pub(crate) fn pace(&self) -> Turn<'a> {
        let sys = &self.fetches.shard.sys;
        let has_many = self.subscription.table.borrow().len() > LIGHT_PARTITIONS_MAX;
        if has_many { sys.pace() } else { sys.scheduler().turn_if(false) }
    }

    /// Keeps the subscription for the connection's next request, if that is worthwhile and the shard has capacity for
    /// it.
    pub(crate) fn end(self, is_worth_keeping: bool) {
        let (all, subscription) = (&self.fetches.subscriptions, &self.subscription);
        let has_other = self.peer.subscription.get().is_some_and(|id| id != subscription.id && all.get(id).is_some());
        let (rows, used) = (subscription.table.borrow().capacity(), subscription.table.borrow().len());
        if !is_worth_keeping || has_other || subscription.is_abandoned.get() || self.peer.has_ended() {
            return;
        }
        let of_others = || all.kept_rows(subscription).get() - subscription.kept_rows.get();
        if of_others() + rows > SUBSCRIPTION_ROWS_MAX {
            self.fetches.end_idle_subscriptions();
        }
        if of_others() + rows <= SUBSCRIPTION_ROWS_MAX && rows - used <= used.max(SUBSCRIPTION_FREE_ROWS_MAX) {
            all.kept_rows(subscription).set(of_others() + rows);
            subscription.kept_rows.set(rows);
            subscription.is_in_use.set(false);
            self.peer.subscription.set(Some(subscription.id));
        }
    }

    /// Gives the table the partitions of a request, or of its session. A full request loses its repetitions.
    pub(crate) async fn subscribe(&self, fetch: &mut SessionFetch<SessionKey>) {
        let table = &self.subscription.table;
        let known = self.subscription.session.take();
        match fetch.continues() {
            None => {
                self.set_all(&fetch.wanted).await;
                if table.borrow().len() < fetch.wanted.len() {
                    fetch.wanted = table.borrow().listed();
                }
            }
            version if version == known => {
                let change = |step| {
                    let (forgotten, wanted) = fetch.changes(step);
                    table.borrow_mut().change(forgotten, wanted);
                };
                in_steps(&self.fetches.shard.sys, fetch.change_count(), change).await;
            }
            Some(_) => {
                let all = self.fetches.sessions.borrow().partitions(fetch);
                self.set_all(&all).await;
                table.borrow_mut().touch_all();
            }
        }
    }

    async fn set_all(&self, wanted: &[(SessionKey, Wanted)]) {
        let sys = &self.fetches.shard.sys;
        let table = &self.subscription.table;
        table.borrow_mut().begin_list(wanted.len());
        in_steps(sys, wanted.len(), |step| table.borrow_mut().list(&wanted[step])).await;
        let count = table.borrow_mut().end_list(wanted.len());
        in_steps(sys, count, |step| table.borrow_mut().remove_unlisted(step)).await;
    }

    /// A change of the metadata during this pass makes the next one route all rows again.
    async fn route(&self, router: impl Router<S::File>, again: bool) {
        let table = &self.subscription.table;
        let mut routing = table.borrow().begin_routing(again);
        let count = routing.numbers.len();
        in_steps(&self.fetches.shard.sys, count, |step| table.borrow_mut().route(&router, &mut routing, step)).await;
    }

    /// Takes the results for a response.
    pub(crate) async fn take_results<T>(&self, is_full: bool, make: impl Fn(Taken<S::File>) -> T) -> Vec<T> {
        let table = &self.subscription.table;
        let count = table.borrow().response_rows(is_full);
        let mut results = Vec::with_capacity(count);
        let take = |step| table.borrow_mut().take(is_full, step, |taken| results.push(make(taken)));
        in_steps(&self.fetches.shard.sys, count, take).await;
        table.borrow_mut().end_collecting();
        results
    }

    /// Gets a result for each partition. Waits until they have `bytes_min` or an error, the deadline passes, or the
    /// client closes the connection. With `routes_all`, every partition is routed again, even if the metadata has not
    /// changed.
    pub(crate) async fn find<R: Router<S::File>>(
        &self,
        router: impl Fn() -> R,
        mut routes_all: bool,
        bytes_min: u64,
        deadline: Monotonic,
    ) {
        let Self { fetches, peer, subscription } = self;
        self.pace().await;
        self.await_announced().await;
        self.collect_here().await;
        let mut is_fresh = true;
        loop {
            let routing = fetches.subscriptions.routing.get();
            let again = std::mem::take(&mut routes_all) | (subscription.routing.replace(routing) != routing);
            if again || subscription.table.borrow().needs_route() {
                self.route(router(), again).await;
                self.pace().await;
            }
            self.read_from_owners(std::mem::take(&mut is_fresh)).await;
            // A client that asks for no wait may take an empty response for the end of the log.
            let awaits_download =
                fetches.shard.storage.remote_tier.is_some() && subscription.table.borrow().awaits_download();
            let download_deadline = subscription.board.requested_at().plus_ms(REMOTE_FETCH_WAIT_MS);
            let deadline = self.shortened(if awaits_download { deadline.max(download_deadline) } else { deadline });
            let may_wait = fetches.shard.sys.now() < deadline && !fetches.shard.stopping.get() && !peer.has_ended();
            if !may_wait
                || (!awaits_download && subscription.table.borrow().is_enough(bytes_min))
                || self.has_news_for_rack()
            {
                return;
            }
            if subscription.table.borrow_mut().mark_stale_rows() || self.has_news_here() {
                // A log that changes all the time must not keep the shard from its other tasks.
                fetches.shard.sys.yield_now().await;
            } else {
                let news = first_of(subscription.news.next(), peer.ended());
                if let Either::Second(()) = first_of(news, fetches.shard.sys.sleep_until(deadline)).await {
                    return;
                }
            }
            self.collect_here().await;
        }
    }

    /// Makes the plans that the owners have put off, in the order of the response, until they fill it. Their sizes are
    /// not known in advance, so each round asks for twice as many.
    pub(crate) async fn plan(&self, mut rest: &mut [&mut Taken<S::File>], bytes_max: u64) {
        let (shard, reader) = (&self.fetches.shard, &self.subscription.board.reader);
        let mut bytes = 0_u64;
        let mut planned = 0_u64;
        while !rest.is_empty() && (bytes == 0 || (bytes < bytes_max && !self.peer.has_ended())) {
            self.pace().await;
            // No more than would fit if they had the average size so far.
            let fitting = bytes_max.saturating_sub(bytes).saturating_mul(planned).div_ceil(bytes.max(1));
            let count = usize::try_from(fitting.min(planned)).unwrap_or(usize::MAX).clamp(1, REQUESTED_AT_ONCE_MAX);
            let (round, later) = rest.split_at_mut(count.min(rest.len()));
            let calls = round.iter_mut().filter(|taken| taken.result.is_unplanned).map(|taken| async move {
                let partition = taken.partition.expect("a result comes from an owner");
                let plan = Plan(Box::new(reader.read_item(partition, taken.wanted)), bytes == 0);
                taken.result = *shard.call(shard.owner_of(partition), plan).await;
            });
            all_of(calls.collect()).await;
            let found: u64 = round.iter().map(|taken| taken.result.whole_bytes()).sum();
            if found == 0 && bytes > 0 && count == REQUESTED_AT_ONCE_MAX {
                // The owners have no files to spare.
                return;
            }
            bytes += found;
            planned += if bytes > 0 { round.len() as u64 } else { 0 };
            rest = later;
        }
    }

    /// Replaces a result by one of at most `bytes_max`, or one batch, with all its aborted transactions. A list alone
    /// would not do: a cleaner may have dropped transactions that the file of the old plan still has.
    pub(crate) async fn find_with_aborted(&self, taken: &mut Taken<S::File>, bytes_max: usize) {
        let (shard, partition) = (&self.fetches.shard, taken.partition.expect("a plan comes from an owner"));
        let wanted = Wanted { bytes_max: i32::try_from(bytes_max).unwrap_or(i32::MAX), ..taken.wanted };
        let item = self.subscription.board.reader.read_item(partition, wanted);
        taken.result = *shard.call(shard.owner_of(partition), Read(Box::new(item))).await;
    }

    /// The deadline of this request, which is earlier just after leaders have moved.
    fn shortened(&self, deadline: Monotonic) -> Monotonic {
        let (board, fetcher) = (&self.subscription.board, self.subscription.fetcher());
        if board.requested_at() < self.fetches.subscriptions.short_polls_until[fetcher as usize].get() {
            deadline.min(board.requested_at().plus_ms(REPLICA_STEP_WAIT_MS_MAX.into()))
        } else {
            deadline
        }
    }

    /// Waits for the notices of changes that came before this request.
    async fn await_announced(&self) {
        let Subscription { board, received, news, .. } = &*self.subscription;
        let is_behind = |(shard, count): &(usize, u64)| received.borrow()[*shard] < *count;
        let behind: Vec<(usize, u64)> = board.announced().enumerate().filter(is_behind).collect();
        while behind.iter().any(is_behind) {
            news.next().await;
        }
    }

    /// Sends the changed rows to their owners, and waits for the missing results.
    async fn read_from_owners(&self, is_fresh: bool) {
        let Self { fetches, subscription, .. } = self;
        let count = subscription.table.borrow_mut().begin_collecting();
        in_steps(&fetches.shard.sys, count, |step| subscription.table.borrow_mut().request_missing(step)).await;
        let changes = subscription.table.borrow_mut().take_changes();
        if changes.values().map(Vec::len).sum::<usize>() > LIGHT_PARTITIONS_MAX {
            self.set_heavy();
        }
        let mut has_local_changes = false;
        for (owner, changes) in changes {
            let has_read = changes.iter().any(|change| matches!(change, Change::Read(..)));
            subscription.unanswered.set(subscription.unanswered.get() + usize::from(has_read));
            subscription.feeds.borrow_mut().insert(owner);
            let subscribe =
                Subscribe { id: subscription.id, board: Arc::clone(&subscription.board), changes, is_fresh };
            if owner == fetches.shard.sys.shard() {
                fetches.subscribe(owner, subscribe);
                has_local_changes = true;
            } else {
                fetches.shard.outbox.post(owner, Mail::Subscribe(subscribe));
            }
        }
        if has_local_changes {
            self.collect_here().await;
        }
        while subscription.unanswered.get() > 0 {
            subscription.news.next().await;
        }
    }

    /// The consumers of a follower see records only once it has learnt their high watermark.
    fn has_news_for_rack(&self) -> bool {
        self.fetches.shard.settings.config.cluster.reads_by_rack
            && self.subscription.board.reader.replica.is_some()
            && self.subscription.table.borrow().has_new_high_watermark()
    }

    fn has_news_here(&self) -> bool {
        self.fetches
            .feeds
            .get((self.fetches.shard.sys.shard(), self.subscription.id))
            .is_some_and(|feed| feed.has_news())
    }

    /// Collects the changes of this shard's own partitions. The local feed sends no notices, so it reads only on
    /// demand.
    async fn collect_here(&self) {
        let here = self.fetches.shard.sys.shard();
        if let Some(feed) = self.fetches.feeds.get((here, self.subscription.id)).filter(|feed| feed.has_news()) {
            if feed.is_wide() {
                self.set_heavy();
            }
            let notice = self.fetches.collect(&feed).await;
            self.subscription.take_notice(here, notice);
        }
    }
}

impl<S: ShardSys> Drop for Lease<'_, S> {
    fn drop(&mut self) {
        if self.subscription.is_in_use.get() {
            self.fetches.end_subscription(&self.subscription);
        }
    }
}

impl<S: ShardSys> Fetches<S> {
    /// Ends the subscription of a connection that has ended or moves to another shard.
    pub(crate) fn abandon_subscription(self: &Rc<Self>, id: SubscriptionId) {
        let Some(subscription) = self.subscriptions.get(id) else { return };
        subscription.is_abandoned.set(true);
        if !subscription.is_in_use.get() {
            self.end_subscription(&subscription);
        }
    }

    fn end_idle_subscriptions(self: &Rc<Self>) {
        let now = self.shard.sys.now();
        let is_idle = |it: &&Rc<Subscription<S::File>>| {
            !it.is_in_use.get() && it.board.requested_at().plus_ms(SUBSCRIPTION_IDLE_MS) <= now
        };
        let idle: Vec<_> = self.subscriptions.all.borrow().values().filter(is_idle).cloned().collect();
        idle.iter().for_each(|subscription| self.end_subscription(subscription));
    }

    fn end_subscription(self: &Rc<Self>, subscription: &Subscription<S::File>) {
        let all = &self.subscriptions;
        all.all.borrow_mut().remove(&subscription.id);
        all.kept_rows(subscription).set(all.kept_rows(subscription).get() - subscription.kept_rows.take());
        if subscription.table.borrow().capacity() > self.step_rows() {
            self.dismantle(Box::new(subscription.table.replace(Table::new(0, false)).dismantle()));
        }
        let here: ShardId = self.shard.sys.shard();
        for owner in subscription.feeds.take() {
            if owner == here {
                self.unsubscribe(here, subscription.id);
            } else {
                self.shard.outbox.post(owner, Mail::Unsubscribe(subscription.id));
            }
        }
    }
}
