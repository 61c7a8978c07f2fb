//! Assigns the replicas and the first leader of a new partition.
//!
//! The replicas of a partition go to as many racks as possible, even if the racks differ in size. Brokers without a
//! rack count as one more rack. Within these limits, replicas and leaders are spread evenly.
//!
//! A broker in maintenance may stop at any moment, and one with full disks refuses producers. They are a reserve, as is
//! one whose replicas self-healing has rebuilt elsewhere.

use std::collections::BTreeMap;

use corelane_core::base::{LeaderEpoch, NodeId, Uuid};
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::metadata::operations::NodeState;
use corelane_core::metadata::{BrokerRegistration, MetadataImage, Partition, PartitionEpoch, directory};
use corelane_core::protocol::{ApiError, ErrorCode};

use super::tiering::{self, LacksTiering, can_tier};

type Brokers<'a> = Vec<&'a BrokerRegistration>;

/// With the usual `min.insync.replicas`, a partition with so many replicas works without one of them.
const TOLERANT_REPLICAS_MIN: usize = 3;

pub(super) struct Placement<'a> {
    image: &'a MetadataImage,
    full_brokers: &'a [NodeId],
    /// `None` for a new topic, which is tiered only if all brokers allow that.
    topic: Option<&'a str>,
}

impl<'a> Placement<'a> {
    pub(super) fn new(image: &'a MetadataImage) -> Self {
        Self { image, full_brokers: &[], topic: None }
    }

    pub(super) fn of_topic(self, topic: &'a str) -> Self {
        Self { topic: Some(topic), ..self }
    }

    pub(super) fn avoiding(self, full_brokers: &'a [NodeId]) -> Self {
        Self { full_brokers, ..self }
    }

    /// Creates `partitions` partitions with `replicas` replicas each, striped over the racks from a random start.
    pub(super) fn choose(&self, partitions: usize, replicas: usize, random: u128) -> Result<Vec<Partition>, ApiError> {
        let refuse = |why: &str| {
            let message = format!("Unable to replicate the partition {replicas} time(s): {why}");
            ApiError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message)
        };
        let all_fenced = || refuse("All brokers are currently fenced, or have all their log directories cordoned.");
        let leaving = self.image.operations().nodes_in(NodeState::Leaving);
        let staying = self.image.brokers.values().map(|broker| &**broker).filter(|it| !leaving.contains(&it.broker_id));
        let is_tiered = self.topic.is_some_and(|topic| tiering::is_tiered(self.image, topic));
        let (usable, unable): (Brokers<'a>, Brokers<'a>) =
            staying.filter(|broker| takes_replicas(broker)).partition(|broker| !is_tiered || can_tier(broker));
        if let Some(broker) = unable.first().filter(|_| replicas > usable.len()) {
            return Err(refuse(&format!("The topic is tiered. {}", LacksTiering(broker.broker_id))));
        }
        if let Some(id) = leaving.first().filter(|_| replicas > usable.len()) {
            return Err(refuse(&format!("Only {} broker(s) take replicas; broker {id} is leaving.", usable.len())));
        }
        if usable.iter().all(|broker| broker.fenced) {
            return Err(all_fenced());
        }
        if replicas > usable.len() {
            return Err(refuse(&format!(
                "The target replication factor of {replicas} cannot be reached because only {} broker(s) are \
                 registered or some brokers have all their log directories cordoned.",
                usable.len()
            )));
        }
        let (preferred, reserve) = self.split(usable, replicas);
        let mut stripes = Stripes::new(&preferred, &reserve, Dice::new(random));
        (0..partitions).map(|_| self.new_partition(stripes.place(replicas)).ok_or_else(all_fenced)).collect()
    }

    /// Returns the preferred brokers, of which one is unfenced, and the part of the reserve that is needed.
    fn split(&self, usable: Brokers<'a>, replicas: usize) -> (Brokers<'a>, Brokers<'a>) {
        let operations = self.image.operations();
        let is_out = |it: &BrokerRegistration| {
            operations.state(it.broker_id) == NodeState::Maintenance
                || (it.fenced && operations.is_healed(it.broker_id))
        };
        let rank = |it: &BrokerRegistration| (self.full_brokers.contains(&it.broker_id), is_out(it));
        let best = usable.iter().filter(|it| !it.fenced).map(|it| rank(it)).min().unwrap_or_default();
        let (preferred, mut reserve): (Brokers<'a>, Brokers<'a>) = usable.into_iter().partition(|it| rank(it) <= best);
        let is_tolerant = replicas >= TOLERANT_REPLICAS_MIN;
        let mut racks = preferred.iter().map(|it| it.rack.as_deref()).collect_set();
        let mut running = preferred.iter().filter(|it| !it.fenced).count();
        let mut admitted: Brokers<'a> = Vec::new();
        loop {
            let are_too_few = preferred.len() + admitted.len() < replicas;
            // A rack that is left out would still be missing when its broker is back.
            let lacks_rack = is_tolerant && admitted.is_empty() && racks.len() < replicas;
            let needed = reserve.iter().copied().enumerate().filter_map(|(at, it)| {
                let is_new_rack = !racks.contains(&it.rack.as_deref());
                let fills_rack = lacks_rack && is_new_rack;
                let is_needed = are_too_few || fills_rack || (running < replicas && !it.fenced);
                is_needed.then_some((!fills_rack, it.fenced, rank(it), !is_new_rack, at))
            });
            let Some((.., at)) = needed.min() else { return (preferred, admitted) };
            let broker = reserve.remove(at);
            racks.insert(broker.rack.as_deref());
            running += usize::from(!broker.fenced);
            admitted.push(broker);
        }
    }

    /// Creates partition `index` with a manual assignment. `replicas` is the replica count of the topic's other
    /// partitions.
    pub(super) fn manual(&self, index: i32, nodes: &[i32], replicas: Option<usize>) -> Result<Partition, ApiError> {
        let refuse = |message: String| ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message);
        let includes = |what: String| Err(refuse(format!("The manual partition assignment includes {what}.")));
        if nodes.is_empty() {
            return includes("an empty replica list".to_owned());
        }
        let nodes: Vec<NodeId> = nodes.iter().map(|id| NodeId(*id)).collect();
        let mut sorted = nodes.clone();
        sorted.compact_sort();
        let mut previous = None;
        for id in sorted {
            if self.image.broker(id).is_none() {
                return includes(format!("broker {id}, but no such broker is registered"));
            }
            if previous.replace(id) == Some(id) {
                return includes(format!("the broker {id} more than once"));
            }
        }
        if let Some(replicas) = replicas.filter(|replicas| *replicas != nodes.len()) {
            return includes(format!(
                "a partition with {} replica(s), but this is not consistent with previous partitions, which have \
                 {replicas} replica(s)",
                nodes.len()
            ));
        }
        if let Some(topic) = self.topic {
            tiering::check_replicas(self.image, topic, &nodes)?;
        }
        self.new_partition(nodes).ok_or_else(|| {
            refuse(format!(
                "All brokers specified in the manual partition assignment for partition {index} are fenced or in \
                 controlled shutdown."
            ))
        })
    }

    /// Returns `None` if none of the replicas can lead.
    fn new_partition(&self, replicas: Vec<NodeId>) -> Option<Partition> {
        let broker = |id: &NodeId| self.image.broker(*id);
        let isr: Vec<NodeId> =
            replicas.iter().copied().filter(|id| broker(id).is_some_and(|broker| can_lead(broker))).collect();
        let leader = *isr.first()?;
        let directories =
            replicas.iter().map(|id| broker(id).map_or(directory::UNASSIGNED, |broker| only_directory(broker)));
        Some(Partition {
            directories: directories.collect(),
            isr,
            leader: Some(leader),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            replicas,
            ..Partition::default()
        })
    }
}

pub(super) fn can_lead(broker: &BrokerRegistration) -> bool {
    !broker.fenced && !broker.in_controlled_shutdown
}

/// A broker that has finished its shutdown is fenced, and counts again. Otherwise a rolling restart would prevent
/// topics with a replica on every broker.
pub(super) fn takes_replicas(broker: &BrokerRegistration) -> bool {
    let is_stopping = broker.in_controlled_shutdown && !broker.fenced;
    let cordoned = broker.cordoned_log_dirs.as_deref().unwrap_or_default();
    let is_cordoned = !broker.log_dirs.is_empty() && broker.log_dirs.iter().all(|id| cordoned.contains(id));
    !is_stopping && !is_cordoned
}

/// The broker's directory if it has exactly one, else `UNASSIGNED`.
fn only_directory(broker: &BrokerRegistration) -> Uuid {
    match broker.log_dirs.as_slice() {
        [only] => *only,
        _ => directory::UNASSIGNED,
    }
}

/// The brokers of one rack, in the order in which the next partition takes them.
#[derive(Default)]
struct Rack {
    unfenced: Vec<NodeId>,
    /// These run, but lead no new partition.
    reserve: Vec<NodeId>,
    fenced: Vec<NodeId>,
    /// The number of new partitions that each broker leads.
    leads: BTreeMap<NodeId, usize>,
}

impl Rack {
    /// Skips to the next broker that leads the fewest partitions. With as many racks as brokers in each, a plain
    /// rotation would give all leaderships of a rack to one broker.
    fn next_leader(&mut self) -> Option<NodeId> {
        let (at, &leader) = self.unfenced.iter().enumerate().min_by_key(|(_, id)| self.leads.get(id))?;
        self.unfenced.rotate_left(at);
        *self.leads.entry(leader).or_default() += 1;
        Some(leader)
    }

    fn broker(&self, round: usize) -> Option<NodeId> {
        self.unfenced.iter().chain(&self.reserve).chain(&self.fenced).nth(round).copied()
    }
}

/// Yields the replicas of one partition after another. At least one broker must be unfenced.
///
/// A round has one partition for each unfenced broker. Racks and brokers are shuffled between rounds, so that a
/// broker's partitions have their other replicas on many different brokers.
struct Stripes {
    racks: Vec<Rack>,
    round_length: usize,
    placed: usize,
    dice: Dice,
}

impl Stripes {
    fn new(brokers: &[&BrokerRegistration], reserve: &[&BrokerRegistration], dice: Dice) -> Self {
        let mut racks: BTreeMap<Option<&str>, Rack> = BTreeMap::new();
        for (at, broker) in brokers.iter().chain(reserve).enumerate() {
            let rack = racks.entry(broker.rack.as_deref()).or_default();
            let running = if at < brokers.len() { &mut rack.unfenced } else { &mut rack.reserve };
            let list = if broker.fenced { &mut rack.fenced } else { running };
            list.push(broker.broker_id);
        }
        let round_length = racks.values().map(|rack| rack.unfenced.len()).sum();
        Self { racks: racks.into_values().collect(), round_length, placed: 0, dice }
    }

    fn place(&mut self, count: usize) -> Vec<NodeId> {
        if self.placed.is_multiple_of(self.round_length) {
            self.shuffle();
        }
        // The leader is from the first rack that has an unfenced broker. Then each rack gives one broker in turn.
        let leader = self.racks.iter_mut().find_map(Rack::next_leader);
        let in_order = (0..count).flat_map(|round| self.racks.iter().filter_map(move |rack| rack.broker(round)));
        let replicas: Vec<NodeId> =
            leader.into_iter().chain(in_order.filter(|id| Some(*id) != leader)).take(count).collect();

        // Only racks that gave a broker move on. Otherwise some brokers could miss every turn of their rack.
        for rack in &mut self.racks {
            for list in [&mut rack.unfenced, &mut rack.reserve, &mut rack.fenced] {
                if list.first().is_some_and(|first| replicas.contains(first)) {
                    list.rotate_left(1);
                }
            }
        }
        self.racks.rotate_left(1);
        self.placed += 1;
        replicas
    }

    fn shuffle(&mut self) {
        self.dice.shuffle(&mut self.racks);
        for rack in &mut self.racks {
            self.dice.shuffle(&mut rack.unfenced);
            self.dice.shuffle(&mut rack.reserve);
            self.dice.shuffle(&mut rack.fenced);
        }
    }
}

/// Stretches the random bits of one decision into many numbers, by SplitMix64.
struct Dice(u64);

impl Dice {
    fn new(bits: u128) -> Self {
        Self((bits ^ (bits >> 64)) as u64)
    }

    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last + 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use corelane_core::metadata::operations::{STATE, node_key, record};
    use corelane_core::metadata::{MetadataRecord, apply};

    use super::*;

    /// Unfenced brokers from 1 on with one directory each, as `change` leaves them.
    fn brokers(count: u8, change: impl Fn(u8, &mut BrokerRegistration)) -> MetadataImage {
        let mut image = MetadataImage::default();
        for id in 1..=count {
            let (broker_id, log_dirs) = (NodeId(id.into()), vec![Uuid([id; 16])]);
            let mut registration = BrokerRegistration { broker_id, fenced: false, log_dirs, ..Default::default() };
            change(id, &mut registration);
            apply(&mut image, &MetadataRecord::RegisterBroker(registration)).unwrap();
        }
        image
    }

    /// Brokers 1 to 4; 4 is fenced.
    fn image() -> MetadataImage {
        brokers(4, |id, broker| broker.fenced = id == 4)
    }

    #[test]
    fn replicas_go_to_different_racks_and_every_broker_leads_as_many() {
        let image = brokers(9, |id, broker| broker.rack = Some((id % 3).to_string().into()));
        for (random, replicas) in (0..20).zip([1, 2, 3, 4, 9].into_iter().cycle()) {
            let partitions = Placement::new(&image).choose(90, replicas, random).unwrap();
            for partition in &partitions {
                let racks: BTreeSet<i32> = partition.replicas.iter().map(|id| id.0 % 3).collect();
                assert_eq!(racks.len(), replicas.min(3), "{partition:?}");
                assert_eq!(partition.replicas.iter().collect::<BTreeSet<_>>().len(), replicas);
            }
            let leads = |id| partitions.iter().filter(|partition| partition.leader == Some(NodeId(id))).count();
            assert_eq!((1..=9).map(leads).collect::<Vec<_>>(), [10; 9], "{replicas} replicas");
        }
    }

    #[test]
    fn a_rack_of_fenced_brokers_gets_replicas_and_no_leaders() {
        let image = brokers(3, |id, broker| (broker.rack, broker.fenced) = ((id == 3).then(|| "b".into()), id == 3));
        for partition in Placement::new(&image).choose(8, 2, 7).unwrap() {
            assert_eq!((partition.replicas[1], partition.isr.as_slice()), (NodeId(3), &partition.replicas[..1]));
        }
    }

    #[test]
    fn stopping_and_cordoned_brokers_get_nothing_and_stopped_ones_count() {
        let image = brokers(5, |id, broker| match id {
            1 => broker.in_controlled_shutdown = true,
            2 => broker.cordoned_log_dirs = Some(broker.log_dirs.clone()),
            3 => (broker.in_controlled_shutdown, broker.fenced) = (true, true),
            4 => {
                broker.cordoned_log_dirs = Some(broker.log_dirs.clone());
                broker.log_dirs.push(Uuid([40; 16]));
            }
            _ => {}
        });
        let placement = Placement::new(&image);
        for mut partition in placement.choose(4, 3, 0).unwrap() {
            partition.replicas.sort_unstable();
            assert_eq!(partition.replicas, [3, 4, 5].map(NodeId));
        }
        assert!(placement.choose(1, 4, 0).unwrap_err().message.contains("only 3 broker(s)"));
        assert_eq!(placement.manual(0, &[1, 2], None).unwrap().isr, [NodeId(2)]);
    }

    #[test]
    fn replicas_and_leaders_are_spread_evenly() {
        let image = image();
        for random in 0..5 {
            let partitions = Placement::new(&image).choose(30, 2, random).unwrap();
            let (mut leads, mut holds) = (BTreeMap::new(), BTreeMap::new());
            for partition in &partitions {
                assert_eq!(partition.leader, partition.replicas.first().copied());
                assert_eq!(partition.isr, partition.replicas);
                assert_ne!(partition.replicas[0], partition.replicas[1]);
                *leads.entry(partition.replicas[0]).or_insert(0) += 1;
                partition.replicas.iter().for_each(|id| *holds.entry(*id).or_insert(0) += 1);
                let expected = partition.replicas.iter().map(|id| Uuid([u8::try_from(id.0).unwrap(); 16]));
                assert!(partition.directories.iter().copied().eq(expected));
            }
            assert!((1..=3).all(|id| leads[&NodeId(id)] == 10 && holds[&NodeId(id)] == 20), "{leads:?} {holds:?}");
        }
    }

    #[test]
    fn a_fenced_broker_comes_last_and_is_not_in_sync() {
        let image = image();
        let placement = Placement::new(&image);
        for partition in placement.choose(6, 4, 1).unwrap() {
            assert_eq!(partition.replicas.last(), Some(&NodeId(4)));
            assert_eq!(partition.isr, partition.replicas[..3]);
        }
        assert_eq!(placement.choose(1, 5, 0).unwrap_err().code, ErrorCode::INVALID_REPLICATION_FACTOR);

        let manual = placement.manual(0, &[4, 2], Some(2)).unwrap();
        assert_eq!((manual.leader, manual.isr), (Some(NodeId(2)), vec![NodeId(2)]));
        for (nodes, siblings) in [(&[4][..], 1), (&[1, 2], 3), (&[1, 1], 2), (&[5], 1), (&[], 0)] {
            let error = placement.manual(0, nodes, Some(siblings)).unwrap_err();
            assert_eq!(error.code, ErrorCode::INVALID_REPLICA_ASSIGNMENT, "{nodes:?}");
        }
    }

    #[test]
    fn brokers_in_maintenance_or_with_full_disks_are_a_reserve() {
        // Broker 2 is in maintenance. The racks, the full brokers and the replicas give the holders and the leaders.
        for (racks, full, replicas, holders, leaders) in [
            (b"aaaa", &[][..], 3, "134", "134"),
            (b"abcd", &[3], 2, "14", "14"),
            (b"aaaa", &[3], 3, "124", "14"),
            (b"abca", &[3], 3, "124", "14"),
            (b"aabc", &[3], 3, "134", "14"),
            (b"abcd", &[3, 4], 2, "12", "1"),
            (b"aaaa", &[3], 4, "1234", "14"),
            (b"aaaa", &[1, 3, 4], 1, "2", "2"),
            (b"aaaa", &[1, 2, 3, 4], 1, "134", "134"),
            (b"abcc", &[], 3, "1234", "134"),
            (b"abaa", &[], 2, "134", "134"),
        ] {
            let mut image = brokers(4, |id, it| it.rack = Some(racks[usize::from(id) - 1].to_string().into()));
            apply(&mut image, &record(&node_key(NodeId(2), STATE), Some("maintenance"))).unwrap();
            let full = Vec::from_iter(full.iter().copied().map(NodeId));
            let placed = Placement::new(&image).avoiding(&full).choose(24, replicas, 1).unwrap();
            let digits = |ids: BTreeSet<&NodeId>| String::from_iter(ids.into_iter().map(NodeId::to_string));
            assert!(placed.iter().all(|it| it.replicas.len() == replicas));
            assert_eq!(digits(placed.iter().flat_map(|it| &it.replicas).collect()), holders);
            assert_eq!(digits(placed.iter().flat_map(|it| &it.leader).collect()), leaders);
        }
    }

    #[test]
    fn placement_fails_without_a_broker() {
        let nobody = MetadataImage::default();
        let error = Placement::new(&nobody).choose(1, 1, 0).unwrap_err();
        assert_eq!(error.code, ErrorCode::INVALID_REPLICATION_FACTOR);
    }
}
