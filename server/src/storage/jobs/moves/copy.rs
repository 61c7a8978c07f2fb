//! Copies the files of a log, in passes. Each pass brings the copy to the state that the log had at its beginning.
//!
//! A `.log` only grows, so a pass continues it. The other files of an ended segment no longer change, and are copied
//! once. Files that may change in place wait for the last pass, during which nothing writes to the log.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::limits::{
    LOG_MOVE_PIECE_BYTES, LOG_MOVE_UNSYNCED_BYTES_MAX, LOG_MOVE_UNSYNCED_FILES_MAX, MOVE_MARGIN_BYTES,
};
use corelane_core::log::cut_file::CutFile;
use corelane_core::log::names::{FileStage, PartitionDirectory, SegmentFile, SegmentFileKind};
use corelane_core::log::partition_metadata::PartitionMetadata;

use super::table::MoveError;
use crate::storage::disk::{Disk, MoveFolder, PARTITION_METADATA, UNFINISHED, remove_all};
use crate::storage::local::{ActiveCopy, LEADER_EPOCH_FILE, ReadHandle, SoleWriter};
use crate::storage::log::PartitionLog;
use crate::sys::{DirectoryEntry, OpenMode, Sys};
use crate::task_sync::{LocalBoxFuture, all_of};

/// The copy of a log in the target directory of its move.
pub(crate) struct LogCopy<S: Sys> {
    pub(in crate::storage) log: Rc<PartitionLog<S>>,
    pub(crate) folder: MoveFolder,
    pub(in crate::storage) target: Rc<Disk<S>>,
    /// The length of each copied file.
    lengths: BTreeMap<String, u64>,
    /// The total length of the copied `.log` files.
    segment_bytes: u64,
    /// The files that this pass has yet to copy, in reverse order.
    due: Vec<DueFile>,
    /// The source and the target of the file that is partly copied.
    open: Option<FilePair<S::File>>,
    is_last_pass: bool,
    unsynced: Vec<S::File>,
    unsynced_bytes: u64,
}

/// A file that the current pass copies.
struct DueFile {
    name: String,
    position: u64,
    /// Set for a `.log`, whose file may have zeros or a part of a write behind its batches.
    end: Option<u64>,
}

struct FilePair<File> {
    source: ReadHandle<File>,
    target: File,
}

impl<S: Sys> LogCopy<S> {
    pub(crate) fn new(log: &Rc<PartitionLog<S>>, target: &Rc<Disk<S>>) -> Self {
        let root = &target.directory().path;
        Self {
            log: Rc::clone(log),
            folder: MoveFolder::new_copy(&log.sys, root, PartitionDirectory::live(&log.topic, log.key.index)),
            target: Rc::clone(target),
            lengths: BTreeMap::new(),
            segment_bytes: 0,
            due: Vec::new(),
            open: None,
            is_last_pass: false,
            unsynced: Vec::new(),
            unsynced_bytes: 0,
        }
    }

    pub(crate) async fn create_folder(&mut self) -> io::Result<()> {
        let sys = &self.log.sys;
        let live = self.folder.root.join(&self.log.name);
        match sys.list(live.clone()).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
            Ok(_) => return Err(in_the_way(&live)),
        }
        let path = self.folder.path();
        sys.create_directory(path.clone()).await?;
        self.log.local.files.open(self.folder.mark_in(&path), OpenMode::Create).await?;
        self.log.local.files.open(path.join(UNFINISHED), OpenMode::Create).await?;
        // Copy the leader epochs first. If the source is lost, a tiered log needs them to find its remote records.
        if let Some(epochs) = sys.read_file(self.log.local.files.directory().join(LEADER_EPOCH_FILE)).await? {
            self.lengths.insert(LEADER_EPOCH_FILE.to_owned(), epochs.len() as u64);
            sys.replace_file(&path.join(LEADER_EPOCH_FILE), epochs).await?;
        }
        let text = PartitionMetadata { topic_id: self.log.key.topic }.to_text();
        sys.replace_file(&path.join(PARTITION_METADATA), Bytes::from(text)).await?;
        sys.sync_directory(self.folder.root.clone()).await
    }

    pub(crate) fn copied_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// The bytes of the segments that the current pass has yet to copy.
    pub(crate) fn due_bytes(&self) -> u64 {
        self.due.iter().map(|file| file.end.unwrap_or(0).saturating_sub(file.position)).sum()
    }

    /// Finds the files to copy, and removes those that the log no longer has.
    #[inline(never)]
    pub(crate) fn begin_pass(&mut self) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let log = Rc::clone(&self.log);
            // Order: the segments below this one had ended before their files were listed.
            let active = log.machine().active().base;
            let entries = log.local.files.retry_opening(|| log.sys.list(log.local.files.directory().clone())).await?;
            let mut obsolete = std::mem::take(&mut self.lengths);
            self.segment_bytes = 0;
            self.due.clear();
            for entry in entries.into_iter().rev() {
                log.sys.pace_small_step().await;
                if entry.is_directory {
                    return Err(in_the_way(&log.local.files.directory().join(entry.name)));
                }
                self.plan_file(entry, active, &mut obsolete);
            }
            let path = self.folder.path();
            remove_all(&log.sys, Vec::from_iter(obsolete.into_keys().map(|name| path.join(name)))).await
        })
    }

    /// Decides whether this pass copies a file. Removes it from `obsolete` if its existing copy is still valid.
    fn plan_file(&mut self, entry: DirectoryEntry, active: Offset, obsolete: &mut BTreeMap<String, u64>) {
        let DirectoryEntry { name, len, .. } = entry;
        let is_settled = match SegmentFile::parse(&name) {
            // These are deleted segments, and the tokens of the source's journal.
            Some(file) if file.stage != FileStage::Live => return,
            Some(SegmentFile { base_offset, kind: SegmentFileKind::Log, .. }) => {
                let Some(end) = self.written_bytes(base_offset) else { return };
                let copied = obsolete.remove(&name);
                if let Some(bytes) = copied {
                    self.segment_bytes += bytes;
                    self.lengths.insert(name.clone(), bytes);
                }
                if copied < Some(end) {
                    self.due.push(DueFile { name, position: copied.unwrap_or(0), end: Some(end) });
                }
                return;
            }
            Some(file) => file.base_offset < active,
            None if name == PARTITION_METADATA => return,
            None if name == LEADER_EPOCH_FILE && !self.is_last_pass => {
                return self.lengths.extend(obsolete.remove_entry(&name));
            }
            None => CutFile::parse(&name).is_some(),
        };
        if is_settled && obsolete.get(&name) == Some(&len) {
            obsolete.remove(&name);
            self.lengths.insert(name, len);
        } else if is_settled || self.is_last_pass {
            self.due.push(DueFile { name, position: 0, end: None });
        }
    }

    fn written_bytes(&self, base: Offset) -> Option<u64> {
        let machine = self.log.machine();
        let index = machine.segments().binary_search_by_key(&base, |segment| segment.base).ok()?;
        Some(if base == machine.active().base { machine.written_bytes() } else { machine.segments()[index].bytes })
    }

    /// Copies the next piece, and returns its size. `None` once the files of the pass are complete and synced.
    #[inline(never)]
    pub(crate) fn step(&mut self) -> LocalBoxFuture<'_, io::Result<Option<u64>>> {
        Box::pin(async move {
            self.log.sys.pace().await;
            if self.due.is_empty()
                || self.unsynced_bytes >= LOG_MOVE_UNSYNCED_BYTES_MAX
                || self.unsynced.len() >= LOG_MOVE_UNSYNCED_FILES_MAX
            {
                self.sync().await?;
            }
            let Some(file) = self.due.pop() else { return Ok(None) };
            self.copy_piece(file).await.map(Some)
        })
    }

    async fn copy_piece(&mut self, file: DueFile) -> io::Result<u64> {
        let Some(FilePair { source, target }) = self.open_files(&file.name).await? else { return Ok(0) };
        let sys = &self.log.sys;
        let end = file.end.map_or_else(|| self.log.local.file_bytes(&source), Ok)?;
        let wanted = end.saturating_sub(file.position).min(LOG_MOVE_PIECE_BYTES);
        let position = FilePosition(file.position);
        let piece = self.log.local.read(&source, position, wanted as usize).await?;
        let bytes = piece.len() as u64;
        if bytes < wanted && file.end.is_some() {
            self.log.truncations_ended().await;
            return Err(io::Error::other(format!("{} is shorter than its records", file.name)));
        }
        if self.target.floor().is_within(MOVE_MARGIN_BYTES) || !self.target.credit.spend(bytes) {
            return Err(io::Error::other(MoveError::NoRoom));
        }
        if bytes > 0 {
            sys.pace().await;
            sys.write_at(&target, position, vec![piece]).await?;
        }
        let copied = file.position + bytes;
        self.unsynced_bytes += bytes;
        self.segment_bytes += file.end.map_or(0, |_| bytes);
        if copied < end && bytes > 0 {
            // Only a hint: a device error shows at the sync.
            let _ = sys.writeback(&target, position, bytes).await;
            self.due.push(DueFile { position: copied, ..file });
            self.open = Some(FilePair { source, target });
        } else {
            self.lengths.insert(file.name, copied);
            self.unsynced.push(target);
        }
        Ok(bytes)
    }

    /// Opens a file and its copy. Returns `None` if retention has removed the file since it was listed.
    async fn open_files(&mut self, name: &str) -> io::Result<Option<FilePair<S::File>>> {
        if self.open.is_some() {
            return Ok(self.open.take());
        }
        let Some(source) = self.log.local.open_for_copy(name).await? else { return Ok(None) };
        let target = self.log.local.files.open(self.folder.path().join(name), OpenMode::Create).await?;
        Ok(Some(FilePair { source, target }))
    }

    async fn sync(&mut self) -> io::Result<()> {
        let sys = &self.log.sys;
        let files = self.unsynced.iter().chain(self.open.iter().map(|pair| &pair.target));
        all_of(files.map(|file| sys.sync_data(file)).collect()).await.into_iter().collect::<io::Result<()>>()?;
        self.unsynced.clear();
        self.unsynced_bytes = 0;
        // Without a minimum of free space, nothing else checks that the target has room.
        if self.target.floor().bytes() == 0
            && sys.disk_space(self.folder.root.clone()).await?.usable_bytes < self.due_bytes() + MOVE_MARGIN_BYTES
        {
            return Err(io::Error::other(MoveError::NoRoom));
        }
        Ok(())
    }

    /// Makes the last pass, and returns the copy of the active `.log`.
    pub(in crate::storage) async fn complete(&mut self, writer: &SoleWriter<'_, S>) -> io::Result<ActiveCopy<S::File>> {
        self.is_last_pass = true;
        self.begin_pass().await?;
        while self.step().await?.is_some() {}
        let path = self.folder.path();
        self.log.sys.remove_file(path.join(UNFINISHED)).await?;
        self.log.sys.sync_directory(path.clone()).await?;
        self.check_files().await?;
        writer.open_active_copy(&path).await
    }

    /// Checks that the copy is complete, because another program may have removed a file from either folder.
    async fn check_files(&self) -> io::Result<()> {
        let entries = self.log.sys.list(self.folder.path()).await?;
        let whole = entries.iter().filter(|entry| self.lengths.get(&entry.name) == Some(&entry.len)).count();
        if whole != self.lengths.len() || self.segment_bytes != self.log.checkpoint_offsets().bytes {
            return Err(io::Error::other("a file of the log or of its copy is missing"));
        }
        Ok(())
    }
}

fn in_the_way(folder: &Path) -> io::Error {
    io::Error::other(format!("{} is not part of the log; move it out of the data directory", folder.display()))
}
