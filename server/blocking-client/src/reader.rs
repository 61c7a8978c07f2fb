//! Combines a group member with a consumer that fetches the assigned partitions.

use std::sync::Arc;

use corelane_client::{
    Consumer, ConsumerError, ConsumerOptions, ErrorCode, FetchMetrics, FetchedBatch, GroupMember, MemberError,
    MemberEvent, MemberOptions, StartOffset,
};
use corelane_core::base::{LeaderEpoch, Monotonic, Offset, PartitionIndex};

use crate::driver::Driver;

/// The time for which a member that leaves still looks up the start of partitions.
const LAST_LOOKUP_MS: u64 = 2_000;

#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// The membership has failed.
    #[error(transparent)]
    Member(MemberError),
    /// A partition cannot be read. Holds its topic and index, and the cause.
    #[error("topic {0}, partition {1}: {2}")]
    Partition(String, i32, #[source] ConsumerError),
    /// Leaving the group timed out. The last offsets may not be committed.
    #[error("the coordinator does not answer")]
    LeaveTimedOut,
}

/// A group member with its consumer.
pub struct GroupReader {
    member: GroupMember,
    consumer: Consumer,
    options: ConsumerOptions,
    start: StartOffset,
    /// Since when it has had no assignment. `None` while it has one.
    unassigned_since: Option<Monotonic>,
    rebalancing_ns: u64,
    /// The polled batches that are not consumed to their end. No position beyond them may be committed.
    unfinished: u64,
    /// The metrics of the consumers that were replaced.
    earlier_metrics: FetchMetrics,
}

impl GroupReader {
    /// Creates a reader. Partitions without a committed offset begin at `start`.
    #[must_use]
    pub fn new(member: MemberOptions, options: ConsumerOptions, start: StartOffset, now: Monotonic) -> Self {
        Self {
            member: GroupMember::new(member),
            consumer: Consumer::new(options),
            options,
            start,
            unassigned_since: Some(now),
            rebalancing_ns: 0,
            unfinished: 0,
            earlier_metrics: FetchMetrics::default(),
        }
    }

    /// Sends the requests that are due, dispatches responses, and applies changes of the assignment.
    pub fn step(&mut self, driver: &mut Driver) {
        self.advance(driver);
        self.receive(driver);
        self.advance(driver);
    }

    pub fn receive(&mut self, driver: &mut Driver) {
        while let Some((id, result)) = driver.poll_answer() {
            let now = driver.now();
            if let Err(result) = self.member.handle_answer(now, &mut driver.client, id, result) {
                // A response for a consumer that has been replaced is dropped.
                let _ = self.consumer.handle_answer(now, &mut driver.client, id, result);
            }
        }
        while let Some(event) = self.member.poll_event() {
            self.take(event, driver.now());
        }
    }

    /// Waits for input or a timeout, at most until `until`.
    pub fn wait(&mut self, driver: &mut Driver, until: Option<Monotonic>) {
        // A full `step` could handle responses, whose results would then sit unseen during the wait.
        self.advance(driver);
        let due = [self.poll_timeout(driver.now()), until];
        driver.poll_io(due.into_iter().flatten().min());
    }

    pub fn poll_timeout(&self, now: Monotonic) -> Option<Monotonic> {
        [self.consumer.poll_timeout(now), self.member.poll_timeout(now)].into_iter().flatten().min()
    }

    pub fn advance(&mut self, driver: &mut Driver) {
        let now = driver.now();
        self.member.advance(now, &mut driver.client);
        self.consumer.advance(now, &mut driver.client);
    }

    fn take(&mut self, event: MemberEvent, now: Monotonic) {
        match event {
            MemberEvent::Revoked => {
                self.stop_fetching();
                self.unassigned_since.get_or_insert(now);
            }
            MemberEvent::GivenBack(partitions) => {
                for (topic, indexes) in partitions {
                    indexes.into_iter().for_each(|index| self.consumer.unassign(&topic, index));
                }
            }
            MemberEvent::Assigned(partitions) => {
                if let Some(since) = self.unassigned_since.take() {
                    self.rebalancing_ns += now.since_ns(since);
                }
                for each in partitions {
                    let from = each.committed.map_or(self.start, StartOffset::At);
                    self.consumer.assign(&each.topic, each.partition, from);
                }
            }
        }
    }

    /// Takes the next batch.
    ///
    /// # Errors
    /// The membership or a partition has failed permanently.
    pub fn poll_batch(&mut self) -> Result<Option<FetchedBatch>, ReadError> {
        if let Some(error) = self.member.error() {
            return Err(ReadError::Member(error.clone()));
        }
        if let Some((topic, partition, error)) = self.consumer.poll_error() {
            return Err(ReadError::Partition(topic.to_string(), partition.0, error));
        }
        if self.unfinished == 0 {
            self.note_positions();
        }
        Ok(self.consumer.poll_batch().inspect(|_| self.unfinished += 1))
    }

    /// Without a commit, the next member would begin an idle partition at its new end, and skip the records between.
    fn note_positions(&mut self) {
        while let Some((topic, partition, offset)) = self.consumer.poll_moved() {
            self.member.consumed(&topic, partition, offset, LeaderEpoch::NONE);
        }
    }

    /// See [`Consumer::poll_unavailable`].
    pub fn poll_unavailable(&mut self) -> Option<(Arc<str>, PartitionIndex, ErrorCode)> {
        self.consumer.poll_unavailable()
    }

    /// Marks the offsets of a batch below `next` as consumed, so that they can be committed.
    pub fn consumed(&mut self, batch: &FetchedBatch, next: Offset) {
        self.unfinished = self.unfinished.saturating_sub((next > batch.batch.header().last_offset()).into());
        self.member.consumed(&batch.topic, batch.partition, next, batch.batch.header().leader_epoch());
    }

    /// Whether the assignment is settled, and every partition is read up to the end offset of its last fetch.
    #[must_use]
    pub fn is_at_end(&self, now: Monotonic) -> bool {
        self.unassigned_since.is_none() && self.member.is_settled(now) && self.consumer.is_at_end()
    }

    /// Whether the group has given this member its share, which may be empty.
    #[must_use]
    pub fn has_assignment(&self) -> bool {
        self.unassigned_since.is_none()
    }

    /// Time without an assignment so far, in nanoseconds.
    #[must_use]
    pub fn rebalancing_ns(&self) -> u64 {
        self.rebalancing_ns
    }

    pub fn begin_leaving(&mut self) {
        self.member.leave();
        self.stop_fetching();
    }

    fn stop_fetching(&mut self) {
        self.earlier_metrics = self.metrics();
        self.consumer = Consumer::new(self.options);
    }

    #[must_use]
    pub fn metrics(&self) -> FetchMetrics {
        let mut metrics = self.earlier_metrics;
        metrics.add(&self.consumer.metrics());
        metrics
    }

    pub fn has_left(&self) -> bool {
        self.member.is_ended()
    }

    /// Commits the consumed offsets and leaves the group. Waits at most until `deadline`.
    ///
    /// # Errors
    /// The member had failed, or the coordinator does not answer.
    pub fn leave(&mut self, driver: &mut Driver, deadline: Monotonic) -> Result<(), ReadError> {
        self.finish_lookups(driver, deadline.min(driver.now().plus_ms(LAST_LOOKUP_MS)));
        self.begin_leaving();
        while !self.member.is_ended() && driver.now() < deadline {
            self.step(driver);
            if !self.member.is_ended() {
                self.wait(driver, Some(deadline));
            }
        }
        match self.member.error() {
            Some(error) => Err(ReadError::Member(error.clone())),
            None if !self.member.is_ended() => Err(ReadError::LeaveTimedOut),
            None => Ok(()),
        }
    }

    /// One leader may deliver all wanted records before another has told the start of its partitions.
    fn finish_lookups(&mut self, driver: &mut Driver, deadline: Monotonic) {
        if self.unfinished == 0 {
            self.note_positions();
        }
        self.consumer.keep_unresolved();
        while self.consumer.partition_count() > 0 && driver.now() < deadline {
            self.receive(driver);
            self.note_positions();
            self.consumer.keep_unresolved();
            if self.consumer.partition_count() > 0 {
                self.wait(driver, Some(deadline));
            }
        }
    }
}
