//! SIGTERM and SIGINT, and SIGUSR1, as events that a task awaits.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{FromRawFd, OwnedFd};
use std::sync::Arc;

use super::check;

/// A signalfd that all shards share.
pub(in crate::sys) type Signals = Arc<OwnedFd>;

/// A signal that stops the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopSignal {
    /// SIGTERM, from a service manager.
    Terminate,
    /// SIGINT, from a terminal.
    Interrupt,
}

impl StopSignal {
    /// Converts one of the signal numbers in [`STOP`].
    pub(crate) fn of(signal: libc::c_int) -> Self {
        if signal == libc::SIGINT { Self::Interrupt } else { Self::Terminate }
    }
}

/// Blocks SIGTERM, SIGINT and SIGUSR1 in the calling thread and the threads that it starts later. They are then
/// delivered only to a shard's `stop_requested` and to [`Sys::stats_signal`](crate::sys::Sys::stats_signal). Call this
/// before any thread is started: these signals end the process if any thread does not block them.
///
/// # Errors
/// The system call fails, which it does not on Linux.
pub fn block_signals() -> io::Result<()> {
    change_mask(libc::SIG_BLOCK, &[libc::SIGTERM, libc::SIGINT, libc::SIGUSR1])
}

/// Restores the default action of SIGTERM and SIGINT, which ends the process at once. A signal that is still pending
/// ends it now. This also applies if a shell started the process in the background with SIGINT ignored.
///
/// The kernel takes no default action for process 1, the command of a container. That process gets a handler instead.
///
/// # Errors
/// The system call fails, which it does not on Linux.
pub fn let_stop_signals_end_the_process() -> io::Result<()> {
    let action = if std::process::id() == 1 { exit_handler() } else { libc::SIG_DFL };
    for signal in STOP {
        // SAFETY: no other handler of ours is replaced, and the new one is async-signal-safe.
        if unsafe { libc::signal(*signal, action) } == libc::SIG_ERR {
            return Err(io::Error::last_os_error());
        }
    }
    // The kernel delivers a signal of the process to any thread that does not block it.
    change_mask(libc::SIG_UNBLOCK, STOP)
}

/// Exits with the status that a shell reports for a process that the signal has ended.
fn exit_handler() -> libc::sighandler_t {
    // It must have one address.
    #[inline(never)]
    extern "C" fn exit(signal: libc::c_int) {
        let mut installed = MaybeUninit::<libc::sigaction>::zeroed();
        // SAFETY: both calls are async-signal-safe, and zeros are a valid `sigaction`.
        unsafe {
            libc::sigaction(signal, std::ptr::null(), installed.as_mut_ptr());
            // A command that stops in order has installed signal-hook's handler, which also calls its predecessor.
            if installed.assume_init().sa_sigaction == exit_handler() {
                libc::_exit(128 + signal);
            }
        }
    }
    exit as *const () as libc::sighandler_t
}

fn change_mask(how: libc::c_int, signals: &[libc::c_int]) -> io::Result<()> {
    let set = set_of(signals);
    // SAFETY: the set lives through the call.
    match unsafe { libc::pthread_sigmask(how, &raw const set, std::ptr::null_mut()) } {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(error)),
    }
}

/// The signals that stop the process.
pub(crate) const STOP: &[libc::c_int] = &[libc::SIGTERM, libc::SIGINT];
/// The signal that requests statistics.
pub(crate) const STATS: &[libc::c_int] = &[libc::SIGUSR1];

/// A descriptor that can be read when one of these signals has come.
pub(crate) fn descriptor(signals: &[libc::c_int]) -> io::Result<OwnedFd> {
    let set = set_of(signals);
    // SAFETY: the set lives through the call; the descriptor is new and ours.
    unsafe {
        Ok(OwnedFd::from_raw_fd(check(libc::signalfd(-1, &raw const set, libc::SFD_CLOEXEC | libc::SFD_NONBLOCK))?))
    }
}

/// Reads the next signal from a signalfd. `readable` must resolve when the descriptor can be read.
pub(crate) async fn next(descriptor: &OwnedFd, readable: impl AsyncFn() -> io::Result<()>) -> io::Result<libc::c_int> {
    loop {
        let mut information = [0; size_of::<libc::signalfd_siginfo>()];
        if rustix::io::read(descriptor, &mut information) == Ok(information.len()) {
            return Ok(libc::c_int::from_ne_bytes(*information.first_chunk().expect("`ssi_signo` is the first field")));
        }
        readable().await?;
    }
}

fn set_of(signals: &[libc::c_int]) -> libc::sigset_t {
    let mut set = MaybeUninit::uninit();
    // SAFETY: `sigemptyset` initialises the set, and the signals exist.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        for signal in signals {
            libc::sigaddset(set.as_mut_ptr(), *signal);
        }
        set.assume_init()
    }
}
