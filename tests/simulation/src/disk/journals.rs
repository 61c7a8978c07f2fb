//! Observes the broker's journals, so that a test can show that it has used them.

use std::ops::AddAssign;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use corelane_core::limits::BLOCK_BYTES;
use corelane_core::log::journal::{self, HEADER_POSITIONS, TailJournalId};

use super::Disk;
use super::names::Inode;

/// The position of a journal's first frame.
pub const RING_START: usize = HEADER_POSITIONS.len() * BLOCK_BYTES;

/// Counts for all journals of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JournalUse {
    pub frames: u64,
    /// How often a ring began another round.
    pub wraps: u64,
    /// Entries whose bytes a loss of power took from their segments.
    pub only_copies: u64,
    /// Those of write-behind, including the guards.
    pub direct_writes: u64,
}

impl AddAssign for JournalUse {
    fn add_assign(&mut self, other: Self) {
        self.frames += other.frames;
        self.wraps += other.wraps;
        self.only_copies += other.only_copies;
        self.direct_writes += other.direct_writes;
    }
}

/// An entry that a start would replay.
pub(crate) struct Entry {
    pub(crate) segment: PathBuf,
    pub(crate) position: usize,
    pub(crate) bytes: Bytes,
}

impl Disk {
    pub(super) fn note_if_journal(&mut self, path: &Path, inode: Inode) {
        if path.file_name().and_then(|name| name.to_str()).is_some_and(journal::is_file_name) {
            self.journals.insert(path.to_owned(), inode);
        }
    }

    /// Must precede the write.
    pub(super) fn count_if_frame(&mut self, inode: Inode, position: usize, bytes: &[u8]) {
        let is_frame = |bytes: &[u8]| bytes.iter().take(BLOCK_BYTES).any(|byte| *byte != 0);
        if position >= RING_START && self.journals.values().any(|journal| *journal == inode) && is_frame(bytes) {
            let wraps = position == RING_START && is_frame(&self.read(inode, position, BLOCK_BYTES));
            self.journal_use += JournalUse { frames: 1, wraps: wraps.into(), ..JournalUse::default() };
        }
    }

    pub(super) fn count_only_copies(&mut self) {
        let is_lost = |Entry { segment, position, bytes }: &Entry| {
            self.names.find(segment).is_ok_and(|inode| self.read(inode, *position, bytes.len()) != bytes)
        };
        self.journal_use.only_copies += self.journal_entries(|_| true).into_iter().filter(is_lost).count() as u64;
    }

    /// A segment as a start after a kill would find it: with the entries of the tail journals.
    pub(crate) fn replayed_contents(&self, segment: &Path) -> Option<Bytes> {
        let mut contents = self.contents(segment)?;
        let folder = segment.parent()?;
        let root = folder.parent()?;
        let names = self.list(root).ok()?.into_iter().filter(|entry| entry.is_directory);
        let paths = names.filter(|entry| TailJournalId::of_name(&entry.name).is_some()).map(|it| root.join(it.name));
        for file in paths.filter_map(|path| self.contents(&path.join(TailJournalId::FILE))) {
            let mut replayed = Vec::from(contents);
            for (to, bytes) in journal::read(&file).entries {
                let position = usize::try_from(to.position.0).expect("files fit in memory");
                let is_valid = root.join(to.folder).join(format!("{:020}.log", to.segment.0)) == segment
                    && self.names.find(&folder.join(to.token.file().name())).is_ok();
                if is_valid && position <= replayed.len() {
                    replayed.splice(position..replayed.len().min(position + bytes.len()), bytes.iter().copied());
                }
            }
            contents = replayed.into();
        }
        Some(contents)
    }

    /// The entries on the device for the wanted folders, if their tokens are there too.
    pub(crate) fn journal_entries(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<Entry> {
        let mut entries = Vec::new();
        for path in self.journals.keys() {
            let Some(file) = self.names.find(path).ok().and_then(|inode| self.files.get(&inode)) else { continue };
            for (to, bytes) in journal::read(file.durable()).entries.into_iter().filter(|it| is_wanted(it.0.folder)) {
                let folder = path.with_file_name(to.folder);
                if self.names.durable_entries(&folder).is_some_and(|it| it.contains_key(&to.token.file().name())) {
                    entries.push(Entry {
                        segment: folder.join(format!("{:020}.log", to.segment.0)),
                        position: usize::try_from(to.position.0).expect("files fit in memory"),
                        bytes: Bytes::copy_from_slice(bytes),
                    });
                }
            }
        }
        entries
    }
}
