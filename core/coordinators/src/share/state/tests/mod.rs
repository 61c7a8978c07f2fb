//! A coordinator with a log in memory, and tests of its bounds and its housekeeping.

mod model;

use std::sync::Arc;

use corelane_core::base::{BrokerEpoch, LeaderEpoch, Monotonic, Offset, PartitionIndex, Timestamp, Uuid};
use corelane_core::limits::{
    COORDINATOR_TIMEOUT_MS, SHARE_STATE_BATCHES_MAX, SHARE_STATE_BYTES_MAX, SHARE_STATE_QUEUE_BYTES_MAX,
};
use corelane_core::metadata::{MetadataImage, MetadataRecord, Partition, apply};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::record::Batch;

use super::*;
use crate::coordinator::{Append, Now, RequestId, coordinator_partition};

const INTERVAL_MS: u64 = 1_000;
const SETTINGS: ShareStateSettings = ShareStateSettings {
    updates_per_snapshot: 3,
    cold_interval_ms: INTERVAL_MS,
    prune_interval_ms: INTERVAL_MS,
    codec: corelane_core::record::Codec::None,
};
const INITIALIZE: Operation = Operation::Initialize(Initialize { state_epoch: StateEpoch(0), start: Offset(0) });

/// Topics with one partition each.
fn image(topics: &[u8]) -> Arc<MetadataImage> {
    let mut image = MetadataImage::default();
    for topic in topics {
        let id = Uuid([*topic; 16]);
        apply(&mut image, &MetadataRecord::topic(&format!("t{topic}"), id)).unwrap();
        apply(&mut image, &MetadataRecord::partition(id, PartitionIndex(0), Partition::default())).unwrap();
    }
    Arc::new(image)
}

fn key(group: &str, topic: u8) -> StateKey {
    let partition = StatePartition { topic: Uuid([topic; 16]), index: PartitionIndex(0) };
    StateKey { partition, group: KafkaString::copied(group) }
}

pub(super) fn range(first: i64, last: i64) -> StateBatch {
    StateBatch { first: Offset(first), last: Offset(last), state: DeliveryState::ACKNOWLEDGED, delivery_count: 1 }
}

fn write(batches: Vec<StateBatch>) -> Operation {
    let (state_epoch, leader_epoch, start) = Default::default();
    Operation::Write(Write { state_epoch, leader_epoch, start, delivery_complete_count: 0, batches })
}

struct Broker {
    coordinator: ShareCoordinator,
    metadata: Arc<MetadataImage>,
    now: Now,
    log: Vec<Batch>,
    end: Offset,
    in_flight: Option<Append>,
    sent: u64,
    answers: Vec<(RequestId, Answer)>,
}

impl Broker {
    fn new() -> Self {
        let (metadata, now) = (image(&[1, 2]), Now { monotonic: Monotonic(0), wall: Timestamp(1) });
        let (coordinator, _) = ShareLoader::default().finish(SETTINGS, Arc::clone(&metadata), now);
        Self { coordinator, metadata, now, log: vec![], end: Offset(0), in_flight: None, sent: 0, answers: vec![] }
    }

    fn perform(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Append(append) => assert!(self.in_flight.replace(append).is_none()),
                Effect::Answer(id, answer) => self.answers.push((id, answer)),
                Effect::Prune(prune) => self.log.retain(|batch| batch.header().last_offset() >= prune.start),
            }
        }
    }

    fn send(&mut self, key: StateKey, operation: Operation) -> RequestId {
        self.sent += 1;
        let effects = self.coordinator.handle(self.now, RequestId(self.sent), Request { key, operation });
        self.perform(effects);
        RequestId(self.sent)
    }

    /// Puts the append in flight into the log, without telling the coordinator.
    fn store(&mut self) -> Offset {
        let base = self.end;
        if let Some(append) = &self.in_flight {
            self.log.push(append.batch().unwrap().stamped(base, LeaderEpoch(0)));
            self.end = base.plus(append.records.len().try_into().unwrap());
        }
        base
    }

    fn report(&mut self, result: Result<Offset, ErrorCode>) {
        if let Some(append) = self.in_flight.take() {
            let effects = self.coordinator.on_append(self.now, append.id, result);
            self.perform(effects);
        }
    }

    fn acknowledge(&mut self) {
        let base = self.store();
        self.report(Ok(base));
    }

    fn settle(&mut self) {
        while self.in_flight.is_some() {
            self.acknowledge();
        }
    }

    fn call(&mut self, key: StateKey, operation: Operation) -> Result<Outcome, ErrorCode> {
        self.send(key, operation);
        self.settle();
        self.answers.pop().unwrap().1.map_err(|error| error.code)
    }

    fn pass(&mut self, ms: u64) {
        self.now = Now { monotonic: self.now.monotonic.plus_ms(ms), wall: self.now.wall + ms.try_into().unwrap() };
        if self.coordinator.next_deadline() <= self.now.monotonic {
            let effects = self.coordinator.on_time(self.now);
            self.perform(effects);
        }
    }

    /// Lets all housekeeping finish.
    fn idle(&mut self) {
        for _ in 0..7 {
            self.pass(INTERVAL_MS);
            self.settle();
        }
    }

    fn reload(&mut self) {
        let mut loader = ShareLoader::default();
        self.log.iter().for_each(|batch| loader.batch(batch).unwrap());
        let (loaded, _) = loader.finish(SETTINGS, Arc::clone(&self.metadata), self.now);
        self.in_flight = None;
        let effects = std::mem::replace(&mut self.coordinator, loaded).resign();
        self.perform(effects);
    }
}

#[test]
fn a_key_is_hashed_as_its_text() {
    for group in ["g", "a:b", "grüppe-🐝"] {
        let partition = StatePartition { index: PartitionIndex(17), ..key(group, 250).partition };
        let text = canonical_key(&format!("{group}:{}==:+017", partition.topic)).unwrap();
        assert_eq!(CoordinatorKeys::of(group).coordinator(partition, 9_973), coordinator_partition(&text, 9_973));
    }
}

#[test]
fn requests_that_arrive_during_an_append_share_the_next() {
    let mut broker = Broker::new();
    broker.send(key("g", 1), INITIALIZE);
    for offset in 0..100 {
        broker.send(key("g", 1), write(vec![range(offset, offset)]));
    }
    assert!(broker.answers.is_empty());
    broker.settle();
    assert_eq!((broker.log.len(), broker.answers.iter().filter(|(_, it)| it.is_ok()).count()), (2, 101));
}

#[test]
fn the_queue_is_bounded_in_size_and_in_time() {
    let mut broker = Broker::new();
    broker.send(key("g", 1), INITIALIZE);
    for _ in 0..=SHARE_STATE_QUEUE_BYTES_MAX / (1_000 * size_of::<StateBatch>()) {
        broker.send(key("g", 1), write(vec![range(1, 1); 1_000]));
    }
    assert_eq!(broker.answers[0].1, Err(refusal(ErrorCode::COORDINATOR_NOT_AVAILABLE)));
    broker.pass(COORDINATOR_TIMEOUT_MS);
    broker.settle();
    assert_eq!((broker.end, broker.answers.len() as u64), (Offset(1), broker.sent));
}

#[test]
fn ranges_are_bounded_and_may_reach_the_largest_offset() {
    let mut broker = Broker::new();
    let mut call = |operation| broker.call(key("g", 1), operation);
    call(INITIALIZE).unwrap();
    call(write((1..).map(|it| range(2 * it, 2 * it)).take(SHARE_STATE_BATCHES_MAX).collect())).unwrap();
    assert_eq!(call(write(vec![range(0, 0)])), Err(ErrorCode::INVALID_REQUEST));
    call(write(vec![range(i64::MAX, i64::MAX), range(i64::MIN, i64::MAX)])).unwrap();
    assert_eq!(call(write(vec![range(5, 4)])), Err(ErrorCode::INVALID_REQUEST));
    let Ok(Outcome::State(state)) = call(Operation::Read(LeaderEpoch(0))) else { panic!("it is read") };
    assert_eq!(state.batches, [range(0, i64::MAX)]);
}

#[test]
fn a_full_coordinator_serves_the_groups_that_it_has() {
    let mut broker = Broker::new();
    let long = |number: usize| key(&format!("{number}{}", "g".repeat(32_000)), 1);
    for number in 0..=SHARE_STATE_BYTES_MAX / 32_000 {
        broker.send(long(number), INITIALIZE);
        broker.report(Ok(Offset(0)));
    }
    let last = long(usize::MAX);
    assert_eq!(broker.call(last.clone(), INITIALIZE), Err(ErrorCode::UNKNOWN_SERVER_ERROR));
    broker.call(long(1_000), write(vec![range(1, 1)])).unwrap();
    broker.call(long(1_000), Operation::Delete).unwrap();
    broker.call(last, INITIALIZE).unwrap();
}

#[test]
fn a_topic_that_was_deleted_before_the_load_loses_its_state() {
    let mut broker = Broker::new();
    broker.call(key("g", 1), INITIALIZE).unwrap();
    broker.call(key("g", 2), INITIALIZE).unwrap();
    broker.metadata = image(&[1]);
    broker.reload();
    broker.pass(0);
    broker.settle();
    broker.reload();
    assert!(broker.coordinator.entries.iter().map(|(key, _)| key).eq([&key("g", 1)]));
}

#[test]
fn a_missing_state_names_its_remedy() {
    let mut broker = Broker::new();
    broker.send(key("g", 1), Operation::Read(LeaderEpoch(0)));
    assert!(broker.answers[0].1.as_ref().is_err_and(|error| error.message.contains("groups reset-offsets")));
}

#[test]
fn a_handover_survives_loads_and_passes_only_the_epochs_that_have_not_registered() {
    let handover = |epoch| Handover {
        epoch: LeaderEpoch(epoch),
        run: BrokerEpoch::NONE,
        takeover: Held::default(),
        held: (0..100).map(|offset| Held { offset: Offset(offset), age_ms: 7 }).collect(),
    };
    let mut broker = Broker::new();
    broker.call(key("g", 1), INITIALIZE).unwrap();
    // The fourth comes after its leader was fenced, and the fifth is outdated.
    for (sent, reader, found) in [(Some(1), 3, 3), (None, 3, 3), (None, 4, 3), (Some(4), 4, 4), (Some(1), 5, 4)] {
        if let Some(epoch) = sent {
            broker.call(key("g", 1), Operation::Write(handover(epoch).to_write())).unwrap();
        }
        broker.reload();
        broker.idle();
        broker.reload();
        let Ok(Outcome::State(state)) = broker.call(key("g", 1), Operation::Read(LeaderEpoch(reader))) else {
            panic!("it is read")
        };
        assert_eq!((state.handover.as_deref(), state.batches.len()), (Some(&handover(found)), 0));
    }
    let mut malformed = handover(6).to_write();
    malformed.batches.swap(2, 3);
    assert_eq!(broker.call(key("g", 1), Operation::Write(malformed)), Err(ErrorCode::INVALID_REQUEST));
}
