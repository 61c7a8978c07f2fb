//! A member of a share group. It accepts, rejects and releases records, and lets some locks run out.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;

use corelane_core::base::{Monotonic, TopicId};
use corelane_core::protocol::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use corelane_core::protocol::messages::share_fetch_request::{self, FetchPartition, FetchTopic};
use corelane_core::protocol::messages::share_fetch_response::PartitionData;
use corelane_core::protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::client::Client;
use super::share::{Ledger, TOPIC};
use crate::cluster::logs;

pub(super) const ACCEPT: i8 = 1;
pub(super) const RELEASE: i8 = 2;
pub(super) const REJECT: i8 = 3;
/// The epoch that ends a membership or a session.
pub(super) const FINAL_EPOCH: i32 = -1;

/// The type for each offset, by partition.
pub(super) type Acknowledgements = BTreeMap<i32, BTreeMap<i64, i8>>;

#[derive(Default)]
struct Session {
    epoch: i32,
    unsent: Acknowledgements,
}

pub(super) struct Consumer {
    client: Client,
    group: &'static str,
    ledger: Rc<RefCell<Ledger>>,
    id: KafkaString,
    epoch: i32,
    assigned: Vec<i32>,
    sessions: BTreeMap<SocketAddr, Session>,
}

impl Consumer {
    pub(super) fn new(client: Client, group: &'static str, ledger: Rc<RefCell<Ledger>>) -> Self {
        Self {
            client,
            group,
            ledger,
            id: KafkaString::EMPTY,
            epoch: 0,
            assigned: Vec::new(),
            sessions: BTreeMap::new(),
        }
    }

    pub(super) async fn run(mut self, name: String) {
        let mut life = 0;
        while !self.ledger.borrow().is_closed {
            life += 1;
            (self.id, self.epoch) = (format!("{name}.{life}").into(), 0);
            while !self.ledger.borrow().is_closed && !self.client.misbehaves(50) {
                self.heartbeat().await;
                self.poll().await;
                self.client.pause(400).await;
            }
            // Its sessions stay open, so their locks run out.
            (self.epoch, self.assigned, self.sessions) = (FINAL_EPOCH, Vec::new(), BTreeMap::new());
            while self.heartbeat().await.is_none() {
                self.client.wait_for("a member to leave").await;
            }
        }
    }

    async fn heartbeat(&mut self) -> Option<()> {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rack_id: None,
            subscribed_topic_names: (self.epoch == 0).then(|| vec![TOPIC.into()]),
        };
        let response = self.client.call_coordinator(self.group, 1, &request).await?;
        match response.error_code {
            ErrorCode::NONE if response.member_epoch >= self.epoch => self.epoch = response.member_epoch,
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::GROUP_ID_NOT_FOUND if self.epoch == FINAL_EPOCH => {}
            code if code.is_retriable() => return None,
            _ => panic!("{} in epoch {} gets {response:?}", self.id, self.epoch),
        }
        if let Some(assignment) = response.assignment {
            self.assigned = assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        }
        Some(())
    }

    /// Fetches from each leader. A session ends with its first error.
    async fn poll(&mut self) {
        let Some((topic, leaders)) = self.client.leaders(TOPIC).await else { return };
        for leader in leaders.values().copied().collect::<BTreeSet<_>>() {
            let mut session = self.sessions.remove(&leader).unwrap_or_default();
            for partition in self.assigned.iter().filter(|partition| leaders.get(partition) == Some(&leader)) {
                session.unsent.entry(*partition).or_default();
            }
            if session.unsent.is_empty() {
                continue;
            }
            let mut next = self.fetch(leader, topic, session).await;
            // The other acknowledgements go with the next fetch.
            if let Some(session) = next.take_if(|next| !next.unsent.is_empty() && self.client.random.chance(500)) {
                next = self.acknowledge(leader, topic, session).await;
            }
            self.sessions.extend(next.map(|next| (leader, next)));
        }
    }

    async fn fetch(&mut self, leader: SocketAddr, topic_id: TopicId, session: Session) -> Option<Session> {
        let request = ShareFetchRequest {
            group_id: Some(self.group.into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: session.epoch,
            max_wait_ms: 100,
            min_bytes: 1,
            max_records: [2, 10, 500][self.client.random.index(3)],
            batch_size: 4,
            share_acquire_mode: i8::from(self.client.random.chance(500)),
            topics: vec![fetch_topic(topic_id, &session.unsent)],
            ..Default::default()
        };
        let sent_at = self.client.executor().now();
        let response = self.client.call(leader, 2, &request).await.filter(|it| it.error_code.is_none())?;
        let partitions = || response.responses.iter().flat_map(|topic| &topic.partitions);
        let mut unsent = Acknowledgements::new();
        for partition in partitions() {
            assert!(
                partition.error_code.is_none() || partition.error_code.is_retriable(),
                "{} gets {partition:?}",
                self.id
            );
            self.confirm(&session.unsent, partition.partition_index, partition.acknowledge_error_code);
            self.process(partition, sent_at, &mut unsent);
        }
        partitions().all(|it| it.error_code.is_none()).then_some(Session { epoch: session.epoch + 1, unsent })
    }

    async fn acknowledge(&mut self, leader: SocketAddr, topic_id: TopicId, session: Session) -> Option<Session> {
        let epoch = if self.client.misbehaves(100) { FINAL_EPOCH } else { session.epoch };
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group.into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: epoch,
            is_renew_ack: false,
            topics: vec![acknowledge_topic(topic_id, &session.unsent)],
        };
        let response = self.client.call(leader, 2, &request).await.filter(|it| it.error_code.is_none())?;
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            self.confirm(&session.unsent, partition.partition_index, partition.error_code);
        }
        Some(Session { epoch: epoch + 1, unsent: Acknowledgements::new() })
    }

    fn confirm(&self, sent: &Acknowledgements, partition: i32, code: ErrorCode) {
        let Some(offsets) = sent.get(&partition).filter(|offsets| !offsets.is_empty()) else { return };
        let executor = self.client.executor();
        executor.trace(format_args!("{} acknowledges {partition}: {offsets:?}: {code}", self.id));
        for (offset, _) in offsets.iter().filter(|(_, kind)| code.is_none() && **kind != RELEASE) {
            self.ledger.borrow_mut().confirmed.entry((partition, *offset)).or_insert(executor.now());
        }
    }

    /// Checks the acquired records, and decides on each.
    fn process(&mut self, data: &PartitionData, sent_at: Monotonic, unsent: &mut Acknowledgements) {
        let mut values: BTreeMap<_, _> = logs::records(&logs::parse(data.records.clone())).collect();
        let (mut ledger, partition) = (self.ledger.borrow_mut(), data.partition_index);
        for range in &data.acquired_records {
            self.client.executor().trace(format_args!("{} acquires {partition}: {range:?}", self.id));
            for offset in range.first_offset..=range.last_offset {
                let position = (partition, offset);
                // An earlier fetch may have acquired the record before the other member did.
                let is_done = ledger.confirmed.get(&position).is_some_and(|confirmed_at| *confirmed_at <= sent_at);
                assert!(!is_done, "{} gets {position:?} after its acknowledgement was confirmed", self.id);
                let value = values.remove(&offset).expect("an acquired record is in the response, once");
                let kind = match range.delivery_count {
                    ..=3 if self.client.misbehaves(50) => continue,
                    ..=3 if self.client.misbehaves(150) => RELEASE,
                    _ => {
                        ledger.processed.insert(position, value);
                        if self.client.random.chance(100) { REJECT } else { ACCEPT }
                    }
                };
                unsent.entry(partition).or_default().insert(offset, kind);
            }
        }
    }
}

pub(super) fn fetch_topic(topic_id: TopicId, unsent: &Acknowledgements) -> FetchTopic {
    let batch = |(&offset, &kind)| share_fetch_request::AcknowledgementBatch {
        first_offset: offset,
        last_offset: offset,
        acknowledge_types: vec![kind],
    };
    let partitions = unsent.iter().map(|(&partition_index, offsets)| FetchPartition {
        partition_index,
        acknowledgement_batches: offsets.iter().map(batch).collect(),
    });
    FetchTopic { topic_id, partitions: partitions.collect() }
}

pub(super) fn acknowledge_topic(topic_id: TopicId, unsent: &Acknowledgements) -> AcknowledgeTopic {
    let batch = |(&offset, &kind)| share_acknowledge_request::AcknowledgementBatch {
        first_offset: offset,
        last_offset: offset,
        acknowledge_types: vec![kind],
    };
    let partitions = unsent.iter().map(|(&partition_index, offsets)| AcknowledgePartition {
        partition_index,
        acknowledgement_batches: offsets.iter().map(batch).collect(),
    });
    AcknowledgeTopic { topic_id, partitions: partitions.collect() }
}
