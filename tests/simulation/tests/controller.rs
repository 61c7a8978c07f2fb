//! The model of the controller treats brokers as Kafka's controller does. The toy broker observes it.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;

use corelane_core::base::{NodeId, Uuid};
use corelane_core::log::MetaProperties;
use corelane_core::metadata::{MetadataImage, Partition};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{CreateTopicsRequest, create_topics_request};
use corelane_simulation::client::Link;
use corelane_simulation::controller::{Conduct, Controller, SESSION_MS};
use corelane_simulation::disk::Crash;
use corelane_simulation::machine::{Machine, Process, Simulation};
use corelane_simulation::signal::Signal;
use corelane_simulation::toy::{self, Mistake, ToySettings};

const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAQ";
const LIMIT_MS: u64 = 600_000;

struct World {
    simulation: Simulation,
    controller: Controller,
    brokers: Vec<Machine>,
}

impl World {
    /// The brokers are formatted but not started.
    fn new(seed: u64, brokers: i32) -> Self {
        let simulation = Simulation::new(seed);
        let controller = Controller::start(&simulation, CLUSTER_ID, 2);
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

    fn start(&self, broker: usize, mistake: Mistake) -> (Process, Signal) {
        let settings = ToySettings {
            directory: PathBuf::from("/data"),
            address: SocketAddr::new(self.brokers[broker].address(), 9092),
            controllers: self.controller.addresses(),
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
        let topic = create_topics_request::CreatableTopic {
            name: "t".into(),
            num_partitions: 1,
            replication_factor: replicas,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, validate_only: false };
        let (network, address) = (self.simulation.network.clone(), self.controller.active_address());
        let created = Rc::new(RefCell::new(None));
        let filled = Rc::clone(&created);
        let creating = async move {
            let mut link = Link::connect(&network, address).await;
            let response = link.call(7, &request).await.expect("is answered");
            *filled.borrow_mut() = Some(response.topics[0].error_code);
        };
        self.simulation.run(LIMIT_MS, creating).expect("ends");
        assert_eq!(created.take(), Some(ErrorCode::NONE));
    }

    fn end(self) {
        assert_eq!(self.controller.faults(), [""; 0]);
    }
}

fn is_live(image: &MetadataImage, id: i32) -> bool {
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
    world.controller.prefer_first_replicas();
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
fn another_controller_is_found_and_what_was_not_committed_is_forgotten() {
    for seed in 0..5 {
        let world = World::new(seed, 2);
        (0..2).for_each(|broker| drop(world.start(broker, Mistake::None)));
        world.until(|image| is_live(image, 1) && is_live(image, 2));
        for epoch in 2..6 {
            world.controller.behave(Conduct { commit_ms_max: 800, answer_ms_max: 300, lost_answers_per_mille: 200 });
            world.simulation.run(LIMIT_MS, world.simulation.executor.sleep_ms(1000 + seed * 100)).expect("passes");
            world.controller.change_leader(epoch % 2, epoch % 3 != 0);
        }
        world.controller.behave(Conduct::default());
        world.controller.take_snapshot();
        world.create(2);
        world.until(|image| leader(image).is_some());
        world.end();
    }
}

#[test]
fn a_broker_begins_with_a_snapshot() {
    let world = World::new(3, 2);
    world.start(0, Mistake::None);
    world.until(|image| is_live(image, 1));
    world.create(1);
    world.controller.take_snapshot();
    world.start(1, Mistake::None);
    world.until(|image| is_live(image, 2));
    world.end();
}

#[test]
fn a_heartbeat_with_an_offset_that_is_not_committed_is_noticed() {
    let world = World::new(4, 1);
    world.controller.behave(Conduct { commit_ms_max: 1500, ..Conduct::default() });
    world.start(0, Mistake::ReportsFetchedOffset);
    world.simulation.run(LIMIT_MS, world.simulation.executor.sleep_ms(60_000)).expect("passes");
    let faults = world.controller.faults();
    assert!(faults.iter().any(|fault| fault.contains("has applied offset")), "{faults:?}");
}
