//! Write-behind for the busy logs of one shard and data directory. `docs/internals/journal.md` says what is where at
//! each step, and who has been told.
//!
//! | type | exists | has |
//! | --- | --- | --- |
//! | [`WriteBehind`] | always | the measure of the load, and the task that opens and removes the journal |
//! | [`TailJournal`] | while the shard is busy and the device is fast | the journal's file, and the pool of chunks |
//! | [`Member`] | from a log's first entry until its bytes may change | the log's token, and the places of its chunks |
//! | [`SegmentTail`] | while the log is busy, at most until its segment ends | the chunks that the segment lacks, and the task that writes them |
//!
//! Write-behind only saves CPU time. Where it fails, a log writes its tail out and goes on through the page cache.

pub(super) mod buffered;
pub(super) mod files;
mod journal;
pub(super) mod member;
mod pool;
pub(super) mod tail;

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::limits::{
    DIRECT_WRITE_PAUSE_MS_MAX, HOUSEKEEPING_INTERVAL_MS, JOURNAL_DISK_PARTS, RESUME_INTERVAL_MS,
    TAIL_JOURNAL_IDLE_MS_MAX,
};
use corelane_core::log::journal::TailJournalId;
use corelane_core::log::write_behind::{LogActivity, PoolSize, Rounds, Shortfall, pause_ms};

use self::journal::TailJournal;
use self::member::{Member, OnFailure};
use super::failed_sync::is_device_error;
use super::floor::Floor;
use crate::counters::WrittenBehind;
use crate::error_hints::WithRemedy;
use crate::logging::loggers::OPERATIONS;
use crate::sys::{Class, Sys};
use crate::task_sync::{Signal, first_of};

/// How a shard writes behind in each data directory.
#[derive(Clone)]
pub(in crate::storage) struct BehindOptions {
    pub(in crate::storage) size: PoolSize,
    /// Each log that is written behind has one more file open.
    pub(in crate::storage) logs_max: usize,
    /// Quiet logs and slow devices are written behind too.
    pub(in crate::storage) is_forced: bool,
    pub(in crate::storage) counters: Rc<WrittenBehind>,
}

pub(in crate::storage) struct WriteBehind<S: Sys> {
    sys: S,
    root: PathBuf,
    floor: Arc<Floor>,
    pub(in crate::storage) options: BehindOptions,
    rounds: RefCell<Rounds>,
    journal: RefCell<Option<Rc<TailJournal<S>>>>,
    /// The task that opens and removes the journal is running.
    is_running: Cell<bool>,
    ended: Signal,
    is_stopping: Cell<bool>,
    stop_requested: Signal,
    /// Set while the page cache has taken over.
    retry_at: Cell<Option<Monotonic>>,
    last_pause_ms: Cell<u64>,
    may_have_files: Cell<bool>,
}

impl<S: Sys> WriteBehind<S> {
    pub(in crate::storage) fn new(sys: &S, root: &Path, floor: Arc<Floor>, options: BehindOptions) -> Rc<Self> {
        Rc::new(Self {
            sys: sys.clone(),
            root: root.to_owned(),
            floor,
            rounds: RefCell::new(Rounds::new(options.size)),
            options,
            journal: RefCell::default(),
            is_running: Cell::new(false),
            ended: Signal::default(),
            is_stopping: Cell::new(false),
            stop_requested: Signal::default(),
            retry_at: Cell::new(None),
            last_pause_ms: Cell::new(0),
            may_have_files: Cell::new(false),
        })
    }

    /// Counts an append to a log that ends at `end`. Returns whether it should be written behind.
    #[inline]
    pub(in crate::storage) fn wants(&self, log: &mut LogActivity, bytes: u64, end: Offset, is_behind: bool) -> bool {
        let BehindOptions { size, is_forced, .. } = self.options;
        let now = self.sys.recent();
        let rounds = &mut *self.rounds.borrow_mut();
        let is_shard_busy = rounds.add(bytes, now);
        log.add(rounds, bytes, end, now);
        (is_forced || (is_shard_busy && log.is_busy(is_behind, now))) && bytes <= size.append_bytes_max()
    }

    /// Makes the log in `folder` a member of the journal. Without one, it begins to open it and returns `None`.
    pub(in crate::storage) fn join(
        self: &Rc<Self>,
        folder: &Path,
        on_failure: impl FnOnce() -> OnFailure,
    ) -> Option<Rc<Member<S>>> {
        if self.is_running.get() {
            let journal = self.journal.borrow().clone().filter(|journal| journal.takes_tail())?;
            return Some(Member::new(&journal, folder, on_failure()));
        }
        if self.retry_at.get() <= Some(self.sys.recent()) && !self.is_stopping.get() {
            self.is_running.set(true);
            let this = Rc::clone(self);
            self.sys.spawn_as(Class::Light, "tail journal upkeep", async move {
                this.run().await;
                this.is_running.set(false);
                this.ended.raise();
            });
        }
        None
    }

    async fn run(&self) {
        let mut served_ns = 0;
        let outcome = match self.open().await {
            Ok(journal) => {
                let opened_at = self.sys.now();
                self.retry_at.set(None);
                tracing::info!(target: OPERATIONS, directory = %self.root.display(), shard = self.sys.shard().0,
                    "busy logs use direct I/O");
                self.journal.replace(Some(Rc::clone(&journal)));
                let tended = self.tend(&journal).await;
                served_ns = self.sys.now().since_ns(opened_at);
                journal.close().await.and(tended)
            }
            Err(error) => Err(error),
        };
        match outcome {
            Ok(()) => self.last_pause_ms.set(0),
            Err(error) => self.pause(&error, served_ns),
        }
        while self.remove().await.is_err() && !self.is_stopping.get() {
            self.sys.sleep_until(self.sys.now().plus_ms(RESUME_INTERVAL_MS)).await;
        }
    }

    /// Leaves all logs to the page cache for a while.
    fn pause(&self, error: &io::Error, served_ns: u64) {
        let is_first = self.retry_at.replace(Some(self.retry_time(error, served_ns))).is_none();
        let directory = self.root.display();
        let shard = self.sys.shard().0;
        let reason = WithRemedy(error);
        if is_device_error(error) {
            tracing::warn!(%directory, shard, %reason, "busy logs use the page cache; check the disk");
        } else if is_first {
            tracing::info!(target: OPERATIONS, %directory, shard, %reason, "busy logs use the page cache");
        }
    }

    fn retry_time(&self, error: &io::Error, served_ns: u64) -> Monotonic {
        if error.kind() == io::ErrorKind::Unsupported {
            return Monotonic(u64::MAX);
        }
        let is_shortfall = error.get_ref().is_some_and(|cause| cause.is::<Shortfall>());
        self.last_pause_ms
            .update(|last| if is_shortfall { pause_ms(last, served_ns) } else { DIRECT_WRITE_PAUSE_MS_MAX });
        self.sys.now().plus_ms(self.last_pause_ms.get())
    }

    async fn open(&self) -> io::Result<Rc<TailJournal<S>>> {
        let Self { sys, root, options, .. } = self;
        let free_bytes = sys.disk_space(root.clone()).await?.usable_bytes;
        let needed_bytes = options.size.bytes * JOURNAL_DISK_PARTS * u64::from(sys.shards());
        if self.floor.is_near() || free_bytes < needed_bytes {
            let needed_mib = needed_bytes.max(self.floor.bytes().saturating_mul(2)).div_ceil(1 << 20);
            return Err(io::Error::other(format!("tail journals need {needed_mib} MiB of free disk space")));
        }
        self.may_have_files.set(true);
        let is_fast = files::create_guard(sys, root, self.id(), !options.is_forced).await?;
        if !is_fast {
            return Err(io::Error::other(Shortfall::Slow));
        }
        TailJournal::create(sys, root, self.id(), options.clone()).await
    }

    /// Keeps the tails short until the journal is idle, the node stops, or the page cache should take over.
    async fn tend(&self, journal: &TailJournal<S>) -> io::Result<()> {
        let mut used_at = self.sys.now();
        while journal.is_open() && !self.is_stopping.get() && self.sys.now() < used_at.plus_ms(TAIL_JOURNAL_IDLE_MS_MAX)
        {
            if self.floor.is_near() {
                return Err(io::Error::other("the disk is near its minimum free space"));
            }
            match journal.judge_device() {
                Err(Shortfall::Slow) if self.options.is_forced => {}
                verdict => verdict.map_err(io::Error::other)?,
            }
            if journal.tend_tails() {
                used_at = self.sys.now();
            }
            let due = self.sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS);
            first_of(self.stop_requested.next(), self.sys.sleep_until(due)).await;
        }
        Ok(())
    }

    /// Writes the tails of a closed journal out, and removes its tokens and then its files.
    async fn remove(&self) -> io::Result<()> {
        let journal = self.journal.borrow().clone();
        if let Some(journal) = journal {
            journal.revoke_members().await?;
            self.journal.take();
            journal.free_pool().await;
        }
        if self.may_have_files.get() {
            files::remove(&self.sys, &self.root, self.id()).await?;
            self.may_have_files.set(false);
        }
        Ok(())
    }

    /// Removes the journal at a stop, after the logs were closed.
    ///
    /// # Errors
    /// The journal stays for the next start.
    pub(in crate::storage) async fn close(&self) -> io::Result<()> {
        self.is_stopping.set(true);
        self.stop_requested.raise();
        while self.is_running.get() {
            self.ended.next().await;
        }
        self.remove().await
    }

    fn id(&self) -> TailJournalId {
        TailJournalId::new(self.sys.shard())
    }
}
