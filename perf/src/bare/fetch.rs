//! Fetch: returns the available records, or waits for more.

use std::time::{Duration, Instant};

use bytes::Bytes;
use corelane_core::base::{Offset, PartitionIndex};
use corelane_core::protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use corelane_core::protocol::messages::{FetchRequest, FetchResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::requests::RequestContext;
use super::topics::Topics;

/// Caps the `max_wait_ms` of a request.
const WAIT_MS_MAX: u64 = 60_000;
/// Once a response has this many bytes, no further partition is read.
const ANSWER_BYTES_MAX: usize = 32 * 1024 * 1024;

/// A fetch. It holds no slice of its request frame, because that would keep the frame's memory alive.
pub(super) struct Poll {
    pub(super) context: RequestContext,
    pub(super) deadline: Instant,
    bytes_min: usize,
    bytes_max: usize,
    topics: Vec<WantedTopic>,
}

struct WantedTopic {
    /// The topic's number, or the error of its lookup.
    number: Result<usize, ErrorCode>,
    name: KafkaString,
    partitions: Vec<Wanted>,
}

#[derive(Clone, Copy)]
struct Wanted {
    partition: i32,
    offset: i64,
    bytes_max: usize,
}

impl Poll {
    /// Copies the parameters out of a request.
    pub(super) fn new(context: RequestContext, request: &FetchRequest, topics: &mut Topics) -> Self {
        let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0).min(WAIT_MS_MAX);
        let wanted = request.topics.iter().map(|topic| {
            let number = topics.named(&topic.topic);
            let known = number.ok().and_then(|number| topics.get(number));
            let name = known.map_or_else(|| KafkaString::copied(&topic.topic), |known| known.name.clone());
            let partitions = topic.partitions.iter().map(|wanted| Wanted {
                partition: wanted.partition,
                offset: wanted.fetch_offset,
                bytes_max: usize::try_from(wanted.partition_max_bytes).unwrap_or(0),
            });
            WantedTopic { number, name, partitions: partitions.collect() }
        });
        Self {
            context,
            deadline: Instant::now() + Duration::from_millis(wait_ms),
            bytes_min: usize::try_from(request.min_bytes).unwrap_or(0),
            bytes_max: usize::try_from(request.max_bytes).unwrap_or(0).min(ANSWER_BYTES_MAX),
            topics: wanted.collect(),
        }
    }

    /// The response, if it has enough bytes or an error, or if the wait `is_over`.
    pub(super) fn answer(&self, topics: &mut Topics, is_over: bool) -> Option<FetchResponse> {
        let (mut found_bytes, mut is_wrong) = (0, false);
        let mut responses = Vec::with_capacity(self.topics.len());
        for topic in &self.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for wanted in &topic.partitions {
                let data = read(topics, topic, wanted, self.bytes_max.saturating_sub(found_bytes), found_bytes == 0);
                found_bytes += data.records.as_ref().map_or(0, Bytes::len);
                is_wrong |= !data.error_code.is_none();
                partitions.push(data);
            }
            responses.push(FetchableTopicResponse { topic: topic.name.clone(), partitions, ..Default::default() });
        }
        let is_due = is_over || is_wrong || found_bytes >= self.bytes_min || self.topics.is_empty();
        is_due.then(|| FetchResponse { responses, ..Default::default() })
    }

    /// Registers the connection in `slot` as a waiter on every requested partition.
    pub(super) fn watch(&self, topics: &mut Topics, slot: usize) {
        for topic in &self.topics {
            let Ok(number) = topic.number else { continue };
            for wanted in &topic.partitions {
                if let Ok(partition) = topics.partition(number, wanted.partition)
                    && !partition.waiting.contains(&slot)
                {
                    partition.waiting.push(slot);
                }
            }
        }
    }
}

/// Reads up to `bytes_max` of one partition. The first partition with records returns at least one batch.
fn read(topics: &mut Topics, topic: &WantedTopic, wanted: &Wanted, bytes_max: usize, is_first: bool) -> PartitionData {
    let partition = topic.number.and_then(|number| topics.partition(number, wanted.partition));
    let read = partition.and_then(|partition| {
        let ends = (partition.first_offset(), partition.next_offset());
        let records = match bytes_max {
            0 if !is_first => Bytes::new(),
            _ => partition.read(wanted.offset, wanted.bytes_max.min(bytes_max))?,
        };
        let fits = is_first || records.len() <= bytes_max;
        Ok((ends, if fits { records } else { Bytes::new() }))
    });
    let partition_index = wanted.partition;
    match read {
        Ok(((first, next), records)) => PartitionData {
            partition_index: PartitionIndex(partition_index),
            high_watermark: Offset(next),
            last_stable_offset: Offset(next),
            log_start_offset: Offset(first),
            aborted_transactions: None,
            records: Some(records),
            ..Default::default()
        },
        Err(code) => PartitionData {
            partition_index: PartitionIndex(partition_index),
            error_code: code,
            high_watermark: Offset(-1),
            aborted_transactions: None,
            records: Some(Bytes::new()),
            ..Default::default()
        },
    }
}
