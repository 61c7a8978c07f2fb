//! The reports in which brokers tell the active controller the sizes and the traffic of their logs, and their room.
//!
//! A controller may have neither a route nor a login to the brokers. So the brokers send, in the same way as their
//! [log reports](crate::controller::log_reports). Each entry has two numbers. Those without a topic describe the
//! disks, and the room ends a report. Traffic has the complement of its partition's index. In the room of a data
//! directory, its id stands for the topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use corelane_core::base::{BrokerEpoch, Monotonic, NodeId, PartitionIndex, TopicId, Uuid};
use corelane_core::limits::{LOG_REPORTS_AT_ONCE_MAX, REPORTED_LOG_BYTES_MAX, SIZE_REPORT_AGE_MS_MAX};
use corelane_core::metadata::operations::FEATURE;
use corelane_core::metadata::{MetadataImage, Partition};
use corelane_core::protocol::messages::FetchRequest;
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};

use super::progress::{Answer, Work};
use crate::controller::sessions::registered;
use crate::planner::{Room, Traffic};

pub type LogKey = (TopicId, PartitionIndex);

const ROOM: LogKey = (Uuid::ZERO, PartitionIndex(0));
const SPACE: LogKey = (Uuid::ZERO, PartitionIndex(1));
const FLOOR_AND_FAILURE: LogKey = (Uuid::ZERO, PartitionIndex(2));
const DISK_WORK: LogKey = (Uuid::ZERO, PartitionIndex(3));
const REMOTE_FAILURE: LogKey = (Uuid::ZERO, PartitionIndex(4));
const DIRECTORY_ROOM: PartitionIndex = PartitionIndex(i32::MIN);
/// The second number of a refused log.
const REFUSED: u64 = 1;

/// The parts of a report beside the sizes of logs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Load {
    pub room: Room,
    /// The [rooms](crate::planner::arrivals::rooms) of its data directories, by their ids.
    pub directories: Vec<(Uuid, u64)>,
    /// The metadata do not show a refused log that may still lead.
    pub refused: BTreeSet<LogKey>,
    /// The part that this broker has served, also of partitions that have left it since.
    pub traffic: Vec<(LogKey, Traffic)>,
    /// The moves between its disks that the balance still needs.
    pub disk_work: Work,
    /// It cannot make all of those.
    pub lacks_disk_room: bool,
    /// It cannot read the remote store, or the list of remote segments.
    pub is_remote_failing: bool,
}

impl From<Room> for Load {
    fn from(room: Room) -> Self {
        Self { room, ..Self::default() }
    }
}

pub(super) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

pub(super) fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or_default()
}

/// Whether a Fetch carries sizes.
#[must_use]
pub fn has_sizes(request: &FetchRequest) -> bool {
    request.rack_id == FEATURE
}

/// The requests that carry one report, in their order.
#[must_use]
pub fn to_requests(id: NodeId, epoch: BrokerEpoch, logs: Vec<(LogKey, u64)>, load: Load) -> Vec<FetchRequest> {
    let Load { room, directories, refused, traffic, disk_work, lacks_disk_room, is_remote_failing } = load;
    let mut entries = Vec::from_iter(logs.into_iter().map(|(key, bytes)| (key, bytes, 0)));
    entries.extend(refused.into_iter().map(|key| (key, 0, REFUSED)));
    entries.extend(directories.into_iter().map(|(id, bytes)| ((id, DIRECTORY_ROOM), bytes, 0)));
    for ((topic, index), rates) in traffic {
        entries.push(((topic, PartitionIndex(!index.0)), rates.bytes_in, rates.bytes_out));
    }
    entries.extend(is_remote_failing.then_some((REMOTE_FAILURE, 0, 0)));
    entries.extend([
        (SPACE, room.space.total_bytes, room.space.used_bytes),
        (FLOOR_AND_FAILURE, room.space.floor_bytes, lacks_disk_room.into()),
        (DISK_WORK, disk_work.partitions, disk_work.bytes),
        (ROOM, room.sum_bytes, room.disk_bytes),
    ]);
    let entry = |&((topic_id, index), first, second): &(LogKey, u64, u64)| {
        let partitions = vec![FetchPartition {
            partition: index.0,
            fetch_offset: signed(first),
            log_start_offset: signed(second),
            ..Default::default()
        }];
        FetchTopic { topic_id, partitions, ..Default::default() }
    };
    let requests = entries.chunks(LOG_REPORTS_AT_ONCE_MAX).zip(0..).map(|(entries, session_epoch)| FetchRequest {
        replica_state: ReplicaState { replica_id: id.0, replica_epoch: epoch.0 },
        session_epoch,
        topics: entries.iter().map(entry).collect(),
        rack_id: FEATURE.into(),
        ..Default::default()
    });
    requests.collect()
}

#[derive(Debug, Default)]
struct Report {
    logs: BTreeMap<LogKey, u64>,
    load: Load,
    at: Monotonic,
}

/// The last whole report of each broker.
#[derive(Clone, Debug, Default)]
pub struct Sizes(BTreeMap<NodeId, Arc<Report>>);

impl Sizes {
    pub(super) fn is_recent(&self, id: NodeId, now: Monotonic) -> bool {
        self.0.get(&id).is_some_and(|report| now <= report.at.plus_ms(SIZE_REPORT_AGE_MS_MAX))
    }

    pub(super) fn is_newer(&self, id: NodeId, time: Monotonic) -> bool {
        self.0.get(&id).is_some_and(|report| report.at > time)
    }

    pub(super) fn load(&self, id: NodeId) -> Option<&Load> {
        self.0.get(&id).map(|report| &report.load)
    }

    pub(super) fn room(&self, id: NodeId) -> Option<Room> {
        self.0.get(&id).map(|report| report.load.room)
    }

    pub(super) fn of_replica(&self, key: LogKey, id: NodeId) -> u64 {
        self.0.get(&id).and_then(|report| report.logs.get(&key)).copied().unwrap_or_default()
    }

    pub(super) fn of_partition(&self, key: LogKey, partition: &Partition) -> u64 {
        partition.replicas.iter().map(|id| self.of_replica(key, *id)).max().unwrap_or_default()
    }
}

/// Puts reports together from their requests.
#[derive(Debug, Default)]
pub struct SizeReports {
    pub whole: Sizes,
    pub answer: Answer,
    begun: BTreeMap<NodeId, Report>,
}

impl SizeReports {
    /// Keeps only the sizes of replicas that the sender has in `image`.
    pub fn add(&mut self, image: &MetadataImage, request: &FetchRequest, now: Monotonic) {
        let id = NodeId(request.replica_state.replica_id);
        let Some(broker) = registered(image, id, BrokerEpoch(request.replica_state.replica_epoch)) else { return };
        // The first requests of a report may have gone to the previous controller.
        let begun = self.begun.remove(&id);
        let Some(mut report) = (request.session_epoch == 0).then(Report::default).or(begun) else { return };
        let partition = |key: LogKey| image.topic_by_id(key.0).and_then(|topic| topic.partition(key.1));
        for topic in &request.topics {
            for entry in &topic.partitions {
                let key = (topic.topic_id, PartitionIndex(entry.partition));
                let served = (topic.topic_id, PartitionIndex(!entry.partition));
                let [first, second] = [entry.fetch_offset, entry.log_start_offset].map(unsigned);
                let load = &mut report.load;
                if key == ROOM {
                    load.room.sum_bytes = first;
                    load.room.disk_bytes = u64::try_from(entry.log_start_offset).unwrap_or(first);
                    self.whole.0.insert(id, Arc::new(Report { at: now, ..report }));
                    return;
                } else if key == SPACE {
                    load.room.space.total_bytes = first;
                    load.room.space.used_bytes = second;
                } else if key == FLOOR_AND_FAILURE {
                    load.room.space.floor_bytes = first;
                    load.lacks_disk_room = second != 0;
                } else if key == REMOTE_FAILURE {
                    load.is_remote_failing = true;
                } else if key == DISK_WORK {
                    load.disk_work = Work { partitions: first, bytes: second };
                } else if key.1 == DIRECTORY_ROOM {
                    if broker.log_dirs.contains(&key.0) && load.directories.len() < broker.log_dirs.len() {
                        load.directories.push((key.0, first));
                    }
                } else if partition(key).is_some_and(|partition| partition.replicas.contains(&id)) {
                    load.refused.extend((second == REFUSED).then_some(key));
                    report.logs.insert(key, first.min(REPORTED_LOG_BYTES_MAX));
                } else if partition(served).is_some() && load.traffic.len() < image.partition_count() {
                    load.traffic.push((served, Traffic { bytes_in: first, bytes_out: second }));
                }
            }
        }
        self.begun.insert(id, report);
    }
}
