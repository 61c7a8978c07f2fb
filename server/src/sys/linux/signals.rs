//! SIGTERM and SIGINT, and SIGUSR1, as events that a task awaits.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use super::check;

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
    let set = set_of(&[libc::SIGTERM, libc::SIGINT, libc::SIGUSR1]);
    // SAFETY: the set lives through the call.
    match unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut()) } {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(error)),
    }
}

/// Restores the default action of SIGTERM and SIGINT, which ends the process at once. A signal that is still pending
/// ends it now. This also applies if a shell started the process in the background with SIGINT ignored.
///
/// # Errors
/// The system call fails, which it does not on Linux.
pub fn let_stop_signals_end_the_process() -> io::Result<()> {
    for signal in STOP {
        // SAFETY: no handler of ours is replaced.
        if unsafe { libc::signal(*signal, libc::SIG_DFL) } == libc::SIG_ERR {
            return Err(io::Error::last_os_error());
        }
    }
    let set = set_of(STOP);
    // SAFETY: the set lives through the call. The kernel delivers a signal of the process to any thread that does not
    // block it, and this one does not from here on.
    match unsafe { libc::pthread_sigmask(libc::SIG_UNBLOCK, &raw const set, std::ptr::null_mut()) } {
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
        let mut information = MaybeUninit::<libc::signalfd_siginfo>::uninit();
        let size = size_of::<libc::signalfd_siginfo>();
        // SAFETY: the kernel writes at most `size` bytes.
        let count = unsafe { libc::read(descriptor.as_raw_fd(), information.as_mut_ptr().cast(), size) };
        if usize::try_from(count).is_ok_and(|count| count == size) {
            // SAFETY: written whole.
            return Ok(unsafe { information.assume_init() }.ssi_signo.cast_signed());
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
