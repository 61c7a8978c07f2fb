//! Converts the five APIs of share coordinators (keys 83 to 87) from and to operations and answers.

use corelane_core::base::{LeaderEpoch, Offset, PartitionIndex};
use corelane_core::protocol::messages::{
    self, delete_share_group_state_request as delete_request, delete_share_group_state_response as delete_response,
    initialize_share_group_state_request as initialize_request,
    initialize_share_group_state_response as initialize_response, read_share_group_state_request as read_request,
    read_share_group_state_response as read_response, read_share_group_state_summary_request as summary_request,
    read_share_group_state_summary_response as summary_response, write_share_group_state_request as write_request,
    write_share_group_state_response as write_response,
};
use corelane_core::protocol::{self, ApiError, ErrorCode, KafkaString, Weigh};

use super::handover::Handover;
use super::message::{
    Answer, Initialize, Operation, Outcome, Request, StateEpoch, StatePartition, StoredState, Summary, Write,
    state_batches,
};

/// Kafka ignores the leader epoch in a request for a summary. With this one, a success may have the message [`EXACT`].
const ASKS_IF_EXACT: i32 = -2;
const EXACT: &str = "exact leader epoch";

/// The response has no other field for this token.
fn says_exact(message: Option<&str>) -> bool {
    message == Some(EXACT)
}

/// A request with one operation for each of some partitions of a group.
pub trait StateRequest: protocol::Request<Response: Weigh + Send> + Send + 'static {
    /// # Panics
    /// If the operation belongs to another API.
    fn of(request: &Request) -> Self;

    /// Adds the partitions of another request. Returns false if it has another group, or one of the same partitions.
    fn join(&mut self, other: &Self) -> bool;

    fn group(&self) -> &KafkaString;

    fn into_operations(self) -> impl Iterator<Item = (StatePartition, Operation)>;

    /// Adds an answer to the response. The answers of a topic must be adjacent.
    fn add_answer(response: &mut Self::Response, partition: StatePartition, answer: Answer);

    /// Finds the answer for one partition.
    fn answer(response: &Self::Response, partition: StatePartition) -> Option<Answer>;
}

/// The APIs differ only in the names of their types, and in the fields of a partition. Each of the last four arguments
/// converts those fields in one direction.
macro_rules! state_request {
    (
        $name:ident, $request:ident::$topic:ident, $response:ident::$result:ident;
        send $sent:pat => { $($field:ident: $value:expr),* };
        receive $received:pat => $operation:expr;
        respond $responded:pat => { $($result_field:ident: $result_value:expr),* };
        read $read:pat => $outcome:expr;
    ) => {
        impl StateRequest for messages::$name {
            fn of(Request { key, operation }: &Request) -> Self {
                let $sent = operation else { unreachable!("each operation has its own API") };
                let partitions = vec![$request::PartitionData { partition: key.partition.index.0, $($field: $value),* }];
                let topics = vec![$request::$topic { topic_id: key.partition.topic, partitions }];
                Self { group_id: key.group.clone(), topics }
            }

            fn join(&mut self, other: &Self) -> bool {
                let overlaps = |new: &$request::$topic| {
                    let topics = self.topics.iter().filter(|topic| topic.topic_id == new.topic_id);
                    let mut known = topics.flat_map(|topic| &topic.partitions);
                    known.any(|known| new.partitions.iter().any(|it| it.partition == known.partition))
                };
                if self.topics.is_empty() {
                    self.group_id = other.group_id.clone();
                } else if self.group_id != other.group_id || other.topics.iter().any(overlaps) {
                    return false;
                }
                for new in &other.topics {
                    match self.topics.iter_mut().find(|topic| topic.topic_id == new.topic_id) {
                        Some(topic) => topic.partitions.extend_from_slice(&new.partitions),
                        None => self.topics.push(new.clone()),
                    }
                }
                true
            }

            fn group(&self) -> &KafkaString {
                &self.group_id
            }

            fn into_operations(self) -> impl Iterator<Item = (StatePartition, Operation)> {
                self.topics.into_iter().flat_map(|$request::$topic { topic_id, partitions }| {
                    partitions.into_iter().map(move |data| {
                        let $received = &data;
                        (StatePartition { topic: topic_id, index: PartitionIndex(data.partition) }, $operation)
                    })
                })
            }

            fn add_answer(response: &mut Self::Response, partition: StatePartition, answer: Answer) {
                let StatePartition { topic, index } = partition;
                let mut result = $response::PartitionResult { partition: index.0, ..Default::default() };
                match answer {
                    Ok($responded) => { $(result.$result_field = $result_value;)* }
                    Ok(_) => unreachable!("an outcome belongs to its operation"),
                    Err(error) => (result.error_code, result.error_message) = (error.code, Some(error.message.into())),
                }
                match response.results.last_mut().filter(|last| last.topic_id == topic) {
                    Some(last) => last.partitions.push(result),
                    None => response.results.push($response::$result { topic_id: topic, partitions: vec![result] }),
                }
            }

            fn answer(response: &Self::Response, partition: StatePartition) -> Option<Answer> {
                let topics = response.results.iter().filter(|topic| topic.topic_id == partition.topic);
                let result = topics.flat_map(|topic| &topic.partitions).find(|it| it.partition == partition.index.0)?;
                Some(match (result.error_code, result) {
                    (ErrorCode::NONE, $read) => Ok($outcome),
                    (code, _) => Err(ApiError::new(code, result.error_message.as_deref().unwrap_or(code.message()))),
                })
            }
        }
    };
}

state_request! {
    InitializeShareGroupStateRequest, initialize_request::InitializeStateData,
    initialize_response::InitializeStateResult;
    send Operation::Initialize(it) => { state_epoch: it.state_epoch.0, start_offset: it.start.0 };
    receive it => Operation::Initialize(Initialize {
        state_epoch: StateEpoch(it.state_epoch),
        start: Offset(it.start_offset),
    });
    respond Outcome::Done => {};
    read _ => Outcome::Done;
}

state_request! {
    ReadShareGroupStateRequest, read_request::ReadStateData, read_response::ReadStateResult;
    send Operation::Read(epoch) => { leader_epoch: epoch.0 };
    receive it => Operation::Read(LeaderEpoch(it.leader_epoch));
    respond Outcome::State(it) => {
        error_message: it.handover.map(|handover| handover.to_text().into()),
        state_epoch: it.state_epoch.0,
        start_offset: it.start.0,
        state_batches: state_batches!(for read_response, it.batches)
    };
    read it => Outcome::State(StoredState {
        state_epoch: StateEpoch(it.state_epoch),
        start: Offset(it.start_offset),
        batches: super::merge::normalize(&state_batches!(from it.state_batches), Offset(it.start_offset)),
        handover: it.error_message.as_deref().and_then(|text| Handover::at_end_of(text.as_bytes())),
    });
}

state_request! {
    WriteShareGroupStateRequest, write_request::WriteStateData, write_response::WriteStateResult;
    send Operation::Write(it) => {
        state_epoch: it.state_epoch.0,
        leader_epoch: it.leader_epoch.0,
        start_offset: it.start.0,
        delivery_complete_count: it.delivery_complete_count,
        state_batches: state_batches!(for write_request, it.batches)
    };
    receive it => Operation::Write(Write {
        state_epoch: StateEpoch(it.state_epoch),
        leader_epoch: LeaderEpoch(it.leader_epoch),
        start: Offset(it.start_offset),
        delivery_complete_count: it.delivery_complete_count,
        batches: state_batches!(from it.state_batches),
    });
    respond Outcome::Done => {};
    read _ => Outcome::Done;
}

state_request! {
    DeleteShareGroupStateRequest, delete_request::DeleteStateData, delete_response::DeleteStateResult;
    send Operation::Delete => {};
    receive _ => Operation::Delete;
    respond Outcome::Done => {};
    read _ => Outcome::Done;
}

state_request! {
    ReadShareGroupStateSummaryRequest, summary_request::ReadStateSummaryData, summary_response::ReadStateSummaryResult;
    send Operation::Summarize { asks_if_exact } => { leader_epoch: if *asks_if_exact { ASKS_IF_EXACT } else { 0 } };
    receive it => Operation::Summarize { asks_if_exact: it.leader_epoch == ASKS_IF_EXACT };
    respond Outcome::Summary(it) => {
        error_message: it.is_epoch_exact.then(|| EXACT.into()),
        state_epoch: it.state_epoch.0,
        leader_epoch: it.leader_epoch.0,
        start_offset: it.start.0,
        delivery_complete_count: it.delivery_complete_count
    };
    read it => Outcome::Summary(Summary {
        is_epoch_exact: says_exact(it.error_message.as_deref()),
        state_epoch: StateEpoch(it.state_epoch),
        leader_epoch: LeaderEpoch(it.leader_epoch),
        start: Offset(it.start_offset),
        delivery_complete_count: it.delivery_complete_count,
    });
}
