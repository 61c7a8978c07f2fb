//! Chooses the data directory of a new log.

use std::rc::Rc;

use corelane_core::base::{ShardId, Uuid};
use corelane_core::limits::DIRECTORY_EVEN_PERCENT;

use super::Disk;
use super::directories::{DiskId, LogDirectory};
use crate::sys::Sys;
use crate::task_sync::all_of;

/// Prefers the disks without a cordon that take records, then the `wanted` one, then the emptiest, then the one on
/// which this shard has the fewest logs. The planner [names a wanted disk](corelane_control::planner::arrivals) unless
/// the replica fits on all of them.
pub(in crate::storage) async fn choose_disk<S: Sys>(sys: &S, disks: &[Rc<Disk<S>>], wanted: Option<Uuid>) -> DiskId {
    let usable = Vec::from_iter(disks.iter().filter(|disk| disk.directory().has_partitions));
    if let [only] = *usable {
        return only.id;
    }
    let free = all_of(usable.iter().map(|disk| disk.directory().free_percent(sys)).collect()).await;
    let mut ranked = Vec::from_iter(usable.into_iter().zip(free).map(|(disk, free)| Candidate {
        disk,
        drawbacks: Drawbacks::of(disk.directory(), free, wanted),
        free_percent: free.unwrap_or(0),
    }));
    let fewest = ranked.iter().map(|it| it.drawbacks).min();
    ranked.retain(|it| Some(it.drawbacks) == fewest);
    let most_free = ranked.iter().map(|it| it.free_percent).max().unwrap_or(0);
    ranked.retain(|it| most_free - it.free_percent <= DIRECTORY_EVEN_PERCENT);
    // Shards begin at different directories, so that their first logs do not meet in one.
    let ShardId(shard) = sys.shard();
    let rotated = |id: DiskId| (id.index() + usize::from(shard)) % disks.len();
    let best = ranked.into_iter().map(|it| it.disk).min_by_key(|disk| (disk.logs(), rotated(disk.id)));
    best.map_or(DiskId::METADATA, |disk| disk.id)
}

struct Candidate<'a, S: Sys> {
    disk: &'a Disk<S>,
    drawbacks: Drawbacks,
    free_percent: u64,
}

/// The reasons against a disk. An earlier one outweighs all later ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Drawbacks {
    is_offline: bool,
    has_failed_probe: bool,
    is_cordoned: bool,
    takes_no_records: bool,
    is_below_floor: bool,
    is_unwanted: bool,
}

impl Drawbacks {
    fn of(directory: &LogDirectory, free_percent: Option<u64>, wanted: Option<Uuid>) -> Self {
        Self {
            is_offline: directory.is_offline(),
            has_failed_probe: directory.has_failed_probe(),
            is_cordoned: directory.is_cordoned(),
            takes_no_records: free_percent.is_none(),
            is_below_floor: directory.is_below_floor(),
            is_unwanted: Some(directory.id) != wanted,
        }
    }
}
