//! Makes helper threads leave a core to the shard that they share it with.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// The time slice of a helper. It is well above a shard's, which is 3 ms at most. A yield may forfeit all of it.
const TIME_SLICE_NS: u64 = 10_000_000;
/// The least time between two yields.
const RUN_MIN: Duration = Duration::from_micros(300);

thread_local! {
    static NEXT_YIELD: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Gives shards priority over the calling thread. It preempts no other thread when it wakes up. From Linux 6.12 on,
/// threads with shorter time slices also preempt it. This needs no privilege. If the call fails, the thread shares the
/// core with the shard like any other.
pub fn let_shards_go_first() {
    let Ok(nice) = rustix::process::getpriority_process(None) else { return };
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_BATCH as u32,
        sched_flags: 0,
        sched_nice: nice,
        sched_priority: 0,
        sched_runtime: TIME_SLICE_NS,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the kernel reads one structure, which states its own size.
    unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
}

/// Offers the core to other threads. If a shard has had its share, Linux would make it wait for the next timer tick.
///
/// The caller then runs for half as long as it was away, so it keeps about a third of a busy core.
pub fn give_way() {
    let left_at = Instant::now();
    if NEXT_YIELD.get().is_none_or(|next| left_at >= next) {
        std::thread::yield_now();
        let now = Instant::now();
        NEXT_YIELD.set(Some(now + RUN_MIN.max((now - left_at) / 2)));
    }
}
