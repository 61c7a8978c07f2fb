//! Bounds the calls of one kind that run and that wait, and ends those that make no progress.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use corelane_core::limits::STORE_CALLS_MAX;
use corelane_core::remote::store::StoreError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::unavailable;

type Job<T> = Box<dyn FnOnce(&Progress) -> Result<T, StoreError> + Send>;

/// Calls of one kind. They take their turns in order.
#[derive(Debug)]
pub(crate) struct Lane {
    /// The calls, as a message names them.
    name: String,
    patience: Duration,
    admitted: Semaphore,
    running: Arc<Semaphore>,
    /// The steps of all calls. A call waits for its turn for as long as others make progress.
    steps: Arc<AtomicU64>,
}

/// A blocking job's report that it is alive.
pub(crate) struct Progress {
    steps: AtomicU64,
    lane_steps: Arc<AtomicU64>,
    is_given_up: AtomicBool,
}

impl Progress {
    /// # Errors
    /// The call has failed already, so the job should end.
    pub(crate) fn step(&self) -> Result<(), StoreError> {
        self.steps.fetch_add(1, Relaxed);
        self.lane_steps.fetch_add(1, Relaxed);
        if self.is_given_up.load(Relaxed) { Err(unavailable("the call has timed out")) } else { Ok(()) }
    }
}

impl Lane {
    pub(crate) fn new(name: String, running_max: usize, patience_ms: u64) -> Self {
        Self {
            name,
            patience: Duration::from_millis(patience_ms),
            admitted: Semaphore::new(STORE_CALLS_MAX),
            running: Arc::new(Semaphore::new(running_max)),
            steps: Arc::default(),
        }
    }

    /// Runs a call that has timeouts of its own.
    pub(crate) async fn run<T>(&self, call: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
        let _turn = self.turn().await?;
        let output = call.await?;
        self.steps.fetch_add(1, Relaxed);
        Ok(output)
    }

    /// Runs `job` on a blocking thread. A job that hangs keeps its turn, so the lane never takes more threads.
    pub(crate) async fn run_blocking<T: Send + 'static>(&self, job: Job<T>) -> Result<T, StoreError> {
        let turn = self.turn().await?;
        let lane_steps = Arc::clone(&self.steps);
        let progress = Arc::new(Progress { steps: AtomicU64::new(0), lane_steps, is_given_up: AtomicBool::new(false) });
        let reported = Arc::clone(&progress);
        let thread = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            job(&reported).inspect(|_| drop(reported.step()))
        });
        let ended = self.while_moving(&progress.steps, thread).await;
        progress.is_given_up.store(true, Relaxed);
        ended?.unwrap_or_else(|_| Err(unavailable(format!("{} have ended", self.name))))
    }

    async fn turn(&self) -> Result<OwnedSemaphorePermit, StoreError> {
        let full = || unavailable(format!("{STORE_CALLS_MAX} {} are waiting already", self.name));
        let _admitted = self.admitted.try_acquire().map_err(|_| full())?;
        self.while_moving(&self.steps, Arc::clone(&self.running).acquire_owned()).await?.map_err(|_| full())
    }

    async fn while_moving<T>(&self, steps: &AtomicU64, wait: impl Future<Output = T>) -> Result<T, StoreError> {
        const LOOKS: u32 = 4;
        let mut wait = pin!(wait);
        let mut seen = steps.load(Relaxed);
        let mut idle_looks = 0;
        while idle_looks < LOOKS {
            if let Ok(output) = timeout(self.patience / LOOKS, &mut wait).await {
                return Ok(output);
            }
            let before = std::mem::replace(&mut seen, steps.load(Relaxed));
            idle_looks = if seen == before { idle_looks + 1 } else { 0 };
        }
        Err(unavailable(format!("{} have made no progress for {} s", self.name, self.patience.as_secs())))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn block_on<T>(future: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
    }

    #[test]
    fn a_job_that_hangs_fails_and_keeps_its_thread_from_others() {
        block_on(async {
            let lane = Lane::new("reads".to_owned(), 1, 40);
            let (release, released) = mpsc::channel::<()>();
            let (report, reported) = mpsc::channel();
            let hanging = lane.run_blocking(Box::new(move |progress| {
                let _ = released.recv();
                report.send(progress.step().is_err()).unwrap();
                Ok(())
            }));
            assert!(hanging.await.unwrap_err().message.contains("no progress"));
            let second = lane.run_blocking::<()>(Box::new(|_| panic!("a second thread was taken")));
            assert!(second.await.unwrap_err().message.contains("no progress"));

            drop(release);
            assert!(reported.recv().unwrap(), "the job was not told to end");
            let patient = Lane { patience: Duration::from_secs(60), ..lane };
            assert_eq!(patient.run_blocking(Box::new(|_| Ok(7))).await, Ok(7));
        });
    }
}
