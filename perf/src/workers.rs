//! Load threads, their CPU affinity, and a periodic sampler.

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::report::{Report, Window};

/// The sampling interval, which is the resolution of the plots.
const SAMPLE: Duration = Duration::from_millis(500);
/// The default timer slack of 50 µs would show in latencies.
const TIMER_SLACK_NS: NonZeroU64 = NonZeroU64::MIN;

/// The size of a CPU set.
pub const CPUS_MAX: usize = 1_024;

/// The processors to which load threads are pinned, round-robin. If it is empty, threads are not pinned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement(pub Vec<usize>);

/// A thread cannot be pinned to its processor.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a thread cannot be pinned to processor {cpu}: {reason}")]
pub struct PlacementError {
    pub cpu: usize,
    /// The system's error message.
    pub reason: String,
}

impl Placement {
    /// Sets the timer slack and affinity of the calling thread, as thread `index` of a load.
    ///
    /// # Errors
    /// It cannot be pinned.
    pub fn settle(&self, index: usize) -> Result<(), PlacementError> {
        // If this fails, the default slack stays.
        let _ = rustix::thread::set_current_timer_slack(Some(TIMER_SLACK_NS));
        let Some(&cpu) = self.0.get(index % self.0.len().max(1)) else { return Ok(()) };
        if cpu >= CPUS_MAX {
            return Err(PlacementError { cpu, reason: format!("there are at most {CPUS_MAX}") });
        }
        affinity::set_thread_affinity([cpu]).map_err(|error| PlacementError { cpu, reason: error.to_string() })
    }
}

/// The state that a load thread shares with the sampler.
pub(crate) struct Slot<'a> {
    pub(crate) index: usize,
    report: &'a Mutex<Report>,
    is_over: &'a AtomicBool,
}

impl Slot<'_> {
    /// Locks the thread's report, to add records.
    pub(crate) fn report(&self) -> MutexGuard<'_, Report> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts records without latencies.
    pub(crate) fn count(&self, records: u64, bytes: u64) {
        let mut report = self.report();
        report.records += records;
        report.bytes += bytes;
    }

    /// Whether another thread has failed, so that this one should stop.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }
}

/// The results of all threads over time.
#[derive(Clone, Debug)]
pub struct Course {
    /// Its time runs from the start of the threads to the end of the last one.
    pub total: Report,
    pub windows: Vec<Window>,
}

/// Samples a load while it runs.
pub(crate) struct Sampler<F> {
    begun: Instant,
    sampled_at: Instant,
    course: Course,
    interval: Duration,
    /// The results since the last interim report.
    pending: Report,
    interim: F,
}

impl<F: FnMut(&Report)> Sampler<F> {
    /// The sampler calls `interim` every `interval` with the results since the previous call.
    pub(crate) fn new(interval: Duration, interim: F) -> Self {
        let now = Instant::now();
        let course = Course { total: Report::new(), windows: Vec::new() };
        Self { begun: now, sampled_at: now, course, interval, pending: Report::new(), interim }
    }

    /// The time of the next sample.
    pub(crate) fn due(&self) -> Instant {
        self.sampled_at + SAMPLE.min(self.interval)
    }

    /// Records the results since the last sample.
    pub(crate) fn sample(&mut self, mut done: Report) {
        let now = Instant::now();
        done.seconds = (now - self.sampled_at).as_secs_f64();
        self.sampled_at = now;
        self.course.total.append(&done);
        self.course.windows.push(Window::of(&done, (now - self.begun).as_secs_f64()));
        self.pending.append(&done);
        if self.pending.seconds >= self.interval.as_secs_f64() {
            (self.interim)(&self.pending);
            self.pending = Report::new();
        }
    }

    /// Takes the last sample.
    pub(crate) fn end(mut self, rest: Report) -> Course {
        self.sample(rest);
        self.course
    }
}

/// Runs `work` on `count` threads, and returns their results. The first failure stops all threads.
pub(crate) fn run<T: Send, E: Send + From<PlacementError>>(
    placement: &Placement,
    count: usize,
    mut sampler: Sampler<impl FnMut(&Report)>,
    work: impl Fn(&Slot<'_>) -> Result<T, E> + Sync,
) -> Result<(Course, Vec<T>), E> {
    let reports: Vec<Mutex<Report>> = (0..count).map(|_| Mutex::new(Report::new())).collect();
    let is_over = AtomicBool::new(false);
    let take = || {
        let mut sum = Report::new();
        for report in &reports {
            let mut report = report.lock().unwrap_or_else(PoisonError::into_inner);
            if !report.is_empty() {
                sum.merge(&report);
                report.clear();
            }
        }
        sum
    };
    thread::scope(|scope| {
        let (sender, ended) = channel();
        for (index, report) in reports.iter().enumerate() {
            let (sender, is_over, work) = (sender.clone(), &is_over, &work);
            scope.spawn(move || {
                let slot = Slot { index, report, is_over };
                let result = placement.settle(index).map_err(E::from).and_then(|()| work(&slot));
                // The receiver is gone if another thread has failed.
                let _ = sender.send(result);
            });
        }
        // The channel ends with the last thread, also one that panicked.
        drop(sender);
        let mut results = Vec::new();
        loop {
            match ended.recv_timeout(sampler.due().saturating_duration_since(Instant::now())) {
                Ok(Ok(result)) => results.push(result),
                Ok(Err(error)) => {
                    is_over.store(true, Ordering::Relaxed);
                    return Err(error);
                }
                Err(RecvTimeoutError::Timeout) => sampler.sample(take()),
                Err(RecvTimeoutError::Disconnected) => return Ok((sampler.end(take()), results)),
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;

    #[derive(Debug, PartialEq)]
    struct Failed(String);

    impl From<PlacementError> for Failed {
        fn from(error: PlacementError) -> Self {
            Self(error.to_string())
        }
    }

    #[test]
    fn what_all_threads_do_is_counted_once() {
        let (mut interims, samples) = (0, AtomicU32::new(0));
        let sampler = Sampler::new(Duration::from_millis(20), |report: &Report| {
            interims += report.records;
            samples.fetch_add(1, Ordering::Relaxed);
        });
        let (course, results) = run(&Placement::default(), 3, sampler, |slot| {
            for _ in 0..100 {
                slot.report().add(10, Duration::from_micros(50));
                thread::sleep(Duration::from_millis(1));
            }
            // The second interim report from now includes all records, however busy the machine is.
            let before = samples.load(Ordering::Relaxed);
            while samples.load(Ordering::Relaxed) < before + 2 {
                thread::sleep(Duration::from_millis(1));
            }
            Ok::<_, Failed>(slot.index)
        })
        .unwrap();
        assert_eq!(results.iter().sum::<usize>(), 3);
        assert_eq!((course.total.records, course.total.bytes), (300, 3_000));
        assert_eq!(course.windows.iter().map(|window| window.records).sum::<u64>(), 300);
        assert!(course.windows.len() >= 2 && course.total.seconds >= 0.1, "{} windows", course.windows.len());
        assert_eq!(interims, 300);
    }

    #[test]
    fn one_that_fails_ends_all() {
        let sampler = Sampler::new(Duration::from_secs(1), |_: &Report| ());
        let result = run(&Placement::default(), 2, sampler, |slot| {
            if slot.index == 1 {
                return Err(Failed("no".to_owned()));
            }
            while !slot.is_over() {
                thread::sleep(Duration::from_millis(1));
            }
            Ok(())
        });
        assert_eq!(result.unwrap_err(), Failed("no".to_owned()));
    }

    #[test]
    fn a_processor_that_is_not_there_is_named() {
        for cpu in [1_023, 100_000] {
            let sampler = Sampler::new(Duration::from_secs(1), |_: &Report| ());
            let error = run(&Placement(vec![cpu]), 1, sampler, |_| Ok::<(), Failed>(())).unwrap_err();
            assert!(error.0.contains(&format!("processor {cpu}:")), "{error:?}");
        }
        let sampler = Sampler::new(Duration::from_secs(1), |_: &Report| ());
        let on = |_: &Slot<'_>| Ok::<_, Failed>(affinity::get_thread_affinity().unwrap());
        assert_eq!(run(&Placement(vec![0]), 2, sampler, on).unwrap().1, vec![vec![0]; 2]);
    }
}
