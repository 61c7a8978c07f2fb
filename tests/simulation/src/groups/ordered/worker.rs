//! A worker runs the jobs of a response side by side, and applies each at its end. It does so even if its broker or its
//! connection has died meanwhile, but never beyond its lock.

use std::collections::BTreeMap;
use std::rc::Rc;

use corelane_core::base::{Monotonic, TopicId};
use corelane_core::limits::SHARE_STATE_CALL_MS_MAX;
use corelane_core::protocol::messages::share_fetch_response::PartitionData;
use corelane_core::protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use corelane_core::protocol::{ErrorCode, Request};

use super::ledger::Attempt;
use super::{Event, GROUP, LOCK_MS, Phase, Run, draw_partition};
use crate::client::Link;
use crate::cluster::logs;
use crate::groups::client::Client;
use crate::groups::share::{Position, TOPIC};
use crate::groups::share_consumer::{
    ACCEPT, Acknowledgements, FINAL_EPOCH, REJECT, RELEASE, acknowledge_topic, fetch_topic,
};

/// A job ends this long after its fetch was sent, at the latest. The rest of the lock covers the moment in which a
/// leader does not know of its successor yet.
const WORK_MS_MAX: u64 = LOCK_MS * 9 / 10;
/// One offset in so many fails its first deliveries.
const POISON_INTERVAL: i64 = 41;

/// A session with one broker. It ends with its connection.
struct Session {
    link: Link,
    broker: usize,
    topic: TopicId,
    epoch: i32,
    /// It has an entry for each partition of the session.
    unsent: Acknowledgements,
    has_error: bool,
}

pub(super) struct Worker {
    run: Rc<Run>,
    client: Client,
    number: usize,
    life: u32,
}

impl Worker {
    pub(super) fn new(run: Rc<Run>, client: Client, number: usize) -> Self {
        Self { run, client, number, life: 0 }
    }

    fn member(&self) -> String {
        format!("w{}.{}", self.number, self.life)
    }

    fn now(&self) -> Monotonic {
        self.client.executor().now()
    }

    fn misbehaves(&mut self, per_mille: u64) -> bool {
        self.run.phase.get() == Phase::Restless && self.client.random.chance(per_mille)
    }

    pub(super) async fn keep_working(mut self) {
        while self.run.phase.get() != Phase::Over {
            if let Some(mut session) = self.connect().await {
                self.use_session(&mut session).await;
                session.link.reset();
            }
            self.client.pause(100).await;
        }
    }

    async fn connect(&mut self) -> Option<Session> {
        let (topic, leaders) = self.client.leaders(TOPIC).await?;
        let leader = *leaders.get(&draw_partition(&mut self.client.random))?;
        let network = self.run.script.network();
        Some(Session {
            link: Link::over(network, network.connect(leader).ok()?),
            broker: self.run.script.addresses().iter().position(|it| *it == leader)?,
            topic,
            epoch: 0,
            unsent: leaders
                .iter()
                .filter(|(_, it)| **it == leader)
                .map(|(index, _)| (*index, BTreeMap::new()))
                .collect(),
            has_error: false,
        })
    }

    /// Returns `None` if the session ends without a close.
    async fn use_session(&mut self, session: &mut Session) -> Option<()> {
        for _ in 0..self.client.random.between(3, 30) {
            // The other acknowledgements go with the fetch.
            if session.unsent.values().any(|offsets| !offsets.is_empty()) && self.client.random.chance(500) {
                self.acknowledge(session).await?;
            }
            let deadline = self.now().plus_ms(WORK_MS_MAX);
            let jobs = self.fetch(session).await?;
            if !jobs.is_empty() {
                self.work(session, jobs, deadline).await?;
            }
            if session.has_error {
                break;
            }
        }
        self.run.ledger.borrow_mut().close(&self.member());
        session.epoch = FINAL_EPOCH;
        self.acknowledge(session).await
    }

    async fn work(&mut self, session: &mut Session, jobs: Vec<(Position, i16)>, deadline: Monotonic) -> Option<()> {
        let broker_ends = self.run.ledger.borrow().broker_ends[session.broker];
        let is_cut_off = self.run.case.loses_connections && self.misbehaves(30);
        if is_cut_off {
            session.link.reset();
        }
        let ms_max = if is_cut_off || self.misbehaves(150) { WORK_MS_MAX } else { 20 };
        let mut jobs: Vec<_> = jobs.into_iter().map(|job| (self.client.random.between(1, ms_max), job)).collect();
        jobs.sort_unstable();
        let is_killed = self.misbehaves(40);
        if is_killed {
            jobs.truncate(self.client.random.index(jobs.len() + 1));
        }
        let mut worked_ms = 0;
        for (ms, (position @ (partition, offset), count)) in jobs {
            self.client.executor().sleep_ms(ms - std::mem::replace(&mut worked_ms, ms)).await;
            let fails = (offset % POISON_INTERVAL == 0 && count <= 3) || self.misbehaves(60);
            let kind = if fails && self.misbehaves(300) {
                // Its lock runs out.
                continue;
            } else if fails || self.now() >= deadline {
                RELEASE
            } else if self.misbehaves(30) {
                REJECT
            } else {
                let mut ledger = self.run.ledger.borrow_mut();
                ledger.apply(position, &self.member(), self.now());
                if ledger.broker_ends[session.broker] > broker_ends {
                    ledger.count(Event::AppliedWithoutBroker);
                } else if is_cut_off {
                    ledger.count(Event::AppliedWithoutConnection);
                }
                ACCEPT
            };
            session.unsent.entry(partition).or_default().insert(offset, kind);
        }
        if is_killed {
            self.client.executor().trace(format_args!("fault: {} is killed", self.member()));
            self.run.count(Event::WorkerKilled);
            self.life += 1;
        }
        (!is_killed && !is_cut_off).then_some(())
    }

    /// Sends a request that has the unsent acknowledgements.
    async fn call<R: Request>(&self, session: &mut Session, request: &R) -> Option<R::Response> {
        for (partition, offsets) in &session.unsent {
            for (offset, kind) in offsets {
                self.run.ledger.borrow_mut().acknowledge((*partition, *offset), *kind, self.now());
            }
        }
        session.epoch += 1;
        // While writes fail, some workers wait for the error, and the others go on fetching.
        let wait_ms = if self.number.is_multiple_of(2) { 3 * SHARE_STATE_CALL_MS_MAX } else { LOCK_MS / 2 };
        self.client.executor().within(wait_ms, session.link.call(2, request)).await?.ok()
    }

    fn confirm(&self, session: &mut Session, codes: impl Iterator<Item = (i32, ErrorCode)>, sent_at: Monotonic) {
        let mut ledger = self.run.ledger.borrow_mut();
        for (partition, code) in codes {
            if code == ErrorCode::COORDINATOR_NOT_AVAILABLE && sent_at.plus_ms(LOCK_MS) < self.now() {
                ledger.count(Event::WriteFailed);
            }
            for (offset, kind) in &session.unsent[&partition] {
                ledger.confirm((partition, *offset), *kind, &self.member(), code, self.now());
            }
        }
        session.unsent.values_mut().for_each(BTreeMap::clear);
    }

    async fn acknowledge(&self, session: &mut Session) -> Option<()> {
        let mut topic = acknowledge_topic(session.topic, &session.unsent);
        topic.partitions.retain(|partition| !partition.acknowledgement_batches.is_empty());
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member().into()),
            share_session_epoch: session.epoch,
            is_renew_ack: false,
            topics: vec![topic],
        };
        let sent_at = self.now();
        let response = self.call(session, &request).await.filter(|it| it.error_code.is_none())?;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        self.confirm(session, partitions.map(|it| (it.partition_index, it.error_code)), sent_at);
        Some(())
    }

    /// Returns the acquired jobs with their delivery counts.
    async fn fetch(&mut self, session: &mut Session) -> Option<Vec<(Position, i16)>> {
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member().into()),
            share_session_epoch: session.epoch,
            max_wait_ms: 200,
            min_bytes: 1,
            max_records: [1, 5, 500][self.client.random.index(3)],
            batch_size: 4,
            share_acquire_mode: i8::from(self.client.random.chance(500)),
            topics: vec![fetch_topic(session.topic, &session.unsent)],
            ..Default::default()
        };
        let asked_at = self.now();
        let Some(response) = self.call(session, &request).await.filter(|it| it.error_code.is_none()) else {
            self.run.ledger.borrow_mut().unanswered_at.extend(session.unsent.keys().map(|index| (*index, self.now())));
            return None;
        };
        let partitions = || response.responses.iter().flat_map(|topic| &topic.partitions);
        self.confirm(session, partitions().map(|it| (it.partition_index, it.acknowledge_error_code)), asked_at);
        session.has_error = partitions().any(|it| !it.error_code.is_none());
        Some(partitions().flat_map(|data| self.receive(data, session.broker, asked_at)).collect())
    }

    fn receive(&self, data: &PartitionData, broker: usize, asked_at: Monotonic) -> Vec<(Position, i16)> {
        let (member, partition) = (self.member(), data.partition_index);
        assert!(data.error_code.is_none() || data.error_code.is_retriable(), "{member} gets {data:?}");
        let mut values: BTreeMap<_, _> = logs::records(&logs::parse(data.records.clone())).collect();
        let (mut ledger, mut jobs) = (self.run.ledger.borrow_mut(), Vec::new());
        for range in &data.acquired_records {
            self.client.executor().trace(format_args!("{member} acquires {partition}: {range:?}"));
            for offset in range.first_offset..=range.last_offset {
                let (position, count) = ((partition, offset), range.delivery_count);
                let Some(value) = values.remove(&offset) else {
                    panic!("{member} acquires {position:?} without a record")
                };
                ledger.place(position, &value);
                ledger.deliver(
                    position,
                    Attempt { member: member.clone(), broker, count, asked_at, received_at: self.now() },
                );
                jobs.push((position, count));
            }
        }
        jobs
    }
}
