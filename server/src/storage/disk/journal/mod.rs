//! The journal of a shard and a data directory. One write makes the small batches of all its strict logs durable.
//!
//! | step | in memory | in the page cache | on the device | after a loss of power | told |
//! | --- | --- | --- | --- | --- | --- |
//! | written | the request | the segment | any part | there or gone | followers |
//! | in the open frame | a copy | the same | the same | the same | the same |
//! | the frame is being written | the same | the same | any sectors of the frame | the same | the same |
//! | *journaled* | – | the same | the frame | replayed | the producer, consumers, or the leader |
//! | a checkpoint syncs the segment: *durable* | – | – | the frame, the segment | there; a replay writes the same bytes | the recovery point, retention, the cleaner |
//! | the headers free the frame | – | – | the segment | there | nobody |
//!
//! After `kill -9` a batch is there from the first step on.
//!
//! The journal only saves fsyncs. If it is missing, full or broken, each log syncs itself.

pub(super) mod entry;
pub(super) mod file;
pub(super) mod holders;
pub(super) mod missing;
pub(super) mod replay;

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelane_core::base::Monotonic;
use corelane_core::limits::{
    JOURNAL_BYTES_MIN, JOURNAL_CHECKPOINT_MS_MAX, JOURNAL_DISK_PARTS, JOURNAL_IDLE_MS_MAX, JOURNAL_RETRY_MS,
    RESUME_INTERVAL_MS,
};
use corelane_core::log::journal::file_name;

use self::file::JournalFile;
use self::holders::TokenHolders;
use super::segment_files::remove_all;
use crate::counters::latency::Stages;
use crate::error_hints::WithRemedy;
use crate::sys::{Class, OpenMode, Sys};
use crate::task_sync::{Signal, first_of};

/// Creates the journal's file when a log needs it, takes its checkpoints, and removes it.
pub(in crate::storage) struct Journal<S: Sys> {
    sys: S,
    root: PathBuf,
    bytes_max: u64,
    stages: Rc<Stages>,
    pub(in crate::storage) file: RefCell<Option<Rc<JournalFile<S>>>>,
    pub(in crate::storage) holders: TokenHolders<S>,
    /// The task that creates, checkpoints and removes the file is running.
    is_running: Cell<bool>,
    ended: Signal,
    is_stopping: Cell<bool>,
    /// Set after a failure, until the next file has been created.
    retry_at: Cell<Option<Monotonic>>,
    may_exist: Cell<bool>,
}

impl<S: Sys> Journal<S> {
    pub(in crate::storage) fn new(sys: &S, root: &Path, bytes_max: u64, stages: &Rc<Stages>) -> Rc<Self> {
        Rc::new(Self {
            sys: sys.clone(),
            root: root.to_owned(),
            bytes_max,
            stages: Rc::clone(stages),
            file: RefCell::default(),
            holders: TokenHolders::new(),
            is_running: Cell::new(false),
            ended: Signal::default(),
            is_stopping: Cell::new(false),
            retry_at: Cell::new(None),
            may_exist: Cell::new(false),
        })
    }

    fn name(&self) -> String {
        file_name(self.sys.shard())
    }

    fn path(&self) -> PathBuf {
        self.root.join(self.name())
    }

    pub(in crate::storage) fn is_open(&self) -> bool {
        self.file.borrow().as_ref().is_some_and(|file| file.is_open())
    }

    /// Begins to create the file, unless it exists or has recently failed.
    pub(in crate::storage) fn prepare(self: &Rc<Self>) {
        if self.retry_at.get() > Some(self.sys.recent()) || self.is_stopping.get() || self.is_running.replace(true) {
            return;
        }
        let this = Rc::clone(self);
        self.sys.spawn_as(Class::Light, "journal checkpoints", async move {
            this.run().await;
            this.is_running.set(false);
            this.ended.raise();
        });
    }

    async fn run(&self) {
        let outcome = match self.create().await {
            Ok(file) => {
                self.retry_at.set(None);
                self.file.replace(Some(Rc::clone(&file)));
                self.take_checkpoints(&file).await;
                file.close().await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = outcome
            && self.retry_at.replace(Some(self.sys.now().plus_ms(JOURNAL_RETRY_MS))).is_none()
        {
            let path = self.path();
            let error = WithRemedy(&error);
            tracing::warn!(path = %path.display(), %error,
                "the journal cannot be written; until it can, each strict partition fsyncs its own segment, which is slower");
        }
        while self.remove().await.is_err() && !self.is_stopping.get() {
            self.sys.sleep_until(self.sys.now().plus_ms(RESUME_INTERVAL_MS)).await;
        }
    }

    async fn create(&self) -> io::Result<Rc<JournalFile<S>>> {
        let free_bytes = self.sys.disk_space(self.root.clone()).await?.usable_bytes;
        let bytes = self.bytes_max.min(free_bytes / JOURNAL_DISK_PARTS / u64::from(self.sys.shards()));
        if bytes < JOURNAL_BYTES_MIN {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.may_exist.set(true);
        JournalFile::create(&self.sys, &self.root, &self.name(), bytes, &self.stages).await
    }

    /// Takes checkpoints until the file is idle or has failed, or the node stops.
    async fn take_checkpoints(&self, file: &JournalFile<S>) {
        let goes_on = || file.is_open() && !self.is_stopping.get();
        let sleep = |ms| self.sys.sleep_until(self.sys.now().plus_ms(ms));
        let mut used_at = self.sys.now();
        let mut was_stuck = false;
        while goes_on() && self.sys.now() < used_at.plus_ms(JOURNAL_IDLE_MS_MAX) {
            first_of(file.checkpoint_due(), sleep(JOURNAL_CHECKPOINT_MS_MAX)).await;
            if is_missing(&self.sys, self.path()).await {
                file.fail(io::Error::other("another program has removed it"));
            }
            self.holders.forget_deleted();
            if !goes_on() || file.is_empty() {
                continue;
            }
            let is_stuck = !file.checkpoint().await;
            if is_stuck {
                first_of(file.closed(), sleep(RESUME_INTERVAL_MS)).await;
            }
            if is_stuck && !was_stuck && file.has_fenced_log() {
                tracing::warn!(path = %self.path().display(),
                    "the journal keeps the records of a fenced log; once it is full, strict topics are slower until a restart");
            }
            was_stuck = is_stuck;
            used_at = self.sys.now();
        }
    }

    /// Syncs the logs of a closed file, and removes it. If a loss of power brings it back, its replay changes nothing.
    async fn remove(&self) -> io::Result<()> {
        let file = self.file.borrow().clone();
        if let Some(file) = file {
            if !file.sync_logs().await {
                return Err(io::Error::other("it has records of a log whose fsync failed"));
            }
            self.holders.revoke_all().await?;
            // Order: the folder of a deleted log keeps its token, so it must not get its name back.
            self.sys.sync_directory(self.root.clone()).await?;
        }
        self.file.take();
        if self.may_exist.get() {
            remove_all(&self.sys, [self.path()]).await?;
            self.may_exist.set(false);
        }
        Ok(())
    }

    /// Removes the file at a stop, after the logs were closed.
    ///
    /// # Errors
    /// The file stays for the next start.
    pub(in crate::storage) async fn close(&self) -> io::Result<()> {
        self.is_stopping.set(true);
        self.file.borrow().iter().for_each(|file| file.refuse_entries());
        while self.is_running.get() {
            self.ended.next().await;
        }
        self.remove().await
    }
}

pub(in crate::storage) async fn is_missing<S: Sys>(sys: &S, path: PathBuf) -> bool {
    sys.open(path, OpenMode::Read).await.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}
