//! Removes the logs that a shard no longer holds: those of deleted topics, and replicas that have moved away.
//!
//! The directory is renamed first, and its files are removed in the background. The rename waits for pending writes to
//! the log. A publication of metadata waits only [a while](super::slow_logs) for that, and only if the topic is
//! deleted. Until the rename, no other log of that name is opened.
//!
//! An offline replica that has moved away is kept as a stray. It could not be compared with its leader, so it may have
//! the only copy of records that an unclean election has lost.

use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use corelane_core::log::names::DirectoryStage;

use super::Services;
use super::log_opening::{OpenError, Opened};
use super::slow_logs::{class_for, in_paced_task, while_progressing};
use crate::catalog::{Catalog, Topic};
use crate::shard::ShardSys;
use crate::shard::partitions::{OpenFailure, UnopenedLog};
use crate::storage::{
    DiskId, Fate, LogDirectories, PartitionKey, PartitionLog, State, remove_tree, retire_refused, unusable,
};
use crate::sys::Class;

/// A log that has left its shard, and whose directory is still to be renamed.
struct Deletion<S: ShardSys> {
    key: PartitionKey,
    name: String,
    files: Files<S>,
    is_kept: bool,
}

enum Files<S: ShardSys> {
    Open(Rc<PartitionLog<S>>),
    Refused {
        /// The data directories that have a copy.
        roots: Vec<PathBuf>,
        topic: String,
    },
    /// The log could not be created. The next topic of its name, or the next start, puts its remains aside.
    Unopened,
}

impl<S: ShardSys> Files<S> {
    fn refused(directories: &LogDirectories, disk: DiskId, topic: &Topic, key: PartitionKey) -> Self {
        let name = (topic.image.name.to_string(), key.index);
        let mut roots = Vec::new();
        for (other, directory) in directories.online() {
            if other == disk || directory.shared.duplicates.contains(&name) {
                directory.shared.duplicates.remove(&name);
                roots.push(directory.path.clone());
            }
        }
        Self::Refused { roots, topic: name.0 }
    }
}

impl<S: ShardSys> Services<S> {
    /// Deletes the logs of partitions that `before` still has. The caller holds the mutex of publications.
    pub(crate) async fn delete_logs(self: &Rc<Self>, before: &Catalog, keys: Vec<PartitionKey>) {
        Rc::clone(self).delete_all(self.begin_deletions(before, keys, false).await).await;
    }

    /// Deletes the logs of replicas that have moved away, without waiting for the disk.
    pub(super) async fn delete_in_background(self: &Rc<Self>, before: &Catalog, keys: Vec<PartitionKey>) {
        let gone = self.begin_deletions(before, keys, true).await;
        if !gone.is_empty() {
            self.shard.sys.spawn_as(Class::Light, "deletions", Rc::clone(self).delete_all(gone));
        }
    }

    async fn delete_all(self: Rc<Self>, gone: Vec<Deletion<S>>) {
        let this = Rc::clone(&self);
        let class = class_for(gone.len());
        let delete = move |deletion| {
            in_paced_task(&this.shard.sys, class, "deletions", Box::pin(Rc::clone(&this).delete(deletion)))
        };
        while_progressing(&self.shard.sys, "deletions", gone, delete).await;
    }

    async fn begin_deletions(&self, before: &Catalog, keys: Vec<PartitionKey>, have_moved: bool) -> Vec<Deletion<S>> {
        // Order: remove all logs before the publication goes on, so that none is checkpointed after its successor was
        // opened.
        let mut begun = Vec::with_capacity(keys.len());
        for key in keys {
            self.shard.sys.pace_small_step().await;
            begun.extend(self.begin_deletion(before, key, have_moved));
        }
        begun
    }

    fn begin_deletion(&self, before: &Catalog, key: PartitionKey, has_moved: bool) -> Option<Deletion<S>> {
        let log = self.shard.partitions.remove(key);
        if self.shard.partitions.end_opening(key) {
            // The task that opens the log calls `delete_late`.
            self.shard.partitions.deletions.begin(key);
            self.shard.node().logs.names_in_deletion.add(before.topic_by_id(key.topic)?.partition_name(key.index));
            return None;
        }
        self.shard.node().logs.refused.remove(&key);
        self.shard.node().storage.locations.remove(key);
        self.shard.node().storage.moves.cancel(key);
        let log = log?;
        let is_offline = match &log {
            Ok(log) => {
                log.state() == State::Fenced || log.is_refused() || self.shard.directories()[log.disk()].is_broken()
            }
            Err(unopened) => unopened.cause == OpenFailure::Content,
        };
        let (name, files) = match log {
            Ok(log) => {
                self.give_up_roles(&log);
                (log.name.clone(), self.close_files(log))
            }
            // The next topic of that name would be refused for the same files, and a full disk needs their space.
            Err(
                UnopenedLog { disk, cause: OpenFailure::Content | OpenFailure::Lost, .. }
                | UnopenedLog { disk, lacks_space: true, .. },
            ) => {
                let topic = before.topic_by_id(key.topic)?;
                (topic.partition_name(key.index), Files::refused(self.shard.directories(), disk, topic, key))
            }
            Err(_) => return None,
        };
        self.shard.partitions.deletions.begin(key);
        self.shard.node().logs.names_in_deletion.add(name.clone());
        Some(Deletion { key, name, files, is_kept: has_moved && is_offline })
    }

    /// Deletes a log that left the shard while it was being opened.
    pub(super) fn delete_late(self: &Rc<Self>, key: PartitionKey, topic: &Topic, opened: Opened<S>) {
        self.shard.node().storage.locations.remove(key);
        let files = match opened {
            Ok(log) => self.close_files(log),
            Err(OpenError { disk, error }) if unusable::is_unusable_log(&error) => {
                Files::refused(self.shard.directories(), disk, topic, key)
            }
            Err(_) => Files::Unopened,
        };
        let name = topic.partition_name(key.index);
        let deletion = Deletion { key, name, files, is_kept: false };
        self.shard.sys.spawn_as(Class::Light, "deletions", Rc::clone(self).delete(deletion));
    }

    fn close_files(&self, log: Rc<PartitionLog<S>>) -> Files<S> {
        self.shard.storage.disk(log.disk()).remove_log();
        log.close_as_deleted();
        Files::Open(log)
    }

    async fn delete(self: Rc<Self>, Deletion { key, name, files, is_kept }: Deletion<S>) {
        let fate: Fate = if is_kept { DirectoryStage::Stray } else { DirectoryStage::Deleted };
        // Order: a change of role may still replace a file by its path.
        self.shard.partitions.role_changes.ended(&key).await;
        let mut renamed = Vec::new();
        match files {
            Files::Open(log) => {
                let disk = log.disk();
                let is_awaited =
                    || self.shard.catalog().topic_by_name(&log.topic).is_some_and(|it| it.image.id != key.topic);
                let retired = log.retire(self.shard.partitions.error_for_absent(key), fate);
                renamed.push(self.watch_folder(disk, is_awaited, retired).await);
            }
            Files::Refused { roots, topic } => {
                for root in roots {
                    renamed.extend(retire_refused(&self.shard.sys, &root, &topic, key, fate).await.transpose());
                }
            }
            Files::Unopened => {}
        }
        self.shard.node().logs.names_in_deletion.remove(&name);
        self.shard.partitions.deletions.end(key);
        for renamed in renamed {
            match renamed {
                _ if !is_kept => self.remove_files(name.clone(), renamed),
                Ok(folder) => tracing::warn!(folder = %folder.display(),
                    "an offline replica has moved to another broker; its files are kept"),
                Err(error) => tracing::warn!(partition = %name, %error,
                    "an offline replica has moved to another broker; the next start puts its files aside"),
            }
        }
    }

    fn remove_files(&self, name: String, renamed: io::Result<PathBuf>) {
        let sys = self.shard.sys.clone();
        self.shard.sys.spawn_as(Class::Background, "delete log", async move {
            if let Err(error) = async { remove_tree(&sys, renamed?).await }.await {
                tracing::error!(partition = %name, %error, "files of a deleted topic could not be removed");
            }
        });
    }
}
