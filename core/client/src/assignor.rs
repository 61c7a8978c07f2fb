//! The consumer protocol of classic groups: subscriptions, assignments, and the simple assignors.
//!
//! The broker relays these bytes without parsing them. They must match those of Kafka's own clients, because different
//! clients can share a group.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use corelane_core::base::PartitionIndex;
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::protocol::records::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, consumer_protocol_assignment as assignment,
    consumer_protocol_subscription as subscribed,
};
use corelane_core::protocol::wire::{DecodeError, EncodeError, Reader, Writer};
use corelane_core::protocol::{KafkaString, Message};

/// The version of the subscriptions and assignments that we write. An older client reads the leading fields that it
/// knows (KIP-429, KIP-792).
const WRITTEN_VERSION: i16 = 2;

/// Partitions by topic.
pub type Assignment = BTreeMap<String, Vec<PartitionIndex>>;

fn write<M: Message>(message: &M) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(WRITTEN_VERSION);
    message.encode(&mut writer, WRITTEN_VERSION)?;
    Ok(writer.into_bytes())
}

/// Reads a version and then a message. Future versions only append fields, so they are read as the newest known
/// version.
fn read<M: Message>(bytes: Bytes) -> Result<M, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    M::decode(&mut reader, version.clamp(0, *M::VERSIONS.end()))
}

/// The strategy by which a group's leader assigns partitions, and with it the rebalance protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Assigns contiguous ranges of each topic. Members revoke all partitions before they rejoin.
    Range,
    /// Deals the partitions of all topics out in turn. Members revoke all partitions before they rejoin.
    RoundRobin,
    /// Balances the partitions, for a group whose other members offer only `sticky`. Members revoke all partitions
    /// before they rejoin, and ours neither claim their former ones nor honour such claims.
    Sticky,
    /// Members keep their partitions as far as the balance allows (KIP-429).
    CooperativeSticky,
}

impl Assignor {
    /// Its name in JoinGroup.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::Sticky => "sticky",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }
}

/// The metadata that a member sends in JoinGroup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    pub topics: BTreeSet<String>,
    /// Partitions that the member owns and keeps reading during the rebalance.
    pub owned: Assignment,
    /// The generation in which it got them, or −1 if unknown.
    pub generation: i32,
}

pub(crate) fn encode_subscription(subscription: &Subscription) -> Result<Bytes, EncodeError> {
    let owned = |(topic, partitions): (&String, &Vec<PartitionIndex>)| subscribed::TopicPartition {
        topic: KafkaString::copied(topic),
        partitions: partitions.iter().map(|partition| partition.0).collect(),
    };
    write(&ConsumerProtocolSubscription {
        topics: subscription.topics.iter().map(|topic| KafkaString::copied(topic)).collect(),
        // Java clients before version 2 look for the generation here.
        user_data: (!subscription.owned.is_empty())
            .then(|| Bytes::copy_from_slice(&subscription.generation.to_be_bytes())),
        owned_partitions: subscription.owned.iter().map(owned).collect(),
        generation_id: subscription.generation,
        ..ConsumerProtocolSubscription::default()
    })
}

/// Decodes a member's JoinGroup metadata.
///
/// # Errors
/// The bytes are malformed.
pub fn decode_subscription(bytes: Bytes) -> Result<Subscription, DecodeError> {
    let subscription: ConsumerProtocolSubscription = read(bytes)?;
    let topics = subscription.topics.iter().map(ToString::to_string).collect_set();
    let owned = subscription.owned_partitions.into_iter().map(|topic| (topic.topic, topic.partitions));
    let in_user_data = || {
        let bytes: [u8; 4] = subscription.user_data.as_deref()?.try_into().ok()?;
        Some(i32::from_be_bytes(bytes))
    };
    let generation = match subscription.generation_id {
        0.. => subscription.generation_id,
        _ => in_user_data().unwrap_or(-1),
    };
    Ok(Subscription { topics, owned: by_topic(owned), generation })
}

fn by_topic(partitions: impl Iterator<Item = (KafkaString, Vec<i32>)>) -> Assignment {
    let mut assignment = Assignment::new();
    for (topic, indexes) in partitions {
        let of_topic = assignment.entry(topic.to_string()).or_default();
        of_topic.extend(indexes.into_iter().map(PartitionIndex));
        of_topic.compact_sort();
        of_topic.dedup();
    }
    assignment
}

/// The partitions in `of` that are not in `without`. Both must be sorted.
pub(crate) fn difference(of: &Assignment, without: &Assignment) -> Assignment {
    let mut left = of.clone();
    for (topic, partitions) in &mut left {
        let others = without.get(topic).map_or(&[][..], Vec::as_slice);
        partitions.retain(|partition| others.binary_search(partition).is_err());
    }
    left.retain(|_, partitions| !partitions.is_empty());
    left
}

/// Encodes one member's assignment for SyncGroup.
pub(crate) fn encode_assignment(partitions: &Assignment) -> Result<Bytes, EncodeError> {
    let topic = |(topic, partitions): (&String, &Vec<PartitionIndex>)| assignment::TopicPartition {
        topic: KafkaString::copied(topic),
        partitions: partitions.iter().map(|partition| partition.0).collect(),
    };
    write(&ConsumerProtocolAssignment {
        assigned_partitions: partitions.iter().map(topic).collect(),
        ..ConsumerProtocolAssignment::default()
    })
}

/// Decodes a member's assignment. Empty bytes mean no partitions, as for a member that has not synced.
///
/// # Errors
/// The bytes are malformed.
pub fn decode_assignment(bytes: Bytes) -> Result<Assignment, DecodeError> {
    if bytes.is_empty() {
        return Ok(Assignment::new());
    }
    let assigned: ConsumerProtocolAssignment = read(bytes)?;
    Ok(by_topic(assigned.assigned_partitions.into_iter().map(|topic| (topic.topic, topic.partitions))))
}

/// Kafka's `range` assignor. It splits each topic into contiguous ranges for its subscribers, in the order of their
/// ids. If the split is uneven, the first members get one more partition. A topic without a count has no partitions.
#[must_use]
pub fn range_assignment(
    members: &BTreeMap<String, Subscription>,
    partition_counts: &BTreeMap<String, i32>,
) -> BTreeMap<String, Assignment> {
    let mut assigned: BTreeMap<String, Assignment> =
        members.keys().map(|member| (member.clone(), Assignment::new())).collect_map();
    for (topic, count) in partition_counts {
        let wanting: Vec<&String> =
            members.iter().filter(|(_, wanted)| wanted.topics.contains(topic)).map(|(member, _)| member).collect();
        let takers = i32::try_from(wanting.len()).unwrap_or(i32::MAX).max(1);
        let (each, rest) = (count / takers, count % takers);
        let mut next = 0;
        for (position, member) in (0..).zip(wanting) {
            let end = next + each + i32::from(position < rest);
            if next < end
                && let Some(assignment) = assigned.get_mut(member)
            {
                assignment.insert(topic.clone(), (next..end).map(PartitionIndex).collect());
            }
            next = end;
        }
    }
    assigned
}

/// Kafka's `roundrobin` assignor. Each partition goes to the next member that subscribes to its topic.
pub(crate) fn round_robin_assignment(
    members: &BTreeMap<String, Subscription>,
    partition_counts: &BTreeMap<String, i32>,
) -> BTreeMap<String, Assignment> {
    let mut assigned: BTreeMap<String, Assignment> =
        members.keys().map(|member| (member.clone(), Assignment::new())).collect_map();
    let mut turns = members.iter().cycle();
    for (topic, count) in partition_counts {
        for index in 0..*count {
            let taker = turns.by_ref().take(members.len()).find(|(_, wanted)| wanted.topics.contains(topic));
            if let Some(assignment) = taker.and_then(|(member, _)| assigned.get_mut(member)) {
                assignment.entry(topic.clone()).or_default().push(PartitionIndex(index));
            }
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(wanted: &[(&str, &[&str])]) -> BTreeMap<String, Subscription> {
        let subscription = |topics: &&[&str]| Subscription {
            topics: topics.iter().map(ToString::to_string).collect(),
            ..Default::default()
        };
        wanted.iter().map(|(member, topics)| (member.to_string(), subscription(topics))).collect()
    }

    fn flat(assignment: &Assignment) -> Vec<(String, i32)> {
        let of_topic = |(topic, partitions): (&String, &Vec<PartitionIndex>)| {
            partitions.iter().map(|partition| (topic.clone(), partition.0)).collect::<Vec<_>>()
        };
        assignment.iter().flat_map(of_topic).collect()
    }

    #[test]
    fn ranges_are_those_of_kafka() {
        let counts: BTreeMap<String, i32> = [("a".to_owned(), 3), ("b".to_owned(), 4)].into();
        let assigned = range_assignment(&members(&[("x", &["a", "b"]), ("y", &["a", "b"]), ("z", &["b"])]), &counts);
        let of = |member: &str| flat(&assigned[member]).iter().map(|(t, p)| format!("{t}{p}")).collect::<Vec<_>>();
        assert_eq!(of("x"), ["a0", "a1", "b0", "b1"]);
        assert_eq!(of("y"), ["a2", "b2"]);
        assert_eq!(of("z"), ["b3"]);
        assert!(range_assignment(&members(&[]), &counts).is_empty());
        assert!(range_assignment(&members(&[("x", &["none"])]), &counts)["x"].is_empty());
    }

    #[test]
    fn turns_are_those_of_kafka() {
        let counts: BTreeMap<String, i32> = [("a".to_owned(), 3), ("b".to_owned(), 4), ("c".to_owned(), 1)].into();
        let group = members(&[("x", &["a", "b"]), ("y", &["a", "b"]), ("z", &["b"])]);
        let assigned = round_robin_assignment(&group, &counts);
        let of = |member: &str| flat(&assigned[member]).iter().map(|(t, p)| format!("{t}{p}")).collect::<Vec<_>>();
        assert_eq!(of("x"), ["a0", "a2", "b2"]);
        assert_eq!(of("y"), ["a1", "b0", "b3"]);
        assert_eq!(of("z"), ["b1"]);
    }

    #[test]
    fn every_partition_goes_to_exactly_one_member_that_wants_it() {
        for count in 0..20 {
            for number in 1..8 {
                let names: Vec<String> = (0..number).map(|member| format!("m{member}")).collect();
                let wanted: Vec<(&str, &[&str])> = names.iter().map(|name| (name.as_str(), &["t"][..])).collect();
                let assigned = range_assignment(&members(&wanted), &[("t".to_owned(), count)].into());
                let mut all: Vec<i32> = assigned.values().flat_map(flat).map(|(_, p)| p).collect();
                all.sort_unstable();
                assert_eq!(all, (0..count).collect::<Vec<_>>(), "{count} over {number}");
            }
        }
    }

    #[test]
    fn what_is_written_is_read_and_anything_else_is_refused() {
        let partitions: Assignment = [("t".to_owned(), vec![PartitionIndex(0), PartitionIndex(7)])].into();
        let topics: BTreeSet<String> = ["a".to_owned(), "t".to_owned()].into();
        for (owned, generation) in [(Assignment::new(), -1), (partitions.clone(), 7)] {
            let subscription = Subscription { topics: topics.clone(), owned, generation };
            assert_eq!(decode_subscription(encode_subscription(&subscription).unwrap()), Ok(subscription));
        }
        let bytes = encode_assignment(&partitions).unwrap();
        assert_eq!(decode_assignment(bytes.clone()), Ok(partitions));
        assert_eq!(decode_assignment(Bytes::new()), Ok(Assignment::new()));
        for length in 1..bytes.len() - 4 {
            assert!(decode_assignment(bytes.slice(..length)).is_err(), "{length} bytes");
        }
    }
}
