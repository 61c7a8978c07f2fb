//! Several processes of one node end in a row, by kills, clean stops and losses of power.
//!
//! The simulated kernel writes nothing back by itself, so a process inherits all dirty pages of those before it. Steady
//! load would hide two kinds of fault, which is why the incident has a writer of its own:
//!
//! - A new write gets a forgotten file synced. So the writer rests during some processes.
//! - A later record of its key covers up a lost one. So each transactional record has a key of its own.

use corelane_core::protocol::ErrorCode;
use corelane_core::record::BatchOptions;

use super::STEP_MS_MAX;
use crate::cluster::Cluster;
use crate::cluster::logs::{self, UNIQUE_KEY};
use crate::cluster::losses::Loss;
use crate::cluster::nodes::Node;
use crate::cluster::transactions::TRANSACTION_TOPIC;
use crate::disk::{Aim, Crash, LogStep};
use crate::promises::{Durability, Partition};
use crate::random::Random;
use crate::signal::Signal;
use crate::workload::TopicPlan;

/// Most ends in one sequence.
pub(in crate::cluster) const ENDS_MAX: usize = 5;
pub const ROLLING_LEDGER: &str = "rolling-ledger";
pub const COMPACTED_LEDGER: &str = "compacted-ledger";
const COORDINATOR: Partition = (TRANSACTION_TOPIC, 0);
const LEDGERS: [Partition; 3] = [("ledger", 0), (ROLLING_LEDGER, 0), (COMPACTED_LEDGER, 0)];
const ROLLING: (&str, &str) = ("internal.segment.bytes", "2048");
const COMPACTED: [(&str, &str); 3] = [ROLLING, ("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")];
const FILLER_BYTES: usize = 300;
/// Time after which the writer gives a transaction up.
const TRANSACTION_MS_MAX: u64 = 1000;
const PAUSE_MS_MAX: u64 = 100;

/// The end of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    pub cause: Cause,
    /// No transactions are written while it runs, unless its end needs them.
    pub is_idle: bool,
    /// The machine loses power before the next start.
    pub then_loses_power: bool,
}

/// Times count from when the process serves, and points are those of its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Stop { after_ms: u64 },
    Crash { crash: Crash, after_ms: u64 },
    CrashInStart { crash: Crash, points: u64 },
    CrashInStop { crash: Crash, points: u64 },
    CrashAfter { step: LogStep, topic: &'static str, crash: Crash, points: u64 },
}

impl Cause {
    fn crash(self) -> Option<Crash> {
        match self {
            Self::Stop { .. } => None,
            Self::Crash { crash, .. }
            | Self::CrashInStart { crash, .. }
            | Self::CrashInStop { crash, .. }
            | Self::CrashAfter { crash, .. } => Some(crash),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sequence {
    pub(in crate::cluster) broker: usize,
    /// The other brokers end with it each time.
    pub(in crate::cluster) strikes_all: bool,
    /// That of the writer's topics.
    pub(in crate::cluster) durability: Durability,
    pub(in crate::cluster) ends: [Option<End>; ENDS_MAX],
}

impl Cluster {
    pub(super) async fn end_in_a_row(&self, Sequence { broker, strikes_all, durability, ends }: Sequence) {
        let writes = self.start_writer(durability).await;
        let struck = Vec::from_iter((0..self.nodes.len()).filter(|other| strikes_all || *other == broker));
        for End { cause, is_idle, then_loses_power } in ends.into_iter().flatten() {
            if is_idle && !matches!(cause, Cause::CrashAfter { .. }) {
                writes.lower();
            } else {
                writes.raise();
            }
            self.run_into(cause, &self.nodes[broker]).await;
            self.take_down(struck.iter().copied(), cause.crash()).await;
            for node in struck.iter().map(|broker| &self.nodes[*broker]) {
                self.check_marks(node);
                if then_loses_power {
                    self.lose_power_while_down(node).await;
                }
            }
            self.nodes.iter().for_each(Node::let_start);
        }
        writes.lower();
        self.executor().sleep_ms(TRANSACTION_MS_MAX).await;
        // The new epoch aborts a transaction that was given up.
        self.clients.begin(UNIQUE_KEY, COORDINATOR).await;
    }

    /// Returns once the process has ended, or its end is due.
    async fn run_into(&self, cause: Cause, node: &Node) {
        let machine = node.machine();
        self.watch("a process starts", || node.runs()).await;
        node.keep_down();
        if !matches!(cause, Cause::CrashInStart { .. }) {
            self.watch("the node serves", || node.serves()).await;
        }
        match cause {
            Cause::Stop { after_ms } | Cause::Crash { after_ms, .. } => {
                return self.executor().sleep_ms(after_ms).await;
            }
            Cause::CrashInStart { crash, points } => machine.crash_at(machine.points() + points, crash),
            Cause::CrashInStop { crash, points } => {
                machine.crash_at(machine.points() + points, crash);
                node.restart(0);
            }
            Cause::CrashAfter { step, topic, crash, points } => {
                machine.0.disk.borrow_mut().aim = Some(Aim { step, topic, points, crash })
            }
        }
        self.watch(&format!("the process ends by {cause:?}"), || !node.runs()).await;
        machine.let_be();
    }

    /// Like `step`, but it returns within a millisecond of the event.
    async fn watch(&self, what: &str, is_so: impl Fn() -> bool) {
        self.executor().trace(format_args!("incident: waits until {what}"));
        let give_up = self.executor().now().plus_ms(STEP_MS_MAX);
        while !is_so() {
            assert!(self.executor().now() < give_up, "not within {STEP_MS_MAX} ms: {what}");
            self.executor().sleep_ms(1).await;
        }
    }

    fn check_marks(&self, node: &Node) {
        let partitions = self.clients.history.borrow().partitions(&self.clients.controller.image());
        for partition in partitions {
            if let Some(what) = logs::unsynced_behind_mark(node.machine(), partition, node.has_marked_clean_stop()) {
                self.clients.violation(format!("{partition:?} on {}: {what}", node.machine().name()));
            }
        }
    }

    async fn lose_power_while_down(&self, node: &Node) {
        node.machine().crash(Crash::PowerLoss);
        self.executor().sleep_ms(1).await;
        // After a clean stop, it excuses nothing.
        if !node.has_marked_clean_stop() {
            node.note_loss(Loss::PageCache);
        }
    }

    /// The writer works while the returned signal is raised.
    async fn start_writer(&self, durability: Durability) -> Signal {
        let mut random = Random::new(self.common.seed, &format!("writer at {}", self.executor().now().0));
        let configs = [&[][..], &[ROLLING], &COMPACTED, &COMPACTED];
        for ((name, _), configs) in LEDGERS.into_iter().chain([COORDINATOR]).zip(configs) {
            let topic = TopicPlan { name, partitions: 1, durability, configs: configs.to_vec() };
            self.clients.create(&mut random, &topic).await;
        }
        self.step("a transaction is aborted", async || self.transact(false).await.is_some()).await;
        let writes = Signal::default();
        let may_write = writes.clone();
        let cluster = self.clone();
        self.executor().spawn_client("writer", async move {
            loop {
                may_write.wait().await;
                cluster.executor().within(TRANSACTION_MS_MAX, cluster.transact(random.chance(500))).await;
                cluster.executor().sleep_ms(random.below(PAUSE_MS_MAX)).await;
            }
        });
        writes
    }

    /// Writes one transaction to all ledgers, among records for the cleaner to remove. `None` if a fault interferes.
    async fn transact(&self, commits: bool) -> Option<()> {
        let succeeded = |code: Option<ErrorCode>| (code == Some(ErrorCode::NONE)).then_some(());
        let mut transaction = self.clients.begin(UNIQUE_KEY, COORDINATOR).await;
        for partition in LEDGERS {
            succeeded(transaction.add(partition).await)?;
            succeeded(transaction.send(partition).await?.answer().await)?;
            let (_, filler) = self.clients.single_record(partition, "filler", FILLER_BYTES, BatchOptions::default());
            self.offer(partition, filler).await;
        }
        succeeded(transaction.end(commits).await)
    }
}
