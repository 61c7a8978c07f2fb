//! Changes leaders while they live, and kills brokers during those changes and just after them.

use corelane_core::protocol::messages::ElectLeadersRequest;

use super::{Event, LOCK_MS, Run, TOPIC, draw_partition};
use crate::disk::Crash;
use crate::random::Random;

const STATE_TOPIC: &str = "__share_group_state";
/// The controller drains for half of this timeout, so workers still hold records at the change.
const HASTY_MS: i32 = 40;
const PATIENT_MS: i32 = 60_000;

impl Run {
    pub(super) async fn hand_over(&self, round: u64, random: &mut Random) {
        let script = &self.script;
        let jobs = (TOPIC, draw_partition(random));
        let state = (STATE_TOPIC, i32::from(random.chance(500)));
        let are_in_sync = || [jobs, state].iter().all(|partition| script.in_sync(*partition).len() == 3);
        script.until("the replicas are in sync", are_in_sync).await;
        let Some(old) = script.leader(jobs) else { return };
        let next = (old + 1 + random.index(2)) % 3;
        script.executor().trace(format_args!("handover {round} of {jobs:?} from broker {}", old + 1));
        match (self.case.seed % 8 + round) % 8 {
            0 => self.elect(jobs, next, PATIENT_MS).await,
            1 => self.elect(jobs, next, HASTY_MS).await,
            2 => {
                self.elect(jobs, next, HASTY_MS).await;
                script.executor().sleep_ms(random.below(400)).await;
                self.elect(jobs, (next + 1 + random.index(2)) % 3, HASTY_MS).await;
            }
            3 => {
                self.prefer(state, random.index(3)).await;
                self.elect(jobs, next, HASTY_MS).await;
            }
            4 => {
                self.elect(jobs, next, HASTY_MS).await;
                script.executor().sleep_ms(random.below(150)).await;
                self.restart(old, Some(Crash::Kill)).await;
            }
            5 => {
                self.elect(jobs, next, PATIENT_MS).await;
                script.executor().sleep_ms(random.between(200, LOCK_MS)).await;
                self.restart(next, Some(Crash::Kill)).await;
            }
            6 => self.restart(old, None).await,
            _ => {
                // The last step but one ends with the leader's own AlterPartition.
                let without = |broker| Vec::from_iter((0..3).filter(|it| *it != broker));
                for brokers in [without(next), without(old), vec![0, 1, 2]] {
                    script.reassign(jobs, &brokers).await;
                }
            }
        }
        script.executor().sleep_ms(random.between(LOCK_MS / 2, 2 * LOCK_MS)).await;
    }

    async fn prefer(&self, partition: (&'static str, i32), broker: usize) {
        let mut replicas = vec![1, 2, 3];
        replicas.rotate_left(broker);
        self.script.controller().reassign(partition, replicas).await;
    }

    async fn elect(&self, partition: (&'static str, i32), broker: usize, timeout_ms: i32) {
        self.prefer(partition, broker).await;
        let asked_at = self.script.executor().now();
        let before = self.script.leader(partition);
        let request = ElectLeadersRequest { topic_partitions: None, timeout_ms, ..Default::default() };
        self.script.controller().call(2, &request).await;
        if before != Some(broker) {
            self.count(Event::LeaderMoved);
            self.ledger.borrow_mut().elections.insert(partition.1, (broker, asked_at));
        }
    }

    async fn restart(&self, broker: usize, crash: Option<Crash>) {
        self.script.stop(broker, crash).await;
        self.ledger.borrow_mut().broker_ends[broker] += 1;
        self.count(if crash.is_some() { Event::KilledAtHandover } else { Event::BrokerRestarted });
        self.script.start(broker).await;
    }
}
