//! Kafka's `cooperative-sticky` assignor (KIP-429). Members keep their partitions as far as the balance allows. A
//! partition that moves stays unassigned until its owner has revoked it.

use std::collections::{BTreeMap, BTreeSet};

use super::assignor::{Assignment, Subscription};
use corelane_core::base::PartitionIndex;
use corelane_core::compact::CompactCollect;

/// The limit on rounds that move partitions to less loaded members. One is enough if all members have the same
/// subscription. Otherwise the result after the last round is valid and almost balanced.
const BALANCING_ROUNDS_MAX: usize = 16;

type Partition = (String, PartitionIndex);

/// The subscribers of a topic as (partition count, member), least loaded first.
type Pool = BTreeSet<(usize, usize)>;

/// Assigns partitions to members. A member must revoke the partitions that it loses, and rejoin. Only then do they go
/// to their new owners.
#[must_use]
pub fn cooperative_sticky_assignment(
    members: &BTreeMap<String, Subscription>,
    partition_counts: &BTreeMap<String, i32>,
) -> BTreeMap<String, Assignment> {
    let mut table = Table::new(members, partition_counts);
    table.keep_owned(members);
    table.assign_unowned();
    for _ in 0..BALANCING_ROUNDS_MAX {
        if !table.balance() {
            break;
        }
    }
    table.into_assignments(members)
}

/// An assignment under construction. Members and partitions are identified by index.
struct Table {
    names: Vec<String>,
    partitions: Vec<Partition>,
    owners: Vec<Option<usize>>,
    /// The partition count of each member.
    loads: Vec<usize>,
    /// One pool for each distinct set of subscribers. Each topic belongs to one pool.
    pools: Vec<Pool>,
    pool_of: BTreeMap<String, usize>,
    /// The pools of each member.
    pools_of: Vec<Vec<usize>>,
}

impl Table {
    fn new(members: &BTreeMap<String, Subscription>, partition_counts: &BTreeMap<String, i32>) -> Self {
        let names: Vec<String> = members.keys().cloned().collect();
        let mut wanting: BTreeMap<&String, Vec<usize>> = BTreeMap::new();
        for (number, subscription) in members.values().enumerate() {
            for topic in &subscription.topics {
                wanting.entry(topic).or_default().push(number);
            }
        }
        let mut numbers: BTreeMap<Vec<usize>, usize> = BTreeMap::new();
        let (mut pools, mut pool_of) = (Vec::new(), BTreeMap::new());
        let mut pools_of = vec![Vec::new(); names.len()];
        for (topic, wanting) in wanting {
            let pool = *numbers.entry(wanting).or_insert_with_key(|wanting| {
                wanting.iter().for_each(|member| pools_of[*member].push(pools.len()));
                pools.push(wanting.iter().map(|member| (0, *member)).collect_set());
                pools.len() - 1
            });
            pool_of.insert(topic.clone(), pool);
        }
        let of_topic =
            |(topic, count): (&String, &i32)| (0..*count).map(|index| (topic.clone(), PartitionIndex(index))).collect();
        let wanted = partition_counts.iter().filter(|(topic, _)| pool_of.contains_key(*topic));
        let partitions: Vec<Partition> = wanted.flat_map::<Vec<Partition>, _>(of_topic).collect();
        let owners = vec![None; partitions.len()];
        Self { loads: vec![0; names.len()], names, partitions, owners, pools, pool_of, pools_of }
    }

    fn give(&mut self, partition: usize, member: usize) {
        if let Some(former) = self.owners[partition].replace(member) {
            self.set_load(former, self.loads[former] - 1);
        }
        self.set_load(member, self.loads[member] + 1);
    }

    fn set_load(&mut self, member: usize, load: usize) {
        for pool in &self.pools_of[member] {
            self.pools[*pool].remove(&(self.loads[member], member));
            self.pools[*pool].insert((load, member));
        }
        self.loads[member] = load;
    }

    fn pool(&self, partition: usize) -> &Pool {
        &self.pools[self.pool_of[&self.partitions[partition].0]]
    }

    /// Gives partitions to their previous owners. If two members own one, the later generation wins. Within the same
    /// generation they cannot both be right, so neither keeps it.
    fn keep_owned(&mut self, members: &BTreeMap<String, Subscription>) {
        let mut previous_owners: BTreeMap<(&String, PartitionIndex), (i32, Option<usize>)> = BTreeMap::new();
        for (number, subscription) in members.values().enumerate() {
            for (topic, indexes) in &subscription.owned {
                for index in indexes.iter().filter(|_| subscription.topics.contains(topic)) {
                    let owner =
                        previous_owners.entry((topic, *index)).or_insert((subscription.generation, Some(number)));
                    match subscription.generation.cmp(&owner.0) {
                        std::cmp::Ordering::Greater => *owner = (subscription.generation, Some(number)),
                        std::cmp::Ordering::Equal if owner.1 != Some(number) => owner.1 = None,
                        _ => {}
                    }
                }
            }
        }
        for partition in 0..self.partitions.len() {
            let (topic, index) = &self.partitions[partition];
            if let Some((_, Some(member))) = previous_owners.get(&(topic, *index)) {
                self.give(partition, *member);
            }
        }
    }

    fn assign_unowned(&mut self) {
        for partition in 0..self.partitions.len() {
            let least = self.pool(partition).first().copied();
            if let Some((_, member)) = least.filter(|_| self.owners[partition].is_none()) {
                self.give(partition, member);
            }
        }
    }

    /// Moves partitions to members that have at least two fewer than the owner. Returns whether any moved.
    fn balance(&mut self) -> bool {
        let mut moves = false;
        // The last ones first, so that members keep the beginning of a topic.
        for partition in (0..self.partitions.len()).rev() {
            let (Some(owner), Some((load, member))) = (self.owners[partition], self.pool(partition).first().copied())
            else {
                continue;
            };
            if load + 1 < self.loads[owner] {
                self.give(partition, member);
                moves = true;
            }
        }
        moves
    }

    fn into_assignments(self, members: &BTreeMap<String, Subscription>) -> BTreeMap<String, Assignment> {
        let owns = |member: &String, (topic, index): &Partition| {
            let owned = members.get(member).and_then(|subscription| subscription.owned.get(topic));
            owned.is_some_and(|indexes| indexes.binary_search(index).is_ok())
        };
        let owned: BTreeSet<(&String, PartitionIndex)> = members
            .values()
            .flat_map(|subscription| &subscription.owned)
            .flat_map(|(topic, indexes)| indexes.iter().map(move |index| (topic, *index)))
            .collect_set();
        let mut assignments: BTreeMap<String, Assignment> =
            members.keys().map(|member| (member.clone(), Assignment::new())).collect_map();
        for (partition, owner) in self.partitions.iter().zip(&self.owners) {
            let Some(member) = owner.and_then(|owner| self.names.get(owner)) else { continue };
            if owned.contains(&(&partition.0, partition.1)) && !owns(member, partition) {
                continue;
            }
            if let Some(assignment) = assignments.get_mut(member) {
                assignment.entry(partition.0.clone()).or_default().push(partition.1);
            }
        }
        assignments
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscription(topics: &[&str], owned: &[(&str, i32)], generation: i32) -> Subscription {
        let mut assignment = Assignment::new();
        for (topic, index) in owned {
            assignment.entry((*topic).to_owned()).or_default().push(PartitionIndex(*index));
        }
        let topics = topics.iter().map(ToString::to_string).collect();
        Subscription { topics, owned: assignment, generation }
    }

    fn group(members: &[(&str, Subscription)]) -> BTreeMap<String, Subscription> {
        members.iter().map(|(name, subscription)| ((*name).to_owned(), subscription.clone())).collect()
    }

    fn flat(assignment: &Assignment) -> Vec<String> {
        assignment.iter().flat_map(|(topic, all)| all.iter().map(move |p| format!("{topic}{p}"))).collect()
    }

    #[test]
    fn a_partition_moves_in_two_steps() {
        let counts = [("t".to_owned(), 4)].into();
        let all = [("t", 0), ("t", 1), ("t", 2), ("t", 3)];
        let first = group(&[("a", subscription(&["t"], &all, 1)), ("b", subscription(&["t"], &[], -1))]);
        let assigned = cooperative_sticky_assignment(&first, &counts);
        assert_eq!((flat(&assigned["a"]), flat(&assigned["b"])), (vec!["t0".into(), "t1".into()], vec![]));
        let second = group(&[("a", subscription(&["t"], &all[..2], 2)), ("b", subscription(&["t"], &[], 2))]);
        let assigned = cooperative_sticky_assignment(&second, &counts);
        assert_eq!((flat(&assigned["a"]).len(), flat(&assigned["b"])), (2, vec!["t2".into(), "t3".into()]));
    }

    #[test]
    fn of_two_owners_the_later_generation_wins() {
        let counts = [("t".to_owned(), 2)].into();
        let both = [("t", 0), ("t", 1)];
        let members = group(&[("a", subscription(&["t"], &both, 3)), ("b", subscription(&["t"], &both[..1], 4))]);
        let assigned = cooperative_sticky_assignment(&members, &counts);
        assert_eq!((flat(&assigned["a"]), flat(&assigned["b"])), (vec!["t1".to_owned()], vec!["t0".to_owned()]));
    }

    /// Random groups grow, shrink and change their subscriptions. No member ever gets a partition that another still
    /// owns. After a few rebalances, every subscribed partition is assigned, as evenly as the subscriptions allow.
    #[test]
    fn histories_end_balanced_and_never_share_a_partition() {
        let mut seed = 0x9e37_79b9_7f4a_7c15_u64;
        let mut random = |below: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % below
        };
        for _ in 0..200 {
            let counts: BTreeMap<String, i32> =
                (0..3).map(|topic| (format!("t{topic}-"), i32::try_from(random(9)).unwrap())).collect();
            let same = random(2) == 0;
            let mut members = BTreeMap::new();
            for generation in 0..12 {
                // The group changes, and then has time to settle.
                if generation % 4 == 0 {
                    for name in 0..5 {
                        let topics = counts.keys().filter(|_| same || random(2) == 0).cloned().collect();
                        let fresh = Subscription { topics, owned: Assignment::new(), generation: -1 };
                        if random(3) == 0 {
                            members.remove(&name.to_string());
                        } else {
                            members.entry(name.to_string()).or_insert(fresh);
                        }
                    }
                }
                let assigned = cooperative_sticky_assignment(&members, &counts);
                let mut held: BTreeMap<String, usize> = BTreeMap::new();
                for (member, subscription) in &members {
                    // The member's partitions before and after it receives the assignment.
                    let mut both: Vec<String> = flat(&assigned[member]);
                    both.extend(flat(&subscription.owned));
                    both.sort();
                    both.dedup();
                    both.into_iter().for_each(|partition| *held.entry(partition).or_default() += 1);
                }
                assert!(held.values().all(|holders| *holders == 1), "{members:?}: {assigned:?}");
                for (member, subscription) in &mut members {
                    subscription.owned = assigned[member].clone();
                    subscription.generation = generation;
                }
                if generation % 4 == 3 {
                    let wanted = |topic: &&String| members.values().any(|member| member.topics.contains(*topic));
                    let all: i32 = counts.keys().filter(wanted).map(|topic| counts[topic]).sum();
                    assert_eq!(held.len(), usize::try_from(all).unwrap());
                    let loads = assigned.values().map(|assignment| flat(assignment).len());
                    let spread = loads.clone().max().unwrap_or(0) - loads.min().unwrap_or(0);
                    assert!(!same || spread <= 1, "{assigned:?}");
                }
            }
        }
    }
}
