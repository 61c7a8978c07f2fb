//! Counts the traffic of partitions, by topic and in total.
//!
//! A counter is a cell of one shard. The topic is looked up once, when a log is opened or once for each topic of a
//! request, never for a record.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;

use corelane_core::base::TopicId;
use corelane_core::protocol::ErrorCode;

use super::load::Throughput;
use super::partition_rates::PartitionRates;

/// Topics that one call of [`ShardTraffic::take_recent`] visits. That takes some microseconds.
const TOPICS_PER_STEP: usize = 128;

/// Makes the cells and their copy from one list.
macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// The live counters.
        #[derive(Debug, Default)]
        pub(crate) struct Traffic {
            $($(#[$doc])* pub(crate) $name: Cell<u64>,)*
        }

        /// A snapshot of the counters.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct TrafficCounts {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl Traffic {
            fn counts(&self) -> TrafficCounts {
                TrafficCounts { $($name: self.$name.get(),)* }
            }
        }

        impl std::ops::AddAssign for TrafficCounts {
            fn add_assign(&mut self, other: Self) {
                $(self.$name += other.$name;)*
            }
        }
    };
}

counters! {
    /// Records that were appended for clients, or by the broker for its coordinators.
    messages_in,
    /// Bytes of their batches.
    bytes_in,
    /// Bytes of records in responses to consumers.
    bytes_out,
    /// Bytes of batches that were refused for their size.
    bytes_rejected,
    /// Partitions of Produce requests.
    produce_requests,
    /// Those of them whose records were refused, unless another broker has the partition.
    failed_produce_requests,
    /// Partitions that were read for Fetch requests. A long poll reads again when there is more.
    fetch_requests,
    /// Those of them that could not be read, unless another broker has the partition.
    failed_fetch_requests,
    /// Bytes that were fetched from leaders.
    replication_bytes_in,
    /// Bytes of records in responses to followers.
    replication_bytes_out,
}

/// The traffic of a topic since it was last taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecentTraffic {
    pub topic: TopicId,
    pub messages_in: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
}

/// The counters of one topic. Each addition also goes to the shard's totals.
#[derive(Debug, Default)]
pub(crate) struct TopicTraffic {
    topic: Traffic,
    shard: Rc<Traffic>,
    /// The counters of [`RecentTraffic`] when they were last taken.
    taken: Cell<[u64; 3]>,
    pub(crate) partitions: PartitionRates,
}

impl TopicTraffic {
    fn throughput(&self) -> Throughput {
        [&self.topic.messages_in, &self.topic.bytes_in, &self.topic.bytes_out].map(Cell::get)
    }

    pub(crate) fn add(&self, counter: fn(&Traffic) -> &Cell<u64>, count: u64) {
        for traffic in [&self.topic, &*self.shard] {
            let counter = counter(traffic);
            counter.set(counter.get() + count);
        }
    }

    /// The records for a partition were refused.
    pub(crate) fn refused(&self, code: ErrorCode, bytes: usize) {
        if is_fault(code) {
            self.add(|it| &it.failed_produce_requests, 1);
        }
        if code == ErrorCode::MESSAGE_TOO_LARGE {
            self.add(|it| &it.bytes_rejected, bytes as u64);
        }
    }

    /// A partition was read for a fetch.
    pub(crate) fn fetched(&self, code: ErrorCode) {
        self.add(|it| &it.fetch_requests, 1);
        if is_fault(code) {
            self.add(|it| &it.failed_fetch_requests, 1);
        }
    }
}

/// Whether a request failed. After these errors clients ask the right broker, as they do after each change of a leader.
fn is_fault(code: ErrorCode) -> bool {
    !matches!(code, ErrorCode::NONE | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::NOT_LEADER_OR_FOLLOWER)
}

/// The counters of one shard.
#[derive(Default)]
pub(crate) struct ShardTraffic {
    all: Rc<Traffic>,
    topics: RefCell<BTreeMap<TopicId, Rc<TopicTraffic>>>,
}

impl ShardTraffic {
    /// The counters of a topic, created on first use. The topic must exist.
    pub(crate) fn of(&self, topic: TopicId) -> Rc<TopicTraffic> {
        let mut topics = self.topics.borrow_mut();
        let traffic = topics
            .entry(topic)
            .or_insert_with(|| Rc::new(TopicTraffic { shard: Rc::clone(&self.all), ..TopicTraffic::default() }));
        Rc::clone(traffic)
    }

    /// The next topic that has counters.
    pub(crate) fn after(&self, topic: TopicId) -> Option<(TopicId, Rc<TopicTraffic>)> {
        let topics = self.topics.borrow();
        topics.range((Bound::Excluded(topic), Bound::Unbounded)).next().map(|(id, it)| (*id, Rc::clone(it)))
    }

    /// Drops the counters of a deleted topic. The shard's totals stay.
    pub(crate) fn forget(&self, topic: TopicId) {
        self.topics.borrow_mut().remove(&topic);
    }

    pub(crate) fn totals(&self) -> TrafficCounts {
        self.all.counts()
    }

    /// Takes the new traffic of the next few topics. Returns the last topic that it visited, or `None` at the end.
    pub(crate) fn take_recent(&self, after: Option<TopicId>, recent: &mut Vec<RecentTraffic>) -> Option<TopicId> {
        let rest = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let mut last = None;
        for (&topic, traffic) in self.topics.borrow().range(rest).take(TOPICS_PER_STEP) {
            let now = traffic.throughput();
            let before = traffic.taken.replace(now);
            if now != before {
                let [messages_in, bytes_in, bytes_out] = std::array::from_fn(|index| now[index] - before[index]);
                recent.push(RecentTraffic { topic, messages_in, bytes_in, bytes_out });
            }
            last = Some(topic);
        }
        last
    }

    /// Lists the traffic of the next few topics since the start. It steps like [`take_recent`](Self::take_recent).
    pub(crate) fn list(&self, after: Option<TopicId>, listed: &mut Vec<(TopicId, Throughput)>) -> Option<TopicId> {
        let rest = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let mut last = None;
        for (&topic, traffic) in self.topics.borrow().range(rest).take(TOPICS_PER_STEP) {
            listed.extend(Some((topic, traffic.throughput())).filter(|(_, counts)| *counts != [0; 3]));
            last = Some(topic);
        }
        last
    }

    /// Appends the counts of the few topics that follow the last in `listed`. Returns whether there were any.
    pub(crate) fn list_counts(&self, listed: &mut Vec<(TopicId, TrafficCounts)>) -> bool {
        let rest = (listed.last().map_or(Bound::Unbounded, |(id, _)| Bound::Excluded(*id)), Bound::Unbounded);
        let before = listed.len();
        listed.extend(self.topics.borrow().range(rest).take(TOPICS_PER_STEP).map(|(id, it)| (*id, it.topic.counts())));
        listed.len() > before
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::base::Uuid;

    use super::*;

    #[test]
    fn the_shard_counts_what_its_topics_do_and_keeps_it_when_they_go() {
        let traffic = ShardTraffic::default();
        let [a, b] = [Uuid([1; 16]), Uuid([2; 16])];
        traffic.of(a).add(|it| &it.bytes_in, 5);
        traffic.of(b).add(|it| &it.bytes_in, 7);
        traffic.of(a).add(|it| &it.bytes_in, 1);
        let mut topics = Vec::new();
        while traffic.list_counts(&mut topics) {}
        assert_eq!(traffic.totals(), TrafficCounts { bytes_in: 13, ..Default::default() });
        assert_eq!(topics.iter().map(|(id, counts)| (*id, counts.bytes_in)).collect::<Vec<_>>(), [(a, 6), (b, 7)]);
        traffic.forget(a);
        let mut topics = Vec::new();
        while traffic.list_counts(&mut topics) {}
        assert_eq!((traffic.totals().bytes_in, topics.len()), (13, 1));
    }
}
