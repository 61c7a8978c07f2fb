//! Brings the copy of one metadata partition up to its high watermark.
//!
//! A read first asks the leader for its latest offset. A fetch alone would not do: the high watermark of a new leader
//! may be below records that its predecessor has acknowledged, and only ListOffsets refuses to answer then (KIP-207).

use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Monotonic, Offset, PartitionIndex};
use corelane_core::limits::REMOTE_SEGMENTS_READ_MAX;
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::remote::replay::{Decoded, Histories, Loss, Position, SKIP_LOST_SETTING, Source};

use super::ahead::Uncommitted;
use super::leader::{Bound, Fault, Fetched, Leader, Reach};
use super::runs::Job;
use super::topic::RESTART_ADVICE;
use super::{Outcome, RemoteMetadata, in_partition};
use crate::shard::ShardSys;
use crate::storage::Freshness;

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
    /// A rebuild has made up for the losses before this offset.
    repaired_to: Offset,
    /// The leader epoch and the end of the log in which a repair was last sought.
    searched: Option<(LeaderEpoch, Offset)>,
    pub(super) uncommitted: Option<Uncommitted>,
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
        let end = self.list_offset(&leader, Bound::Latest).await;
        if end.is_err() && leader.lacks_replicas {
            self.read_uncommitted(&leader).await?;
        }
        let end = end?;
        self.with_replay(index, |replay| replay.uncommitted = None);
        let is_idle = |replay: &mut Replay| replay.position.offset == end && replay.verified_in == Some(leader.epoch);
        if self.with_replay(index, is_idle) {
            return Ok(());
        }
        loop {
            let from = self.with_replay(index, |replay| replay.position);
            let next = match self.fetch(&leader, from, Reach::HighWatermark).await? {
                Fetched::Batches(batches) => match self.apply(&leader, batches, from).await? {
                    (next, None) => Some(next),
                    (next, Some(loss)) => {
                        self.pass(&leader, &loss, next.offset, end).await?;
                        continue;
                    }
                },
                Fetched::OutOfRange => self.skip_to_log_start(&leader, from, end).await?,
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

    pub(super) async fn decode(&self, leader: &Leader, batches: Bytes, from: Position, skips_below: Offset) -> Decoded {
        let source = Source { index: leader.partition.index, partitions: leader.partitions, skips_below };
        self.shard.sys.spawn_blocking(move || source.decode(batches, from)).await
    }

    /// Returns the new position, and the loss that stops the replay there.
    async fn apply(&self, leader: &Leader, batches: Bytes, from: Position) -> Result<(Position, Option<Loss>), Fault> {
        let sys = &self.shard.sys;
        let index = leader.partition.index;
        if batches.is_empty() {
            return Ok((from, None));
        }
        if self.segments() > REMOTE_SEGMENTS_READ_MAX {
            let cause = format!("the topic lists over {REMOTE_SEGMENTS_READ_MAX} segments, more than a broker holds");
            return Err(Fault::Lasting(cause));
        }
        let decoded = self.decode(leader, batches, from, self.skips_below(index)).await;
        for record in decoded.records {
            self.with_replay(index, |replay| replay.histories.apply(record));
            sys.pace_small_step().await;
        }
        self.with_replay(index, |replay| replay.position = decoded.next);
        if let Some(loss) = &decoded.skipped {
            self.log_skipped(index, loss);
        }
        Ok((decoded.next, decoded.loss))
    }

    /// Returns the new position, or `None` if `from` is beyond the log's end.
    async fn skip_to_log_start(&self, leader: &Leader, from: Position, end: Offset) -> Result<Option<Position>, Fault> {
        let index = leader.partition.index;
        let start = self.list_offset(leader, Bound::Earliest).await?;
        if start <= from.offset {
            return Ok(None);
        }
        let loss = Loss::Removed(from.offset);
        self.pass(leader, &loss, start.plus(-1), end).await?;
        self.log_skipped(index, &loss);
        self.with_replay(index, |replay| replay.position = from.skipped_to(start));
        Ok(Some(from.skipped_to(start)))
    }

    /// Fails unless the replay may skip a loss at `offset`, in a log that ends at `end`.
    async fn pass(&self, leader: &Leader, loss: &Loss, offset: Offset, end: Offset) -> Result<(), Fault> {
        let index = leader.partition.index;
        if offset < self.skips_below(index) {
            return Ok(());
        }
        let (from, searched) = self.with_replay(index, |replay| {
            replay.complete_at = None;
            (replay.position, replay.searched)
        });
        if searched != Some((leader.epoch, end)) {
            let repaired_to = self.find_repair(leader, from).await?;
            self.with_replay(index, |replay| {
                replay.repaired_to = repaired_to;
                replay.searched = Some((leader.epoch, end));
            });
        }
        if offset < self.skips_below(index) {
            return Ok(());
        }
        Err(Fault::Lasting(format!(
            "{loss}. Remote segments may be missing from it; list them again with `corelane tiered rebuild`. To go on \
             without them, start the broker with {SKIP_LOST_SETTING}=true"
        )))
    }

    fn log_skipped(&self, index: PartitionIndex, loss: &Loss) {
        if self.skips_lost() && !self.with_replay(index, |it| std::mem::replace(&mut it.has_logged_loss, true)) {
            let partition = format!("{METADATA_TOPIC}-{index}");
            tracing::warn!(%partition, %loss, "lost records are skipped, because {SKIP_LOST_SETTING} is true");
        }
    }

    fn skips_below(&self, index: PartitionIndex) -> Offset {
        if self.skips_lost() { Offset(i64::MAX) } else { self.with_replay(index, |replay| replay.repaired_to) }
    }

    fn skips_lost(&self) -> bool {
        self.shard.settings.config.set(SKIP_LOST_SETTING).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }
}
