//! An open tail journal and its pool. One task writes the frames, so the appends of all logs that come meanwhile share
//! the next write.
//!
//! Each chunk that its segment lacks *pins* the frame of its first byte. The header frees the frames before the oldest
//! pin, and the ring reuses their space only after that.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::FilePosition;
use corelane_core::limits::{DIRECT_WRITES_AT_ONCE_MAX, JOURNAL_SYNCS_AT_ONCE_MAX};
use corelane_core::log::journal::{Checkpoint, Destination, GatheringRing, TailJournalId, Token};
use corelane_core::log::write_behind::{DeviceLoad, Shortfall};

use super::member::Member;
use super::pool::Pool;
use super::tail::SegmentTail;
use super::{BehindOptions, files};
use crate::sys::{Chunk, Class, Sys};
use crate::task_sync::{Permit, Semaphore, Signal, for_each_at_most};

/// The tails are tended, and frames are freed, this often in each turn of the ring.
const TENDINGS_PER_TURN: u64 = 8;

pub(super) struct TailJournal<S: Sys> {
    pub(super) sys: S,
    id: TailJournalId,
    pub(super) folder: PathBuf,
    salt: u64,
    tokens: Cell<u64>,
    pub(super) options: BehindOptions,
    pub(super) members: RefCell<BTreeMap<Token, Rc<Member<S>>>>,
    pub(super) pool: RefCell<Pool>,
    pub(super) load: RefCell<DeviceLoad>,
    tails: RefCell<BTreeMap<Token, Rc<SegmentTail<S>>>>,
    direct_writes: Rc<Semaphore>,

    ring: RefCell<GatheringRing>,
    /// The frames below this sequence number are written.
    written_frames: Cell<u64>,
    bytes_since_tending: Cell<u64>,
    /// The writer should look for frames to free.
    may_free: Cell<bool>,
    lacks_room: Cell<bool>,
    is_open: Cell<bool>,
    has_writer: Cell<bool>,
    error: Cell<Option<io::Error>>,
    work_added: Signal,
    /// Also raised when the writer ends.
    frame_written: Signal,
    /// Raised when an append that had to wait should try again.
    pub(super) room_made: Signal,
}

impl<S: Sys> TailJournal<S> {
    /// Creates the pool and the file, and starts the writer.
    pub(super) async fn create(
        sys: &S,
        root: &Path,
        id: TailJournalId,
        options: BehindOptions,
    ) -> io::Result<Rc<Self>> {
        let size = options.size;
        let pause = sys.helper_pause();
        let chunks = sys.spawn_blocking(move || Chunk::allocate(size.chunks(), size.chunk_bytes as usize, pause));
        let chunks = chunks.await?;
        let salt = sys.random();
        let ring = GatheringRing::new(salt, size.bytes);
        let file = files::create_journal(sys, root, id, ring.headers(Checkpoint::default())).await?;
        let this = Rc::new(Self {
            sys: sys.clone(),
            id,
            folder: root.join(id.folder()),
            salt,
            tokens: Cell::new(0),
            options,
            members: RefCell::default(),
            pool: RefCell::new(Pool::new(chunks)),
            load: RefCell::new(DeviceLoad::new(sys.now())),
            tails: RefCell::default(),
            direct_writes: Rc::default(),
            ring: RefCell::new(ring),
            written_frames: Cell::new(0),
            bytes_since_tending: Cell::new(0),
            may_free: Cell::new(false),
            lacks_room: Cell::new(false),
            is_open: Cell::new(true),
            has_writer: Cell::new(true),
            error: Cell::new(None),
            work_added: Signal::default(),
            frame_written: Signal::default(),
            room_made: Signal::default(),
        });
        sys.spawn_as(Class::Heavy, "tail journal", Rc::clone(&this).run_writer(file));
        Ok(this)
    }

    /// Whether it takes entries, and tails use direct writes.
    pub(super) fn is_open(&self) -> bool {
        self.is_open.get()
    }

    pub(super) fn next_token(&self) -> Token {
        self.id.token(self.salt, self.tokens.replace(self.tokens.get() + 1))
    }

    pub(super) fn takes_tail(&self) -> bool {
        self.is_open() && self.tails.borrow().len() < self.options.logs_max
    }

    pub(super) fn add_tail(&self, tail: &Rc<SegmentTail<S>>) {
        self.tails.borrow_mut().insert(tail.member.token, Rc::clone(tail));
        self.options.counters.logs.update(|logs| logs + 1);
    }

    pub(super) fn remove_tail(&self, token: Token) {
        let removed = self.tails.borrow_mut().remove(&token);
        self.options.counters.logs.update(|logs| logs - u64::from(removed.is_some()));
    }

    /// The bytes that a tail gathers for a write.
    pub(super) fn write_bytes(&self) -> u64 {
        self.options.size.write_bytes(self.tails.borrow().len())
    }

    pub(super) async fn permit_direct_write(&self) -> Permit {
        self.direct_writes.acquire(DIRECT_WRITES_AT_ONCE_MAX).await
    }

    /// Makes room for an entry of `bytes` that needs so many chunks. Returns its pin, or `None` if it must wait for
    /// [`room_made`](Self::room_made).
    pub(super) fn make_room(&self, to: Destination<'_>, bytes: usize, chunks: usize) -> Option<Checkpoint> {
        if self.ring.borrow().is_frame_full(to, bytes) {
            return None;
        }
        let has_room = self.ring.borrow().has_room(to, bytes) && self.pool.borrow_mut().provide(chunks);
        self.load.borrow_mut().set_awaited(!has_room, self.sys.recent());
        if !has_room && !self.lacks_room.replace(true) {
            self.tend_tails();
        }
        has_room.then(|| self.ring.borrow().checkpoint())
    }

    /// Adds an entry for which [room was made](Self::make_room). The future says whether its frame was written.
    pub(super) fn add(&self, to: Destination<'_>, slices: Vec<Bytes>) -> impl Future<Output = bool> + use<'_, S> {
        let frame = self.ring.borrow_mut().add(to, slices);
        self.work_added.raise();
        async move {
            while self.written_frames.get() <= frame && self.has_writer.get() {
                self.frame_written.next().await;
            }
            self.written_frames.get() > frame
        }
    }

    /// Notes that a tail has fewer pins, and the pool more chunks.
    pub(super) fn note_stored(&self) {
        if self.lacks_room.take() {
            self.look_for_free_frames();
            self.room_made.raise();
        }
    }

    /// Makes the tails write what is old. Returns whether there are any.
    pub(super) fn tend_tails(&self) -> bool {
        let old = self.ring.borrow().half_a_turn_ago();
        self.tails.borrow().values().for_each(|tail| tail.tend(old));
        self.look_for_free_frames();
        !self.tails.borrow().is_empty()
    }

    /// Also lets the appends try again that wait for chunks which readers held.
    pub(super) fn judge_device(&self) -> Result<(), Shortfall> {
        self.note_stored();
        self.load.borrow_mut().judge(self.sys.now())
    }

    fn look_for_free_frames(&self) {
        self.may_free.set(true);
        self.work_added.raise();
    }

    /// Only this task has the file. Former members keep the journal, and must not keep the file's space.
    async fn run_writer(self: Rc<Self>, file: S::File) {
        if let Err(error) = self.write_frames(&file).await {
            self.fail(error);
        }
        self.has_writer.set(false);
        self.frame_written.raise();
    }

    /// No frame follows one that has failed, because a replay would take the gap for damage.
    async fn write_frames(&self, file: &S::File) -> io::Result<()> {
        loop {
            let work_added = self.work_added.next();
            if self.may_free.take() {
                self.free_frames(file).await?;
            }
            let sealed = self.ring.borrow_mut().seal();
            let Some((position, slices)) = sealed else {
                if !self.is_open() {
                    return Ok(());
                }
                work_added.await;
                continue;
            };
            self.room_made.raise();
            let bytes: usize = slices.iter().map(Bytes::len).sum();
            self.sys.write_at(file, position, slices).await?;
            self.written_frames.update(|frames| frames + 1);
            self.frame_written.raise();
            self.bytes_since_tending.update(|sum| sum + bytes as u64);
            if self.bytes_since_tending.get() >= self.options.size.bytes / TENDINGS_PER_TURN {
                self.bytes_since_tending.set(0);
                self.tend_tails();
            }
        }
    }

    async fn free_frames(&self, file: &S::File) -> io::Result<()> {
        let oldest_pin = self.tails.borrow().values().filter_map(|tail| tail.pin()).min();
        let checkpoint = oldest_pin.unwrap_or(self.ring.borrow().checkpoint());
        if self.ring.borrow().would_free(checkpoint) {
            let headers = self.ring.borrow().headers(checkpoint);
            // Order: after a kill, a replay would miss the frames that were overwritten.
            self.sys.write_at(file, FilePosition(0), headers).await?;
            self.ring.borrow_mut().free(checkpoint);
            self.lacks_room.set(false);
            self.room_made.raise();
        }
        Ok(())
    }

    /// Leaves all logs to the page cache.
    pub(super) fn fail(&self, error: io::Error) {
        self.error.set(self.error.take().or(Some(error)));
        self.refuse_entries();
    }

    fn refuse_entries(&self) {
        self.is_open.set(false);
        self.tails.borrow().values().for_each(|tail| tail.begin_end());
        self.work_added.raise();
    }

    /// Waits for the last frame, and returns the error if the journal has failed.
    pub(super) async fn close(&self) -> io::Result<()> {
        self.refuse_entries();
        while self.has_writer.get() {
            self.frame_written.next().await;
        }
        self.error.take().map_or(Ok(()), Err)
    }

    /// # Errors
    /// A token is left, so the journal must stay.
    pub(super) async fn revoke_members(&self) -> io::Result<()> {
        let failure = Cell::new(None);
        let revoke = async |member: Rc<Member<S>>| {
            if let Err(error) = member.revoke().await {
                failure.set(Some(io::Error::new(error.kind(), format!("{}: {error}", member.name))));
            }
        };
        let members = self.members.borrow().values().cloned().collect();
        for_each_at_most(JOURNAL_SYNCS_AT_ONCE_MAX, members, &revoke).await;
        failure.take().map_or(Ok(()), Err)
    }

    /// Returns the memory to the system, off the shard.
    pub(super) async fn free_pool(&self) {
        let pool = self.pool.take();
        self.sys.spawn_blocking(move || drop(pool)).await;
    }
}
