//! One log's membership in a tail journal. While its token exists, the log's segments only grow or disappear.
//!
//! The journal's folder *lists* each member by an empty file with the name of the log's folder. That file is created
//! after the token and removed before it, so a start can tell a folder that was moved by hand from a deleted one.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::journal::Token;

use super::buffered::{Buffered, ChunkPlace};
use super::journal::TailJournal;
use super::tail::SegmentTail;
use crate::storage::disk::segment_files::remove_all;
use crate::sys::{OpenMode, Sys};
use crate::task_sync::Mutex;

/// Fences a log whose segment cannot take its acknowledged records.
pub(in crate::storage) type OnFailure = Box<dyn Fn(&io::Error)>;

pub(in crate::storage) struct Member<S: Sys> {
    pub(super) journal: Rc<TailJournal<S>>,
    pub(super) folder: PathBuf,
    /// The name of that folder.
    pub(super) name: String,
    pub(super) token: Token,
    pub(super) on_failure: OnFailure,
    stage: Cell<Stage>,
    revoking: Mutex,
    /// Set until the segment has all its bytes. A tail that has failed stays.
    pub(super) tail: RefCell<Option<Rc<SegmentTail<S>>>>,
    /// The log's chunks by segment and position. Those of ended tails still spare their readers the device.
    places: RefCell<VecDeque<(Offset, ChunkPlace)>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Valid,
    /// It begins no tail, but its token may still exist.
    Ending,
    Gone,
}

impl<S: Sys> Member<S> {
    pub(super) fn new(journal: &Rc<TailJournal<S>>, folder: &Path, on_failure: OnFailure) -> Rc<Self> {
        let this = Rc::new(Self {
            journal: Rc::clone(journal),
            folder: folder.to_owned(),
            name: folder.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            token: journal.next_token(),
            on_failure,
            stage: Cell::new(Stage::Valid),
            revoking: Mutex::default(),
            tail: RefCell::default(),
            places: RefCell::default(),
        });
        journal.members.borrow_mut().insert(this.token, Rc::clone(&this));
        this
    }

    /// Whether the log may join a journal again.
    pub(in crate::storage) fn is_gone(&self) -> bool {
        self.stage.get() == Stage::Gone
    }

    pub(in crate::storage) fn tail(&self) -> Option<Rc<SegmentTail<S>>> {
        self.tail.borrow().clone()
    }

    /// Begins to write behind in the active segment, whose file `log` at `path` ends at `end`. `None` if the
    /// journal takes no further tail.
    pub(in crate::storage) fn begin_tail(
        self: &Rc<Self>,
        segment: Offset,
        path: PathBuf,
        log: S::File,
        end: FilePosition,
    ) -> Option<Rc<SegmentTail<S>>> {
        assert!(self.tail.borrow().is_none(), "{}: a segment has one writer", self.name);
        if self.stage.get() != Stage::Valid || !self.journal.takes_tail() {
            return None;
        }
        let tail = SegmentTail::new(Rc::clone(self), segment, log, end);
        self.tail.replace(Some(Rc::clone(&tail)));
        self.journal.add_tail(&tail);
        tail.start(path);
        Some(tail)
    }

    pub(super) fn add_place(&self, segment: Offset, place: ChunkPlace) {
        let mut places = self.places.borrow_mut();
        while places.pop_front_if(|(_, oldest)| !oldest.chunk.exists()).is_some() {}
        places.push_back((segment, place));
    }

    /// The chunks that may have bytes of a segment's range.
    pub(in crate::storage) fn buffered(&self, segment: Offset, range: Range<FilePosition>) -> Buffered {
        let places = self.places.borrow();
        let chunk_bytes = self.journal.options.size.chunk_bytes;
        let first = places.partition_point(|(base, it)| (*base, it.start.plus(chunk_bytes)) <= (segment, range.start));
        let end = places.partition_point(|(base, it)| (*base, it.start) < (segment, range.end));
        if first >= end {
            return Buffered::default();
        }
        Buffered::new(places.range(first..end).map(|(_, place)| place.clone()).collect())
    }

    /// Writes the tail out, and removes the token for good. The log's bytes may change afterwards.
    ///
    /// # Errors
    /// Entries may still be replayed.
    pub(in crate::storage) async fn revoke(&self) -> io::Result<()> {
        let _guard = self.revoking.lock().await;
        if self.is_gone() {
            return Ok(());
        }
        self.stage.set(Stage::Ending);
        if let Some(tail) = self.tail() {
            tail.end().await?;
        }
        self.unlist().await?;
        let sys = &self.journal.sys;
        remove_all(sys, [self.token_path()]).await?;
        sys.sync_directory(self.folder.clone()).await?;
        self.forget();
        Ok(())
    }

    /// Creates the token and lists the log, unless those files exist.
    pub(super) async fn create_files(&self) -> io::Result<()> {
        let sys = &self.journal.sys;
        sys.open(self.token_path(), OpenMode::Create).await?;
        sys.open(self.journal.folder.join(&self.name), OpenMode::Create).await.map(drop)
    }

    /// Lets a start go on without the log's folder.
    async fn unlist(&self) -> io::Result<()> {
        let TailJournal { sys, folder, .. } = &*self.journal;
        remove_all(sys, [folder.join(&self.name)]).await?;
        match sys.sync_directory(folder.clone()).await {
            // Somebody has removed the journal, and its list with it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            synced => synced,
        }
    }

    /// Unlists a log that could not be revoked. If that fails too, the journal ends, and takes its list with it.
    pub(in crate::storage) async fn abandon(&self) {
        self.unlist().await.unwrap_or_else(|error| self.journal.fail(error));
    }

    /// Leaves the journal. Either the token is revoked, or the folder has durably lost the log's name.
    pub(in crate::storage) fn forget(&self) {
        self.stage.set(Stage::Gone);
        self.places.take();
        self.tail.take();
        self.journal.remove_tail(self.token);
        self.journal.members.borrow_mut().remove(&self.token);
    }

    fn token_path(&self) -> PathBuf {
        self.folder.join(self.token.file().name())
    }
}
