//! The broker's only interface to the operating system.
//!
//! The broker consists of ordinary async functions written against [`Sys`]. It has no other access to files, sockets,
//! clocks, timers, random bits, mailboxes between shards or helper threads. So the whole broker also runs unchanged as
//! a simulation. `sys::runtime` implements the trait on Linux: with io_uring (`sys::glommio`), or with epoll where
//! io_uring is blocked (`sys::tokio`). The `simulation` test crate implements it with a virtual clock, a memory disk
//! that can lose power, and a memory network.
//!
//! The interface is completion-based. A receive takes a buffer and returns it filled, and a send takes owned slices.
//! Nothing is borrowed across an await, so an operation can finish safely after its future was dropped.
//!
//! Every method runs on the shard that owns the value, except that [`Sys::File`] and [`Sys::Socket`] may move between
//! shards. No method blocks the shard's thread on a device. Only [`Sys::write_at`] copies to the page cache inline,
//! which makes an append cheap.

pub mod delays;
pub mod glommio;
pub mod linux;
pub mod runtime;
pub mod scheduler;
pub mod tokio;

use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{FilePosition, Monotonic, ShardId, Timestamp};
use corelane_core::config::{StoreConfig, TrustStore};
use corelane_core::limits::{BLOCK_BYTES, EXACT_RECEIVE_BYTES_MIN, RESUME_FREE_BYTES};
use corelane_core::log::blocks::{Block, bytes_of_mut, zeros};
use corelane_core::remote::store::{StoreCall, StoreError};
use corelane_core::security::kerberos::{Accepted, Initiator, KerberosError, Ticket};
pub use corelane_gssapi::TicketCheck;

pub(crate) use self::linux::chunks::{Chunk, WeakChunk};
pub(crate) use self::linux::prefetch::prefetch;
pub use self::scheduler::{Class, Flow};
use self::scheduler::{Scheduler, Turn};

/// Whether the rest of a frame is received directly into its buffer. That requires a large frame and enough capacity.
#[must_use]
pub fn is_zero_copy_receive(buffer: &BytesMut, missing: usize) -> bool {
    missing > 0 && buffer.len() + missing >= EXACT_RECEIVE_BYTES_MIN && buffer.capacity() - buffer.len() >= missing
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Must exist; reads only.
    Read,
    /// Must exist; reads and writes.
    Write,
    /// Is made if missing; reads and writes; contents are kept.
    Create,
    /// Must not exist yet; reads and writes.
    CreateNew,
    /// Must exist; written past the page cache, only by [`Sys::write_blocks`] and [`Sys::write_buffer`]. Fails with
    /// [`io::ErrorKind::InvalidInput`] on a file system that cannot do that, or that needs larger blocks.
    Blocks,
    /// Must exist; written past the page cache, only by [`Sys::write_direct`]. Fails with
    /// [`io::ErrorKind::Unsupported`] unless the file system really bypasses its cache, and can
    /// [reserve](Sys::reserve).
    Direct,
}

/// Block-aligned memory for repeated direct writes. It stays on the shard that made it.
pub struct BlockBuffer {
    registration: Option<glommio::Registration>,
    /// Never resized, because the kernel may know its address.
    blocks: Vec<Block>,
}

impl BlockBuffer {
    fn unregistered(blocks: Vec<Block>) -> Self {
        Self { registration: None, blocks }
    }

    pub fn bytes_mut(&mut self) -> &mut [u8] {
        bytes_of_mut(&mut self.blocks)
    }

    /// The blocks that hold the first `bytes`.
    fn first(&self, bytes: usize) -> &[Block] {
        assert!(bytes.is_multiple_of(BLOCK_BYTES), "a direct write has whole blocks");
        &self.blocks[..bytes / BLOCK_BYTES]
    }
}

/// One name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryEntry {
    /// The name, without its directory. Names that are not UTF-8 are left out: the broker never makes one.
    pub name: String,
    pub is_directory: bool,
    /// Length in bytes; 0 for a directory.
    pub len: u64,
}

/// A small document that another machine publishes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Download {
    /// An HTTP or HTTPS URL.
    pub url: String,
    /// The authorities that verify the server; `None` means those of the system.
    pub trust_store: Option<TrustStore>,
    pub bytes_max: u64,
    /// Milliseconds that an attempt may take.
    pub timeout_ms: u64,
    /// Milliseconds between the first two attempts. From then on they double.
    pub retry_ms: u64,
    /// Milliseconds after which no further attempt begins.
    pub retry_ms_max: u64,
}

/// The size and free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Directories on one file system have the same id. It is 0 if unknown.
    pub file_system: u64,
    pub total_bytes: u64,
    /// Bytes that this process may still use, including those that XFS has preallocated for it.
    pub usable_bytes: u64,
}

impl DiskSpace {
    /// A file system that reports no size, such as ramfs. It has room for everything, and sums do not overflow.
    const UNKNOWN: Self = Self { file_system: 0, total_bytes: 0, usable_bytes: 1 << 52 };

    /// The figures to show to users; `None` if the file system reports no size.
    #[must_use]
    pub fn known(self) -> Option<Self> {
        (self.total_bytes > 0).then_some(self)
    }

    /// Whether less is free than a log needs to accept appends.
    pub(crate) fn is_full(self) -> bool {
        self.usable_bytes < RESUME_FREE_BYTES
    }
}

/// A shard's use of time and buffers since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    /// CPU time of its thread in nanoseconds.
    pub cpu_ns: u64,
    /// The part of `cpu_ns` that was spent spinning.
    pub spun_ns: u64,
    /// How often it polled completions, timers and mail.
    pub ticks: u64,
    /// How often it computed, or was blocked in the kernel, for 10 ms or more between two such polls.
    pub stalls: u64,
    /// Bytes that its sockets have received.
    pub received_bytes: u64,
    /// The part of `received_bytes` that was copied in memory. Small frames, and the beginnings of large ones, come
    /// through buffers that all connections share.
    pub copied_bytes: u64,
    /// Tasks that held it for more than a millisecond at once.
    pub slow_tasks: Vec<SlowTask>,
}

/// A task that held its shard for more than a millisecond at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowTask {
    pub task: &'static str,
    pub count: u64,
    pub max_ns: u64,
}

/// The operating system as one shard sees it. Each shard has one value, and a clone is another handle on it.
pub trait Sys: Clone + Sized + 'static {
    /// An open file. A clone is the same file; it is closed with its last clone and may be read from any shard.
    type File: Clone + Send + Sync + 'static;
    /// A listening socket, on the shard that made it.
    type Listener: 'static;
    /// An accepted connection that no shard has adopted, or that one has released.
    type Socket: Send + 'static;
    /// A connection of this shard. A clone is the same connection; it is closed with its last clone.
    type Connection: Clone + 'static;
    /// A message from one shard to another.
    type Mail: Send + 'static;

    // Identity.

    /// The shard this handle belongs to.
    fn shard(&self) -> ShardId;
    /// How many data shards the node has. The control thread does not count.
    fn shards(&self) -> u16;
    /// The id of the control thread, which follows those of the data shards. It has a handle and mail like a shard.
    fn control(&self) -> ShardId {
        ShardId(self.shards())
    }

    // Clocks, timers, random bits.

    /// Monotonic time; never goes back; cheap enough for every request.
    fn now(&self) -> Monotonic;
    /// Wall-clock time.
    fn wall(&self) -> Timestamp;
    /// This thread's last reading of [`now`](Self::now), which costs nothing. The runtime takes one before it polls a
    /// task, and after each write.
    fn recent(&self) -> Monotonic {
        self.now()
    }
    /// The wall-clock time of that reading.
    fn recent_wall(&self) -> Timestamp {
        self.wall()
    }
    /// 64 random bits, good enough for identities that must not collide or be guessed.
    fn random(&self) -> u64;
    /// Resolves once [`now`](Self::now) has reached `due`, at most about a millisecond late on an idle shard.
    fn sleep_until(&self, due: Monotonic) -> impl Future<Output = ()> + 'static;

    // Tasks.

    /// Runs `task` on this shard until it ends. It may be polled before this call returns. The watchdog reports it by
    /// `name`. It belongs to the caller's [`Flow`].
    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + 'static);
    /// As [`spawn`](Self::spawn), for a task that does not work for its caller alone.
    fn spawn_as(&self, class: Class, name: &'static str, task: impl Future<Output = ()> + 'static) {
        self.with_class(class, || self.spawn(name, task));
    }
    /// Lets the shard poll completions, timers and mail before the task continues. Long work calls
    /// [`pace`](Self::pace) instead.
    fn yield_now(&self) -> impl Future<Output = ()> + 'static;
    fn scheduler(&self) -> &Scheduler;
    /// Whether the task has to wait for a turn, by the [last reading](Self::recent) of the clock.
    fn is_budget_spent(&self) -> bool {
        self.scheduler().is_spent(self.recent())
    }
    /// Waits for a turn if the budget is spent. Every loop whose length depends on a request or on the state calls this
    /// before each step. Anything may change meanwhile.
    fn pace(&self) -> Turn<'_> {
        self.now();
        self.scheduler().turn_if(self.is_budget_spent())
    }
    /// As [`pace`](Self::pace), for steps of a few microseconds. Most calls do not read the clock.
    fn pace_small_step(&self) -> Turn<'_> {
        if self.scheduler().count_small_step() {
            self.now();
        }
        self.scheduler().turn_if(self.is_budget_spent())
    }
    /// The number of items that work handles before it may pause. The simulator has few items, so it lowers this.
    fn step_size(&self, usual: usize) -> usize {
        usual
    }
    /// Calls `work` as a part of `flow`, which also gets the tasks that it spawns.
    fn with_flow<T>(&self, flow: &Rc<Flow>, work: impl FnOnce() -> T) -> T {
        let outer = self.scheduler().enter(flow, self.recent());
        let result = work();
        self.scheduler().leave(outer, self.now());
        result
    }
    /// The same for work that has no flow of its own.
    fn with_class<T>(&self, class: Class, work: impl FnOnce() -> T) -> T {
        self.with_flow(self.scheduler().common_flow(class), work)
    }
    /// Runs a part of a task in another class.
    fn run_as<F: Future>(&self, class: Class, work: F) -> impl Future<Output = F::Output> {
        async move {
            let mut work = pin!(work);
            poll_fn(|context| self.with_class(class, || work.as_mut().poll(context))).await
        }
    }
    fn activity(&self) -> Activity;
    /// Resolves at the next SIGUSR1, which requests statistics. Only one shard at a time may wait for it.
    fn stats_signal(&self) -> impl Future<Output = io::Result<()>> + 'static;
    /// Runs `job` on a helper thread. For CPU work longer than a shard may be held, such as recompressing a batch.
    /// It must not touch a disk, and then never waits for one.
    fn spawn_blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + 'static;
    /// The function that a long background job calls often, so that a shard on its core can run.
    fn helper_pause(&self) -> fn() {
        || ()
    }
    /// The highest cost of a job that needs no helper thread. The simulator lowers it at random.
    fn inline_cost_max(&self, usual: usize) -> usize {
        usual
    }

    // Mail between shards: one bounded ring each way for each pair.

    /// Hands `mail` to another shard; it arrives after everything posted to that shard before.
    ///
    /// # Errors
    /// Gives the mail back if the ring holds [`limits::mailbox_messages`](corelane_core::limits::mailbox_messages).
    fn post(&self, to: ShardId, mail: Self::Mail) -> Result<(), Self::Mail>;
    /// While set, [`post`](Self::post) may leave its receiver asleep until [`wake_receivers`](Self::wake_receivers).
    /// Several messages then share one wake-up.
    fn defer_wake_ups(&self, _defers: bool) {}
    /// Must follow before the task waits for a client, a device or another shard.
    fn wake_receivers(&self) {}
    /// How many more messages the ring to that shard takes now.
    fn mailbox_capacity(&self, to: ShardId) -> usize;
    /// Whether a full ring to that shard keeps this one from reading requests. The data shards and the control thread
    /// do not hold each other back.
    fn is_held_back_by(&self, to: ShardId) -> bool {
        (self.shard() == self.control()) == (to == self.control())
    }
    /// A shard whose ring takes no message now and [holds this one back](Self::is_held_back_by), if there is one.
    fn full_ring(&self) -> Option<ShardId> {
        (0..=self.shards()).map(ShardId).find(|to| self.is_held_back_by(*to) && self.mailbox_capacity(*to) == 0)
    }
    /// Resolves when the ring to that shard has capacity, or messages were taken out of it since the first poll.
    fn capacity_freed(&self, to: ShardId) -> impl Future<Output = ()> + 'static;
    /// The next message for this shard. One task at a time waits here.
    fn mail(&self) -> impl Future<Output = (ShardId, Self::Mail)> + 'static;
    /// Whether a message has come that [`mail`](Self::mail) would give at once.
    fn holds_mail(&self) -> bool;

    // Network.

    /// Listens on `address`, with address reuse and a backlog for bursts of clients.
    ///
    /// # Errors
    /// bind or listen fails.
    fn listen(&self, address: SocketAddr) -> io::Result<Self::Listener>;
    /// The address that a listener is bound to, including the port that the system picked for port 0.
    fn local_address(&self, listener: &Self::Listener) -> SocketAddr;
    /// The next connection and its peer.
    fn accept(&self, listener: &Self::Listener) -> impl Future<Output = io::Result<(Self::Socket, SocketAddr)>>;
    /// Connects to `address`. The system gives up after minutes only, so the caller limits the time.
    fn connect(&self, address: SocketAddr) -> impl Future<Output = io::Result<Self::Connection>> + 'static;
    /// Resolves a host name off the shard. Lookups and file operations never wait for each other.
    fn resolve(&self, host: String, port: u16) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + 'static;
    /// The number of a socket's descriptor, if it has one.
    fn descriptor(_socket: &Self::Socket) -> Option<usize> {
        None
    }
    /// Makes an accepted connection this shard's own.
    ///
    /// # Errors
    /// The socket's options cannot be set. The connection is closed then.
    fn adopt(&self, socket: Self::Socket) -> io::Result<Self::Connection>;
    /// Releases a connection for another shard to adopt. This shard must drop it without any further operation. Returns
    /// `None`, and the connection stays here, if it has an operation in progress or buffered bytes, or if the system
    /// has no descriptor left. A receive in progress cannot be cancelled without losing bytes, so a connection is
    /// released right after a request has arrived.
    fn release(&self, connection: &Self::Connection) -> Option<Self::Socket>;
    /// Appends at least one byte to `buffer`, and returns the count and the buffer. A count of 0 means that the peer
    /// has closed the connection.
    ///
    /// `missing` is the number of bytes still wanted, or 0 if that is unknown. If [`is_zero_copy_receive`] is true,
    /// at most that many are received, without a copy. Other tasks run meanwhile. Only one receive may be in progress.
    fn receive(
        &self,
        connection: &Self::Connection,
        buffer: BytesMut,
        missing: usize,
    ) -> impl Future<Output = (io::Result<usize>, BytesMut)> + 'static;
    /// Whether more bytes are known to have arrived, so that the next receive need not wait for the peer.
    fn holds_more(&self, connection: &Self::Connection) -> bool;
    /// Whether the peer's close or reset has arrived, also behind bytes that were not received yet.
    fn is_closed_by_peer(&self, connection: &Self::Connection) -> bool;
    /// Sends all of `slices` in order. One send at a time.
    fn send(&self, connection: &Self::Connection, slices: Vec<Bytes>)
    -> impl Future<Output = io::Result<()>> + 'static;
    /// Sends as much of `slices` as the socket takes now, and returns that count. If it takes nothing, this drops them
    /// and waits until it may take some. The kernel copies them, so a peer that stops reading holds none.
    fn send_some(
        &self,
        connection: &Self::Connection,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<usize>> + 'static;
    /// Sends `len` bytes of a file from `position`, in order with other sends. The file must have them.
    fn send_file(
        &self,
        connection: &Self::Connection,
        file: &Self::File,
        position: FilePosition,
        len: u32,
    ) -> impl Future<Output = io::Result<()>> + 'static;
    /// Ends both directions now; pending operations fail.
    fn disconnect(&self, connection: &Self::Connection);

    // Files. Paths are absolute.

    fn open(&self, path: PathBuf, mode: OpenMode) -> impl Future<Output = io::Result<Self::File>> + 'static;
    /// Opens (making it if missing) and locks a file against other processes until the last clone is dropped.
    /// Fails with [`io::ErrorKind::WouldBlock`] if another process holds it.
    fn lock(&self, path: PathBuf) -> impl Future<Output = io::Result<Self::File>> + 'static;
    /// Whether a file has other clones, which keep its descriptor open.
    fn is_shared(_file: &Self::File) -> bool {
        false
    }
    /// Length in bytes.
    fn len(&self, file: &Self::File) -> io::Result<u64>;
    /// When its content last changed, by the wall clock.
    fn modified(&self, file: &Self::File) -> io::Result<Timestamp>;
    /// Reads up to `len` bytes at `position`, fewer only at the end of the file. Done at once when the page cache has
    /// them, else off the shard.
    fn read_at(
        &self,
        file: &Self::File,
        position: FilePosition,
        len: usize,
    ) -> impl Future<Output = io::Result<Bytes>> + 'static;
    /// Announces that this shard reads or sends `range` now, and probably the bytes behind it next. Those that the page
    /// cache lacks may then be read past it, and kept in memory for this open file.
    ///
    /// The bytes before `final_end` must not change, unless the file is opened anew for all later readers.
    fn read_ahead(&self, _file: &Self::File, _range: Range<FilePosition>, _final_end: FilePosition) {}
    /// Frees the memory of [`read_ahead`](Self::read_ahead) that has no reader any more. A shard calls this regularly.
    fn drop_unused_read_ahead(&self) {}
    /// Writes all of `slices` one behind the other at `position` into the page cache.
    ///
    /// After an error any part of it may have been written: the caller truncates. Normally complete at the first
    /// poll; while the device stalls it waits on a helper thread instead of holding the shard.
    /// It goes on if its future is dropped.
    fn write_at(
        &self,
        file: &Self::File,
        position: FilePosition,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + 'static;
    /// Tries a small [`write_at`](Self::write_at) at once, and needs no allocation. After `false` any part may have
    /// been written, and the caller repeats the whole write with that method.
    ///
    /// # Errors
    /// As for that method.
    fn try_write_at<'a>(
        &self,
        _file: &Self::File,
        _position: FilePosition,
        _slices: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> io::Result<bool> {
        Ok(false)
    }
    /// Lets a simulation compare a file with the bytes that the broker has cached of it.
    fn audit_cache(&self, _file: &Self::File, _position: FilePosition, _cached: impl FnOnce() -> Option<Bytes>) {}
    /// Writes whole blocks at a block-aligned position, bypassing the page cache. The file must be opened with
    /// [`OpenMode::Blocks`]. Resolves when the blocks, and the length needed to read them, survive a loss of power.
    ///
    /// After an error any of their sectors may have been written. It goes on if its future is dropped.
    fn write_blocks(
        &self,
        file: &Self::File,
        position: FilePosition,
        blocks: Vec<Block>,
    ) -> impl Future<Output = io::Result<()>> + 'static;
    /// Writes `slices` one behind the other, past the page cache and off the shard. They and `position` are
    /// block-aligned, and the file is opened with [`OpenMode::Direct`]. Returns the count, which is not 0 but may be
    /// short. Only a sync makes the bytes survive a loss of power.
    ///
    /// After an error any part may have been written. It goes on if its future is dropped, and even if the process is
    /// killed; [`reserve`](Self::reserve) waits for that.
    fn write_direct(
        &self,
        file: &Self::File,
        position: FilePosition,
        slices: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<usize>> + 'static;
    /// A zeroed buffer of at least `bytes`. With io_uring it is registered, if there is enough locked memory.
    fn block_buffer(&self, bytes: usize) -> BlockBuffer {
        BlockBuffer::unregistered(zeros(bytes as u64))
    }
    /// As [`write_blocks`](Self::write_blocks) for the first `bytes` of `buffer`, which are whole blocks. It returns
    /// the buffer. This is for journals, so it does not wait for a thread while many files are synced.
    fn write_buffer(
        &self,
        file: &Self::File,
        position: FilePosition,
        buffer: BlockBuffer,
        bytes: usize,
    ) -> impl Future<Output = (io::Result<()>, BlockBuffer)> + 'static {
        let written = self.write_blocks(file, position, buffer.first(bytes).to_vec());
        async move { (written.await, buffer) }
    }
    /// Makes the file's data, and the length needed to read it, survive a loss of power (fdatasync), off the shard.
    fn sync_data(&self, file: &Self::File) -> impl Future<Output = io::Result<()>> + 'static;
    /// Sets the length, off the shard.
    fn truncate(&self, file: &Self::File, len: u64) -> impl Future<Output = io::Result<()>> + 'static;
    /// Reserves extents for `len` bytes from `position` without changing the file's length, off the shard. A file
    /// system that cannot is not an error.
    fn reserve(
        &self,
        file: &Self::File,
        position: FilePosition,
        len: u64,
    ) -> impl Future<Output = io::Result<()>> + 'static;
    /// Starts writing dirty pages of the range to the device and does not wait for them, off the shard.
    fn writeback(
        &self,
        file: &Self::File,
        position: FilePosition,
        len: u64,
    ) -> impl Future<Output = io::Result<()>> + 'static;
    /// Makes a directory; its parent must exist. One that is there already is not an error.
    fn create_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static;
    /// The entries of a directory, sorted by name.
    fn list(&self, path: PathBuf) -> impl Future<Output = io::Result<Vec<DirectoryEntry>>> + 'static;
    /// Renames, replacing the target.
    fn rename(&self, from: PathBuf, to: PathBuf) -> impl Future<Output = io::Result<()>> + 'static;
    fn remove_file(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static;
    /// Removes an empty directory.
    fn remove_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static;
    /// Makes the names in a directory survive a loss of power (fsync of the directory), off the shard.
    fn sync_directory(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static;
    /// Syncs every file of the file system that holds `path` (syncfs), off the shard. Some file systems, such as FUSE,
    /// do nothing. An error may concern the file of another program, or a writeback that failed earlier.
    fn sync_file_system(&self, path: PathBuf) -> impl Future<Output = io::Result<()>> + 'static;
    /// A number that changes when the file system that holds `path` is mounted anew, and so loses its page cache. A
    /// bind mount, as of a container, keeps it. `None` if the file system has no such number.
    fn mount_id(&self, path: PathBuf) -> impl Future<Output = Option<u64>> + 'static;

    /// The size and free space of the file system that holds `path`, queried off the shard.
    fn disk_space(&self, path: PathBuf) -> impl Future<Output = io::Result<DiskSpace>> + 'static;
    /// Whether that file system is known to be full. Unlike its exact space, each log can afford to ask for this.
    fn disk_is_full(&self, path: PathBuf) -> impl Future<Output = bool> + 'static {
        let space = self.disk_space(path);
        async move { space.await.is_ok_and(DiskSpace::is_full) }
    }

    // Other machines.

    /// Gets a document, on a thread of its own.
    ///
    /// # Errors
    /// The last attempt has failed.
    fn download(&self, request: Download) -> impl Future<Output = io::Result<Vec<u8>>> + 'static;

    /// Gets a Kerberos ticket for the node on `host`, off the shard. A silent KDC takes about half a minute to fail.
    fn get_ticket(
        &self,
        initiator: Arc<Initiator>,
        host: String,
    ) -> impl Future<Output = Result<Ticket, KerberosError>> + 'static;
    /// Verifies the Kerberos ticket of a client, off the shard. This reads files, and needs no KDC.
    fn accept_ticket(&self, check: TicketCheck) -> impl Future<Output = Result<Accepted, KerberosError>> + 'static;

    /// Calls the object store of tiered storage, off the shard. Every call ends: it fails once it makes no progress.
    ///
    /// After a success, a write or a deletion survives a loss of power. After an error, a dropped future or the end of
    /// the process, it may still take effect at any time. An object is never seen in part.
    fn call_store(
        &self,
        store: &Arc<StoreConfig>,
        call: StoreCall<Self::File>,
    ) -> impl Future<Output = Result<Bytes, StoreError>> + 'static;

    /// Reads a whole small file; `None` if there is none.
    fn read_file(&self, path: PathBuf) -> impl Future<Output = io::Result<Option<Bytes>>> {
        async move {
            match self.open(path, OpenMode::Read).await {
                Ok(file) => {
                    let len = usize::try_from(self.len(&file)?).map_err(io::Error::other)?;
                    self.read_at(&file, FilePosition(0), len).await.map(Some)
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                Err(error) => Err(error),
            }
        }
    }

    /// Replaces a small file atomically: after a crash it has the old contents or the new. Writes and syncs a temporary
    /// file, renames it, and syncs the directory.
    fn replace_file(&self, path: &Path, contents: Bytes) -> impl Future<Output = io::Result<()>> {
        let beside = path.with_added_extension("tmp");
        let path = path.to_owned();
        async move {
            let file = self.open(beside.clone(), OpenMode::Create).await?;
            self.truncate(&file, 0).await?;
            self.write_at(&file, FilePosition(0), vec![contents]).await?;
            self.sync_data(&file).await?;
            drop(file);
            let directory = path.parent().map(Path::to_owned).unwrap_or_default();
            self.rename(beside, path).await?;
            self.sync_directory(directory).await
        }
    }
}
