//! A toy broker that replicates partitions as Kafka's brokers do, in as few lines as that takes.
//!
//! It shows that the controller serves a broker that is not ours, and that the checks of cluster cases pass a correct
//! broker. When configured to make one of the [mistakes](Mistake), it shows that they find it.
//!
//! | file | job |
//! | --- | --- |
//! | `membership` | follows the metadata log, registers, sends heartbeats |
//! | `replica`, `log` | one partition |
//! | `fetcher` | follows a leader |
//! | `service` | answers clients and followers |

mod fetcher;
mod log;
mod membership;
mod mistakes;
mod replica;
mod service;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{NodeId, PartitionIndex, TopicId, Uuid};
use corelane_core::log::{CleanShutdown, MetaProperties};
use corelane_core::metadata::{MetadataImage, Topic};
use corelane_core::protocol::Request;
use corelane_server::sys::Sys as _;

use crate::changes::Changes;
use crate::client::Link;
use crate::signal::Signal;
use crate::sys::SimulatedSys;
pub use mistakes::Mistake;
use replica::{Identity, Replica};

/// Timeouts for a connection and for a response, after which another node is tried.
const CONNECT_MS: u64 = 500;
const ANSWER_MS: u64 = 2000;

#[derive(Clone, Debug)]
pub struct ToySettings {
    /// Its data directory, which is formatted.
    pub directory: PathBuf,
    /// Where it listens.
    pub address: SocketAddr,
    /// Where the controller listens.
    pub controller: SocketAddr,
    /// The mistake that it makes.
    pub mistake: Mistake,
}

struct Toy {
    sys: SimulatedSys,
    settings: ToySettings,
    meta: MetaProperties,
    incarnation: Uuid,
    /// The epoch in which it stopped cleanly, or −1.
    previous_epoch: i64,
    image: RefCell<MetadataImage>,
    /// The offset after the last record of the metadata log that was applied.
    applied: Cell<i64>,
    broker_epoch: Cell<i64>,
    replicas: RefCell<BTreeMap<(TopicId, PartitionIndex), Rc<Replica>>>,
    changes: Changes,
    stops: Signal,
}

/// Runs a toy until `stop` resolves and the controller lets it go.
///
/// # Panics
/// If its directory is not formatted, or its disk fails.
pub async fn run(sys: SimulatedSys, settings: ToySettings, stop: impl Future<Output = ()>) {
    let meta = sys.read_file(settings.directory.join("meta.properties")).await.expect("reads").expect("is formatted");
    let meta = MetaProperties::parse(&String::from_utf8_lossy(&meta)).expect("is well-formed");
    let clean = settings.directory.join(".kafka_cleanshutdown");
    let previous = sys.read_file(clean.clone()).await.expect("reads");
    let previous = previous.and_then(|text| CleanShutdown::parse(&String::from_utf8_lossy(&text)));
    if previous.is_some() && settings.mistake != Mistake::ClaimsCleanStop {
        sys.remove_file(clean.clone()).await.expect("removes");
        sys.sync_directory(settings.directory.clone()).await.expect("syncs");
    }
    let random = u128::from(sys.random()) << 64 | u128::from(sys.random());
    let toy = Rc::new(Toy {
        meta,
        incarnation: Uuid::from_random(random),
        previous_epoch: previous.map_or(-1, |clean| clean.broker_epoch),
        image: RefCell::default(),
        applied: Cell::new(0),
        broker_epoch: Cell::new(-1),
        replicas: RefCell::default(),
        changes: Changes::new(sys.executor()),
        stops: Signal::default(),
        settings,
        sys: sys.clone(),
    });
    sys.spawn("metadata follower", Rc::clone(&toy).follow_metadata());
    sys.spawn("ISR changes", Rc::clone(&toy).alter_partitions());
    sys.spawn("listener", Rc::clone(&toy).listen());
    let stops = toy.stops.clone();
    sys.spawn("membership", Rc::clone(&toy).keep_registered());
    stop.await;
    stops.raise();
    let _stopped = toy.changes.wait(None, || (toy.broker_epoch.get() < 0).then_some(())).await;
}

impl Toy {
    fn id(&self) -> NodeId {
        self.meta.node_id
    }

    /// Sends one request over a connection of its own.
    async fn call<R: Request>(&self, address: SocketAddr, version: i16, request: &R) -> Option<R::Response> {
        let mut link = self.connect(address).await?;
        self.sys.executor().within(ANSWER_MS, link.call(version, request)).await?.ok()
    }

    async fn connect(&self, address: SocketAddr) -> Option<Link> {
        let connected = self.sys.executor().within(CONNECT_MS, self.sys.connect(address)).await?;
        Some(Link::over(self.sys.network(), connected.ok()?))
    }

    async fn pause(&self, ms: u64) {
        self.sys.sleep_until(self.sys.now().plus_ms(ms)).await;
    }

    /// Where a broker listens; `None` if it is not registered.
    fn address_of(&self, broker: NodeId) -> Option<SocketAddr> {
        let image = self.image.borrow();
        let endpoint = image.broker(broker)?.end_points.first()?.clone();
        Some(SocketAddr::new(endpoint.host.parse().ok()?, endpoint.port))
    }

    /// Applies an image: leaders first, then followers.
    async fn apply(self: &Rc<Self>, image: MetadataImage) {
        *self.image.borrow_mut() = image.clone();
        for leads in [true, false] {
            for topic in image.topics() {
                for (index, partition) in topic.partitions() {
                    let is_ours = partition.replicas.contains(&self.id());
                    if !is_ours || (partition.leader == Some(self.id())) != leads {
                        continue;
                    }
                    let replica = self.replica(&image, topic, index).await;
                    let leader = replica.role.borrow().partition.leader;
                    replica.follow_metadata(partition, self.sys.now()).await.expect("the disk works");
                    let (epoch, followed_epoch) = (partition.leader_epoch.0, replica.followed_epoch.get());
                    let is_kept = self.settings.mistake == Mistake::KeepsFetcherEpoch && leader == partition.leader;
                    if !leads
                        && partition.leader.is_some()
                        && followed_epoch != epoch
                        && (followed_epoch < 0 || !is_kept)
                    {
                        replica.followed_epoch.set(epoch);
                        self.sys.spawn("fetcher", Rc::clone(self).fetch(replica, epoch));
                    }
                }
            }
        }
        self.changes.announce();
    }

    async fn replica(&self, image: &MetadataImage, topic: &Topic, index: PartitionIndex) -> Rc<Replica> {
        let key = (topic.id, index);
        if let Some(replica) = self.replicas.borrow().get(&key) {
            return Rc::clone(replica);
        }
        let directory = self.settings.directory.join(format!("{}-{index}", topic.name));
        let log = log::Log::open(&self.sys, directory, self.settings.mistake).await.expect("the disk works");
        let min_in_sync = image.topic_config(&topic.name).and_then(|overrides| overrides.get("min.insync.replicas"));
        let identity = Identity {
            topic_id: topic.id,
            index,
            min_in_sync: min_in_sync.and_then(|text| text.parse().ok()).unwrap_or(1),
            me: self.id(),
        };
        let replica = Rc::new(Replica::new(identity, log, self.settings.mistake, &self.changes));
        self.replicas.borrow_mut().insert(key, Rc::clone(&replica));
        replica
    }

    fn replicas(&self) -> Vec<Rc<Replica>> {
        self.replicas.borrow().values().cloned().collect()
    }

    /// Writes the marker of a clean stop.
    async fn note_clean_stop(&self, broker_epoch: i64) {
        for replica in self.replicas() {
            replica.log().await.sync().await.expect("the disk works");
        }
        let text = CleanShutdown { broker_epoch }.to_text();
        let path = self.settings.directory.join(".kafka_cleanshutdown");
        self.sys.replace_file(&path, Bytes::from(text)).await.expect("the disk works");
    }
}
