//! The owner's side of a share session: its partitions, its acknowledgements and its end.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use corelane_coordinators::share::partition::{AcknowledgeType, Acknowledged, AcknowledgementBatch, Ending};
use corelane_coordinators::share::session::{Session, SessionId};
use corelane_coordinators::share::settings::DeliverySettings;
use corelane_coordinators::share::state::CoordinatorKeys;
use corelane_core::base::Monotonic;
use corelane_core::limits::{EARLY_FETCH_PERIOD_MS, EARLY_FETCH_STEP_MS, EARLY_FETCH_WAIT_MS, SHARE_PARTITIONS_MAX};
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};

use super::state::{Entry, Feed, Group, Phase, WriteSlot};
use super::{Shares, error_of};
use crate::request::pacer::{Pacer, for_each_paced};
use crate::shard::ShardSys;
use crate::shard::share_calls::{ChangeErrors, SessionChanges, SessionEnd};
use crate::storage::PartitionKey;
use crate::task_sync::Mutex;

impl<S: ShardSys> Shares<S> {
    /// Applies the changes of a request, in the order of the first polls. Returns when its acknowledgements are stored.
    pub(crate) async fn change_feed(self: &Rc<Self>, session: Arc<Session>, changes: SessionChanges) -> ChangeErrors {
        let Some(feed) = self.open_feed(session) else { return self.refuse_changes(changes).await };
        let SessionChanges { acknowledgements, unsent, added, removed } = changes;
        let changing = feed.changing.lock().await;
        let mut pacer = Pacer::new(&self.shard.sys);
        let mut errors = ChangeErrors::default();
        let mut begun = Vec::with_capacity(acknowledgements.len());
        for (partition, batches) in acknowledgements {
            pacer.spawning_step().await;
            begun.push((partition, self.acknowledge(&feed, partition, &batches)));
            for_each_paced(&self.shard.sys, batches, drop).await;
        }
        for (partition, ranges) in unsent {
            pacer.spawning_step().await;
            let Some(entry) = self.entry(feed.key(partition)) else { continue };
            entry.active().inspect(|active| active.machine.borrow_mut().give_back(&feed.session.holder(), &ranges));
            self.changed(&entry);
        }
        for partition in removed {
            pacer.spawning_step().await;
            self.unsubscribe(&feed, partition);
        }
        for partition in added {
            pacer.spawning_step().await;
            if self.may_be_early(&feed, partition) {
                Box::pin(self.await_leadership(&feed, partition)).await;
            }
            errors.added.extend(self.subscribe(&feed, partition).err().map(|error| (partition, error)));
        }
        drop(changing);
        for (partition, begun) in begun {
            pacer.step().await;
            errors.acknowledgements.extend(self.confirm(begun).await.err().map(|error| (partition, error)));
        }
        errors
    }

    /// Whether the member of an ordered group may have learned of an election before this broker.
    fn may_be_early(&self, feed: &Feed, partition: PartitionKey) -> bool {
        self.shard.partitions.take_due_role(partition);
        feed.group.settings.get().is_ordered
            && !feed.partitions.borrow().subscribed.contains(&partition)
            && self.led_log(partition).is_err_and(|code| code == ErrorCode::NOT_LEADER_OR_FOLLOWER)
    }

    /// An error would send franz-go back to the old leader. It would also leave this broker alone for seconds, because
    /// its back-off still counts the failures at this broker's last stop.
    async fn await_leadership(&self, feed: &Feed, partition: PartitionKey) {
        let sys = &self.shard.sys;
        let now = sys.now();
        let since = feed.early_since.get().filter(|since| now < since.plus_ms(EARLY_FETCH_PERIOD_MS)).unwrap_or(now);
        feed.early_since.set(Some(since));
        while sys.now() < since.plus_ms(EARLY_FETCH_WAIT_MS) && !self.shard.stopping.get() {
            sys.sleep_until(sys.now().plus_ms(EARLY_FETCH_STEP_MS)).await;
            if !self.may_be_early(feed, partition) {
                feed.early_since.set(None);
                return;
            }
        }
    }

    async fn refuse_changes(&self, changes: SessionChanges) -> ChangeErrors {
        let sys = &self.shard.sys;
        let refused = |partition| (partition, error_of(ErrorCode::NOT_LEADER_OR_FOLLOWER));
        let mut errors = ChangeErrors::default();
        for_each_paced(sys, changes.acknowledgements, |(key, _)| errors.acknowledgements.push(refused(key))).await;
        for_each_paced(sys, changes.added, |key| errors.added.push(refused(key))).await;
        errors
    }

    /// The feed of a session. A closed session gets no new one, because its end may have come first.
    fn open_feed(&self, session: Arc<Session>) -> Option<Rc<Feed>> {
        let mut feeds = self.feeds.borrow_mut();
        if let Some(feed) = feeds.get(&session.id) {
            return Some(Rc::clone(feed));
        }
        if session.is_closed() || !self.shard.catalog().image.has_share_groups() {
            return None;
        }
        let group = self.group(&session.key.group);
        group.feed_count.update(|count| count + 1);
        let feed = Rc::new(Feed {
            session,
            group,
            partitions: RefCell::default(),
            is_measuring: Cell::new(false),
            changing: Mutex::default(),
            early_since: Cell::new(None),
        });
        feeds.insert(feed.session.id, Rc::clone(&feed));
        Some(feed)
    }

    fn group(&self, id: &KafkaString) -> Rc<Group> {
        let mut groups = self.groups.borrow_mut();
        groups.get(id).and_then(Weak::upgrade).unwrap_or_else(|| {
            let number = self.next_group.replace(self.next_group.get() + 1);
            let (keys, settings) = (CoordinatorKeys::of(id), Cell::new(self.settings_of(id)));
            let group = Rc::new(Group {
                id: id.clone(),
                number,
                keys,
                settings,
                losses: Rc::clone(&self.losses),
                feed_count: Cell::new(0),
            });
            groups.insert(id.clone(), Rc::downgrade(&group));
            group
        })
    }

    pub(super) fn settings_of(&self, group: &str) -> DeliverySettings {
        let catalog = self.shard.newest_catalog();
        DeliverySettings::of(&catalog.broker, &catalog.image, group)
    }

    fn acknowledge(
        self: &Rc<Self>,
        feed: &Feed,
        partition: PartitionKey,
        batches: &[AcknowledgementBatch],
    ) -> Result<(Acknowledged, WriteSlot), ApiError> {
        let Some((active, entry)) = self.entry(feed.key(partition)).and_then(|entry| Some((entry.active()?, entry)))
        else {
            self.entry(feed.key(partition)).inspect(|it| self.note_finished(it, &feed.session.key.member, batches));
            // As in Kafka. The locks were lost in a restart, or with another leader.
            return Err(error_of(self.led_log(partition).err().unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)));
        };
        let (member, slot) = (&feed.session.key.member, WriteSlot::default());
        let acknowledged = active.machine.borrow_mut().acknowledge(member, batches, self.shard.sys.now())?;
        if acknowledged.counts[AcknowledgeType::Renew as usize] > 0 {
            active.admitted.set((active.admitted.get().0, self.shard.sys.recent()));
        }
        if acknowledged.awaits_write {
            active.awaiting.borrow_mut().push(Rc::clone(&slot));
        } else {
            slot.fill(Ok(()));
        }
        self.changed(&entry);
        Ok((acknowledged, slot))
    }

    async fn confirm(&self, begun: Result<(Acknowledged, WriteSlot), ApiError>) -> Result<(), ApiError> {
        let (acknowledged, written) = begun?;
        written.take().await?;
        for (total, count) in self.counts.borrow_mut().acknowledged.iter_mut().zip(acknowledged.counts) {
            *total += count;
        }
        Ok(())
    }

    fn subscribe(self: &Rc<Self>, feed: &Rc<Feed>, partition: PartitionKey) -> Result<(), ApiError> {
        self.shard.partitions.take_due_role(partition);
        self.led_log(partition).map_err(error_of)?;
        let entry = match self.entry(feed.key(partition)) {
            Some(entry) => entry,
            None => self.add_entry(&feed.group, partition)?,
        };
        if feed.partitions.borrow_mut().subscribed.insert(partition) {
            entry.subscribers.borrow_mut().all.insert(feed.session.id, Rc::clone(feed));
            // The group may have been empty and reset, while a lock or a stale session kept this entry.
            entry.doubt();
        }
        if entry.error().is_some() {
            entry.phase.replace(Phase::Loading);
        }
        entry.subscribers.borrow_mut().parked.insert(feed.session.id);
        self.changed(&entry);
        Ok(())
    }

    fn add_entry(&self, group: &Rc<Group>, partition: PartitionKey) -> Result<Rc<Entry<S>>, ApiError> {
        let mut entries = self.entries.borrow_mut();
        if entries.len() >= SHARE_PARTITIONS_MAX {
            let message =
                format!("A shard serves at most {SHARE_PARTITIONS_MAX} share partitions; add cores or brokers.");
            return Err(ApiError::new(ErrorCode::UNKNOWN_SERVER_ERROR, message));
        }
        let entry = Rc::new(Entry::new(group, partition));
        entries.insert(entry.key(), Rc::clone(&entry));
        Ok(entry)
    }

    /// The member keeps its locks, and may still acknowledge them.
    fn unsubscribe(self: &Rc<Self>, feed: &Feed, partition: PartitionKey) {
        let was_woken = {
            let mut partitions = feed.partitions.borrow_mut();
            partitions.subscribed.remove(&partition);
            partitions.ready.remove(&partition);
            partitions.woken_by.remove(&partition)
        };
        let Some(entry) = self.entry(feed.key(partition)) else { return };
        entry.subscribers.borrow_mut().all.remove(&feed.session.id);
        entry.subscribers.borrow_mut().parked.remove(&feed.session.id);
        if was_woken {
            self.wake_next(&entry);
        }
        self.changed(&entry);
    }

    /// The time of the oldest lock that a session holds.
    pub(crate) async fn oldest_lock(&self, id: SessionId) -> Option<Monotonic> {
        let feed = self.feeds.borrow().get(&id).cloned()?;
        let _changing = feed.changing.lock().await;
        let holder = feed.session.holder();
        let partitions: Vec<_> = feed.partitions.borrow().subscribed.iter().copied().collect();
        let held_since = |partition| self.entry(feed.key(partition))?.active()?.machine.borrow().held_since(&holder);
        let mut oldest = None;
        for_each_paced(&self.shard.sys, partitions, |key| oldest = held_since(key).into_iter().chain(oldest).min())
            .await;
        oldest
    }

    pub(crate) async fn close_feed(self: &Rc<Self>, id: SessionId, end: SessionEnd) {
        let Some(feed) = self.feeds.borrow_mut().remove(&id) else { return };
        self.claim_and_wake(&feed.session);
        let _changing = feed.changing.lock().await;
        let mut partitions = std::mem::take(&mut feed.partitions.borrow_mut().subscribed);
        feed.group.feed_count.update(|count| count - 1);
        let ending: Option<Ending> = match end {
            // A stop of the broker uses up no delivery attempt.
            SessionEnd::Closed(ending) if !self.shard.stopping.get() => Some(ending),
            SessionEnd::Closed(_) | SessionEnd::Replaced => None,
        };
        // As in Kafka, the last session of a group leaves no locks in the partitions that it has forgotten. But
        // Java 4.4 closes a session that has become empty while it still works, and order must survive that.
        if feed.group.feed_count.get() == 0 && ending.is_some() && !feed.group.settings.get().is_ordered {
            for_each_paced(&self.shard.sys, self.entries_of(&feed.group), |it| _ = partitions.insert(it.partition))
                .await;
        }
        let mut pacer = Pacer::new(&self.shard.sys);
        for partition in partitions {
            pacer.spawning_step().await;
            if let Some((active, ending)) = self.entry(feed.key(partition)).and_then(|it| it.active()).zip(ending) {
                active.machine.borrow_mut().release(&feed.session.holder(), ending, self.shard.sys.now());
            }
            self.unsubscribe(&feed, partition);
        }
    }
}
