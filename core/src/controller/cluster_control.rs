//! The active controller's decisions on brokers and partitions.
//!
//! Only sessions and timers live here, and everything else is in the image. The log may split the records of a
//! decision anywhere, and may drop its tail. Each decision therefore orders its records so that a repetition completes
//! it.

use super::requests::{Context, Request, Response, Sender};
use super::sessions::Sessions;
use super::{alter_partition, directories, elections, heartbeats, producer_ids, reassignment, registration};
use crate::base::Monotonic;
use crate::limits::{PERIODIC_ELECTIONS_MAX, PERIODIC_ELECTIONS_PAUSE_MS};
use crate::metadata::{MetadataImage, MetadataRecord};

/// Sessions are checked this many times in their timeout, and also when one ends.
const CHECKS_PER_SESSION: u64 = 8;

/// Elections of a leader from outside the ISR since the controller became active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ElectionCounts {
    pub unclean: u64,
    pub from_elr: u64,
}

#[derive(Debug)]
pub struct ClusterControl {
    cluster_id: String,
    sessions: Sessions,
    next_check: Monotonic,
    preferred_elections: Option<Periodic>,
    unclean_elections: Periodic,
    /// A broker has registered its directories again, so a partition without a leader may have a candidate now.
    has_new_candidates: bool,
    expired_sessions: u64,
    elections: ElectionCounts,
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
            next_check: context.now,
            preferred_elections: config.preferred_election_interval_ms.map(periodic),
            unclean_elections: periodic(config.unclean_election_interval_ms),
            has_new_candidates: false,
            expired_sessions: 0,
            elections: ElectionCounts::default(),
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
        let (records, response) = match request {
            Request::BrokerRegistration(request) => {
                let is_repeated = registration::same_incarnation(context.image, &request).is_some();
                let (id, sessions) = (&self.cluster_id, &mut self.sessions);
                let decided = registration::register_broker(context, id, sessions, request, version, sender);
                if is_repeated && decided.1.error_code.is_none() {
                    self.has_new_candidates = true;
                    self.next_check = context.now;
                }
                answer(decided, Response::BrokerRegistration)
            }
            Request::BrokerHeartbeat(request) => {
                answer(heartbeats::heartbeat(context, &mut self.sessions, request, sender), Response::BrokerHeartbeat)
            }
            Request::AlterPartition(request) => {
                answer(alter_partition::alter_partition(context, request, version), Response::AlterPartition)
            }
            Request::AllocateProducerIds(request) => {
                answer(producer_ids::allocate(context.image, &request), Response::AllocateProducerIds)
            }
            Request::AssignReplicasToDirs(request) => {
                answer(directories::assign_replicas(context, &request), Response::AssignReplicasToDirs)
            }
            Request::ElectLeaders(request) => {
                answer(elections::elect_leaders(context, request), Response::ElectLeaders)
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
                answer(registration::register_controller(context.image, request), Response::ControllerRegistration)
            }
        };
        self.count_elections(context.image, &records);
        (records, response)
    }

    /// Does one piece of the work that is due: first fencing, one broker at a time, and then elections. Call it again
    /// with the next image for as long as it returns records.
    pub fn tick(&mut self, context: &Context<'_>) -> Vec<MetadataRecord> {
        let records = self.due_records(context);
        let regular = context.now.plus_ms((self.sessions.timeout_ms() / CHECKS_PER_SESSION).max(1));
        self.next_check = self.sessions.first_end().map_or(regular, |end| end.min(regular));
        self.count_elections(context.image, &records);
        records
    }

    /// The time for the next [`tick`](Self::tick).
    #[must_use]
    pub fn next_tick(&self) -> Monotonic {
        let elections = self.preferred_elections.iter().chain([&self.unclean_elections]);
        elections.map(|periodic| periodic.due).fold(self.next_check, Ord::min)
    }

    /// Brokers that were fenced because their heartbeats stopped.
    #[must_use]
    pub fn expired_sessions(&self) -> u64 {
        self.expired_sessions
    }

    #[must_use]
    pub fn elections(&self) -> ElectionCounts {
        self.elections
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
            records = preferred.run(context, elections::elect_preferred);
        }
        if records.is_empty() {
            records = self.unclean_elections.run(context, elections::elect_unclean);
        }
        records
    }

    fn count_elections(&mut self, image: &MetadataImage, records: &[MetadataRecord]) {
        for record in records {
            let MetadataRecord::PartitionChange(change) = record else { continue };
            let before = image.topic_by_id(change.topic_id).and_then(|topic| topic.partition(change.partition_id));
            let is_from_elr = before.is_some_and(|before| before.eligible_leader_replicas.contains(&change.leader));
            self.elections.unclean += u64::from(change.leader_recovery_state == super::partition_change::RECOVERING);
            self.elections.from_elr += u64::from(is_from_elr);
        }
    }
}

/// The timer of one kind of periodic election.
#[derive(Debug)]
struct Periodic {
    interval_ms: u64,
    due: Monotonic,
}

impl Periodic {
    fn run(&mut self, context: &Context<'_>, elect: fn(&Context<'_>) -> Vec<MetadataRecord>) -> Vec<MetadataRecord> {
        if context.now < self.due {
            return Vec::new();
        }
        let records = elect(context);
        let has_more = records.len() >= PERIODIC_ELECTIONS_MAX;
        self.due = context.now.plus_ms(if has_more { PERIODIC_ELECTIONS_PAUSE_MS } else { self.interval_ms.max(1) });
        records
    }
}
