//! Writes and checks the stored state of share partitions, and hands their dead letters to the writer.

use std::rc::Rc;

use corelane_coordinators::share::state::{StatePartition, StoredState};
use corelane_core::base::{LeaderEpoch, Monotonic};
use corelane_core::limits::{SHARE_PARTITION_CHECK_MS, SHARE_PARTITION_RETRY_MS};
use corelane_core::protocol::{ApiError, ErrorCode};

use super::state::{Active, Entry, Phase};
use super::{Shares, error_of};
use crate::logging::Printable;
use crate::shard::ShardSys;
use crate::storage::PartitionKey;
use crate::sys::Class;

pub(super) fn state_partition(PartitionKey { topic, index }: PartitionKey) -> StatePartition {
    StatePartition { topic, index }
}

/// Translates an error of the coordinator for clients, as Kafka does.
pub(super) fn for_client(error: ApiError) -> ApiError {
    let code = match error.code {
        ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::FENCED_STATE_EPOCH => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::GROUP_ID_NOT_FOUND => error.code,
        code if code.is_retriable() => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    };
    ApiError { code, ..error }
}

impl<S: ShardSys> Shares<S> {
    pub(super) fn start_tasks(self: &Rc<Self>, entry: &Rc<Entry<S>>) {
        if let Some(active) = entry.active() {
            self.start_dead_letters(entry, active);
        }
        if !entry.has_task.get() && self.needs_coordinator(entry) {
            entry.has_task.set(true);
            self.shard.sys.spawn_as(Class::Light, "share state", Rc::clone(self).call_coordinator(Rc::clone(entry)));
        }
    }

    fn needs_coordinator(&self, entry: &Entry<S>) -> bool {
        match &*entry.phase.borrow() {
            Phase::Loading if entry.has_subscribers() && !self.is_retired(entry) => true,
            Phase::Active(active) => needs_write(active) || self.needs_check(active),
            Phase::Loading | Phase::Failed(_) => self.due_handover(entry).is_some(),
        }
    }

    fn needs_check(&self, active: &Active<S>) -> bool {
        active.doubts.get() > 0 || active.next_read() <= self.shard.sys.now()
    }

    /// Partitions that were loaded together are checked at different times.
    pub(super) fn next_check(&self, entry: &Entry<S>) -> Monotonic {
        let PartitionKey { topic, index } = entry.partition;
        let spread =
            (u64::from(topic.0[15]) + u64::from(index.0.unsigned_abs())) * 101 % (SHARE_PARTITION_CHECK_MS / 2);
        self.shard.sys.now().plus_ms(SHARE_PARTITION_CHECK_MS - spread)
    }

    async fn call_coordinator(self: Rc<Self>, entry: Rc<Entry<S>>) {
        if entry.subscribers.borrow().all.len() > 1 {
            // A coordinator on this shard answers at once. The requests that have already arrived share the write.
            self.shard.sys.yield_now().await;
        }
        while self.needs_coordinator(&entry) {
            if self.shard.stopping.get() {
                entry.fail(error_of(ErrorCode::NOT_LEADER_OR_FOLLOWER));
            } else if let Some(handover) = self.due_handover(&entry) {
                Box::pin(self.hand_over(&entry, handover)).await;
            } else if entry.retry_at.get() > self.shard.sys.now() {
                self.shard.sys.sleep_until(entry.retry_at.get()).await;
            } else if let Some(active) = entry.active() {
                // The rare futures are boxed, because every write starts this task.
                if self.needs_check(&active) {
                    Box::pin(self.check(&entry, &active)).await;
                    // Waiting fetches need not wait for the write too.
                    self.changed(&entry);
                }
                if entry.is_current(&active) && needs_write(&active) {
                    self.write(&entry, &active).await;
                }
            } else {
                Box::pin(self.load(&entry)).await;
            }
            self.changed(&entry);
        }
        entry.has_task.set(false);
        self.changed(&entry);
    }

    /// Also registers the leader epoch, which fences earlier ones.
    pub(super) async fn read(&self, entry: &Entry<S>, epoch: LeaderEpoch) -> Result<StoredState, ApiError> {
        self.coordinator.read(&entry.group.id, entry.group.keys, state_partition(entry.partition), epoch).await
    }

    /// Loads an entry again if its state was reset or deleted. No message of the protocol tells a leader of that.
    async fn check(&self, entry: &Entry<S>, active: &Rc<Active<S>>) {
        let (doubts, begun_at) = (active.doubts.get(), self.shard.sys.now());
        active.check_at.set(self.next_check(entry));
        match self.read(entry, active.leader_epoch.get()).await {
            _ if !entry.is_current(active) => {}
            Ok(stored) if active.machine.borrow().continues(&stored) => {
                active.doubts.update(|all| all - doubts);
                self.take_handover(active, stored.handover);
                active.confirmed_at.set(begun_at);
            }
            Ok(_) => entry.reload(error_of(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
            Err(error) => self.call_failed(entry, for_client(error)),
        }
    }

    async fn write(&self, entry: &Entry<S>, active: &Rc<Active<S>>) {
        let write = active.machine.borrow_mut().begin_write(active.leader_epoch.get());
        let (awaiting, begun_at) = (active.awaiting.take(), self.shard.sys.now());
        let result =
            self.coordinator.write(&entry.group.id, entry.group.keys, state_partition(entry.partition), write).await;
        let result = result.map_err(for_client);
        active.machine.borrow_mut().end_write(result.is_ok());
        self.counts.borrow_mut().state_writes += 1;
        self.counts.borrow_mut().failed_state_writes += u64::from(result.is_err());
        awaiting.iter().for_each(|slot| slot.fill(result.clone()));
        match result {
            Ok(()) => {
                active.check_at.set(self.next_check(entry));
                active.confirmed_at.set(begun_at);
            }
            Err(error) if entry.is_current(active) => self.call_failed(entry, error),
            Err(_) => {}
        }
    }

    /// A loaded entry outlasts the absence of its coordinator, because it may have outcomes to store. After any other
    /// error its state is in doubt.
    fn call_failed(&self, entry: &Entry<S>, error: ApiError) {
        self.back_off(entry, &error);
        let is_needed = entry.has_subscribers() || entry.active().is_some_and(|active| needs_write(&active));
        if error.code != ErrorCode::COORDINATOR_NOT_AVAILABLE || !is_needed {
            entry.reload(error);
        }
    }

    pub(super) fn back_off(&self, entry: &Entry<S>, error: &ApiError) {
        entry.retry_at.set(self.shard.sys.now().plus_ms(SHARE_PARTITION_RETRY_MS));
        let (group, PartitionKey { topic, index }) = (Printable::name(&entry.group.id), entry.partition);
        let error_text = Printable::name(&error.message);
        if error.code == ErrorCode::COORDINATOR_NOT_AVAILABLE && !self.shard.stopping.get() {
            tracing::warn!(%group, %topic, %index, error = %error_text, "share partition waits for its coordinator");
        } else {
            tracing::debug!(%group, %topic, %index, error = %error_text, "share partition is not loaded");
        }
    }

    fn start_dead_letters(self: &Rc<Self>, entry: &Rc<Entry<S>>, active: Rc<Active<S>>) {
        if active.writes_dead_letters.get() {
            return;
        }
        let ranges: Vec<_> = active.machine.borrow().dead_letters().collect();
        if ranges.is_empty() {
            return;
        }
        active.writes_dead_letters.set(true);
        let (this, entry) = (Rc::clone(self), Rc::clone(entry));
        self.shard.sys.spawn_as(Class::Heavy, "dead letters", async move {
            let is_current = || entry.is_current(&active);
            match this.dead_letters.write(&entry.group.id, entry.partition, ranges.clone(), &is_current).await {
                Ok(()) => active.machine.borrow_mut().dead_letters_written(&ranges),
                Err(_) => this.shard.sys.sleep_until(this.shard.sys.now().plus_ms(SHARE_PARTITION_RETRY_MS)).await,
            }
            active.writes_dead_letters.set(false);
            this.changed(&entry);
        });
    }
}

fn needs_write<S: ShardSys>(active: &Active<S>) -> bool {
    !active.awaiting.borrow().is_empty() || active.machine.borrow().has_changes()
}
