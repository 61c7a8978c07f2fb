//! Messages between shards, and the calls of one shard that others have not answered yet.
//!
//! A call goes from the shard of a connection to the shard that owns the data, and its reply comes back. Received bytes
//! travel forward by ownership; for a fetch only a plan of what to read travels back. Two shards receive each other's
//! messages in the order in which they were posted, and begin calls in that order. This keeps the batches of a
//! connection in order.
//!
//! Bounds: a ring holds `limits::mailbox_messages` each way. A shard reads a request from a socket only while no ring
//! is full. Messages that still find their ring full wait in the outbox.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use corelane_control::controller::{
    self, AlteredQuotas, CreatedTopic, FeatureUpdate, Sender, TokenChange, TopicAnswer, TopicDeletion,
};
use corelane_control::health::{QueueWait, Usage};
use corelane_control::planner::Traffic;
use corelane_coordinators::group::{self, RequestContext};
use corelane_coordinators::share::session::{Session, SessionId};
use corelane_coordinators::share::state as share_state;
use corelane_coordinators::transaction::{self, ListFilter};
use corelane_core::base::{BrokerEpoch, Monotonic, NodeId, Offset, PartitionIndex, ShardId, Timestamp, TopicId};
use corelane_core::failover::Suspicion;
use corelane_core::id_map::IdMap;
use corelane_core::log::MetaProperties;
use corelane_core::metadata::{MetadataDelta, ProducerIdBlock};
use corelane_core::protocol::messages::create_topics_request::CreatableTopic;
use corelane_core::protocol::messages::describe_producers_response::ProducerState;
use corelane_core::protocol::messages::list_transactions_response::TransactionState;
use corelane_core::protocol::messages::{
    AlterClientQuotasRequest, AlterConfigsRequest, AlterPartitionRequest, AlterPartitionResponse,
    AlterUserScramCredentialsRequest, CreatePartitionsRequest, CreateTopicsRequest, DescribeQuorumRequest,
    DescribeQuorumResponse, IncrementalAlterConfigsRequest, ListGroupsRequest, ListGroupsResponse,
};
use corelane_core::protocol::records::DelegationTokenRecord;
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};
use corelane_core::quota::{ClientLimit, Granted, Permits};
use corelane_core::security::Principal;
use corelane_core::security::acl::{Acl, AclFilter};
use corelane_core::security::oauth::KeySet;
use corelane_core::security::sasl::Hash;
use corelane_core::typed_request::TypedRequest;

use super::ShardSys;
use super::errors::{Changed, CheckpointError, CloseError};
use super::node_shared::NodeShared;
use super::notices::{Notice, Subscribe};
use super::share_calls::{Acquisitions, Allowance, ChangeErrors, Drain, SessionChanges, SessionEnd};
use crate::catalog::{Catalog, StartFacts};
use crate::counters::load::ShardCounters;
use crate::counters::recent::Rates;
use crate::error_hints::StartError;
use crate::outbox::Outbox;
use crate::request::handover::Handover;
use crate::request::marker_requests::Unposted;
use crate::request::memory_budget::requests::RequestPool;
use crate::request::memory_budget::responses::{Account, ResponsePool};
use crate::request::peer::{Origin, SubscriptionId};
use crate::request::witness::Witness;
use crate::storage::retention::DeleteRecordsItem;
use crate::storage::{
    AppendItem, AppendResult, CheckpointOffsets, CheckpointScope, DiskId, EpochEndItem, EpochEndResult, Freshness,
    HistoryResult, ListItem, ListResult, LogName, MarkerItem, MetadataUnavailable, MoveError, MoveId, PartitionKey,
    ReadItem, ReadResult, SampledSegment, SegmentsItem,
};
use crate::sys::Class;
use crate::task_sync::Slot;
use crate::transport::order::SendTime;
use corelane_core::remote::records::RemoteRecord;

/// Names a call among those of the shard that made it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ticket(u64);

/// A message from one shard to another. `File` and `Socket` are those of [`Sys`](crate::sys::Sys).
pub enum Mail<File, Socket> {
    /// A connection for the receiving shard to adopt.
    Adopt(Box<Handover<Socket>>),
    /// Asks shard 0 to hand a connection to another shard.
    Moves(ShardId, Box<Handover<Socket>>),
    /// Notifies shard 0 that a connection has ended.
    Ended(Origin),
    /// The sender has become busy, or is no longer busy.
    Busy(bool),
    /// The process has run out of descriptors: the receiving shard closes the files that it can do without.
    CloseFiles,
    /// The memory for large requests, for those of followers, and for responses. All shards share it.
    Pools(Arc<RequestPool>, Arc<RequestPool>, Arc<ResponsePool>),
    /// A call, the number that its reply will carry, and the class of its caller.
    Call(Ticket, Class, Call),
    /// The reply to the call of that number.
    Reply(Ticket, Reply<File>),
    /// Changes the partitions that the receiving shard reads and watches for a subscription.
    Subscribe(Subscribe),
    /// An update of some partitions of a subscription.
    Notice(Notice<File>),
    /// A subscription has ended.
    Unsubscribe(SubscriptionId),
    /// Wakes the ShareFetch that waits in a session.
    ShareWake(SessionId),
    /// Whether the active controller takes part in fast failover.
    FastFailover(bool),
    /// The control thread has a new opinion of another node.
    Suspicion(Suspicion),
    /// The node has stopped; the shard ends.
    Exit,
}

/// A request to the coordinator of a group.
pub struct GroupCall {
    /// The partition of `__consumer_offsets` that the group maps to.
    pub partition: PartitionIndex,
    pub context: RequestContext,
    pub request: group::Request,
    /// Pays for descriptions and offsets.
    pub account: Arc<Account>,
}

/// A request to the coordinator of a transactional id.
pub struct TransactionCall {
    /// The partition of `__transaction_state` that the transactional id maps to.
    pub partition: PartitionIndex,
    pub request: transaction::Request,
}

/// The times of a WriteTxnMarkers request in a cluster.
#[derive(Clone, Copy)]
pub struct MarkerTimes {
    /// A marker that is not on all replicas by then gets REQUEST_TIMED_OUT, but its write continues.
    pub deadline: Monotonic,
    /// `None` for an operator's request.
    pub of_coordinator: Option<SendTime>,
}

/// The answer of a controller to a client's request.
pub struct ForwardedAnswer {
    /// With its header.
    pub response: Bytes,
    /// That controller has an audit log.
    pub is_audited: bool,
    /// An earlier attempt may have had its effect.
    pub is_repeated: bool,
}

/// Makes [`Call`], [`Reply`] and a type for each call from one table. A call's type names its reply, so a reply of
/// another call does not compile. `node::serve` has the code for each.
macro_rules! calls {
    (<$file:ident> $($(#[$doc:meta])* $name:ident $(($($argument:ty),+))? -> $reply:ty;)*) => {
        $($(#[$doc])* pub struct $name $(($(pub $argument),+))?;)*

        /// A request to another shard, or to the same one.
        pub enum Call {
            $($(#[$doc])* $name($name),)*
        }

        /// The reply to the [`Call`] of the same name.
        pub enum Reply<$file> {
            $(#[doc = concat!("To [`", stringify!($name), "`].")] $name($reply),)*
        }

        $(impl<$file> TypedRequest<Call, Reply<$file>> for $name {
            type Answer = $reply;

            fn into_request(self) -> Call {
                Call::$name(self)
            }

            fn response_from(reply: Reply<$file>) -> $reply {
                match reply {
                    Reply::$name(reply) => reply,
                    _ => unreachable!("a reply has the name of its call"),
                }
            }
        })*

    };
}

calls! { <File>
    /// Appends batches, in order. One result for each; a timeout for those that are not acknowledged by the deadline.
    Append(Vec<AppendItem>, Option<Monotonic>) -> Vec<AppendResult>;
    /// Plans one read outside a subscription, with all its aborted transactions.
    Read(Box<ReadItem>) -> Box<ReadResult<File>>;
    /// Makes a plan that a feed has put off. The flag says that the response has no records before it.
    Plan(Box<ReadItem>, bool) -> Box<ReadResult<File>>;
    /// Looks offsets up by timestamp. One result for each item.
    List(Vec<ListItem>) -> Vec<ListResult>;
    /// Looks offsets up by the time at which segments were last written to. One result for each item.
    Segments(Vec<SegmentsItem>) -> Vec<Result<Vec<Offset>, ErrorCode>>;
    /// Looks up where leader epochs end. One result for each item.
    EpochEnds(Vec<EpochEndItem>) -> Vec<EpochEndResult>;
    /// Advances log start offsets on all replicas. Returns the new start for each item.
    DeleteRecords(Vec<DeleteRecordsItem>) -> Vec<Result<Offset, ErrorCode>>;
    /// Writes markers that end transactions. One result for each, by the deadline if there is one.
    WriteMarkers(Vec<MarkerItem>, Option<MarkerTimes>, Option<Unposted>) -> Vec<Result<(), ErrorCode>>;
    /// Lists the active producers of partitions; `None` for a partition that is not here.
    Producers(Vec<PartitionKey>, Arc<Account>) -> Vec<Option<Vec<ProducerState>>>;
    /// Waits for those of these logs that are being opened. Returns the number of logs that are not open then.
    AwaitLogs(Vec<PartitionKey>) -> usize;

    /// Returns the remote segments of a partition. This call and the next two go to shard 0.
    GetRemoteHistory(PartitionKey, Freshness) -> HistoryResult;
    /// Appends records of one partition to the remote metadata topic, and reads them back.
    AppendRemoteRecords(Vec<RemoteRecord>) -> HistoryResult;
    /// Returns a few finished copies, if the cluster has any.
    SampleRemoteSegments -> Result<Vec<SampledSegment>, MetadataUnavailable>;

    /// Changes the partitions of a share session, and stores its acknowledgements.
    ChangeShareFeed(Arc<Session>, Box<SessionChanges>) -> ChangeErrors;
    /// Acquires records for a share session. It does not wait for any.
    AcquireShared(SessionId, Allowance) -> Acquisitions<File>;
    /// Counts the bytes that a share session could acquire, until there are so many.
    MeasureShared(SessionId, u64) -> u64;
    /// Finds the time of the oldest lock of a share session.
    OldestShareLock(SessionId) -> Option<Monotonic>;
    /// Tells why a group waits in those of the partitions that the shard leads, by their places in the list.
    ShareWaits(KafkaString, Vec<PartitionKey>) -> Vec<(usize, Option<QueueWait>)>;
    /// Counts the locks or the handovers that the step still waits for.
    DrainShares(Drain) -> u64;
    /// Forgets a share session.
    CloseShareFeed(SessionId, SessionEnd) -> ();
    /// Has these share partitions of a group compare their state with the stored one before they deliver again.
    CheckSharePartitions(KafkaString, Vec<PartitionKey>) -> ();

    /// Sends a request to the coordinator of a group. The reply may take minutes.
    Group(Box<GroupCall>) -> Box<group::Answer>;
    /// Lists the groups of every coordinator. One list for each coordinator.
    ListGroups(Box<RequestContext>, Box<ListGroupsRequest>, Arc<Account>) -> Vec<ListGroupsResponse>;
    /// Sends a request to the coordinator of a transactional id.
    Transaction(Box<TransactionCall>) -> Box<transaction::Answer>;
    /// Lists the transactions of every coordinator. Fails if one of them is still loading.
    ListTransactions(Box<ListFilter>, Arc<Account>) -> Result<Vec<TransactionState>, ErrorCode>;
    /// Sends a request to the coordinator of a partition of `__share_group_state`.
    ShareState(PartitionIndex, Box<share_state::Request>) -> share_state::Answer;

    /// Creates topics. This call and the other metadata changes go to the control thread.
    CreateTopics(Arc<CreateTopicsRequest>) -> Changed<Vec<TopicAnswer<CreatedTopic>>>;
    /// Creates topics with default settings because a client named them.
    AutoCreateTopics(Vec<String>) -> Changed<Vec<TopicAnswer<CreatedTopic>>>;
    /// Creates topics that the broker itself needs. A topic that exists or is pending may get no result.
    CreateOwnTopics(Vec<CreatableTopic>) -> Changed<Vec<TopicAnswer<CreatedTopic>>>;
    /// Creates an internal topic unless it exists.
    CreateInternalTopic(&'static str) -> Changed<()>;
    /// Removes topics, each by name or by id. The number is the request's `timeout_ms`.
    DeleteTopics(Vec<(Option<String>, TopicId)>, i32, Witness) -> Changed<Vec<TopicDeletion>>;
    /// Adds partitions to topics.
    CreatePartitions(Arc<CreatePartitionsRequest>, Witness) -> Changed<Vec<TopicAnswer<()>>>;
    /// Replaces all settings of resources.
    AlterConfigs(AlterConfigsRequest, Witness) -> Changed<Vec<Result<(), ApiError>>>;
    /// Changes single settings of resources.
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest, Witness) -> Changed<Vec<Result<(), ApiError>>>;
    /// Adds access control lists.
    CreateAcls(Vec<Acl>) -> Changed<Vec<Result<(), ApiError>>>;
    /// Removes the access control lists that filters select. Returns those of each filter, up to so many bytes.
    DeleteAcls(Vec<AclFilter>, usize) -> Changed<Vec<Result<Vec<Acl>, ApiError>>>;
    /// Finalizes levels of features; all of them or none. The flag says that they are only validated.
    UpdateFeatures(Vec<FeatureUpdate>, bool) -> Changed<Vec<Result<(), ApiError>>>;
    /// Sets and deletes credentials of users for SCRAM.
    AlterScramCredentials(Arc<AlterUserScramCredentialsRequest>, Witness)
        -> Changed<Vec<(KafkaString, Result<(), ApiError>)>>;
    /// Sets and removes quotas of clients.
    AlterClientQuotas(AlterClientQuotasRequest, Witness) -> Changed<Vec<AlteredQuotas>>;
    /// Charges a client's usage to its quota.
    Charge(ClientLimit, f64) -> Granted;
    /// Charges partition mutations of the given sizes to a quota, and returns which are permitted. The flag says
    /// whether any may be rejected.
    Permit(ClientLimit, Vec<u32>, bool) -> Permits;
    /// Creates, renews or expires a delegation token. Returns its new state.
    ChangeToken(TokenChange) -> Changed<Result<DelegationTokenRecord, ErrorCode>>;
    /// Reserves a block of producer ids.
    AllocateProducerIds -> Changed<ProducerIdBlock>;
    /// Hands a client's request, header included, to the controllers of the cluster, with the client's address.
    /// The flag is raised when the client has gone.
    Forward(Bytes, IpAddr, Arc<Principal>, Arc<AtomicBool>) -> Result<Option<ForwardedAnswer>, ErrorCode>;
    /// Has the controllers change in-sync replicas.
    AlterPartition(AlterPartitionRequest) -> Changed<AlterPartitionResponse>;
    /// Has the controller of this process decide on a request of this version about brokers or partitions.
    Decide(Box<controller::Request>, i16, Sender) -> Changed<Box<controller::Response>>;
    /// Describes the quorum that this node leads, in this version.
    DescribeQuorum(DescribeQuorumRequest, i16) -> DescribeQuorumResponse;
    /// Waits until the newest catalog has all that the active controller has committed. False if it gives up.
    CatchUp -> bool;
    /// Deletes the logs that a new state of the metadata no longer has. [`Publish`] follows.
    DeleteLogs(Arc<Catalog>, Arc<MetadataDelta>) -> ();
    /// Applies a new catalog and its delta: opens the new partitions, and drops those that are gone.
    Publish(Arc<Catalog>, Arc<MetadataDelta>) -> ();

    /// Reports that a bearer token names a key that this listener lacks. Goes to shard 0, or for a controller listener
    /// to the control thread. The reply follows the refresh of the keys.
    RenewTokenKeys(usize) -> ();
    /// Installs the keys that verify bearer tokens on a listener.
    TakeTokenKeys(usize, Arc<KeySet>) -> ();

    /// Installs the facts of the start. They come before the first catalog.
    TakeStartFacts(Arc<StartFacts>, Arc<NodeShared>) -> ();
    /// Has the control thread open the metadata log and start the roles of the node. The epoch is that of the last
    /// registration, if the last run ended cleanly. Returns the names and addresses of the controller listeners.
    Join(MetaProperties, Option<BrokerEpoch>) -> Result<(Vec<(String, Vec<SocketAddr>)>, bool), StartError>;
    /// Waits for an error of the quorum or the membership that needs an operator.
    AwaitFailure -> String;
    /// Has the controllers move this broker's leaderships to others.
    Leave -> ();
    /// Closes the metadata log. Returns its offsets, and the epoch of this broker's registration.
    CloseMetadataLog -> io::Result<(CheckpointOffsets, BrokerEpoch)>;
    /// Has the control thread ping these nodes, until the deadline at most. Any suspicion arrives before the reply.
    CheckNodes(BTreeSet<NodeId>, Monotonic) -> ();
    /// Has the control thread tell the voters that these partitions have writes with `acks=1`, and those no longer.
    ReportWrites(Vec<PartitionKey>, Vec<PartitionKey>) -> ();
    /// Shows that the shard runs.
    Ping -> ();

    /// Returns the ends of those of these logs that the shard has.
    ReportLogs(Vec<PartitionKey>) -> Vec<controller::log_reports::LogReport>;
    /// Returns the recent load of the shard's logs.
    GetLoads -> Vec<(PartitionKey, u64)>;
    /// Returns the checkpoint offsets of those of the shard's logs that these files list.
    GetCheckpointOffsets(CheckpointScope) -> Vec<CheckpointOffsets>;
    /// Writes the checkpoint files of one data directory. Goes to shard 0.
    WriteCheckpoints(DiskId, CheckpointScope) -> Result<(), CheckpointError>;
    /// Lowers the checkpoints that lie beyond the ends of these logs of one data directory. Goes to shard 0.
    LowerCheckpoints(DiskId, Vec<(LogName, Offset)>) -> io::Result<()>;
    /// Queues or cancels the move of a log to a data directory, with the rate of a balance.
    MoveLog(PartitionKey, DiskId, Option<u64>) -> Result<(), MoveError>;
    /// Carries out a queued move.
    RunMove(MoveId) -> ();
    /// Returns the counters that the console of another broker charts.
    PeerCounters -> Box<ShardCounters>;
    /// Returns the timestamp of the first record at or after each offset; `None` for a partition that is not here.
    RecordTimes(Vec<(PartitionKey, Offset)>) -> Vec<Option<Timestamp>>;
    /// Returns the shard's traffic and load in the last seconds.
    RecentRates -> Rates;
    /// Returns the recent traffic of the partitions that the shard has served.
    PartitionTraffic -> Vec<(PartitionKey, Traffic)>;
    /// Closes the connections whose certificates a key rotation has retired.
    CloseUntrusted -> ();
    /// Closes the connections of clients that have logged in by these passwords of a user, but not that of the origin.
    /// Returns their number, and that of the followers, which stay.
    CloseRevoked(KafkaString, Vec<Hash>, Origin) -> [usize; 2];
    /// Returns how close the shard is to its limits.
    MeasureUsage -> Box<Usage>;
    /// Whether the shard cannot read the remote store, or the list of remote segments.
    RemoteReadsFail -> bool;
    /// Asks shard 0 why the remote store has not passed its check since the start.
    FirstStoreFailure -> Option<String>;
    /// Returns the brokers that have fetched a partition that the shard leads.
    FetchingFollowers -> BTreeSet<NodeId>;
    /// Logs the shard's statistics.
    LogStats -> ();
    /// Answers the requests in progress, then ends every connection.
    StopServing -> ();
    /// Finishes all appends, syncs everything and closes the logs. The errors name what could not be synced.
    CloseLogs -> (Vec<CheckpointOffsets>, Vec<CloseError>);
}

/// A call that is being served.
pub(crate) type ServingCall<File> = Pin<Box<dyn Future<Output = Reply<File>>>>;

/// Gets the reply to a call that is in progress.
type ReplySlot<File> = Rc<Slot<Reply<File>>>;

/// Serves the calls of a shard to itself.
type LocalServer<File> = Box<dyn Fn(Call) -> ServingCall<File>>;

/// The calls that one shard makes.
pub(crate) struct Calls<S: ShardSys> {
    sys: S,
    outbox: Rc<Outbox<S>>,
    local_server: OnceCell<LocalServer<S::File>>,
    next: Cell<u64>,
    calls: RefCell<IdMap<u64, ReplySlot<S::File>>>,
}

impl<S: ShardSys> Calls<S> {
    pub(crate) fn new(sys: S, outbox: Rc<Outbox<S>>) -> Self {
        Self { sys, outbox, local_server: OnceCell::new(), next: Cell::new(0), calls: RefCell::default() }
    }

    /// The services that answer calls are built on the shard, so the node sets this afterwards.
    pub(crate) fn serve_locally_with(&self, server: impl Fn(Call) -> ServingCall<S::File> + 'static) {
        assert!(self.local_server.set(Box::new(server)).is_ok(), "a shard is set up once");
    }

    fn number(&self) -> u64 {
        let number = self.next.get();
        self.next.set(number + 1);
        number
    }

    /// Sends a call at the first poll, and waits for its reply.
    pub(super) async fn call<Q: TypedRequest<Call, Reply<S::File>>>(&self, to: ShardId, call: Q) -> Q::Answer {
        if to == self.sys.shard() {
            let serve = self.local_server.get().expect("a shard is set up before its first call");
            return Q::response_from(serve(call.into_request()).await);
        }
        let ticket = self.number();
        let slot = Rc::new(Slot::default());
        self.calls.borrow_mut().insert(ticket, Rc::clone(&slot));
        self.outbox.post(to, Mail::Call(Ticket(ticket), self.sys.scheduler().class(), call.into_request()));
        Q::response_from(slot.take().await)
    }

    /// Delivers a reply to the task that waits for it.
    pub(crate) fn replied(&self, ticket: Ticket, reply: Reply<S::File>) {
        let slot = self.calls.borrow_mut().remove(&ticket.0).expect("a reply answers a call");
        slot.fill(reply);
    }
}
