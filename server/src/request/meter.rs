//! Measures the cost of one request, for quotas.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::Pin;

use corelane_core::base::Monotonic;
use corelane_core::protocol::KafkaString;

use super::Request;
use crate::sys::Sys;

/// Nanoseconds in a hundredth of a second of one thread.
const PERCENT_NS: f64 = 1e7;

/// One request of a client on a broker that has quotas.
pub(crate) struct Meter {
    pub(crate) user: KafkaString,
    pub(crate) client_id: KafkaString,
    /// The size of the request without its size field.
    pub(crate) request_bytes: usize,
    /// The time that this shard has spent on it, excluding the current poll.
    spent_ns: Cell<u64>,
    poll_began: Cell<Monotonic>,
    /// The throttle time.
    owed_ms: Cell<u64>,
}

impl Meter {
    pub(crate) fn new(request: &Request) -> Self {
        Self {
            user: request.peer.principal().name.clone(),
            client_id: request.client_id.clone().unwrap_or_default(),
            request_bytes: request.bytes(),
            spent_ns: Cell::new(0),
            poll_began: Cell::new(Monotonic(0)),
            owed_ms: Cell::new(0),
        }
    }

    /// Runs a handler to its end, and measures the time in which it keeps the shard from other work.
    pub(crate) async fn time<S: Sys, F: Future + ?Sized>(&self, sys: &S, mut handler: Pin<&mut F>) -> F::Output {
        poll_fn(|context| {
            self.poll_began.set(sys.now());
            let polled = handler.as_mut().poll(context);
            self.spent_ns.set(self.spent_ns.get() + sys.now().since_ns(self.poll_began.get()));
            self.poll_began.set(sys.now());
            polled
        })
        .await
    }

    /// The time spent until now, as Kafka counts it: 100 is a second of one thread.
    pub(crate) fn percent(&self, now: Monotonic) -> f64 {
        (self.spent_ns.get() + now.since_ns(self.poll_began.get())) as f64 / PERCENT_NS
    }

    /// Raises the throttle time to at least `wait_ms`.
    pub(crate) fn owes(&self, wait_ms: u64) {
        self.owed_ms.set(self.owed_ms.get().max(wait_ms));
    }

    pub(crate) fn owed_ms(&self) -> u64 {
        self.owed_ms.get()
    }
}
