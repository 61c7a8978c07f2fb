//! Carries out a balance and the removal of nodes, as ordinary reassignments.
//!
//! The metadata hold only the [intent](corelane_core::metadata::operations). The plan is in memory, and the next
//! controller makes its own from the replicas as they are then. The order is: change leaders, copy, elect the remaining
//! preferred leaders, let the brokers even out their disks, pass votes on, unregister. A dead node loses its vote
//! first, because the quorum is short of a voter meanwhile.

mod copies;
pub mod healer;
pub mod progress;
pub mod sizes;
mod stall;
pub(super) mod votes;

use std::collections::BTreeSet;
use std::sync::Arc;

use corelane_core::base::{Monotonic, NodeId, PartitionIndex};
use corelane_core::limits::{
    BALANCE_PLANS_MAX, MOVE_PATIENCE_MS, MOVE_PROGRESS_MS_MAX, MOVE_RETRY_MS, MOVE_STEP_RECORDS_MAX, REMOVED_IDS_MAX,
    SIZE_REPORT_PAUSE_MS, STALL_MS_MIN,
};
use corelane_core::metadata::operations::{
    BALANCE, BALANCED, BalanceOutcome, EXCLUDED, NodeState, RATE, STALL, record, removed_key,
};
use corelane_core::metadata::{ConfigResource, ConfigResourceKind, MetadataImage, MetadataRecord, Partition, Topic};

use self::copies::{Copies, FreeSpace, Planned, absence};
use self::progress::{Answer, Work};
use self::sizes::{LogKey, Sizes};
use self::stall::Stall;
pub use self::votes::VoterChange;
use super::changes::Changes;
use super::partition_change::Election;
use super::registration::unregister;
use super::requests::Context;
use crate::planner::{self, Goal, MissingRack};
use crate::quorum::Member;

/// The state between two steps. If the records of a step are dropped, its state must be dropped too.
#[derive(Clone, Debug, Default)]
pub struct Mover {
    balance: Option<String>,
    leaving: Vec<NodeId>,
    plan: Arc<Vec<Planned>>,
    planned_at: Option<Monotonic>,
    /// The last step that saw a copy or a new operation. Older reports show the disks and their work before it.
    changed_at: Option<Monotonic>,
    /// Why the last attempt has given no plan.
    refusal: Option<Stall>,
    /// The plans that the balance may still make.
    plans_left: usize,
    /// Whether free space has limited the last of them.
    outcome: BalanceOutcome,
    /// The running copies, their fewest missing bytes, and when those were reached.
    progress: Option<(usize, u64, Monotonic)>,
    /// Each preferred leader is elected once, because one with a full disk hands over again.
    elected: Arc<BTreeSet<LogKey>>,
    absent: Wait,
    lagging: Wait,
    stalled: Wait,
    /// For the next reports of the brokers.
    pub answer: Answer,
    /// The change that the caller must make after this step.
    pub voter_change: Option<VoterChange>,
    /// Why the last such change has failed.
    pub voter_error: Option<String>,
}

/// The time since which a condition holds.
#[derive(Clone, Copy, Debug, Default)]
struct Wait(Option<Monotonic>);

impl Wait {
    fn has_lasted(&mut self, holds: bool, now: Monotonic, ms: u64) -> bool {
        self.0 = holds.then_some(self.0.unwrap_or(now));
        self.0.is_some_and(|since| now >= since.plus_ms(ms))
    }
}

impl Mover {
    /// Whether a step has anything to do.
    #[must_use]
    pub fn is_needed(image: &MetadataImage) -> bool {
        let operations = image.operations();
        operations.is_moving() || [EXCLUDED, RATE, STALL].iter().any(|name| operations.get(name).is_some())
    }

    /// Returns the next records. It visits all partitions, and may make a plan.
    pub fn step(&mut self, context: &Context<'_>, members: &[Member], sizes: &Sizes) -> Vec<MetadataRecord> {
        let operations = context.image.operations();
        let balance = operations.get(BALANCE);
        let leaving = operations.nodes_in(NodeState::Leaving);
        if balance != self.balance.as_deref() || leaving != self.leaving {
            let plans_left = if balance.is_some() { BALANCE_PLANS_MAX } else { 0 };
            *self = Self { balance: balance.map(str::to_owned), leaving, plans_left, ..Self::default() };
            self.changed_at = Some(context.now);
        }
        let mut changes = Changes::new(context);
        let mut stall = None;
        if operations.is_moving() {
            let is_dead = |it: &Member| !it.is_live && context.image.broker(it.id).is_none_or(|broker| broker.fenced);
            let of_dead = self.pass_vote(context.image, members, &is_dead);
            stall = self.advance(&mut changes, members, sizes).and(of_dead).err().map(|why| why.to_string());
        } else if operations.get(RATE).is_some() {
            changes.push(record(RATE, None));
        }
        if balance.is_none() && operations.get(EXCLUDED).is_some() {
            changes.push(record(EXCLUDED, None));
        }
        let is_due = self.stalled.has_lasted(stall.is_some(), context.now, STALL_MS_MIN) || stall.is_none();
        if is_due && stall.as_deref() != operations.get(STALL) {
            changes.push(record(STALL, stall.as_deref()));
        }
        changes.into_records()
    }

    fn advance<'a>(&mut self, changes: &mut Changes<'a>, members: &[Member], sizes: &'a Sizes) -> Result<(), Stall> {
        let Context { image, now, .. } = changes.context();
        let mut copies = Copies::survey(changes, sizes, &self.leaving);
        let absent = copies.absent();
        // A plan without a node that only restarts would leave the cluster uneven.
        let is_given_up = self.absent.has_lasted(absent.is_some(), now, MOVE_PATIENCE_MS);
        let awaited = absent.filter(|_| self.leaving.is_empty() || !is_given_up);
        self.answer.progress.update(copies.work_left(&self.plan));
        self.answer.are_disks_due = false;
        let is_blocked = copies.start_due(changes, &self.plan);
        if copies.running > 0 {
            self.changed_at = Some(now);
        }
        if changes.record_count() > 0 {
            self.progress = None;
            return copies.obstacle.map_or(Ok(()), Err);
        }
        if self.planned_at.is_some() && (copies.running > 0 || copies.obstacle.is_some()) {
            return self.watch(copies, now);
        }
        if let Some(id) = awaited {
            self.elected = Arc::default();
            return Err(absence(image, id));
        }
        if is_blocked && self.balance.is_some() {
            self.plans_left = self.plans_left.max(1);
        }
        self.plan = Arc::default();
        let goal = if self.plans_left > 0 && absent.is_none() { Goal::Balance } else { Goal::Drain };
        let needs_plan = self.planned_at.is_none() || copies.is_draining || goal == Goal::Balance;
        let since = self.planned_at.and(self.changed_at);
        if (needs_plan || self.leaving.is_empty()) && !has_reports(image, sizes, since, now)? {
            return Ok(());
        }
        if needs_plan {
            if goal == Goal::Balance {
                check_racks(image)?;
            }
            return self.make_plan(&copies, goal, now);
        }
        if self.leaving.is_empty() {
            let Work { partitions, bytes } = self.answer.progress.left;
            if partitions > 0 {
                elect_preferred(changes, &copies, Arc::make_mut(&mut self.elected));
                self.answer.are_disks_due = true;
                return self.check_gain(partitions as usize, bytes, now);
            }
            if copies.loads().any(|load| load.lacks_disk_room) {
                self.outcome = BalanceOutcome::LackedRoom;
            }
        }
        let lagging = elect_preferred(changes, &copies, Arc::make_mut(&mut self.elected));
        let has_waited = self.lagging.has_lasted(lagging.is_some(), now, MOVE_PATIENCE_MS);
        match lagging {
            _ if changes.record_count() > 0 => Ok(()),
            // Only a balance promises even leaders.
            Some(why) if self.leaving.is_empty() || !has_waited => Err(why),
            _ => self.finish(changes, members),
        }
    }

    fn watch(&mut self, copies: Copies<'_>, now: Monotonic) -> Result<(), Stall> {
        let Copies { running, missing_bytes, obstacle, remote_failure, .. } = copies;
        if let Some(obstacle) = obstacle {
            self.progress = None;
            return Err(obstacle);
        }
        self.check_gain(running, missing_bytes, now).map_err(|too_slow| remote_failure.unwrap_or(too_slow))
    }

    fn check_gain(&mut self, running: usize, missing_bytes: u64, now: Monotonic) -> Result<(), Stall> {
        let unchanged = self.progress.filter(|(count, fewest, _)| *count == running && *fewest <= missing_bytes);
        let (_, fewest, since) = self.progress.insert(unchanged.unwrap_or((running, missing_bytes, now)));
        if now < since.plus_ms(MOVE_PROGRESS_MS_MAX) {
            return Ok(());
        }
        // The stall ends as soon as the copies gain again.
        *fewest = missing_bytes;
        Err(Stall::TooSlow)
    }

    fn make_plan(&mut self, copies: &Copies<'_>, goal: Goal, now: Monotonic) -> Result<(), Stall> {
        if self.planned_at.is_some_and(|at| now < at.plus_ms(MOVE_RETRY_MS)) {
            return self.refusal.clone().map_or(Ok(()), Err);
        }
        let planned = copies.plan(goal, FreeSpace::Respect);
        self.planned_at = Some(now);
        self.refusal = planned.as_ref().err().cloned();
        self.plan = Arc::new(planned?);
        self.answer.progress.begin_plan(copies.work_left(&self.plan));
        self.elected = Arc::default();
        if goal == Goal::Balance {
            let is_even = self.plan.is_empty() && copies.running == 0;
            self.plans_left = if is_even { 0 } else { self.plans_left - 1 };
            let steps = |free_space| copies.plan(goal, free_space).map_or(0, |plan| plan.len());
            let ideal = (self.plans_left == 0).then(|| steps(FreeSpace::Ignore)).filter(|it| *it > self.plan.len());
            self.outcome = match ideal {
                None => BalanceOutcome::Even,
                Some(ideal) if steps(FreeSpace::UseAll) < ideal => BalanceOutcome::LackedRoom,
                Some(_) => BalanceOutcome::SparedDisks,
            };
        }
        Ok(())
    }

    fn finish(&mut self, changes: &mut Changes<'_>, members: &[Member]) -> Result<(), Stall> {
        let Context { image, config, .. } = changes.context();
        if self.leaving.is_empty() {
            for flag in self.outcome.records() {
                changes.push(flag);
            }
            changes.push(record(BALANCED, self.balance.as_deref()));
            changes.push(record(BALANCE, None));
            return Ok(());
        }
        // A controller that has lost its own vote is about to resign.
        match self.leaving.iter().find(|id| votes::voter(members, **id).is_none() && **id != config.node_id) {
            Some(id) => {
                forget(changes, *id);
                Ok(())
            }
            None => self.pass_vote(image, members, &|_| true),
        }
    }

    fn pass_vote(
        &mut self,
        image: &MetadataImage,
        members: &[Member],
        is_due: &dyn Fn(&Member) -> bool,
    ) -> Result<(), Stall> {
        let voters = self.leaving.iter().filter_map(|id| votes::voter(members, *id));
        let Some(voter) = voters.filter(|it| is_due(it)).min_by_key(|it| it.is_live) else { return Ok(()) };
        self.voter_change = Some(votes::next_change(image, members, voter)?);
        let Some(why) = &self.voter_error else { return Ok(()) };
        Err(Stall::VoterChangeFailed { id: voter.id, why: why.clone() })
    }
}

pub(super) fn partitions(image: &MetadataImage) -> impl Iterator<Item = (&Topic, PartitionIndex, &Partition)> {
    image.topics().flat_map(|topic| topic.partitions().map(move |(index, partition)| (&**topic, index, &**partition)))
}

pub(super) fn check_racks(image: &MetadataImage) -> Result<(), MissingRack> {
    planner::check_racks(&Vec::from_iter(image.brokers.keys().map(|id| copies::node(image, *id))))
}

/// Whether all running brokers have measured their disks after `since`.
fn has_reports(image: &MetadataImage, sizes: &Sizes, since: Option<Monotonic>, now: Monotonic) -> Result<bool, Stall> {
    let mut are_new = true;
    for id in image.brokers.values().filter(|it| !it.fenced && image.can_balance(it.broker_id)).map(|it| it.broker_id) {
        if !sizes.is_recent(id, now) {
            return Err(Stall::NoSizes(id));
        }
        are_new &= since.is_none_or(|since| sizes.is_newer(id, since.plus_ms(SIZE_REPORT_PAUSE_MS)));
    }
    Ok(are_new)
}

/// Returns why a preferred leader that serves cannot be elected yet. Nothing waits for an offline replica.
fn elect_preferred(changes: &mut Changes<'_>, copies: &Copies<'_>, elected: &mut BTreeSet<LogKey>) -> Option<Stall> {
    let mut lagging = None;
    let excluded = changes.image_before().operations().excluded_topics();
    for (topic, index, partition) in partitions(changes.image_before()) {
        let preferred = partition.replicas.first().filter(|id| partition.leader != Some(**id) && copies.serves(**id));
        let Some(id) = preferred.filter(|_| !excluded.contains(&*topic.name)) else { continue };
        if copies.offline((topic.id, index), partition).contains(id) {
            continue;
        }
        if !partition.isr.contains(id) {
            lagging = lagging.or(Some((&topic.name, index, id)));
        } else if changes.record_count() < MOVE_STEP_RECORDS_MAX && elected.insert((topic.id, index)) {
            let mut change = changes.begin(topic, index, partition);
            change.election = Election::Preferred;
            changes.finish(change);
        }
    }
    let (name, index, id) = lagging?;
    Some(Stall::NotInSync { name: Arc::clone(name), index, id: *id })
}

/// Unregisters an empty node. The first record stops it, and keeps it from registering again.
fn forget(changes: &mut Changes<'_>, id: NodeId) {
    let image = changes.image_before();
    let key = removed_key(id);
    let of_broker = image.broker(id).into_iter().flat_map(|it| it.log_dirs.iter().chain([&it.incarnation_id]));
    let parts = of_broker.chain(image.controller(id).map(|it| &it.incarnation_id)).map(ToString::to_string);
    let earlier = image.operations().get(&key).into_iter().flat_map(|list| list.split(',')).map(str::to_owned);
    let removed: Vec<String> = parts.chain(earlier).take(REMOVED_IDS_MAX).collect();
    changes.push(record(&key, Some(&removed.join(","))));
    if let Some(request) = super::keys::request_for_removal(changes.context().config, id, &removed) {
        changes.push(request);
    }
    // The next node with this id must not inherit its cordons or key stores.
    let own = ConfigResource { kind: ConfigResourceKind::BROKER, name: id.to_string() };
    for name in image.config(&own).into_iter().flat_map(|settings| settings.keys()) {
        changes.push(MetadataRecord::config(&own, name, None));
    }
    unregister(changes, id);
}
