//! Faults that strike the cluster while its clients work.

use std::net::IpAddr;

use corelane_core::protocol::ApiKey;

use super::Cluster;
use super::incidents::Incident;
use crate::bucket::StoreTrouble;
use crate::controller::{Conduct, SESSION_MS};
use crate::disk::{AfterTruncation, Crash, Faults};
use crate::network::FalseEvidence;
use crate::random::Random;

/// A fault or an administrative event. Brokers are identified by their index, from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A process is killed, and started after a time.
    Kill {
        broker: usize,
        /// Time until it is started.
        down_ms: u64,
    },
    /// A fault strikes a broker between the next truncation of one of its logs and the sync of that truncation.
    AfterTruncation { broker: usize, fault: AfterTruncation },
    /// The disk of a broker works again.
    MendDisk { broker: usize },
    /// A machine loses power.
    LosePower {
        broker: usize,
        /// Time until it is back.
        down_ms: u64,
    },
    /// A machine is replaced by one with an empty disk.
    LoseDisk {
        broker: usize,
        /// Time until it is back.
        down_ms: u64,
    },
    /// A broker is stopped cleanly, and started after a time.
    Restart {
        broker: usize,
        /// Time from its end to the next start.
        down_ms: u64,
    },
    /// The same, and topics are created during the last steps of its start.
    RestartAmongNewTopics {
        broker: usize,
        /// Time from its end to the next start.
        down_ms: u64,
    },
    /// A second process with the id of a broker runs on another machine. Its registrations are lost: the controller
    /// would accept one once the broker's session has ended, which is the same as a broker that has lost its disk.
    SecondProcess {
        broker: usize,
        /// The process would give up after a minute.
        ms: u64,
    },
    /// The answers of transaction coordinators to other brokers are late for a time, and their markers are not.
    DelayVerifications { delay_ms: u64, ms: u64 },
    /// A process gets no CPU for a time.
    Pause { broker: usize, ms: u64 },
    /// The disk of a broker is full for a time.
    FillDisk { broker: usize, ms: u64 },
    /// Each sync of a broker takes up to `ms_max` longer, for a time.
    SlowSyncs { broker: usize, ms_max: u64, ms: u64 },
    /// Calls to the bucket go wrong for a time: those of one broker, or of all.
    TroubleStore { broker: Option<usize>, trouble: StoreTrouble, per_mille: u64, ms: u64 },
    /// A crash at so many points of a broker's disk from now; see [`Disk`](crate::disk::Disk).
    CrashAtPoint { broker: usize, points: u64, crash: Crash },
    /// A plan waits for the end of the incident before it, and a script must do so itself.
    Incident(Incident),
    /// The link between two brokers is cut for a time.
    Cut {
        brokers: (usize, usize),
        /// Only traffic from the first to the second is blocked.
        one_way: bool,
        ms: u64,
    },
    /// A broker is cut off from the other brokers for a time, but still reaches the controller.
    CutFromBrokers { broker: usize, ms: u64 },
    /// A broker is cut off from the controller for a time, but still reaches the other brokers.
    CutFromController { broker: usize, ms: u64 },
    /// The network between two brokers is slow for a time.
    Delay { brokers: (usize, usize), delay_ms: u64, ms: u64 },
    /// Other nodes get false evidence against a broker's node for a time.
    Mislead { broker: usize, evidence: FalseEvidence, observers: Observers, ms: u64 },
    /// The controller ends, and leads in a new epoch after a time.
    RestartController {
        /// `None` is a clean stop.
        crash: Option<Crash>,
        /// Time from its end to the next start.
        down_ms: u64,
    },
    /// The controller's answers are late or lost, and its disk is slow, for a time.
    TroubleController {
        /// Longest delay of a response.
        answer_ms_max: u64,
        /// Lost responses out of a thousand.
        lost_answers_per_mille: u64,
        /// Longest delay of a commit.
        commit_ms_max: u64,
        ms: u64,
    },
    /// The controller gets no CPU for a time.
    PauseController { ms: u64 },
    /// The first replica of each partition leads again.
    PreferFirstReplicas,
}

impl Fault {
    /// The time after which it ends by itself.
    fn duration_ms(self) -> u64 {
        match self {
            Self::Kill { down_ms, .. }
            | Self::LosePower { down_ms, .. }
            | Self::LoseDisk { down_ms, .. }
            | Self::Restart { down_ms, .. }
            | Self::RestartAmongNewTopics { down_ms, .. }
            | Self::RestartController { down_ms, .. } => down_ms,
            Self::SecondProcess { ms, .. }
            | Self::DelayVerifications { ms, .. }
            | Self::Pause { ms, .. }
            | Self::FillDisk { ms, .. }
            | Self::SlowSyncs { ms, .. }
            | Self::TroubleStore { ms, .. }
            | Self::Cut { ms, .. }
            | Self::CutFromBrokers { ms, .. }
            | Self::CutFromController { ms, .. }
            | Self::Delay { ms, .. }
            | Self::Mislead { ms, .. }
            | Self::TroubleController { ms, .. }
            | Self::PauseController { ms } => ms,
            Self::AfterTruncation { .. }
            | Self::CrashAtPoint { .. }
            | Self::MendDisk { .. }
            | Self::Incident(_)
            | Self::PreferFirstReplicas => 0,
        }
    }
}

/// The nodes that get false evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observers {
    All,
    ActiveController,
    Broker(usize),
}

/// A fault, and the time that passes before it.
pub type Planned = (u64, Fault);

impl Cluster {
    fn address(&self, broker: usize) -> IpAddr {
        self.nodes[broker].machine().address()
    }

    /// Runs something after a time.
    pub(super) fn later(&self, ms: u64, act: impl FnOnce() + 'static) {
        self.executor().after(crate::executor::Group::TEST, ms * 1_000_000, act);
    }

    fn cut_for(&self, broker: usize, others: Vec<IpAddr>, ms: u64) {
        let (network, address) = (self.clients.network.clone(), self.address(broker));
        others.iter().for_each(|other| network.cut(address, *other));
        self.later(ms, move || others.iter().for_each(|other| network.heal(address, *other)));
    }

    fn mislead(&self, broker: usize, evidence: FalseEvidence, observers: Observers, ms: u64) {
        let controller = self.clients.controller.machine().address();
        let observers = match observers {
            Observers::All => (0..self.nodes.len()).map(|other| self.address(other)).chain([controller]).collect(),
            Observers::ActiveController => vec![controller],
            Observers::Broker(other) => vec![self.address(other)],
        };
        for observer in observers {
            self.clients.network.mislead(observer, self.address(broker), evidence, ms);
        }
    }

    /// Injects a fault. One that is impossible now, such as killing a stopped broker, is skipped.
    pub(super) fn strike(&self, fault: Fault) {
        self.executor().trace(format_args!("fault: {fault:?}"));
        if !matches!(fault, Fault::Incident(_)) {
            let forgotten = self.executor().now().plus_ms(fault.duration_ms() + SESSION_MS);
            self.disturbed_until.set(self.disturbed_until.get().max(forgotten));
        }
        match fault {
            Fault::Kill { broker, .. }
            | Fault::LosePower { broker, .. }
            | Fault::LoseDisk { broker, .. }
            | Fault::Restart { broker, .. }
            | Fault::RestartAmongNewTopics { broker, .. }
            | Fault::Pause { broker, .. }
                if !self.nodes[broker].runs() => {}
            Fault::Kill { broker, down_ms } => self.nodes[broker].crash(Crash::Kill, down_ms),
            Fault::AfterTruncation { broker, fault } => self.nodes[broker].machine().after_truncation(fault),
            Fault::MendDisk { broker } => self.nodes[broker].machine().set_faults(Faults::default()),
            Fault::LosePower { broker, down_ms } => self.nodes[broker].crash(Crash::PowerLoss, down_ms),
            Fault::LoseDisk { broker, down_ms } => self.nodes[broker].lose_disk(down_ms),
            Fault::Restart { broker, down_ms } => self.nodes[broker].restart(down_ms),
            Fault::RestartAmongNewTopics { broker, down_ms } => {
                let cluster = self.clone();
                self.executor().spawn_client("new topics", async move {
                    cluster.restart_among_new_topics(broker, down_ms).await;
                });
            }
            Fault::SecondProcess { .. } if self.spare.runs_process() => {}
            Fault::SecondProcess { broker, ms } => {
                self.clients.network.lose_requests(self.spare.address(), ApiKey::BrokerRegistration);
                self.start_second_process(broker);
                let cluster = self.clone();
                self.later(ms, move || cluster.end_second_process());
            }
            Fault::DelayVerifications { delay_ms, ms } => {
                for broker in 0..self.nodes.len() {
                    let (network, address) = (self.clients.network.clone(), self.address(broker));
                    network.delay_answers(address, ApiKey::AddPartitionsToTxn, delay_ms);
                    self.later(ms, move || network.delay_answers(address, ApiKey::AddPartitionsToTxn, 0));
                }
            }
            Fault::Pause { broker, ms } => self.nodes[broker].machine().pause(ms),
            Fault::FillDisk { broker, ms } => {
                let machine = self.nodes[broker].machine().clone();
                machine.fill_disk();
                self.later(ms, move || machine.free_disk());
            }
            Fault::SlowSyncs { broker, ms_max, ms } => {
                let machine = self.nodes[broker].machine().clone();
                machine.slow_syncs(ms_max);
                self.later(ms, move || machine.slow_syncs(0));
            }
            Fault::TroubleStore { broker, trouble, per_mille, ms } => {
                self.bucket().trouble(broker.map(|broker| self.nodes[broker].machine()), trouble, per_mille, ms);
            }
            Fault::CrashAtPoint { broker, points, crash } => {
                let machine = self.nodes[broker].machine();
                machine.crash_at(machine.points() + points, crash);
            }
            Fault::Incident(incident) => self.begin_incident(incident),
            Fault::Cut { brokers: (one, other), one_way, ms } => {
                let (network, one, other) = (self.clients.network.clone(), self.address(one), self.address(other));
                if one_way {
                    network.cut_one_way(one, other);
                } else {
                    network.cut(one, other);
                }
                self.later(ms, move || network.heal(one, other));
            }
            Fault::CutFromBrokers { broker, ms } => {
                let others = (0..self.nodes.len()).filter(|other| *other != broker).map(|other| self.address(other));
                self.cut_for(broker, others.collect(), ms);
            }
            Fault::CutFromController { broker, ms } => {
                self.cut_for(broker, vec![self.clients.controller.machine().address()], ms)
            }
            Fault::Delay { brokers: (one, other), delay_ms, ms } => {
                let (network, one, other) = (self.clients.network.clone(), self.address(one), self.address(other));
                network.delay(one, other, delay_ms);
                self.later(ms, move || network.heal(one, other));
            }
            Fault::Mislead { broker, evidence, observers, ms } => self.mislead(broker, evidence, observers, ms),
            Fault::RestartController { crash, down_ms } => self.clients.controller.restart(crash, down_ms),
            Fault::TroubleController { answer_ms_max, lost_answers_per_mille, commit_ms_max, ms } => {
                self.clients.controller.behave(Conduct { answer_ms_max, lost_answers_per_mille, commit_ms_max });
                let controller = self.clients.controller.clone();
                self.later(ms, move || controller.behave(Conduct::default()));
            }
            Fault::PauseController { ms } => self.clients.controller.machine().pause(ms),
            Fault::PreferFirstReplicas => {
                let controller = self.clients.controller.clone();
                self.executor().spawn_client("elections", async move { controller.prefer_first_replicas().await });
            }
        }
    }
}

/// Draws a fault for a cluster of so many brokers.
pub(super) fn draw(random: &mut Random, brokers: usize) -> Fault {
    let broker = random.index(brokers);
    // Short enough to go unnoticed, about as long as a session, or much longer.
    let span_ms = [(10, 1000), (1000, 12_000), (12_000, 50_000)][random.index(3)];
    let ms = random.between(span_ms.0, span_ms.1);
    draw_lasting(random, brokers, broker, ms)
}

/// Draws the kind of a fault that strikes a broker or the controller for a time.
pub(super) fn draw_lasting(random: &mut Random, brokers: usize, broker: usize, ms: u64) -> Fault {
    let other = (broker + 1 + random.index(brokers - 1)) % brokers;
    let down_ms = ms;
    match random.below(16) {
        0 | 1 => Fault::Kill { broker, down_ms },
        2 | 3 => Fault::LosePower { broker, down_ms },
        4 => Fault::LoseDisk { broker, down_ms },
        5 | 6 => Fault::Restart { broker, down_ms },
        7 => Fault::Pause { broker, ms },
        8 => Fault::Cut { brokers: (broker, other), one_way: random.chance(500), ms },
        9 => Fault::CutFromBrokers { broker, ms },
        10 => Fault::CutFromController { broker, ms },
        11 => Fault::Delay { brokers: (broker, other), delay_ms: random.between(5, 700), ms },
        12 => {
            let crash = [None, Some(Crash::Kill), Some(Crash::PowerLoss)][random.index(3)];
            // A starting broker gives up after a minute without a controller, and other faults add to that time.
            Fault::RestartController { crash, down_ms: random.below(ms / 4) }
        }
        13 => Fault::TroubleController {
            answer_ms_max: random.below(1500),
            lost_answers_per_mille: random.below(200),
            commit_ms_max: random.below(1000),
            ms,
        },
        14 => Fault::PauseController { ms: ms / 4 },
        _ => Fault::PreferFirstReplicas,
    }
}

/// Draws false evidence, which a restart or a crash of any node may follow. Each is shorter than a session.
pub(super) fn draw_false_evidence(random: &mut Random, brokers: usize) -> Vec<Planned> {
    let broker = random.index(brokers);
    let other = Observers::Broker((broker + 1 + random.index(brokers - 1)) % brokers);
    let observers = [Observers::All, Observers::All, Observers::ActiveController, other][random.index(4)];
    let evidence = FalseEvidence::ALL[random.index(FalseEvidence::ALL.len())];
    let noticed_ms = match evidence {
        FalseEvidence::RefusedProbe => 0,
        FalseEvidence::UnansweredProbe => 100,
        FalseEvidence::Silence => 950,
    };
    let ms = noticed_ms + random.between(10, 2000);
    let mut faults = vec![(random.below(3000), Fault::Mislead { broker, evidence, observers, ms })];
    // The suspect then goes on serving clients, and does not learn that it is replaced.
    if random.chance(300) {
        let ms = random.between(1000, 5000);
        faults.extend([(0, Fault::CutFromBrokers { broker, ms }), (0, Fault::CutFromController { broker, ms })]);
    }
    let (broker, down_ms) = (random.index(brokers), random.below(1500));
    let end = match random.below(6) {
        0 => Fault::Kill { broker, down_ms },
        1 => Fault::Restart { broker, down_ms },
        2 | 3 => Fault::LosePower { broker, down_ms },
        _ => return faults,
    };
    // It hits the fencing itself, or the time until the broker is back in sync.
    let within_ms = [10, 100, 1000][random.index(3)];
    faults.push((noticed_ms + random.below(within_ms), end));
    faults
}
