//! Reads ahead of a replay that cannot go on: for the record of a rebuild, and for consumers.
//!
//! Neither changes the histories by which segments are deleted.

use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::limits::REMOTE_SEGMENTS_READ_MAX;
use corelane_core::remote::replay::{Decoded, Histories, Position};

use super::RemoteMetadata;
use super::leader::{Bound, Fault, Fetched, Leader, Reach};
use crate::shard::ShardSys;

/// A replay that goes beyond the high watermark, while too few replicas are in sync for that to rise.
///
/// Each record was written after the fact that it states. So a consumer may rely on one that could still be truncated.
pub(super) struct Uncommitted {
    pub(super) histories: Histories,
    position: Position,
    epoch: LeaderEpoch,
}

impl<S: ShardSys> RemoteMetadata<S> {
    /// The offset below which a rebuild has made up for all losses from `from` on.
    pub(super) async fn find_repair(&self, leader: &Leader, mut from: Position) -> Result<Offset, Fault> {
        let mut repaired_to = Offset(0);
        while let Some(decoded) = self.read_past_losses(leader, from, Reach::HighWatermark).await? {
            repaired_to = repaired_to.max(decoded.repaired_to);
            from = decoded.next;
        }
        Ok(repaired_to)
    }

    pub(super) async fn read_uncommitted(&self, leader: &Leader) -> Result<(), Fault> {
        let index = leader.partition.index;
        let mut from = self.with_replay(index, |replay| {
            replay.uncommitted.take_if(|it| it.epoch != leader.epoch);
            let new =
                || Uncommitted { histories: replay.histories.clone(), position: replay.position, epoch: leader.epoch };
            replay.uncommitted.get_or_insert_with(new).position
        });
        let mut segments = 0;
        while segments <= REMOTE_SEGMENTS_READ_MAX
            && let Some(decoded) = self.read_past_losses(leader, from, Reach::LogEnd).await?
        {
            from = decoded.next;
            for record in decoded.records {
                self.with_replay(index, |replay| {
                    if let Some(uncommitted) = &mut replay.uncommitted {
                        uncommitted.histories.apply(record);
                        segments = uncommitted.histories.segments();
                    }
                });
                self.shard.sys.pace_small_step().await;
            }
            self.with_replay(index, |replay| replay.uncommitted.iter_mut().for_each(|it| it.position = from));
        }
        Ok(())
    }

    /// The next records, or `None` at the end.
    async fn read_past_losses(&self, leader: &Leader, from: Position, reach: Reach) -> Result<Option<Decoded>, Fault> {
        let decoded = match self.fetch(leader, from, reach).await? {
            Fetched::Batches(batches) => self.decode(leader, batches, from, Offset(i64::MAX)).await,
            Fetched::OutOfRange => Decoded {
                next: from.skipped_to(self.list_offset(leader, Bound::Earliest).await?),
                ..Decoded::default()
            },
            Fetched::Diverged => return Ok(None),
        };
        Ok((decoded.next.offset > from.offset).then_some(decoded))
    }
}
