//! Clocks and random bits.

use std::cell::{Cell, RefCell};
use std::io;
use std::sync::LazyLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use corelane_core::base::{Monotonic, Timestamp};
use rustix::rand::{GetRandomFlags, getrandom};
use rustix::time::{ClockId, clock_gettime};

use super::check;

/// The origin of monotonic time. All shards share it, so their times are comparable.
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

thread_local! {
    static RECENT: Cell<Monotonic> = const { Cell::new(Monotonic(0)) };
    /// A reading of the wall clock, and the earliest time at which that shows its next millisecond.
    static WALL: Cell<(Timestamp, Monotonic)> = const { Cell::new((Timestamp(0), Monotonic(0))) };
}

/// Nanoseconds since the first call in this process, from 1 on.
pub(crate) fn now() -> Monotonic {
    RECENT.set(Monotonic(u64::try_from(START.elapsed().as_nanos()).unwrap_or(u64::MAX).saturating_add(1)));
    recent()
}

/// The last result of [`now`] on this thread.
pub(crate) fn recent() -> Monotonic {
    RECENT.get()
}

/// The result of [`wall`] at that moment or later.
pub(crate) fn recent_wall() -> Timestamp {
    if recent() >= WALL.get().1 {
        let wall_ns = wall_ns();
        let until = Monotonic(recent().0 + 1_000_000 - wall_ns % 1_000_000);
        WALL.set((Timestamp((wall_ns / 1_000_000).cast_signed()), until));
    }
    WALL.get().0
}

/// CPU time of the calling thread in nanoseconds.
pub(crate) fn thread_cpu_ns() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec.unsigned_abs() * 1_000_000_000 + time.tv_nsec.unsigned_abs()
}

/// Milliseconds since 1970; 0 if the clock is set to an earlier time.
pub(crate) fn wall() -> Timestamp {
    Timestamp((wall_ns() / 1_000_000).cast_signed())
}

fn wall_ns() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// Whether a time service keeps the wall clock right.
///
/// # Errors
/// The system call fails.
pub fn is_synchronized() -> io::Result<bool> {
    // SAFETY: all zeroes is a request that changes nothing.
    let mut state: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: the state lives through the call.
    check(unsafe { libc::adjtimex(&raw mut state) })?;
    Ok(state.status & libc::STA_UNSYNC == 0)
}

/// Random bits from the kernel, fetched in batches.
#[derive(Default)]
pub(crate) struct Random {
    ready: RefCell<Vec<u64>>,
}

impl Random {
    /// How many numbers one call fetches; the kernel gives up to 256 bytes without being interrupted.
    const BATCH: usize = 32;

    pub(crate) fn next(&self) -> u64 {
        let mut ready = self.ready.borrow_mut();
        if ready.is_empty() {
            let mut fresh = [[0; size_of::<u64>()]; Self::BATCH];
            let filled = getrandom(fresh.as_flattened_mut(), GetRandomFlags::empty());
            assert_eq!(filled, Ok(size_of_val(&fresh)), "the kernel gives random bits");
            ready.extend(fresh.map(u64::from_ne_bytes));
        }
        ready.pop().expect("filled above")
    }
}
