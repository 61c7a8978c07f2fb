//! One partition on the toy: its log, its leader and, on the leader, the progress of the followers.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use corelane_core::base::{Monotonic, NodeId, PartitionIndex, TopicId};
use corelane_core::metadata::{Partition, PartitionEpoch};

use super::Mistake;
use super::log::Log;
use crate::changes::Changes;

/// `replica.lag.time.max.ms`.
const LAG_MS_MAX: u64 = 30_000;

/// The leader's view of a follower.
#[derive(Clone, Copy, Default)]
pub(super) struct Follower {
    pub(super) end_offset: i64,
    pub(super) broker_epoch: i64,
    caught_up_at: Monotonic,
    last_fetch_at: Monotonic,
    /// Where the leader's log ended then.
    end_at_last_fetch: i64,
}

/// The leadership of the partition, as this broker knows it.
#[derive(Default)]
pub(super) struct Role {
    pub(super) partition: Partition,
    pub(super) high_watermark: i64,
    /// The ISR that the controller has been asked for.
    pub(super) proposed: Option<Vec<NodeId>>,
    /// The proposal has not been sent yet.
    pub(super) is_unsent: bool,
    pub(super) followers: BTreeMap<NodeId, Follower>,
}

pub(super) struct Replica {
    pub(super) topic_id: TopicId,
    pub(super) index: PartitionIndex,
    min_in_sync: usize,
    me: NodeId,
    mistake: Mistake,
    /// Taken out while it is used.
    log: Cell<Option<Box<Log>>>,
    /// Where it ended when it was used last.
    end_offset: Cell<i64>,
    /// The epoch whose leader is followed; −1 if none ever was.
    pub(super) followed_epoch: Cell<i32>,
    changes: Changes,
    pub(super) role: RefCell<Role>,
}

/// Exclusive access to the log.
pub(super) struct HeldLog<'a> {
    replica: &'a Replica,
    log: Option<Box<Log>>,
}

impl Deref for HeldLog<'_> {
    type Target = Log;
    fn deref(&self) -> &Log {
        self.log.as_deref().expect("is held")
    }
}

impl DerefMut for HeldLog<'_> {
    fn deref_mut(&mut self) -> &mut Log {
        self.log.as_deref_mut().expect("is held")
    }
}

impl Drop for HeldLog<'_> {
    fn drop(&mut self) {
        self.replica.end_offset.set(self.end_offset());
        self.replica.log.set(self.log.take());
        self.replica.changes.announce();
    }
}

/// The values that a new replica is created with.
pub(super) struct Identity {
    pub(super) topic_id: TopicId,
    pub(super) index: PartitionIndex,
    pub(super) min_in_sync: usize,
    pub(super) me: NodeId,
}

impl Replica {
    pub(super) fn new(identity: Identity, log: Log, mistake: Mistake, changes: &Changes) -> Self {
        let Identity { topic_id, index, min_in_sync, me } = identity;
        // Below the epoch of every record.
        let partition = Partition { partition_epoch: PartitionEpoch(-1), ..Partition::default() };
        let role = Role { partition, ..Role::default() };
        Self {
            topic_id,
            index,
            min_in_sync,
            me,
            mistake,
            end_offset: Cell::new(log.end_offset()),
            log: Cell::new(Some(Box::new(log))),
            followed_epoch: Cell::new(-1),
            changes: changes.clone(),
            role: RefCell::new(role),
        }
    }

    pub(super) async fn log(&self) -> HeldLog<'_> {
        let log = self.changes.wait(None, || self.log.take()).await;
        HeldLog { replica: self, log }
    }

    pub(super) fn leads(&self) -> bool {
        self.role.borrow().partition.leader == Some(self.me)
    }

    pub(super) fn epoch(&self) -> i32 {
        self.role.borrow().partition.leader_epoch.0
    }

    pub(super) fn end_offset(&self) -> i64 {
        self.end_offset.get()
    }

    pub(super) fn high_watermark(&self) -> i64 {
        self.role.borrow().high_watermark
    }

    /// Whether the ISR that the controller knows is large enough.
    pub(super) fn has_enough_in_sync(&self) -> bool {
        let role = self.role.borrow();
        role.partition.isr.len() >= self.min_in_sync.min(role.partition.replicas.len())
    }

    /// Applies the partition's metadata.
    pub(super) async fn follow_metadata(&self, partition: &Partition, now: Monotonic) -> std::io::Result<()> {
        let mut log = self.log().await;
        let before = self.role.borrow().partition.clone();
        if partition.partition_epoch <= before.partition_epoch {
            return Ok(());
        }
        let is_new_epoch = partition.leader_epoch != before.leader_epoch || before.partition_epoch.0 < 0;
        let leads = partition.leader == Some(self.me);
        if leads && is_new_epoch {
            log.begin_epoch(partition.leader_epoch.0).await?;
        }
        if !leads && is_new_epoch && self.mistake == Mistake::TruncatesToHighWatermark {
            log.truncate(self.high_watermark()).await?;
        }
        let mut role = self.role.borrow_mut();
        role.partition = partition.clone();
        (role.proposed, role.is_unsent) = (None, false);
        if is_new_epoch {
            let started = |id: &NodeId| {
                let caught_up_at = if partition.isr.contains(id) { now } else { Monotonic(0) };
                (*id, Follower { end_offset: -1, caught_up_at, ..Follower::default() })
            };
            role.followers = partition.replicas.iter().filter(|id| leads && **id != self.me).map(started).collect();
        }
        drop(role);
        self.advance(log.end_offset());
        Ok(())
    }

    /// Moves the high watermark of a leader as far as its followers allow.
    pub(super) fn advance(&self, end_offset: i64) {
        if !self.leads() || !(self.has_enough_in_sync() || self.mistake == Mistake::HighWatermarkBelowMinIsr) {
            return;
        }
        let mut role = self.role.borrow_mut();
        let counts = |id: &NodeId| match &role.proposed {
            Some(proposed) if self.mistake == Mistake::HighWatermarkOfProposedIsr => proposed.contains(id),
            proposed => role.partition.isr.contains(id) || proposed.as_ref().is_some_and(|isr| isr.contains(id)),
        };
        let ends = role.followers.iter().filter(|(id, _)| counts(id)).map(|(_, follower)| follower.end_offset);
        let lowest = ends.chain([end_offset]).min().unwrap_or(end_offset);
        if lowest > role.high_watermark {
            role.high_watermark = lowest;
            self.changes.announce();
        }
    }

    /// A follower has everything below an offset.
    pub(super) fn note_progress(
        &self,
        id: NodeId,
        (broker_epoch, offset): (i64, i64),
        end_offset: i64,
        now: Monotonic,
    ) {
        let mut role = self.role.borrow_mut();
        let Some(follower) = role.followers.get_mut(&id) else { return };
        if offset >= end_offset {
            follower.caught_up_at = now;
        } else if offset >= follower.end_at_last_fetch {
            follower.caught_up_at = follower.caught_up_at.max(follower.last_fetch_at);
        }
        (follower.end_offset, follower.broker_epoch) = (offset, broker_epoch);
        (follower.last_fetch_at, follower.end_at_last_fetch) = (now, end_offset);
        drop(role);
        self.advance(end_offset);
    }

    /// Proposes to add a follower to the ISR if it has caught up.
    pub(super) fn propose_joining(&self, id: NodeId, epoch_start: i64) {
        let mut role = self.role.borrow_mut();
        let Some(follower) = role.followers.get(&id) else { return };
        let needed = match self.mistake {
            Mistake::JoinsBelowEpochStart => role.high_watermark,
            _ => role.high_watermark.max(epoch_start),
        };
        if role.proposed.is_none() && !role.partition.isr.contains(&id) && follower.end_offset >= needed {
            let isr = role.partition.isr.iter().copied().chain([id]).collect();
            (role.proposed, role.is_unsent) = (Some(isr), true);
        }
    }

    /// Proposes to remove followers from the ISR that have lagged for too long.
    pub(super) fn propose_leaving(&self, end_offset: i64, now: Monotonic) {
        let mut role = self.role.borrow_mut();
        let lags = |id: &NodeId| {
            role.followers.get(id).is_some_and(|follower| {
                follower.end_offset != end_offset && now > follower.caught_up_at.plus_ms(LAG_MS_MAX)
            })
        };
        let isr: Vec<NodeId> = role.partition.isr.iter().copied().filter(|id| !lags(id)).collect();
        if role.proposed.is_none() && isr.len() < role.partition.isr.len() {
            (role.proposed, role.is_unsent) = (Some(isr), true);
            drop(role);
            self.advance(end_offset);
        }
    }
}
