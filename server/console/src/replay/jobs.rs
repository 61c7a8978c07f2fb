//! The list of replays, and the task that runs one.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout_at};

use super::Plan;
use super::copier::{Copier, Progress, attempt};
use super::stop::{Skip, Stop};
use crate::Console;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::limits::replay::{
    HELD_BYTES_MAX, JOBS_MAX, READING_MAX, RETRY_TIME_MAX, RUNNING_MAX, RUNNING_OF_USER_MAX, SHORT_RETRY_TIME_MAX,
    USED_PREVIEWS_MAX,
};
use crate::session::Session;
use crate::text::Text;

const RETRY_PAUSE: Duration = Duration::from_millis(250);

pub(crate) struct Jobs {
    /// Oldest first.
    list: Mutex<Vec<Arc<Job>>>,
    /// Newest first. A page may still show a preview whose job has left the list.
    used_previews: Mutex<VecDeque<u64>>,
    pub(super) reading: Semaphore,
}

pub(crate) struct Job {
    pub(crate) plan: Arc<Plan>,
    pub(crate) started_ms: i64,
    owner: Text,
    status: watch::Sender<Status>,
    /// Here while the job can be continued. A running task owns it.
    copier: Mutex<Option<Copier>>,
}

#[derive(Clone)]
pub(crate) struct Status {
    pub(crate) phase: Phase,
    pub(crate) progress: Progress,
    /// The reason of the stop, or of the retries.
    pub(crate) problem: Option<Stop>,
    /// Counts the starts. A click on an outdated page must not skip a record that the user has not seen.
    pub(crate) run: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Running,
    Cancelling,
    Cancelled,
    Stopped,
    Finished,
}

impl Phase {
    pub(crate) fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Cancelling)
    }
}

impl Default for Jobs {
    fn default() -> Self {
        Self { list: Mutex::default(), used_previews: Mutex::default(), reading: Semaphore::new(READING_MAX) }
    }
}

impl Jobs {
    /// Newest first.
    pub(crate) fn of(&self, user: &Text) -> Vec<Arc<Job>> {
        lock(&self.list).iter().rev().filter(|job| job.owner == *user).cloned().collect()
    }

    /// Returns false if this preview has started its job already.
    pub(crate) fn start(&self, context: &Context, plan: Plan) -> Result<bool> {
        let (mut list, owner) = (lock(&self.list), context.session.user.clone());
        if list.iter().any(|job| job.owner == owner && job.plan.extent.id == plan.extent.id) {
            return Ok(false);
        }
        let mut used = lock(&self.used_previews);
        if used.contains(&plan.extent.id) {
            let message = "This preview has started its replay already. Press Preview to copy the records again.";
            return Err(Failure::new(StatusCode::CONFLICT, message));
        }
        check_capacity(&list, &owner)?;
        used.truncate(USED_PREVIEWS_MAX - 1);
        used.push_front(plan.extent.id);
        let plan = Arc::new(plan);
        let copier = Copier::new(Arc::clone(&plan));
        let status = Status { phase: Phase::Running, progress: copier.progress(), problem: None, run: 0 };
        let started_ms = jiff::Timestamp::now().as_millisecond();
        let job =
            Arc::new(Job { plan, started_ms, owner, status: watch::Sender::new(status), copier: Mutex::default() });
        job.spawn(context, copier);
        list.push(job);
        evict(&mut list);
        Ok(true)
    }

    /// Continues a job that has ended its run with this number.
    pub(crate) fn resume(&self, context: &Context, job: &Arc<Job>, run: u64, skip: Skip) -> Result<()> {
        let (mut list, status) = (lock(&self.list), job.status());
        if status.run != run || status.phase.is_active() {
            return Err(Failure::new(StatusCode::CONFLICT, "This replay was continued already."));
        }
        check_capacity(&list, &job.owner)?;
        let mut copier = lock(&job.copier).take().ok_or_else(|| Failure::invalid("This replay cannot go on."))?;
        if let Some(obstacle) = status.problem.and_then(|stop| stop.obstacle) {
            copier.skips.allow(obstacle, skip);
        }
        copier.rules = None;
        job.spawn(context, copier);
        evict(&mut list);
        Ok(())
    }

    pub(crate) fn remove(&self, job: &Arc<Job>) -> Result<()> {
        let mut list = lock(&self.list);
        if job.phase().is_active() {
            return Err(Failure::new(StatusCode::CONFLICT, "Cancel the replay before you remove it."));
        }
        list.retain(|other| !Arc::ptr_eq(other, job));
        Ok(())
    }

    /// Stops the jobs of a user whose password has changed.
    pub(crate) fn revoke(&self, user: &Text) {
        self.of(user).iter().for_each(|job| job.interrupt(Some(revoked())));
    }
}

fn check_capacity(list: &[Arc<Job>], owner: &Text) -> Result<()> {
    let running = || list.iter().filter(|job| job.phase().is_active());
    if running().count() < RUNNING_MAX && running().filter(|job| job.owner == *owner).count() < RUNNING_OF_USER_MAX {
        return Ok(());
    }
    let limit = format!("At most {RUNNING_MAX} replays run at a time, and {RUNNING_OF_USER_MAX} for one user.");
    Err(Failure::new(StatusCode::TOO_MANY_REQUESTS, format!("{limit} Wait for one to end, or cancel one.")))
}

fn evict(list: &mut Vec<Arc<Job>>) {
    loop {
        let ended = || list.iter().rev().filter(|job| !job.phase().is_active());
        let held_bytes = |job: &Arc<Job>| job.status.borrow().progress.held_bytes;
        let count = |user: &Text| list.iter().filter(|job| job.owner == *user).count();
        let victim = if ended().map(held_bytes).sum::<usize>() > HELD_BYTES_MAX {
            ended().max_by_key(|job| held_bytes(job))
        } else if list.len() > JOBS_MAX {
            ended().max_by_key(|job| (count(&job.owner), job.phase() == Phase::Finished))
        } else {
            None
        };
        let Some(victim) = victim.cloned() else { return };
        list.retain(|job| !Arc::ptr_eq(job, &victim));
    }
}

impl Job {
    pub(crate) fn status(&self) -> Status {
        self.status.borrow().clone()
    }

    pub(crate) fn cancel(&self) {
        self.interrupt(None);
    }

    fn phase(&self) -> Phase {
        self.status.borrow().phase
    }

    fn interrupt(&self, reason: Option<Stop>) {
        self.status.send_modify(|status| {
            if status.phase == Phase::Running {
                (status.phase, status.problem) = (Phase::Cancelling, reason);
            }
        });
    }

    fn spawn(self: &Arc<Self>, context: &Context, mut copier: Copier) {
        self.status.send_modify(|it| (it.phase, it.problem, it.run) = (Phase::Running, None, it.run + 1));
        let (job, console) = (Arc::clone(self), Arc::clone(&context.console));
        // A session of its own outlives a logout, and still checks the password each minute. It ends with the task.
        let session = Arc::new(Session::new(self.owner.clone(), context.session.password.clone()));
        let task = tokio::spawn(async move {
            let (phase, problem) = job.run(&console, &session, &mut copier).await;
            *lock(&job.copier) = (phase != Phase::Finished).then_some(copier);
            (phase, problem)
        });
        let job = Arc::clone(self);
        tokio::spawn(async move {
            let bug = "A bug ended the replay, and the log names its place. The last write may not be counted.";
            let (phase, problem) = task.await.unwrap_or_else(|_| (Phase::Stopped, Some(Failure::invalid(bug).into())));
            job.end(phase, problem);
        });
    }

    fn end(&self, phase: Phase, problem: Option<Stop>) {
        self.status.send_modify(|status| (status.phase, status.problem) = (phase, problem));
        let Progress { copied, unconfirmed, skips, .. } = self.status().progress;
        let (user, from, to) = (&self.owner, &self.plan.choices.source, &self.plan.target);
        let skipped = skips.records + skips.unreadable_parts;
        tracing::info!(%user, %from, %to, ?phase, copied, unconfirmed, skipped, "console: A replay has ended.");
    }

    async fn run(&self, console: &Arc<Console>, session: &Arc<Session>, copier: &mut Copier) -> (Phase, Option<Stop>) {
        let (mut changes, mut failing, mut cancelled) = (self.status.subscribe(), HashMap::new(), None);
        loop {
            if self.phase() == Phase::Cancelling {
                let is_late = cancelled.get_or_insert_with(Instant::now).elapsed() > SHORT_RETRY_TIME_MAX;
                if is_late || copier.writer.is_empty() {
                    return (Phase::Cancelled, self.status().problem);
                }
            }
            let result = self.round(console, session, copier).await;
            let progress = copier.progress();
            let is_finished = progress.next.is_empty();
            self.status.send_modify(|status| {
                status.progress = progress;
                if status.phase == Phase::Running {
                    status.problem = result.clone().err();
                }
            });
            match result {
                _ if is_finished => return (Phase::Finished, None),
                Ok(due) => {
                    failing.clear();
                    drop(timeout_at(due, changes.wait_for(|status| status.phase == Phase::Cancelling)).await);
                }
                Err(stop) if stop.failure.status == StatusCode::UNAUTHORIZED => {
                    return (Phase::Stopped, Some(revoked()));
                }
                Err(stop) => {
                    let status = stop.failure.status;
                    let since = failing.entry(status).or_insert_with(Instant::now);
                    if since.elapsed() >= retry_time(status) {
                        return (Phase::Stopped, Some(stop));
                    }
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    async fn round(
        &self,
        console: &Arc<Console>,
        session: &Arc<Session>,
        copier: &mut Copier,
    ) -> Result<Instant, Stop> {
        let client = attempt(session.client(&console.options)).await?;
        let input = self.plan.choices.input.clone();
        copier.round(&Context { console: Arc::clone(console), session: Arc::clone(session), client, input }).await
    }
}

fn retry_time(status: StatusCode) -> Duration {
    match status {
        StatusCode::NOT_FOUND => SHORT_RETRY_TIME_MAX,
        _ if status.is_server_error() => RETRY_TIME_MAX,
        _ => Duration::ZERO,
    }
}

fn revoked() -> Stop {
    Failure::invalid("The password with which the replay ran is no longer valid.").into()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
