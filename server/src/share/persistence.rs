//! Loads, writes and checks the stored state of share partitions, and hands their dead letters to the writer.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use corelane_core::base::{LeaderEpoch, Monotonic, Offset, Timestamp};
use corelane_core::config::OffsetReset;
use corelane_core::limits::{SHARE_PARTITION_CHECK_MS, SHARE_PARTITION_RETRY_MS};
use corelane_core::protocol::{ApiError, ErrorCode};
use corelane_core::share::partition::{SharePartition, Takeover};
use corelane_core::share::state::{StatePartition, Write};

use super::budget::Charge;
use super::state::{Active, Entry, Phase};
use super::{Shares, error_of};
use crate::logging::Printable;
use crate::shard::ShardSys;
use crate::storage::PartitionKey;
use crate::storage::read::{ListItem, ListTarget};
use crate::task_sync::Mutex;

fn state_partition(PartitionKey { topic, index }: PartitionKey) -> StatePartition {
    StatePartition { topic, index }
}

/// Translates an error of the coordinator for clients, as Kafka does.
fn for_client(error: ApiError) -> ApiError {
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
            self.shard.sys.spawn("share state", Rc::clone(self).call_coordinator(Rc::clone(entry)));
        }
    }

    fn needs_coordinator(&self, entry: &Entry<S>) -> bool {
        match &*entry.phase.borrow() {
            Phase::Loading => entry.has_subscribers(),
            Phase::Active(active) => needs_write(active) || self.needs_check(active),
            Phase::Failed(_) => false,
        }
    }

    fn needs_check(&self, active: &Active<S>) -> bool {
        active.doubts.get() > 0 || active.check_at.get() <= self.shard.sys.now()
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

    async fn load(self: &Rc<Self>, entry: &Entry<S>) {
        match self.read_state(entry).await {
            Ok(active) => {
                entry.phase.replace(Phase::Active(Rc::new(active)));
                self.watch_log(entry);
            }
            Err(error) => {
                self.back_off(entry, &error);
                // Java's consumer throws if a fetch has this error, so fetches wait for the next attempt instead.
                if error.code != ErrorCode::COORDINATOR_NOT_AVAILABLE {
                    entry.fail(error);
                }
            }
        }
    }

    async fn read_state(self: &Rc<Self>, entry: &Entry<S>) -> Result<Active<S>, ApiError> {
        let (log, leader_epoch) = self.led_log(entry.partition).map_err(error_of)?;
        let (group, partition) = (&entry.group.id, state_partition(entry.partition));
        entry.is_load_doubted.set(false);
        let mut stored =
            self.coordinator.read(group, entry.group.keys, partition, leader_epoch).await.map_err(for_client)?;
        // A group without a start has got no record yet.
        let (since, end) = log.led_since.get();
        let takeover = (stored.start >= Offset(0)).then(|| Takeover { since, end }.and(entry.takeover.get()));
        if stored.start < Offset(0) {
            // Kafka stores the start only with the first acknowledgement. With `latest`, a restart before that skips
            // all records that have come meanwhile.
            let (state_epoch, start) = (stored.state_epoch, self.first_offset(entry, leader_epoch).await?);
            let write = Write { state_epoch, leader_epoch, start, delivery_complete_count: 0, batches: Vec::new() };
            self.coordinator.write(group, entry.group.keys, partition, write).await.map_err(for_client)?;
            stored.start = start;
        }
        Ok(Active {
            log,
            watcher: self.watcher(entry.key()),
            leader_epoch,
            machine: RefCell::new(SharePartition::load(
                &stored,
                entry.group.settings.get(),
                takeover,
                self.shard.sys.random(),
                self.shard.sys.now(),
            )),
            charge: Charge::new(&self.budget),
            awaiting: RefCell::default(),
            reading: Mutex::default(),
            doubts: Cell::new(entry.is_load_doubted.get().into()),
            check_at: Cell::new(self.next_check(entry)),
            writes_dead_letters: Cell::new(false),
        })
    }

    async fn first_offset(&self, entry: &Entry<S>, current_epoch: LeaderEpoch) -> Result<Offset, ApiError> {
        let partition = entry.partition;
        let list = async |target| {
            let item = ListItem { partition, target, current_epoch, committed_only: false, is_follower: false };
            let found = self.leading.list_offset(item).await;
            if found.error.is_none() { Ok(found.offset) } else { Err(error_of(found.error)) }
        };
        match entry.group.settings.get().offset_reset {
            OffsetReset::Earliest => list(ListTarget::Earliest).await,
            OffsetReset::Latest => list(ListTarget::Latest).await,
            OffsetReset::ByDuration { age_ms } => {
                // Kafka fails a partition without a young record, so every request tries all idle partitions again.
                // The end is read first, because records may come during the search.
                let end = list(ListTarget::Latest).await?;
                let found = list(ListTarget::AtOrAfter((self.shard.sys.wall() + -age_ms).max(Timestamp(0)))).await?;
                Ok(if found < Offset(0) { end } else { found })
            }
        }
    }

    /// Loads an entry again if its state was reset or deleted. No message of the protocol tells a leader of that.
    async fn check(&self, entry: &Entry<S>, active: &Rc<Active<S>>) {
        let doubts = active.doubts.get();
        active.check_at.set(self.next_check(entry));
        let stored = self
            .coordinator
            .read(&entry.group.id, entry.group.keys, state_partition(entry.partition), active.leader_epoch)
            .await;
        match stored {
            _ if !entry.is_current(active) => {}
            Ok(stored) if active.machine.borrow().continues(&stored) => active.doubts.update(|all| all - doubts),
            Ok(_) => entry.reload(error_of(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
            Err(error) => self.call_failed(entry, for_client(error)),
        }
    }

    async fn write(&self, entry: &Entry<S>, active: &Rc<Active<S>>) {
        let (write, awaiting) = (active.machine.borrow_mut().begin_write(active.leader_epoch), active.awaiting.take());
        let result =
            self.coordinator.write(&entry.group.id, entry.group.keys, state_partition(entry.partition), write).await;
        let result = result.map_err(for_client);
        active.machine.borrow_mut().end_write(result.is_ok());
        self.counts.borrow_mut().state_writes += 1;
        self.counts.borrow_mut().failed_state_writes += u64::from(result.is_err());
        awaiting.iter().for_each(|slot| slot.fill(result.clone()));
        match result {
            Ok(()) => active.check_at.set(self.next_check(entry)),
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

    fn back_off(&self, entry: &Entry<S>, error: &ApiError) {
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
        self.shard.sys.spawn("dead letters", async move {
            match this.dead_letters.write(&entry.group.id, entry.partition, ranges.clone()).await {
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
