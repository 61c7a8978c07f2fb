//! Names and removes the folders that a move of a log between data directories uses.

use std::io;
use std::path::{Path, PathBuf};

use corelane_core::log::names::{DirectoryStage, PartitionDirectory};

use super::folders::{remove_tree, unique};
use super::reserve_file::{Priority, Reserve};
use super::segment_files::remove_all;
use crate::sys::Sys;

/// Marks a folder as ours. The ids of Kafka's copies, and of other stray folders, have only hex digits.
const ID_PREFIX: &str = "move";

/// An empty file that marks a copy as incomplete. The files of such a copy may end at any byte.
pub(in crate::storage) const UNFINISHED: &str = "corelane-unfinished";

/// The copy or the retired source of a move.
#[derive(Clone, Debug)]
pub(crate) struct MoveFolder {
    pub(crate) root: PathBuf,
    pub(crate) name: PartitionDirectory,
}

impl MoveFolder {
    pub(in crate::storage) fn new_copy<S: Sys>(sys: &S, root: &Path, live: PartitionDirectory) -> Self {
        let stage = DirectoryStage::Future(format!("{ID_PREFIX}{}", &unique(sys)[ID_PREFIX.len()..]));
        Self { root: root.to_owned(), name: PartitionDirectory { stage, ..live } }
    }

    /// The name that the source of this copy gets when it is retired. It ends in `-stray`, because any start would
    /// remove a `-delete` folder.
    pub(crate) fn retired_in(&self, root: &Path) -> Self {
        let stage = DirectoryStage::Stray(self.id().to_owned());
        Self { root: root.to_owned(), name: PartitionDirectory { stage, ..self.name.clone() } }
    }

    /// Recognises an entry of a data directory.
    pub(crate) fn parse(root: &Path, name: &str) -> Option<Self> {
        let folder = Self { name: PartitionDirectory::parse(name)?, root: root.to_owned() };
        let is_retired = matches!(folder.name.stage, DirectoryStage::Stray(_)) && folder.is_ours();
        (folder.is_copy() || is_retired).then_some(folder)
    }

    pub(crate) fn id(&self) -> &str {
        match &self.name.stage {
            DirectoryStage::Future(id) | DirectoryStage::Stray(id) | DirectoryStage::Deleted(id) => id,
            DirectoryStage::Live => "",
        }
    }

    pub(crate) fn is_copy(&self) -> bool {
        matches!(self.name.stage, DirectoryStage::Future(_))
    }

    pub(crate) fn is_ours(&self) -> bool {
        self.id().starts_with(ID_PREFIX)
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.root.join(self.name.name())
    }

    /// The empty file in a log's `folder` which shows that the log came from this move.
    pub(crate) fn mark_in(&self, folder: &Path) -> PathBuf {
        folder.join(format!("corelane-{}", self.id()))
    }

    /// Deletes the folder, if it exists.
    pub(crate) async fn delete<S: Sys>(&self, sys: &S) -> io::Result<()> {
        let deleted = PartitionDirectory { stage: DirectoryStage::Deleted(unique(sys)), ..self.name.clone() };
        let deleted = self.root.join(deleted.name());
        match rename_folder(sys, &self.path(), &deleted).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            renamed => renamed?,
        }
        // Order: a crash must not bring a partly deleted folder back under its old name.
        sys.sync_directory(self.root.clone()).await?;
        remove_tree(sys, deleted).await
    }

    /// Deletes a retired source whose log is in `live`.
    pub(crate) async fn delete_with_mark<S: Sys>(&self, sys: &S, live: &Path) -> io::Result<()> {
        self.delete(sys).await?;
        remove_all(sys, [self.mark_in(live)]).await
    }
}

/// Renames a folder within its data directory, also on a full disk.
pub(crate) async fn rename_folder<S: Sys>(sys: &S, from: &Path, to: &Path) -> io::Result<()> {
    Reserve::beside(sys, from, Priority::MetadataLog).write(|| sys.rename(from.to_owned(), to.to_owned())).await
}
