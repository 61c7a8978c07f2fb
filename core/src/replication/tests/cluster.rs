//! Random histories of three brokers, a controller and a network that loses and delays messages.

use std::rc::Rc;
use std::sync::Arc;

use super::super::{ReplicaRequest, ReplicaRules};
use super::broker::{Broker, Connection};
use super::controller::Controller;
use super::memory_log::MemoryLog;
use crate::base::{LeaderEpoch, Monotonic, NodeId, Offset};
use crate::metadata::BrokerEpoch;
use crate::protocol::ErrorCode;
use crate::protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, FetchRequest, FetchResponse, ListOffsetsResponse,
    OffsetForLeaderEpochResponse,
};
use crate::record::Batch;
use crate::test_support::Random;

const HISTORIES: u64 = 100;
const STEPS: usize = 400;
/// `replica.lag.time.max.ms`: some steps, so that replicas leave the ISR while others still believe in them.
const LAG_MS_MAX: u64 = 3_000;
/// Version of AlterPartition.
const VERSION: i16 = 3;

/// A message in flight. `client` is the broker that sent the request.
struct Packet {
    client: usize,
    connection: u64,
    body: Body,
}

enum Body {
    ToLeader(NodeId, ReplicaRequest),
    Fetched(NodeId, FetchResponse),
    Listed(NodeId, ListOffsetsResponse),
    EpochsEnded(NodeId, OffsetForLeaderEpochResponse),
    ToController(AlterPartitionRequest),
    Altered(AlterPartitionResponse),
}

/// Counts the rare situations of a history, so that a regression test fails if its seed no longer leads to its
/// scenario.
#[derive(Debug, Default)]
struct Events {
    /// A leader got INVALID_UPDATE_VERSION, and the controller's ISR has a member that the leader's committed ISR
    /// lacks.
    unconfirmed_expansions: usize,
    /// A leader proposed a follower with the broker epoch from before a restart, and the follower is unfenced again.
    stale_members_proposed: usize,
    /// A leader whose epoch has no records yet answered a follower whose last epoch is newer than all the leader's
    /// records.
    divergences_in_empty_epoch: usize,
    /// Steps at which the ISR was below its minimum, and an eligible replica lacked a batch that waited for acks=all.
    acks_held_below_min_isr: usize,
    /// Logs that went on behind remote records.
    installs: usize,
    /// Those of them that began inside a segment whose end was outdated.
    replays: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Local,
    /// Leaders upload, all replicas apply local retention, and disks are replaced.
    Tiered,
    /// There are unclean elections too. They lose records, so the replicas need only agree in the end.
    TieredAndUnclean,
}

struct Cluster {
    mode: Mode,
    seed: u64,
    random: Random,
    now: Monotonic,
    controller: Controller,
    brokers: Vec<Broker>,
    network: Vec<Packet>,
    acknowledged: Vec<Batch>,
    connections: u64,
    produced: u64,
    events: Events,
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let ids = [NodeId(1), NodeId(2), NodeId(3)];
        let min_isr = 1 + random.below(2);
        let controller = Controller::new(&ids, min_isr);
        let rules = ReplicaRules { min_isr, lag_ms_max: LAG_MS_MAX };
        let now = Monotonic(0).plus_ms(1_000_000);
        let view = controller.view();
        let mut brokers: Vec<Broker> = ids
            .iter()
            .zip(0..)
            .map(|(id, epoch)| Broker::new(*id, BrokerEpoch(epoch), rules, Arc::clone(view)))
            .collect();
        brokers.iter_mut().for_each(|broker| broker.apply(view, now));
        Self {
            mode: Mode::Local,
            seed,
            random,
            now,
            controller,
            brokers,
            network: Vec::new(),
            acknowledged: Vec::new(),
            connections: 0,
            produced: 0,
            events: Events::default(),
        }
    }

    fn tiered(seed: u64, mode: Mode) -> Self {
        let mut cluster = Self { mode, ..Self::new(seed) };
        let bucket = Rc::default();
        cluster.brokers.iter_mut().for_each(|broker| broker.bucket = Rc::clone(&bucket));
        cluster
    }

    fn run(mut self) -> Events {
        for _ in 0..STEPS {
            self.now = self.now.plus_ms(self.random.below(200) as u64);
            self.step();
            if self.mode != Mode::Local {
                self.tiered_step();
            }
            self.events.acks_held_below_min_isr += usize::from(self.holds_acks_below_min_isr());
            self.send_requests();
            if self.random.once_in(8) {
                self.check();
            }
        }
        self.heal();
        let bucket = self.brokers[0].bucket.borrow();
        Events { installs: bucket.installs, replays: bucket.replays, ..self.events }
    }

    fn tiered_step(&mut self) {
        let at = self.random.below(self.brokers.len());
        let id = self.brokers[at].id;
        let is_unclean = self.mode == Mode::TieredAndUnclean;
        match self.random.below(200) {
            0..50 => self.brokers[at].tier(&mut self.random),
            // The search for a leader's tail takes several round trips.
            50..150 if !self.network.is_empty() => self.deliver(0),
            150..190 => self.brokers[at].perform(),
            190 if is_unclean || self.controller.electable().iter().any(|other| *other != id) => self.replace_disk(at),
            191..194 if is_unclean && self.brokers[at].is_up => self.controller.elect_unclean(id),
            _ => {}
        }
    }

    fn replace_disk(&mut self, at: usize) {
        let broker = &mut self.brokers[at];
        broker.stop();
        broker.log = MemoryLog::default();
        broker.high_watermark = Offset(0);
        broker.is_up = true;
        broker.epoch = self.controller.register(broker.id, true);
        broker.apply(self.controller.view(), self.now);
    }

    fn step(&mut self) {
        let at = self.random.below(self.brokers.len());
        let id = self.brokers[at].id;
        let now = self.now;
        match self.random.below(200) {
            0..90 if !self.network.is_empty() => {
                let packet = self.random.below(self.network.len());
                self.deliver(packet);
            }
            90..92 if !self.network.is_empty() => {
                let packet = self.random.below(self.network.len());
                self.lose(packet);
            }
            0..120 => self.brokers[at].perform(),
            120..135 => (0..3).for_each(|at| self.produce(at)),
            135..165 if self.brokers[at].is_up => self.follow_metadata(at),
            165..170 => self.brokers[at].shrink_isr(now),
            170..172 => self.controller.lead(id),
            172 if !self.controller.is_fenced(id) => self.controller.fence(id),
            173..185 => self.unfence(),
            185 => self.brokers[at].stop(),
            186..196 => (0..3).for_each(|at| self.start(at)),
            196 => self.lose_power(at),
            197 => {
                let before = self.brokers[at].high_watermark.0 - i64::try_from(self.random.below(5)).unwrap();
                self.brokers[at].delete_records(Offset(before.max(0)));
            }
            _ => {}
        }
    }

    /// Lets the first fenced broker that runs take part again.
    fn unfence(&mut self) {
        let controller = &mut self.controller;
        if let Some(broker) = self.brokers.iter().find(|broker| broker.is_up && controller.is_fenced(broker.id)) {
            controller.unfence(broker.id);
        }
    }

    fn produce(&mut self, at: usize) {
        self.produced += 1;
        let records = 1 + self.random.below(3);
        let acks_all = !self.random.once_in(3);
        self.brokers[at].produce(records, self.produced, acks_all, self.now);
    }

    /// Some or all of the records that the broker has not seen, as one change.
    fn follow_metadata(&mut self, at: usize) {
        let broker = &mut self.brokers[at];
        let views = &self.controller.views;
        let seen = views.iter().position(|view| Arc::ptr_eq(view, &broker.view)).unwrap();
        let ahead = views.len() - 1 - seen;
        if ahead > 0 {
            broker.apply(&views[seen + 1 + self.random.below(ahead)], self.now);
        }
    }

    fn start(&mut self, at: usize) {
        let broker = &mut self.brokers[at];
        if !broker.is_up {
            broker.is_up = true;
            broker.epoch = self.controller.register(broker.id, false);
            // The high watermark on disk is a lower bound.
            let behind = i64::try_from(self.random.below(5)).unwrap();
            broker.high_watermark = Offset(broker.high_watermark.0 - behind).max(broker.log.start);
            broker.apply(self.controller.view(), self.now);
        }
    }

    /// Restarts a broker without the end of its log, as long as another replica is sure to have everything.
    fn lose_power(&mut self, at: usize) {
        let id = self.brokers[at].id;
        if self.controller.electable().iter().all(|other| *other == id) {
            return;
        }
        let broker = &mut self.brokers[at];
        broker.stop();
        let batches = broker.log.batches.len();
        let kept = batches - self.random.below(batches + 1);
        let end = broker.log.batches.get(kept).map_or(broker.log.end, |batch| batch.header().base_offset());
        broker.log.truncate_to(end.max(broker.log.start));
        broker.high_watermark = broker.high_watermark.min(broker.log.end);
        broker.is_up = true;
        broker.epoch = self.controller.register(id, true);
        broker.apply(self.controller.view(), self.now);
    }

    fn next_connection(&mut self) -> u64 {
        self.connections += 1;
        self.connections
    }

    fn send_requests(&mut self) {
        for (client, broker) in self.brokers.iter_mut().enumerate().filter(|(_, broker)| broker.is_up) {
            for (leader, Connection { fetcher, number }) in &mut broker.leaders {
                if let Some(request) = fetcher.next_request(self.now) {
                    if *number == 0 {
                        self.connections += 1;
                        *number = self.connections;
                    }
                    self.network.push(Packet { client, connection: *number, body: Body::ToLeader(*leader, request) });
                }
            }
            if let Some(request) = broker.isr_requests.next_request(broker.id, broker.epoch, VERSION, self.now) {
                if broker.controller_connection == 0 {
                    self.connections += 1;
                    broker.controller_connection = self.connections;
                }
                let connection = broker.controller_connection;
                self.network.push(Packet { client, connection, body: Body::ToController(request) });
            }
        }
    }

    fn deliver(&mut self, packet: usize) {
        let Packet { client, connection, body } = self.network.swap_remove(packet);
        let now = self.now;
        let mut answer = |body| self.network.push(Packet { client, connection, body });
        match body {
            Body::ToLeader(leader, request) => {
                let Some(broker) = self.brokers.iter_mut().find(|broker| broker.id == leader && broker.is_up) else {
                    return self.disconnected(client, connection);
                };
                answer(match request {
                    ReplicaRequest::Fetch(fetch, _) => {
                        let response = broker.serve_fetch(&fetch, &mut self.random, now);
                        self.events.divergences_in_empty_epoch +=
                            usize::from(diverges_in_empty_epoch(broker, &fetch, &response));
                        Body::Fetched(leader, response)
                    }
                    ReplicaRequest::ListOffsets(list, _) => Body::Listed(leader, broker.serve_list_offsets(&list)),
                    ReplicaRequest::EpochEnds(ends, _) => Body::EpochsEnded(leader, broker.serve_epoch_ends(&ends)),
                });
            }
            Body::ToController(request) => {
                // Now and then there is no controller, or a new one that knows less.
                answer(Body::Altered(match self.random.below(8) {
                    0 => AlterPartitionResponse { error_code: ErrorCode::NOT_CONTROLLER, ..Default::default() },
                    1 => not_controller(&request),
                    _ => {
                        self.events.stale_members_proposed += usize::from(has_stale_member(&self.controller, &request));
                        self.controller.alter_partition(request)
                    }
                }));
            }
            Body::Fetched(leader, response) => {
                let broker = &mut self.brokers[client];
                let Some(leading) = broker.leaders.get_mut(&leader).filter(|it| it.number == connection) else {
                    return;
                };
                let tasks = leading.fetcher.fetched(response, now);
                broker.add_tasks(leader, tasks);
            }
            Body::Listed(leader, response) => {
                let broker = &mut self.brokers[client];
                let Some(leading) = broker.leaders.get_mut(&leader).filter(|it| it.number == connection) else {
                    return;
                };
                let tasks = leading.fetcher.listed(response, now);
                broker.add_tasks(leader, tasks);
            }
            Body::EpochsEnded(leader, response) => {
                let broker = &mut self.brokers[client];
                let Some(leading) = broker.leaders.get_mut(&leader).filter(|it| it.number == connection) else {
                    return;
                };
                let tasks = leading.fetcher.epochs_ended(&response, now);
                broker.add_tasks(leader, tasks);
            }
            Body::Altered(response) => {
                let broker = &mut self.brokers[client];
                if broker.controller_connection == connection {
                    self.events.unconfirmed_expansions +=
                        usize::from(is_unconfirmed_expansion(&self.controller, broker, &response));
                    broker.isr_answered(response, now);
                }
            }
        }
    }

    /// Breaks the connection of a message. A request may still arrive, but nobody waits for its answer any more.
    fn lose(&mut self, packet: usize) {
        let Packet { client, connection, body } = &self.network[packet];
        let (client, connection) = (*client, *connection);
        let is_request = matches!(body, Body::ToLeader(..) | Body::ToController(_));
        if !is_request || self.random.once_in(2) {
            self.network.swap_remove(packet);
        }
        self.disconnected(client, connection);
    }

    fn disconnected(&mut self, client: usize, connection: u64) {
        let next = self.next_connection();
        let broker = &mut self.brokers[client];
        if let Some(leader) = broker.leaders.values_mut().find(|leader| leader.number == connection) {
            leader.number = next;
            leader.fetcher.failed(self.now, 0);
        } else if broker.controller_connection == connection {
            broker.controller_connection = next;
            broker.isr_requests.failed(self.now);
        }
    }

    fn holds_acks_below_min_isr(&self) -> bool {
        let eligible = &self.controller.view().partition.eligible_leader_replicas;
        let is_missing =
            |batch| self.brokers.iter().any(|broker| eligible.contains(&broker.id) && !broker.log.has(batch));
        let mut leaders = self.brokers.iter().filter_map(|broker| broker.leading.as_ref());
        leaders.any(|leading| {
            leading.replicas.isr().len() < self.controller.min_isr && leading.waiting.iter().any(is_missing)
        })
    }

    fn check(&mut self) {
        if self.mode == Mode::TieredAndUnclean {
            return;
        }
        let seed = self.seed;
        for broker in &mut self.brokers {
            self.acknowledged.append(&mut broker.acknowledged);
        }
        for id in self.controller.electable() {
            let broker = self.brokers.iter().find(|broker| broker.id == id).unwrap();
            for batch in &self.acknowledged {
                assert!(broker.log.has(batch), "seed {seed}: broker {id} can be elected and lacks {batch:?}");
            }
        }
        for (one, other) in [(0, 1), (0, 2), (1, 2)] {
            let (one, other) = (&self.brokers[one], &self.brokers[other]);
            let end = one.high_watermark.min(other.high_watermark);
            for batch in one.log.batches.iter().filter(|batch| batch.header().last_offset() < end) {
                assert!(other.log.has(batch), "seed {seed}: {} and {} differ at {batch:?}", one.id, other.id);
            }
        }
    }

    /// Without further faults, all replicas come together again.
    fn heal(&mut self) {
        for at in 0..self.brokers.len() {
            self.start(at);
        }
        // New records would hide where replicas cannot agree on the old ones.
        let rounds_with_records = if self.random.once_in(2) { 10 } else { 0 };
        for round in 0..30 {
            self.now = self.now.plus_ms(600);
            for at in 0..self.brokers.len() {
                while !Arc::ptr_eq(&self.brokers[at].view, self.controller.view()) {
                    self.follow_metadata(at);
                }
                if self.controller.is_fenced(self.brokers[at].id) {
                    self.controller.unfence(self.brokers[at].id);
                }
                if self.mode == Mode::TieredAndUnclean && self.controller.electable().is_empty() {
                    self.controller.elect_unclean(self.brokers[at].id);
                }
                if round < rounds_with_records {
                    self.produce(at);
                }
            }
            for _ in 0..4 {
                self.send_requests();
                while !self.network.is_empty() {
                    self.deliver(0);
                }
                self.brokers.iter_mut().for_each(|broker| {
                    while broker.has_tasks() {
                        broker.perform()
                    }
                });
            }
            self.check();
        }
        let seed = self.seed;
        assert_eq!(self.controller.view().partition.isr.len(), self.brokers.len(), "seed {seed}: all are in sync");
        // Only a leader's log start reaches the others, and nobody hears of an epoch without records.
        let start = self.brokers.iter().map(|broker| broker.log.start).fold(Offset(0), Offset::max);
        for log in self.brokers.iter_mut().map(|broker| &mut broker.log) {
            log.advance_start(start);
            log.epochs.truncate_to(log.end);
        }
        let leader = self.brokers.iter().find(|broker| broker.is_leading()).unwrap();
        for broker in &self.brokers {
            assert_eq!(broker.log.end, leader.log.end, "seed {seed}: log end of {}", broker.id);
            assert_eq!(broker.high_watermark, leader.log.end, "seed {seed}: high watermark of {}", broker.id);
            assert_eq!(broker.log.epochs, leader.log.epochs, "seed {seed}: epochs of {}", broker.id);
            let lacking = leader.log.batches.iter().find(|batch| !broker.log.has(batch));
            assert!(lacking.is_none(), "seed {seed}: {} lacks {lacking:?}", broker.id);
        }
    }
}

fn is_unconfirmed_expansion(controller: &Controller, broker: &Broker, response: &AlterPartitionResponse) -> bool {
    let Some(leading) = &broker.leading else { return false };
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|partition| partition.error_code == ErrorCode::INVALID_UPDATE_VERSION)
        && controller.view().partition.isr.iter().any(|id| !leading.replicas.isr().contains(id))
}

fn has_stale_member(controller: &Controller, request: &AlterPartitionRequest) -> bool {
    let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    let mut members = partitions.flat_map(|partition| &partition.new_isr_with_epochs);
    members.any(|member| {
        let registered = controller.view().image.broker(member.broker_id).unwrap();
        let is_stale = ![BrokerEpoch::NONE, registered.broker_epoch].contains(&member.broker_epoch);
        member.broker_id != request.broker_id && is_stale && !registered.fenced
    })
}

fn diverges_in_empty_epoch(leader: &Broker, request: &FetchRequest, response: &FetchResponse) -> bool {
    let last_written = leader.log.batches.last().map_or(LeaderEpoch::NONE, |batch| batch.header().leader_epoch());
    let mut requested = request.topics.iter().flat_map(|topic| &topic.partitions);
    let mut returned = response.responses.iter().flat_map(|topic| &topic.partitions);
    requested.any(|partition| LeaderEpoch(partition.last_fetched_epoch) > last_written)
        && returned.any(|partition| partition.diverging_epoch.epoch != LeaderEpoch::NONE)
}

fn not_controller(request: &AlterPartitionRequest) -> AlterPartitionResponse {
    use crate::protocol::messages::alter_partition_response::{PartitionData, TopicData};
    let refuse = |index| PartitionData {
        partition_index: index,
        error_code: ErrorCode::NOT_CONTROLLER,
        ..PartitionData::default()
    };
    let topic = |topic: &crate::protocol::messages::alter_partition_request::TopicData| TopicData {
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(|partition| refuse(partition.partition_index)).collect(),
    };
    AlterPartitionResponse { topics: request.topics.iter().map(topic).collect(), ..Default::default() }
}

#[test]
fn no_acknowledged_record_is_lost() {
    for seed in 0..HISTORIES {
        Cluster::new(seed).run();
    }
}

#[test]
fn replicas_that_copy_only_the_tail_have_every_acknowledged_record() {
    let installs: usize = (0..HISTORIES).map(|seed| Cluster::tiered(seed, Mode::Tiered).run().installs).sum();
    assert!(installs > 50, "{installs}");
}

#[test]
fn tiered_replicas_agree_after_unclean_elections() {
    let run = |seed| Cluster::tiered(seed, Mode::TieredAndUnclean).run();
    let replays: usize = (0..3 * HISTORIES).map(|seed| run(seed).replays).sum();
    assert!(replays > 0, "no unclean election has outdated the end of a segment that a follower needed");
}

// Each of these seeds exposes a bug that most histories miss. If a test no longer meets its scenario, find a new seed.

#[test]
fn a_change_of_the_isr_that_may_have_been_committed_is_not_taken_back() {
    let events = Cluster::new(599).run();
    assert!(events.unconfirmed_expansions > 0, "{events:?}");
}

#[test]
fn a_restarted_follower_does_not_join_with_what_it_had_before() {
    let events = Cluster::new(302).run();
    assert!(events.stale_members_proposed > 0, "{events:?}");
}

#[test]
fn followers_know_a_leader_epoch_without_records() {
    let events = Cluster::new(282).run();
    assert!(events.divergences_in_empty_epoch > 0, "{events:?}");
}

#[test]
fn replicas_that_left_an_isr_below_its_minimum_have_all_that_is_acknowledged() {
    let events = Cluster::new(182).run();
    assert!(events.acks_held_below_min_isr > 0, "{events:?}");
}
