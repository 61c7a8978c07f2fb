//! Sends the ISR changes of all shards to the controllers.
//!
//! When a broker fails, all shards request changes at once. Queued requests are merged, and each shard finds its
//! partitions in the response. A shard has one request at a time, which bounds the queue.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use corelane_core::compact::CompactSort;
use corelane_core::limits::ALTER_PARTITION_CHANGES_MAX;
use corelane_core::protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

use crate::shard::errors::{ChangeError, Changed};
use crate::task_sync::Mutex;

type Answer = Changed<AlterPartitionResponse>;
type AnswerCell = Rc<RefCell<Option<Answer>>>;

/// The requests that wait for the one connection.
#[derive(Default)]
pub(super) struct IsrChanges {
    connection: Mutex,
    waiting: RefCell<VecDeque<(AlterPartitionRequest, AnswerCell)>>,
}

impl IsrChanges {
    /// Merges a request with other queued ones, and sends them with `send`.
    pub(super) async fn call(
        &self,
        request: AlterPartitionRequest,
        send: impl AsyncFn(&AlterPartitionRequest) -> Answer,
    ) -> Answer {
        let own = AnswerCell::default();
        self.waiting.borrow_mut().push_back((request, Rc::clone(&own)));
        let _guard = self.connection.lock().await;
        loop {
            if let Some(answer) = own.take() {
                return answer;
            }
            let (merged, cells) = self.next_batch().ok_or(ChangeError::Abandoned)?;
            let answer = send(&merged).await;
            cells.iter().for_each(|cell| *cell.borrow_mut() = Some(answer.clone()));
        }
    }

    fn next_batch(&self) -> Option<(AlterPartitionRequest, Vec<AnswerCell>)> {
        let changes =
            |request: &AlterPartitionRequest| request.topics.iter().map(|it| it.partitions.len()).sum::<usize>();
        let mut waiting = self.waiting.borrow_mut();
        let (mut merged, first) = waiting.pop_front()?;
        let mut cells = vec![first];
        while let Some((next, _)) = waiting.front()
            && next.broker_epoch == merged.broker_epoch
            && changes(&merged) + changes(next) <= ALTER_PARTITION_CHANGES_MAX
            && let Some((next, cell)) = waiting.pop_front()
        {
            merged.topics.extend(next.topics);
            cells.push(cell);
        }
        merged.topics.compact_sort_by_key(|topic| topic.topic_id);
        merged.topics.dedup_by(|later, earlier| {
            let is_same = later.topic_id == earlier.topic_id;
            if is_same {
                earlier.partitions.append(&mut later.partitions);
            }
            is_same
        });
        Some((merged, cells))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use corelane_core::base::{PartitionIndex, Uuid};
    use corelane_core::protocol::messages::alter_partition_request::{PartitionData, TopicData};

    use super::*;
    use crate::task_sync::{Signal, all_of};

    #[test]
    fn the_requests_of_64_shards_take_two_round_trips() {
        let (changes, answered, sent) = (IsrChanges::default(), Signal::default(), RefCell::new(Vec::new()));
        let send = async |request: &AlterPartitionRequest| {
            sent.borrow_mut().push(request.topics.iter().map(|topic| topic.partitions.len()).collect::<Vec<_>>());
            answered.next().await;
            Ok(AlterPartitionResponse::default())
        };
        let of_shard = |shard: u8| {
            let partitions =
                vec![PartitionData { partition_index: PartitionIndex(shard.into()), ..Default::default() }];
            let topics = vec![TopicData { topic_id: Uuid([shard % 2; 16]), partitions }];
            changes.call(AlterPartitionRequest { topics, ..Default::default() }, &send)
        };
        let mut all = pin!(all_of((0..64).map(of_shard).collect()));
        while all.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            answered.raise();
        }
        assert_eq!(*sent.borrow(), [vec![1], vec![31, 32]]);
    }
}
