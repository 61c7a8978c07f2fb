//! Tells the shards for how long no controller can have replaced this broker for its silence.
//!
//! The broker serves without a lease too. Only the few answers that an old leader must not give
//! [ask the followers](crate::replication::confirmation) then.

use std::cell::Cell;
use std::sync::atomic::Ordering;

use corelane_core::base::Monotonic;
use corelane_core::limits::{LEASE_RETURN_MS, SILENCE_MS_MIN};

use crate::shard::node_shared::LeaseState;

/// The control thread's side.
#[derive(Default)]
pub(super) struct Lease {
    /// The end that the last answered heartbeat gives.
    end: Cell<Option<Monotonic>>,
    /// After a lapse, the metadata may take until then to show what has happened.
    counts_from: Cell<Monotonic>,
}

impl Lease {
    /// The active controller has answered a heartbeat, and has not fenced this broker.
    pub(super) fn renew(&self, shared: &LeaseState, end: Monotonic, now: Monotonic) {
        if self.end.replace(Some(end)).is_some_and(|last| last < now) {
            self.counts_from.set(now.plus_ms(LEASE_RETURN_MS));
        }
        if now >= self.counts_from.get() {
            shared.end_ns.store(end.0, Ordering::Relaxed);
            shared.is_lost_in_pause.store(false, Ordering::Relaxed);
        }
    }

    /// A pause changes nothing for a broker that has long been without a controller.
    pub(super) fn note_pause(&self, shared: &LeaseState, begun: Monotonic) {
        if self.end.get().is_some_and(|end| begun < end.plus_ms(SILENCE_MS_MIN)) {
            shared.is_lost_in_pause.store(true, Ordering::Relaxed);
        }
    }
}
