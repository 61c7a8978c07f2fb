//! The runs that are drawn from seeds. The first seven scenarios are those of Kafka's `RaftEventSimulationTest`.

use std::rc::Rc;

use corelane_core::base::NodeId;

use super::{Corelane, MessageFaults, Plan, Quorum, Report, Software};
use crate::controller::DEFAULT_TIMERS;
use crate::disk::Crash;
use crate::network::FalseEvidence;
use crate::plans::RESTLESS_METADATA;
use crate::random::Random;
use crate::signal::Signal;

const AUTO_JOIN: (&str, &str) = ("controller.quorum.auto.join.enable", "true");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    FirstElection,
    LeaderKilled,
    LeaderStops,
    AllKilled,
    /// The leader is cut off with a minority.
    LeaderPartitioned,
    /// The next leader fails as soon as it is known.
    BackToBackFailures,
    DiskLost,
    /// Voters are added and removed during faults. Static ones are moved into the log first.
    VoterChanges,
    /// Crashes at disk operations, stops, pauses and cut links, at any node.
    MixedFaults,
    /// False evidence against leaders, among mixed faults.
    FalseEvidence,
}

impl Scenario {
    /// The scenarios that seeds take in turn. False evidence has seeds of its own.
    pub const ALL: [Self; 9] = [
        Self::FirstElection,
        Self::LeaderKilled,
        Self::LeaderStops,
        Self::AllKilled,
        Self::LeaderPartitioned,
        Self::BackToBackFailures,
        Self::DiskLost,
        Self::VoterChanges,
        Self::MixedFaults,
    ];
}

/// One run.
#[derive(Clone, Debug)]
pub struct QuorumCase {
    pub seed: u64,
    pub scenario: Scenario,
    pub voters: usize,
    pub is_dynamic: bool,
    pub message_faults: MessageFaults,
    /// The longest time that a sync takes.
    pub sync_ms_max: u64,
    pub settings: Vec<(&'static str, &'static str)>,
}

impl QuorumCase {
    /// Any 36 successive seeds run each scenario with 3 and 5 voters, static and dynamic.
    #[must_use]
    pub fn drawn(seed: u64) -> Self {
        let mut random = Random::new(seed, "quorum case");
        let count = Scenario::ALL.len() as u64;
        let (scenario, shape) = (Scenario::ALL[usize::try_from(seed % count).expect("is small")], seed / count);
        let mut one_of = |values: [u64; 4]| values[random.index(values.len())];
        let message_faults = MessageFaults {
            lost_per_mille: one_of([0, 10, 30, 80]),
            repeated_per_mille: one_of([0, 20, 50, 150]),
            late_per_mille: one_of([0, 0, 10, 30]),
            delay_ms_max: one_of([0, 2, 20, 80]),
        };
        let sync_ms_max = one_of([0, 0, 5, 40]);
        let mut settings = if random.chance(500) { RESTLESS_METADATA.to_vec() } else { DEFAULT_TIMERS.to_vec() };
        if scenario == Scenario::DiskLost && shape % 2 == 1 && random.chance(500) {
            settings.push(AUTO_JOIN);
        }
        let voters = if shape % 4 < 2 { 3 } else { 5 };
        Self { seed, scenario, voters, is_dynamic: shape % 2 == 1, message_faults, sync_ms_max, settings }
    }

    /// The number of nodes. Changes of the voters need one more.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.voters + usize::from(self.scenario == Scenario::VoterChanges)
    }

    /// Runs it with Corelane on all nodes.
    #[must_use]
    pub fn run(&self) -> Report {
        self.run_with((0..self.nodes()).map(|_| Rc::new(Corelane) as Rc<dyn Software>).collect())
    }

    /// Runs it with a software for each of its [nodes](Self::nodes).
    #[must_use]
    pub fn run_with(&self, nodes: Vec<Rc<dyn Software>>) -> Report {
        let Self { seed, voters, is_dynamic, .. } = *self;
        Plan { seed, nodes, voters, is_dynamic, settings: self.settings.clone() }.run(|it| self.clone().script(it))
    }

    async fn script(self, quorum: Quorum) {
        quorum.disturb_messages(self.message_faults);
        quorum.nodes().iter().for_each(|node| node.machine.slow_syncs(self.sync_ms_max));
        quorum.start_clients();
        // Mixed faults may also hit the first election.
        if self.scenario != Scenario::MixedFaults || quorum.chance(500) {
            quorum.commit_change().await;
            // A static voter with an empty log would not vote for the others.
            quorum.caught_up(&quorum.voters()).await;
            quorum.wait_up_to(1000).await;
        }
        let leader = quorum.leader().unwrap_or(NodeId(1));
        match self.scenario {
            Scenario::FirstElection => {}
            Scenario::LeaderKilled => quorum.crash_anyhow(leader),
            Scenario::LeaderStops => quorum.stop(leader).await,
            Scenario::AllKilled => quorum.crash_all().await,
            Scenario::LeaderPartitioned => quorum.isolate(leader).await,
            Scenario::BackToBackFailures => quorum.fail_leaders(leader).await,
            Scenario::DiskLost => quorum.replace_a_disk(&self).await,
            Scenario::VoterChanges => quorum.change_voters().await,
            Scenario::FalseEvidence => quorum.mislead_voters().await,
            Scenario::MixedFaults => {
                for _ in 0..quorum.between(3, 8) {
                    quorum.inject_fault().await;
                }
                return;
            }
        }
        // A majority is up and connected, so it must commit in spite of the faults that remain.
        for _ in 0..quorum.between(1, 8) {
            quorum.commit_change().await;
        }
    }
}

impl Quorum {
    async fn wait_up_to(&self, ms: u64) {
        self.executor().sleep_ms(self.between(1, ms)).await;
    }

    fn any_crash(&self) -> Crash {
        self.one_of(&[Crash::Kill, Crash::PowerLoss, Crash::PowerLoss])
    }

    fn crash_anyhow(&self, id: NodeId) {
        self.crash(id, self.any_crash());
    }

    /// Crashes all nodes, and starts a majority.
    async fn crash_all(&self) {
        let mut down = self.voters();
        down.iter().for_each(|id| self.crash_anyhow(*id));
        for _ in 0..=down.len() / 2 {
            self.wait_up_to(300).await;
            let id = self.one_of(&down);
            down.retain(|other| *other != id);
            self.start(id);
        }
    }

    /// Cuts the leader off with a minority, and gives it changes that it cannot commit.
    async fn isolate(&self, leader: NodeId) {
        let others = self.voters_but(leader);
        let companion = self.one_of(&others);
        let side = if others.len() >= 4 { vec![leader, companion] } else { vec![leader] };
        self.partition(&side);
        self.propose(leader).await;
        for id in side {
            self.read_image(id).await;
        }
    }

    async fn fail_leaders(&self, mut leader: NodeId) {
        for _ in 0..self.between(2, 3) {
            self.network().heal_all();
            self.ids().into_iter().for_each(|id| self.start(id));
            if self.chance(500) {
                self.partition(&[leader])
            } else {
                self.crash_anyhow(leader)
            }
            self.until("another node leads", || self.leader() != Some(leader)).await;
            leader = self.leader().unwrap_or(leader);
        }
    }

    async fn replace_a_disk(&self, case: &QuorumCase) {
        let id = self.one_of(&self.voters());
        self.lose_disk(id).await;
        if !case.is_dynamic {
            // The new disk has the same identity. It is safe only if no election or commit still counts on the old one.
            self.commit_change().await;
        }
        self.start(id);
        if case.settings.contains(&AUTO_JOIN) {
            let has_joined = || self.voting_directory(id) == Some(self.node(id).directory_id());
            self.until("the node has joined with its new disk", has_joined).await;
        } else if case.is_dynamic {
            self.remove_voter(id).await;
            self.add_voter(id).await;
        }
        self.caught_up(&[id]).await;
        // With three voters, the next commit needs the new disk.
        self.crash_anyhow(self.one_of(&self.voters_but(id)));
    }

    async fn change_voters(&self) {
        if !self.0.plan.is_dynamic {
            self.make_dynamic().await;
        }
        let (faulty, faults_ended) = (self.clone(), Signal::default());
        let ended = faults_ended.clone();
        self.executor().spawn_client("faults", async move {
            for _ in 0..faulty.between(1, 3) {
                faulty.inject_fault().await;
            }
            ended.raise();
        });
        let mut changes = 0;
        while changes < 3 || !faults_ended.is_raised() {
            self.wait_up_to(1000).await;
            let voters = self.voters();
            let observers: Vec<NodeId> = self.ids().into_iter().filter(|id| !voters.contains(id)).collect();
            if observers.is_empty() || (observers.len() == 1 && self.chance(500)) {
                let leader = self.leader().filter(|id| voters.contains(id) && self.chance(400));
                self.remove_voter(leader.unwrap_or(self.one_of(&voters))).await;
            } else {
                self.add_voter(self.one_of(&observers)).await;
            }
            changes += 1;
        }
    }

    async fn mislead_voters(&self) {
        for _ in 0..self.between(3, 6) {
            let leader = self.commit_change().await;
            let (evidence, ms) = (self.one_of(&FalseEvidence::ALL), self.between(200, 3000));
            let mut observers = self.voters_but(leader);
            observers.retain(|_| self.chance(800));
            self.mislead(&observers, leader, evidence, ms);
            if self.chance(500) {
                self.wait_up_to(if evidence == FalseEvidence::Silence { 1200 } else { 200 }).await;
                self.inject_fault().await;
            } else {
                self.executor().sleep_ms(ms).await;
            }
        }
    }

    /// Injects one fault, and ends it after a time.
    async fn inject_fault(&self) {
        let any = self.one_of(&self.ids());
        let node = self.node(self.leader().filter(|_| self.chance(500)).unwrap_or(any));
        let crash_soon = |id| {
            let machine = &self.node(id).machine;
            machine.crash_at(machine.points() + self.between(0, 40), self.any_crash());
        };
        match self.between(0, 7) {
            0 => self.crash_anyhow(node.id),
            1 => self.stop(node.id).await,
            2 => crash_soon(node.id),
            3 => self.ids().into_iter().for_each(crash_soon),
            4 => node.machine.pause(self.between(100, 4000)),
            5 => self.partition(&[node.id, any]),
            6 => self.partition(&[node.id]),
            _ => {
                let is_deaf = self.chance(500);
                for other in self.nodes().iter().filter(|other| other.id != node.id) {
                    let (from, to) = if is_deaf { (other, node) } else { (node, other) };
                    self.network().cut_one_way(from.machine.address(), to.machine.address());
                }
            }
        }
        self.wait_up_to(4000).await;
        self.network().heal_all();
        self.start(node.id);
    }
}
