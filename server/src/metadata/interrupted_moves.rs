//! Finishes or undoes the moves between data directories that a crash has interrupted, before any log is opened.
//!
//! `docs/internals/disk-moves.md` has the table of cases.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use corelane_core::base::TopicId;
use corelane_core::log::partition_metadata::PartitionMetadata;

use super::first_publication::put_aside;
use crate::catalog::{Catalog, Topic};
use crate::storage::{
    DiskId, Location, LogDirectory, MoveFolder, NodeStorage, PARTITION_METADATA, PartitionKey, has_log, rename_folder,
};
use crate::sys::Sys;

/// Leaves each log with only its live folder, or gives it a location that refuses it.
pub(super) async fn settle<S: Sys>(sys: &S, storage: &NodeStorage, catalog: &Catalog, removed: &BTreeSet<TopicId>) {
    let mut logs: Vec<Leftovers<'_>> = Vec::new();
    for (disk, directory) in storage.directories.online() {
        for folder in &directory.move_folders {
            let Some((key, topic)) = identify(sys, catalog, removed, folder).await else { continue };
            match logs.iter_mut().find(|log| log.key == key) {
                Some(log) => log.folders.push(Leftover { disk, folder }),
                None => logs.push(Leftovers { key, topic, folders: vec![Leftover { disk, folder }] }),
            }
        }
    }
    for log in logs {
        match log.find_live(sys, storage).await {
            Ok(live) => log.delete(sys, storage, live).await,
            Err(error) => log.refuse(storage, &error),
        }
    }
}

/// Returns the replica that a folder belongs to. If this broker has none, the folder is deleted or put aside.
async fn identify<'a, S: Sys>(
    sys: &S,
    catalog: &'a Catalog,
    removed: &BTreeSet<TopicId>,
    folder: &MoveFolder,
) -> Option<(PartitionKey, &'a Topic)> {
    let read = sys.read_file(folder.path().join(PARTITION_METADATA)).await;
    // Our copies get this file before any record.
    let is_empty = folder.is_copy() && folder.is_ours() && matches!(read, Ok(None));
    let id = topic_id(read.ok().flatten());
    // Prefer the topic id, because the folder's name may have a shortened topic name.
    let topic = id.map_or_else(|| catalog.topic_by_name(&folder.name.topic), |id| catalog.topic_by_id(id));
    let found = topic.map(|topic| (PartitionKey { topic: topic.image.id, index: folder.name.partition }, &**topic));
    let cleared = match found {
        Some((key, _)) if catalog.holds(key) && !is_empty => return found,
        _ if is_empty || id.is_some_and(|id| removed.contains(&id)) => folder.delete(sys).await,
        _ => {
            let why = "this broker no longer has the replica of an interrupted move";
            put_aside(sys, &folder.root, &folder.name.name(), folder.name.clone(), why).await
        }
    };
    warn_if_left(folder, cleared);
    None
}

fn topic_id(metadata: Option<Bytes>) -> Option<TopicId> {
    PartitionMetadata::parse(&String::from_utf8_lossy(&metadata?)).ok().map(|it| it.topic_id)
}

fn warn_if_left(folder: &MoveFolder, cleared: io::Result<()>) {
    if let Err(error) = cleared {
        tracing::warn!(folder = %folder.path().display(), %error, "this folder of a move could not be removed");
    }
}

/// The folders that the moves of one log have left, with their data directories.
struct Leftovers<'a> {
    key: PartitionKey,
    topic: &'a Topic,
    folders: Vec<Leftover<'a>>,
}

struct Leftover<'a> {
    disk: DiskId,
    folder: &'a MoveFolder,
}

impl Leftovers<'_> {
    fn retired(&self) -> impl Iterator<Item = &MoveFolder> {
        self.folders.iter().map(|it| it.folder).filter(|folder| !folder.is_copy())
    }

    /// Returns the folder that has all records. A copy becomes that one if its move was committed.
    async fn find_live<S: Sys>(&self, sys: &S, storage: &NodeStorage) -> io::Result<PathBuf> {
        let name = self.topic.partition_name(self.key.index);
        let mut found = Vec::new();
        let mut without_segments = None;
        for (_, directory) in storage.directories.online() {
            // Order: after a kill, a loss of power could still undo the renames that this decision rests on.
            sys.sync_directory(directory.path.clone()).await?;
            let folder = directory.path.join(&name);
            if has_log(sys, &folder, self.key).await? {
                found.push(folder);
            } else if topic_id(sys.read_file(folder.join(PARTITION_METADATA)).await?) == Some(self.key.topic) {
                without_segments = Some(folder);
            }
        }
        // A crash can take the only segment of a source that is new, or is being truncated.
        let are_all_online = !storage.directories.all().iter().any(LogDirectory::is_offline);
        let is_committed = |copy: &&MoveFolder| copy.is_copy() && self.retired().any(|it| it.id() == copy.id());
        let committed = self.folders.iter().map(|it| it.folder).find(is_committed);
        // After a move is committed, only a follower can lose all its segments, through a truncation.
        let may_follow = self.topic.image.partition(self.key.index).is_some_and(|it| it.replicas.len() > 1);
        let may_be_empty = committed.is_none() && (may_follow || self.retired().next().is_none());
        if found.is_empty() && are_all_online && may_be_empty {
            found.extend(without_segments);
        }
        let live = match (found.pop(), committed) {
            (Some(live), _) => live,
            (None, Some(copy)) => {
                let live = copy.root.join(&name);
                rename_folder(sys, &copy.path(), &live).await?;
                sys.sync_directory(copy.root.clone()).await?;
                live
            }
            (None, None) => return Err(io::Error::other("the other folder of the move is missing")),
        };
        if let Some(other) = found.pop() {
            return Err(io::Error::other(format!("there are logs in {} and {}", other.display(), live.display())));
        }
        for retired in self.retired() {
            if sys.read_file(retired.mark_in(&live)).await?.is_none() {
                return Err(io::Error::other(format!("{} did not come from that move", live.display())));
            }
        }
        Ok(live)
    }

    async fn delete<S: Sys>(&self, sys: &S, storage: &NodeStorage, live: PathBuf) {
        tracing::info!(folder = %live.display(), "a move between data directories was interrupted; this is the log");
        for Leftover { disk, folder } in &self.folders {
            if folder.is_copy() {
                storage.moves.note_interrupted(self.key, *disk);
                warn_if_left(folder, folder.delete(sys).await);
            } else if has_log(sys, &live, self.key).await.unwrap_or(false) {
                warn_if_left(folder, folder.delete_with_mark(sys, &live).await);
            } else {
                let why = "a moved log has no segment, so the source of its move is kept";
                warn_if_left(folder, put_aside(sys, &folder.root, &folder.name.name(), folder.name.clone(), why).await);
            }
        }
    }

    fn refuse(&self, storage: &NodeStorage, error: &io::Error) {
        let folders = Vec::from_iter(self.folders.iter().map(|it| it.folder.path().display().to_string()));
        let refusal = format!(
            "an interrupted move between data directories has left {}, which may lack records, and {error}. Bring back \
             any missing disk, and start the broker again. Otherwise stop it, and move such folders out of the data \
             directories; if no other replica has the records, keep the best one under the name {}",
            folders.join(" and "),
            self.topic.partition_name(self.key.index)
        );
        let first = self.folders[0].disk;
        // Keep the checkpoint entries in every directory, because the operator may put the log into any of them.
        for (disk, directory) in storage.directories.online() {
            if disk != first && directory.checkpoints.has(&self.topic.image.name, self.key.index) {
                directory.shared.duplicates.add((self.topic.image.name.to_string(), self.key.index));
            }
        }
        let location = Location { directory: Some(first), is_of_start: true, refusal: Some(refusal) };
        storage.locations.set(self.key, location);
    }
}
