//! Helper threads of a shard, for work that would block it: device I/O and long computations.
//!
//! A job owns all that it uses, so it may outlive its caller. Its result comes back through the shard's doorbell. The
//! runtime's own blocking pool would deliver it only when the executor polls its rings, which a busy shard does every
//! 100 ms.
//!
//! There are lanes, because a truncation or the close of a deleted file may wait for the device indefinitely. Such a
//! job never takes the thread that is kept for reads and opens. On a disk that hangs those wait too, so another thread
//! only computes. With io_uring, syncs do not run here: the shard's ring starts them all at once.
//!
//! Within a lane, [`JobQueue`] orders the jobs by class. No background job begins while the shard is late in collecting
//! results. The shard may be waiting for this very core, and Linux would leave that to a helper for milliseconds.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Once, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use corelane_core::base::ShardId;
use corelane_core::limits::TASK_BUDGET_US;

use super::job_queue::JobQueue;
use super::mailbox::Doorbell;
use super::time_slices::{give_way, let_shards_go_first};
use super::{panics, thread_limit};
use crate::sys::Class;

type Job = Box<dyn FnOnce() + Send>;

/// Which threads may run a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    /// Waits until the device has written, or frees many blocks.
    Device,
    /// Other calls on files. Idle threads of the device lane also run these jobs.
    Quick,
    /// Needs only the processor. Idle threads of the lanes above also run these jobs.
    Compute,
    /// The write of a journal. It runs on a thread of the device lane, ahead of all other jobs.
    Journal,
}

/// The most threads of the device lane.
#[derive(Clone, Copy)]
pub(crate) struct DeviceThreads {
    pub(crate) general: usize,
    /// So many more stay free for [`Lane::Journal`].
    pub(crate) for_journals: usize,
}

#[derive(Default)]
struct Queue {
    /// Jobs of each lane.
    jobs: [JobQueue<Job>; 4],
    /// Idle threads of each lane that no job has reserved yet.
    idle: [usize; 3],
    /// Wake-ups of each lane that no thread has taken yet.
    calls: [usize; 3],
    /// Threads for the device that may still be started.
    unstarted: usize,
    /// Threads for the device that may still take a job other than a journal's.
    permits: usize,
    closed: bool,
}

impl Queue {
    /// Reserves an idle thread for a job of `lane`, and returns the thread's lane. If all are busy, the first that is
    /// done takes the job.
    fn call(&mut self, lane: Lane) -> Option<Lane> {
        let callers: &[Lane] = match lane {
            Lane::Compute => &[Lane::Compute, Lane::Quick, Lane::Device],
            Lane::Quick => &[Lane::Quick, Lane::Device],
            Lane::Device | Lane::Journal => &[Lane::Device],
        };
        let called = *callers.iter().find(|&&lane| self.idle[lane as usize] > 0)?;
        self.idle[called as usize] -= 1;
        self.calls[called as usize] += 1;
        Some(called)
    }

    fn has_light_jobs(&self) -> bool {
        self.jobs.iter().any(|jobs| jobs.has(Class::Light))
    }
}

/// The jobs that have ended, and that the shard has not seen yet.
#[derive(Default)]
struct Finished {
    numbers: Vec<u64>,
    /// When the shard last took some. `None` before that, and once it has ended.
    collected_at: Option<Instant>,
    /// A background job waits for the next collection.
    holds_job: bool,
}

impl Finished {
    fn admits_background(&mut self) -> bool {
        let is_late = !self.numbers.is_empty()
            && self.collected_at.is_some_and(|at| at.elapsed() >= Duration::from_micros(TASK_BUDGET_US));
        self.holds_job |= is_late;
        !is_late
    }
}

struct Shared {
    queue: Mutex<Queue>,
    /// Where the threads of each lane wait.
    changed: [Condvar; 3],
    /// A thread that needs both locks takes `queue` first.
    finished: Mutex<Finished>,
    doorbells: Arc<[Doorbell]>,
    shard: ShardId,
}

/// The helper threads of one shard. They end when the last handle is gone and no job is left.
pub(crate) struct Workers {
    shared: Arc<Shared>,
}

/// Where a job leaves its result.
pub(crate) type Outcome<T> = Arc<Mutex<Option<T>>>;

impl Workers {
    /// Starts one thread for each lane. They may use the cores of the thread that calls this. Up to `device_threads`
    /// wait for the device, but only once there is work for them.
    pub(crate) fn start(
        shard: ShardId,
        doorbells: Arc<[Doorbell]>,
        device_threads: DeviceThreads,
    ) -> std::io::Result<Self> {
        let DeviceThreads { general, for_journals } = device_threads;
        let shared = Arc::new(Shared {
            queue: Mutex::new(Queue {
                unstarted: (general + for_journals).saturating_sub(1),
                permits: general,
                ..Queue::default()
            }),
            changed: Default::default(),
            finished: Mutex::default(),
            doorbells,
            shard,
        });
        shared.start_thread(Lane::Device)?;
        shared.start_thread(Lane::Quick)?;
        shared.start_thread(Lane::Compute)?;
        Ok(Self { shared })
    }

    /// Returns the function that stores a job's result. [`finished`](Self::finished) then reports `number`.
    pub(crate) fn finisher<T: Send + 'static>(
        &self,
        number: u64,
        outcome: Outcome<T>,
    ) -> impl FnOnce(T) + Send + use<T> {
        let shared = Arc::clone(&self.shared);
        move |value| {
            *lock(&outcome) = Some(value);
            drop(outcome);
            lock(&shared.finished).numbers.push(number);
            shared.doorbells[usize::from(shared.shard.0)].ring();
        }
    }

    /// Queues a job that no task waits for. It is light, because it frees a descriptor or memory.
    pub(crate) fn run_detached(&self, lane: Lane, job: impl FnOnce() + Send + 'static) {
        self.run(lane, Class::Light, job, drop);
    }

    /// Queues a job, whose result goes to `finish`.
    pub(super) fn run<T>(
        &self,
        lane: Lane,
        class: Class,
        job: impl FnOnce() -> T + Send + 'static,
        finish: impl FnOnce(T) + Send + 'static,
    ) {
        self.push(lane, class, Box::new(move || finish(job())));
    }

    /// The number of jobs of a lane that wait for a thread.
    pub(crate) fn queued(&self, lane: Lane) -> usize {
        lock(&self.shared.queue).jobs[lane as usize].len()
    }

    /// Appends the numbers of the jobs that ended since the last call to `to`.
    pub(crate) fn finished(&self, to: &mut Vec<u64>) {
        let mut finished = lock(&self.shared.finished);
        if finished.numbers.is_empty() {
            return;
        }
        to.append(&mut finished.numbers);
        finished.collected_at = Some(Instant::now());
        if std::mem::take(&mut finished.holds_job) {
            drop(finished);
            self.shared.resume_background(lock(&self.shared.queue));
        }
    }

    /// Lets the remaining jobs run, although the shard has ended.
    pub(crate) fn stop_collecting(&self) {
        lock(&self.shared.finished).collected_at = None;
        self.shared.resume_background(lock(&self.shared.queue));
    }

    fn push(&self, lane: Lane, class: Class, job: Job) {
        let mut queue = lock(&self.shared.queue);
        queue.jobs[lane as usize].push(class, job);
        if let Some(called) = queue.call(lane) {
            drop(queue);
            self.shared.changed[called as usize].notify_one();
        }
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        lock(&self.shared.queue).closed = true;
        self.shared.changed.iter().for_each(Condvar::notify_all);
    }
}

impl Shared {
    fn start_thread(self: &Arc<Self>, lane: Lane) -> std::io::Result<()> {
        let this = Arc::clone(self);
        // The kernel shows 15 characters of a name.
        let builder = thread::Builder::new().name(format!("corelane-w{}", self.shard));
        builder.spawn(move || this.run(lane)).map(drop).map_err(thread_limit::explained)
    }

    /// Starts a device thread if none is idle. A helper does this, because a thread that a shard starts would inherit
    /// its single core.
    fn keep_one_spare(self: &Arc<Self>) {
        let mut queue = lock(&self.queue);
        if queue.idle[Lane::Device as usize] > 0 || queue.unstarted == 0 {
            return;
        }
        queue.unstarted -= 1;
        drop(queue);
        if let Err(error) = self.start_thread(Lane::Device) {
            // A later job tries again.
            lock(&self.queue).unstarted += 1;
            static WARNING: Once = Once::new();
            WARNING.call_once(|| tracing::warn!(%error, "the other helper threads do the work of a missing one"));
        }
    }

    fn run(self: &Arc<Self>, lane: Lane) {
        let_shards_go_first();
        let mut has_permit = false;
        while let Some((job, source)) = self.next(lane, &mut has_permit) {
            if lane == Lane::Device {
                self.keep_one_spare();
            }
            if let Err(panic) = catch_unwind(AssertUnwindSafe(job)) {
                panics::abort("a helper thread", &*panic);
            }
            if lane != Lane::Compute {
                // There may be many of these threads, and they rarely run a codec.
                corelane_core::record::codec::release_thread_state();
            }
            // Even before a sleep, a yield lets the shard preempt the next job.
            if source == Lane::Compute && !lock(&self.queue).has_light_jobs() {
                give_way();
            }
        }
    }

    /// Wakes one thread for each lane with background jobs. A thread that takes a job calls this too, since that job
    /// may block.
    fn resume_background(&self, mut queue: MutexGuard<'_, Queue>) {
        let call = |lane: Lane| if queue.jobs[lane as usize].has(Class::Background) { queue.call(lane) } else { None };
        let called = [Lane::Journal, Lane::Device, Lane::Quick, Lane::Compute].map(call);
        drop(queue);
        called.into_iter().flatten().for_each(|lane| self.changed[lane as usize].notify_one());
    }

    /// Waits for the next job for a thread of `lane`. Returns `None` once the queue is closed and empty.
    fn next(&self, lane: Lane, has_permit: &mut bool) -> Option<(Job, Lane)> {
        let own = lane as usize;
        let mut queue = lock(&self.queue);
        queue.permits += usize::from(std::mem::take(has_permit));
        loop {
            let sources: &[Lane] = match lane {
                Lane::Device if queue.permits > 0 => &[Lane::Journal, Lane::Device, Lane::Quick, Lane::Compute],
                Lane::Device => &[Lane::Journal],
                Lane::Quick => &[Lane::Quick, Lane::Compute],
                _ => &[Lane::Compute],
            };
            for &source in sources {
                if let Some(job) = queue.jobs[source as usize].pop(|| lock(&self.finished).admits_background()) {
                    *has_permit = lane == Lane::Device && source != Lane::Journal;
                    queue.permits -= usize::from(*has_permit);
                    self.resume_background(queue);
                    return Some((job, source));
                }
            }
            if queue.closed {
                return None;
            }
            queue.idle[own] += 1;
            while queue.calls[own] == 0 && !queue.closed {
                queue = self.changed[own].wait(queue).unwrap_or_else(PoisonError::into_inner);
            }
            queue.calls[own] = queue.calls[own].saturating_sub(1);
        }
    }
}

/// No code panics while it holds one of these locks.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_disk_that_hangs_holds_no_computation() {
        let threads = DeviceThreads { general: 3, for_journals: 0 };
        let workers = Workers::start(ShardId(0), Arc::new([Doorbell::new().unwrap()]), threads).unwrap();
        let disk = Arc::new(Mutex::new(()));
        let _hang = lock(&disk);
        let (sender, ran) = mpsc::channel();
        for class in Class::ALL.repeat(4) {
            for lane in [Lane::Quick, Lane::Device] {
                let disk = Arc::clone(&disk);
                workers.run_detached(lane, move || drop(lock(&disk)));
            }
            let sender = sender.clone();
            workers.push(Lane::Compute, class, Box::new(move || sender.send(class).unwrap()));
            assert_eq!(ran.recv_timeout(Duration::from_secs(60)), Ok(class));
        }
    }

    #[test]
    fn background_jobs_wait_for_a_late_shard() {
        let threads = DeviceThreads { general: 1, for_journals: 0 };
        let workers = Workers::start(ShardId(0), Arc::new([Doorbell::new().unwrap()]), threads).unwrap();
        let (sender, ran) = mpsc::channel();
        let next = || ran.recv_timeout(Duration::from_secs(60)).unwrap();
        let finish = || workers.finisher(0, Outcome::default())(());
        let collect = || workers.finished(&mut Vec::new());
        finish();
        collect();
        for has_ended in [false, true] {
            finish();
            thread::sleep(Duration::from_micros(TASK_BUDGET_US));
            for class in [Class::Background, Class::Heavy, Class::Heavy] {
                let sender = sender.clone();
                workers.push(Lane::Device, class, Box::new(move || sender.send(class).unwrap()));
            }
            assert_eq!([next(), next()], [Class::Heavy; 2]);
            assert_eq!(workers.queued(Lane::Device), 1);
            if has_ended {
                workers.stop_collecting();
            } else {
                collect();
            }
            assert_eq!(next(), Class::Background);
        }
    }
}
