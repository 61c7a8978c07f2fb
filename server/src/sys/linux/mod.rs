//! The code that both Linux runtimes share: files, sockets, mail between shards, helper threads, clocks and signals.
//!
//! Nothing here depends on io_uring or on an executor. An operation that has to wait uses its shard through `Host`.

pub(super) mod address;
mod btrfs;
pub(crate) mod cgroup;
pub(super) mod chunks;
pub(super) mod clock;
pub(super) mod cores;
pub(super) mod device;
pub(super) mod direct_reads;
pub(super) mod directory;
pub(crate) mod download;
pub(super) mod file;
mod job_queue;
pub(super) mod jobs;
pub(super) mod kerberos;
pub(super) mod mailbox;
mod page_cache;
pub(super) mod panics;
mod preallocation;
pub(super) mod prefetch;
mod preflight;
mod resolver;
pub(super) mod sending;
pub(super) mod signals;
pub(super) mod slow_tasks;
pub(super) mod socket;
pub(super) mod stall_guard;
pub(super) mod store;
pub(super) mod thread_limit;
pub(super) mod threads;
mod time_slices;
mod vectors;
pub(super) mod workers;

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

pub use cgroup::memory_bytes_max_in;
pub use clock::is_synchronized as clock_is_synchronized;
pub use cores::allowed_cores;
pub use device::skip_syncs;
pub use file::File;
pub use page_cache::has_cachestat;
pub(crate) use preflight::descriptors_max;
pub(super) use preflight::raise;
pub use preflight::{Problem, raise_open_files};
pub use signals::{StopSignal, block_signals, let_stop_signals_end_the_process};
pub use socket::{LISTEN_BACKLOG, Socket};
pub use store::install_store;
pub use time_slices::{give_way, let_shards_go_first};

use bytes::BytesMut;
use direct_reads::DirectReads;
use jobs::{Jobs, Work};
use resolver::Resolver;
use stall_guard::StallGuard;
use workers::{Lane, Workers};

use super::scheduler::{Scheduler, Turn};

/// Bytes of a large frame that are received at once. The kernel also has to find pages for them.
pub(super) const RECEIVE_BYTES_MAX: usize = 256 * 1024;

/// How shards behave.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShardOptions {
    /// How long an idle shard that expects work soon polls before it sleeps. Only with io_uring.
    pub spin: Duration,
    /// A connection fails if its peer accepts no data for this long. `None` is the system's default.
    pub peer_timeout: Option<Duration>,
    /// One more executor runs beside the shards, as [`Sys::control`](super::Sys::control). It is not pinned and never
    /// spins.
    pub has_control_thread: bool,
    /// The kernel places the shards, and the list of cores gives only their number.
    pub is_unpinned: bool,
    /// The kernel sends large buffers without a copy. Only with io_uring.
    pub zero_copy_sends: bool,
    /// The memory of a shard for [`Sys::read_ahead`](super::Sys::read_ahead).
    pub direct_read_bytes: usize,
}

/// The state of a shard that the shared operations use.
pub(super) struct Resources {
    pub(super) jobs: Rc<Jobs>,
    pub(super) scheduler: Scheduler,
    resolver: Resolver,
    pub(super) random: clock::Random,
    pub(super) stall_guard: StallGuard,
    pub(super) direct_reads: DirectReads,
    /// Reused by each small write.
    write_buffer: RefCell<Vec<u8>>,
    /// See [`ShardOptions::peer_timeout`].
    pub(super) peer_timeout: Option<Duration>,
}

impl Resources {
    pub(super) fn new(workers: Workers, options: ShardOptions) -> Self {
        Self {
            jobs: Rc::new(Jobs::new(workers)),
            scheduler: Scheduler::default(),
            resolver: Resolver::default(),
            random: clock::Random::default(),
            stall_guard: StallGuard::default(),
            direct_reads: DirectReads::new(options.direct_read_bytes),
            write_buffer: RefCell::default(),
            peer_timeout: options.peer_timeout,
        }
    }

    /// Runs `job` with a file on a helper thread that waits for the device.
    pub(super) fn with_file<T: Send + 'static>(
        &self,
        file: &File,
        job: impl FnOnce(&File) -> T + Send + 'static,
    ) -> Work<T> {
        let file = file.clone();
        self.work(Lane::Device, move || job(&file))
    }

    /// Runs `job` on a helper thread, in the class of the running task.
    pub(super) fn work<T: Send + 'static>(&self, lane: Lane, job: impl FnOnce() -> T + Send + 'static) -> Work<T> {
        self.jobs.start(lane, self.scheduler.class(), job)
    }
}

/// A shard as the shared operations see it.
pub(super) trait Host: 'static {
    fn resources(&self) -> &Resources;

    /// Resolves after completions, timers and mail were polled.
    fn yield_now(self: &Rc<Self>) -> impl Future<Output = ()> + 'static;

    /// See [`Sys::pace`](super::Sys::pace).
    fn pace(&self) -> Turn<'_> {
        let scheduler = &self.resources().scheduler;
        scheduler.turn_if(scheduler.is_spent(clock::now()))
    }

    /// Runs `job` on a helper thread. It runs even if the future is dropped.
    fn work<T: Send + 'static>(&self, lane: Lane, job: impl FnOnce() -> T + Send + 'static) -> Work<T> {
        self.resources().work(lane, job)
    }

    /// Appends `len` bytes that the page cache lacks to `buffer`, which has the capacity; fewer at the file's end.
    fn read_cold(
        self: &Rc<Self>,
        file: File,
        position: u64,
        len: usize,
        buffer: BytesMut,
    ) -> impl Future<Output = io::Result<BytesMut>> {
        self.work(Lane::Quick, move || file::read_rest(&file, position, len, buffer))
    }

    /// Gets a document, on a thread that is there for this job alone.
    fn download(&self, request: super::Download) -> impl Future<Output = io::Result<Vec<u8>>> + 'static {
        let (work, finish) = self.resources().jobs.await_result();
        let thread = std::thread::Builder::new().name("corelane-get".to_owned());
        let started = thread.spawn(move || finish(download::download(&request)));
        async move {
            started.map_err(thread_limit::explained)?;
            work.await
        }
    }

    /// Looks up the addresses of a host.
    fn resolve(&self, host: String, port: u16) -> Work<io::Result<Vec<SocketAddr>>> {
        let (work, finish) = self.resources().jobs.await_result();
        self.resources().resolver.resolve(host, port, finish);
        work
    }
}

/// Converts a return value of −1 into the error of the system call.
pub(super) fn check(answer: libc::c_int) -> io::Result<libc::c_int> {
    if answer == -1 { Err(io::Error::last_os_error()) } else { Ok(answer) }
}
