//! Makes each log of a shard a leader or a follower, as the metadata says.
//!
//! The logs of a publication change in turns. A request changes its own log first, so that no new leader refuses it and
//! no former leader accepts it. Until then a log acts as if the metadata had not arrived, which replication tolerates.
//!
//! A role change may wait for the disk: for a truncation, or a new follower's last appends. A publication of metadata
//! waits only [a while](super::slow_logs) for it. The change then continues in the background, and later metadata may
//! overtake it. A new follower may also wait for a turn of the shard, in the same states.
//!
//! | the partition is | the log | visible to |
//! | --- | --- | --- |
//! | to be led, and is being truncated | refuses producers, and does not fetch | clients, which get an error and retry |
//! | led in a new epoch | takes records; its recovery point stays below the epoch until the file has it | nobody |
//! | led, tiered and empty | serves nobody until it has its [remote history](super::empty_leaders) | clients and followers, which get an error and retry |
//! | led elsewhere by newer metadata | refuses producers at once, and never takes the outdated role | clients, which get an error and retry |
//! | to be followed, and its last appends are not stored yet | refuses producers, and does not fetch | the new leader, which has no fetch and removes it from the ISR |

use std::io;
use std::rc::Rc;
use std::task::{Context, Waker};

use corelane_coordinators::group::OFFSETS_TOPIC_NAME;
use corelane_coordinators::share::state::SHARE_STATE_TOPIC_NAME;
use corelane_coordinators::transaction::TRANSACTION_TOPIC_NAME;
use corelane_core::id_map::IdSet;
use corelane_core::metadata::MetadataDelta;
use corelane_core::partition::Leadership;

use super::Services;
use super::slow_logs::while_progressing;
use crate::catalog::{Catalog, Topic};
use crate::shard::ShardSys;
use crate::shard::partitions::DueRoles;
use crate::storage::{PartitionKey, PartitionLog};
use crate::sys::Class;

/// The open logs of a shard whose role may change with a publication.
#[derive(Default)]
pub(super) struct ChangedRoles {
    keys: Vec<PartitionKey>,
    due: IdSet<PartitionKey>,
    of_coordinators: Vec<PartitionKey>,
}

impl ChangedRoles {
    fn add(&mut self, key: PartitionKey, topic: &str) {
        self.keys.push(key);
        self.due.insert(key);
        if matches!(topic, OFFSETS_TOPIC_NAME | TRANSACTION_TOPIC_NAME | SHARE_STATE_TOPIC_NAME) {
            self.of_coordinators.push(key);
        }
    }
}

impl<S: ShardSys> Services<S> {
    /// The caller holds the mutex of publications, from here until [`take_due_roles`](Self::take_due_roles) has ended.
    pub(super) async fn changed_roles(
        &self,
        before: &Catalog,
        catalog: &Catalog,
        delta: &MetadataDelta,
    ) -> ChangedRoles {
        let mut changed = ChangedRoles::default();
        if before.is_registered() != catalog.is_registered() {
            // All roles begin and end with the registration of this process.
            for (key, log) in &self.shard.partitions.all() {
                self.shard.sys.pace_small_step().await;
                changed.add(*key, &log.topic);
            }
            return changed;
        }
        for change in &delta.topics {
            for index in &change.partitions {
                self.shard.sys.pace_small_step().await;
                let key = PartitionKey { topic: change.id, index: *index };
                if self.shard.partitions.get(key).is_some() {
                    changed.add(key, &change.name);
                }
            }
        }
        changed
    }

    /// Must follow the change of the catalog without a wait. Returns the partitions.
    pub(super) fn make_roles_due(self: &Rc<Self>, changed: ChangedRoles) -> Vec<PartitionKey> {
        let weak = Rc::downgrade(self);
        let take = Rc::new(move |log| _ = weak.upgrade().inspect(|this| this.lead_or_step_down(log)));
        self.shard.partitions.due_roles.replace(Some(DueRoles { keys: changed.due, take }));
        // The requests of a coordinator do not look up its log.
        changed.of_coordinators.into_iter().for_each(|key| self.shard.partitions.take_due_role(key));
        changed.keys
    }

    /// Slow changes finish after this has returned.
    pub(super) async fn take_due_roles(self: &Rc<Self>, keys: Vec<PartitionKey>) {
        let partitions = &self.shard.partitions;
        let mut followers = Vec::new();
        for key in keys {
            self.shard.sys.pace_small_step().await;
            partitions.take_due_role(key);
            followers.extend(partitions.get(key).filter(|log| self.begin_following(log)));
        }
        partitions.due_roles.take();
        self.follow_all(followers).await;
    }

    pub(super) fn open_logs_of(&self, keys: impl Iterator<Item = PartitionKey>) -> Vec<Rc<PartitionLog<S>>> {
        keys.filter_map(|key| self.shard.partitions.get(key)).collect()
    }

    /// Gives a few logs the roles that the shard's catalog assigns. Slow changes finish after this has returned.
    pub(super) async fn change_roles(self: &Rc<Self>, mut logs: Vec<Rc<PartitionLog<S>>>) {
        logs.iter().for_each(|log| self.lead_or_step_down(Rc::clone(log)));
        logs.retain(|log| self.begin_following(log));
        self.follow_all(logs).await;
    }

    /// The part of a change that clients notice. It needs no disk, unless the log is being truncated.
    pub(super) fn lead_or_step_down(self: &Rc<Self>, log: Rc<PartitionLog<S>>) {
        let catalog = self.shard.catalog();
        if let Leadership::Theirs(_) = catalog.leadership(log.key) {
            if log.step_down() {
                self.give_up_roles(&log);
                if log.is_alone() {
                    log.begin_replication(self.leading.on_progress());
                }
            }
        } else if !self.keep_alone(&catalog, &log) && self.shard.partitions.role_changes.begin(log.key) {
            let mut change = Box::pin(Rc::clone(self).change_role(log));
            if change.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
                self.shard.sys.spawn_as(Class::Light, "role after cut", change);
            }
        }
    }

    /// Whether the caller must pass the log to [`follow_all`](Self::follow_all).
    fn begin_following(self: &Rc<Self>, log: &Rc<PartitionLog<S>>) -> bool {
        let has_begun = matches!(self.shard.catalog().leadership(log.key), Leadership::Theirs(_))
            && self.shard.partitions.role_changes.begin(log.key);
        if has_begun && log.is_being_truncated() {
            // A truncation may read a whole segment.
            self.shard.sys.spawn_as(
                Class::Light,
                "role after cut",
                Box::pin(Rc::clone(self).change_role(Rc::clone(log))),
            );
            return false;
        }
        has_begun
    }

    async fn follow_all(self: &Rc<Self>, logs: Vec<Rc<PartitionLog<S>>>) {
        if logs.is_empty() {
            return;
        }
        let this = Rc::clone(self);
        let change = move |log| {
            let this = Rc::clone(&this);
            async move {
                this.shard.sys.pace().await;
                this.change_role(log).await;
            }
        };
        while_progressing(&self.shard.sys, "changes of role", logs, change).await;
    }

    /// Whether a log is alone, and stays so in the same epoch. If it was just opened, it lacks only its coordinator.
    fn keep_alone(self: &Rc<Self>, catalog: &Catalog, log: &Rc<PartitionLog<S>>) -> bool {
        let Some(topic) = catalog.topic_by_id(log.key.topic).filter(|_| log.is_alone()) else { return false };
        let leadership = topic.image.partition(log.key.index).and_then(|it| catalog.sole_leadership(it));
        let stays = leadership == Some(log.machine().leadership()) && !log.is_refused();
        if stays && self.may_serve(log) {
            self.start_coordinator(log, topic);
        }
        stays
    }

    async fn change_role(self: Rc<Self>, log: Rc<PartitionLog<S>>) {
        self.take_role(&log).await;
        while !self.shard.partitions.role_changes.end(log.key) {
            self.take_role(&log).await;
        }
    }

    /// Returns early if the role changes again meanwhile. The caller then repeats the call.
    async fn take_role(self: &Rc<Self>, log: &Rc<PartitionLog<S>>) {
        // Order: a change that an earlier publication has begun must not skip the step down.
        self.shard.partitions.take_due_role(log.key);
        if log.is_refused() {
            return self.give_up_roles(log);
        }
        let (key, leadership) = (log.key, self.shard.catalog().leadership(log.key));
        let is_current = || {
            self.shard.catalog().leadership(key) == leadership
                && self.shard.partitions.get(key).is_some()
                && !log.is_refused()
        };
        if !is_current() {
            return;
        }
        let has_changed = log.machine().leadership() != leadership;
        if has_changed {
            self.following.unfollow(key);
            // A coordinator belongs to one leader epoch: others may have decided in between.
            self.stop_coordinating(log);
            let written = log.set_leadership(leadership, &is_current).await;
            if !is_current() {
                return;
            }
            self.note_leadership(log, leadership, written);
        }
        let is_followed = !has_changed && self.following.follows(key);
        // Nothing waits for the disk of a partition whose leadership is as before.
        let may_follow = matches!(leadership, Leadership::Theirs(_))
            && self.has_leader_to_follow(key)
            && (is_followed || log.can_be_continued().await);
        let catalog = self.shard.catalog();
        let Some(topic) = catalog.topic_by_id(key.topic).filter(|_| is_current()) else { return };
        let Some(partition) = topic.image.partition(key.index) else { return };
        match leadership {
            Leadership::Ours(_) if !self.may_serve(log) => self.leading.resign(key),
            Leadership::Ours(_) => {
                self.leading.lead(log, partition);
                if log.check_leads().is_ok() {
                    self.start_coordinator(log, topic);
                }
            }
            Leadership::Theirs(epoch) => {
                self.leading.resign(key);
                match partition.leader.filter(|_| may_follow && catalog.is_registered()) {
                    Some(_) if is_followed => {}
                    Some(leader) => self.following.follow(log, leader, epoch),
                    None => self.following.unfollow(key),
                }
            }
        }
    }

    fn has_leader_to_follow(&self, key: PartitionKey) -> bool {
        let catalog = self.shard.catalog();
        let partition = catalog.topic_by_id(key.topic).and_then(|topic| topic.image.partition(key.index));
        catalog.is_registered() && partition.is_some_and(|partition| partition.leader.is_some())
    }

    /// Records whether a log has applied a leadership change, and logs the first failure.
    fn note_leadership(&self, log: &PartitionLog<S>, leadership: Leadership, written: io::Result<()>) {
        let is_delayed = log.machine().leadership() != leadership;
        let mut delayed = self.leading.delayed.borrow_mut();
        let was_delayed = if is_delayed { !delayed.insert(log.key) } else { delayed.remove(&log.key) };
        if let Err(error) = written
            && !was_delayed
        {
            tracing::error!(partition = %log.name, %error, "the new leadership could not be taken over");
        }
    }

    /// Retries the leadership changes that failed because a log could not finish a truncation. The controllers do not
    /// repeat an election.
    pub(crate) async fn lead_delayed(self: &Rc<Self>) {
        if self.leading.delayed.borrow().is_empty() {
            return;
        }
        let _guard = self.publishing.lock().await;
        if !self.shard.stopping.get() {
            let delayed = self.open_logs_of(self.leading.delayed.borrow().iter().copied());
            self.change_roles(delayed).await;
        }
    }

    /// Stops leading, following and coordinating a partition.
    pub(crate) fn give_up_roles(&self, log: &PartitionLog<S>) {
        self.stop_coordinating(log);
        self.following.unfollow(log.key);
        self.leading.resign(log.key);
        self.leading.delayed.borrow_mut().remove(&log.key);
    }

    /// Starts the coordinator of a partition of an internal topic, unless the node stops.
    fn start_coordinator(&self, log: &Rc<PartitionLog<S>>, topic: &Topic) {
        let coordination = &self.coordination;
        match &*topic.image.name {
            _ if self.shard.stopping.get() => {}
            OFFSETS_TOPIC_NAME => coordination.groups.start(coordination, Rc::clone(log), topic),
            TRANSACTION_TOPIC_NAME => coordination.transactions.start(coordination, Rc::clone(log), topic),
            SHARE_STATE_TOPIC_NAME => coordination.shares.start(coordination, Rc::clone(log), topic),
            _ => {}
        }
    }

    fn stop_coordinating(&self, log: &PartitionLog<S>) {
        match log.topic.as_str() {
            OFFSETS_TOPIC_NAME => self.coordination.groups.remove(log.key.index),
            TRANSACTION_TOPIC_NAME => self.coordination.transactions.remove(log.key.index),
            SHARE_STATE_TOPIC_NAME => self.coordination.shares.remove(log.key.index),
            _ => {}
        }
    }
}
