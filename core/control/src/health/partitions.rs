//! Sums up the faulty partitions by their cause.

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::base::NodeId;
use corelane_core::compact::CompactCollect;

use super::finding::{counted, named};
use super::{BrokerState, Facts, Finding, Kind};

/// A summary of all partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partitions {
    leaders: BTreeMap<NodeId, usize>,
    replicas: BTreeMap<NodeId, usize>,
    /// For each broker, the most replicas that one of its partitions has.
    widest: BTreeMap<NodeId, usize>,
    racks: BTreeMap<NodeId, String>,
    /// Those with several replicas in a rack. The index is the number of racks that they span.
    sharing_racks: Vec<Faulty>,
    /// Topics that have a partition with one replica.
    pub(super) unreplicated: BTreeSet<String>,
    /// By their fault, and the replicas that they lack.
    faulty: BTreeMap<(Kind, Vec<NodeId>), Faulty>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Faulty {
    count: usize,
    topics: BTreeSet<String>,
}

/// The reason for which a replica is missing. A partition with several counts under the first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    Down,
    FailedDisk,
    FullDisk,
    Behind,
}

impl Faulty {
    fn add(&mut self, topic: &str) {
        self.count += 1;
        if !self.topics.contains(topic) {
            self.topics.insert(topic.to_owned());
        }
    }

    fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.topics.extend(other.topics.iter().cloned());
    }
}

impl Partitions {
    /// The racks come before the partitions.
    pub fn set_rack(&mut self, broker: NodeId, rack: Option<&str>) {
        self.racks.extend(rack.map(|rack| (broker, rack.to_owned())));
    }

    /// Counts a partition. `lacking` are its replicas out of sync, or without a leader those that it waits for.
    pub fn add(&mut self, topic: &str, leader: NodeId, replicas: &[NodeId], lacking: &[NodeId]) {
        *self.leaders.entry(leader).or_default() += 1;
        for replica in replicas {
            *self.replicas.entry(*replica).or_default() += 1;
            let widest = self.widest.entry(*replica).or_default();
            *widest = replicas.len().max(*widest);
        }
        self.count_racks(topic, replicas);
        if replicas.len() == 1 {
            self.unreplicated.insert(topic.to_owned());
        }
        let kind = match leader {
            NodeId(..0) => Kind::PartitionsOffline,
            _ if lacking.is_empty() => return,
            _ => Kind::PartitionsOutOfSync,
        };
        self.faulty.entry((kind, lacking.to_vec())).or_default().add(topic);
    }

    /// An unknown rack counts as another one.
    fn count_racks(&mut self, topic: &str, replicas: &[NodeId]) {
        let is_first_in_rack = |(index, id): &(usize, &NodeId)| {
            self.racks.get(*id).is_none_or(|rack| replicas[..*index].iter().all(|it| self.racks.get(it) != Some(rack)))
        };
        let spanned = replicas.iter().enumerate().filter(is_first_in_rack).count();
        if spanned < replicas.len() {
            self.sharing_racks.resize(self.sharing_racks.len().max(spanned + 1), Faulty::default());
            self.sharing_racks[spanned].add(topic);
        }
    }

    pub(super) fn has_shared_racks(&self) -> bool {
        !self.sharing_racks.is_empty()
    }

    pub(super) fn widest_on(&self, broker: NodeId) -> usize {
        self.widest.get(&broker).copied().unwrap_or_default()
    }

    /// Whether it has a replica of a partition without a leader.
    pub(super) fn is_awaited(&self, broker: NodeId) -> bool {
        self.offline().any(|replicas| replicas.contains(&broker))
    }

    fn offline(&self) -> impl Iterator<Item = &Vec<NodeId>> {
        self.faulty.keys().filter(|(kind, _)| *kind == Kind::PartitionsOffline).map(|(_, replicas)| replicas)
    }

    /// The brokers that any partition lacks.
    pub(super) fn lacked(&self) -> BTreeSet<NodeId> {
        self.faulty.keys().flat_map(|(_, lacking)| lacking).copied().collect_set()
    }

    #[must_use]
    pub fn led_by(&self, broker: NodeId) -> usize {
        self.leaders.get(&broker).copied().unwrap_or_default()
    }

    #[must_use]
    pub fn replicas_on(&self, broker: NodeId) -> usize {
        self.replicas.get(&broker).copied().unwrap_or_default()
    }
}

impl Cause {
    fn of(facts: &Facts, id: NodeId) -> Self {
        let Some(broker) = facts.brokers.get(&id).filter(|it| it.state == BrokerState::Up) else { return Self::Down };
        match broker.fullest_disk() {
            Some(disk) if disk.has_failed() => Self::FailedDisk,
            Some(disk) if disk.is_full() => Self::FullDisk,
            _ => Self::Behind,
        }
    }
}

pub(super) fn add_findings(facts: &Facts, found: &mut Vec<Finding>) {
    let mut causes = BTreeMap::<(Kind, Cause), (Faulty, BTreeSet<NodeId>)>::new();
    for ((kind, lacking), faulty) in &facts.partitions.faulty {
        let cause = lacking.iter().map(|id| Cause::of(facts, *id)).min().unwrap_or(Cause::Behind);
        let (sum, brokers) = causes.entry((*kind, cause)).or_default();
        sum.merge(faulty);
        brokers.extend(lacking.iter().filter(|id| Cause::of(facts, **id) == cause));
    }
    for ((kind, cause), (faulty, brokers)) in causes {
        found.push(finding(facts, kind, cause, &faulty, &Vec::from_iter(brokers)));
    }
    found.extend(of_racks(facts));
}

/// A moving partition lists its old and its new replicas, so nothing is judged during moves.
fn of_racks(facts: &Facts) -> Option<Finding> {
    let Partitions { racks, sharing_racks, .. } = &facts.partitions;
    let open = facts
        .brokers
        .iter()
        .filter(|(id, it)| it.state != BrokerState::Fenced && !it.is_cordoned() && !facts.is_leaving(**id));
    let rack_count = open.filter_map(|(id, _)| racks.get(id).map(String::as_str)).collect_set().len();
    let mut sum = Faulty::default();
    for faulty in sharing_racks.iter().take(rack_count) {
        sum.merge(faulty);
    }
    (facts.is_moving == Some(false) && sum.count > 0).then(|| {
        let topics = named("topic", &Vec::from_iter(&sum.topics));
        Finding::new(
            Kind::ReplicasShareRack,
            &[],
            &format!("{} with several replicas in one rack", counted(sum.count, "partition")),
            &format!("Another rack has none. The loss of one rack takes several replicas of {topics}."),
            "This spreads them over the racks:",
            if facts.has_older_broker() { "cluster move --throttle BYTES" } else { "cluster balance" },
        )
    })
}

/// Whether a partition has a running replica, and waits for one of `brokers` that is not in maintenance.
fn may_need_election(facts: &Facts, brokers: &[NodeId]) -> bool {
    let is_lost =
        |id: &NodeId| brokers.contains(id) && facts.operations().is_none_or(|it| !it.maintenance.contains(id));
    let runs = |id: &NodeId| Cause::of(facts, *id) != Cause::Down;
    facts.partitions.offline().any(|ids| ids.len() > 1 && ids.iter().any(is_lost) && ids.iter().any(runs))
}

fn finding(facts: &Facts, kind: Kind, cause: Cause, faulty: &Faulty, brokers: &[NodeId]) -> Finding {
    let is_offline = kind == Kind::PartitionsOffline;
    let (state, remedy) = match cause {
        Cause::Down => ("are down", "Bring the brokers back."),
        Cause::FailedDisk => ("are held up by a failed disk", "Correct the error that its broker's log names."),
        Cause::FullDisk => ("are held up by a full disk", "Make room on the disk."),
        Cause::Behind if is_offline => {
            ("may be incomplete", "After a crash, the controller compares them first. If it lasts, read the logs.")
        }
        Cause::Behind => ("are behind", "That is usual after a start and during a move. If it lasts, read the logs."),
    };
    let fault = if is_offline { "without a leader" } else { "out of sync" };
    let (next, command) = match cause {
        Cause::FullDisk if is_offline => ("This shows the size of each partition:", "cluster log-dirs"),
        _ if !is_offline || cause == Cause::Behind || !may_need_election(facts, brokers) => {
            ("This lists the partitions:", "cluster status --partitions")
        }
        _ => (
            "An unclean election loses no record that was acknowledged with acks=all and flush.messages=1, if fewer \
             than min.insync.replicas replicas are missing, and none of the others is new, was restored or has lost \
             files. Otherwise it can lose records. If the replicas are gone for good, run this before you replace \
             them:",
            "cluster elect --unclean",
        ),
    };
    let topics = named("topic", &Vec::from_iter(&faulty.topics));
    Finding::new(
        kind,
        brokers,
        &format!("{} {fault}", counted(faulty.count, "partition")),
        &format!("Replicas on {} {state}, in {topics}.", named("broker", brokers)),
        &format!("{remedy} {next}"),
        command,
    )
}
