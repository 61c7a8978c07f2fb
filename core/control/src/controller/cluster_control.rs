//! The active controller's decisions on brokers and partitions.
//!
//! Only sessions, timers and reports of logs live here. All else is in the image. The log may split the records of a
//! decision anywhere, and may drop its tail. Each decision therefore orders its records so that a repetition completes
//! it.

use std::collections::BTreeSet;

use corelane_core::base::{Monotonic, NodeId};
use corelane_core::compact::CompactCollect;
use corelane_core::failover::{Evidence, Suspicion};
use corelane_core::limits::{PERIODIC_ELECTIONS_MAX, PERIODIC_ELECTIONS_PAUSE_MS, QUEUE_REFUSAL_WARNING_MS};
use corelane_core::metadata::healing::DIVERGED;
use corelane_core::metadata::{BrokerRegistration, ELR_VERSION, MetadataImage, MetadataRecord};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse, ElectLeadersRequest};
use corelane_core::replication::PartitionKey;

use super::known_logs::KnownLogs;
use super::partition_change::is_unclean;
use super::requests::{Context, Request, Response, Sender};
use super::sessions::{Sessions, registered};
use super::suspects::Suspects;
use super::{
    alter_partition, directories, diverged, elections, floor, heartbeats, old_nodes, producer_ids, queues,
    reassignment, registration, silence, unclean,
};

/// Sessions are checked this many times in their timeout, and also when one ends.
const CHECKS_PER_SESSION: u64 = 8;

/// Elections of a leader from outside the ISR since the controller became active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ElectionCounts {
    pub unclean: u64,
    pub from_elr: u64,
}

#[derive(Clone, Debug)]
pub struct ClusterControl {
    cluster_id: String,
    sessions: Sessions,
    suspects: Suspects,
    logs: KnownLogs,
    /// The warnings of the last decision.
    warnings: Vec<String>,
    next_refusal_warning: Monotonic,
    next_check: Monotonic,
    preferred_elections: Option<Periodic>,
    unclean_elections: Periodic,
    /// A broker has registered its directories again, so a partition without a leader may have a candidate now.
    has_new_candidates: bool,
    expired_sessions: u64,
    elections: ElectionCounts,
    /// The brokers that this controller has seen run since its last unclean election.
    witnessed: BTreeSet<NodeId>,
}

impl ClusterControl {
    /// Takes over the cluster. Each unfenced broker gets a full session.
    ///
    /// # Panics
    /// If the settings are not those of a controller.
    #[must_use]
    pub fn activate(cluster_id: &str, context: &Context<'_>) -> Self {
        let config = context.config.controller.as_ref().expect("only a controller is activated");
        let periodic = |interval_ms| Periodic { interval_ms, due: context.now.plus_ms(interval_ms) };
        Self {
            cluster_id: cluster_id.to_owned(),
            sessions: Sessions::new(context, config.session_timeout_ms),
            suspects: Suspects::inherited(context, config.session_timeout_ms),
            logs: KnownLogs::new(context, config.session_timeout_ms),
            warnings: Vec::new(),
            next_refusal_warning: context.now,
            next_check: context.now,
            preferred_elections: config.preferred_election_interval_ms.map(periodic),
            unclean_elections: periodic(config.unclean_election_interval_ms),
            has_new_candidates: false,
            expired_sessions: 0,
            elections: ElectionCounts::default(),
            witnessed: running(context.image).collect_set(),
        }
    }

    /// Decides a request. The response may be sent once the records, and all before them, are committed.
    pub fn decide(
        &mut self,
        context: &Context<'_>,
        request: Request,
        version: i16,
        sender: Sender,
    ) -> (Vec<MetadataRecord>, Response) {
        fn answer<R>(
            (records, response): (Vec<MetadataRecord>, R),
            wrap: fn(R) -> Response,
        ) -> (Vec<MetadataRecord>, Response) {
            (records, wrap(response))
        }
        let context = &Context { suspects: &self.suspects.ids(), ..*context };
        let (records, response) = match request {
            Request::BrokerRegistration(request) => {
                answer(self.register(context, request, version, sender), Response::BrokerRegistration)
            }
            Request::BrokerHeartbeat(request) => {
                self.logs.note_heartbeat(context, &request);
                answer(heartbeats::heartbeat(context, &mut self.sessions, request, sender), Response::BrokerHeartbeat)
            }
            Request::AlterPartition(request) => {
                answer(alter_partition::alter_partition(context, request, version), Response::AlterPartition)
            }
            Request::AllocateProducerIds(request) => {
                answer(producer_ids::allocate(context.image, &request), Response::AllocateProducerIds)
            }
            Request::AssignReplicasToDirs(request) => {
                self.warnings.extend(unclean::uncompared_warning(context.image, request.broker_id, false));
                answer(directories::assign_replicas(context, &request), Response::AssignReplicasToDirs)
            }
            Request::LogReports(request) => answer(
                unclean::take_reports(context, &mut self.logs, &mut self.warnings, &request),
                Response::LogReports,
            ),
            Request::ElectLeaders(request) => {
                answer(elections::elect_leaders(context, &self.logs, request), Response::ElectLeaders)
            }
            Request::AlterPartitionReassignments(request) => {
                answer(reassignment::alter(context, request), Response::AlterPartitionReassignments)
            }
            Request::ListPartitionReassignments(request) => {
                (Vec::new(), Response::ListPartitionReassignments(reassignment::list(context.image, request)))
            }
            Request::UnregisterBroker(request) => {
                answer(registration::unregister_broker(context, &request), Response::UnregisterBroker)
            }
            Request::ControllerRegistration(request) => {
                self.warnings.extend(old_nodes::controller_warning(&request));
                self.warnings.extend(queues::controller_warning(context.image, &request));
                self.warnings.extend(super::protection::controller_warning(context.image, &request));
                answer(registration::register_controller(context.image, request), Response::ControllerRegistration)
            }
        };
        self.note_elections(context, &records);
        (records, response)
    }

    /// Takes over the records of an administrative decision that a clone has made on an `earlier` image. Returns false
    /// if they are out of date.
    ///
    /// Only the requests of nodes and the timers may have changed the image since then. They change registrations, the
    /// state of partitions, the list of diverged ones, and the next producer id.
    pub fn adopt(&mut self, context: &Context<'_>, earlier: &MetadataImage, records: &[MetadataRecord]) -> bool {
        let image = context.image;
        let still_fits = |record: &MetadataRecord| {
            let MetadataRecord::PartitionChange(change) = record else { return true };
            let [then, now] =
                [earlier, image].map(|it| it.topic_by_id(change.topic_id)?.partition(change.partition_id));
            then == now
        };
        let has_same_nodes = || earlier.brokers == image.brokers && earlier.controllers().eq(image.controllers());
        let has_same_list = earlier.operations().get(DIVERGED) == image.operations().get(DIVERGED);
        let is_current = records.is_empty() || (has_same_nodes() && has_same_list && records.iter().all(still_fits));
        if is_current {
            self.note_elections(context, records);
        }
        is_current
    }

    fn register(
        &mut self,
        context: &Context<'_>,
        request: BrokerRegistrationRequest,
        version: i16,
        sender: Sender,
    ) -> (Vec<MetadataRecord>, BrokerRegistrationResponse) {
        let id = request.broker_id;
        let has_crashed = registered(context.image, id, request.previous_broker_epoch).is_none();
        let is_repeated = registration::same_incarnation(context.image, &request).is_some();
        let is_warning_due = !is_repeated && self.next_refusal_warning <= context.now;
        let refusal = is_warning_due.then(|| registration::refusal(context.image, &request, sender)).flatten();
        let decided =
            registration::register_broker(context, &self.cluster_id, &mut self.sessions, request, version, sender);
        match decided.1.error_code {
            ErrorCode::NONE if is_repeated => {
                self.has_new_candidates = true;
                self.next_check = context.now;
            }
            ErrorCode::NONE => {
                self.logs.note_start(id, context.now);
                self.warnings.extend(unclean::uncompared_warning(context.image, id, has_crashed));
                self.warnings.extend(queues::return_warning(context.image, id));
            }
            ErrorCode::UNSUPPORTED_VERSION if refusal.is_some() => {
                self.next_refusal_warning = context.now.plus_ms(QUEUE_REFUSAL_WARNING_MS);
                self.warnings.extend(refusal);
            }
            _ => {}
        }
        decided
    }

    /// Whether an unclean election of this request would fail only because a running replica is not ready.
    #[must_use]
    pub fn awaits_replica(&self, context: &Context<'_>, request: &ElectLeadersRequest) -> bool {
        elections::awaits_replica(context, &self.logs, request)
    }

    /// The warnings about unclean elections and about nodes that lack a feature. Take them after each decision.
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    /// Notes evidence against a broker, so that a new process on its directories may register at once.
    pub fn suspect(&mut self, context: &Context<'_>, broker: &BrokerRegistration) {
        let timeout_ms = self.sessions.timeout_ms();
        let session = self.sessions.of(context.image, broker);
        session.is_suspected = true;
        if let Some(contact) = session.contact.filter(|_| !broker.fenced) {
            self.suspects.add(broker.broker_id, contact.plus_ms(timeout_ms));
        }
    }

    /// Fences a broker before the end of its session, unless it is silent and [keeps](silence) something. `written` is
    /// its report of writes. Only clean elections follow.
    pub fn fence_early(
        &mut self,
        context: &Context<'_>,
        lost: Suspicion,
        written: Option<&BTreeSet<PartitionKey>>,
    ) -> Vec<MetadataRecord> {
        // Silence is often a mistake. Without an ELR, the last member of a shrunken ISR leads even after a power loss.
        // Nor may a live broker leave its partitions to one that is dead.
        let is_enough = lost.evidence == Some(Evidence::Closed)
            || (context.image.feature_level(ELR_VERSION) > 0 && !self.sessions.is_another_overdue(context, lost.node));
        let broker = registered(context.image, lost.node, lost.broker_epoch);
        let Some(broker) = broker.filter(|broker| is_enough && !broker.fenced) else { return Vec::new() };
        self.suspect(context, broker);
        let context = &Context { suspects: &self.suspects.ids(), ..*context };
        let is_silent = lost.evidence != Some(Evidence::Closed);
        let partly = is_silent.then(|| silence::move_partly(context, lost.node, written)).flatten();
        let records = partly.unwrap_or_else(|| {
            self.logs.end_start(broker.broker_id);
            self.expired_sessions += 1;
            heartbeats::fence_silent(context, broker)
        });
        self.note_elections(context, &records);
        records
    }

    /// Does one piece of the work that is due: first fencing, one broker at a time, and then elections. Call it again
    /// with the next image for as long as it returns records.
    pub fn tick(&mut self, context: &Context<'_>) -> Vec<MetadataRecord> {
        self.logs.prune(context.image);
        self.witnessed.retain(|id| context.image.broker(*id).is_some());
        self.witnessed.extend(running(context.image));
        if self.suspects.expire(context.now) {
            self.unclean_elections.due = context.now;
        }
        let records = self.due_records(&Context { suspects: &self.suspects.ids(), ..*context });
        let regular = context.now.plus_ms((self.sessions.timeout_ms() / CHECKS_PER_SESSION).max(1));
        self.next_check = self.sessions.first_end().map_or(regular, |end| end.min(regular));
        self.note_elections(context, &records);
        records
    }

    /// The time for the next [`tick`](Self::tick).
    #[must_use]
    pub fn next_tick(&self) -> Monotonic {
        let elections = self.preferred_elections.iter().chain([&self.unclean_elections]);
        elections.map(|periodic| periodic.due).chain(self.suspects.first_end()).fold(self.next_check, Ord::min)
    }

    /// Brokers that were fenced because their heartbeats stopped, or on evidence.
    #[must_use]
    pub fn expired_sessions(&self) -> u64 {
        self.expired_sessions
    }

    #[must_use]
    pub fn elections(&self) -> ElectionCounts {
        self.elections
    }

    /// The brokers whose data directories all refuse producers for lack of space.
    #[must_use]
    pub fn full_brokers(&self, image: &MetadataImage) -> Vec<NodeId> {
        image.brokers.values().filter(|it| floor::is_full(&self.sessions, it)).map(|it| it.broker_id).collect()
    }

    fn due_records(&mut self, context: &Context<'_>) -> Vec<MetadataRecord> {
        if let Some(broker) = self.sessions.take_silent(context) {
            self.expired_sessions += u64::from(!broker.fenced);
            return heartbeats::fence_silent(context, broker);
        }
        let mut records = Vec::new();
        if std::mem::take(&mut self.has_new_candidates) {
            records = elections::elect_for_leaderless(context);
        }
        if let Some(preferred) = self.preferred_elections.as_mut().filter(|_| records.is_empty()) {
            records = preferred.run(context, |context| elections::elect_preferred(context, &self.sessions));
        }
        if records.is_empty() && context.now >= self.unclean_elections.due {
            self.logs.begin_round();
            records = self.unclean_elections.run(context, elections::elect_unclean);
        }
        if records.is_empty() {
            records.extend(diverged::upkeep(context.image, &self.witnessed));
        }
        records
    }

    /// Counts the elections from outside the ISR, and warns of the unclean ones.
    fn note_elections(&mut self, context: &Context<'_>, records: &[MetadataRecord]) {
        for record in records {
            let MetadataRecord::PartitionChange(change) = record else { continue };
            let Some(topic) = context.image.topic_by_id(change.topic_id) else { continue };
            let index = change.partition_id;
            let Some(before) = topic.partition(index).filter(|_| change.leader.0 >= 0) else { continue };
            self.elections.from_elr += u64::from(before.eligible_leader_replicas.contains(&change.leader));
            if is_unclean(before, change) {
                self.witnessed.clear();
                self.elections.unclean += 1;
                let winner = unclean::explain(context, &self.logs, (topic.id, index), before, change.leader);
                let name = &topic.name;
                self.warnings.push(format!("unclean election in {name}-{index}, which may lose records: {winner}"));
            }
        }
    }
}

fn running(image: &MetadataImage) -> impl Iterator<Item = NodeId> {
    image.brokers.values().filter(|broker| !broker.fenced).map(|broker| broker.broker_id)
}

/// The timer of one kind of periodic election.
#[derive(Clone, Debug)]
struct Periodic {
    interval_ms: u64,
    due: Monotonic,
}

impl Periodic {
    fn run(
        &mut self,
        context: &Context<'_>,
        elect: impl FnOnce(&Context<'_>) -> Vec<MetadataRecord>,
    ) -> Vec<MetadataRecord> {
        if context.now < self.due {
            return Vec::new();
        }
        let records = elect(context);
        let has_more = records.len() >= PERIODIC_ELECTIONS_MAX;
        self.due = context.now.plus_ms(if has_more { PERIODIC_ELECTIONS_PAUSE_MS } else { self.interval_ms.max(1) });
        records
    }
}
