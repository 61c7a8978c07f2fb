//! The share session with one broker. It has at most one request in flight.

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::base::{Monotonic, NodeId, PartitionIndex, TopicId};
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::protocol::messages::share_fetch_response::ShareFetchableTopicResponse as FetchedTopic;
use corelane_core::protocol::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, share_acknowledge_request as acknowledge, share_fetch_request as fetch,
};

use super::acquired::{AcknowledgeType, Offsets};
use super::{Partition, ShareOptions};
use crate::cluster::{Client, SendOptions};
use crate::connection::Answer;
use crate::error::refusal;
use crate::request::{RequestError, RequestId, Target};

const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;

#[derive(Clone, Copy)]
pub(super) struct FetchLimits {
    pub(super) records: i32,
    pub(super) wait_ms: i32,
    pub(super) is_strict: bool,
}

#[derive(Debug)]
pub(super) struct Session {
    node: NodeId,
    epoch: i32,
    partitions: BTreeSet<Partition>,
    /// They stay here until their request is answered.
    acknowledgements: BTreeMap<Partition, Vec<(Offsets, AcknowledgeType)>>,
    /// The request, and the number of records that it asks for.
    in_flight: Option<(RequestId, i32)>,
    due: Monotonic,
}

impl Session {
    pub(super) fn new(node: NodeId) -> Self {
        let (partitions, acknowledgements, due) = Default::default();
        Self { node, epoch: OPEN_EPOCH, partitions, acknowledgements, in_flight: None, due }
    }

    /// Whether the broker may know the session.
    pub(super) fn is_open(&self) -> bool {
        self.epoch != OPEN_EPOCH || self.in_flight.is_some()
    }

    pub(super) fn awaits(&self, id: RequestId) -> bool {
        self.in_flight.is_some_and(|(pending, _)| pending == id)
    }

    pub(super) fn requested_records(&self) -> i32 {
        self.in_flight.map_or(0, |(_, records)| records)
    }

    /// The earliest time of the next fetch. `None` while a request is in flight.
    pub(super) fn due(&self) -> Option<Monotonic> {
        self.in_flight.is_none().then_some(self.due)
    }

    pub(super) fn back_off(&mut self, now: Monotonic, client: &mut Client) {
        self.due = now.plus_ms(client.config().retry_backoff_ms);
        client.refresh_metadata();
    }

    pub(super) fn acknowledge(&mut self, partition: Partition, offsets: Offsets, kind: AcknowledgeType) {
        let ranges = self.acknowledgements.entry(partition).or_default();
        match ranges.last_mut() {
            Some((last, last_kind)) if *last_kind == kind && last.end().plus(1) == *offsets.start() => {
                *last = *last.start()..=*offsets.end();
            }
            _ => ranges.push((offsets, kind)),
        }
    }

    /// The acknowledgements of a partition in the order of their offsets, as brokers demand.
    fn batches<T>(&self, partition: Partition, batch: fn(i64, i64, Vec<i8>) -> T) -> Vec<T> {
        let mut ranges: Vec<_> = self.acknowledgements.get(&partition).into_iter().flatten().collect();
        ranges.compact_sort_by_key(|(offsets, _)| *offsets.start());
        ranges.iter().map(|(offsets, kind)| batch(offsets.start().0, offsets.end().0, vec![*kind as i8])).collect()
    }

    pub(super) fn fetch(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        options: &ShareOptions,
        partitions: BTreeSet<Partition>,
        limits: FetchLimits,
    ) {
        let added = partitions.difference(&self.partitions);
        let named = added.chain(self.acknowledgements.keys()).collect_set();
        let topics = by_topic(named, |at @ (_, index)| fetch::FetchPartition {
            partition_index: index.0,
            acknowledgement_batches: self.batches(at, |first_offset, last_offset, acknowledge_types| {
                fetch::AcknowledgementBatch { first_offset, last_offset, acknowledge_types }
            }),
        });
        let forgotten = by_topic(self.partitions.difference(&partitions), |(_, PartitionIndex(index))| index);
        let request = ShareFetchRequest {
            group_id: Some(options.group.clone()),
            member_id: Some(options.member_id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: limits.wait_ms,
            min_bytes: options.fetching.bytes_min,
            max_bytes: options.fetching.bytes_max,
            max_records: limits.records,
            batch_size: limits.records,
            share_acquire_mode: limits.is_strict.into(),
            is_renew_ack: false,
            topics: topics.map(|(topic_id, partitions)| fetch::FetchTopic { topic_id, partitions }).collect(),
            forgotten_topics_data: forgotten
                .map(|(topic_id, partitions)| fetch::ForgottenTopic { topic_id, partitions })
                .collect(),
        };
        let timeout_ms = client.config().request_timeout_ms.saturating_add(limits.wait_ms.unsigned_abs().into());
        let sending = SendOptions { timeout_ms: Some(timeout_ms), ..SendOptions::default() };
        self.in_flight = Some((client.send_with(now, Target::Node(self.node), request, sending), limits.records));
        self.partitions = partitions;
    }

    pub(super) fn close(&mut self, now: Monotonic, client: &mut Client, options: &ShareOptions) {
        self.epoch = CLOSE_EPOCH;
        let topics = by_topic(self.acknowledgements.keys(), |at @ (_, index)| acknowledge::AcknowledgePartition {
            partition_index: index.0,
            acknowledgement_batches: self.batches(at, |first_offset, last_offset, acknowledge_types| {
                acknowledge::AcknowledgementBatch { first_offset, last_offset, acknowledge_types }
            }),
        });
        let topics = topics.map(|(topic_id, partitions)| acknowledge::AcknowledgeTopic { topic_id, partitions });
        let request = ShareAcknowledgeRequest {
            group_id: Some(options.group.clone()),
            member_id: Some(options.member_id.clone()),
            share_session_epoch: CLOSE_EPOCH,
            is_renew_ack: false,
            topics: topics.collect(),
        };
        self.in_flight = Some((client.send(now, Target::Node(self.node), request), 0));
    }

    /// Returns the fetched topics. An error of an acknowledgement goes to `failed`.
    pub(super) fn handle_answer(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        result: Result<Answer, RequestError>,
        failed: &mut Option<RequestError>,
    ) -> Result<Vec<FetchedTopic>, RequestError> {
        let before = std::mem::replace(self, Self { due: now, ..Self::new(self.node) });
        let is_closed = before.epoch == CLOSE_EPOCH;
        match result.and_then(if is_closed { read_close } else { read_fetch }) {
            Ok(topics) if is_closed => Ok(topics),
            Ok(topics) => {
                (self.epoch, self.partitions) = (before.epoch.checked_add(1).unwrap_or(1), before.partitions);
                for part in topics.iter().flat_map(|topic| &topic.partitions) {
                    if let Err(error) = refusal(part.acknowledge_error_code, part.acknowledge_error_message.clone()) {
                        *failed = Some(error);
                    }
                }
                Ok(topics)
            }
            Err(error) => {
                self.back_off(now, client);
                if !before.acknowledgements.is_empty() {
                    *failed = Some(error.clone());
                }
                if is_closed || error.is_retriable() { Ok(Vec::new()) } else { Err(error) }
            }
        }
    }
}

fn read_fetch(answer: Answer) -> Result<Vec<FetchedTopic>, RequestError> {
    let response = answer.decode::<ShareFetchRequest>().map_err(RequestError::Malformed)?;
    refusal(response.error_code, response.error_message).map(|()| response.responses)
}

fn read_close(answer: Answer) -> Result<Vec<FetchedTopic>, RequestError> {
    let response = answer.decode::<ShareAcknowledgeRequest>().map_err(RequestError::Malformed)?;
    refusal(response.error_code, response.error_message)?;
    let mut partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
    partitions.try_for_each(|part| refusal(part.error_code, part.error_message)).map(|()| Vec::new())
}

fn by_topic<'a, T>(
    partitions: impl IntoIterator<Item = &'a Partition>,
    entry: impl Fn(Partition) -> T,
) -> impl Iterator<Item = (TopicId, Vec<T>)> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for partition in partitions {
        topics.entry(partition.0).or_default().push(entry(*partition));
    }
    topics.into_iter()
}
