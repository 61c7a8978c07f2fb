//! The file `unfinished-write` beside a controller's metadata log.
//!
//! A start takes a broken batch or a gap before a whole batch for damage, and a log without segments for lost. A crash
//! can leave these while a follower writes many batches at once, truncates, or loads a snapshot. The file marks such a
//! change. It is durable before the change begins, and gone for good before the next Fetch acknowledges anything.
//!
//! Apache Kafka ignores the file, and may have acknowledged later records since. So a repair removes no batch of a
//! whole log.

use std::io;
use std::path::{Path, PathBuf};

use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::log::names::parse_metadata_snapshot_name;
use corelane_core::record::BatchHeader;

use super::store::{self, LogState, open_log};
use crate::metadata::segments::{base_of, lacks_batch};
use crate::shard::{Shard, ShardSys};
use crate::storage::{LeaderEpochFile, truncation};
use crate::sys::Sys;

#[derive(Clone, Copy, Debug)]
pub(super) enum UnfinishedWrite {
    /// Batches are appended or removed from this offset on.
    Append(Offset),
    /// The log is replaced with the snapshot that ends here.
    Snapshot(Offset),
}

fn path(directory: &Path) -> PathBuf {
    directory.join("unfinished-write")
}

impl UnfinishedWrite {
    pub(super) async fn begin<S: Sys>(self, sys: &S, directory: &Path) -> io::Result<()> {
        let text = match self {
            Self::Append(offset) => format!("append {offset}\n"),
            Self::Snapshot(offset) => format!("snapshot {offset}\n"),
        };
        sys.replace_file(&path(directory), text.into()).await
    }

    pub(super) async fn end<S: Sys>(sys: &S, directory: &Path) -> io::Result<()> {
        match sys.remove_file(path(directory)).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => sys.sync_directory(directory.to_owned()).await,
        }
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (kind, offset) = str::from_utf8(bytes).ok()?.trim_end().split_once(' ')?;
        let offset = Offset(offset.parse().ok()?);
        match kind {
            "append" => Some(Self::Append(offset)),
            "snapshot" => Some(Self::Snapshot(offset)),
            _ => None,
        }
    }
}

/// Truncates the log at the damage that an interrupted change has left, or completes the load of a snapshot.
pub(super) async fn repair<S: ShardSys>(shard: &Shard<S>) -> io::Result<()> {
    let sys = &shard.sys;
    let directory = store::directory(shard);
    let Some(bytes) = sys.read_file(path(&directory)).await? else { return Ok(()) };
    let damaged = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
    let unfinished = UnfinishedWrite::parse(&bytes);
    let unfinished = unfinished.ok_or_else(|| damaged(format!("{} is corrupt", path(&directory).display())))?;
    // Order: the marker and the snapshot are durable before a segment is removed.
    sys.sync_directory(directory.clone()).await?;
    let names = sys.list(directory.clone()).await?;
    let newest = names.iter().filter_map(|it| parse_metadata_snapshot_name(&it.name)).max();
    match unfinished {
        UnfinishedWrite::Append(from) => {
            // A later snapshot shows that the mark is stale, and that the log was synced up to there.
            let from = newest.map_or(from, |(end, _)| from.max(end));
            let log = open_log(shard, LogState::Unsynced, Some(from)).await?;
            let end = log.machine().log_end();
            if end < from {
                return Err(damaged(format!("it was fsynced up to offset {from}, and is corrupt at offset {end}")));
            }
            log.close().await?;
        }
        UnfinishedWrite::Snapshot(end) => {
            let bases = Vec::from_iter(names.iter().filter_map(|it| base_of(&it.name)));
            if let Some(snapshot) = newest.filter(|(newest_end, _)| *newest_end == end)
                && !continues_snapshot(sys, &directory, &bases, snapshot).await?
            {
                let log = open_log(shard, LogState::Unsynced, None).await?;
                truncation::start_over_at(&log, end).await?;
                log.close().await?;
            }
        }
    }
    UnfinishedWrite::end(sys, &directory).await
}

/// Whether a segment may have a batch that the log before the load cannot have had. That log ended before the snapshot,
/// in an earlier epoch, or at the snapshot's end in another epoch. A damaged segment counts too.
async fn continues_snapshot<S: Sys>(
    sys: &S,
    directory: &Path,
    bases: &[Offset],
    (end, epoch): (Offset, LeaderEpoch),
) -> io::Result<bool> {
    // No checksum covers the epoch of a batch. A load clears this file only after it has removed the segments.
    let epochs = LeaderEpochFile::read(sys, directory).await?;
    let continues = |batch: &BatchHeader| {
        let its_end = batch.last_offset().plus(1);
        let its_epoch = batch.leader_epoch().max(epochs.epoch_of(batch.base_offset()).unwrap_or(LeaderEpoch::NONE));
        (its_end > end && its_epoch >= epoch) || (its_end, its_epoch) == (end, epoch)
    };
    for base in bases.iter().rev() {
        if !lacks_batch(sys, directory, *base, &continues).await? {
            return Ok(true);
        }
    }
    Ok(false)
}
