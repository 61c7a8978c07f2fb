//! The directory of a partition: bound to a topic id when the log is opened, and renamed when the topic is deleted.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use corelane_core::base::{PartitionIndex, TopicId};
use corelane_core::log::names::{DirectoryStage, PartitionDirectory, SegmentFile, SegmentFileKind};
use corelane_core::log::partition_metadata::PartitionMetadata;
use corelane_core::replication::PartitionKey;

use super::Disk;
use super::reserve_file::{Priority, Reserve};
use super::segment_files::remove_all;
use super::unusable::unusable_log;
use crate::sys::Sys;

pub(crate) const PARTITION_METADATA: &str = "partition.metadata";

/// Makes sure that the directory exists and belongs to this topic. A directory of another topic that had the same name
/// is renamed, never overwritten.
pub(in crate::storage) async fn ensure_owned<S: Sys>(
    sys: &S,
    disk: &Disk<S>,
    topic: &str,
    key: PartitionKey,
    directory: &Path,
) -> io::Result<()> {
    let metadata = directory.join(PARTITION_METADATA);
    if let Some(bytes) = sys.read_file(metadata.clone()).await? {
        let text = String::from_utf8_lossy(&bytes);
        match PartitionMetadata::parse(&text) {
            Ok(found) if found.topic_id == key.topic => return Ok(()),
            Ok(found) => {
                let stage = DirectoryStage::Stray(unique(sys));
                let aside = PartitionDirectory { topic: topic.to_owned(), partition: key.index, stage };
                let aside = disk.directory().path.join(aside.name());
                tracing::warn!(directory = %directory.display(), topic_id = %found.topic_id, aside = %aside.display(),
                    "directory belongs to another topic and is put aside");
                sys.rename(directory.to_owned(), aside).await?;
            }
            // A crash can leave the file empty. It is written before the first record.
            Err(_) if bytes.is_empty() => {}
            Err(error) => {
                let message =
                    format!("{}: {error}; remove the file if the directory belongs to {topic}", metadata.display());
                return Err(unusable_log(message));
            }
        }
    }
    sys.create_directory(directory.to_owned()).await?;
    let text = PartitionMetadata { topic_id: key.topic }.to_text();
    sys.replace_file(&metadata, Bytes::from(text)).await?;
    disk.sync_names(sys).await
}

/// Whether a directory has a segment, and does not belong to another topic of the same name.
pub(crate) async fn has_log<S: Sys>(sys: &S, directory: &Path, key: PartitionKey) -> io::Result<bool> {
    let entries = match sys.list(directory.to_owned()).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries?,
    };
    let mut files = entries.iter().filter_map(|entry| SegmentFile::parse(&entry.name));
    Ok(files.any(|file| file.kind == SegmentFileKind::Log) && !is_of_other_topic(sys, directory, key).await?)
}

/// Turns a unique id into the stage, deleted or stray, of a directory whose partition is gone. A start removes only
/// deleted directories.
pub(crate) type Fate = fn(String) -> DirectoryStage;

/// Renames the directory of a partition in `root` to the stage that `fate` gives, and returns its new path.
pub(in crate::storage) async fn rename_as<S: Sys>(
    sys: &S,
    root: &Path,
    topic: &str,
    index: PartitionIndex,
    fate: Fate,
) -> io::Result<PathBuf> {
    let live = PartitionDirectory::live(topic, index);
    let from = root.join(live.name());
    let to = root.join(PartitionDirectory { stage: fate(unique(sys)), ..live }.name());
    // The longer name may need another block in the data directory.
    Reserve::beside(sys, &from, Priority::MetadataLog).write(|| sys.rename(from.clone(), to.clone())).await?;
    Ok(to)
}

/// Renames the directory of a deleted log that was never opened, and returns its new path. `None` if there is no
/// directory, or if it belongs to another topic of that name.
pub(crate) async fn retire_refused<S: Sys>(
    sys: &S,
    root: &Path,
    topic: &str,
    key: PartitionKey,
    fate: Fate,
) -> io::Result<Option<PathBuf>> {
    let directory = root.join(PartitionDirectory::live(topic, key.index).name());
    if is_of_other_topic(sys, &directory, key).await? {
        return Ok(None);
    }
    match rename_as(sys, root, topic, key.index, fate).await {
        Ok(deleted) => sys.sync_directory(root.to_owned()).await.map(|()| Some(deleted)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Removes the partitions of topics that were deleted while this node was down. No log may be open.
pub(crate) async fn remove_topics<S: Sys>(sys: &S, root: &Path, removed: &BTreeSet<TopicId>) -> io::Result<()> {
    if removed.is_empty() {
        return Ok(());
    }
    let entries = sys.list(root.to_owned()).await?;
    let folders = entries.iter().filter(|it| it.is_directory).filter_map(|it| PartitionDirectory::parse(&it.name));
    for folder in folders.filter(|folder| folder.stage == DirectoryStage::Live) {
        let metadata = sys.read_file(root.join(folder.name()).join(PARTITION_METADATA)).await?.unwrap_or_default();
        if PartitionMetadata::parse(&String::from_utf8_lossy(&metadata)).is_ok_and(|it| removed.contains(&it.topic_id))
        {
            let deleted = rename_as(sys, root, &folder.topic, folder.partition, DirectoryStage::Deleted).await?;
            // Order: if a crash undid the rename, a folder without its topic id would be taken for the log of the next
            // topic of that name.
            sys.sync_directory(root.to_owned()).await?;
            remove_tree(sys, deleted).await?;
        }
    }
    Ok(())
}

/// Removes a partition's directory and the files in it.
pub(crate) async fn remove_tree<S: Sys>(sys: &S, directory: PathBuf) -> io::Result<()> {
    // Another task may remove some of the files at the same time, such as those of deleted segments.
    let files = sys.list(directory.clone()).await?;
    remove_all(sys, files.into_iter().map(|entry| directory.join(entry.name))).await?;
    sys.remove_directory(directory).await
}

/// A random id that makes the name of a renamed directory unique.
pub(super) fn unique<S: Sys>(sys: &S) -> String {
    format!("{:016x}{:016x}", sys.random(), sys.random())
}

async fn is_of_other_topic<S: Sys>(sys: &S, directory: &Path, key: PartitionKey) -> io::Result<bool> {
    let metadata = sys.read_file(directory.join(PARTITION_METADATA)).await?.unwrap_or_default();
    Ok(PartitionMetadata::parse(&String::from_utf8_lossy(&metadata)).is_ok_and(|found| found.topic_id != key.topic))
}
