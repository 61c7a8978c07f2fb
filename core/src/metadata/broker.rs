//! The metadata records of a broker's start, and the allocation of producer ids.

use corelane_protocol::records::{PartitionChangeRecord, ProducerIdsRecord};

use super::features::{
    GROUP_VERSION, GROUP_VERSION_LEVEL, TRANSACTION_VERSION, TRANSACTION_VERSION_LEVEL, supported_features,
};
use super::image::{BrokerEpoch, BrokerRegistration, Endpoint, MetadataImage, Partition, directory};
use super::records::{BrokerId, MetadataRecord};
use super::scram::scram_record;
use crate::base::{NodeId, Offset, PartitionIndex, ProducerId, TopicId, Uuid};
use crate::limits::PRODUCER_ID_BLOCK;

/// Name of the feature that says which records a metadata log may hold.
pub const METADATA_VERSION: &str = "metadata.version";

/// The `metadata.version` of a new single node: 4.3-IV0. Lower levels lack records that it writes. With a higher one,
/// Kafka 4.3 and earlier releases of Corelane could not open the directory.
pub const METADATA_VERSION_LEVEL: i16 = 30;

/// From this `metadata.version` on, 4.4-IV1, the host of an ACL may be a range of addresses.
pub(crate) const METADATA_VERSION_WITH_ADDRESS_RANGES: i16 = 32;

/// The highest `metadata.version` whose records this release knows: 4.4-IV2.
pub(super) const METADATA_VERSION_LEVEL_MAX: i16 = 33;

/// A broker at its start.
#[derive(Clone, Debug, PartialEq)]
pub struct StartingBroker {
    pub id: NodeId,
    /// A random id for this run of the process.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<Endpoint>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Ids of the directories that hold its logs, from `meta.properties`.
    pub log_dirs: Vec<Uuid>,
    /// The epoch in `.kafka_cleanshutdown`, if that file was there.
    pub cleanly_stopped: Option<BrokerEpoch>,
}

/// The first records of an empty metadata log. Every other feature stays at level 0 until the broker implements it,
/// because clients change their behaviour by the level.
#[must_use]
pub fn bootstrap_records() -> Vec<MetadataRecord> {
    vec![
        MetadataRecord::feature_level(METADATA_VERSION, METADATA_VERSION_LEVEL),
        MetadataRecord::feature_level(GROUP_VERSION, GROUP_VERSION_LEVEL),
        MetadataRecord::feature_level(TRANSACTION_VERSION, TRANSACTION_VERSION_LEVEL),
    ]
}

/// The records chosen at format time in addition to [`bootstrap_records`]: a higher `metadata.version`, and users.
#[must_use]
pub fn formatted_records(formatted: &MetadataImage) -> Vec<MetadataRecord> {
    let level = formatted.feature_level(METADATA_VERSION);
    let is_higher = (METADATA_VERSION_LEVEL + 1..=METADATA_VERSION_LEVEL_MAX).contains(&level);
    let level = is_higher.then(|| MetadataRecord::feature_level(METADATA_VERSION, level));
    let users = formatted.scram_credentials().map(|(name, mechanism, secret)| scram_record(name, mechanism, secret));
    level.into_iter().chain(users).collect()
}

/// The records of a broker's start. `first_offset` is the offset of the first record, and becomes the broker epoch.
///
/// The broker becomes the leader of its leaderless partitions, which is how Kafka leaves them at shutdown. After an
/// unclean shutdown it also bumps the leader epoch of the partitions that it led. Otherwise a consumer that read
/// records which were lost from the page cache would not notice that their offsets are reused.
#[must_use]
pub fn register_broker(image: &MetadataImage, broker: &StartingBroker, first_offset: Offset) -> Vec<MetadataRecord> {
    let earlier = image.broker(broker.id).map(|registration| registration.broker_epoch);
    let clean = earlier.is_some() && earlier == broker.cleanly_stopped;
    let mut records = vec![MetadataRecord::RegisterBroker(BrokerRegistration {
        broker_id: broker.id,
        is_migrating_zk_broker: false,
        incarnation_id: broker.incarnation_id,
        broker_epoch: BrokerEpoch(first_offset.0),
        end_points: broker.endpoints.clone(),
        features: supported_features(),
        rack: broker.rack.clone().map(Into::into),
        fenced: false,
        in_controlled_shutdown: false,
        log_dirs: broker.log_dirs.clone(),
        cordoned_log_dirs: None,
    })];
    for topic in image.topics() {
        for (index, partition) in &topic.partitions {
            records.extend(retake(topic.id, *index, partition, broker, clean).map(MetadataRecord::PartitionChange));
        }
    }
    records
}

/// Allocates a block of producer ids. The record must be durable before the first id is handed out. Returns `None` if
/// the ids are exhausted.
#[must_use]
pub fn allocate_producer_ids(image: &MetadataImage, broker: BrokerId) -> Option<(MetadataRecord, ProducerIdBlock)> {
    let first = image.next_producer_id;
    let next_producer_id = ProducerId(first.0.checked_add(PRODUCER_ID_BLOCK)?);
    let BrokerId { id: broker_id, broker_epoch } = broker;
    let record = ProducerIdsRecord { broker_id, broker_epoch, next_producer_id };
    Some((record.into(), ProducerIdBlock { next: first, end: next_producer_id }))
}

/// Producer ids that a broker may hand out without another allocation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducerIdBlock {
    next: ProducerId,
    end: ProducerId,
}

impl ProducerIdBlock {
    /// A block of `count` ids that starts at `first`.
    #[must_use]
    pub fn new(first: ProducerId, count: i64) -> Self {
        Self { next: first, end: ProducerId(first.0.saturating_add(count)) }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.next >= self.end
    }

    #[must_use]
    pub fn left(&self) -> i64 {
        self.end.0.saturating_sub(self.next.0)
    }

    /// The next unique id; `None` if the block is used up.
    pub fn take(&mut self) -> Option<ProducerId> {
        let id = self.next;
        (id < self.end).then(|| {
            self.next = ProducerId(id.0 + 1);
            id
        })
    }
}

fn retake(
    topic_id: TopicId,
    index: PartitionIndex,
    partition: &Partition,
    broker: &StartingBroker,
    clean: bool,
) -> Option<PartitionChangeRecord> {
    let replica_index = partition.replicas.iter().position(|id| *id == broker.id)?;
    let knows = |ids: &[NodeId]| ids.contains(&broker.id);
    let may_lead = match partition.leader {
        Some(leader) => leader == broker.id && !clean,
        None if !partition.isr.is_empty() => knows(&partition.isr),
        None if !partition.eligible_leader_replicas.is_empty() => knows(&partition.eligible_leader_replicas),
        None => knows(&partition.last_known_elr),
    };
    let unchanged = PartitionChangeRecord { topic_id, partition_id: index, ..Default::default() };
    let mut change = unchanged.clone();
    if may_lead {
        change.leader = broker.id;
        if !knows(&partition.isr) {
            change.isr = Some(vec![broker.id]);
            change.eligible_leader_replicas = Some(Vec::new());
            change.last_known_elr = Some(Vec::new());
        }
    }
    if let [only] = broker.log_dirs.as_slice()
        && matches!(partition.directories.get(replica_index), Some(&directory::UNASSIGNED | &directory::MIGRATING))
    {
        let mut directories = partition.directories.clone();
        directories.iter_mut().skip(replica_index).take(1).for_each(|id| *id = *only);
        change.directories = Some(directories);
    }
    (change != unchanged).then_some(change)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::LeaderEpoch;
    use crate::metadata::apply;

    const BROKER: NodeId = NodeId(1);

    fn starting(cleanly_stopped: Option<i64>) -> StartingBroker {
        StartingBroker {
            id: BROKER,
            incarnation_id: Uuid([3; 16]),
            endpoints: Vec::new(),
            rack: None,
            log_dirs: vec![Uuid([7; 16])],
            cleanly_stopped: cleanly_stopped.map(BrokerEpoch),
        }
    }

    fn start(image: &MetadataImage, broker: &StartingBroker, offset: i64) -> MetadataImage {
        let mut next = image.clone();
        for record in register_broker(image, broker, Offset(offset)) {
            apply(&mut next, &record).unwrap();
        }
        next
    }

    fn with_partition(image: &MetadataImage, partition: Partition) -> MetadataImage {
        let mut next = image.clone();
        apply(&mut next, &MetadataRecord::topic("t", Uuid([9; 16]))).unwrap();
        let index = PartitionIndex(0);
        apply(&mut next, &MetadataRecord::partition(Uuid([9; 16]), index, partition)).unwrap();
        next
    }

    fn led() -> Partition {
        Partition {
            replicas: vec![BROKER],
            isr: vec![BROKER],
            directories: vec![Uuid([7; 16])],
            leader: Some(BROKER),
            ..Partition::default()
        }
    }

    fn only(image: &MetadataImage) -> &Partition {
        image.topic("t").unwrap().partition(PartitionIndex(0)).unwrap()
    }

    #[test]
    fn the_leader_epoch_rises_after_an_unclean_stop_only() {
        let first = with_partition(&start(&MetadataImage::default(), &starting(None), 4), led());
        assert_eq!(first.broker(BROKER).unwrap().broker_epoch, BrokerEpoch(4));
        assert!(!first.broker(BROKER).unwrap().fenced);

        let clean = start(&first, &starting(Some(4)), 10);
        assert_eq!((only(&clean), clean.broker(BROKER).unwrap().broker_epoch), (&led(), BrokerEpoch(10)));
        for stop in [None, Some(3)] {
            let unclean = start(&first, &starting(stop), 10);
            assert_eq!((only(&unclean).leader, only(&unclean).leader_epoch), (Some(BROKER), LeaderEpoch(1)));
        }
    }

    #[test]
    fn partitions_that_kafka_left_without_leader_get_one() {
        let image = start(&MetadataImage::default(), &starting(None), 4);
        let in_sync = Partition { leader: None, ..led() };
        let eligible = Partition {
            isr: vec![],
            eligible_leader_replicas: vec![BROKER],
            last_known_elr: vec![BROKER],
            ..in_sync.clone()
        };
        let last_known = Partition { eligible_leader_replicas: vec![], ..eligible.clone() };
        let unassigned = Partition { directories: vec![directory::UNASSIGNED], ..in_sync.clone() };
        for left in [in_sync, eligible, last_known, unassigned] {
            let next = start(&with_partition(&image, left), &starting(Some(4)), 9);
            let expected = Partition {
                leader_epoch: LeaderEpoch(1),
                partition_epoch: crate::metadata::PartitionEpoch(1),
                ..led()
            };
            assert_eq!(only(&next), &expected);
        }
    }

    #[test]
    fn nothing_is_taken_from_others() {
        let image = start(&MetadataImage::default(), &starting(None), 4);
        let other = NodeId(2);
        for foreign in [
            Partition { replicas: vec![other], isr: vec![other], leader: None, ..led() },
            Partition {
                replicas: vec![BROKER, other],
                isr: vec![other],
                leader: Some(other),
                directories: vec![Uuid([7; 16]); 2],
                ..led()
            },
            Partition { isr: vec![], last_known_elr: vec![other], leader: None, ..led() },
        ] {
            let next = start(&with_partition(&image, foreign.clone()), &starting(None), 9);
            assert_eq!(only(&next), &foreign);
        }
    }

    #[test]
    fn producer_ids_come_in_blocks_that_never_overlap() {
        let mut image = MetadataImage::default();
        let broker = BrokerId { id: BROKER, broker_epoch: BrokerEpoch(4) };
        let mut taken = Vec::new();
        for _ in 0..3 {
            let (record, mut block) = allocate_producer_ids(&image, broker).unwrap();
            taken.extend(std::iter::from_fn(|| block.take()));
            apply(&mut image, &record).unwrap();
        }
        assert!(taken.into_iter().eq((0..3000).map(ProducerId)));
        image.next_producer_id = ProducerId(i64::MAX - 5);
        assert_eq!(allocate_producer_ids(&image, broker), None);
    }
}
