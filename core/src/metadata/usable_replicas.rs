//! Offline replicas, and the preferred read replica of a consumer.

use super::image::{MetadataImage, Partition, directory};
use crate::base::NodeId;

impl MetadataImage {
    /// The replicas whose broker is fenced or unregistered, or whose data directory is lost.
    #[must_use]
    pub fn offline_replicas(&self, partition: &Partition) -> Vec<NodeId> {
        let is_online = |index: usize, id: NodeId| {
            let Some(broker) = self.broker(id).filter(|broker| !broker.fenced) else { return false };
            match partition.directories.get(index) {
                Some(&directory::LOST) => false,
                // The directory is not assigned yet.
                None | Some(&directory::MIGRATING | &directory::UNASSIGNED) => true,
                Some(directory) => broker.log_dirs.is_empty() || broker.log_dirs.contains(directory),
            }
        };
        let replicas = partition.replicas.iter().copied().enumerate();
        replicas.filter(|(index, id)| !is_online(*index, *id)).map(|(_, id)| id).collect()
    }

    /// The preferred read replica in a consumer's rack (KIP-392); `None` if the leader is in that rack, or no replica
    /// is.
    ///
    /// Only in-sync replicas that have the consumer's offset qualify. Each replica applies its own retention, so their
    /// logs may begin at different offsets.
    #[must_use]
    pub fn replica_in_rack(
        &self,
        partition: &Partition,
        rack: &str,
        has_offset: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let is_there = |id: &NodeId| {
            let broker = self.broker(*id).filter(|broker| !broker.fenced);
            broker.is_some_and(|broker| broker.rack.as_deref() == Some(rack))
        };
        if partition.leader.as_ref().is_some_and(is_there) {
            return None;
        }
        partition.isr.iter().copied().find(|id| is_there(id) && has_offset(*id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Uuid;
    use crate::metadata::{BrokerRegistration, MetadataRecord, apply};

    #[test]
    fn replicas_are_offline_with_their_broker_or_directory() {
        let mut image = MetadataImage::default();
        let (here, gone) = (Uuid([7; 16]), Uuid([8; 16]));
        for (id, fenced) in [(1, false), (2, false), (3, true)] {
            let broker =
                BrokerRegistration { broker_id: NodeId(id), fenced, log_dirs: vec![here], ..Default::default() };
            apply(&mut image, &MetadataRecord::RegisterBroker(broker)).unwrap();
        }
        let offline = |replicas: &[i32], directories: &[Uuid]| {
            let replicas = replicas.iter().copied().map(NodeId).collect();
            image.offline_replicas(&Partition { replicas, directories: directories.to_vec(), ..Default::default() })
        };
        assert_eq!(offline(&[1, 2, 3, 4], &[here, here, here, here]), [NodeId(3), NodeId(4)]);
        assert_eq!(offline(&[1, 2], &[gone, directory::LOST]), [NodeId(1), NodeId(2)]);
        assert_eq!(offline(&[1, 2], &[directory::UNASSIGNED, directory::MIGRATING]), []);
    }

    #[test]
    fn consumers_read_in_their_rack() {
        let mut image = MetadataImage::default();
        for (id, rack) in [(1, "a"), (2, "b"), (3, "b"), (4, "c")] {
            let (broker_id, rack, fenced) = (NodeId(id), Some(rack.into()), false);
            let broker = BrokerRegistration { broker_id, rack, fenced, ..Default::default() };
            apply(&mut image, &MetadataRecord::RegisterBroker(broker)).unwrap();
        }
        let partition = Partition {
            replicas: vec![NodeId(1), NodeId(2), NodeId(3), NodeId(4)],
            isr: vec![NodeId(3), NodeId(1)],
            leader: Some(NodeId(1)),
            ..Default::default()
        };
        let nearest = |rack| image.replica_in_rack(&partition, rack, |_| true);
        assert_eq!(nearest("a"), None, "the leader is there");
        assert_eq!(nearest("b"), Some(NodeId(3)), "the other one is not in sync");
        assert_eq!(nearest("c"), None, "not in sync");
        assert_eq!(nearest("d"), None, "nobody is there");
        assert_eq!(image.replica_in_rack(&partition, "b", |id| id != NodeId(3)), None, "it lacks the offset");
    }
}
