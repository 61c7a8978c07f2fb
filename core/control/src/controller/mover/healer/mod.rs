//! Rebuilds the replicas of the one node that has been away for too long, as ordinary reassignments. While none is
//! away, it rebuilds the offline replicas of running brokers, for one broker at a time.
//!
//! Such a reassignment drops the absent replica only in the record that brings the new one into the ISR. Votes and
//! registrations are never changed.
//!
//! Each step plans anew from the [settings](corelane_core::metadata::healing) and the partitions. Only the time away is
//! in memory, so a change of the controller can delay the copies, and never hastens them.

mod failed_disks;
mod guards;
mod obstacle;

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::base::{Monotonic, NodeId};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::{MOVE_PATIENCE_MS, MOVE_PROGRESS_MS_MAX, MOVE_STEP_RECORDS_MAX, STALL_MS_MIN};
use corelane_core::metadata::healing::{DONE, DUE, OBSTACLE, PLANNING, REBUILDING, STAGE, STATUS, VOTERS};
use corelane_core::metadata::operations::{NodeState, node_key, record};
use corelane_core::metadata::{MetadataImage, MetadataRecord};

use self::failed_disks::FailedDisks;
pub use self::guards::admit;
use self::guards::{is_absent, missed_brokers, only_absent, skip, voter_list};
use self::obstacle::{Obstacle, Skip, Skipped};
use super::copies::{Copies, FreeSpace};
use super::sizes::Sizes;
use super::{Wait, has_reports, partitions};
use crate::controller::changes::Changes;
use crate::controller::diverged::{Diverged, holds_back, replaces};
use crate::controller::reassignment::revert;
use crate::controller::requests::Context;
use crate::planner::Goal;
use crate::quorum::Member;

/// The timers between two steps.
#[derive(Clone, Debug, Default)]
pub struct Healer {
    /// The only absent node, and the time since which nothing has been in the way.
    absent: Option<(NodeId, Monotonic)>,
    failed_disks: FailedDisks,
    /// The last time at which a new replica had to be given up.
    failed_at: Option<Monotonic>,
    last_gain: Option<Gain>,
    blocked: Wait,
}

/// The moment at which the running copies lacked the fewest bytes.
#[derive(Clone, Copy, Debug)]
struct Gain {
    copies: usize,
    missing_bytes: u64,
    at: Monotonic,
}

/// The state that a step stores. Its sentences are only displayed, also by nodes of format version 5.
#[derive(Default)]
struct Outcome {
    is_planning: bool,
    rebuilding: Option<NodeId>,
    status: Option<String>,
    obstacles: Vec<String>,
}

impl Healer {
    /// Whether a step has anything to do.
    #[must_use]
    pub fn is_needed(image: &MetadataImage) -> bool {
        let operations = image.operations();
        operations.healing_after_ms().is_some() || operations.get(VOTERS).is_some() || operations.healing_needs_sizes()
    }

    /// Returns the next records. It visits all partitions, and may make a plan.
    pub fn step(&mut self, context: &Context<'_>, members: &[Member], sizes: &Sizes) -> Vec<MetadataRecord> {
        let Context { image, now, .. } = *context;
        let operations = image.operations();
        let after_ms = operations.healing_after_ms();
        let mut changes = Changes::new(context);
        let copied = operations.rebuilding().filter(|id| self.review_copies(&mut changes, sizes, *id));
        let mut outcome = Outcome { rebuilding: copied, ..Outcome::default() };
        for (id, field, _) in operations.of_nodes() {
            if field == STAGE && (after_ms.is_none() || !is_absent(image, id)) {
                set(&mut changes, &node_key(id, STAGE), None);
            }
        }
        if after_ms.is_some() {
            set(&mut changes, VOTERS, Some(&voter_list(members)));
        }
        // The rest reads the image, which lacks these records.
        if changes.record_count() > 0 {
            return changes.into_records();
        }
        let before = self.absent.take();
        let disks_before = std::mem::take(&mut self.failed_disks);
        if let Some(after_ms) = after_ms {
            let missed = missed_brokers(image);
            match only_absent(image, members, &missed) {
                Ok(Some(id)) => {
                    let (_, since) = *self.absent.insert(before.filter(|it| it.0 == id).unwrap_or((id, now)));
                    if now >= since.plus_ms(after_ms) || operations.get(&node_key(id, STAGE)).is_some() {
                        self.heal(&mut changes, sizes, id, missed.contains(&id), &mut outcome);
                    } else {
                        let status = format!("Node {id} is away. Its replicas will be rebuilt after {after_ms} ms.");
                        outcome.status = Some(status);
                    }
                }
                Ok(None) => {
                    outcome.status = image.brokers.keys().copied().find(|id| operations.is_healed(*id)).map(done);
                    self.heal_disks(&mut changes, sizes, &disks_before, after_ms, &mut outcome);
                }
                Err(obstacle) => outcome.obstacles.push(obstacle.to_string()),
            }
        }
        self.store(&mut changes, outcome);
        if after_ms.is_none() {
            set(&mut changes, VOTERS, None);
        }
        changes.into_records()
    }

    fn store(&mut self, changes: &mut Changes<'_>, Outcome { is_planning, rebuilding, status, obstacles }: Outcome) {
        set(changes, PLANNING, is_planning.then_some("true"));
        set(changes, REBUILDING, rebuilding.map(|id| id.to_string()).as_deref());
        let copying = rebuilding.map(|id| {
            let replicas = if is_absent(changes.image_before(), id) { "replicas" } else { "offline replicas" };
            format!("The {replicas} of node {id} are being rebuilt on other brokers.")
        });
        set(changes, STATUS, copying.or(status).as_deref());
        if self.blocked.has_lasted(!obstacles.is_empty(), changes.context().now, STALL_MS_MIN) {
            set(changes, OBSTACLE, Some(&obstacles.join(" ")));
        } else if obstacles.is_empty() {
            set(changes, OBSTACLE, None);
        }
    }

    /// Cancels the copies that are forbidden, needless or stuck. Returns whether there were any copies.
    ///
    /// A second loss alone cancels none, because the partition then needs its new replica all the more.
    fn review_copies<'a>(&mut self, changes: &mut Changes<'a>, sizes: &'a Sizes, id: NodeId) -> bool {
        let Context { image, now, .. } = changes.context();
        // A removal takes the copies over.
        let is_leaving = image.operations().state(id) == NodeState::Leaving;
        let copies = Copies::survey(changes, sizes, &[]);
        let mut has_copies = false;
        for (topic, index, partition) in partitions(image).filter(|(_, _, partition)| replaces(partition, id)) {
            has_copies = !is_leaving;
            // Without a leader, the unfinished copy may be the best one left.
            if !copies.has_source((topic.id, index), partition) || changes.record_count() >= MOVE_STEP_RECORDS_MAX {
                continue;
            }
            let is_held_back = holds_back(image, (topic.id, index), partition);
            if partition.adding_replicas.iter().all(|new| partition.isr.contains(new)) {
                if !is_held_back {
                    let completion = changes.begin(topic, index, partition);
                    changes.finish(completion);
                } else if partition.isr.len() > changes.min_isr(topic) {
                    revert(changes, topic, index, partition);
                }
            } else if !is_leaving {
                let is_stuck = copies.obstacle_of(topic, index, partition).is_some();
                self.failed_at = is_stuck.then_some(now).or(self.failed_at);
                if is_held_back || is_stuck || partition.isr.contains(&id) {
                    revert(changes, topic, index, partition);
                }
            }
        }
        has_copies
    }

    fn heal<'a>(
        &mut self,
        changes: &mut Changes<'a>,
        sizes: &'a Sizes,
        id: NodeId,
        is_missed: bool,
        out: &mut Outcome,
    ) {
        let image = changes.image_before();
        // Only an unregistration deletes the fields of a node.
        if image.broker(id).is_some() {
            set(changes, &node_key(id, STAGE), Some(if is_missed { DUE } else { DONE }));
        }
        if is_missed {
            self.rebuild(changes, sizes, &[id], out);
        } else {
            out.status = Some(done(id));
        }
    }

    fn heal_disks<'a>(
        &mut self,
        changes: &mut Changes<'a>,
        sizes: &'a Sizes,
        before: &FailedDisks,
        after_ms: u64,
        out: &mut Outcome,
    ) {
        let Context { image, now, .. } = changes.context();
        match before.next(image, now) {
            Ok(found) => self.failed_disks = found,
            Err(obstacle) => out.obstacles.push(obstacle.to_string()),
        }
        let due = self.failed_disks.due(image, now, after_ms);
        if !due.is_empty() {
            self.rebuild(changes, sizes, &due, out);
        } else if let Some(id) = self.failed_disks.first() {
            out.status = Some(format!("Node {id} has offline replicas. They will be rebuilt after {after_ms} ms."));
        }
    }

    /// Plans for the offline replicas of these brokers, and starts the copies for one of them.
    fn rebuild<'a>(&mut self, changes: &mut Changes<'a>, sizes: &'a Sizes, ids: &[NodeId], out: &mut Outcome) {
        let Context { image, now, .. } = changes.context();
        let diverged = Diverged::of(image);
        if matches!(diverged, Diverged::Unknown) || out.rebuilding.is_some_and(|id| !ids.contains(&id)) {
            return;
        }
        let mut skipped = Skipped::default();
        let mut wanted = BTreeMap::new();
        let mut names = Vec::new();
        for (topic, index, partition) in partitions(image) {
            let Some(id) = image.offline_replicas(partition).into_iter().find(|id| ids.contains(id)) else { continue };
            match skip(image, &topic.name, partition, id, diverged.contains((topic.id, index))) {
                Some(Skip::Moving) if ids.iter().any(|id| replaces(partition, *id)) => {}
                Some(why) => skipped.add(why, &topic.name, index),
                None => {
                    wanted.insert((topic.id, index), id);
                    names.push((topic, index));
                }
            }
        }
        out.is_planning = !wanted.is_empty();
        // The throttle begins with that setting, so it precedes the first copy.
        let throttled = image.operations().rebuilding().filter(|id| ids.contains(id));
        if out.is_planning || throttled.is_some() {
            let mut copies = Copies::survey(changes, sizes, &[]);
            let is_too_slow = self.is_too_slow(&copies, now) && out.rebuilding.is_some();
            let remote_failure = copies.remote_failure.as_ref().map(ToString::to_string);
            out.obstacles.extend(is_too_slow.then(|| remote_failure.unwrap_or_else(|| Obstacle::TooSlow.to_string())));
            copies.replace_only(wanted.clone());
            match has_reports(image, sizes, None, now).and_then(|_| copies.plan(Goal::Heal, FreeSpace::Respect)) {
                Ok(mut plan) => {
                    let planned: BTreeSet<_> = plan.iter().map(|change| change.key).collect_set();
                    for (topic, index) in names.iter().filter(|it| !planned.contains(&(it.0.id, it.1))) {
                        skipped.add(Skip::NoRoom, &topic.name, *index);
                    }
                    let sources = plan.iter().map(|change| wanted[&change.key]);
                    out.rebuilding = out.rebuilding.or(sources.min_by_key(|id| (Some(*id) != throttled, *id)));
                    plan.retain(|change| Some(wanted[&change.key]) == throttled);
                    if self.failed_at.is_none_or(|at| now >= at.plus_ms(MOVE_PATIENCE_MS)) {
                        copies.start_due(changes, &plan);
                    }
                }
                Err(stall) => out.obstacles.push(stall.to_string()),
            }
        }
        out.obstacles.extend(skipped.texts());
    }

    fn is_too_slow(&mut self, copies: &Copies<'_>, now: Monotonic) -> bool {
        let Copies { running, missing_bytes, .. } = *copies;
        let unchanged =
            self.last_gain.filter(|it| running > 0 && it.copies == running && it.missing_bytes <= missing_bytes);
        let gain = self.last_gain.insert(unchanged.unwrap_or(Gain { copies: running, missing_bytes, at: now }));
        let is_too_slow = now >= gain.at.plus_ms(MOVE_PROGRESS_MS_MAX);
        if is_too_slow {
            gain.missing_bytes = missing_bytes;
        }
        is_too_slow
    }
}

fn set(changes: &mut Changes<'_>, name: &str, value: Option<&str>) {
    if changes.image_before().operations().get(name) != value {
        changes.push(record(name, value));
    }
}

fn done(id: NodeId) -> String {
    format!(
        "Node {id} has no replica left that can be rebuilt. It is still a member. Start it and balance the cluster, or \
         run `corelane cluster remove {id}`."
    )
}
