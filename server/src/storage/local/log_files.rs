//! The files that a log holds open, and how it opens others when descriptors are short.

use std::cell::{OnceCell, Ref, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::compact::CompactCollect;
use corelane_core::log::names::SegmentFileKind;

use super::open_files::OpenFiles;
use crate::storage::disk::{Disk, Priority, Reserve, path_of};
use crate::sys::{OpenMode, Sys};

/// Open files of a log's segments, by base offset. The last segment is the active one, whose `.log` is always open.
pub(in crate::storage) struct LogFiles<S: Sys> {
    sys: S,
    disk: RefCell<Rc<Disk<S>>>,
    opened_in: PathBuf,
    /// After a move: the log's folder in each data directory. No path is ever replaced, so tasks can borrow them.
    folders: OnceCell<Vec<PathBuf>>,
    pub(in crate::storage) open_files: Rc<OpenFiles<S>>,
    priority: Priority,
    segments: RefCell<BTreeMap<Offset, SegmentFiles<S>>>,
    /// Kept outside the map too, because each append and most reads need it.
    active: RefCell<ActiveSegment<S>>,
}

impl<S: Sys> LogFiles<S> {
    /// Begins with one open file: `log`, the `.log` of the segment at `active`.
    pub(super) fn new(
        sys: &S,
        disk: Rc<Disk<S>>,
        directory: PathBuf,
        open_files: Rc<OpenFiles<S>>,
        priority: Priority,
        active: Offset,
        log: S::File,
    ) -> Rc<Self> {
        let segments = RefCell::new([(active, SegmentFiles::of_log(log.clone()))].collect_map());
        Rc::new(Self {
            sys: sys.clone(),
            disk: RefCell::new(disk),
            opened_in: directory,
            folders: OnceCell::new(),
            open_files,
            priority,
            segments,
            active: RefCell::new(ActiveSegment { base: active, log }),
        })
    }

    /// The log's folder.
    pub(in crate::storage) fn directory(&self) -> &PathBuf {
        self.folders.get().map_or(&self.opened_in, |folders| &folders[self.disk().id.index()])
    }

    pub(in crate::storage) fn disk(&self) -> Ref<'_, Rc<Disk<S>>> {
        self.disk.borrow()
    }

    /// Opens files in the folder of the same name on `disk` from now on.
    pub(super) fn move_to(&self, disk: Rc<Disk<S>>, name: &str) {
        self.folders.get_or_init(|| disk.directories.all().iter().map(|it| it.path.join(name)).collect());
        self.disk.replace(disk);
    }

    /// Closes all files, and continues with `log` as the `.log` of the active segment.
    pub(super) fn reset(&self, active: Offset, log: S::File) {
        self.segments.borrow_mut().clear();
        self.begin_segment(active, log);
    }

    /// The `.log` of the active segment.
    pub(super) fn active_log(&self) -> S::File {
        self.active.borrow().log.clone()
    }

    /// The `.log` of a segment, if it is open.
    pub(super) fn log(&self, base: Offset) -> Option<S::File> {
        self.segments.borrow().get(&base).and_then(|files| files.log.clone())
    }

    fn get(&self, base: Offset, kind: SegmentFileKind) -> Option<S::File> {
        if kind == SegmentFileKind::Log && base == self.active.borrow().base {
            return Some(self.active_log());
        }
        self.segments.borrow_mut().get_mut(&base).and_then(|files| files.slot(kind).clone())
    }

    fn insert(&self, base: Offset, kind: SegmentFileKind, file: S::File) {
        let mut files = self.segments.borrow_mut();
        let none = SegmentFiles { log: None, offset_index: None, time_index: None };
        *files.entry(base).or_insert(none).slot(kind) = Some(file);
    }

    /// Closes the indexes of the active segment.
    pub(super) fn close_active_indexes(&self) {
        self.segments.borrow_mut().values_mut().next_back().into_iter().for_each(SegmentFiles::close_indexes);
    }

    /// Makes the segment at `base` the active one.
    pub(super) fn begin_segment(&self, base: Offset, log: S::File) {
        self.active.replace(ActiveSegment { base, log: log.clone() });
        self.segments.borrow_mut().insert(base, SegmentFiles::of_log(log));
    }

    /// Closes the files of a segment that has ended.
    pub(super) fn close(&self, base: Offset) {
        self.segments.borrow_mut().remove(&base);
    }

    /// Closes the files of a segment that can be opened again when they are needed: all but the active `.log`. Returns
    /// true if the `.log` of an ended segment stays open because it is in use. Otherwise the next reader would open it
    /// a second time.
    pub(super) fn close_unneeded(&self, base: Offset) -> bool {
        let mut segments = self.segments.borrow_mut();
        let Some(files) = segments.get_mut(&base) else { return false };
        files.close_indexes();
        if base == self.active.borrow().base {
            return false;
        }
        let is_in_use = files.log.as_ref().is_some_and(S::is_shared);
        if !is_in_use {
            segments.remove(&base);
        }
        is_in_use
    }

    /// The space for small writes on a full disk.
    pub(in crate::storage) fn reserve(&self) -> Reserve<'_, S> {
        Reserve::beside(&self.sys, self.directory(), self.priority)
    }

    /// Opens a file without caching it.
    pub(in crate::storage) async fn open(&self, path: PathBuf, mode: OpenMode) -> io::Result<S::File> {
        self.open_files.open(&self.sys, path, mode).await
    }

    /// A file of a segment, opened for reading if it is not open.
    pub(super) async fn segment_file(self: &Rc<Self>, base: Offset, kind: SegmentFileKind) -> io::Result<S::File> {
        // Appends share the indexes of the active segment.
        let mode = if base == self.active.borrow().base { OpenMode::Write } else { OpenMode::Read };
        self.opened_file(base, kind, mode).await
    }

    /// A file of a segment, opened in `mode` if it is not open.
    pub(super) async fn opened_file(
        self: &Rc<Self>,
        base: Offset,
        kind: SegmentFileKind,
        mode: OpenMode,
    ) -> io::Result<S::File> {
        if let Some(file) = self.get(base, kind) {
            return Ok(file);
        }
        let file = Box::pin(self.open_files.open(&self.sys, path_of(self.directory(), base, kind), mode)).await?;
        if let Some(opened_meanwhile) = self.get(base, kind) {
            return Ok(opened_meanwhile);
        }
        self.insert(base, kind, file.clone());
        self.open_files.note_opened(self, base);
        Ok(file)
    }

    /// Runs an operation that opens files, and waits some seconds if the process has no descriptor for them.
    pub(in crate::storage) async fn retry_opening<T, F>(&self, operation: impl Fn() -> F) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        self.open_files.retry(&self.sys, operation).await
    }
}

struct ActiveSegment<S: Sys> {
    base: Offset,
    log: S::File,
}

/// Open files of one segment.
struct SegmentFiles<S: Sys> {
    log: Option<S::File>,
    offset_index: Option<S::File>,
    time_index: Option<S::File>,
}

impl<S: Sys> SegmentFiles<S> {
    fn of_log(log: S::File) -> Self {
        Self { log: Some(log), offset_index: None, time_index: None }
    }

    fn slot(&mut self, kind: SegmentFileKind) -> &mut Option<S::File> {
        match kind {
            SegmentFileKind::OffsetIndex => &mut self.offset_index,
            SegmentFileKind::TimeIndex => &mut self.time_index,
            _ => &mut self.log,
        }
    }

    fn close_indexes(&mut self) {
        self.offset_index = None;
        self.time_index = None;
    }
}
