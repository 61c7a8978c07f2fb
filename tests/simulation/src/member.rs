//! Members of a group of the consumer protocol (KIP-848), which come, go and come back while the broker is killed.
//!
//! | response | guarantee after a kill |
//! | --- | --- |
//! | an epoch and an assignment | the member stays, in that epoch or a later one, and no other gets its partitions |
//! | a leave was confirmed | the member is gone, or keeps its static membership if it requested that |
//!
//! In every run, no partition has two readers at any time, and in the end each has one.

use corelane_core::base::Uuid;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use corelane_core::protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, FindCoordinatorRequest,
};
use corelane_core::protocol::wire::KafkaString;

use crate::client::{Link, Lost};
use crate::promises::Durability;
use crate::random::Random;
use crate::workload::{Clients, TopicPlan};

/// The topic that the group reads.
const TOPIC: &str = "shared";
const PARTITIONS: i32 = 5;
const GROUP: &str = "sharing";
const LEAVES: i32 = -1;
const LEAVES_FOR_A_WHILE: i32 = -2;
/// Longest pause between two heartbeats; a session is many of them.
const PAUSE_MS_MAX: u64 = 1_500;
/// Number of times that a member joins.
const LIVES: u64 = 3;
const BEATS_MAX: u64 = 8;
/// Most heartbeats that the group may need to become stable.
const SETTLING_BEATS_MAX: usize = 100;

/// The partitions that the members currently read.
#[derive(Default)]
pub(crate) struct Readers {
    by_partition: BTreeMap<i32, usize>,
    /// Members that stay.
    staying: usize,
    /// All members stay, and each has read a part. They end together: one that ended alone would lose its session.
    is_settled: bool,
}

/// One client.
pub(crate) struct Member {
    pub(crate) clients: Clients,
    pub(crate) random: Random,
    pub(crate) number: usize,
    pub(crate) count: usize,
    pub(crate) readers: Rc<RefCell<Readers>>,
}

/// A client's state during one membership.
struct Life {
    id: String,
    instance: Option<KafkaString>,
    epoch: i32,
    reads: BTreeSet<i32>,
    topic_id: Uuid,
    /// A response was lost or had a retriable error, so the next heartbeat carries all fields.
    is_full_heartbeat: bool,
}

impl Member {
    /// Runs until every remaining member has a part of the topic.
    pub(crate) async fn run(mut self) {
        let topic =
            TopicPlan { name: TOPIC, partitions: PARTITIONS, durability: Durability::Plain, configs: Vec::new() };
        if !self.clients.create_unpromised(&topic).await {
            return;
        }
        // One in three is static.
        let instance = (self.number % 3 == 2).then(|| KafkaString::from(format!("instance {}", self.number)));
        let mut link = self.connect().await;
        for number in 0..LIVES {
            let mut life = Life {
                id: format!("member {} in its life {number}", self.number),
                instance: instance.clone(),
                epoch: 0,
                reads: BTreeSet::new(),
                topic_id: Uuid::ZERO,
                is_full_heartbeat: false,
            };
            for _ in 0..self.random.between(1, BEATS_MAX) {
                self.beat(&mut link, &mut life).await;
                self.pause().await;
            }
            if number + 1 == LIVES {
                return self.settle(&mut link, life).await;
            }
            self.leave(&mut link, life).await;
            self.pause().await;
        }
    }

    async fn pause(&mut self) {
        let pause_ms = self.random.below(PAUSE_MS_MAX);
        self.clients.network.executor().sleep_ms(pause_ms).await;
    }

    /// Connects to the group's coordinator.
    async fn connect(&self) -> Link {
        loop {
            let mut session = self.clients.connect().await;
            let request = FindCoordinatorRequest { coordinator_keys: vec![GROUP.into()], ..Default::default() };
            if session.link.call(6, &request).await.is_ok_and(|answer| answer.coordinators[0].error_code.is_none()) {
                return session.link;
            }
            self.clients.pause().await;
        }
    }

    /// Sends heartbeats until the response is not a retriable error. Also returns whether there was a retry.
    async fn call(
        &self,
        link: &mut Link,
        request: impl Fn(bool) -> ConsumerGroupHeartbeatRequest,
        mut is_full_heartbeat: bool,
    ) -> (ConsumerGroupHeartbeatResponse, bool) {
        loop {
            match link.call(1, &request(is_full_heartbeat)).await {
                Err(Lost) => {
                    *link = self.connect().await;
                    is_full_heartbeat = true;
                }
                Ok(answer) => match answer.error_code {
                    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
                    | ErrorCode::COORDINATOR_NOT_AVAILABLE
                    | ErrorCode::NOT_COORDINATOR => {
                        self.clients.pause().await;
                        is_full_heartbeat = true;
                    }
                    _ => return (answer, is_full_heartbeat),
                },
            }
        }
    }

    async fn beat(&self, link: &mut Link, life: &mut Life) {
        let (answer, _) =
            self.call(link, |is_full_heartbeat| life.request(is_full_heartbeat), life.is_full_heartbeat).await;
        if !answer.error_code.is_none() {
            let code = answer.error_code;
            return self.violation(&format!("{} in epoch {}: {code} {:?}", life.id, life.epoch, answer.error_message));
        }
        if answer.member_epoch < life.epoch {
            self.violation(&format!("{} goes back from epoch {} to {}", life.id, life.epoch, answer.member_epoch));
        }
        (life.epoch, life.is_full_heartbeat) = (answer.member_epoch, false);
        let Some(assignment) = answer.assignment else { return };
        let mut reads = BTreeSet::new();
        for topic in assignment.topic_partitions {
            life.topic_id = topic.topic_id;
            reads.extend(topic.partitions);
        }
        self.read(life, reads);
    }

    /// Sets the partitions that this member reads.
    fn read(&self, life: &mut Life, reads: BTreeSet<i32>) {
        let mut readers = self.readers.borrow_mut();
        for index in life.reads.difference(&reads) {
            readers.by_partition.remove(index);
        }
        for index in reads.difference(&life.reads) {
            if let Some(other) = readers.by_partition.insert(*index, self.number) {
                self.violation(&format!("partition {index} is read by members {other} and {}", self.number));
            }
        }
        life.reads = reads;
    }

    async fn leave(&self, link: &mut Link, mut life: Life) {
        self.read(&mut life, BTreeSet::new());
        let epoch = if life.instance.is_some() { LEAVES_FOR_A_WHILE } else { LEAVES };
        let request = |_| ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: KafkaString::copied(&life.id),
            instance_id: life.instance.clone(),
            member_epoch: epoch,
            ..Default::default()
        };
        let (answer, was_lost) = self.call(link, request, false).await;
        match answer.error_code {
            ErrorCode::NONE => {}
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::GROUP_ID_NOT_FOUND if was_lost => {}
            code => self.violation(&format!("{} leaves: {code}", life.id)),
        }
    }

    /// Sends heartbeats until the remaining members together read all partitions.
    async fn settle(mut self, link: &mut Link, mut life: Life) {
        self.readers.borrow_mut().staying += 1;
        for _ in 0..SETTLING_BEATS_MAX {
            self.beat(link, &mut life).await;
            self.pause().await;
            let mut readers = self.readers.borrow_mut();
            let all = usize::try_from(PARTITIONS).expect("is small");
            let reading = readers.by_partition.values().collect::<BTreeSet<_>>().len();
            readers.is_settled |=
                readers.staying == self.count && readers.by_partition.len() == all && reading == self.count;
            if readers.is_settled {
                return;
            }
        }
        let read = format!("{:?}", self.readers.borrow().by_partition);
        self.violation(&format!("{} does not come to an end in epoch {}: {read}", life.id, life.epoch));
    }

    fn violation(&self, what: &str) {
        self.clients.promises.borrow_mut().violation(format!("members: {what}"));
    }
}

impl Life {
    fn request(&self, is_full_heartbeat: bool) -> ConsumerGroupHeartbeatRequest {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: KafkaString::copied(&self.id),
            member_epoch: self.epoch,
            instance_id: self.instance.clone(),
            topic_partitions: Some(self.owned()),
            ..Default::default()
        };
        if self.epoch > 0 && !is_full_heartbeat {
            return request;
        }
        ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec![TOPIC.into()]),
            ..request
        }
    }

    fn owned(&self) -> Vec<TopicPartitions> {
        let partitions: Vec<i32> = self.reads.iter().copied().collect();
        if partitions.is_empty() { Vec::new() } else { vec![TopicPartitions { topic_id: self.topic_id, partitions }] }
    }
}
