//! Brings the copy of one metadata partition up to its high watermark.
//!
//! A read first asks the leader for its latest offset. A fetch alone would not do: the high watermark of a new leader
//! may be below records that its predecessor has acknowledged, and only ListOffsets refuses to answer then (KIP-207).

use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Monotonic, PartitionIndex};
use corelane_core::limits::REMOTE_SEGMENTS_READ_MAX;
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::remote::replay::{Histories, Loss, Position, SKIP_LOST_SETTING, Source};

use super::leader::{Bound, Fault, Fetched, Leader};
use super::runs::Job;
use super::topic::RESTART_ADVICE;
use super::{Outcome, RemoteMetadata, in_partition};
use crate::shard::ShardSys;
use crate::storage::remote::Freshness;

/// The copy of one metadata partition.
#[derive(Default)]
pub(super) struct Replay {
    pub(super) histories: Histories,
    pub(super) position: Position,
    /// It has every record that was acknowledged before this time.
    complete_at: Option<Monotonic>,
    /// The leader of this epoch has the records before `position`.
    verified_in: Option<LeaderEpoch>,
    /// The topic no longer has some records that were applied.
    is_truncated: bool,
    has_logged_loss: bool,
}

impl<S: ShardSys> RemoteMetadata<S> {
    pub(super) async fn catch_up(self: &Rc<Self>, index: PartitionIndex, freshness: Freshness) -> Outcome {
        let complete_at = self.with_replay(index, |replay| replay.complete_at);
        match (freshness, complete_at) {
            (Freshness::WithinMs(ms), Some(at)) if self.shard.sys.now().since_ns(at) / 1_000_000 < ms => Ok(()),
            _ => self.await_run(Job::Read(index)).await,
        }
    }

    pub(super) fn with_replay<T>(&self, index: PartitionIndex, work: impl FnOnce(&mut Replay) -> T) -> T {
        work(self.replays.borrow_mut().entry(index).or_default())
    }

    /// The remote segments in memory.
    pub(super) fn segments(&self) -> usize {
        self.replays.borrow().values().map(|replay| replay.histories.segments()).sum()
    }

    /// Only one read of a partition runs at a time.
    pub(super) async fn read(&self, index: PartitionIndex) -> Outcome {
        let begun = self.shard.sys.now();
        if !self.with_replay(index, |replay| replay.is_truncated) {
            self.with_retries(index, &|leader| Box::pin(self.read_from(leader))).await?;
        }
        self.with_replay(index, |replay| {
            replay.complete_at = (!replay.is_truncated).then_some(begun);
            replay.complete_at.map(drop).ok_or_else(|| {
                let offset = replay.position.offset;
                let cause = format!(
                    "it was truncated below offset {offset} by an unclean election or a lost disk, so {RESTART_ADVICE}"
                );
                in_partition(index, &cause)
            })
        })
    }

    async fn read_from(&self, leader: Leader) -> Result<(), Fault> {
        let index = leader.partition.index;
        let end = self.list_offset(&leader, Bound::Latest).await?;
        let is_idle = |replay: &mut Replay| replay.position.offset == end && replay.verified_in == Some(leader.epoch);
        if self.with_replay(index, is_idle) {
            return Ok(());
        }
        loop {
            let from = self.with_replay(index, |replay| replay.position);
            let next = match self.fetch(&leader, from).await? {
                Fetched::Batches(batches) => Some(self.apply(&leader, batches, from).await?),
                Fetched::OutOfRange => self.skip_to_log_start(&leader, from).await?,
                Fetched::Diverged => None,
            };
            let Some(next) = next else {
                self.with_replay(index, |replay| replay.is_truncated = true);
                return Ok(());
            };
            if from.offset > end || (next.offset < end && next == from) {
                return Err(Fault::Retriable(format!(
                    "its leader shows no records at offset {}",
                    from.offset.min(end)
                )));
            }
            if next.offset >= end {
                self.with_replay(index, |replay| replay.verified_in = Some(leader.epoch));
                return Ok(());
            }
        }
    }

    /// Returns the new position.
    async fn apply(&self, leader: &Leader, batches: Bytes, from: Position) -> Result<Position, Fault> {
        let sys = &self.shard.sys;
        let index = leader.partition.index;
        if batches.is_empty() {
            return Ok(from);
        }
        if self.segments() > REMOTE_SEGMENTS_READ_MAX {
            let cause = format!("the topic lists over {REMOTE_SEGMENTS_READ_MAX} segments, more than a broker holds");
            return Err(Fault::Lasting(cause));
        }
        let source = Source { index, partitions: leader.partitions, skips_lost: self.skips_lost() };
        let decoded = sys.spawn_blocking(move || source.decode(batches, from)).await;
        for record in decoded.records {
            self.with_replay(index, |replay| replay.histories.apply(record));
            sys.pace_small_step().await;
        }
        self.with_replay(index, |replay| replay.position = decoded.next);
        decoded.loss.map_or(Ok(()), |loss| self.accept(index, &loss))?;
        Ok(decoded.next)
    }

    /// Returns the new position, or `None` if `from` is beyond the log's end.
    async fn skip_to_log_start(&self, leader: &Leader, from: Position) -> Result<Option<Position>, Fault> {
        let start = self.list_offset(leader, Bound::Earliest).await?;
        if start <= from.offset {
            return Ok(None);
        }
        self.accept(leader.partition.index, &Loss::Removed(from.offset))?;
        self.with_replay(leader.partition.index, |replay| replay.position = Position::at(start));
        Ok(Some(Position::at(start)))
    }

    /// Fails unless the operator has accepted losses.
    fn accept(&self, index: PartitionIndex, loss: &Loss) -> Result<(), Fault> {
        if !self.skips_lost() {
            self.with_replay(index, |replay| replay.complete_at = None);
            return Err(Fault::Lasting(format!(
                "{loss}. Remote segments may be missing from it; to go on without them, start the broker with \
                 {SKIP_LOST_SETTING}=true"
            )));
        }
        if !self.with_replay(index, |replay| std::mem::replace(&mut replay.has_logged_loss, true)) {
            let partition = format!("{METADATA_TOPIC}-{index}");
            tracing::warn!(%partition, %loss, "lost records are skipped, because {SKIP_LOST_SETTING} is true");
        }
        Ok(())
    }

    fn skips_lost(&self) -> bool {
        self.shard.settings.config.set(SKIP_LOST_SETTING).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }
}
