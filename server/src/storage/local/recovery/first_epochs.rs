//! Completes the leader epochs at the start of a tiered log.
//!
//! A deletion of records trims the file of the epochs, and the checkpoint of the log's start follows later. After a
//! crash between the two, the log starts below its first epoch. It could then neither upload a segment nor remove one
//! that is copied. The batches still name their epochs.

use std::io;
use std::path::Path;

use corelane_core::base::{FilePosition, LeaderEpoch};
use corelane_core::limits::WALK_BYTES;
use corelane_core::log::epochs::LeaderEpochs;
use corelane_core::log::names::SegmentFileKind;
use corelane_core::log::read_plan::HeaderWalk;
use corelane_core::partition::Recovered;

use crate::storage::disk::path_of;
use crate::sys::{OpenMode, Sys};

/// Adds the epochs of the batches below the first entry. Changes nothing if one of them is corrupt or has no epoch.
///
/// # Errors
/// The disk cannot be read.
pub(in crate::storage::local) async fn restore_first_epochs<S: Sys>(
    sys: &S,
    directory: &Path,
    Recovered { segments, epochs, log_start, log_end, .. }: &mut Recovered,
) -> io::Result<()> {
    // Recovery drops an entry at the log's end, which a deletion of all records leaves.
    let end = epochs.entries().first().map_or(*log_end, |first| first.start_offset);
    if end <= *log_start {
        return Ok(());
    }
    let mut restored = LeaderEpochs::default();
    'segments: for segment in segments.iter().take_while(|segment| segment.base < end) {
        let log = sys.open(path_of(directory, segment.base, SegmentFileKind::Log), OpenMode::Read).await?;
        let mut position = FilePosition(0);
        while position.0 < segment.bytes {
            let chunk = sys.read_at(&log, position, WALK_BYTES).await?;
            let mut walk = HeaderWalk::new(&chunk, position);
            while walk.position().0 < segment.bytes
                && let Some(found) = walk.next_header()
            {
                match found {
                    Ok((batch, _)) if batch.base_offset >= end => break 'segments,
                    Ok((batch, _)) if batch.last_offset < *log_start => {}
                    Ok((batch, header)) if header.leader_epoch() >= LeaderEpoch(0) => {
                        restored.replay(header.leader_epoch(), batch.base_offset);
                    }
                    _ => return Ok(()),
                }
            }
            if walk.position() <= position {
                return Ok(());
            }
            position = walk.position();
            sys.pace().await;
        }
    }
    for entry in epochs.entries() {
        restored.assign(entry.epoch, entry.start_offset);
    }
    *epochs = restored;
    Ok(())
}
