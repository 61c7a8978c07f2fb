//! Steps for tests that lead a cluster into a situation which random faults hardly ever produce.
//!
//! Brokers are identified by their index, from 0. An impossible step panics, and the report of the run says so. After
//! the script, the run ends with the usual checks.

use std::net::SocketAddr;

use bytes::Bytes;
use corelane_core::protocol::messages::ProduceRequest;
use corelane_core::protocol::{ApiKey, ErrorCode, Request};
use corelane_core::record::BatchOptions;

use super::clients::{PRODUCE_VERSION, produce_request};
use super::faults::Fault;
use super::nodes::{DIRECTORY, Node};
use super::tiers::copies;
use super::transactions::Transaction;
use super::{Cluster, broker_of, logs, node_id};
use crate::client::Link;
use crate::controller::Controller;
use crate::disk::Crash;
use crate::executor::Executor;
use crate::groups::GroupsPlan;
use crate::machine::Machine;
use crate::network::Network;
use crate::promises::{Durability, Partition};

/// Longest wait for a condition.
const UNTIL_MS_MAX: u64 = 40_000;
/// Interval between two checks of a condition.
const LOOK_MS: u64 = 20;
/// Time that a leader may wait for its followers.
const PRODUCE_TIMEOUT_MS: i32 = 2000;

/// A running cluster.
#[derive(Clone)]
pub struct Script(pub(super) Cluster);

impl Script {
    #[must_use]
    pub fn executor(&self) -> &Executor {
        self.0.executor()
    }

    #[must_use]
    pub fn controller(&self) -> &Controller {
        &self.0.clients.controller
    }

    /// How often a broker was fenced that had neither crashed nor begun to stop.
    #[must_use]
    pub fn live_fencings(&self) -> usize {
        self.0.clients.history.borrow().live_fencings()
    }

    /// Waits for a condition, which `what` describes.
    pub async fn until(&self, what: &str, mut is_so: impl FnMut() -> bool) {
        let give_up = self.executor().now().plus_ms(UNTIL_MS_MAX);
        while !is_so() {
            assert!(self.executor().now() < give_up, "not within {UNTIL_MS_MAX} ms: {what}");
            self.executor().sleep_ms(LOOK_MS).await;
        }
    }

    /// Waits until every live broker has applied the metadata as they are now.
    pub async fn settle(&self) {
        let controller = &self.0.clients.controller;
        let end = controller.image().position.end_offset;
        self.until("the brokers apply the metadata", || controller.is_applied_below(end)).await;
    }

    /// Creates a topic with these replicas for each partition. The first one leads.
    pub async fn create(&self, name: &'static str, replicas: &[&[usize]], configs: &[(&'static str, &'static str)]) {
        self.0.clients.create_on(name, replicas, configs).await;
        let durability =
            if configs.contains(&("flush.messages", "1")) { Durability::Strict } else { Durability::Plain };
        self.0.clients.history.borrow_mut().created(name, durability);
    }

    /// The same for a topic whose records the checks of the run leave to the script.
    pub async fn create_unchecked(&self, name: &'static str, replicas: &[&[usize]]) {
        self.0.clients.create_on(name, replicas, &[]).await;
    }

    /// Elects an in-sync replica, and waits until the brokers know.
    pub async fn elect(&self, partition: Partition, broker: usize) {
        self.appoint(partition, broker).await;
        self.settle().await;
    }

    /// Elects an in-sync replica. The brokers may not know yet.
    pub async fn appoint(&self, partition: Partition, broker: usize) {
        assert!(self.in_sync(partition).contains(&broker), "broker {} is not in sync", node_id(broker));
        self.0.clients.controller.appoint_leader(partition, node_id(broker)).await;
    }

    /// Moves a partition to these brokers, which are sorted, and waits until they are in sync.
    pub async fn reassign(&self, partition: Partition, brokers: &[usize]) {
        self.controller().reassign(partition, brokers.iter().map(|broker| node_id(*broker).0).collect()).await;
        self.until("the reassignment ends", || self.in_sync(partition) == brokers).await;
        self.settle().await;
    }

    /// The leader of a partition, as the controller knows it.
    #[must_use]
    pub fn leader(&self, partition: Partition) -> Option<usize> {
        self.0.clients.leader(partition)
    }

    /// The replicas that are in sync, sorted.
    #[must_use]
    pub fn in_sync(&self, partition: Partition) -> Vec<usize> {
        let is = self.0.clients.state_of(partition).expect("the partition exists");
        let mut brokers: Vec<usize> = is.isr.iter().map(|id| broker_of(*id)).collect();
        brokers.sort_unstable();
        brokers
    }

    /// Injects a fault.
    pub fn strike(&self, fault: Fault) {
        self.0.strike(fault);
    }

    /// Ends all faults of the network.
    pub fn heal(&self) {
        self.0.clients.network.heal_all();
    }

    /// Delays the answers to a broker's requests of one API, until the network is healed.
    pub fn delay_answers(&self, broker: usize, api: ApiKey, delay_ms: u64) {
        self.0.clients.network.delay_answers(self.machine(broker).address(), api, delay_ms);
    }

    /// Number of answers that were sent with a delay.
    #[must_use]
    pub fn late_answers(&self) -> u64 {
        self.0.clients.network.late_answers()
    }

    /// Ends a broker, cleanly or by a crash. It stays down until it is [started](Self::start).
    pub async fn stop(&self, broker: usize, crash: Option<Crash>) {
        let node = &self.0.nodes[broker];
        node.keep_down();
        match crash {
            Some(crash) => node.crash(crash, 0),
            None => node.restart(0),
        }
        self.until("the broker ends", || !node.runs()).await;
    }

    /// Crashes a broker, and lets no time pass. It stays down until it is [started](Self::start).
    pub fn crash(&self, broker: usize, crash: Crash) {
        self.0.nodes[broker].keep_down();
        self.0.nodes[broker].crash(crash, 0);
    }

    /// Starts a broker, and waits until it serves clients.
    pub async fn start(&self, broker: usize) {
        let node = &self.0.nodes[broker];
        node.let_start();
        self.until("the broker starts", || node.runs() && node.is_ready()).await;
    }

    /// Restarts a broker while topics are created. True if it made a directory for one of them before it served
    /// clients.
    pub async fn restart_among_new_topics(&self, broker: usize) -> bool {
        self.0.restart_among_new_topics(broker, 0).await
    }

    /// Starts a second process with the id of a broker, and waits until the controller has refused it more than once.
    pub async fn start_second_process(&self, broker: usize) {
        self.0.start_second_process(broker);
        self.until("the second process asks to be registered", || self.0.refused_registrations() > 2).await;
    }

    /// The machine of a broker.
    #[must_use]
    pub fn machine(&self, broker: usize) -> &Machine {
        self.0.nodes[broker].machine()
    }

    /// The path of a file or folder in a broker's data directory.
    #[must_use]
    pub fn path(&self, name: &str) -> String {
        format!("{DIRECTORY}/{name}")
    }

    /// The value at each offset of a replica, up to its end.
    #[must_use]
    pub fn stored(&self, broker: usize, partition: Partition) -> Vec<Option<Bytes>> {
        logs::values(&copies::both_tiers(self.machine(broker), partition))
    }

    /// A connection to a broker.
    #[must_use]
    pub fn connect(&self, broker: usize) -> Link {
        self.0.clients.connect(broker).expect("the broker listens")
    }

    /// The same for a broker that may be down.
    #[must_use]
    pub fn try_connect(&self, broker: usize) -> Option<Link> {
        self.0.clients.connect(broker)
    }

    /// Sends a request to a broker, and waits for the answer.
    pub async fn call<R: Request>(&self, broker: usize, version: i16, request: &R) -> R::Response {
        self.0.clients.call(broker, version, request).await.unwrap_or_else(|| panic!("{} has no answer", R::NAME))
    }

    /// Sends one record of about that size to the leader, once. It must stay if it is acknowledged with acks=all.
    pub async fn produce(&self, partition: Partition, acks: i16, bytes: usize) -> ErrorCode {
        self.produce_at(self.leader(partition).expect("the partition has a leader"), partition, acks, bytes).await
    }

    /// The same for a broker that the caller takes for the leader.
    pub async fn produce_at(&self, leader: usize, partition: Partition, acks: i16, bytes: usize) -> ErrorCode {
        let clients = &self.0.clients;
        let (value, records) = clients.single_record(partition, "script", bytes, BatchOptions::default());
        let mut request = produce_request(partition, records);
        (request.acks, request.timeout_ms) = (acks, PRODUCE_TIMEOUT_MS);
        let sent_at = self.executor().now();
        let response = self.call(leader, PRODUCE_VERSION, &request).await;
        let part = &response.responses[0].partition_responses[0];
        if part.error_code.is_none() && acks == -1 {
            clients.note_written(partition, &[value], part.base_offset.0, sent_at);
        }
        part.error_code
    }

    /// A request with one new record, for a connection of the caller.
    #[must_use]
    pub fn produce_request(&self, partition: Partition, acks: i16, options: BatchOptions) -> ProduceRequest {
        let (_, records) = self.0.clients.single_record(partition, "script", 0, options);
        ProduceRequest { acks, ..produce_request(partition, records) }
    }

    /// Produces `records` records of about `bytes` bytes with acks=all, one in each batch.
    pub async fn fill(&self, partition: Partition, records: usize, bytes: usize) {
        for _ in 0..records {
            let code = self.produce(partition, -1, bytes).await;
            assert!(code.is_none(), "acks=all to {partition:?} gets {code}");
        }
    }

    /// Asks a broker to delete the records below an offset.
    pub async fn delete_records(&self, broker: usize, partition: Partition, before: i64) -> ErrorCode {
        self.0.clients.delete_records(broker, partition, before).await.expect("DeleteRecords has an answer")
    }

    /// The first offset that the leader serves.
    pub async fn log_start(&self, partition: Partition) -> Option<i64> {
        self.0.clients.log_start(partition).await
    }

    /// Begins a transaction in a new epoch of its id. `coordinator` is the partition that the id maps to.
    pub async fn begin(&self, name: &'static str, coordinator: Partition) -> Transaction {
        self.0.clients.begin(name, coordinator).await
    }

    /// Runs a workload of groups to its end.
    pub async fn run_groups(&self, plan: GroupsPlan) {
        plan.run(self.network().clone(), self.addresses(), self.0.common.seed).await;
    }

    #[must_use]
    pub fn network(&self) -> &Network {
        &self.0.clients.network
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.0.nodes.iter().map(Node::address).collect()
    }

    /// Records a violation and continues, so that the report shows its consequences too.
    pub fn violation(&self, what: String) {
        self.0.clients.violation(what);
    }
}
