//! One shard: what it owns, and how it answers what other shards ask of it.

pub mod calls;
pub(crate) mod listener_view;
pub(crate) mod notices;
pub(crate) mod partitions;
pub(crate) mod topology;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{PartitionIndex, ShardId};
use corelane_core::coordinator::coordinator_partition;
use corelane_core::fetch_session::SessionCache;
use corelane_core::group::GroupCoordinator;
use corelane_core::protocol::messages::{AddPartitionsToTxnRequest, WriteTxnMarkersRequest};
use corelane_core::telemetry::TelemetryClients;
use corelane_core::transaction::TransactionCoordinator;

use self::calls::{GetCheckpointOffsets, Mail, Origin, PendingCalls, Serve};
use self::listener_view::ListenerView;
use self::partitions::Partitions;
use self::topology::{CONTROLLER_SHARD, owner_of};
use crate::catalog::{Catalog, StartFacts};
use crate::cluster::membership::Cluster;
use crate::connection;
use crate::connection::placement::Handover;
use crate::connection::table::Connections;
use crate::controller::Controller;
use crate::coordination::Coordinators;
use crate::coordination::producer_ids::ProducerIds;
use crate::counters::latency::Stages;
use crate::counters::requests::Requests;
use crate::counters::traffic::ShardTraffic;
use crate::inter_node::peers::Peers;
use crate::metrics::queries::Phase;
use crate::outbox::Outbox;
use crate::pattern_jobs::PatternJobs;
use crate::quota::state::Quotas;
use crate::replication::roles::{Following, Leading};
use crate::request::memory_budget::ResponseBudget;
use crate::request::memory_budget::requests::RequestBudget;
use crate::security::known_clients::KnownClients;
use crate::services::checkpoint_writer::CheckpointWriter;
use crate::settings::Settings;
use crate::settings::token_keys::{KeyRenewals, TokenKeys};
use crate::storage::PartitionKey;
use crate::storage::append::write_batching::WriteBatcher;
use crate::storage::files::checkpoints;
use crate::storage::files::log_directories::DirectoryUse;
use crate::storage::files::open_files::OpenFiles;
use crate::subscription::state::{Feeds, Subscriptions};
use crate::subscription::table::SessionKey;
use crate::sys::{Activity, Sys};
use crate::task_sync::{GroupCommit, Mutex, Slot, all_of};

/// The catalog as one shard holds it. Requests clone the `Rc`, because all cores would write to the count of the `Arc`.
pub(crate) type ShardCatalog = Rc<Arc<Catalog>>;

/// The outside world as a shard uses it: shards exchange [`Mail`].
pub trait ShardSys: Sys<Mail = Mail<<Self as Sys>::File, <Self as Sys>::Socket>> {}

impl<S: Sys<Mail = Mail<<S as Sys>::File, <S as Sys>::Socket>>> ShardSys for S {}

/// One shard's own things.
pub(crate) struct Shard<S: ShardSys> {
    pub(crate) sys: S,
    pub(crate) settings: Arc<Settings>,
    pub(crate) outbox: Rc<Outbox<S>>,
    pub(crate) pending: PendingCalls<S>,
    /// What large requests hold while they are received and served.
    pub(crate) request_budget: RequestBudget,
    /// What the large frames of logins hold.
    pub(crate) login_budget: RequestBudget,
    /// What answers to fetches hold until they are sent.
    pub(crate) response_budget: ResponseBudget,
    pub(crate) sessions: RefCell<SessionCache<SessionKey>>,
    /// The last results of the fetches of its connections.
    pub(crate) subscriptions: Subscriptions<S::File>,
    /// The readers of its partitions.
    pub(crate) feeds: Feeds,
    /// The clients that send metrics of their own.
    pub(crate) telemetry: RefCell<TelemetryClients>,
    /// How long requests spend where.
    pub(crate) stages: Rc<Stages>,
    /// What requests came, and how long each API took.
    pub(crate) requests: Rc<Requests>,
    /// What goes through the partitions.
    pub(crate) traffic: ShardTraffic,
    /// Appends that wait for those right behind them.
    pub(crate) write_batcher: Rc<WriteBatcher<S>>,
    /// The files that the logs of this shard hold open.
    pub(crate) open_files: Rc<OpenFiles<S>>,
    /// Bytes of large frames that were moved because more of them came than there was room for, and small records that were
    /// put among the other fields of an answer.
    pub(crate) copied_bytes: Cell<u64>,
    /// The metadata as this shard knows it; replaced whole.
    catalog: RefCell<ShardCatalog>,
    /// States of the metadata are taken over one after the other.
    publishing: Mutex,
    /// The data directories, as the start found them, with what this shard has there.
    pub(crate) directories: Vec<DirectoryUse>,
    pub(crate) partitions: Partitions<S>,
    /// Coordinators of groups, for the partitions of `__consumer_offsets` that are here.
    pub(crate) groups: Coordinators<S, GroupCoordinator>,
    /// Coordinators of transactions, for the partitions of `__transaction_state` that are here.
    pub(crate) transactions: Coordinators<S, TransactionCoordinator>,
    pub(crate) patterns: PatternJobs,
    /// Decides on metadata; on shard 0 only, and there once it has read its log.
    pub(crate) controller: RefCell<Option<Rc<Controller<S>>>>,
    /// The other nodes, if this one is a broker of a cluster; on shard 0 only.
    pub(crate) cluster: RefCell<Option<Rc<Cluster<S>>>>,
    /// Connections on which other brokers are asked to write markers.
    pub(crate) marker_peers: Peers<S, WriteTxnMarkersRequest>,
    /// Connections on which other brokers are asked whether partitions take part in transactions.
    pub(crate) verification_peers: Peers<S, AddPartitionsToTxnRequest>,
    /// What this shard knows of the followers of its partitions.
    pub(crate) leading: Leading,
    /// The brokers that lead its other partitions.
    pub(crate) following: Following,
    pub(crate) producer_ids: ProducerIds,
    /// The quotas of clients, and the accounts that are kept here.
    pub(crate) quotas: Quotas,
    /// The rights of its clients, if there is an authorizer.
    pub(crate) known_clients: KnownClients,
    /// The keys by which bearer tokens are signed.
    pub(crate) token_keys: RefCell<TokenKeys>,
    /// On shard 0 only.
    pub(crate) key_renewals: KeyRenewals,
    /// On shard 0 only.
    pub(crate) checkpoint_writer: CheckpointWriter,

    pub(crate) connections: Connections<S>,
    /// What the node is doing; on shard 0 only.
    pub(crate) phase: Cell<Phase>,
    /// The node stops: nothing new begins.
    pub(crate) stopping: Cell<bool>,
    /// Left when the node has stopped.
    exit: Rc<Slot<()>>,
}

fn no_metadata(settings: &Settings, facts: Arc<StartFacts>) -> ShardCatalog {
    let broker = Arc::new(settings.config.clone());
    Rc::new(Arc::new(Catalog::empty(facts, broker, settings.tls.clone(), settings.access.clone())))
}

impl<S: ShardSys> Shard<S> {
    pub(crate) fn new(sys: S, settings: Arc<Settings>) -> Rc<Self> {
        let (shards, outbox) = (usize::from(sys.shards()), Outbox::new(sys.clone()));
        Rc::new(Self {
            pending: PendingCalls::new(Rc::clone(&outbox)),
            outbox,
            request_budget: RequestBudget::new(settings.request_memory_bytes_max),
            login_budget: RequestBudget::new(corelane_core::limits::LOGIN_MEMORY_BYTES_MAX),
            response_budget: ResponseBudget::new(settings.answer_memory_bytes_max / shards),
            sessions: RefCell::new(SessionCache::new(settings.fetch_sessions_max().div_ceil(shards))),
            subscriptions: Subscriptions::default(),
            feeds: Feeds::default(),
            telemetry: RefCell::default(),
            stages: Rc::default(),
            requests: Rc::default(),
            traffic: ShardTraffic::default(),
            write_batcher: Rc::default(),
            open_files: Rc::default(),
            copied_bytes: Cell::new(0),
            catalog: RefCell::new(no_metadata(&settings, Arc::default())),
            publishing: Mutex::default(),
            directories: settings.directories().map(|_| DirectoryUse::default()).collect(),
            partitions: Partitions::default(),
            groups: Coordinators::default(),
            transactions: Coordinators::default(),
            patterns: PatternJobs::default(),
            controller: RefCell::default(),
            cluster: RefCell::default(),
            marker_peers: Peers::default(),
            verification_peers: Peers::default(),
            leading: Leading::default(),
            following: Following::default(),
            producer_ids: ProducerIds::default(),
            quotas: Quotas::default(),
            known_clients: KnownClients::default(),
            token_keys: RefCell::new(settings.token_keys.clone()),
            key_renewals: KeyRenewals::default(),
            checkpoint_writer: CheckpointWriter::default(),
            connections: Connections::new(&sys, &settings),
            phase: Cell::default(),
            stopping: Cell::new(false),
            exit: Rc::default(),
            settings,
            sys,
        })
    }

    /// The metadata as of now.
    pub(crate) fn catalog(&self) -> ShardCatalog {
        Rc::clone(&self.catalog.borrow())
    }

    /// Random bits for an id.
    pub(crate) fn random_bits(&self) -> u128 {
        u128::from(self.sys.random()) << 64 | u128::from(self.sys.random())
    }

    /// Whether this node is one of several brokers.
    pub(crate) fn is_in_cluster(&self) -> bool {
        self.settings.config.cluster.is_some()
    }

    /// The shard that owns a partition.
    pub(crate) fn owner_of(&self, key: PartitionKey) -> ShardId {
        owner_of(&self.catalog.borrow(), key, self.sys.shards())
    }

    /// Asks the owner, which may be this shard.
    pub(crate) async fn call<Q: Serve<S>>(self: &Rc<Self>, owner: ShardId, question: Q) -> Q::Answer {
        if owner == self.sys.shard() {
            question.serve(self, owner).await
        } else {
            self.pending.call(owner, question).await
        }
    }

    /// The partition of an internal topic that coordinates an id, and the shard that owns it; none while the topic is not there.
    pub(crate) fn coordinator_of(&self, topic: &str, id: &str) -> Option<(PartitionIndex, ShardId)> {
        let catalog = self.catalog();
        let topic = catalog.topic_by_name(topic)?;
        let partitions = i32::try_from(topic.image.partition_count()).unwrap_or(i32::MAX);
        let index = coordinator_partition(id, partitions);
        Some((index, self.owner_of(PartitionKey { topic: topic.image.id, index })))
    }

    /// Syncs of the directory of the metadata log.
    pub(crate) fn metadata_syncs(&self) -> &GroupCommit {
        &self.directories.first().expect("settings have a data directory").syncs
    }

    /// Hands a connection that shard `from` has served to another, on shard 0; back, if that one has as many as it may.
    pub(crate) fn connection_moves(self: &Rc<Self>, from: ShardId, to: ShardId, handover: Box<Handover<S::Socket>>) {
        let to = self.connections.moved(from, to);
        if to == self.sys.shard() {
            connection::adopt(self, *handover);
        } else {
            self.outbox.post(to, Mail::Adopt(handover));
        }
    }

    /// Closes idle connections, and tells the others when this shard has become busy, or no longer is.
    pub(crate) fn look_at_load(self: &Rc<Self>) {
        let now = self.sys.now();
        self.connections.close_idle(now);
        if self.request_budget.is_awaited() {
            self.connections.close_slow(now);
        }
        let used_ns = || {
            let Activity { cpu_ns, spun_ns, .. } = self.sys.activity();
            cpu_ns.saturating_sub(spun_ns)
        };
        let Some(is_busy) = self.connections.placement.look(now, used_ns) else { return };
        for other in self.everybody().filter(|other| *other != self.sys.shard()) {
            self.outbox.post(other, Mail::Busy(is_busy));
        }
    }

    /// Has the other shards close files if this one has lacked descriptors. All shards share one limit.
    pub(crate) fn report_file_shortage(self: &Rc<Self>) {
        if self.open_files.take_shortage() {
            for other in self.everybody().filter(|other| *other != self.sys.shard()) {
                self.outbox.post(other, Mail::CloseFiles);
            }
        }
    }

    /// Shard 0 says that the node has stopped.
    pub(crate) fn end(&self) {
        self.exit.fill(());
    }

    /// Ends every connection once what it asked for is answered.
    pub(crate) async fn stop_serving(&self) {
        self.stopping.set(true);
        // Long polls give up at once, and so do those who wait for the rest of their group.
        self.subscriptions.wake_all();
        self.groups.resign();
        self.transactions.resign();
        self.connections.stop().await;
    }

    /// Resolves when shard 0 says that the node has stopped.
    pub(crate) async fn exited(&self) {
        Rc::clone(&self.exit).take().await;
    }

    /// Takes over what the start found out, before there is any metadata.
    pub(crate) fn take_facts(&self, facts: Arc<StartFacts>) {
        if self.sys.shard() == CONTROLLER_SHARD {
            let directories = facts.directories.of_partitions();
            self.checkpoint_writer.note(directories.flat_map(|(_, directory)| directory.checkpoints.entries()));
        }
        *self.catalog.borrow_mut() = no_metadata(&self.settings, facts);
    }

    /// Identity of the cluster.
    pub(crate) fn cluster_id(&self) -> String {
        self.catalog.borrow().start.cluster_id.clone()
    }

    /// The cluster as a client sees it.
    pub(crate) fn view(&self, origin: Origin) -> ListenerView<'_, S> {
        ListenerView::new(self, origin)
    }

    /// All shards of the node.
    pub(crate) fn everybody(&self) -> impl Iterator<Item = ShardId> + use<S> {
        (0..self.sys.shards()).map(ShardId)
    }

    /// Asks shards where their logs stand.
    pub(crate) async fn checkpoint_offsets(
        self: &Rc<Self>,
        shards: impl Iterator<Item = ShardId>,
    ) -> Vec<checkpoints::CheckpointOffsets> {
        // Boxed: shard 0 asks itself too, and may have been asked for this.
        all_of(shards.map(|to| Box::pin(self.call(to, GetCheckpointOffsets))).collect())
            .await
            .into_iter()
            .flatten()
            .collect()
    }
}
