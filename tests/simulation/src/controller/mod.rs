//! A model of Kafka's controllers. It speaks their protocol, decides as they do, and can inject faults.
//!
//! Brokers find the active controller, follow the metadata log, register, send heartbeats and change ISRs, all as with
//! Apache Kafka 4.3. The controllers are not under test, so their state survives every fault. Requests that break the
//! protocol's rules are recorded in [`Controller::faults`].
//!
//! | file | job |
//! | --- | --- |
//! | `state` | the log, its images, and what is committed |
//! | `log` | batches, the snapshot, where a follower stands |
//! | `fetch` | Fetch and FetchSnapshot |
//! | `brokers` | registration, heartbeats, sessions |
//! | `partitions`, `partition_change` | elections, ISR and eligible replicas |
//! | `topics` | topics, elections on request, producer ids |

mod brokers;
mod fetch;
mod log;
mod partition_change;
mod partitions;
mod state;
mod topics;

use std::cell::{Cell, RefCell};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{Monotonic, NodeId, Offset, PartitionIndex};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::messages::{
    AllocateProducerIdsResponse, AlterPartitionResponse, ApiVersionsResponse, AssignReplicasToDirsResponse,
    BrokerHeartbeatResponse, BrokerRegistrationResponse, ElectLeadersResponse, EnvelopeRequest, EnvelopeResponse,
    FetchRequest, api_versions_response,
};
use corelane_core::protocol::records::PartitionChangeRecord;
use corelane_core::protocol::{ApiKey, ErrorCode, Message, Request};
use corelane_server::sys::Sys as _;

use crate::changes::Changes;
use crate::executor::{Executor, Group};
use crate::machine::{Machine, Simulation};
use crate::random::Random;
use crate::requests::{MalformedRequest, ReceivedRequest, Served};
use crate::sys::SimulatedSys;
pub use brokers::SESSION_MS;
use fetch::Fetched;
pub use state::LISTENER;
use state::State;

const PORT: u16 = 9093;
/// `metadata.max.idle.interval.ms`.
const IDLE_MS: u64 = 500;

/// The APIs that the controllers serve, with the versions of Kafka 4.3.
const SERVED: [(ApiKey, i16, i16); 12] = [
    (ApiKey::Fetch, 4, 18),
    (ApiKey::ApiVersions, 0, 4),
    (ApiKey::CreateTopics, 2, 7),
    (ApiKey::DeleteTopics, 1, 6),
    (ApiKey::ElectLeaders, 0, 2),
    (ApiKey::AlterPartition, 2, 3),
    (ApiKey::Envelope, 0, 0),
    (ApiKey::FetchSnapshot, 0, 1),
    (ApiKey::BrokerRegistration, 0, 4),
    (ApiKey::BrokerHeartbeat, 0, 2),
    (ApiKey::AllocateProducerIds, 0, 0),
    (ApiKey::AssignReplicasToDirs, 0, 0),
];

/// A request that no broker may send to a controller.
#[derive(Debug, thiserror::Error)]
enum BadRequest {
    #[error(transparent)]
    Malformed(#[from] MalformedRequest),
    #[error("a controller was asked for {}", .0.name())]
    Unsupported(ApiKey),
}

/// Delays and losses that the controllers inject.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conduct {
    /// Longest wait before an answer is sent.
    pub answer_ms_max: u64,
    /// Answers out of a thousand that are lost with their connection, though the request was carried out.
    pub lost_answers_per_mille: u64,
    /// Longest time before an appended record is committed.
    pub commit_ms_max: u64,
}

/// The controllers of a cluster. Clones share their state.
#[derive(Clone)]
pub struct Controller(Rc<Inner>);

struct Inner {
    executor: Executor,
    machines: Vec<Machine>,
    state: RefCell<State>,
    /// Changes of the state.
    changes: Changes,
    conduct: Cell<Conduct>,
    random: RefCell<Random>,
}

impl Controller {
    /// Starts so many controllers, each on a machine of its own.
    #[must_use]
    pub fn start(simulation: &Simulation, cluster_id: &str, count: usize) -> Self {
        let machines: Vec<Machine> =
            (0..count).map(|number| simulation.machine(&format!("controller {number}"))).collect();
        let addresses = machines.iter().map(|machine| SocketAddr::new(machine.address(), PORT)).collect();
        let (seed, executor) = (simulation.seed(), simulation.executor.clone());
        let controller = Self(Rc::new(Inner {
            state: RefCell::new(State::new(cluster_id, addresses, Random::new(seed, "controller"))),
            machines,
            changes: Changes::new(&executor),
            conduct: Cell::default(),
            random: RefCell::new(Random::new(seed, "conduct of the controller")),
            executor,
        }));
        controller.change_leader(0, false);
        for (index, machine) in controller.0.machines.iter().enumerate() {
            let controller = controller.clone();
            machine.start(1, move |sys| controller.clone().run(sys, index));
        }
        controller
    }

    /// Where they listen, as `controller.quorum.bootstrap.servers` has it.
    #[must_use]
    pub fn bootstrap_servers(&self) -> String {
        self.addresses().iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }

    /// Where they listen.
    #[must_use]
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.0.state.borrow().addresses.clone()
    }

    /// Where the active one listens.
    #[must_use]
    pub fn active_address(&self) -> SocketAddr {
        let state = self.0.state.borrow();
        state.addresses[state.active]
    }

    /// Their machines.
    #[must_use]
    pub fn machines(&self) -> &[Machine] {
        &self.0.machines
    }

    /// Sets their delays and losses from now on.
    pub fn behave(&self, conduct: Conduct) {
        self.0.conduct.set(conduct);
    }

    /// Makes one of them the leader of a new epoch. If it `forgets`, uncommitted records are lost.
    pub fn change_leader(&self, index: usize, forgets: bool) {
        self.0.executor.trace(format_args!("controller {index} leads, and forgets what was not committed: {forgets}"));
        self.0.state.borrow_mut().lead(index, forgets, self.0.executor.now());
        self.commit_soon();
        self.0.changes.announce();
    }

    /// Makes a snapshot and removes the log below it.
    pub fn take_snapshot(&self) {
        self.0.state.borrow_mut().take_snapshot(self.0.executor.now());
    }

    /// Elects the preferred replica of each partition where possible.
    pub fn prefer_first_replicas(&self) {
        let mut state = self.0.state.borrow_mut();
        let records = state.prefer_first();
        state.append(records, self.0.executor.now());
        drop(state);
        self.commit_soon();
        self.0.changes.announce();
    }

    /// Makes a broker the leader of a partition, like a reassignment followed by a preferred election.
    ///
    /// # Panics
    /// If there is no such topic.
    pub fn appoint_leader(&self, (topic, index): (&str, i32), leader: NodeId) {
        self.0.executor.trace(format_args!("broker {leader} is to lead {topic}-{index}"));
        let mut state = self.0.state.borrow_mut();
        let topic_id = state.image.topic(topic).expect("the topic exists").id;
        let change =
            PartitionChangeRecord { topic_id, partition_id: PartitionIndex(index), leader, ..Default::default() };
        let end_offset = state.append(vec![change.into()], self.0.executor.now());
        state.commit(end_offset, self.0.executor.now());
        drop(state);
        self.0.changes.announce();
    }

    /// Rejects every registration from a machine as a duplicate. Kafka would accept it once the session of the broker
    /// with that id has ended, which is the same as a broker that has lost its disk.
    pub fn refuse_registrations_from(&self, machine: IpAddr) {
        self.0.state.borrow_mut().refused_host = Some(machine.to_string());
    }

    /// Whether every live broker has said that it has applied the metadata below an offset.
    #[must_use]
    pub fn is_applied_below(&self, end: Offset) -> bool {
        let state = self.0.state.borrow();
        state.sessions.iter().all(|(id, session)| !state.is_active(*id) || session.applied_offset + 1 >= end.0)
    }

    /// The cluster as it is committed.
    #[must_use]
    pub fn image(&self) -> MetadataImage {
        self.0.state.borrow().committed.clone()
    }

    /// Notes that a broker's process ended without a clean stop, so that the model notices if the next one reports a
    /// clean stop.
    pub fn note_unclean_stop(&self, broker: NodeId) {
        let mut state = self.0.state.borrow_mut();
        let epoch = state.image.broker(broker).map(|broker| broker.broker_epoch);
        if let Some(epoch) = epoch {
            state.unclean_epochs.insert(broker, epoch);
        }
    }

    /// The protocol violations of brokers so far.
    #[must_use]
    pub fn faults(&self) -> Vec<String> {
        let mut faults = self.0.state.borrow().faults.clone();
        faults.sort();
        faults.dedup();
        faults
    }

    /// Resolves once the committed image satisfies `is_so`.
    pub async fn until(&self, mut is_so: impl FnMut(&MetadataImage) -> bool) {
        self.wait(None, |state| is_so(&state.committed).then_some(())).await;
    }

    async fn run(self, sys: SimulatedSys, index: usize) {
        let address = self.0.state.borrow().addresses[index];
        let listener = sys.listen(address).expect("the address is free");
        sys.spawn("duties of the controller", self.clone().do_duties(sys.clone(), index));
        loop {
            let Ok((socket, _peer)) = sys.accept(&listener).await else { return };
            let Ok(connection) = sys.adopt(socket) else { continue };
            sys.spawn("connection of the controller", self.clone().serve(Served::new(&sys, connection), index));
        }
    }

    /// The periodic work of the active controller.
    async fn do_duties(self, sys: SimulatedSys, index: usize) {
        loop {
            sys.sleep_until(sys.now().plus_ms(IDLE_MS)).await;
            if self.0.state.borrow().active == index {
                self.0.state.borrow_mut().fence_silent(sys.now());
                self.0.state.borrow_mut().tick(sys.now());
                self.commit_soon();
                self.0.changes.announce();
            }
        }
    }

    async fn serve(self, mut connection: Served, index: usize) {
        loop {
            let received = match connection.next().await {
                Ok(Some(received)) => received,
                Ok(None) => return,
                Err(fault) => return self.0.state.borrow_mut().fault(fault.to_string()),
            };
            let answer = match Box::pin(self.answer(&received, index)).await {
                Ok(Some(answer)) => answer,
                Ok(None) => return,
                Err(fault) => return self.0.state.borrow_mut().fault(fault.to_string()),
            };
            let conduct = self.0.conduct.get();
            let wait_ms = self.draw_ms(conduct.answer_ms_max);
            if wait_ms > 0 {
                self.0.executor.sleep_ms(wait_ms).await;
            }
            let is_lost = self.0.random.borrow_mut().chance(conduct.lost_answers_per_mille);
            if is_lost || connection.respond(answer).await.is_err() {
                return;
            }
        }
    }

    fn draw_ms(&self, ms_max: u64) -> u64 {
        if ms_max == 0 { 0 } else { self.0.random.borrow_mut().below(ms_max + 1) }
    }

    /// The answer to a request; `None` if the connection ends instead.
    async fn answer(&self, received: &ReceivedRequest, index: usize) -> Result<Option<Bytes>, BadRequest> {
        /// Decides and waits for the commit. Responds with NOT_CONTROLLER if the leader changes before that.
        macro_rules! decide {
            ($response:ident, $decide:expr) => {{
                let not_active = || $response { error_code: ErrorCode::NOT_CONTROLLER, ..Default::default() };
                received.answer(&self.decide(received, index, $decide).await?.unwrap_or_else(not_active))
            }};
        }
        let answer = match received.api {
            ApiKey::ApiVersions => received.answer(&self.versions()),
            ApiKey::Fetch => return self.fetch(received, index).await.map(Some),
            ApiKey::FetchSnapshot => {
                let request = received.decode()?;
                received.answer(&self.0.state.borrow().fetch_snapshot(index, &request))
            }
            ApiKey::BrokerRegistration => decide!(BrokerRegistrationResponse, |state, request, now| {
                match state.register(request, now) {
                    Ok(broker_epoch) => BrokerRegistrationResponse { broker_epoch, ..Default::default() },
                    Err(code) => BrokerRegistrationResponse { error_code: code, ..Default::default() },
                }
            }),
            ApiKey::BrokerHeartbeat => decide!(BrokerHeartbeatResponse, |state, request, now| {
                let failed = |code: ErrorCode| BrokerHeartbeatResponse { error_code: code, ..Default::default() };
                state.heartbeat(request, now).unwrap_or_else(failed)
            }),
            ApiKey::AlterPartition => decide!(AlterPartitionResponse, |state, request, now| {
                let (records, response) = state.alter_partitions(request);
                state.append(records, now);
                response
            }),
            ApiKey::AssignReplicasToDirs => decide!(AssignReplicasToDirsResponse, |state, request, now| {
                let (records, response) = state.assign_directories(request);
                state.append(records, now);
                response
            }),
            ApiKey::AllocateProducerIds => decide!(AllocateProducerIdsResponse, |state, request, now| {
                let (records, response) = state.allocate_producer_ids(request);
                state.append(records, now);
                response
            }),
            ApiKey::ElectLeaders => decide!(ElectLeadersResponse, |state, request, now| {
                let (records, response) = state.elect_leaders(request);
                state.append(records, now);
                response
            }),
            ApiKey::CreateTopics => {
                let decided = self.decide(received, index, |state, request, now| {
                    let (records, response) = state.create_topics(request);
                    state.append(records, now);
                    response
                });
                return Ok(decided.await?.map(|response| received.answer(&response)));
            }
            ApiKey::DeleteTopics => {
                let decided = self.decide(received, index, |state, request, now| {
                    let (records, response) = state.delete_topics(request);
                    state.append(records, now);
                    response
                });
                return Ok(decided.await?.map(|response| received.answer(&response)));
            }
            ApiKey::Envelope => {
                let envelope: EnvelopeRequest = received.decode()?;
                let inner = ReceivedRequest::parse(envelope.request_data)?;
                let response_data = Box::pin(self.answer(&inner, index)).await?;
                let error = if response_data.is_some() { ErrorCode::NONE } else { ErrorCode::NOT_CONTROLLER };
                received.answer(&EnvelopeResponse { response_data, error_code: error })
            }
            other => return Err(BadRequest::Unsupported(other)),
        };
        Ok(Some(answer))
    }

    /// Runs a decision on the active controller. Resolves once its log up to that point is committed; `None` if this
    /// controller is not active, or no longer.
    async fn decide<R: Request, M: Message>(
        &self,
        received: &ReceivedRequest,
        index: usize,
        decide: impl FnOnce(&mut State, &R, Monotonic) -> M,
    ) -> Result<Option<M>, BadRequest> {
        let request: R = received.decode()?;
        if self.0.state.borrow().active != index {
            return Ok(None);
        }
        let (response, end_offset, epoch) = {
            let mut state = self.0.state.borrow_mut();
            let response = decide(&mut state, &request, self.0.executor.now());
            (response, state.log.end_offset(), state.epoch)
        };
        self.0.executor.trace(format_args!("controller {index}: {request:?}: {response:?}"));
        self.commit_soon();
        self.0.changes.announce();
        let is_committed = self.wait(None, |state| {
            (state.epoch != epoch || state.high_watermark >= end_offset).then_some(state.epoch == epoch)
        });
        Ok(is_committed.await.filter(|is_committed| *is_committed).map(|_| response))
    }

    async fn fetch(&self, received: &ReceivedRequest, index: usize) -> Result<Bytes, BadRequest> {
        let request: FetchRequest = received.decode()?;
        self.0.state.borrow_mut().check_follower(&request);
        let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0);
        let mut latest = None;
        let ready = self.wait(Some(self.0.executor.now().plus_ms(wait_ms)), |state| {
            match state.fetch(index, received.version, &request) {
                Fetched::Now(response) => Some(response),
                Fetched::Later(response) => {
                    latest = Some(response);
                    None
                }
            }
        });
        let ready = ready.await;
        Ok(received.answer(&ready.or(latest).expect("one of them is there")))
    }

    async fn wait<T>(&self, deadline: Option<Monotonic>, mut ready: impl FnMut(&State) -> Option<T>) -> Option<T> {
        self.0.changes.wait(deadline, || ready(&self.0.state.borrow())).await
    }

    /// Schedules the commit of everything that is in the log now.
    fn commit_soon(&self) {
        let (end_offset, epoch, high_watermark) = {
            let state = self.0.state.borrow();
            (state.log.end_offset(), state.epoch, state.high_watermark)
        };
        if end_offset == high_watermark {
            return;
        }
        let wait_ms = self.draw_ms(self.0.conduct.get().commit_ms_max);
        let controller = self.clone();
        self.0.executor.after(Group::TEST, wait_ms * 1_000_000, move || {
            let mut state = controller.0.state.borrow_mut();
            if state.epoch == epoch {
                state.commit(end_offset, controller.0.executor.now());
                drop(state);
                controller.0.changes.announce();
            }
        });
    }

    fn versions(&self) -> ApiVersionsResponse {
        let version = |(api, min_version, max_version): (ApiKey, i16, i16)| api_versions_response::ApiVersion {
            api_key: api as i16,
            min_version,
            max_version,
        };
        let state = self.0.state.borrow();
        let finalized =
            state.committed.features.iter().map(|(name, level)| api_versions_response::FinalizedFeatureKey {
                name: name.clone().into(),
                max_version_level: *level,
                min_version_level: *level,
            });
        ApiVersionsResponse {
            api_keys: SERVED.into_iter().map(version).collect(),
            finalized_features_epoch: state.high_watermark,
            finalized_features: finalized.collect(),
            ..Default::default()
        }
    }
}
