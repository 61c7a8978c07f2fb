//! Keeps a repeated WriteTxnMarkers from completing a transaction while the original waits for a turn.
//!
//! Before transaction version 2, the late marker would end the producer's next transaction. The two requests may be on
//! any connections and shards, and the original may not be decoded yet. So a request writes its markers at once, but is
//! answered only when all earlier requests of the node have theirs in the queues of the partitions.

use std::sync::{Arc, Mutex, PoisonError, Weak};

/// A request has markers to post while a clone of this lives. A holder waits only for turns, CPU jobs and mail.
#[derive(Clone, Debug, Default)]
pub struct Unposted(Arc<()>);

impl Unposted {
    pub(crate) fn watch(&self) -> Watched {
        Watched(Arc::downgrade(&self.0))
    }
}

/// Observes an [`Unposted`].
#[derive(Clone, Debug)]
pub(crate) struct Watched(Weak<()>);

impl Watched {
    pub(crate) fn is_posted(&self) -> bool {
        self.0.strong_count() == 0
    }

    pub(crate) fn unposted(&self) -> Option<Unposted> {
        self.0.upgrade().map(Unposted)
    }
}

/// The requests of all shards. A connection has one at a time.
#[derive(Debug, Default)]
pub(crate) struct MarkerRequests(Mutex<Vec<Watched>>);

impl MarkerRequests {
    /// Adds a request, and returns the earlier ones that have markers to post.
    pub(crate) fn enter(&self, request: &Unposted) -> Vec<Watched> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|earlier| !earlier.is_posted());
        let earlier = all.clone();
        all.push(request.watch());
        earlier
    }
}
