//! The end of tiering: all replicas come to the same log start, and none deletes a record that the leader has.
//!
//! The replica that leads when the setting changes raises the log start to its own local start. One with a higher local
//! start keeps its log start, its log and its place in the ISR, and fetches the records between them again. If it is
//! elected before that, it fetches them from a follower. Consumers read the remote copies meanwhile, because those stay
//! until no replica in sync lacks records.

use std::io;
use std::ops::Range;
use std::rc::Rc;

use corelane_control::controller::tiering::can_refetch;
use corelane_core::base::{NodeId, Offset};
use corelane_core::limits::{REFETCH_TURN_MS_MAX, REFETCHES_AT_ONCE_MAX};
use corelane_core::metadata::Partition;
use corelane_core::partition::Leadership;
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::replication::{Refetch, ReplicaOffsets};

use super::{Step, StepError, TieredPartition, Tiering};
use crate::replication::peer::Peer;
use crate::shard::ShardSys;
use crate::storage::{Freshness, PartitionLog, retention, tiered};
use crate::sys::Class;

const PURPOSE: &str = "refetcher";

/// Follows a change that has turned the tiering of a log on or off. `placement` is of the same metadata as that change.
pub(crate) fn note_switch<S: ShardSys>(log: &Rc<PartitionLog<S>>, placement: Option<&Partition>) {
    // The controller turns it off only with the user's consent to the deletion.
    tiered::request_remote_deletion(log, !log.is_tiered());
    if log.machine().lacks_records() && placement.is_some_and(|placement| leads_in(log, placement)) {
        let local_start = log.machine().local_start();
        retention::raise_log_start(log, local_start);
    }
}

fn leads_in<S: ShardSys>(log: &PartitionLog<S>, placement: &Partition) -> bool {
    placement.leader == Some(log.node) && log.machine().leadership() == Leadership::Ours(placement.leader_epoch)
}

/// The offsets that are in the log, and not on this disk.
fn lacking<S: ShardSys>(log: &PartitionLog<S>) -> Range<Offset> {
    let machine = log.machine();
    machine.log_start()..machine.local_start()
}

fn at_broker(replica: NodeId, error: &io::Error) -> io::Error {
    io::Error::other(format!("broker {replica}: {error}"))
}

impl<S: ShardSys> Tiering<S> {
    /// Starts to fetch the records that a log lacks, beside its visits.
    pub(super) fn begin_refetch(self: &Rc<Self>, partition: &Rc<TieredPartition<S>>) {
        if !partition.log.machine().lacks_records() {
            partition.lacks_since.set(None);
            return;
        }
        if partition.is_refetching.replace(true) {
            return;
        }
        let this = Rc::clone(self);
        let partition = Rc::clone(partition);
        self.shard.sys.spawn_as(Class::Background, "refetch", async move {
            if let Err(error) = Box::pin(this.refetch(&partition)).await {
                partition.report(Step::Refetch, &StepError::Disk(error));
            }
            partition.is_refetching.set(false);
        });
    }

    /// Whether a replica in sync may still need the remote copies of the log's records.
    pub(super) async fn awaits_refetch(&self, log: &PartitionLog<S>) -> bool {
        let Some(placement) = self.placement(log).filter(|_| !log.machine().lacks_records()) else {
            return true;
        };
        for replica in self.refetchers(&placement).into_iter().filter(|replica| *replica != log.node) {
            let offsets = self.offsets_of(log, &placement, replica).await;
            if !offsets.is_ok_and(|offsets| offsets.is_none_or(|offsets| !offsets.lacks_records())) {
                return true;
            }
        }
        false
    }

    fn placement(&self, log: &PartitionLog<S>) -> Option<Partition> {
        self.shard.newest_catalog().topic_by_id(log.key.topic)?.image.partition(log.key.index).cloned()
    }

    /// The replicas in sync that can fetch records again, in the order of their turns.
    fn refetchers(&self, placement: &Partition) -> Vec<NodeId> {
        let catalog = self.shard.catalog();
        let is_able = |id: NodeId| catalog.image.broker(id).is_some_and(|broker| can_refetch(broker));
        placement.replicas.iter().copied().filter(|id| placement.isr.contains(id) && is_able(*id)).collect()
    }

    async fn offsets_of(
        &self,
        log: &PartitionLog<S>,
        placement: &Partition,
        replica: NodeId,
    ) -> io::Result<Option<ReplicaOffsets>> {
        let ask =
            async { Peer::connect(&self.shard, log, replica, placement.leader_epoch, PURPOSE).await?.offsets().await };
        Box::pin(ask).await.map_err(|error| at_broker(replica, &error))
    }

    async fn refetch(&self, partition: &TieredPartition<S>) -> io::Result<()> {
        let log = &partition.log;
        tiered::settle_local_start(log).await?;
        let Some(placement) = self.placement(log).filter(|_| log.is_intact()) else { return Ok(()) };
        let wanted = lacking(log);
        let source = match placement.leader {
            _ if wanted.is_empty() => None,
            _ if leads_in(log, &placement) => self.choose_follower(log, &placement, &wanted).await?,
            Some(leader) if leader != log.node && self.has_turn(partition, &placement).await => {
                let offsets = self.offsets_of(log, &placement, leader).await?;
                offsets.and_then(|offsets| offsets.first_of(&wanted)).map(|first| (first, leader))
            }
            _ => None,
        };
        let Some((first, source)) = source else { return Ok(()) };
        if log.local.is_near_floor() {
            return Err(io::Error::other("its disk has less than twice the minimum of free space"));
        }
        let _permit = self.refetches.acquire(REFETCHES_AT_ONCE_MAX).await;
        // Retention may have gone on during the wait.
        let offsets = first.max(lacking(log).start)..wanted.end;
        if offsets.is_empty() || !tiered::takes_earlier_segments(log) {
            return Ok(());
        }
        let mut segments = tiered::EarlierSegments::new(log, wanted.end);
        let copied = self.copy_from(log, &placement, source, offsets, &mut segments).await;
        segments.discard().await?;
        // A higher log start may have made the rest needless.
        if log.machine().lacks_records() {
            copied?;
        }
        tracing::info!(partition = %log.name, %source, start = %lacking(log).end, "replica has the earlier records of its log");
        Ok(())
    }

    /// Followers take turns, so that the leader reads its old records for one of them at a time.
    async fn has_turn(&self, partition: &TieredPartition<S>, placement: &Partition) -> bool {
        let log = &partition.log;
        let now = self.shard.sys.now();
        let since = partition.lacks_since.get().unwrap_or(now);
        partition.lacks_since.set(Some(since));
        if now >= since.plus_ms(REFETCH_TURN_MS_MAX) {
            return true;
        }
        for replica in self.refetchers(placement).into_iter().take_while(|replica| *replica != log.node) {
            if self.offsets_of(log, placement, replica).await.ok().flatten().is_some_and(ReplicaOffsets::lacks_records)
            {
                return false;
            }
        }
        true
    }

    /// The follower that has most of the records which this leader lacks, and the first of them. Gives up the records
    /// that no replica has.
    async fn choose_follower(
        &self,
        log: &Rc<PartitionLog<S>>,
        placement: &Partition,
        wanted: &Range<Offset>,
    ) -> io::Result<Option<(Offset, NodeId)>> {
        let mut best: Option<(Offset, NodeId)> = None;
        let mut silence = None;
        for replica in placement.replicas.iter().copied().filter(|replica| *replica != log.node) {
            let offsets = self.offsets_of(log, placement, replica).await;
            let unknown = || io::Error::other(format!("broker {replica} does not tell its offsets"));
            match offsets.and_then(|offsets| offsets.ok_or_else(unknown)) {
                Ok(offsets) => best = best.into_iter().chain(offsets.first_of(wanted).map(|it| (it, replica))).min(),
                // The replica that replaces it cannot begin before this log is whole.
                Err(_) if placement.removing_replicas.contains(&replica) => {}
                Err(error) => silence = Some(error),
            }
        }
        if let Some(error) = silence
            && self.may_have_been_tiered(log).await
        {
            let message = format!("{error}; it may have the offsets {} to {}", wanted.start, wanted.end.plus(-1));
            return best.map(Some).ok_or_else(|| io::Error::other(message));
        }
        self.shard.try_to_catch_up().await;
        let is_unchanged = self.placement(log).is_some_and(|now| now.partition_epoch == placement.partition_epoch);
        let is_untiered = !log.is_tiered() && !self.shard.awaits_settings_of(log.key.topic);
        if is_unchanged && is_untiered && leads_in(log, placement) && log.is_intact() {
            retention::raise_log_start(log, best.map_or(wanted.end, |(first, _)| first));
        }
        Ok(best)
    }

    /// Any log may seem to lack records after a crash, because retention trims the leader epochs last.
    async fn may_have_been_tiered(&self, log: &PartitionLog<S>) -> bool {
        if log.is_deletion_requested() {
            return true;
        }
        if self.shard.catalog().topic_by_name(METADATA_TOPIC).is_none() {
            return false;
        }
        let history = log.remote_reader().load_history(Freshness::Current).await;
        history.ok().is_none_or(|history| history.has_had_segments())
    }

    async fn copy_from(
        &self,
        log: &PartitionLog<S>,
        placement: &Partition,
        source: NodeId,
        offsets: Range<Offset>,
        segments: &mut tiered::EarlierSegments<'_, S>,
    ) -> io::Result<()> {
        let mut refetch = {
            let machine = log.machine();
            Refetch::new(offsets, machine.epochs().clone(), machine.settings().clone(), self.shard.sys.wall())
        };
        let connected = Peer::connect(&self.shard, log, source, placement.leader_epoch, PURPOSE).await;
        let mut peer = connected.map_err(|error| at_broker(source, &error))?;
        while let Some(offset) = refetch.next_offset() {
            if self.shard.stopping.get() {
                return Err(io::Error::other("the broker stops"));
            }
            let records = peer.fetch(offset).await;
            let steps = records.and_then(|records| refetch.take(records).map_err(io::Error::other));
            for step in steps.map_err(|error| at_broker(source, &error))? {
                segments.perform(step).await?;
            }
            if refetch.next_offset() == Some(offset) {
                return Err(io::Error::other(format!("broker {source} sends no whole batch at offset {offset}")));
            }
            self.shard.sys.pace().await;
        }
        segments.prepend().await
    }
}
