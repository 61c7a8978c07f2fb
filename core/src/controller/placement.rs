//! Assigns the replicas and the first leader of a new partition.

use crate::base::{LeaderEpoch, NodeId, Uuid};
use crate::metadata::{BrokerRegistration, MetadataImage, Partition, PartitionEpoch, directory};
use crate::protocol::{ApiError, ErrorCode};

pub(super) struct Placement<'a> {
    image: &'a MetadataImage,
}

impl<'a> Placement<'a> {
    pub(super) fn new(image: &'a MetadataImage) -> Self {
        Self { image }
    }

    /// Creates `partitions` partitions with `replicas` replicas each, striped over the brokers from a random start.
    /// Brokers that can lead come first.
    pub(super) fn choose(&self, partitions: usize, replicas: usize, random: u128) -> Result<Vec<Partition>, ApiError> {
        let refuse = |message: String| ApiError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message);
        let (able, unable): (Vec<_>, Vec<_>) = self.image.brokers.values().partition(|broker| can_lead(broker));
        if able.is_empty() {
            return Err(refuse("no broker can take a new partition at the moment".to_owned()));
        }
        if replicas > able.len() + unable.len() {
            let brokers = able.len() + unable.len();
            return Err(refuse(format!(
                "Unable to replicate the partition {replicas} time(s): The target replication factor of {replicas} \
                 cannot be reached because only {brokers} broker(s) are registered or some brokers have all their log \
                 directories cordoned."
            )));
        }
        let start = (random % able.len() as u128) as usize;
        let stripe = |partition: usize| {
            let first = start + partition;
            let in_order = (first..first + able.len()).filter_map(|at| able.get(at % able.len()));
            in_order.chain(&unable).take(replicas).map(|broker| broker.broker_id).collect::<Vec<_>>()
        };
        (0..partitions).map(|partition| self.new_partition(stripe(partition))).collect()
    }

    /// Creates a partition with a manual assignment. `replicas` is the replica count of the topic's other partitions.
    pub(super) fn manual(&self, nodes: &[i32], replicas: Option<usize>) -> Result<Partition, ApiError> {
        let refuse = |message: String| ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message);
        if nodes.is_empty() {
            return Err(refuse("The manual partition assignment includes an empty replica list.".to_owned()));
        }
        let nodes: Vec<NodeId> = nodes.iter().map(|id| NodeId(*id)).collect();
        if let Some(unknown) = nodes.iter().find(|id| self.image.broker(**id).is_none()) {
            return Err(refuse(format!(
                "The manual partition assignment includes broker {unknown}, but no such broker is registered."
            )));
        }
        let mut sorted = nodes.clone();
        sorted.sort_unstable();
        if let Some(twice) = sorted.windows(2).find_map(|pair| (pair.first() == pair.last()).then(|| pair.first())?) {
            return Err(refuse(format!("The manual partition assignment includes the broker {twice} more than once.")));
        }
        if replicas.is_some_and(|replicas| replicas != nodes.len()) {
            return Err(refuse("all partitions of a topic need the same number of replicas".to_owned()));
        }
        self.new_partition(nodes).map_err(|error| refuse(error.message))
    }

    fn new_partition(&self, replicas: Vec<NodeId>) -> Result<Partition, ApiError> {
        let broker = |id: &NodeId| self.image.broker(*id);
        let isr: Vec<NodeId> =
            replicas.iter().copied().filter(|id| broker(id).is_some_and(|broker| can_lead(broker))).collect();
        let Some(leader) = isr.first().copied() else {
            let message = "none of the brokers of a partition can lead it at the moment";
            return Err(ApiError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message));
        };
        let directories =
            replicas.iter().map(|id| broker(id).map_or(directory::UNASSIGNED, |broker| only_directory(broker)));
        Ok(Partition {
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

fn can_lead(broker: &BrokerRegistration) -> bool {
    !broker.fenced && !broker.in_controlled_shutdown
}

/// The broker's directory if it has exactly one, else `UNASSIGNED`.
fn only_directory(broker: &BrokerRegistration) -> Uuid {
    match broker.log_dirs.as_slice() {
        [only] => *only,
        _ => directory::UNASSIGNED,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::metadata::{BrokerRegistration, MetadataRecord, apply};

    /// Brokers 1 to 4 with one directory each; 4 is fenced.
    fn image() -> MetadataImage {
        let mut image = MetadataImage::default();
        for id in 1..=4 {
            let log_dirs = vec![Uuid([id; 16])];
            let registration = BrokerRegistration {
                broker_id: NodeId(id.into()),
                fenced: id == 4,
                log_dirs,
                ..BrokerRegistration::default()
            };
            apply(&mut image, &MetadataRecord::RegisterBroker(registration)).unwrap();
        }
        image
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

        let manual = placement.manual(&[4, 2], Some(2)).unwrap();
        assert_eq!((manual.leader, manual.isr), (Some(NodeId(2)), vec![NodeId(2)]));
        for (nodes, siblings) in [(&[4][..], 1), (&[1, 2], 3), (&[1, 1], 2), (&[5], 1), (&[], 0)] {
            let error = placement.manual(nodes, Some(siblings)).unwrap_err();
            assert_eq!(error.code, ErrorCode::INVALID_REPLICA_ASSIGNMENT, "{nodes:?}");
        }
    }

    #[test]
    fn placement_fails_without_a_broker() {
        let nobody = MetadataImage::default();
        let error = Placement::new(&nobody).choose(1, 1, 0).unwrap_err();
        assert_eq!(error.code, ErrorCode::INVALID_REPLICATION_FACTOR);
    }
}
