//! The leader's view of one partition's followers. It determines the high watermark, changes of the in-sync replicas
//! (ISR), and the responses to acks=all.
//!
//! | event | call |
//! | --- | --- |
//! | a metadata record names this broker as leader | [`lead`](LeaderReplicas::lead) |
//! | a follower fetches | [`fetched`](LeaderReplicas::fetched), [`expand`](LeaderReplicas::expand) |
//! | the log grows after it was idle | [`still_fetched`](LeaderReplicas::still_fetched) |
//! | half of `replica.lag.time.max.ms` has passed | [`shrink`](LeaderReplicas::shrink) |
//! | the controller has answered | [`answered`](LeaderReplicas::answered) |
//! | after each of them, and after an append | [`advance_high_watermark`](LeaderReplicas::advance_high_watermark) |
//!
//! A change of the ISR is pending from [`expand`](LeaderReplicas::expand) or [`shrink`](LeaderReplicas::shrink) until
//! the controller or a metadata record settles it. Meanwhile the high watermark counts the replicas of both versions,
//! since either may be the one that the controller elects from.
//!
//! Each transition asserts the invariants that this type keeps itself. Metadata and fetches come from other nodes, so
//! nothing is asserted about them: a controller may even name a leader outside the ISR.

use super::alter_partition::{IsrAnswer, IsrChange, IsrMember};
use crate::base::{LeaderEpoch, Monotonic, NodeId, Offset};
use crate::limits::REPLICA_COPY_HOLD_MS_MAX;
use crate::metadata::{BrokerEpoch, MetadataImage, Partition, PartitionEpoch};
use crate::protocol::ErrorCode;

/// The topic and broker settings for in-sync replicas.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaRules {
    /// Replicas that must be in sync (`min.insync.replicas`). A partition with fewer replicas needs all of them.
    pub min_isr: usize,
    /// Time for which a replica may lag behind before it leaves the ISR (`replica.lag.time.max.ms`).
    pub lag_ms_max: u64,
}

/// The leader's log when the leadership begins.
#[derive(Clone, Copy, Debug)]
pub struct LeaderLog {
    /// Its end, where the new leader epoch begins.
    pub end: Offset,
    /// The high watermark that this replica knew until now.
    pub high_watermark: Offset,
}

/// A follower's state, as its Fetch request reports it.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    /// The follower.
    pub replica: NodeId,
    /// Its broker epoch; `None` before Fetch 15 (KIP-903).
    pub broker_epoch: Option<BrokerEpoch>,
    /// The offset that it wants next: it has everything below.
    pub offset: Offset,
    /// Where its log begins.
    pub log_start: Offset,
    /// False if it asks for offsets only, because its disk takes no records.
    pub has_room: bool,
}

/// A replica other than the leader.
#[derive(Clone, Debug)]
struct Follower {
    id: NodeId,
    /// Its log end; unknown until its first fetch under this leader.
    log_end: Option<Offset>,
    log_start: Option<Offset>,
    broker_epoch: Option<BrokerEpoch>,
    last_fetch: Option<LastFetch>,
    /// An earlier fetch, up to whose log end it has not come yet. Only a member of the ISR has one.
    milestone: Option<LastFetch>,
    /// When it last had everything that the leader had.
    caught_up: Option<Monotonic>,
    /// When it last reported another log end.
    moved: Option<Monotonic>,
    has_room: bool,
    /// The controller has removed it from the ISR or refused it, and it has sent no fetch since.
    is_removed: bool,
}

#[derive(Clone, Copy, Debug)]
struct LastFetch {
    at: Monotonic,
    /// End of the leader's log at that time.
    leader_end: Offset,
}

/// The replicas of one partition, as its leader sees them.
#[derive(Debug)]
pub struct LeaderReplicas {
    me: NodeId,
    leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    epoch_start: Offset,
    high_watermark: Offset,
    followers: Vec<Follower>,
    /// As committed by the controller.
    isr: Vec<NodeId>,
    /// The eligible leader replicas (KIP-966); unknown between a change of the ISR and its metadata record.
    elr: Option<Vec<NodeId>>,
    /// See [`Partition::min_isr_cap`].
    min_isr_cap: usize,
    /// Followers without room have shown that no earlier leader had a higher high watermark.
    is_confirmed: bool,
    /// Proposed to the controller, and not known to be rejected.
    pending: Option<IsrChange>,
}

impl LeaderReplicas {
    /// Applies a metadata record of a partition that `me` leads. `before` is the previous state, if `me` was already
    /// leader.
    ///
    /// A new leader epoch begins at the end of the log, and must be in the log's epochs before the first append, even
    /// if none follows.
    #[must_use]
    pub fn lead(me: NodeId, partition: &Partition, log: LeaderLog, before: Option<Self>, now: Monotonic) -> Self {
        let known_epoch = before.as_ref().map(|before| before.partition_epoch);
        let this = match before {
            // The AlterPartition response may arrive before its metadata record.
            Some(newer) if newer.partition_epoch > partition.partition_epoch => newer,
            Some(mut same) if same.leader_epoch == partition.leader_epoch => {
                same.update(partition);
                same
            }
            before => Self::begin(me, partition, log, before, now),
        };
        assert!(Some(this.partition_epoch) >= known_epoch, "the partition epoch never falls");
        this.assert_invariants();
        this
    }

    fn assert_invariants(&self) {
        assert!(self.follower(self.me).is_none(), "a leader does not follow itself");
        let Some(change) = &self.pending else { return };
        let epochs = (self.leader_epoch, self.partition_epoch);
        assert_eq!((change.leader_epoch, change.partition_epoch), epochs, "a pending change builds on the known ISR");
        let keeps_leader = change.members.iter().any(|member| member.id == self.me);
        assert_eq!(keeps_leader, self.isr.contains(&self.me), "a leader never changes its own place in the ISR");
    }

    fn begin(me: NodeId, partition: &Partition, log: LeaderLog, before: Option<Self>, now: Monotonic) -> Self {
        let known = before.as_ref().map_or(Offset(0), |before| before.high_watermark);
        // Follower offsets stay valid only if no other broker led in between and could have made them truncate.
        let before = before.filter(|before| before.leader_epoch.0.checked_add(1) == Some(partition.leader_epoch.0));
        let mut this = Self {
            me,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            epoch_start: log.end,
            high_watermark: log.high_watermark.max(known).min(log.end),
            followers: before.map(|before| before.followers).unwrap_or_default(),
            isr: partition.isr.clone(),
            elr: Some(partition.eligible_leader_replicas.clone()),
            min_isr_cap: partition.min_isr_cap(),
            is_confirmed: false,
            pending: None,
        };
        this.set_replicas(&partition.replicas);
        for follower in &mut this.followers {
            follower.last_fetch = None;
            follower.milestone = None;
            follower.caught_up = partition.isr.contains(&follower.id).then_some(now);
        }
        assert!(this.high_watermark <= this.epoch_start, "an epoch begins at or above the high watermark");
        this
    }

    fn update(&mut self, partition: &Partition) {
        self.set_replicas(&partition.replicas);
        self.elr = Some(partition.eligible_leader_replicas.clone());
        self.min_isr_cap = partition.min_isr_cap();
        // A record with the epoch of the last response adds nothing, so a change proposed since stays pending.
        if partition.partition_epoch > self.partition_epoch {
            self.partition_epoch = partition.partition_epoch;
            self.settle(partition.isr.clone());
        }
    }

    /// Takes the ISR that the controller has decided on.
    fn settle(&mut self, isr: Vec<NodeId>) {
        let removed: Vec<NodeId> = self.maximal_isr().filter(|id| !isr.contains(id)).collect();
        for follower in self.followers.iter_mut().filter(|follower| removed.contains(&follower.id)) {
            follower.is_removed = true;
        }
        self.isr = isr;
        self.pending = None;
    }

    fn set_replicas(&mut self, replicas: &[NodeId]) {
        self.followers.retain(|follower| replicas.contains(&follower.id));
        for id in replicas.iter().filter(|id| **id != self.me) {
            if self.follower(*id).is_none() {
                self.followers.push(Follower::unknown(*id));
            }
        }
    }

    /// Leader epoch of this leadership.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Where this leader epoch began. Until the high watermark reaches it, it may be below that of the previous leader.
    #[must_use]
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// Records below it are on all replicas that can be elected.
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Whether an earlier leader may have reported a higher high watermark.
    #[must_use]
    pub fn may_be_behind(&self) -> bool {
        self.high_watermark < self.epoch_start && !self.is_confirmed
    }

    /// The in-sync replicas that the controller has committed.
    #[must_use]
    pub fn isr(&self) -> &[NodeId] {
        &self.isr
    }

    /// The followers that have fetched from this leader.
    pub fn fetching(&self) -> impl Iterator<Item = NodeId> {
        self.followers.iter().filter(|follower| follower.log_end.is_some()).map(|follower| follower.id)
    }

    /// Records a follower's fetch. Do not call this for a fetch that gets a diverging epoch or an error. `log_end` is
    /// the leader's log end when it read for the response.
    ///
    /// # Errors
    /// The error code for this partition: the broker is not a replica, or has been restarted since.
    pub fn fetched(
        &mut self,
        fetch: FollowerFetch,
        log_end: Offset,
        image: &MetadataImage,
        now: Monotonic,
    ) -> Result<(), ErrorCode> {
        let Some(follower) = self.followers.iter_mut().find(|follower| follower.id == fetch.replica) else {
            return Err(ErrorCode::UNKNOWN_LEADER_EPOCH);
        };
        let registered = image.broker(fetch.replica).map(|broker| broker.broker_epoch);
        let newest = registered.max(follower.broker_epoch);
        if fetch.broker_epoch.is_some() && fetch.broker_epoch < newest {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let caught_up = if fetch.offset >= log_end {
            Some(now)
        } else {
            // Under constant writes, no fetch is ever at the log end. Reaching the end as of the last fetch counts.
            // Under overload, the backlog is always larger than one response, although it may be just a second old.
            let is_reached = |earlier: &LastFetch| fetch.offset >= earlier.leader_end;
            follower.last_fetch.filter(is_reached).or(follower.milestone.filter(is_reached)).map(|earlier| earlier.at)
        };
        follower.caught_up = follower.caught_up.max(caught_up);
        follower.last_fetch = Some(LastFetch { at: now, leader_end: log_end });
        let unreached = follower.milestone.filter(|_| caught_up.is_none());
        follower.milestone = unreached.or(follower.last_fetch).filter(|_| self.isr.contains(&follower.id));
        if follower.log_end != Some(fetch.offset) {
            follower.moved = Some(now);
        }
        follower.log_end = Some(fetch.offset);
        follower.log_start = Some(fetch.log_start);
        follower.broker_epoch = fetch.broker_epoch;
        follower.has_room = fetch.has_room;
        Ok(())
    }

    /// Whether a fetch reports a lower offset, log start or broker epoch than the follower's last one.
    #[must_use]
    pub fn is_setback(&self, fetch: FollowerFetch) -> bool {
        self.follower(fetch.replica).is_some_and(|follower| {
            follower.log_end > Some(fetch.offset)
                || follower.log_start > Some(fetch.log_start)
                || follower.broker_epoch > fetch.broker_epoch
        })
    }

    /// Records that a follower has repeated its last fetch until `at`, while the leader's log did not grow.
    pub fn still_fetched(&mut self, fetch: FollowerFetch, at: Monotonic) {
        let Some(follower) = self.followers.iter_mut().find(|follower| follower.id == fetch.replica) else { return };
        let is_same = follower.log_end == Some(fetch.offset) && follower.broker_epoch == fetch.broker_epoch;
        if let Some(last) = follower.last_fetch.as_mut().filter(|last| is_same && fetch.offset >= last.leader_end) {
            last.at = last.at.max(at);
            follower.caught_up = follower.caught_up.max(Some(at));
        }
    }

    /// The ISR with a follower that has just fetched, if it may join. The change is pending from now on. `own_start`
    /// is the leader's log start.
    pub fn expand(&mut self, follower: NodeId, own_start: Offset, image: &MetadataImage) -> Option<IsrChange> {
        self.followers.iter_mut().find(|known| known.id == follower)?.is_removed = false;
        if self.pending.is_some() || self.isr.contains(&follower) {
            return None;
        }
        let joining = self.follower(follower)?;
        // The high watermark alone is not enough: it may still be behind what the last leader had committed.
        let has_all_committed =
            joining.log_end.is_some_and(|end| end >= self.high_watermark && end >= self.epoch_start);
        // It may have missed a DeleteRecords, and would serve those records as the next leader.
        let has_deleted = joining.log_start >= Some(own_start);
        (has_all_committed && has_deleted && joining.may_join(image))
            .then(|| self.propose(self.isr.iter().copied().chain([follower]).collect()))
    }

    /// The ISR without the followers that have lagged behind for too long, if there are any. The change is pending from
    /// now on. `own_end` is as in [`advance_high_watermark`](Self::advance_high_watermark).
    pub fn shrink(&mut self, own_end: Offset, rules: &ReplicaRules, now: Monotonic) -> Option<IsrChange> {
        if self.pending.is_some() {
            return None;
        }
        let is_in_sync = |id: &NodeId| {
            *id == self.me || self.follower(*id).is_some_and(|follower| follower.is_caught_up(own_end, rules, now))
        };
        let rest: Vec<NodeId> = self.isr.iter().copied().filter(is_in_sync).collect();
        (rest.len() < self.isr.len()).then(|| self.propose(rest))
    }

    /// Whether time alone can change neither the ISR nor the high watermark.
    #[must_use]
    pub fn is_settled(&self, own_end: Offset) -> bool {
        let has_all = |id: &NodeId| *id == self.me || self.follower(*id).is_some_and(|it| it.log_end == Some(own_end));
        self.high_watermark >= own_end && self.pending.is_none() && self.isr.iter().all(has_all)
    }

    fn propose(&mut self, isr: Vec<NodeId>) -> IsrChange {
        assert!(self.pending.is_none(), "one change of the ISR is pending at a time");
        let member =
            |id: NodeId| IsrMember { id, broker_epoch: self.follower(id).and_then(|follower| follower.broker_epoch) };
        let change = IsrChange {
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            members: isr.into_iter().map(member).collect(),
        };
        self.pending = Some(change.clone());
        self.assert_invariants();
        change
    }

    /// Takes the controller's answer to `change`. A change that a metadata record has settled in the meantime stays
    /// settled.
    pub fn answered(&mut self, change: &IsrChange, answer: IsrAnswer) {
        if self.pending.as_ref() != Some(change) {
            return;
        }
        match answer {
            IsrAnswer::Committed { leader_epoch, partition_epoch, isr } => {
                if leader_epoch == self.leader_epoch && partition_epoch >= self.partition_epoch {
                    if self.isr.iter().any(|id| !isr.contains(id)) {
                        // Only the metadata record tells whether the replica that left is eligible.
                        self.min_isr_cap = self.followers.len().saturating_add(1);
                    }
                    self.elr.take_if(|_| partition_epoch > self.partition_epoch);
                    self.partition_epoch = partition_epoch;
                    self.settle(isr);
                }
            }
            IsrAnswer::Refused => self.settle(self.isr.clone()),
            IsrAnswer::Undecided => {}
        }
        self.assert_invariants();
    }

    /// Raises the high watermark to the lowest log end of all replicas that are in sync, or may soon be. Returns
    /// whether it moved.
    ///
    /// `own_end` is the leader's own log end, or its durable end in a strict topic.
    pub fn advance_high_watermark(
        &mut self,
        own_end: Offset,
        rules: &ReplicaRules,
        image: &MetadataImage,
        now: Monotonic,
    ) -> bool {
        // Replicas that leave an ISR below its minimum remain electable (KIP-966), so the ISR alone commits nothing.
        if self.isr.len() < self.min_isr(rules) {
            return self.advance_on_full_disks(own_end, rules, image);
        }
        let mut lowest = own_end;
        for id in self.maximal_isr().filter(|id| *id != self.me) {
            let Some(end) = self.follower(id).and_then(|follower| follower.log_end) else { return false };
            lowest = lowest.min(end);
        }
        // A follower on its way into the ISR would never reach a high watermark that did not wait for it.
        let joining = self.followers.iter().filter(|follower| follower.log_end.is_some_and(|end| end < lowest));
        let joining = joining.filter(|follower| follower.is_caught_up(own_end, rules, now) && follower.may_join(image));
        let lowest = joining.filter_map(|follower| follower.log_end).fold(lowest, Offset::min);
        self.raise_high_watermark(lowest, own_end)
    }

    /// Counts the followers that cannot join the ISR for lack of room. Otherwise records above the last known high
    /// watermark could be neither read nor deleted, and the disks would stay full.
    ///
    /// A record is committed once every electable replica has it, and at least `min.insync.replicas` replicas.
    fn advance_on_full_disks(&mut self, own_end: Offset, rules: &ReplicaRules, image: &MetadataImage) -> bool {
        let Some(elr) = self.elr.as_ref().filter(|_| self.pending.is_none()) else { return false };
        let mut ends = vec![own_end];
        let mut electable = 1;
        let mut lowest = own_end;
        for follower in &self.followers {
            let is_in_sync = self.isr.contains(&follower.id);
            let end = follower.log_end.filter(|_| (is_in_sync || !follower.has_room) && follower.is_active(image));
            ends.extend(end);
            if is_in_sync || elr.contains(&follower.id) {
                let Some(end) = end else { return false };
                lowest = lowest.min(end);
                electable += 1;
            }
        }
        ends.sort_unstable();
        let min_isr = self.min_isr(rules);
        let Some(on_enough) = ends.iter().rev().nth(min_isr.saturating_sub(1)).copied() else { return false };
        self.is_confirmed |= lowest <= on_enough || ends.len() > self.followers.len();
        if electable < min_isr {
            // A new acknowledgement promises that many replicas which the controller can elect.
            lowest = lowest.min(self.epoch_start);
        }
        self.raise_high_watermark(lowest.min(on_enough), own_end)
    }

    fn raise_high_watermark(&mut self, offset: Offset, own_end: Offset) -> bool {
        if offset <= self.high_watermark {
            return false;
        }
        assert!(offset <= own_end, "the high watermark stays within the log");
        let mut behind = self.followers.iter().filter(|follower| follower.log_end < Some(offset));
        assert!(!behind.any(|follower| self.isr.contains(&follower.id)), "the ISR has every committed record");
        self.high_watermark = offset;
        true
    }

    /// Whether records with acks=all may be appended.
    ///
    /// # Errors
    /// NOT_ENOUGH_REPLICAS while fewer than the minimum are in sync.
    pub fn check_acks_all(&self, rules: &ReplicaRules) -> Result<(), ErrorCode> {
        if self.isr.len() < self.min_isr(rules) { Err(ErrorCode::NOT_ENOUGH_REPLICAS) } else { Ok(()) }
    }

    /// The lowest log start of all replicas that are live or can be elected, which DeleteRecords waits for; −1 while
    /// one is unknown.
    #[must_use]
    pub fn low_watermark(&self, own_start: Offset, image: &MetadataImage) -> Offset {
        let is_live = |id| image.broker(id).is_some_and(|broker| !broker.fenced);
        let is_electable =
            |id| self.maximal_isr().any(|it| it == id) || self.elr.as_ref().is_none_or(|elr| elr.contains(&id));
        let awaited = self.followers.iter().filter(|follower| is_live(follower.id) || is_electable(follower.id));
        let starts = awaited.map(|follower| follower.log_start.unwrap_or(Offset(-1)));
        starts.fold(own_start, Offset::min)
    }

    /// Whether a follower said in its last fetch that a consumer can read its log from `offset` on.
    #[must_use]
    pub fn has_offset(&self, follower: NodeId, offset: Offset) -> bool {
        let log = self.follower(follower).and_then(|follower| follower.log_start.zip(follower.log_end));
        log.is_some_and(|(start, end)| (start..=end).contains(&offset))
    }

    /// The lowest offset that a follower outside the ISR will fetch next. Local retention waits for it, or a throttled
    /// copy would have to begin anew again and again. A follower that is down, full or stuck does not count.
    #[must_use]
    pub fn oldest_needed(&self, image: &MetadataImage, now: Monotonic) -> Option<Offset> {
        let advances = |it: &Follower| it.moved.is_some_and(|at| now < at.plus_ms(REPLICA_COPY_HOLD_MS_MAX));
        let copying = self.followers.iter().filter(|it| !self.isr.contains(&it.id) && it.has_room);
        copying.filter(|it| advances(it) && it.is_active(image)).filter_map(|it| it.log_end).min()
    }

    fn min_isr(&self, rules: &ReplicaRules) -> usize {
        rules.min_isr.min(self.min_isr_cap)
    }

    /// The committed ISR, plus the replicas that a pending change adds.
    fn maximal_isr(&self) -> impl Iterator<Item = NodeId> {
        let proposed = self.pending.iter().flat_map(|change| &change.members).map(|member| member.id);
        self.isr.iter().copied().chain(proposed.filter(|id| !self.isr.contains(id)))
    }

    fn follower(&self, id: NodeId) -> Option<&Follower> {
        self.followers.iter().find(|follower| follower.id == id)
    }
}

impl Follower {
    fn unknown(id: NodeId) -> Self {
        Self {
            id,
            log_end: None,
            log_start: None,
            broker_epoch: None,
            last_fetch: None,
            milestone: None,
            caught_up: None,
            moved: None,
            has_room: true,
            is_removed: false,
        }
    }

    fn is_caught_up(&self, leader_end: Offset, rules: &ReplicaRules, now: Monotonic) -> bool {
        let is_recent = |caught_up: Monotonic| now.since_ns(caught_up) <= rules.lag_ms_max.saturating_mul(1_000_000);
        self.log_end == Some(leader_end) || self.caught_up.is_some_and(is_recent)
    }

    /// Whether the controller would accept it into the ISR, and leave it there.
    fn may_join(&self, image: &MetadataImage) -> bool {
        self.has_room && !self.is_removed && self.is_active(image)
    }

    /// Whether its broker serves. Its log end must come from the broker's current incarnation, because an earlier one
    /// may have had more records (KIP-903).
    fn is_active(&self, image: &MetadataImage) -> bool {
        let Some(broker) = image.broker(self.id) else { return false };
        let is_same_life = self.broker_epoch.is_none_or(|epoch| epoch == broker.broker_epoch);
        self.log_end.is_some() && is_same_life && !broker.fenced && !broker.in_controlled_shutdown
    }
}
