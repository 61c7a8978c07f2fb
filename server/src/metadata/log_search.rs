//! Searches the data directories for the log of each partition, once at each start.
//!
//! | the log is in | and | result |
//! | --- | --- | --- |
//! | one directory | | it is opened there, also after a move by hand |
//! | several | | it is refused: either copy may have records that the other lacks |
//! | none | a directory cannot be read | it is refused: an empty log would hide the one that may be there |
//! | none | all can be read | it is new or [lost](crate::services::lost_logs) |

use std::collections::BTreeSet;

use corelane_core::compact::CompactCollect;
use corelane_core::metadata::{Partition, directory};

use crate::catalog::{Catalog, Topic};
use crate::shard::{Shard, ShardSys};
use crate::storage::{DiskId, Location, PartitionKey, has_log};

/// Sets the location of every log of the first catalog.
pub(super) async fn locate_logs<S: ShardSys>(shard: &Shard<S>, catalog: &Catalog) {
    let has_choice = shard.directories().of_partitions().count() > 1;
    let search = if has_choice { Some(Search::begin(shard).await) } else { None };
    for topic in catalog.topics() {
        for (index, partition) in topic.image.partitions() {
            let key = PartitionKey { topic: topic.image.id, index };
            // An interrupted move may have refused the log.
            if !catalog.holds(key) || shard.node().storage.locations.get(key).refusal.is_some() {
                continue;
            }
            let (directory, refusal) = match &search {
                Some(search) => search.locate(topic, key, partition).await,
                None => (None, None),
            };
            shard.node().storage.locations.set(key, Location { directory, is_of_start: true, refusal });
        }
    }
}

struct Search<'a, S: ShardSys> {
    shard: &'a Shard<S>,
    /// The data directories that could be read.
    listings: Vec<Listing>,
    /// The first data directory that could not be read.
    unreadable: Option<DiskId>,
}

/// The names in one data directory.
struct Listing {
    disk: DiskId,
    names: BTreeSet<String>,
}

impl<'a, S: ShardSys> Search<'a, S> {
    async fn begin(shard: &'a Shard<S>) -> Self {
        let mut search = Self { shard, listings: Vec::new(), unreadable: None };
        for (disk, directory) in shard.directories().of_partitions() {
            if !directory.is_offline() {
                match shard.storage.open_files.retry(&shard.sys, || shard.sys.list(directory.path.clone())).await {
                    Ok(entries) => search
                        .listings
                        .push(Listing { disk, names: entries.into_iter().map(|it| it.name).collect_set() }),
                    Err(error) => directory.take_offline(&error),
                }
            }
            if directory.is_offline() {
                search.unreadable.get_or_insert(disk);
            }
        }
        search
    }

    /// Returns the data directory of a log, and the reason to refuse it.
    async fn locate(
        &self,
        topic: &Topic,
        key: PartitionKey,
        partition: &Partition,
    ) -> (Option<DiskId>, Option<String>) {
        let directories = self.shard.directories();
        let name = topic.partition_name(key.index);
        let copies = self.copies(&name, key).await;
        match (copies.as_slice(), self.unreadable) {
            ([], Some(unreadable)) if !self.is_new(partition) => {
                let refusal = format!(
                    "the log may be in {}, which is offline; correct its error and start the broker again. \
                     If you take it out of log.dirs instead, its partitions without another replica begin empty",
                    directories[unreadable].path.display()
                );
                (Some(unreadable), Some(refusal))
            }
            ([], _) => (None, None),
            ([only], _) => (Some(*only), None),
            ([first, others @ ..], _) => {
                for other in others {
                    directories[*other].shared.duplicates.add((topic.image.name.to_string(), key.index));
                }
                let folders = copies.iter().map(|disk| directories[*disk].path.join(&name).display().to_string());
                let refusal = format!(
                    "the partition has a log in {}; stop the broker, compare them with `corelane log dump`, and move \
                     all but one out of the data directories",
                    folders.collect::<Vec<_>>().join(" and in ")
                );
                (Some(*first), Some(refusal))
            }
        }
    }

    /// The data directories that have the log. A folder without segments, or of a deleted topic, is no copy.
    async fn copies(&self, name: &str, key: PartitionKey) -> Vec<DiskId> {
        let listed = self.listings.iter().filter(|it| it.names.contains(name));
        let listed: Vec<DiskId> = listed.map(|it| it.disk).collect();
        if listed.len() == 1 && self.unreadable.is_none() {
            return listed;
        }
        let mut copies = Vec::new();
        for disk in listed {
            let root = &self.shard.directories()[disk].path;
            if has_log(&self.shard.sys, &root.join(name), key).await.unwrap_or(true) {
                copies.push(disk);
            } else {
                // Kafka does not start with two folders of one name.
                super::first_publication::put_leftover_aside(&self.shard.sys, root, name).await;
            }
        }
        copies
    }

    /// Whether the replica was assigned while the node was away, so that nobody counts on its records.
    fn is_new(&self, partition: &Partition) -> bool {
        let node = self.shard.settings.config.node_id;
        let is_placeable = |id| id == directory::UNASSIGNED || self.shard.directories().ids().contains(&id);
        partition.replicas.len() > 1
            && !partition.counts_on(node)
            && partition.assigned_directory(node).is_some_and(is_placeable)
    }
}
