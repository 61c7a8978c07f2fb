//! The consumer's side of an incremental fetch session with one broker (KIP-227). A request lists only the partitions
//! that have changed, and a response only those with new data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use corelane_core::base::{LeaderEpoch, Offset, PartitionIndex, TopicId, Uuid};
use corelane_core::fetch_session::requester::Requester;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::FetchRequest;
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use corelane_core::protocol::messages::fetch_response::FetchableTopicResponse;

pub(crate) type PartitionKey = (Arc<str>, PartitionIndex);

/// The fetch parameters of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// Zero if the broker did not report one.
    pub(crate) topic_id: TopicId,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) offset: Offset,
}

/// The partitions that are fetched from one broker.
#[derive(Debug, Default)]
pub(crate) struct FetchSession {
    pub(crate) requester: Requester,
    pub(crate) is_in_flight: bool,
    wanted: BTreeMap<PartitionKey, Wanted>,
    /// The partitions as the broker's session has them: sent, and not forgotten since.
    sent: BTreeMap<PartitionKey, Wanted>,
    /// Partitions for which `wanted` and `sent` may differ.
    changed: BTreeSet<PartitionKey>,
    /// The topics in the session. Requests identify them by id, unless one has no id.
    names: BTreeMap<TopicId, Arc<str>>,
    /// The last partition that returned records. A full request starts after it, so that no partition starves when
    /// responses reach their size limit.
    pub(crate) last_served: Option<PartitionKey>,
}

impl FetchSession {
    /// Adds or updates a partition, or removes it with `None`.
    pub(crate) fn set(&mut self, key: &PartitionKey, wanted: Option<Wanted>) {
        let before = match wanted {
            Some(wanted) => self.wanted.insert(key.clone(), wanted),
            None => self.wanted.remove(key),
        };
        if before != wanted {
            self.changed.insert(key.clone());
        }
    }

    /// Whether a request is to be sent.
    pub(crate) fn is_due(&self) -> bool {
        !self.is_in_flight && !self.wanted.is_empty()
    }

    /// Whether the request in flight names topics by id.
    pub(crate) fn is_by_id(&self) -> bool {
        !self.names.contains_key(&Uuid::ZERO)
    }

    /// The partitions of the request in flight, and of those before it in the session.
    pub(crate) fn sent_partitions(&self) -> impl Iterator<Item = &PartitionKey> {
        self.sent.keys()
    }

    /// Whether the response in flight continues a partition at its current position. If not, the session is reset,
    /// because the broker would not repeat the discarded data.
    pub(crate) fn accepts(&mut self, key: &PartitionKey) -> bool {
        let position = |wanted: &Wanted| (wanted.topic_id, wanted.offset);
        let accepts = self.sent.get(key).is_some_and(|sent| self.wanted.get(key).map(position) == Some(position(sent)));
        if !accepts {
            self.requester.reset();
        }
        accepts
    }

    /// The name of a topic in a response.
    pub(crate) fn name_of(&self, topic: &FetchableTopicResponse) -> Option<Arc<str>> {
        if topic.topic.is_empty() { self.names.get(&topic.topic_id).cloned() } else { Some(Arc::from(&*topic.topic)) }
    }

    /// Fills in the partitions of the next request.
    pub(crate) fn build_request(&mut self, request: &mut FetchRequest, partition_bytes_max: i32) {
        let id_of = |all: &BTreeMap<PartitionKey, Wanted>, key| all.get(key).map(|wanted| wanted.topic_id);
        // Within a session, the way to identify topics is fixed, and so is the id of each topic.
        let needs_another = |key| {
            id_of(&self.wanted, key).is_some_and(|id| {
                id_of(&self.sent, key).is_some_and(|sent| sent != id) || id == Uuid::ZERO && self.is_by_id()
            })
        };
        if self.requester.is_next_full() || self.changed.iter().any(needs_another) {
            self.requester.reset();
            self.changed = self.wanted.keys().cloned().collect();
            self.sent.clear();
            self.names.clear();
        }
        self.requester.fill_in(request);
        self.is_in_flight = true;
        let mut changed: Vec<PartitionKey> = std::mem::take(&mut self.changed).into_iter().collect();
        let served = changed.partition_point(|key| Some(key) <= self.last_served.as_ref());
        changed.rotate_left(served);
        for key in changed {
            match self.wanted.get(&key) {
                Some(wanted) if self.sent.insert(key.clone(), *wanted) != Some(*wanted) => {
                    self.names.entry(wanted.topic_id).or_insert_with(|| Arc::clone(&key.0));
                    add(&mut request.topics, &key, wanted, partition_bytes_max);
                }
                Some(_) => {}
                None => {
                    if let Some(sent) = self.sent.remove(&key) {
                        forget(&mut request.forgotten_topics_data, &key, sent.topic_id);
                    }
                }
            }
        }
    }
}

fn add(topics: &mut Vec<FetchTopic>, (name, index): &PartitionKey, wanted: &Wanted, partition_max_bytes: i32) {
    let partition = FetchPartition {
        partition: index.0,
        current_leader_epoch: wanted.leader_epoch.0,
        fetch_offset: wanted.offset.0,
        partition_max_bytes,
        ..FetchPartition::default()
    };
    match topics.last_mut().filter(|topic| topic.topic == **name) {
        Some(topic) => topic.partitions.push(partition),
        None => {
            let topic = KafkaString::copied(name);
            topics.push(FetchTopic { topic, topic_id: wanted.topic_id, partitions: vec![partition] });
        }
    }
}

fn forget(topics: &mut Vec<ForgottenTopic>, (name, index): &PartitionKey, topic_id: TopicId) {
    match topics.last_mut().filter(|topic| topic.topic == **name && topic.topic_id == topic_id) {
        Some(topic) => topic.partitions.push(index.0),
        None => topics.push(ForgottenTopic { topic: KafkaString::copied(name), topic_id, partitions: vec![index.0] }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_request_begins_behind_the_partition_that_was_served_last() {
        let key = |index| (Arc::from("t"), PartitionIndex(index));
        let wanted = Wanted { topic_id: Uuid([1; 16]), leader_epoch: LeaderEpoch(0), offset: Offset(0) };
        let mut session = FetchSession { last_served: Some(key(1)), ..FetchSession::default() };
        (0..4).for_each(|index| session.set(&key(index), Some(wanted)));
        let mut request = FetchRequest::default();
        session.build_request(&mut request, 1);
        let sent = request.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.partition);
        assert_eq!(sent.collect::<Vec<_>>(), [2, 3, 0, 1]);
    }
}
