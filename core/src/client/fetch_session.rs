//! The consumer's side of an incremental fetch session with one broker (KIP-227): a request names only the partitions that
//! have changed, and its response only those with news.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::base::{LeaderEpoch, Offset, PartitionIndex, TopicId, Uuid};
use crate::protocol::KafkaString;
use crate::protocol::messages::FetchRequest;
use crate::protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use crate::protocol::messages::fetch_response::FetchableTopicResponse;

/// Epoch of a request that opens a session.
const OPENING: i32 = 0;

pub(super) type PartitionKey = (Arc<str>, PartitionIndex);

/// What a fetch asks of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    /// Zero if the broker has not said it.
    pub(super) topic_id: TopicId,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) offset: Offset,
}

/// The partitions that are fetched from one broker.
#[derive(Debug, Default)]
pub(super) struct FetchSession {
    /// 0 is none.
    id: i32,
    /// Epoch of the request that is in flight, or of the next one.
    epoch: i32,
    /// The next request opens another session.
    is_over: bool,
    pub(super) is_in_flight: bool,
    wanted: BTreeMap<PartitionKey, Wanted>,
    /// What the broker was asked for and not told to forget.
    asked: BTreeMap<PartitionKey, Wanted>,
    /// Partitions for which the two may differ.
    changed: BTreeSet<PartitionKey>,
    /// The names of the topics in the session. It names them by id unless one has none.
    names: BTreeMap<TopicId, Arc<str>>,
}

impl FetchSession {
    /// Fetches a partition from this broker, or with `None` no longer.
    pub(super) fn set(&mut self, key: &PartitionKey, wanted: Option<Wanted>) {
        let before = match wanted {
            Some(wanted) => self.wanted.insert(key.clone(), wanted),
            None => self.wanted.remove(key),
        };
        if before != wanted {
            self.changed.insert(key.clone());
        }
    }

    /// Whether a request is to be sent.
    pub(super) fn is_due(&self) -> bool {
        !self.is_in_flight && !self.wanted.is_empty()
    }

    /// Whether the request in flight names topics by id.
    pub(super) fn is_by_id(&self) -> bool {
        !self.names.contains_key(&Uuid::ZERO)
    }

    /// Whether the request in flight has all partitions.
    pub(super) fn is_opening(&self) -> bool {
        self.epoch == OPENING
    }

    /// The partitions of the request in flight, and of those before it in the session.
    pub(super) fn asked(&self) -> impl Iterator<Item = &PartitionKey> {
        self.asked.keys()
    }

    /// Whether the response in flight continues a partition from where it is wanted now. If not, the session is over: it would
    /// not tell again what the response says.
    pub(super) fn takes(&mut self, key: &PartitionKey) -> bool {
        let place = |wanted: &Wanted| (wanted.topic_id, wanted.offset);
        let takes = self.asked.get(key).is_some_and(|asked| self.wanted.get(key).map(place) == Some(place(asked)));
        self.is_over |= !takes;
        takes
    }

    /// The name of a topic in a response.
    pub(super) fn name_of(&self, topic: &FetchableTopicResponse) -> Option<Arc<str>> {
        if topic.topic.is_empty() { self.names.get(&topic.topic_id).cloned() } else { Some(Arc::from(&*topic.topic)) }
    }

    /// Fills in the partitions of the next request.
    pub(super) fn ask(&mut self, request: &mut FetchRequest, partition_bytes_max: i32) {
        let id_of = |all: &BTreeMap<PartitionKey, Wanted>, key| all.get(key).map(|wanted| wanted.topic_id);
        // A session keeps one way to name topics, and one id for each.
        let needs_another = |key| {
            id_of(&self.wanted, key).is_some_and(|id| {
                id_of(&self.asked, key).is_some_and(|asked| asked != id) || id == Uuid::ZERO && self.is_by_id()
            })
        };
        if self.is_over || self.is_opening() || self.changed.iter().any(needs_another) {
            (self.epoch, self.is_over) = (OPENING, false);
            self.changed = self.wanted.keys().cloned().collect();
            self.asked.clear();
            self.names.clear();
        }
        (request.session_id, request.session_epoch, self.is_in_flight) = (self.id, self.epoch, true);
        for key in std::mem::take(&mut self.changed) {
            match self.wanted.get(&key) {
                Some(wanted) if self.asked.insert(key.clone(), *wanted) != Some(*wanted) => {
                    self.names.entry(wanted.topic_id).or_insert_with(|| Arc::clone(&key.0));
                    add(&mut request.topics, &key, wanted, partition_bytes_max);
                }
                Some(_) => {}
                None => {
                    if let Some(asked) = self.asked.remove(&key) {
                        forget(&mut request.forgotten_topics_data, &key, asked.topic_id);
                    }
                }
            }
        }
    }

    /// The broker has answered a request, and named this session.
    pub(super) fn answered(&mut self, session_id: i32) {
        let continues = session_id != 0 && (self.is_opening() || session_id == self.id);
        // Without a session, each request is a full one.
        self.epoch = if continues { self.epoch.checked_add(1).unwrap_or(1) } else { OPENING };
        self.id = session_id;
    }

    /// The next request opens a new session, and closes this one if the broker still has it.
    pub(super) fn begin_anew(&mut self) {
        self.is_over = true;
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
