//! Prepares the data directories when the metadata is known for the first time, before any partition is opened.
//!
//! A broker of a cluster may wait long for that, and may be stopped meanwhile. Its clean shutdown file stays until
//! then, so that the controllers can still elect it after the next start. Stray partitions are detected here because no
//! log is open yet: later, a directory may belong to a topic that the catalog does not list yet.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use corelane_core::base::TopicId;
use corelane_core::log::names::{DirectoryStage, PartitionDirectory};
use corelane_core::metadata::METADATA_TOPIC_NAME;

use crate::catalog::Catalog;
use crate::error_hints::{StartError, WithRemedy, failed};
use crate::shard::{Shard, ShardSys};
use crate::storage::{CLEAN_SHUTDOWN, PartitionKey, remove_topics};
use crate::sys::Sys;

/// Deletes the partitions of the `removed` topics in all data directories, and renames the stray ones.
pub(crate) async fn prepare_directories<S: ShardSys>(shard: &Shard<S>, catalog: &Catalog, removed: &BTreeSet<TopicId>) {
    for root in shard.directories().online().map(|(_, directory)| &directory.path) {
        if let Err(error) = remove_topics(&shard.sys, root, removed).await {
            tracing::warn!(directory = %root.display(), %error, "files of a deleted topic could not be removed");
        }
        // A stray that stays does no harm: a new topic of its name finds the other topic id in it.
        if let Err(error) = put_strays_aside(&shard.sys, catalog, root).await {
            let error = WithRemedy(&error);
            tracing::warn!(directory = %root.display(), %error, "directories of unknown partitions could not be put aside");
        }
    }
}

/// Renames the directories of partitions that the metadata does not know, as Kafka does. They come from a deletion that
/// a crash interrupted, or were copied here. They are kept for the operator to inspect.
async fn put_strays_aside<S: ShardSys>(sys: &S, catalog: &Catalog, root: &Path) -> io::Result<()> {
    for entry in sys.list(root.to_owned()).await? {
        let Some(directory) = PartitionDirectory::parse(&entry.name).filter(|_| entry.is_directory) else { continue };
        let known = directory.topic == METADATA_TOPIC_NAME
            || catalog
                .topic_by_name(&directory.topic)
                .is_some_and(|t| catalog.holds(PartitionKey { topic: t.image.id, index: directory.partition }));
        if known || directory.stage != DirectoryStage::Live {
            continue;
        }
        put_aside(sys, root, &entry.name, directory, "the metadata does not know this partition").await?;
    }
    sys.sync_directory(root.to_owned()).await
}

/// Renames a directory that has the name of a partition, and not its log.
pub(super) async fn put_leftover_aside<S: ShardSys>(sys: &S, root: &Path, name: &str) {
    if let Some(directory) = PartitionDirectory::parse(name)
        && let Err(error) = put_aside(sys, root, name, directory, "this copy is empty or of a deleted topic").await
    {
        tracing::warn!(directory = %root.join(name).display(), %error, "directory could not be put aside");
    }
}

pub(super) async fn put_aside<S: Sys>(
    sys: &S,
    root: &Path,
    name: &str,
    directory: PartitionDirectory,
    why: &str,
) -> io::Result<()> {
    let unique = format!("{:016x}{:016x}", sys.random(), sys.random());
    let aside = PartitionDirectory { stage: DirectoryStage::Stray(unique), ..directory }.name();
    tracing::warn!(directory = name, aside, "{why}; its directory is put aside");
    sys.rename(root.join(name), root.join(aside)).await
}

/// Removes the record of a clean stop from all data directories, before anything is written to their logs.
pub(crate) async fn forget_clean_stop<S: ShardSys>(shard: &Shard<S>) -> Result<(), StartError> {
    for (_, directory) in shard.directories().online() {
        let root = &directory.path;
        let removed = match shard.sys.remove_file(root.join(CLEAN_SHUTDOWN)).await {
            Ok(()) => shard.sys.sync_directory(root.to_owned()).await,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        };
        match removed.map_err(|error| failed(root, "cannot be written", &error)) {
            Err(error) if *root != shard.settings.data_directory => directory.take_offline(&error),
            removed => removed?,
        }
    }
    Ok(())
}
