//! The reports in which a broker tells every voter the partitions that have recent writes with `acks=1` or `acks=0`.
//!
//! No other replica may have those records, so silence takes no such partition from its leader. Every voter gets the
//! reports, because the silent node may be the active controller.
//!
//! Kafka has no message for this. A report is a Fetch to the controller listener that its `rack_id` sets apart. It gets
//! no response, so a paused voter holds nothing up. It finds the reports in its socket when it runs again.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::{BrokerEpoch, NodeId, PartitionIndex};
use crate::limits::{REGISTERED_NODES_MAX, WRITE_REPORT_PARTITIONS_MAX};
use crate::metadata::MetadataImage;
use crate::partition_key::PartitionKey;
use crate::protocol::messages::FetchRequest;
use crate::protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};

const MARK: &str = "corelane.write.reports";

/// The first version of Fetch with a broker epoch.
pub const VERSION: i16 = 15;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The report replaces the earlier ones. Its number is positive and rises, because an old connection may deliver
    /// late.
    Whole(i32),
    /// The report adds to the last whole one.
    Addition,
}

/// The request that carries a report. One partition beyond the limit stands for all others.
pub fn to_request(
    broker: NodeId,
    epoch: BrokerEpoch,
    scope: Scope,
    partitions: &BTreeSet<PartitionKey>,
) -> FetchRequest {
    let keys = Vec::from_iter(partitions.iter().take(WRITE_REPORT_PARTITIONS_MAX + 1));
    let topics = keys.chunk_by(|one, next| one.topic == next.topic).filter_map(|of_topic| {
        let partitions = of_topic.iter().map(|key| FetchPartition { partition: key.index.0, ..Default::default() });
        Some(FetchTopic { topic_id: of_topic.first()?.topic, partitions: partitions.collect(), ..Default::default() })
    });
    FetchRequest {
        replica_state: ReplicaState { replica_id: broker.0, replica_epoch: epoch.0 },
        session_id: if let Scope::Whole(number) = scope { number } else { 0 },
        topics: topics.collect(),
        rack_id: MARK.into(),
        ..Default::default()
    }
}

/// Whether a Fetch carries a report.
#[must_use]
pub fn is_report(request: &FetchRequest) -> bool {
    request.rack_id == MARK
}

#[derive(Debug)]
struct Reported {
    epoch: BrokerEpoch,
    number: i32,
    partitions: BTreeSet<PartitionKey>,
}

/// The reports that one voter has.
#[derive(Debug, Default)]
pub struct WriteReports(BTreeMap<NodeId, Reported>);

impl WriteReports {
    pub fn add(&mut self, image: &MetadataImage, request: &FetchRequest) {
        let broker = NodeId(request.replica_state.replica_id);
        let epoch = BrokerEpoch(request.replica_state.replica_epoch);
        let number = request.session_id;
        if number > 0 {
            // A broker epoch is an offset. This voter may not have read the registration yet.
            self.0.retain(|id, it| image.broker(*id).is_some() || it.epoch.0 >= image.position.end_offset.0);
            let is_new = |known: &Reported| (known.epoch, known.number) < (epoch, number);
            if !self.0.get(&broker).map_or(self.0.len() < REGISTERED_NODES_MAX, is_new) {
                return;
            }
            self.0.insert(broker, Reported { epoch, number, partitions: BTreeSet::new() });
        }
        let Some(known) = self.0.get_mut(&broker).filter(|known| known.epoch == epoch) else { return };
        for topic in &request.topics {
            for partition in &topic.partitions {
                if known.partitions.len() > WRITE_REPORT_PARTITIONS_MAX {
                    return;
                }
                known
                    .partitions
                    .insert(PartitionKey { topic: topic.topic_id, index: PartitionIndex(partition.partition) });
            }
        }
    }

    /// The partitions of a broker that have such writes. `None` if any of them may: it has reported too many, or not
    /// yet.
    #[must_use]
    pub fn of(&self, broker: NodeId, epoch: BrokerEpoch) -> Option<&BTreeSet<PartitionKey>> {
        let known = self.0.get(&broker).filter(|known| known.epoch == epoch)?;
        Some(&known.partitions).filter(|partitions| partitions.len() <= WRITE_REPORT_PARTITIONS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Uuid;

    const BROKER: NodeId = NodeId(1);

    /// Adds a report, and returns the number of partitions that are known for its epoch.
    fn add(reports: &mut WriteReports, epoch: i64, scope: Scope, indexes: std::ops::Range<i32>) -> Option<usize> {
        let keys = indexes.map(|index| PartitionKey { topic: Uuid([7; 16]), index: PartitionIndex(index) });
        let request = to_request(BROKER, BrokerEpoch(epoch), scope, &keys.collect());
        assert!(is_report(&request));
        reports.add(&MetadataImage::default(), &request);
        reports.of(BROKER, BrokerEpoch(epoch)).map(BTreeSet::len)
    }

    #[test]
    fn only_a_newer_whole_report_takes_partitions_back() {
        let reports = &mut WriteReports::default();
        assert_eq!(add(reports, 5, Scope::Addition, 0..1), None);
        assert_eq!(add(reports, 5, Scope::Whole(2), 0..2), Some(2));
        assert_eq!(add(reports, 5, Scope::Addition, 1..4), Some(4));
        assert_eq!(add(reports, 5, Scope::Whole(1), 0..0), Some(4));
        assert_eq!(add(reports, 4, Scope::Whole(9), 0..0), None);
        assert_eq!(add(reports, 5, Scope::Whole(3), 0..1), Some(1));
        assert_eq!(add(reports, 6, Scope::Addition, 0..1), None);
        assert_eq!(add(reports, 6, Scope::Whole(1), 0..0), Some(0));
    }

    #[test]
    fn too_many_partitions_stand_for_all() {
        let reports = &mut WriteReports::default();
        let limit = i32::try_from(WRITE_REPORT_PARTITIONS_MAX).unwrap();
        assert_eq!(add(reports, 5, Scope::Whole(1), 0..limit), Some(WRITE_REPORT_PARTITIONS_MAX));
        assert_eq!(add(reports, 5, Scope::Addition, limit..limit + 1), None);
        assert_eq!(add(reports, 5, Scope::Whole(2), 0..2 * limit), None);
        assert_eq!(add(reports, 5, Scope::Whole(3), 0..1), Some(1));
    }
}
