//! Placements for histories of the metadata, and the text of recorded loads.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::base::Uuid;
use crate::limits::{LOAD_FILE_BYTES_MAX, RECORDED_LOAD_BYTES_MIN as BUSY, RECORDED_LOADS_MAX};
use crate::metadata::{MetadataRecord, Partition, Touched, apply};
use crate::protocol::records::{PartitionChangeRecord, RemoveTopicRecord};

const OWN: NodeId = NodeId(0);

struct Node {
    image: MetadataImage,
    owners: Owners,
    topics_created: u128,
}

impl Node {
    fn new(shards: u16) -> Self {
        Self { image: MetadataImage::default(), owners: Owners::new(shards), topics_created: 0 }
    }

    fn publish(&mut self, records: &[MetadataRecord]) {
        let before = self.image.clone();
        let mut touched = Touched::default();
        for record in records {
            touched.note(record, &self.image);
            apply(&mut self.image, record).unwrap();
        }
        self.owners.apply(OWN, &MetadataDelta::between(&before, &self.image, touched));
    }

    fn create_on(&mut self, name: &str, partitions: i32, replicas: impl Fn(i32) -> Vec<i32>) {
        self.topics_created += 1;
        let id = Uuid(self.topics_created.reverse_bits().to_be_bytes());
        let mut records = vec![MetadataRecord::topic(name, id)];
        records.extend((0..partitions).map(|index| partition(id, index, &replicas(index))));
        self.publish(&records);
    }

    fn create(&mut self, name: &str, partitions: i32) {
        self.create_on(name, partitions, |_| vec![OWN.0]);
    }

    /// Changes the replicas of a partition, or adds it.
    fn assign(&mut self, name: &str, index: i32, replicas: &[i32]) {
        let PartitionKey { topic: topic_id, index: partition_id } = self.key(name, index);
        if self.image.topic(name).unwrap().partition(partition_id).is_none() {
            return self.publish(&[partition(topic_id, index, replicas)]);
        }
        let directories = Some(vec![Uuid::ZERO; replicas.len()]);
        let replicas = Some(replicas.iter().copied().map(NodeId).collect());
        let change = PartitionChangeRecord { topic_id, partition_id, replicas, directories, ..Default::default() };
        self.publish(&[change.into()]);
    }

    fn delete(&mut self, name: &str) {
        self.publish(&[RemoveTopicRecord { topic_id: self.key(name, 0).topic }.into()]);
    }

    fn restart(&mut self, shards: u16, loads: &[(PartitionKey, u64)]) {
        let mut all = Touched::default();
        all.note_all(&self.image);
        self.owners = Owners::new(shards);
        self.owners.place_by_load(OWN, &self.image, &RecordedLoads::new(loads.to_vec()));
        self.owners.apply(OWN, &MetadataDelta::between(&MetadataImage::default(), &self.image, all));
    }

    fn key(&self, name: &str, index: i32) -> PartitionKey {
        PartitionKey { topic: self.image.topic_id(name).unwrap(), index: PartitionIndex(index) }
    }

    fn owner(&self, name: &str) -> u16 {
        self.owners.of(self.key(name, 0)).0
    }

    fn held(&self) -> Vec<PartitionKey> {
        let mut keys = Vec::new();
        for topic in self.image.topics() {
            let held = topic.partitions().filter(|(_, it)| it.replicas.contains(&OWN));
            keys.extend(held.map(|(index, _)| PartitionKey { topic: topic.id, index }));
        }
        keys
    }

    fn sums(&self, loads: impl IntoIterator<Item = (PartitionKey, u64)>) -> Vec<u64> {
        let mut sums = vec![0; self.owners.shards.len()];
        for (key, load) in loads {
            sums[usize::from(self.owners.of(key).0)] += load;
        }
        sums
    }

    fn counts(&self, keys: impl IntoIterator<Item = PartitionKey>) -> Vec<u64> {
        self.sums(keys.into_iter().map(|key| (key, 1)))
    }
}

fn partition(topic: TopicId, index: i32, replicas: &[i32]) -> MetadataRecord {
    let replicas = replicas.iter().copied().map(NodeId).collect();
    MetadataRecord::partition(topic, PartitionIndex(index), Partition { replicas, ..Partition::default() })
}

fn is_even(counts: &[u64]) -> bool {
    counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1
}

#[test]
fn eight_topics_get_eight_shards_among_internal_and_foreign_ones() {
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut node = Node::new(8);
    for name in names {
        node.create(name, 1);
        node.create_on(&format!("{name}-elsewhere"), 1, |_| vec![1]);
        if name == "d" {
            node.create("__consumer_offsets", 50);
        }
    }
    for _ in 0..2 {
        assert_eq!(names.map(|name| node.owner(name)), [0, 1, 2, 3, 4, 5, 6, 7]);
        assert!(is_even(&node.counts((0..50).map(|index| node.key("__consumer_offsets", index)))));
        node.restart(8, &[]);
    }
}

#[test]
fn the_partitions_of_each_leader_lie_on_all_shards() {
    for (brokers, shards) in [(1, 7_u16), (3, 24), (4, 32), (16, 64)] {
        let mut node = Node::new(shards);
        node.create("earlier", 5);
        let replicas = |index: i32| (index..index + brokers).map(|id| id % brokers).collect();
        node.create_on("t", brokers * i32::from(shards), replicas);
        for leader in 0..brokers {
            let led = (0..i32::from(shards)).map(|nth| node.key("t", nth * brokers + leader));
            assert_eq!(node.counts(led), vec![1; shards.into()], "{brokers} brokers");
        }
    }
}

#[test]
fn a_replica_that_leaves_frees_its_place_and_returns_to_it() {
    let mut node = Node::new(2);
    node.create("a", 1);
    node.create("b", 1);
    node.assign("b", 0, &[1]);
    node.create("c", 1);
    node.delete("a");
    node.assign("b", 0, &[0]);
    node.create("a", 1);
    node.create("d", 1);
    assert_eq!(["a", "b", "c", "d"].map(|name| node.owner(name)), [0, 1, 1, 0]);
}

#[test]
fn the_shard_of_a_hot_partition_gets_no_other_load_and_attracts_no_new_topics() {
    let mut node = Node::new(3);
    node.create("hot", 1);
    node.create("warm", 10);
    let mut loads: Vec<_> = (0..10).map(|index| (node.key("warm", index), BUSY)).collect();
    loads.push((node.key("hot", 0), 10 * BUSY));
    node.restart(3, &loads);
    assert_eq!(node.sums(loads), [10 * BUSY, 5 * BUSY, 5 * BUSY]);
    for (name, shard) in [("a", 1), ("b", 2), ("c", 0)] {
        node.create(name, 1);
        assert_eq!(node.owner(name), shard);
    }
}

#[test]
fn topics_stay_spread_if_the_load_allows_it() {
    let mut node = Node::new(2);
    node.create("a", 2);
    node.create("b", 2);
    let keys = [("a", 0), ("b", 0), ("b", 1), ("a", 1)].map(|(name, index)| node.key(name, index));
    let loads: Vec<_> = keys.into_iter().zip([103, 102, 101, 100].map(|it| it * BUSY)).collect();
    node.restart(2, &loads);
    assert_eq!(keys.map(|key| node.owners.of(key).0), [0, 1, 0, 1]);
}

#[test]
fn stale_and_absurd_loads_do_no_harm() {
    let mut node = Node::new(2);
    for name in ["deleted", "moved", "t"] {
        node.create(name, 4);
    }
    let stale = [("deleted", 0), ("moved", 0), ("t", -1), ("t", i32::MAX)];
    let stale = stale.map(|(name, index)| (node.key(name, index), u64::MAX));
    node.delete("deleted");
    node.create("deleted", 1);
    node.assign("moved", 0, &[1]);
    node.restart(2, &stale);
    assert!(node.owners.shards.iter().all(|shard| shard.recorded_load == 0));
    assert!(stale.iter().all(|(key, _)| node.owners.of(*key).0 < 2));
    let absurd = [0, 1, 2, 3].map(|index| (node.key("t", index), u64::MAX));
    node.restart(2, &absurd);
    assert_eq!(node.counts(node.held()), [4, 4]);
}

#[test]
fn a_change_among_100_000_partitions_copies_only_the_table_of_a_moved_replica() {
    let mut node = Node::new(16);
    (0..100).for_each(|topic| node.create(&format!("t{topic}"), 1000));
    assert!(is_even(&node.counts(node.held())));
    let before = node.owners.clone();
    node.assign("t1", 5, &[1, 0]);
    node.assign("t2", 5, &[1]);
    let is_copied = |id: &TopicId| !std::ptr::eq(before.table(*id), node.owners.table(*id));
    assert_eq!(node.image.topic_ids().filter(is_copied).collect::<Vec<_>>(), [node.key("t2", 0).topic]);
}

#[test]
fn the_text_is_bounded_and_damage_is_noticed() {
    let key = |nth: i32| PartitionKey { topic: Uuid([7; 16]), index: PartitionIndex(i32::MAX - nth) };
    let many = RecordedLoads::new((0..20_000_u16).map(|nth| (key(nth.into()), u64::MAX - u64::from(nth))).collect());
    assert_eq!((many.len(), many.of(key(0)), many.of(key(19_999))), (RECORDED_LOADS_MAX, u64::MAX, 0));
    assert!(many.to_text().len() <= LOAD_FILE_BYTES_MAX);

    let few = RecordedLoads::new(vec![(key(0), BUSY), (key(1), BUSY - 1)]);
    let text = few.to_text();
    assert_eq!(text, "0\n1\nBwcHBwcHBwcHBwcHBwcHBw 2147483647 1048576\n");
    assert_eq!(RecordedLoads::parse(text.as_bytes()), Some(few));
    for end in 0..text.len() {
        assert_eq!(RecordedLoads::parse(&text.as_bytes()[..end]), None);
    }
    assert_eq!(RecordedLoads::parse(b"1\n0\n"), None);
}

proptest! {
    #[test]
    fn owners_never_change_and_the_counts_are_true(
        shards in 2_u16..6,
        steps in prop::collection::vec((0..4_u8, 0..8_u8, 0..9_i32), 0..80),
    ) {
        let mut node = Node::new(shards);
        let mut first_owners = BTreeMap::new();
        for (name, step, number) in steps {
            let name = name.to_string();
            match node.image.topic(&name).map(|topic| i32::try_from(topic.partition_count()).unwrap()) {
                None => {
                    node.create(&name, number + 1);
                    prop_assert!(is_even(&node.counts((0..=number).map(|index| node.key(&name, index)))));
                }
                Some(_) if step == 0 => node.delete(&name),
                Some(count) => node.assign(&name, number.min(count), &[i32::from(step % 2)]),
            }
            for key in node.held() {
                let owner = node.owners.of(key);
                prop_assert_eq!(*first_owners.entry(key).or_insert(owner), owner);
            }
            let counted = node.owners.shards.iter().map(|it| u64::from(it.partitions[Class::Ordinary as usize]));
            prop_assert_eq!(counted.collect::<Vec<_>>(), node.counts(node.held()));
        }
        node.restart(shards + 1, &[]);
        prop_assert!(is_even(&node.counts(node.held())));
    }

    /// A shard exceeds the tolerance by less than its lightest partition.
    #[test]
    fn a_start_evens_out_the_load(shards in 2_u16..9, weights in prop::collection::vec(1..1000_u64, 1..60)) {
        let mut node = Node::new(2);
        (0..6).for_each(|topic| node.create(&format!("t{topic}"), 10));
        let loads: Vec<_> = node.held().into_iter().zip(weights.iter().map(|it| it * BUSY)).collect();
        node.restart(shards, &loads);
        let sums = node.sums(loads.iter().copied());
        let mean = sums.iter().sum::<u64>() / u64::from(shards);
        let fair = mean.max(weights.iter().max().unwrap() * BUSY);
        for (key, load) in loads {
            let sum = sums[usize::from(node.owners.of(key).0)];
            prop_assert!(sum <= fair + fair / LOAD_TOLERANCE_PARTS || sum - load <= mean);
        }
    }
}
