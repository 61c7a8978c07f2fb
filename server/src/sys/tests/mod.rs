//! Tests that both Linux runtimes must pass on a real kernel, with loopback sockets, temporary files and several
//! shards.
//!
//! Run them with `cargo test -p corelane-server sys`. Each runtime includes this folder in its own tests, with its
//! `run_shards`. Clients are plain blocking threads, so that no code is tested against itself.

mod block_buffers;
mod connect;
mod direct_reads;
pub(super) mod files;
mod mail;
pub(super) mod network;
mod partial_sends;
pub(super) mod small_sends;
mod time;
mod turns;

use std::future::Future;
use std::sync::mpsc;
use std::time::Duration;

use super::run_shards;
use crate::sys::Sys;
use crate::sys::linux::ShardOptions;
use crate::sys::runtime::RuntimeSys;

/// The timeout for steps that take no time on a quiet machine. Beside other tests, a shard may wait hundreds of
/// milliseconds for its core.
pub(super) const PATIENCE_MS: u64 = 60_000;

/// Cores for `shards` shards. Shards share cores if the machine has fewer.
pub(super) fn cores(shards: usize) -> Vec<usize> {
    let available = std::thread::available_parallelism().map_or(1, usize::from);
    (0..shards).map(|shard| shard % available).collect()
}

/// Runs one task on one shard and returns its result.
pub(super) fn on_shard<Task, T>(task: impl FnOnce(RuntimeSys<()>) -> Task + Send + Clone + 'static) -> T
where
    Task: Future<Output = T> + 'static,
    T: Send + 'static,
{
    on_shard_with(ShardOptions::default(), task)
}

pub(super) fn on_shard_with<Task, T>(
    options: ShardOptions,
    task: impl FnOnce(RuntimeSys<()>) -> Task + Send + Clone + 'static,
) -> T
where
    Task: Future<Output = T> + 'static,
    T: Send + 'static,
{
    let (sender, receiver) = mpsc::channel();
    run_shards(&cores(1), options, move |sys| {
        let (task, sender) = (task.clone(), sender.clone());
        async move {
            let value = task(sys).await;
            sender.send(value).expect("the test waits for it");
        }
    })
    .expect("a shard starts");
    receiver.recv().expect("the shard has sent it")
}

/// Waits on a shard for something that a test's thread will send.
pub(super) async fn received<M: Send + 'static, T>(sys: &RuntimeSys<M>, receiver: &mpsc::Receiver<T>) -> T {
    loop {
        match receiver.try_recv() {
            Ok(value) => return value,
            Err(mpsc::TryRecvError::Empty) => sys.sleep_until(sys.now().plus_ms(1)).await,
            Err(mpsc::TryRecvError::Disconnected) => panic!("the other thread has failed"),
        }
    }
}

/// CPU time of the calling thread.
pub(super) fn thread_cpu_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` lives through the call.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
