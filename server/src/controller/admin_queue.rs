//! The queue of administrative requests. Heartbeats, fencing and the other requests of brokers do not wait in it.
//!
//! A queued decision begins while the log has no backlog. One that takes too long is refused, and the next begins. Its
//! helper thread cannot be interrupted, so a second such decision holds the queue until one of the two has ended.

use std::rc::Rc;

use corelane_core::base::Monotonic;
use corelane_core::limits::{CONTROLLER_QUEUE_MAX, LIVENESS_INTERVAL_MS};
use corelane_core::protocol::{ApiError, ErrorCode};

use crate::quorum::Quorum;
use crate::shard::ShardSys;
use crate::shard::errors::{ChangeError, Changed};
use crate::sys::Sys;
use crate::task_sync::{Either, LocalBoxFuture, Mutex, MutexGuard, first_of};

/// Whether a decision waits in the queue.
#[derive(Clone, Copy)]
pub(super) enum Precedence {
    AtOnce,
    /// It is given up if it has not begun by the deadline.
    Queued(Option<Monotonic>),
}

#[derive(Default)]
pub(super) struct AdminQueue {
    mutex: Mutex,
    /// Each waiting request holds a clone.
    waiting: Rc<()>,
    /// Held by a refused decision that still computes.
    overdue: Mutex,
}

impl AdminQueue {
    /// Waits until the request may be decided, and returns the permit for that.
    ///
    /// # Errors
    /// The queue is full, or the deadline has passed.
    pub(super) async fn acquire<S: ShardSys>(
        &self,
        sys: &S,
        quorum: &Quorum<S>,
        deadline: Option<Monotonic>,
    ) -> Changed<Rc<MutexGuard>> {
        if Rc::strong_count(&self.waiting) > CONTROLLER_QUEUE_MAX {
            return Err(ChangeError::Busy);
        }
        let _waiting = Rc::clone(&self.waiting);
        let late = async {
            match deadline {
                Some(deadline) => sys.sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        let due = async {
            let guard = self.mutex.lock().await;
            quorum.without_backlog().await;
            guard
        };
        let Either::Second(guard) = first_of(late, due).await else { return Err(ChangeError::Busy) };
        Ok(Rc::new(guard))
    }

    /// Waits for a decision on a helper thread.
    ///
    /// # Errors
    /// It takes too long.
    pub(super) async fn in_time<S: Sys, T: 'static>(
        &self,
        sys: &S,
        permit: &Rc<MutexGuard>,
        limit_ms: u64,
        mut decision: LocalBoxFuture<'static, T>,
    ) -> Changed<T> {
        // A pause of the process counts as one step.
        for _ in 0..limit_ms / LIVENESS_INTERVAL_MS {
            let step = sys.sleep_until(sys.now().plus_ms(LIVENESS_INTERVAL_MS));
            if let Either::First(decided) = first_of(&mut decision, step).await {
                return Ok(decided);
            }
        }
        let overdue = self.overdue.lock();
        let permit = Rc::clone(permit);
        sys.spawn("overdue decision", async move {
            if let Either::Second(_overdue) = first_of(&mut decision, overdue).await {
                drop(permit);
                decision.await;
            }
        });
        let why = format!("the controller needs more than {limit_ms} ms for this request; send it in parts");
        tracing::warn!(why, "a request was refused");
        Err(ChangeError::Rejected(ApiError::new(ErrorCode::POLICY_VIOLATION, why)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::linux::ShardOptions;
    use crate::sys::runtime::RuntimeSys;
    use crate::sys::tokio::run_shards;

    #[test]
    fn an_endless_decision_is_refused_and_only_a_second_one_holds_the_queue() {
        let ran = run_shards(&[0], ShardOptions::default(), |sys: RuntimeSys<()>| async move {
            let queue = AdminQueue::default();
            for _ in 0..2 {
                let permit = Rc::new(queue.mutex.lock().await);
                let decided = queue.in_time(&sys, &permit, 0, Box::pin(std::future::pending::<()>())).await;
                assert_eq!(decided.unwrap_err().code(), ErrorCode::POLICY_VIOLATION);
            }
            sys.yield_now().await;
            assert!(queue.mutex.is_locked());
        });
        ran.unwrap();
    }
}
