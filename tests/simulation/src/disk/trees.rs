//! Whole directories: an operator copies, removes and restores them, and their device can fail.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::names::Inode;
use super::{Disk, Operation, device_error};

/// A copy of a directory. Folders have no contents, and stand before their entries.
pub struct TreeCopy(Vec<(PathBuf, Option<Bytes>)>);

/// A directory in which every operation fails with EIO.
#[derive(Debug)]
pub(super) struct FailedDirectory {
    root: PathBuf,
    inodes: BTreeSet<Inode>,
}

impl Disk {
    /// A path and everything below it, with each folder before its entries.
    fn walk(&self, root: &Path) -> Vec<(PathBuf, Inode)> {
        let Ok(inode) = self.names.find(root) else { return Vec::new() };
        let below = self.names.list(inode).into_iter().flatten().flat_map(|(name, _)| self.walk(&root.join(name)));
        [(root.to_owned(), inode)].into_iter().chain(below).collect()
    }

    /// Copies a directory at one instant, as a snapshot of the file system does.
    pub(crate) fn copy_tree(&self, root: &Path) -> TreeCopy {
        let contents = |inode| (!self.names.is_directory(inode)).then(|| self.read(inode, 0, usize::MAX));
        TreeCopy(self.walk(root).into_iter().map(|(path, inode)| (path, contents(inode))).collect())
    }

    pub(crate) fn remove_tree(&mut self, root: &Path) {
        for (path, _) in self.walk(root).into_iter().rev() {
            self.put(&path, None).expect("its folder goes later");
        }
    }

    /// Durably replaces a directory by its copy.
    pub(crate) fn restore_tree(&mut self, copy: TreeCopy) {
        if let Some((root, _)) = copy.0.first() {
            self.remove_tree(root);
        }
        for (path, contents) in copy.0 {
            let made = if contents.is_some() { self.put(&path, contents) } else { self.make_directory(&path) };
            made.expect("its folder came earlier");
        }
    }

    pub(crate) fn set_failed_directory(&mut self, root: Option<&Path>) {
        let inodes = |root| self.walk(root).into_iter().map(|(_, inode)| inode).collect();
        self.failed_directory = root.map(|root| FailedDirectory { root: root.to_owned(), inodes: inodes(root) });
    }

    pub(crate) fn has_failed_directory(&self) -> bool {
        self.failed_directory.is_some()
    }

    /// Fails for a path in the failed directory.
    pub(crate) fn reach_path(&self, path: &Path) -> io::Result<()> {
        let fails = self.failed_directory.as_ref().is_some_and(|failed| path.starts_with(&failed.root));
        if fails { Err(device_error()) } else { Ok(()) }
    }

    pub(super) fn reach_file(&self, inode: Inode) -> io::Result<()> {
        let fails = self.failed_directory.as_ref().is_some_and(|failed| failed.inodes.contains(&inode));
        if fails { Err(device_error()) } else { Ok(()) }
    }

    pub(super) fn reach(&self, operation: &Operation) -> io::Result<()> {
        match operation {
            Operation::Write(inode, ..)
            | Operation::WriteBlocks(inode, ..)
            | Operation::WriteDirect(inode, ..)
            | Operation::Sync(inode)
            | Operation::Truncate(inode, _) => self.reach_file(*inode),
            Operation::Open(path, _)
            | Operation::Lock(path)
            | Operation::CreateDirectory(path)
            | Operation::Rename(path, _)
            | Operation::RemoveFile(path)
            | Operation::RemoveDirectory(path)
            | Operation::SyncDirectory(path) => self.reach_path(path),
        }
    }
}
