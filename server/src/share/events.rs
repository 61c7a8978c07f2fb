//! Keeps share partitions in step with their logs, the metadata and the time, and wakes the requests that wait.

use std::ops::Bound;
use std::rc::{Rc, Weak};

use corelane_coordinators::share::partition::{Ending, Holder};
use corelane_coordinators::share::session::Session;
use corelane_core::base::{LeaderEpoch, Monotonic, PartitionIndex, Uuid};
use corelane_core::limits::HANDOVER_IDLE_POLL_MS;
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::ErrorCode;

use super::state::{Active, Entry, EntryKey, Group};
use super::{Shares, error_of};
use crate::request::pacer::Pacer;
use crate::shard::ShardSys;
use crate::shard::calls::Mail;
use crate::shard::share_calls::SessionEnd;
use crate::storage::{Interest, PartitionKey, PartitionLog, Watch, Watcher, read};
use crate::sys::Class;

struct EntryWatcher<S: ShardSys> {
    watch: Watch,
    shares: Weak<Shares<S>>,
    key: EntryKey,
}

impl<S: ShardSys> Watcher for EntryWatcher<S> {
    fn watch(&self) -> &Watch {
        &self.watch
    }

    fn log_changed(self: Rc<Self>) {
        self.shares.upgrade().inspect(|shares| shares.log_changed(self.key));
    }
}

impl<S: ShardSys> Shares<S> {
    pub(super) fn watcher(self: &Rc<Self>, key: EntryKey) -> Rc<dyn Watcher> {
        Rc::new(EntryWatcher { watch: Watch::default(), shares: Rc::downgrade(self), key })
    }

    /// The log of a partition that this broker leads, and the epoch in which it does.
    pub(super) fn led_log(&self, partition: PartitionKey) -> Result<(Rc<PartitionLog<S>>, LeaderEpoch), ErrorCode> {
        let log = read::readable(self.shard.partitions.served(partition))?;
        let epoch = log.machine().leader_epoch();
        Ok((log, epoch))
    }

    /// Must follow every change of an entry. It wakes requests, starts the work that is due, and drops an unused entry.
    pub(super) fn changed(self: &Rc<Self>, entry: &Rc<Entry<S>>) {
        self.announce(entry);
        self.trim_cache();
        self.start_tasks(entry);
        let mut is_needed = entry.has_subscribers() || entry.has_task.get();
        if let Some(active) = entry.active() {
            let expiry = active.machine.borrow().next_expiry();
            is_needed |=
                expiry.is_some() || active.writes_dead_letters.get() || active.machine.borrow().remembers_waits();
            self.set_timer(entry, expiry.unwrap_or(Monotonic(u64::MAX)).min(active.next_read()));
            if let Some((_, until)) = entry.drain.get().filter(|_| active.is_draining.get()) {
                self.set_timer(entry, until);
            }
        } else if let Some(takeover) = entry.takeover.get() {
            let ends_at = takeover.since.plus_ms(entry.group.settings.get().takeover_ms);
            if ends_at > self.shard.sys.now() {
                is_needed = true;
                self.set_timer(entry, ends_at);
            }
        }
        let is_unused = !is_needed && self.entry(entry.key()).is_some_and(|known| Rc::ptr_eq(&known, entry));
        if is_unused {
            entry.fail(error_of(ErrorCode::NOT_LEADER_OR_FOLLOWER));
            self.budget.forget(entry.key());
        }
        if self.may_hand_over(entry) {
            self.set_timer(entry, self.shard.sys.now().plus_ms(HANDOVER_IDLE_POLL_MS));
        } else if is_unused {
            self.entries.borrow_mut().remove(&entry.key());
            if let Some(at) = entry.timer_at.take() {
                self.timers.borrow_mut().remove(&(at, entry.key()));
            }
        }
    }

    /// Marks the parked feeds of an entry that has records or an error.
    fn announce(&self, entry: &Entry<S>) {
        if let Some(active) = entry.active() {
            let (machine, log) = (&mut *active.machine.borrow_mut(), active.log.machine());
            active.is_draining.set(entry.drain.get().is_some_and(|(_, until)| self.shard.sys.now() < until));
            machine.follow_log_start(log.log_start());
            if machine.settings().delay_ms > 0 {
                machine.follow_log_end(log.log_end(), self.shard.sys.now());
            }
            entry.group.take_losses(&active, machine);
            active.charge.update(entry.key(), machine);
            if active.admitted.get().0 != machine.window_end() {
                active.admitted.set((machine.window_end(), self.shard.sys.recent()));
            }
        }
        let (has_records, has_failed) = (entry.has_records(), entry.error().is_some());
        let mut subscribers = entry.subscribers.borrow_mut();
        let had_records = std::mem::replace(&mut subscribers.had_records, has_records);
        if !has_records && !has_failed {
            return;
        }
        for feed in std::mem::take(&mut subscribers.parked).iter().filter_map(|id| subscribers.all.get(id)) {
            feed.partitions.borrow_mut().ready.insert(entry.partition);
            feed.session.readiness.set_mark(self.shard.sys.shard(), true);
            if feed.is_measuring.get() {
                self.claim_and_wake(&feed.session);
            }
        }
        if has_failed {
            for feed in subscribers.all.values() {
                self.claim_and_wake(&feed.session);
            }
        } else if !had_records {
            drop(subscribers);
            self.wake_next(entry);
        }
    }

    /// Wakes one waiting session, if the entry has records.
    pub(super) fn wake_next(&self, entry: &Entry<S>) {
        if !entry.has_records() {
            return;
        }
        let subscribers = &mut *entry.subscribers.borrow_mut();
        let after = subscribers.woken.map_or(Bound::Unbounded, Bound::Excluded);
        let in_turn =
            subscribers.all.range((after, Bound::Unbounded)).chain(&subscribers.all).take(subscribers.all.len());
        for (id, feed) in in_turn {
            // A feed that is parked now waits for more bytes, or could not read the log.
            if !subscribers.parked.contains(id) && self.claim_and_wake(&feed.session) {
                feed.partitions.borrow_mut().woken_by.insert(entry.partition);
                subscribers.woken = Some(*id);
                return;
            }
        }
    }

    /// Returns whether the session had a waiting request.
    pub(super) fn claim_and_wake(&self, session: &Session) -> bool {
        let own = self.shard.sys.shard();
        match session.readiness.claim(own) {
            None => return false,
            Some(shard) if shard == own => self.wake(session.id),
            Some(shard) => self.shard.outbox.post(shard, Mail::ShareWake(session.id)),
        }
        true
    }

    /// The watch of a share partition has fired. The log is in the middle of its work, so no task starts here.
    fn log_changed(&self, key: EntryKey) {
        let Some(entry) = self.entry(key) else { return };
        self.watch_log(&entry);
        self.announce(&entry);
        if entry.active().is_none_or(|active| active.machine.borrow().has_changes()) {
            self.set_timer(&entry, Monotonic(0));
        }
    }

    /// Watches the log of a loaded entry. The entry fails if another broker may have led since its load.
    pub(super) fn watch_log(&self, entry: &Entry<S>) {
        let Some(active) = entry.active() else { return };
        match self.led_log(entry.partition) {
            Ok((log, epoch)) if Rc::ptr_eq(&log, &active.log) && log.led_since().epoch <= active.leader_epoch.get() => {
                if active.leader_epoch.replace(epoch) != epoch {
                    // Order: the check registers the epoch before any of its records is delivered. A later load would
                    // take them for lost otherwise.
                    entry.doubt();
                    self.set_timer(entry, Monotonic(0));
                }
                log.watch(Rc::clone(&active.watcher), Interest::Remote);
            }
            other => entry.fail(error_of(other.err().unwrap_or(ErrorCode::NOT_LEADER_OR_FOLLOWER))),
        }
    }

    /// A timer is never postponed, so most acquisitions leave it as it is.
    fn set_timer(&self, entry: &Entry<S>, at: Monotonic) {
        if entry.timer_at.get().is_none_or(|set| at < set) {
            let mut timers = self.timers.borrow_mut();
            if let Some(set) = entry.timer_at.replace(Some(at)) {
                timers.remove(&(set, entry.key()));
            }
            timers.insert((at, entry.key()));
        }
    }

    /// A last attempt does not count if a client has only fetched it ahead, while its worker hung in an earlier job.
    fn expire(&self, active: &Active<S>) {
        let now = self.shard.sys.recent();
        let feeds = self.feeds.borrow();
        let session = |holder: &Holder| feeds.get(&holder.session).map(|feed| &feed.session);
        let mut machine = active.machine.borrow_mut();
        let mut is_any_overdue = false;
        for (holder, held) in machine.overdue(now) {
            is_any_overdue = true;
            if let Some(session) = session(holder) {
                session.note_expiry(held);
            }
        }
        let hung = |holder: &Holder, at| session(holder).is_some_and(|session| session.hung_at(at));
        // The earlier job may be on a shard whose turn is still to come, so that verdict waits for the next one.
        let waits = is_any_overdue && machine.spare_overdue(now, &hung) && !active.has_put_off_expiry.get();
        active.has_put_off_expiry.set(waits);
        if !waits {
            self.counts.borrow_mut().lock_timeouts += machine.expire(now);
        }
    }

    /// Ends the locks and waits that have run out. Called several times a second.
    pub(crate) async fn run_housekeeping(self: &Rc<Self>) {
        let now = self.shard.sys.now();
        let due: Vec<_> = self.timers.borrow().iter().take_while(|(at, _)| *at <= now).copied().collect();
        let mut pacer = Pacer::new(&self.shard.sys);
        for timer in due {
            pacer.spawning_step().await;
            // An earlier timer may have replaced it meanwhile.
            if !self.timers.borrow_mut().remove(&timer) {
                continue;
            }
            let Some(entry) = self.entry(timer.1) else { continue };
            entry.timer_at.set(None);
            if let Some(active) = entry.active() {
                self.expire(&active);
                if self.shard.catalog().image.brokers.len() <= 1 {
                    // Every reset comes from this node, and reaches `check_state`.
                    active.check_at.set(self.next_check(&entry));
                }
            }
            self.changed(&entry);
        }
        self.budget.warn_if_confining(now);
        for key in self.budget.take_freed() {
            pacer.spawning_step().await;
            self.entry(key).inspect(|entry| self.changed(entry));
        }
        self.groups.borrow_mut().retain(|_, group| group.strong_count() > 0);
    }

    /// Applies the settings of the shard's new catalog.
    pub(crate) fn metadata_changed(self: &Rc<Self>, before: &MetadataImage) {
        if before.has_share_groups() && !self.shard.catalog().image.has_share_groups() {
            return self.drop_all();
        }
        let groups: Vec<_> = self.groups.borrow().values().filter_map(Weak::upgrade).collect();
        for group in groups {
            self.apply_settings(&group);
            if group.settings.get().delay_ms > 0 {
                self.entries_of(&group).for_each(|entry| self.warn_of_short_retention(&entry));
            }
        }
    }

    /// Gives a group the newest settings that this node knows.
    pub(super) fn apply_settings(self: &Rc<Self>, group: &Group) {
        let settings = self.settings_of(&group.id);
        if group.settings.replace(settings) != settings {
            for entry in self.entries_of(group) {
                entry.active().inspect(|it| it.machine.borrow_mut().set_settings(settings, self.shard.sys.now()));
                self.changed(&entry);
            }
        }
    }

    /// Entries may come and go between two items.
    pub(super) fn entries_of(&self, group: &Group) -> impl Iterator<Item = Rc<Entry<S>>> {
        let lowest = PartitionKey { topic: Uuid::ZERO, index: PartitionIndex(0) };
        let first = self.entry_after(Bound::Included((group.number, lowest)));
        let all = std::iter::successors(first, |entry| self.entry_after(Bound::Excluded(entry.key())));
        all.take_while(|entry| entry.group.number == group.number)
    }

    /// This node has initialized or deleted the state of these share partitions, so their entries may be outdated.
    pub(crate) async fn check_state(self: &Rc<Self>, group: &str, partitions: &[PartitionKey]) {
        let Some(group) = self.groups.borrow().get(group).and_then(Weak::upgrade) else { return };
        let mut pacer = Pacer::new(&self.shard.sys);
        for partition in partitions {
            pacer.spawning_step().await;
            let Some(entry) = self.entry((group.number, *partition)) else { continue };
            entry.doubt();
            self.changed(&entry);
        }
    }

    /// Drops all sessions and share partitions, because `share.version` is 0.
    fn drop_all(self: &Rc<Self>) {
        self.shard.node().share_sessions.close_all();
        self.wake_all();
        let entries: Vec<_> = self.entries.borrow().values().cloned().collect();
        for entry in entries {
            entry.fail(error_of(ErrorCode::NOT_LEADER_OR_FOLLOWER));
            self.changed(&entry);
        }
        let sessions: Vec<_> = self.feeds.borrow().keys().copied().collect();
        let this = Rc::clone(self);
        self.shard.sys.spawn_as(Class::Light, "close share feeds", async move {
            for id in sessions {
                this.close_feed(id, SessionEnd::Closed(Ending::Clean)).await;
                this.shard.sys.pace().await;
            }
        });
    }
}
