//! Decides which shard serves a connection.
//!
//! A new connection goes to the shard that has the fewest. A connection that keeps asking for partitions of one other
//! shard moves there, so that its requests wake one shard instead of two. It moves between two requests: the next
//! request has come, and the responses to all earlier ones are handed to the socket. So no request is in progress, and
//! the order of requests is kept. A client that always has several requests in progress is not moved: two shards bear
//! more of its load than one.
//!
//! The received part of the next requests and the fetch session move with the connection. The move goes through shard
//! 0, which counts the connections of each shard. Requests in transit have not begun, so none of their data is
//! acknowledged or in a log. If the broker stops or is killed then, the client sees a connection that broke before its
//! request was served.
//!
//! A busy shard accepts no moved connections. An overloaded shard moves one connection a second to a shard that is not
//! busy.

use std::cell::{Cell, RefCell};

use corelane_core::base::{Monotonic, ShardId};
use corelane_core::limits::{BUSY_PERMILLE, LOAD_WINDOW_MS, OVERLOADED_PERMILLE};

use crate::request::peer::ShardAffinity;

/// The load of all shards as one shard knows it, and its decisions on connections.
pub(crate) struct Placement {
    own: ShardId,
    /// Connections may move.
    is_on: bool,
    /// For each shard whether it is busy, by its last message.
    busy: RefCell<Vec<bool>>,
    /// Start of the present load window, and the CPU time that this shard had used by then.
    since: Cell<(Monotonic, u64)>,
    /// The shard that takes the next connection from this overloaded one.
    offload_to: Cell<Option<ShardId>>,
    moved: Cell<u64>,
}

impl Placement {
    pub(crate) fn new(own: ShardId, shards: u16, is_on: bool, now: Monotonic) -> Self {
        Self {
            own,
            is_on: is_on && shards > 1,
            busy: RefCell::new(vec![false; shards.into()]),
            since: Cell::new((now, 0)),
            offload_to: Cell::new(None),
            moved: Cell::new(0),
        }
    }

    /// The shard that a connection without requests in progress moves to, if it moves.
    pub(crate) fn destination(&self, affinity: &ShardAffinity) -> Option<ShardId> {
        if !self.is_on {
            return None;
        }
        let wanted = affinity.destination().filter(|to| *to != self.own && !self.is_busy(*to));
        wanted.or_else(|| self.offload_to.get())
    }

    /// Notes that a connection leaves this shard.
    pub(crate) fn leaves(&self) {
        self.offload_to.set(None);
        self.moved.set(self.moved.get() + 1);
    }

    /// Number of connections that have left this shard.
    pub(crate) fn moved(&self) -> u64 {
        self.moved.get()
    }

    /// Notes whether a shard is busy.
    pub(crate) fn set_busy(&self, shard: ShardId, is_busy: bool) {
        if let Some(busy) = self.busy.borrow_mut().get_mut(usize::from(shard.0)) {
            *busy = is_busy;
        }
    }

    fn is_busy(&self, shard: ShardId) -> bool {
        self.busy.borrow().get(usize::from(shard.0)).copied().unwrap_or(true)
    }

    /// Measures the load of this shard at the end of each window. `used_ns` returns its CPU time so far. If the shard
    /// has become busy, or is no longer busy, returns the new state for the other shards.
    pub(crate) fn measure(&self, now: Monotonic, used_ns: impl FnOnce() -> u64) -> Option<bool> {
        let (since, used_before_ns) = self.since.get();
        let elapsed_ns = now.since_ns(since);
        if !self.is_on || elapsed_ns < LOAD_WINDOW_MS * 1_000_000 {
            return None;
        }
        let used_ns = used_ns();
        self.since.set((now, used_ns));
        let permille = used_ns.saturating_sub(used_before_ns).saturating_mul(1_000) / elapsed_ns;
        let is_busy = permille >= BUSY_PERMILLE;
        let was_busy = self.is_busy(self.own);
        self.set_busy(self.own, is_busy);
        let idle =
            || (0..).map(ShardId).zip(&*self.busy.borrow()).find(|(_, is_busy)| !**is_busy).map(|(idle, _)| idle);
        self.offload_to.set(if permille >= OVERLOADED_PERMILLE { idle() } else { None });
        (is_busy != was_busy).then_some(is_busy)
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::limits::MOVE_AFTER_REQUESTS;

    use super::*;

    const OWN: ShardId = ShardId(0);
    const OTHER: ShardId = ShardId(1);
    const THIRD: ShardId = ShardId(2);

    fn placement() -> Placement {
        Placement::new(OWN, 3, true, Monotonic(0))
    }

    fn affinity_to(owner: ShardId, times: u32) -> ShardAffinity {
        let affinity = ShardAffinity::default();
        (0..times).for_each(|_| affinity.note([owner]));
        affinity
    }

    /// Advances by one load window, in which the shard used `permille` of its CPU.
    fn pass(placement: &Placement, permille: u64) -> Option<bool> {
        let (since, used_ns) = placement.since.get();
        placement.measure(since.plus_ms(LOAD_WINDOW_MS), || used_ns + permille * LOAD_WINDOW_MS * 1_000)
    }

    #[test]
    fn a_connection_that_asks_one_other_shard_alone_moves_there() {
        let placement = placement();
        assert_eq!(placement.destination(&affinity_to(OTHER, MOVE_AFTER_REQUESTS)), Some(OTHER));
        assert_eq!(placement.destination(&affinity_to(OTHER, MOVE_AFTER_REQUESTS - 1)), None);
        assert_eq!(placement.destination(&affinity_to(OWN, MOVE_AFTER_REQUESTS)), None, "it is there");
    }

    #[test]
    fn a_request_for_other_shards_resets_the_count_and_one_without_partitions_does_not() {
        let placement = placement();
        for between in [&[OTHER, THIRD][..], &[THIRD]] {
            let affinity = affinity_to(OTHER, MOVE_AFTER_REQUESTS);
            affinity.note(between.iter().copied());
            (1..MOVE_AFTER_REQUESTS).for_each(|_| affinity.note([OTHER]));
            assert_eq!(placement.destination(&affinity), None, "{between:?}");
            affinity.note([]);
            affinity.note([OTHER]);
            assert_eq!(placement.destination(&affinity), Some(OTHER), "{between:?}");
        }
    }

    #[test]
    fn nobody_moves_where_it_is_switched_off_or_there_is_one_shard_or_the_other_is_busy() {
        let affinity = affinity_to(OTHER, MOVE_AFTER_REQUESTS);
        assert_eq!(Placement::new(OWN, 3, false, Monotonic(0)).destination(&affinity), None);
        assert_eq!(Placement::new(OWN, 1, true, Monotonic(0)).destination(&affinity), None);
        let placement = placement();
        placement.set_busy(OTHER, true);
        assert_eq!(placement.destination(&affinity), None);
        placement.set_busy(OTHER, false);
        assert_eq!(placement.destination(&affinity), Some(OTHER));
    }

    #[test]
    fn a_shard_says_when_it_becomes_busy_and_when_it_no_longer_is() {
        let placement = placement();
        assert_eq!(
            placement.measure(Monotonic(0).plus_ms(LOAD_WINDOW_MS - 1), || unreachable!("it is too early")),
            None
        );
        assert_eq!(pass(&placement, BUSY_PERMILLE - 1), None);
        assert_eq!(pass(&placement, BUSY_PERMILLE), Some(true));
        assert_eq!(pass(&placement, 1_000), None);
        assert_eq!(pass(&placement, 0), Some(false));
    }

    #[test]
    fn an_overloaded_shard_gives_one_connection_a_second_to_one_that_is_not_busy() {
        let placement = placement();
        placement.set_busy(OTHER, true);
        let staying = affinity_to(OWN, 1);
        pass(&placement, OVERLOADED_PERMILLE - 1);
        assert_eq!(placement.destination(&staying), None);
        pass(&placement, OVERLOADED_PERMILLE);
        assert_eq!(placement.destination(&staying), Some(THIRD));
        placement.leaves();
        assert_eq!(placement.destination(&staying), None, "one");
        placement.set_busy(THIRD, true);
        pass(&placement, OVERLOADED_PERMILLE);
        assert_eq!(placement.destination(&staying), None, "nobody has time");
        assert_eq!(placement.moved(), 1);
    }
}
