//! The controller crashes at each operation of its disk, while brokers register and topics are created. It loses
//! nothing that it has answered, or that an observer of its log has seen.

use std::collections::BTreeMap;

use corelane_core::base::{BrokerEpoch, NodeId, TopicId, Uuid};
use corelane_core::metadata::{MetadataImage, cluster_features};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    AllocateProducerIdsRequest, BrokerRegistrationRequest, broker_registration_request,
};
use corelane_simulation::case::CrashAt;
use corelane_simulation::controller::Controller;
use corelane_simulation::disk::{Crash, Planted};
use corelane_simulation::plans::RESTLESS_METADATA;
use corelane_simulation::toy::Mistake;

use crate::chosen;
use crate::controller::{CLUSTER_ID, World, create, is_live};

const SEED: u64 = 1;
const LIMIT_MS: u64 = 60_000;
const TOPICS: [&str; 4] = ["a", "b", "c", "d"];
/// The disk points from a kill to the loss of power after it are fewer. They cover a start and the first decisions.
const GAP_POINTS: u64 = 151;

/// The facts that the controller's answers have stated.
#[derive(Default)]
struct Answered {
    topics: BTreeMap<&'static str, TopicId>,
    brokers: BTreeMap<NodeId, BrokerEpoch>,
    /// The end of the last block of producer ids.
    producer_ids_end: i64,
    wrong: Vec<String>,
}

impl Answered {
    /// Creates a topic, registers one more broker, and takes producer ids for it.
    async fn extend(&mut self, controller: &Controller, topic: &'static str, broker_id: NodeId) {
        let created = create(controller, topic, 2).await;
        match created.error_code {
            ErrorCode::NONE => self.topics.extend([(topic, created.topic_id)]),
            // The first answer was lost.
            ErrorCode::TOPIC_ALREADY_EXISTS => {}
            code => self.wrong.push(format!("topic {topic} gets {code}")),
        }
        let registered = controller.call(4, &registration(broker_id)).await;
        let broker_epoch = registered.broker_epoch;
        self.brokers.insert(broker_id, broker_epoch);
        let block = controller.call(0, &AllocateProducerIdsRequest { broker_id, broker_epoch }).await;
        if !block.error_code.is_none() || block.producer_id_start.0 < self.producer_ids_end {
            self.wrong.push(format!("after {registered:?} and ids below {}: {block:?}", self.producer_ids_end));
        }
        self.producer_ids_end = block.producer_id_start.0 + i64::from(block.producer_id_len);
    }

    fn compare(mut self, image: &MetadataImage) -> Vec<String> {
        for name in TOPICS {
            let found = image.topic(name).map(|topic| topic.id);
            if found.is_none() || self.topics.get(name).is_some_and(|id| found != Some(*id)) {
                self.wrong.push(format!("topic {name} was created as {:?}, and is {found:?}", self.topics.get(name)));
            }
        }
        for (id, epoch) in self.brokers {
            if image.broker(id).is_none_or(|broker| broker.broker_epoch != epoch) {
                self.wrong.push(format!("the registration of broker {id} in epoch {epoch} is lost"));
            }
        }
        self.wrong
    }
}

fn registration(broker_id: NodeId) -> BrokerRegistrationRequest {
    let features = cluster_features().into_iter().map(|feature| broker_registration_request::Feature {
        name: feature.name,
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
    });
    let listener = broker_registration_request::Listener {
        name: "PLAINTEXT".into(),
        host: "absent".into(),
        port: 9092,
        security_protocol: 0,
    };
    let id = Uuid::from_random(u128::from(broker_id.0.unsigned_abs()) << 100);
    BrokerRegistrationRequest {
        broker_id,
        cluster_id: CLUSTER_ID.into(),
        incarnation_id: id,
        listeners: vec![listener],
        features: features.collect(),
        log_dirs: vec![id],
        ..Default::default()
    }
}

/// Runs the cluster. Returns the violations, and the disk points up to the last answer.
fn live(crashes: &[CrashAt], planted: Planted) -> (Vec<String>, u64) {
    let world = World::with_settings(SEED, 2, &RESTLESS_METADATA);
    world.controller.machine().plant(planted);
    world.controller.plan_crashes(crashes);
    (0..2).for_each(|broker| drop(world.start(broker, Mistake::None)));
    let controller = world.controller.clone();
    let course = world.simulation.run(LIMIT_MS, async move {
        let mut answered = Answered::default();
        controller.until(|image| is_live(image, 1) && is_live(image, 2)).await;
        for (topic, id) in TOPICS.into_iter().zip(10..) {
            answered.extend(&controller, topic, NodeId(id)).await;
        }
        let points = controller.machine().points();
        // The observer may still lack the last records, and a later change shows that it has them.
        create(&controller, "last", 2).await;
        controller.until(|image| image.topic("last").is_some()).await;
        controller.check_log().await;
        (answered.compare(&controller.image()), points)
    });
    world.controller.export(SEED);
    let (wrong, points) = course.unwrap_or_else(|stuck| (vec![stuck.reason, stuck.tail], 0));
    ([world.controller.faults(), wrong].concat(), points)
}

/// Runs with a first crash at each chosen point.
fn check(crashes: impl Fn(u64) -> Vec<CrashAt>) {
    let (wrong, points) = live(&[], Planted::Nothing);
    assert!(wrong.is_empty() && points > 200, "{points} points: {}", wrong.join("\n"));
    let failure = |point| {
        let (wrong, _) = live(&crashes(point), Planted::Nothing);
        (!wrong.is_empty()).then(|| format!("point {point}: {}", wrong.join("\n")))
    };
    let wrong: Vec<String> = chosen::points(points).filter_map(failure).collect();
    assert!(wrong.is_empty(), "{} points fail; the first:\n{}", wrong.len(), wrong[0]);
}

fn power_loss(point: u64) -> CrashAt {
    CrashAt { point, crash: Crash::PowerLoss }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_loss_of_power_at_every_point() {
    check(|point| vec![power_loss(point)]);
}

/// The next process finds records that were never synced, and must not show them before they are.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_kill_at_every_point_and_then_a_loss_of_power() {
    check(|point| vec![CrashAt { point, crash: Crash::Kill }, power_loss(point * 7 % GAP_POINTS)]);
}

#[test]
fn a_disk_that_does_not_sync_is_noticed() {
    let points = live(&[], Planted::SyncDoesNothing).1;
    assert!(!live(&[power_loss(points - 1)], Planted::SyncDoesNothing).0.is_empty());
}
