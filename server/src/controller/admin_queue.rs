//! The queue of administrative requests. Heartbeats, fencing and the other requests of brokers do not wait in it.
//!
//! A queued decision begins after the thread has read its sockets and run its timers, and while the log has no backlog.
//! A long decision is followed by an equally long rest, because a broker whose heartbeat has timed out needs several
//! round trips for a new connection.

use std::cell::Cell;

use corelane_core::base::Monotonic;
use corelane_core::limits::{CONTROLLER_QUEUE_MAX, CONTROLLER_REST_MS_MAX, CONTROLLER_REST_MS_MIN};

use crate::quorum::Quorum;
use crate::shard::ShardSys;
use crate::shard::errors::{ChangeError, Changed};
use crate::task_sync::{Either, Mutex, MutexGuard, first_of};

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
    length: Cell<usize>,
    rest_end: Cell<Monotonic>,
}

/// A position in the queue, and then the right to decide. Both end when it is dropped.
pub(super) struct Permit<'a, S: ShardSys> {
    queue: &'a AdminQueue,
    sys: &'a S,
    begun: Option<(Monotonic, MutexGuard)>,
}

impl AdminQueue {
    /// Waits until the request may be decided.
    ///
    /// # Errors
    /// The queue is full, or the deadline has passed.
    pub(super) async fn acquire<'a, S: ShardSys>(
        &'a self,
        sys: &'a S,
        quorum: &Quorum<S>,
        deadline: Option<Monotonic>,
    ) -> Changed<Permit<'a, S>> {
        if self.length.get() >= CONTROLLER_QUEUE_MAX {
            return Err(ChangeError::Busy);
        }
        self.length.set(self.length.get() + 1);
        let mut permit = Permit { queue: self, sys, begun: None };
        let late = async {
            match deadline {
                Some(deadline) => sys.sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        let due = async {
            let guard = self.mutex.lock().await;
            sys.yield_now().await;
            sys.sleep_until(self.rest_end.get()).await;
            quorum.without_backlog().await;
            guard
        };
        let Either::Second(guard) = first_of(late, due).await else { return Err(ChangeError::Busy) };
        permit.begun = Some((sys.now(), guard));
        Ok(permit)
    }
}

impl<S: ShardSys> Drop for Permit<'_, S> {
    fn drop(&mut self) {
        self.queue.length.set(self.queue.length.get() - 1);
        let Some((begun, _)) = self.begun else { return };
        let now = self.sys.now();
        let taken_ms = now.since_ns(begun) / 1_000_000;
        if taken_ms >= CONTROLLER_REST_MS_MIN {
            self.queue.rest_end.set(now.plus_ms(taken_ms.min(CONTROLLER_REST_MS_MAX)));
        }
    }
}
