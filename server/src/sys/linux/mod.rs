//! What the implementations on Linux share: files, calls on sockets, mail between shards, helper threads, clocks, signals.
//!
//! Nothing here knows of io_uring or of an executor. An operation that has to wait for something asks the shard that it runs
//! on, through [`Host`].

pub(super) mod address;
pub(super) mod clock;
pub(super) mod cores;
pub(super) mod device;
pub(super) mod directory;
pub(crate) mod download;
pub(super) mod file;
pub(super) mod jobs;
pub(super) mod mailbox;
pub(super) mod panics;
mod preflight;
mod resolver;
pub(super) mod sending;
pub(super) mod signals;
pub(super) mod slow_tasks;
pub(super) mod socket;
pub(super) mod stall_guard;
pub(super) mod threads;
mod vectors;
pub(super) mod workers;

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

pub use clock::is_synchronized as clock_is_synchronized;
pub use cores::allowed_cores;
pub use file::File;
pub(super) use preflight::raise;
pub use preflight::{Problem, raise_open_files};
pub use signals::{StopSignal, block_signals, let_stop_signals_end_the_process};
pub use socket::{LISTEN_BACKLOG, Socket};
pub use workers::let_shards_go_first;

use jobs::{Jobs, Work};
use resolver::Resolver;
use stall_guard::StallGuard;
use workers::{Lane, Workers};

/// How shards behave.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShardOptions {
    /// For how long a shard that expects something to do soon looks around before it sleeps. Only with io_uring.
    pub spin: Duration,
    /// Time after which a connection ends whose peer does not take what is sent to it; none is as long as the system allows.
    pub peer_timeout: Option<Duration>,
}

/// What shared operations use of a shard.
pub(super) struct Resources {
    pub(super) jobs: Rc<Jobs>,
    resolver: Resolver,
    pub(super) random: clock::Random,
    pub(super) stall_guard: StallGuard,
    /// See [`ShardOptions::peer_timeout`].
    pub(super) peer_timeout: Option<Duration>,
}

impl Resources {
    pub(super) fn new(workers: Workers, options: ShardOptions) -> Self {
        Self {
            jobs: Rc::new(Jobs::new(workers)),
            resolver: Resolver::default(),
            random: clock::Random::default(),
            stall_guard: StallGuard::default(),
            peer_timeout: options.peer_timeout,
        }
    }
}

/// A shard as the shared operations see it.
pub(super) trait Host: 'static {
    fn resources(&self) -> &Resources;

    /// Resolves when completions, timers and mail have been looked at.
    fn yield_now(self: &Rc<Self>) -> impl Future<Output = ()> + 'static;

    /// Lets other tasks go first, for work that takes long and that somebody waits for who takes long as well.
    fn give_way(self: &Rc<Self>) -> impl Future<Output = ()> + 'static;

    /// Runs `job` on a helper thread. It runs even if the future is dropped.
    fn work<T: Send + 'static>(&self, lane: Lane, job: impl FnOnce() -> T + Send + 'static) -> Work<T> {
        self.resources().jobs.start(lane, job)
    }

    /// Looks up the addresses of a host.
    fn resolve(&self, host: String, port: u16) -> Work<io::Result<Vec<SocketAddr>>> {
        let (work, finish) = self.resources().jobs.await_result();
        self.resources().resolver.resolve(host, port, finish);
        work
    }
}

/// The error of a system call that answered −1.
pub(super) fn check(answer: libc::c_int) -> io::Result<libc::c_int> {
    if answer == -1 { Err(io::Error::last_os_error()) } else { Ok(answer) }
}
