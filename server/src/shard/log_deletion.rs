//! Removes the logs that a shard no longer holds: those of deleted topics, and replicas that have moved away.
//!
//! The directory is renamed first, and its files are removed in the background. The rename waits for whatever writes to the log. A
//! publication of metadata waits [`SLOW_LOG_WAIT_MS_MAX`] for that. Until the rename, no other log of that name is opened.

use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use corelane_core::limits::SLOW_LOG_WAIT_MS_MAX;

use super::partitions::{OpenFailure, UnopenedLog};
use super::{Shard, ShardSys};
use crate::metadata::catalog::Catalog;
use crate::storage::directory::{remove_tree, rename_as_deleted};
use crate::storage::{PartitionKey, PartitionLog};

impl<S: ShardSys> Shard<S> {
    /// Deletes the logs of partitions that `before` still has.
    pub(super) async fn delete_logs(self: &Rc<Self>, before: &Catalog, keys: Vec<PartitionKey>) {
        // Order: all leave before anything waits, so that none gets into the checkpoints after its successor was opened.
        let gone: Vec<_> = keys.into_iter().map(|key| (key, self.partitions.remove(key))).collect();
        for (key, log) in gone {
            before.start.refused_logs.remove(&key);
            match log {
                Some(Ok(log)) => self.delete_open_log(log).await,
                Some(Err(UnopenedLog { place, cause: OpenFailure::Content })) => {
                    self.delete_refused_log(before, key, place).await;
                }
                Some(Err(_)) | None => {}
            }
        }
    }

    async fn delete_open_log(self: &Rc<Self>, log: Rc<PartitionLog<S>>) {
        self.give_up_roles(&log);
        self.directories[self.catalog().start.directories.place_of(&log)].remove_log();
        log.close_as_deleted();
        self.partitions.deletions.begin(log.key);
        self.catalog().start.names_in_deletion.add(log.name.clone());
        let this = Rc::clone(self);
        let deletion = async move {
            // Order: a change of role may still replace a file by its path.
            this.partitions.role_changes.ended(&log.key).await;
            let renamed = log.retire().await;
            this.catalog().start.names_in_deletion.remove(&log.name);
            this.partitions.deletions.end(log.key);
            this.remove_files(log.name.clone(), renamed);
        };
        self.finish_by(self.sys.now().plus_ms(SLOW_LOG_WAIT_MS_MAX), "deletion", Box::pin(deletion)).await;
    }

    /// The next topic of that name would be refused for the same files.
    async fn delete_refused_log(&self, before: &Catalog, key: PartitionKey, place: usize) {
        let Some(topic) = before.topic_by_id(key.topic) else { return };
        let root = &before.start.directories.0[place].path;
        let renamed = async {
            let directory = rename_as_deleted(&self.sys, root, &topic.image.name, key.index).await?;
            self.sys.sync_directory(root.clone()).await.map(|()| directory)
        };
        match renamed.await {
            // A topic that was tiered from its beginning has no files here.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => self.remove_files(topic.partition_name(key.index), renamed),
        }
    }

    fn remove_files(&self, name: String, renamed: io::Result<PathBuf>) {
        let sys = self.sys.clone();
        self.sys.spawn("delete log", async move {
            if let Err(error) = async { remove_tree(&sys, renamed?).await }.await {
                tracing::error!(partition = %name, %error, "files of a deleted topic could not be removed");
            }
        });
    }
}
