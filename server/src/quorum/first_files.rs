//! The files beside an empty metadata log: `bootstrap.checkpoint`, and the snapshot at offset 0.

use std::fmt::Display;
use std::io;

use corelane_control::controller::activation_records;
use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::log::names::metadata_snapshot_name;
use corelane_core::metadata::{MetadataImage, RecoveredMetadata, Replay, Voter, bootstrap_checkpoint, voters_snapshot};

use super::store;
use crate::error_hints::StartError;
use crate::shard::{Shard, ShardSys};

const BOOTSTRAP: &str = "bootstrap.checkpoint";

/// Reads the levels and users that `format` has stored in `bootstrap.checkpoint`, if that file exists.
pub(super) async fn read_bootstrap<S: ShardSys>(shard: &Shard<S>) -> Result<Option<MetadataImage>, StartError> {
    let path = shard.settings.data_directory.join(BOOTSTRAP);
    let broken = |error: &dyn Display| StartError(format!("{} cannot be used: {error}", path.display()));
    let Some(bytes) = shard.sys.read_file(path.clone()).await.map_err(|error| broken(&error))? else {
        return Ok(None);
    };
    let mut replay = Replay::new();
    // It has the form of a snapshot.
    replay.snapshot(&first_snapshot_name(), bytes).map_err(|error| broken(&error))?;
    Ok(Some(replay.image().clone()))
}

fn first_snapshot_name() -> String {
    metadata_snapshot_name(Offset(0), LeaderEpoch(0))
}

/// Writes the first snapshot with the voters, and `bootstrap.checkpoint` unless it exists.
///
/// Kafka 4.4 formats its records into the first snapshot. They move to `bootstrap.checkpoint`, where Kafka 4.3
/// expects them, before that snapshot is replaced. Otherwise the voters come first, so that
/// a crash leaves nothing that looks like `--no-initial-controllers`.
pub(super) async fn write<S: ShardSys>(
    shard: &Shard<S>,
    voters: &[Voter],
    found: &RecoveredMetadata,
    has_bootstrap: bool,
) -> io::Result<()> {
    let (sys, settings) = (&shard.sys, &shard.settings);
    let mut files = Vec::new();
    if found.formatted.is_some() || found.voters != voters {
        files.push((store::directory(shard).join(first_snapshot_name()), voters_snapshot(voters, sys.wall())));
    }
    if found.formatted.is_some() || !has_bootstrap {
        let records = activation_records(&MetadataImage::default(), found.formatted.as_ref(), &settings.config);
        files.push((settings.data_directory.join(BOOTSTRAP), bootstrap_checkpoint(&records, sys.wall())));
    }
    if found.formatted.is_some() {
        files.reverse();
    }
    for (path, contents) in files {
        sys.replace_file(&path, contents.map_err(io::Error::other)?).await?;
    }
    Ok(())
}
