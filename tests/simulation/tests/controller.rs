//! The controller treats brokers as Kafka's controller does. The toy broker observes it.

use std::net::SocketAddr;
use std::path::PathBuf;

use corelane_core::base::{NodeId, Uuid};
use corelane_core::log::MetaProperties;
use corelane_core::metadata::{MetadataImage, Partition};
use corelane_core::protocol::messages::{CreateTopicsRequest, create_topics_request, create_topics_response};
use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_simulation::controller::{Conduct, Controller, SESSION_MS};
use corelane_simulation::disk::Crash;
use corelane_simulation::machine::{Machine, Process, Simulation};
use corelane_simulation::plans::RESTLESS_METADATA;
use corelane_simulation::signal::Signal;
use corelane_simulation::toy::{self, Mistake, ToySettings};

pub(crate) const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAQ";
const LIMIT_MS: u64 = 600_000;

pub(crate) struct World {
    pub(crate) simulation: Simulation,
    pub(crate) controller: Controller,
    brokers: Vec<Machine>,
}

impl World {
    fn new(seed: u64, brokers: i32) -> Self {
        Self::with_settings(seed, brokers, &[])
    }

    /// The brokers are formatted but not started. The settings are the controller's.
    pub(crate) fn with_settings(seed: u64, brokers: i32, settings: &[(&'static str, &'static str)]) -> Self {
        let simulation = Simulation::new(seed);
        let controller = Controller::start(&simulation, CLUSTER_ID, settings);
        let broker = |id: i32| {
            let machine = simulation.machine(&format!("broker {id}"));
            machine.make_directory("/data");
            let directory_id = Some(Uuid::from_random(u128::from(id.unsigned_abs()) << 100));
            let meta = MetaProperties { cluster_id: CLUSTER_ID.to_owned(), node_id: NodeId(id), directory_id };
            machine.put("/data/meta.properties", Some(meta.to_text().into()));
            machine
        };
        let brokers = (1..=brokers).map(broker).collect();
        Self { simulation, controller, brokers }
    }

    pub(crate) fn start(&self, broker: usize, mistake: Mistake) -> (Process, Signal) {
        let settings = ToySettings {
            directory: PathBuf::from("/data"),
            address: SocketAddr::new(self.brokers[broker].address(), 9092),
            controller: self.controller.address(),
            mistake,
        };
        let stop = Signal::default();
        let stopping = stop.clone();
        let process = self.brokers[broker].start(1, move |sys| {
            let (settings, stop) = (settings.clone(), stopping.clone());
            async move { toy::run(sys, settings, async move { stop.wait().await }).await }
        });
        (process, stop)
    }

    /// Waits until the committed metadata meets the condition, and returns the milliseconds that this took.
    fn until(&self, is_so: impl FnMut(&MetadataImage) -> bool + 'static) -> u64 {
        let (controller, begun) = (self.controller.clone(), self.simulation.executor.now());
        let waiting = async move { controller.until(is_so).await };
        self.simulation.run(LIMIT_MS, waiting).expect("comes about");
        self.simulation.executor.now().since_ns(begun) / 1_000_000
    }

    fn create(&self, replicas: i16) {
        let controller = self.controller.clone();
        let created = self.simulation.run(LIMIT_MS, async move { create(&controller, "t", replicas).await });
        assert_eq!(created.expect("is answered").error_code, ErrorCode::NONE);
    }

    fn wait(&self, ms: u64) {
        self.simulation.run(LIMIT_MS, self.simulation.executor.sleep_ms(ms)).expect("passes");
    }

    fn end(self) {
        let controller = self.controller.clone();
        let checked = self.simulation.run(LIMIT_MS, async move { controller.check_log().await });
        self.controller.export(self.simulation.seed());
        assert_eq!(self.controller.faults(), [""; 0]);
        checked.expect("the log can be read");
    }
}

/// Creates a topic of one partition, wherever the controller places it.
pub(crate) async fn create(
    controller: &Controller,
    name: &'static str,
    replication_factor: i16,
) -> create_topics_response::CreatableTopicResult {
    let topic = create_topics_request::CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false };
    controller.call(7, &request).await.topics.remove(0)
}

pub(crate) fn is_live(image: &MetadataImage, id: i32) -> bool {
    image.broker(NodeId(id)).is_some_and(|broker| !broker.fenced)
}

fn partition(image: &MetadataImage) -> Option<&Partition> {
    image.topic("t")?.partition(Default::default())
}

fn leader(image: &MetadataImage) -> Option<i32> {
    partition(image)?.leader.map(|leader| leader.0)
}

#[test]
fn a_broker_registers_is_unfenced_and_leads() {
    for seed in 0..5 {
        let world = World::new(seed, 1);
        world.start(0, Mistake::None);
        assert!(world.until(|image| is_live(image, 1)) < 3000);
        world.create(1);
        world.until(|image| leader(image) == Some(1));
        world.end();
    }
}

#[test]
fn a_silent_broker_is_fenced_after_a_session_and_its_id_is_taken_until_then() {
    let world = World::new(1, 2);
    let (process, _stop) = world.start(0, Mistake::None);
    world.start(1, Mistake::None);
    world.until(|image| is_live(image, 1) && is_live(image, 2));
    world.create(2);
    world.until(|image| leader(image).is_some());
    let first = partition(&world.controller.image()).map(|partition| partition.replicas[0].0);
    world.brokers[0].crash(Crash::Kill);
    world.simulation.run(LIMIT_MS, async move { process.ended().await }).expect("ends");
    world.controller.note_unclean_stop(NodeId(1));
    world.start(0, Mistake::None);
    let ms = world.until(|image| !is_live(image, 1));
    assert!((SESSION_MS - 3000..SESSION_MS + 3000).contains(&ms), "{ms} ms after the first replica {first:?} led");
    assert_eq!(leader(&world.controller.image()), Some(2));
    assert!(world.until(|image| is_live(image, 1)) < 3000);
    world.until(|image| partition(image).is_some_and(|partition| partition.isr.len() == 2));
    world.end();
}

#[test]
fn a_broker_that_stops_cleanly_gives_up_its_partitions_first() {
    let world = World::new(2, 2);
    let stopping = world.start(0, Mistake::None);
    world.start(1, Mistake::None);
    world.until(|image| is_live(image, 1) && is_live(image, 2));
    world.create(2);
    world.until(|image| leader(image).is_some());
    let (process, stop) = stopping;
    stop.raise();
    world.simulation.run(LIMIT_MS, async move { process.ended().await }).expect("ends");
    let image = world.controller.image();
    assert_eq!((leader(&image), is_live(&image, 1)), (Some(2), false));
    assert!(world.brokers[0].file("/data/.kafka_cleanshutdown").is_some());
    world.start(0, Mistake::None);
    world.until(|image| partition(image).is_some_and(|partition| partition.isr.len() == 2));
    world.end();
}

#[test]
fn brokers_outlast_a_controller_that_is_slow_and_ends_again_and_again() {
    for seed in 0..3 {
        let world = World::new(seed, 2);
        (0..2).for_each(|broker| drop(world.start(broker, Mistake::None)));
        world.until(|image| is_live(image, 1) && is_live(image, 2));
        world.controller.behave(Conduct { commit_ms_max: 300, answer_ms_max: 300, lost_answers_per_mille: 200 });
        for crash in [Some(Crash::PowerLoss), None, Some(Crash::Kill), Some(Crash::PowerLoss)] {
            world.wait(2000 + seed * 700);
            world.controller.restart(crash, 100);
        }
        world.controller.behave(Conduct::default());
        world.wait(SESSION_MS + 3000);
        world.create(2);
        world.until(|image| partition(image).is_some_and(|partition| partition.isr.len() == 2));
        world.end();
    }
}

#[test]
fn a_broker_begins_with_a_snapshot() {
    let world = World::with_settings(3, 2, &RESTLESS_METADATA);
    world.start(0, Mistake::None);
    world.until(|image| is_live(image, 1));
    world.create(1);
    world.wait(70_000);
    world.start(1, Mistake::None);
    world.until(|image| is_live(image, 2));
    let requests = world.simulation.network.requests_from(world.brokers[1].address());
    assert!(requests.iter().any(|(_, api, _)| *api == ApiKey::FetchSnapshot), "{requests:?}");
    world.end();
}

#[test]
fn a_heartbeat_with_an_offset_that_is_not_written_is_noticed() {
    let world = World::new(4, 1);
    world.start(0, Mistake::ReportsEndOffset);
    world.wait(10_000);
    let faults = world.controller.faults();
    assert!(faults.iter().any(|fault| fault.contains("has applied offset")), "{faults:?}");
}
