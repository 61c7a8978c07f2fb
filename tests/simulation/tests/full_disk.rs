//! The disk fills up while topics are created and deleted, and is then freed, with a crash at every point from there
//! on. No refused topic appears, no acknowledged topic vanishes, and metadata can change again without a restart.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::ShardId;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, create_topics_request, delete_topics_request,
};
use corelane_server::sys::Sys as _;
use corelane_simulation::broker;
use corelane_simulation::case::settings;
use corelane_simulation::client::Link;
use corelane_simulation::disk::Crash;
use corelane_simulation::machine::{Ended, Machine, Simulation};
use corelane_simulation::network::Network;
use corelane_simulation::reading::describe;
use corelane_simulation::signal::Signal;

const SEED: u64 = 1;
const SHARDS: u16 = 2;
const LIMIT_MS: u64 = 120_000;
const RETRY_MS: u64 = 50;
/// The number of attempts before the test gives up.
const TRIES_MAX: usize = 200;
const KEPT: &str = "kept";
const DOOMED: &str = "doomed";
const LATER: &str = "later";
const REFUSED: [&str; 3] = ["refused-0", "refused-1", "refused-2"];

/// The outcomes that the clients have seen.
#[derive(Default)]
struct Observed {
    there: BTreeSet<&'static str>,
    not_there: BTreeSet<&'static str>,
    wrong: Vec<String>,
    crashes: usize,
    /// The disk points from the filling of the disk to the first topic that is created afterwards.
    points: Range<u64>,
}

#[derive(Clone)]
struct World {
    machine: Machine,
    network: Network,
    address: SocketAddr,
    observed: Rc<RefCell<Observed>>,
}

/// The result of a request, or `None` if the connection broke and the result is unknown.
type Answer = Option<ErrorCode>;

impl World {
    async fn create(&self, name: &'static str) -> Answer {
        let topic = create_topics_request::CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false };
        let mut link = Link::connect(&self.network, self.address).await;
        link.call(7, &request).await.ok().map(|response| response.topics[0].error_code)
    }

    async fn delete(&self, name: &'static str) -> Answer {
        let topic = delete_topics_request::DeleteTopicState { name: Some(name.into()), ..Default::default() };
        let request = DeleteTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
        let mut link = Link::connect(&self.network, self.address).await;
        link.call(6, &request).await.ok().map(|response| response.responses[0].error_code)
    }

    async fn create_at_last(&self, name: &'static str) {
        for _ in 0..TRIES_MAX {
            if matches!(self.create(name).await, Some(ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS)) {
                self.observed.borrow_mut().there.insert(name);
                return;
            }
            self.network.executor().sleep_ms(RETRY_MS).await;
        }
        self.observed.borrow_mut().wrong.push(format!("{name} cannot be made although there is room"));
    }

    async fn administer(self) {
        self.create_at_last(KEPT).await;
        self.create_at_last(DOOMED).await;
        self.machine.fill_disk();
        self.observed.borrow_mut().points.start = self.machine.points();
        for name in REFUSED {
            match self.create(name).await {
                None => {}
                Some(ErrorCode::NONE) => self.observed.borrow_mut().there.extend([name]),
                Some(_) => self.observed.borrow_mut().not_there.extend([name]),
            }
        }
        self.observed.borrow_mut().there.remove(DOOMED);
        let crashes = self.observed.borrow().crashes;
        match self.delete(DOOMED).await {
            None => {}
            Some(ErrorCode::NONE) => self.observed.borrow_mut().not_there.extend([DOOMED]),
            // A loss of power may take the reserved space.
            Some(_) if crashes > 0 => {}
            Some(code) => {
                self.observed.borrow_mut().wrong.push(format!("a full disk keeps a topic from being deleted: {code}"))
            }
        }
        self.machine.free_disk();
        self.create_at_last(LATER).await;
        self.observed.borrow_mut().points.end = self.machine.points();
    }

    /// Runs the node, and restarts it after each crash, until `stop` ends it cleanly.
    async fn serve(&self, stop: &Signal) {
        loop {
            let settings = Arc::new(settings(&self.machine, self.address, &[]));
            let (world, stopping) = (self.clone(), stop.clone());
            let process = self.machine.start_node(SHARDS, move |sys| {
                let (world, settings, stop) = (world.clone(), Arc::clone(&settings), stopping.clone());
                async move {
                    let leads = sys.shard() == ShardId(0);
                    let ended = broker::run(sys, settings, stop, Signal::default()).await;
                    if ended.is_err() && leads {
                        // The node reports that it needs free space, and gets it.
                        world.machine.free_disk();
                    }
                }
            });
            match process.ended().await {
                Ended::Crashed(_) => self.observed.borrow_mut().crashes += 1,
                Ended::Clean if stop.is_raised() => return,
                Ended::Clean => {}
            }
            self.network.executor().sleep_ms(10).await;
        }
    }
}

/// Runs with a crash at one point, if any. Returns the violations, and the points that are worth a crash.
fn live(seed: u64, crash: Option<(u64, Crash)>) -> (Vec<String>, Range<u64>) {
    let simulation = Simulation::new(seed);
    let machine = simulation.machine("node");
    machine.make_directory("/data");
    if let Some((point, crash)) = crash {
        machine.crash_at(point, crash);
    }
    let address = SocketAddr::from(([127, 0, 0, 1], 9092));
    let world = World { machine, network: simulation.network.clone(), address, observed: Rc::default() };
    let executor = simulation.executor.clone();
    let course = simulation.run(LIMIT_MS, async move {
        let stop = Signal::default();
        let (administrator, done) = (world.clone(), stop.clone());
        executor.spawn_client("administrator", async move {
            administrator.administer().await;
            done.raise();
        });
        world.serve(&stop).await;
        world.machine.let_be();

        stop.lower();
        let (reader, done) = (world.clone(), stop.clone());
        executor.spawn_client("last reader", async move {
            let mut link = Link::connect(&reader.network, reader.address).await;
            let topics = describe(&mut link).await.expect("nothing crashes any more");
            let mut observed = reader.observed.borrow_mut();
            let lost: Vec<_> = observed.there.iter().filter(|name| !topics.contains_key(**name)).copied().collect();
            let risen: Vec<_> = observed.not_there.iter().filter(|name| topics.contains_key(**name)).copied().collect();
            observed.wrong.extend(lost.into_iter().map(|name| format!("{name} was acknowledged and is gone")));
            observed.wrong.extend(risen.into_iter().map(|name| format!("{name} was refused or deleted and is there")));
            drop(observed);
            done.raise();
        });
        world.serve(&stop).await;
        let observed = world.observed.take();
        (observed.wrong, observed.points)
    });
    course.unwrap_or_else(|stuck| (vec![stuck.reason, stuck.waiting.join(", "), stuck.tail], 0..0))
}

fn check(crash: Crash) {
    let (_, points) = live(SEED, None);
    assert!(points.end > points.start + 50, "{points:?}");
    let wrong: Vec<String> = points
        .flat_map(|point| {
            let (wrong, _) = live(SEED, Some((point, crash)));
            wrong.into_iter().map(move |what| format!("{crash:?} at point {point}: {what}"))
        })
        .collect();
    assert!(
        wrong.is_empty(),
        "{} are wrong: {}",
        wrong.len(),
        wrong.iter().take(5).cloned().collect::<Vec<_>>().join("\n")
    );
}

#[test]
fn metadata_change_again_when_there_is_room() {
    for seed in SEED..SEED + 20 {
        assert_eq!(live(seed, None).0, Vec::<String>::new(), "seed {seed}");
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_kill_at_every_point() {
    check(Crash::Kill);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_loss_of_power_at_every_point() {
    check(Crash::PowerLoss);
}
