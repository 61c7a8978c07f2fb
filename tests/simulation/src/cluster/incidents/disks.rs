//! Disks that are full, failed, slow or hanging, and the service that the cluster must give meanwhile.

use corelane_core::protocol::messages::{DeleteTopicsRequest, delete_topics_request};
use corelane_core::record::BatchOptions;

use crate::cluster::checks::BALLAST_TOPIC;
use crate::cluster::nodes::{Node, SECOND_DIRECTORY};
use crate::cluster::{Cluster, broker_of, node_id};
use crate::controller::SESSION_MS;
use crate::disk::Crash;
use crate::machine::Machine;
use crate::promises::Partition;
use crate::random::Random;

const DELETE_TOPICS_VERSION: i16 = 6;
/// Longest wait for acks=all once the controller has taken a replica out of the ISR.
const HOLD_UP_MS_MAX: u64 = 2000;
/// Time in which a voter whose syncs hang must be fenced.
const NOTICE_MS_MAX: u64 = 2 * SESSION_MS;
const PROBE_INTERVAL_MS: u64 = 500;
const BALLAST_RECORDS: usize = 8;
const BALLAST_RECORD_BYTES: usize = 1_000_000;

impl Cluster {
    pub(super) async fn fill_one_disk(&self, broker: usize, ms: u64) {
        self.nodes[broker].machine().fill_disk();
        self.watch_the_others(broker, ms).await;
        self.nodes[broker].machine().free_disk();
    }

    pub(super) async fn fail_directory(&self, broker: usize, ms: u64, restarts: bool) {
        let node = &self.nodes[broker];
        node.machine().fail_directory(SECOND_DIRECTORY);
        self.watch_the_others(broker, ms).await;
        if restarts {
            self.take_down([broker], None).await;
            self.bring_up(broker).await;
        }
        self.take_down([broker], Some(Crash::PowerLoss)).await;
        node.machine().mend_directory();
        node.let_start();
    }

    pub(super) async fn hang_syncs(&self, broker: usize, ms: u64) {
        self.nodes[broker].machine().hang_syncs(ms);
        let fencings = || self.clients.history.borrow().live_fencings();
        let before = fencings();
        let was_alone = self.watch_the_others(broker, ms).await;
        if was_alone && self.is_voter(broker) && ms >= NOTICE_MS_MAX && fencings() == before {
            self.clients.violation(format!("the syncs of broker {} hang, and it is not fenced", node_id(broker)));
        }
    }

    /// Checks for a time that partitions take records once a broker has left their ISR. The check holds only while
    /// no other fault interferes. Returns whether none did.
    async fn watch_the_others(&self, broker: usize, ms: u64) -> bool {
        let executor = self.executor();
        let begun = executor.now();
        let was_whole = self.is_whole();
        let is_alone = || was_whole && self.disturbed_until.get() < begun;
        let has_left = |partition: &Partition| {
            self.clients.state_of(*partition).is_some_and(|is| !is.isr.contains(&node_id(broker)))
        };
        while executor.now() < begun.plus_ms(ms) {
            for partition in self.workload.iter().copied().filter(has_left).filter(|_| is_alone()) {
                if executor.within(HOLD_UP_MS_MAX, self.probe(partition)).await.is_none() && is_alone() {
                    self.clients.violation(format!("the disk of broker {} holds up {partition:?}", node_id(broker)));
                }
            }
            executor.sleep_ms(PROBE_INTERVAL_MS).await;
        }
        is_alone()
    }

    async fn probe(&self, partition: Partition) {
        let batch = || self.clients.single_record(partition, "probe", 0, BatchOptions::default()).1;
        self.step(&format!("{partition:?} takes records"), async || self.offer(partition, batch()).await).await;
    }

    fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.nodes.iter().map(Node::machine).chain([self.clients.controller.machine()])
    }

    pub(super) async fn fill_all_disks(&self, ms: u64, end: Option<Option<Crash>>) {
        let all = Vec::from_iter(0..self.nodes.len());
        self.until_whole().await;
        self.clients.create_on(BALLAST_TOPIC, &[&all], &[("flush.messages", "1")]).await;
        for _ in 0..BALLAST_RECORDS {
            self.write((BALLAST_TOPIC, 0), "", Some(&vec![b'x'; BALLAST_RECORD_BYTES])).await;
        }
        self.until_whole().await;
        // Records do not fill the disk of a separate controller.
        self.nodes.iter().for_each(|node| node.machine().fill_disk());
        self.executor().sleep_ms(ms).await;
        if let Some(end) = end {
            self.take_down(all, end).await;
            self.nodes.iter().for_each(Node::let_start);
        }
        let mut random = Random::new(self.common.seed, "full disks");
        for &partition in self.workload.iter() {
            let is_read = async || {
                let Some(start) = self.clients.log_start(partition).await else { return false };
                self.clients.high_watermark(&mut random, partition, start).await.is_some()
            };
            self.step(&format!("{partition:?} is read from a full disk"), is_read).await;
        }
        self.delete_ballast(&mut random).await;
        for &partition in self.workload.iter() {
            self.probe(partition).await;
        }
        self.machines().for_each(Machine::free_disk);
    }

    async fn delete_ballast(&self, random: &mut Random) {
        let topic = delete_topics_request::DeleteTopicState { name: Some(BALLAST_TOPIC.into()), ..Default::default() };
        let request = DeleteTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
        let is_deleted = async || {
            self.clients.call(random.index(self.nodes.len()), DELETE_TOPICS_VERSION, &request).await;
            self.clients.controller.image().topic(BALLAST_TOPIC).is_none()
        };
        self.step("a topic is deleted from full disks", is_deleted).await;
    }

    pub(super) async fn elect_slowly(&self, sync_ms: u64) {
        let controller = &self.clients.controller;
        self.machines().for_each(|machine| machine.delay_syncs(sync_ms));
        self.restart_separate_controller(Some(Crash::Kill));
        self.take_down(controller.is_combined().then(|| broker_of(controller.id())), Some(Crash::Kill)).await;
        self.until_new_commit().await;
        self.machines().for_each(|machine| machine.delay_syncs(0));
        self.nodes.iter().for_each(Node::let_start);
    }
}
