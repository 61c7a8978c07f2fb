//! The base of one shard: its partitions, its copy of the metadata, and its calls to the other shards.
//!
//! Each service holds a `Shard`, and the shard knows none of them.

mod brokers;
pub mod calls;
pub mod errors;
pub(crate) mod freshness;
pub(crate) mod listener_view;
pub mod node_shared;
pub(crate) mod notices;
pub(crate) mod partitions;
mod revoked_logins;
pub mod share_calls;
pub(crate) mod topology;

use std::cell::{Cell, OnceCell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use corelane_control::controller::{self, Sender};
use corelane_coordinators::coordinator::coordinator_partition;
use corelane_core::base::{NodeId, PartitionIndex, ShardId};
use corelane_core::metadata::MetadataImage;
use corelane_core::typed_request::TypedRequest;

use self::calls::{Call, Calls, Decide, GetCheckpointOffsets, LowerCheckpoints, Mail, MoveLog, Reply};
use self::errors::Changed;
use self::listener_view::ListenerView;
use self::node_shared::NodeShared;
use self::partitions::Partitions;
use crate::catalog::{Catalog, StartFacts, Topic};
use crate::counters::Counters;
use crate::inter_node::peers::Address;
use crate::outbox::Outbox;
use crate::request::memory_budget::ResponseBudget;
use crate::request::peer::Origin;
use crate::settings::Settings;
use crate::storage::{
    CheckpointOffsets, CheckpointScope, DiskId, LogDirectories, LowerEntries, MoveError, PartitionKey, Storage,
};
use crate::sys::Sys;
use crate::task_sync::all_of;

/// The catalog as one shard holds it. Requests clone the `Rc`, because all cores would write to the count of the `Arc`.
pub(crate) type ShardCatalog = Rc<Arc<Catalog>>;

/// The outside world as a shard uses it: shards exchange [`Mail`].
pub trait ShardSys: Sys<Mail = Mail<<Self as Sys>::File, <Self as Sys>::Socket>> {}

impl<S: Sys<Mail = Mail<<S as Sys>::File, <S as Sys>::Socket>>> ShardSys for S {}

/// The state that all services of one shard use.
pub(crate) struct Shard<S: ShardSys> {
    pub(crate) sys: S,
    pub(crate) settings: Arc<Settings>,
    pub(crate) outbox: Rc<Outbox<S>>,
    pub(crate) calls: Calls<S>,
    pub(crate) counters: Counters,
    /// Replaced whole when the metadata change.
    catalog: RefCell<ShardCatalog>,
    /// The committed image, on the control thread of a controller. Its catalog may lag while a shard is slow.
    committed: RefCell<Option<Arc<MetadataImage>>>,
    pub(crate) partitions: Partitions<S>,
    pub(crate) storage: Storage<S>,
    /// Set by the start.
    node: OnceCell<Arc<NodeShared>>,
    /// Stands in for it until then.
    unstarted_node: NodeShared,
    /// Bounds the memory of responses that are not sent yet.
    pub(crate) response_budget: ResponseBudget,
    /// The node stops, so nothing new begins.
    pub(crate) stopping: Cell<bool>,
}

fn no_metadata(settings: &Settings, facts: Arc<StartFacts>, shards: u16) -> Arc<Catalog> {
    let broker = Arc::new(settings.config.clone());
    Arc::new(Catalog::empty(facts, broker, shards))
}

impl<S: ShardSys> Shard<S> {
    pub(crate) fn new(sys: S, settings: Arc<Settings>) -> Rc<Self> {
        let outbox = Outbox::new(sys.clone());
        let fetch_bytes_max = settings.answer_memory_bytes_max / usize::from(sys.shards());
        let counters = Counters::default();
        Rc::new(Self {
            storage: Storage::new(&sys, &settings.config, settings.machine, &counters),
            node: OnceCell::new(),
            unstarted_node: NodeShared::default(),
            calls: Calls::new(sys.clone(), Rc::clone(&outbox)),
            outbox,
            counters,
            catalog: RefCell::new(Rc::new(no_metadata(&settings, Arc::default(), sys.shards()))),
            committed: RefCell::default(),
            partitions: Partitions::default(),
            response_budget: ResponseBudget::new(fetch_bytes_max, settings.response_bytes_max()),
            stopping: Cell::new(false),
            settings,
            sys,
        })
    }

    /// The state that all threads of the node share.
    pub(crate) fn node(&self) -> &NodeShared {
        self.node.get().map_or(&self.unstarted_node, |node| node)
    }

    /// There are none until the start has locked them.
    pub(crate) fn directories(&self) -> &LogDirectories {
        &self.node().storage.directories
    }

    /// The ids of all data directories, also before the start.
    pub(crate) fn disk_ids(&self) -> impl Iterator<Item = DiskId> + use<S> {
        DiskId::all(self.settings.directories().count())
    }

    /// The metadata as of now.
    pub(crate) fn catalog(&self) -> ShardCatalog {
        Rc::clone(&self.catalog.borrow())
    }

    pub(crate) fn set_catalog(&self, catalog: Arc<Catalog>) {
        if let Some((tier, remote)) = self.storage.remote_tier.as_ref().zip(catalog.broker.remote.as_ref()) {
            tier.configure_reads(&self.node().storage.remote_downloads, remote.fetch_bytes_per_second);
        }
        *self.catalog.borrow_mut() = Rc::new(catalog);
    }

    /// Reads the image whose users and ACLs hold on this thread.
    pub(crate) fn with_rights<T>(&self, read: impl FnOnce(&Arc<MetadataImage>) -> T) -> T {
        match &*self.committed.borrow() {
            Some(committed) => read(committed),
            None => read(&self.catalog.borrow().image),
        }
    }

    pub(crate) fn set_committed(&self, image: Arc<MetadataImage>) {
        self.committed.replace(Some(image));
    }

    /// Takes the results of the start, before there is any metadata.
    pub(crate) fn start(self: &Rc<Self>, facts: Arc<StartFacts>, node: Arc<NodeShared>) {
        self.storage.start(Arc::clone(&node.storage), &|disk| self.lower_entries(disk));
        self.node.get_or_init(|| node);
        self.set_catalog(no_metadata(&self.settings, facts, self.sys.shards()));
    }

    /// The callback with which a log asks shard 0 to lower its checkpoint entries.
    fn lower_entries(self: &Rc<Self>, disk: DiskId) -> LowerEntries {
        let weak = Rc::downgrade(self);
        Rc::new(move |name, end| {
            let shard = weak.upgrade();
            Box::pin(async move {
                let shard = shard.ok_or_else(|| io::Error::other("the broker has stopped"))?;
                shard.call(topology::FIRST_SHARD, LowerCheckpoints(disk, vec![(name, end)])).await
            })
        })
    }

    /// Calls a shard, which may be this one. The call begins at the first poll.
    pub(crate) fn call<Q: TypedRequest<Call, Reply<S::File>>>(
        &self,
        to: ShardId,
        call: Q,
    ) -> impl Future<Output = Q::Answer> {
        self.calls.call(to, call)
    }

    /// Random bits for an id.
    pub(crate) fn random_bits(&self) -> u128 {
        u128::from(self.sys.random()) << 64 | u128::from(self.sys.random())
    }

    /// Whether this is the control thread, which owns no partition and serves no client of the broker.
    pub(crate) fn is_control(&self) -> bool {
        self.sys.shard() == self.sys.control()
    }

    /// Whether a change that arrives on this thread must be forwarded. A controller listener never forwards.
    pub(crate) fn forwards_changes(&self) -> bool {
        !self.is_control() && !self.decides_alone()
    }

    /// Whether this node is the only voter, and so always the active controller. Any other node forwards its clients'
    /// changes to the leader, also to itself.
    pub(crate) fn decides_alone(&self) -> bool {
        self.has_controller() && !self.node().control.has_other_voters.load(Ordering::Relaxed)
    }

    /// Whether `corelane cluster remove` has taken this node out of its cluster.
    pub(crate) fn is_removed_in(&self, image: &MetadataImage) -> bool {
        let catalog = self.catalog();
        let directories = self.directories().all().iter().map(|directory| directory.id);
        let parts: Vec<_> = directories.chain(catalog.start.incarnation_id).collect();
        image.operations().is_removed(self.settings.config.node_id, &parts)
    }

    /// Whether this node has the controller role.
    pub(crate) fn has_controller(&self) -> bool {
        self.settings.config.controller.is_some()
    }

    /// Has the controller of this process decide on a request that came over the network.
    pub(crate) async fn decide<R>(&self, request: R, version: i16) -> Changed<R::Answer>
    where
        R: TypedRequest<controller::Request, controller::Response>,
    {
        let decide = Decide(Box::new(request.into_request()), version, Sender::Network);
        self.call(self.sys.control(), decide).await.map(|response| R::response_from(*response))
    }

    /// The shard that owns a partition.
    pub(crate) fn owner_of(&self, key: PartitionKey) -> ShardId {
        self.catalog.borrow().owners.of(key)
    }

    /// The partition of an internal topic that coordinates an id, and the shard that owns it; none while the topic is
    /// not there.
    pub(crate) fn coordinator_of(&self, topic: &str, id: &str) -> Option<(PartitionIndex, ShardId)> {
        let catalog = self.catalog();
        let topic = catalog.topic_by_name(topic)?;
        let partitions = i32::try_from(topic.image.partition_count()).unwrap_or(i32::MAX);
        let index = coordinator_partition(id, partitions);
        Some((index, self.owner_of(PartitionKey { topic: topic.image.id, index })))
    }

    /// Tells the other shards to close files if this one has run out of descriptors. All shards share one limit.
    pub(crate) fn report_file_shortage(&self) {
        if self.storage.open_files.take_shortage() {
            for other in self.all_shards().filter(|other| *other != self.sys.shard()) {
                self.outbox.post(other, Mail::CloseFiles);
            }
        }
    }

    pub(crate) fn cluster_id(&self) -> String {
        self.catalog.borrow().start.cluster_id.clone()
    }

    pub(crate) fn history_id(&self) -> Option<String> {
        self.catalog.borrow().image.history_id().map(str::to_owned)
    }

    /// The cluster as a client sees it.
    pub(crate) fn view(&self, origin: Origin) -> ListenerView<'_, S> {
        ListenerView::new(self, origin)
    }

    /// Whether the topic is tiered, and this broker has tiered storage off.
    pub(crate) fn lacks_tiering_for(&self, topic: &Topic) -> bool {
        topic.settings.log.tiering.is_some() && self.storage.remote_tier.is_none()
    }

    /// A single node with one disk has nothing to balance.
    pub(crate) fn can_balance(&self) -> bool {
        self.settings.config.takes_members() || self.disk_ids().count() > 1
    }

    /// All shards of the node, without the control thread.
    pub(crate) fn all_shards(&self) -> impl Iterator<Item = ShardId> + use<S> {
        (0..self.sys.shards()).map(ShardId)
    }

    /// Collects the checkpoint offsets of the logs on these shards.
    pub(crate) async fn checkpoint_offsets(&self, shards: impl Iterator<Item = ShardId>) -> Vec<CheckpointOffsets> {
        let calls = shards.map(|to| self.call(to, GetCheckpointOffsets(CheckpointScope::All)));
        all_of(calls.collect()).await.into_iter().flatten().collect()
    }

    /// Queues the move of a log to another data directory. Its current directory cancels a move. `rate`
    /// is that of a balance, in bytes per second.
    pub(crate) async fn move_log(&self, key: PartitionKey, target: DiskId, rate: Option<u64>) -> Result<(), MoveError> {
        self.call(self.owner_of(key), MoveLog(key, target, rate)).await
    }

    /// The address of a broker's inter-broker listener.
    pub(crate) fn inter_broker_address(&self, id: NodeId) -> io::Result<Address> {
        let config = &self.settings.config;
        let listener = config.listeners.get(config.cluster.inter_broker_listener);
        let catalog = self.catalog();
        let broker = catalog.image.broker(id).filter(|broker| !broker.fenced);
        let endpoint = broker
            .zip(listener)
            .and_then(|(broker, listener)| broker.end_points.iter().find(|endpoint| *endpoint.name == *listener.name));
        let endpoint = endpoint.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "it is not registered now"))?;
        Ok((endpoint.host.clone(), endpoint.port))
    }
}
