//! The controller treats brokers as Kafka's controller does. The toy broker observes it.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{NodeId, ShardId, Uuid};
use corelane_core::limits::{CLOSE_WAIT_MS, CONTROLLER_QUEUE_MAX};
use corelane_core::log::MetaProperties;
use corelane_core::metadata::{MetadataImage, Partition};
use corelane_core::protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use corelane_core::protocol::messages::describe_configs_request::DescribeConfigsResource;
use corelane_core::protocol::messages::{
    AlterConfigsRequest, BrokerHeartbeatRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest, create_topics_request, create_topics_response,
};
use corelane_core::protocol::{ApiKey, ErrorCode, Request};
use corelane_server::TokenKeys;
use corelane_server::settings::Settings;
use corelane_simulation::client::Link;
use corelane_simulation::controller::{Conduct, Controller, SESSION_MS};
use corelane_simulation::disk::Crash;
use corelane_simulation::machine::{Machine, Process, Simulation};
use corelane_simulation::plans::RESTLESS_METADATA;
use corelane_simulation::signal::Signal;
use corelane_simulation::toy::{self, Mistake, ToySettings};
use corelane_simulation::{broker, case};

pub(crate) const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAQ";
const LIMIT_MS: u64 = 600_000;
/// The type of a resource with settings.
const TOPIC: i8 = 2;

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

    /// Two live brokers and the topic `t`.
    fn running(seed: u64) -> Self {
        let world = Self::new(seed, 2);
        (0..2).for_each(|broker| drop(world.start(broker, Mistake::None)));
        world.until(|image| is_live(image, 1) && is_live(image, 2));
        world.create(2);
        world
    }

    /// The flag is set once a committed image has a fenced broker.
    fn watch_fencing(&self) -> Rc<Cell<bool>> {
        let was_fenced = Rc::new(Cell::new(false));
        let noted = Rc::clone(&was_fenced);
        self.controller.watch(move |image| noted.set(noted.get() || image.brokers.values().any(|it| it.fenced)));
        was_fenced
    }

    /// Slows the controller's disk, and sends it changes of which no two neighbours can share a sync.
    fn flood(&self, pairs: usize, commit_ms_max: u64) -> Rc<RefCell<Vec<ErrorCode>>> {
        self.controller.behave(Conduct { commit_ms_max, ..Conduct::default() });
        let answers = Rc::new(RefCell::new(Vec::new()));
        for pair in 0..pairs {
            let (controller, noted) = (self.controller.clone(), Rc::clone(&answers));
            self.simulation.executor.spawn_client("creation", async move {
                let answer = controller.call(7, &creation(&format!("t{pair}"), 1, 0)).await;
                noted.borrow_mut().push(answer.topics[0].error_code);
            });
            self.wait(1);
            let (controller, noted) = (self.controller.clone(), Rc::clone(&answers));
            self.simulation.executor.spawn_client("alteration", async move {
                let answer = controller.call(2, &retention(pair + 1)).await;
                noted.borrow_mut().push(answer.responses[0].error_code);
            });
            self.wait(1);
        }
        answers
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
    controller.call(7, &creation(name, replication_factor, 10_000)).await.topics.remove(0)
}

fn creation(name: &str, replication_factor: i16, timeout_ms: i32) -> CreateTopicsRequest {
    let topic = create_topics_request::CreatableTopic {
        name: name.to_owned().into(),
        num_partitions: 1,
        replication_factor,
        ..Default::default()
    };
    CreateTopicsRequest { topics: vec![topic], timeout_ms, validate_only: false }
}

/// Sets `retention.ms` of the topic `t`.
fn retention(ms: usize) -> AlterConfigsRequest {
    let configs = vec![AlterableConfig { name: "retention.ms".into(), value: Some(ms.to_string().into()) }];
    let resource = AlterConfigsResource { resource_type: TOPIC, resource_name: "t".into(), configs };
    AlterConfigsRequest { resources: vec![resource], validate_only: false }
}

/// Sends a request on a new connection. Returns the answer and the milliseconds that it took.
fn ask<R: Request + 'static>(simulation: &Simulation, to: SocketAddr, version: i16, request: R) -> (R::Response, u64) {
    let (network, begun) = (simulation.network.clone(), simulation.executor.now());
    let asking = async move { Link::connect(&network, to).await.call(version, &request).await };
    let answer = simulation.run(LIMIT_MS, asking).expect("is answered").expect("the connection lasts");
    (answer, simulation.executor.now().since_ns(begun) / 1_000_000)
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
    // The next record shows that the reported offset did not exist.
    world.create(1);
    world.until(|image| leader(image).is_some());
    let faults = world.controller.faults();
    assert!(faults.iter().any(|fault| fault.contains("has applied offset")), "{faults:?}");
}

#[test]
fn a_pause_of_the_controller_is_no_silence_of_brokers() {
    for seed in 0..3 {
        let world = World::running(seed);
        let was_fenced = world.watch_fencing();
        world.controller.machine().pause(2 * SESSION_MS);
        world.wait(2 * SESSION_MS + 3000);
        assert!(!was_fenced.get(), "seed {seed}");
        world.brokers[0].crash(Crash::Kill);
        assert!(world.until(|image| !is_live(image, 1)) < SESSION_MS + 100);
        world.end();
    }
}

#[test]
fn sessions_begin_when_a_slowly_starting_controller_listens() {
    let world = World::running(1);
    let (was_fenced, epoch) = (world.watch_fencing(), world.controller.image().position.epoch);
    world.controller.behave(Conduct { commit_ms_max: 4 * SESSION_MS, ..Conduct::default() });
    world.controller.restart(Some(Crash::Kill), 100);
    world.until(move |image| image.position.epoch > epoch);
    world.controller.behave(Conduct::default());
    world.wait(5 * SESSION_MS);
    assert!(!was_fenced.get());
    world.end();
}

#[test]
fn heartbeats_and_fencing_overtake_administrative_requests() {
    let world = World::running(5);
    world.brokers[0].crash(Crash::Kill);
    let answers = world.flood(50, 600);
    let (_, ms) = ask(&world.simulation, world.controller.address(), 1, BrokerHeartbeatRequest::default());
    assert!(ms < 3000, "{ms} ms");
    assert!(world.until(|image| !is_live(image, 1)) < SESSION_MS + 3000);
    assert!(answers.borrow().len() < 100);
    world.controller.behave(Conduct::default());
    world.wait(2000);
    assert_eq!(*answers.borrow(), [ErrorCode::NONE; 100]);
    world.end();
}

#[test]
fn a_request_that_waits_past_its_timeout_is_not_carried_out() {
    let world = World::running(6);
    let (simulation, address) = (&world.simulation, world.controller.address());
    world.flood(10, 2000);
    // The requests of other connections enter the queue once the first one is seen to be still awaited.
    world.wait(3 * CLOSE_WAIT_MS);
    let (created, ms) = ask(simulation, address, 7, creation("late", 1, 300));
    assert_eq!((created.topics[0].error_code, ms / 100), (ErrorCode::REQUEST_TIMED_OUT, 3));
    let deletion = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 300, ..Default::default() };
    assert_eq!(ask(simulation, address, 5, deletion).0.responses[0].error_code, ErrorCode::REQUEST_TIMED_OUT);
    world.controller.behave(Conduct::default());
    ask(simulation, address, 7, creation("last", 1, 0));
    world.until(|image| image.topic("last").is_some());
    let image = world.controller.image();
    assert!(image.topic("late").is_none() && image.topic("t").is_some());
    world.end();
}

#[test]
fn a_full_queue_of_the_controller_is_an_answer() {
    let world = World::running(7);
    world.flood(3, 100 * SESSION_MS);
    for _ in 0..CONTROLLER_QUEUE_MAX {
        let controller = world.controller.clone();
        let waiting = async move { drop(controller.call(2, &AlterConfigsRequest::default()).await) };
        world.simulation.executor.spawn_client("waiting", waiting);
    }
    world.wait(2000);
    let (created, ms) = ask(&world.simulation, world.controller.address(), 7, creation("late", 1, 0));
    assert_eq!((created.topics[0].error_code, ms / 100), (ErrorCode::REQUEST_TIMED_OUT, 0));
}

/// Node 1, which is a broker and the controller, and broker 2. Both are the product's, with two shards.
struct Pair {
    simulation: Simulation,
    machines: [Machine; 2],
}

impl Pair {
    const CONTROLLER: &str = "10.0.0.1:9093";
    const BROKERS: [&str; 2] = ["10.0.0.1:9092", "10.0.0.2:9092"];

    /// `further` are settings of node 1, and `adjust` changes the result.
    fn start(further: &[(&str, &str)], adjust: impl Fn(&mut Settings)) -> Self {
        let simulation = Simulation::new(1);
        let machines = ["combined", "broker"].map(|name| simulation.machine(name));
        let combined = [
            ("process.roles", "broker,controller"),
            ("corelane.controller.listen", "true"),
            ("listeners", "PLAINTEXT://10.0.0.1:9092,CONTROLLER://10.0.0.1:9093"),
        ];
        let roles = [[&combined, further].concat(), vec![("process.roles", "broker")]];
        for ((machine, roles), id) in machines.iter().zip(roles).zip(1_u8..) {
            machine.make_directory("/data");
            machine.make_directory("/data/corelane");
            let (node_id, directory_id) = (NodeId(id.into()), Some(Uuid([id; 16])));
            let meta = MetaProperties { cluster_id: CLUSTER_ID.to_owned(), node_id, directory_id };
            machine.put("/data/corelane/meta.properties", Some(meta.to_text().into()));
            let (name, address) = (id.to_string(), SocketAddr::new(machine.address(), 9092));
            let common = [
                ("node.id", name.as_str()),
                ("controller.listener.names", "CONTROLLER"),
                ("controller.quorum.voters", "1@10.0.0.1:9093"),
            ];
            let mut settings = case::settings(machine, address, &[&common, roles.as_slice()].concat());
            let ports = settings.config.listeners.iter().map(|listener| listener.port);
            settings.addresses = ports.map(|port| vec![SocketAddr::new(machine.address(), port)]).collect();
            adjust(&mut settings);
            let (settings, ready) = (Arc::new(settings), Signal::default());
            machine.start_node(2, |sys| {
                let running = broker::run(sys, Arc::clone(&settings), Signal::default(), ready.clone());
                async move { running.await.expect("the node runs") }
            });
            simulation.run(LIMIT_MS, async move { ready.wait().await }).expect("starts");
        }
        Self { simulation, machines }
    }

    fn ask<R: Request + 'static>(&self, to: &str, version: i16, request: R) -> R::Response {
        ask(&self.simulation, to.parse().expect("is an address"), version, request).0
    }

    /// Repeats a check until it holds, and returns the milliseconds that this took.
    fn until(&self, is_so: impl Fn() -> bool) -> u64 {
        let ms = (0..10 * SESSION_MS)
            .step_by(500)
            .find(|_| is_so() || self.simulation.run(LIMIT_MS, self.simulation.executor.sleep_ms(500)).is_err());
        ms.expect("comes about")
    }
}

#[test]
fn a_broker_is_fenced_while_one_of_its_shards_stands_still() {
    for (stuck, other) in [(1, 0), (0, 1)] {
        let pair = Pair::start(&[], |_| {});
        let listed = || pair.ask(Pair::BROKERS[other], 12, MetadataRequest::default()).brokers.len();
        pair.until(|| listed() == 2);
        pair.machines[stuck].pause_shard(ShardId(1), 3 * SESSION_MS);
        let ms = pair.until(|| listed() == 1);
        assert!((SESSION_MS..3 * SESSION_MS).contains(&ms), "node {}: {ms} ms", stuck + 1);
        assert!(ms + pair.until(|| listed() == 2) < 3 * SESSION_MS + 3000);
    }
}

#[test]
fn the_controller_listener_shows_changes_while_a_shard_stands_still() {
    let pair = Pair::start(&[], |_| {});
    let shown = |to| {
        let keys = Some(vec!["retention.ms".into()]);
        let topic =
            DescribeConfigsResource { resource_type: TOPIC, resource_name: "t".into(), configuration_keys: keys };
        let mut described = pair.ask(to, 4, DescribeConfigsRequest { resources: vec![topic], ..Default::default() });
        described.results.remove(0).configs.pop().and_then(|config| config.value?.parse::<usize>().ok())
    };
    let logs = || pair.machines[0].names("/data/corelane");
    let create = |name| assert!(pair.ask(Pair::CONTROLLER, 7, creation(name, 2, 0)).topics[0].error_code.is_none());
    let delete = |name: &'static str| {
        pair.ask(Pair::CONTROLLER, 5, DeleteTopicsRequest { topic_names: vec![name.into()], ..Default::default() });
    };
    create("old");
    pair.until(|| logs().contains(&"old-0".to_owned()));
    (0..2).for_each(|shard| pair.machines[0].pause_shard(ShardId(shard), SESSION_MS / 2));
    ["first", "brief", "t"].into_iter().for_each(create);
    ["brief", "old"].into_iter().for_each(delete);
    pair.ask(Pair::CONTROLLER, 2, retention(7));
    assert_eq!(shown(Pair::CONTROLLER), Some(7));

    pair.until(|| shown(Pair::BROKERS[0]) == Some(7));
    let live = || logs().into_iter().filter(|name| name.ends_with("-0")).collect::<Vec<_>>();
    pair.until(|| live() == ["__cluster_metadata-0", "first-0", "t-0"]);
}

#[test]
fn the_controller_listener_learns_a_new_token_key_while_the_shards_stand_still() {
    const KEY: &str = r#""kty":"EC","crv":"P-256","x":"rHYmviOjZD6aehBEmbInTLcQaa3MVomf5dPhVkkSPrc",
                         "y":"7vT_unQZJGr6ksUUkTjvn2PRPAmCDFXyIGjsdWque_0""#;
    /// It is signed by that key under the id `new`, and ends in 2255.
    const TOKEN: &str = "eyJhbGciOiJFUzI1NiIsImtpZCI6Im5ldyJ9.eyJzdWIiOiJhIiwiaWF0IjowLCJleHAiOjkwMDAwMDAwMDB9.\
                         neYlC_fQe0UbvOer1OYnhxZpHsPM4QL_05JKjLxyTyS6eBuudQBSc-xsPNJP6O5XK3v0BgWsi0fyZoJuHIA7FQ";
    let keys = |id: &str| format!(r#"{{"keys":[{{"kid":"{id}",{KEY}}}]}}"#).into_bytes();
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";
    let settings = [
        ("listeners", "PLAINTEXT://10.0.0.1:9092,CONTROLLER://10.0.0.1:9093,TOKENS://10.0.0.1:9094"),
        ("controller.listener.names", "CONTROLLER,TOKENS"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,TOKENS:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("listener.name.tokens.oauthbearer.sasl.jaas.config", module),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:/data/keys"),
        ("corelane.oauthbearer.allowed.urls", "file:/data/keys"),
        ("sasl.oauthbearer.allow.unverified.issuer", "true"),
        ("sasl.oauthbearer.allow.unverified.audience", "true"),
    ];
    let pair = Pair::start(&settings, |settings| {
        settings.token_keys = TokenKeys::open(&settings.config, |_| Ok(keys("old")), |_| unreachable!()).unwrap();
    });
    (0..2).for_each(|shard| pair.machines[0].pause_shard(ShardId(shard), SESSION_MS));
    pair.machines[0].put("/data/keys", Some(keys("new").into()));
    let network = pair.simulation.network.clone();
    let login = async move {
        let mut link = Link::connect(&network, "10.0.0.1:9094".parse().unwrap()).await;
        link.call(1, &SaslHandshakeRequest { mechanism: "OAUTHBEARER".into() }).await.unwrap();
        let auth_bytes = format!("n,,\x01auth=Bearer {TOKEN}\x01\x01").into();
        link.call(2, &SaslAuthenticateRequest { auth_bytes }).await.unwrap()
    };
    let answer = pair.simulation.run(1000, login).expect("is answered in time");
    assert!(answer.error_code.is_none() && answer.auth_bytes.is_empty(), "{answer:?}");
}
