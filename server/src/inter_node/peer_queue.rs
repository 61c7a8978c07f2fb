//! Decides which of the requests for one broker are sent next, and which of them together.
//!
//! A broker answers a marker when all in-sync replicas have it, and answers the requests of a connection in order. So
//! one slow follower would delay everything that shares a request or a connection with a marker of its partitions:
//! briefly if the leader runs Corelane, and until the request times out if it runs Apache Kafka. Requests therefore
//! wait in lanes, one for each set of replicas, and a batch never mixes lanes.

use std::collections::{BTreeMap, VecDeque};

use corelane_core::base::{Monotonic, NodeId};
use corelane_core::limits::{PEER_BATCH_MAX, PEER_CONNECTIONS_MAX, PEER_LANE_REQUESTS_MAX, PEER_TIMEOUT_MS};

/// The brokers on which a request's response depends, in ascending order.
pub(crate) type Replicas = Vec<NodeId>;

/// The requests for one broker that are not sent yet.
pub(crate) struct PeerQueue<T> {
    lanes: BTreeMap<Replicas, Lane<T>>,
    /// Batches in flight, of all lanes.
    in_flight: usize,
}

struct Lane<T> {
    /// Requests with their arrival times.
    waiting: VecDeque<(Monotonic, T)>,
    in_flight: usize,
}

impl<T> Default for PeerQueue<T> {
    fn default() -> Self {
        Self { lanes: BTreeMap::new(), in_flight: 0 }
    }
}

impl<T> PeerQueue<T> {
    pub(crate) fn push(&mut self, replicas: Replicas, now: Monotonic, request: T) {
        let lane = self.lanes.entry(replicas).or_insert_with(|| Lane { waiting: VecDeque::new(), in_flight: 0 });
        lane.waiting.push_back((now, request));
    }

    /// Takes a batch that may be sent now; [`finished`](Self::finished) must follow. `joins` returns true to add a
    /// request to the batch, and false to leave it queued. It must accept the first request.
    pub(crate) fn next_batch(&mut self, mut joins: impl FnMut(&T) -> bool) -> Option<(Replicas, Vec<T>)> {
        // Half of the connections are kept for lanes that have none, so that slow lanes cannot take them all.
        let lane_max = match self.in_flight {
            count if count < PEER_CONNECTIONS_MAX / 2 => PEER_LANE_REQUESTS_MAX,
            count if count < PEER_CONNECTIONS_MAX => 1,
            _ => return None,
        };
        let ready = self.lanes.iter_mut().filter(|(_, lane)| lane.in_flight < lane_max && !lane.waiting.is_empty());
        let (replicas, lane) = ready.min_by_key(|(_, lane)| lane.waiting.front().map(|(since, _)| *since))?;
        let (mut batch, mut left) = (Vec::new(), Vec::new());
        for (since, request) in lane.waiting.drain(..lane.waiting.len().min(PEER_BATCH_MAX)) {
            if joins(&request) {
                batch.push(request);
            } else {
                left.push((since, request));
            }
        }
        left.into_iter().rev().for_each(|request| lane.waiting.push_front(request));
        lane.in_flight += 1;
        self.in_flight += 1;
        Some((replicas.clone(), batch))
    }

    /// A batch was answered, or has failed.
    pub(crate) fn finished(&mut self, replicas: &Replicas) {
        self.lanes.get_mut(replicas).expect("a lane stays while it has a batch in flight").in_flight -= 1;
        self.in_flight -= 1;
    }

    /// Takes out the requests that have waited for [`PEER_TIMEOUT_MS`], and forgets unused lanes.
    pub(crate) fn take_overdue(&mut self, now: Monotonic) -> Vec<T> {
        let mut overdue = Vec::new();
        self.lanes.retain(|_, lane| {
            let count = lane.waiting.partition_point(|(since, _)| since.plus_ms(PEER_TIMEOUT_MS) <= now);
            overdue.extend(lane.waiting.drain(..count).map(|(_, request)| request));
            lane.in_flight > 0 || !lane.waiting.is_empty()
        });
        overdue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Monotonic = Monotonic(0);

    fn lane(follower: usize) -> Replicas {
        vec![NodeId(0), NodeId(i32::try_from(follower).unwrap())]
    }

    /// Queues a request, and returns the batch that may be sent then.
    fn offer(queue: &mut PeerQueue<usize>, follower: usize, request: usize) -> Option<Vec<usize>> {
        queue.push(lane(follower), NOW, request);
        queue.next_batch(|_| true).map(|(_, batch)| batch)
    }

    #[test]
    fn requests_that_wait_for_slow_replicas_delay_no_others() {
        let mut queue = PeerQueue::default();
        for follower in 1..=PEER_CONNECTIONS_MAX / 2 {
            assert_eq!(offer(&mut queue, follower, 0), Some(vec![0]));
            (1..100).for_each(|request| drop(offer(&mut queue, follower, request)));
        }
        assert_eq!(offer(&mut queue, 99, 7), Some(vec![7]));
    }

    #[test]
    fn connections_are_bounded_and_the_lane_that_has_waited_longest_gets_the_next() {
        let mut queue = PeerQueue::default();
        (0..PEER_CONNECTIONS_MAX).for_each(|follower| assert!(offer(&mut queue, follower, 0).is_some()));
        queue.push(lane(99), NOW, 1);
        queue.push(lane(98), NOW.plus_ms(1), 2);
        assert_eq!(queue.next_batch(|_| true), None);
        queue.finished(&lane(0));
        assert_eq!(queue.next_batch(|_| true), Some((lane(99), vec![1])));
    }

    #[test]
    fn a_busy_lane_sends_its_requests_together_and_in_order() {
        let mut queue = PeerQueue::default();
        (0..PEER_LANE_REQUESTS_MAX).for_each(|_| assert!(offer(&mut queue, 1, 0).is_some()));
        (0..PEER_BATCH_MAX + 2).for_each(|request| assert_eq!(offer(&mut queue, 1, request), None));
        queue.finished(&lane(1));
        let (_, batch) = queue.next_batch(|request| ![3, 5].contains(request)).unwrap();
        assert_eq!(batch.len(), PEER_BATCH_MAX - 2);
        queue.finished(&lane(1));
        assert_eq!(queue.next_batch(|_| true), Some((lane(1), vec![3, 5, PEER_BATCH_MAX, PEER_BATCH_MAX + 1])));
    }

    #[test]
    fn a_request_that_has_waited_too_long_is_not_sent() {
        let mut queue = PeerQueue::default();
        queue.push(lane(1), NOW, 1);
        queue.push(lane(1), NOW.plus_ms(1), 2);
        assert_eq!(queue.take_overdue(NOW.plus_ms(PEER_TIMEOUT_MS)), [1]);
        assert_eq!(queue.next_batch(|_| true), Some((lane(1), vec![2])));
        queue.finished(&lane(1));
        assert!(queue.take_overdue(NOW).is_empty() && queue.lanes.is_empty());
    }
}
