//! Tests of the leader, with an observer or a script as its peer.

use bytes::Bytes;

use super::*;
use crate::base::{Monotonic, Timestamp};
use crate::limits::{METADATA_CHANGE_RECORDS_MAX, METADATA_OBSERVER_EXPIRY_MS, METADATA_OBSERVERS_MAX};
use crate::log::epochs::LeaderEpochs;
use crate::metadata::{
    METADATA_VERSION, MetadataRecord, RecoveredMetadata, Replay, SnapshotFile, VoterEndpoint, bootstrap_checkpoint,
    encode_snapshot,
};
use crate::protocol::messages::fetch_response::PartitionData;
use crate::protocol::messages::{
    AddRaftVoterRequest, BeginQuorumEpochRequest, DescribeQuorumRequest, DescribeQuorumResponse, FetchRequest,
    FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, RemoveRaftVoterRequest, UpdateRaftVoterRequest,
    VoteRequest, begin_quorum_epoch_request, describe_quorum_request, vote_request,
};
use crate::protocol::records::NoOpRecord;
use crate::protocol::wire::Writer;
use crate::protocol::{ErrorCode, Message};
use crate::record::Batch;

const ATOMIC: Proposal = Proposal { is_atomic: true, may_use_reserve: false };
const WALL: Timestamp = Timestamp(1_000);

fn identity(id: u8) -> NodeIdentity {
    NodeIdentity { id: NodeId(id.into()), directory_id: Uuid([id; 16]), cluster_id: "cluster".into() }
}

fn candidacy() -> Candidacy {
    let endpoint = |listener: &str, port| VoterEndpoint { listener: listener.into(), host: "c1".into(), port };
    Candidacy { node: identity(1), endpoints: vec![endpoint("FIRST", 1), endpoint("SECOND", 2)], is_static: false }
}

fn topic(number: u8) -> MetadataRecord {
    MetadataRecord::topic(&format!("t{number}"), Uuid([number; 16]))
}

/// A leader and its files.
struct Node {
    leader: Leader,
    batches: Vec<Append>,
    epochs: LeaderEpochs,
    start: Offset,
    snapshots: Vec<(SnapshotFile, Bytes)>,
    now: Monotonic,
}

impl Node {
    fn new(candidacy: Candidacy) -> Self {
        let leader = Leader::lead(RecoveredMetadata::default(), None, candidacy, WALL).unwrap();
        let (epochs, start, now) = (LeaderEpochs::default(), Offset(0), Monotonic(0));
        let mut node = Self { leader, batches: Vec::new(), epochs, start, snapshots: Vec::new(), now };
        node.commit(&[MetadataRecord::feature_level(METADATA_VERSION, 30)]);
        node
    }

    fn commit(&mut self, records: &[MetadataRecord]) {
        self.leader.propose(records, ATOMIC, WALL).unwrap();
        while let Some(append) = self.leader.next_append().unwrap() {
            self.epochs.assign(self.leader.epoch(), append.base_offset);
            self.batches.push(append);
            self.leader.synced();
        }
    }

    fn recovered(&self) -> RecoveredMetadata {
        let mut replay = Replay::new();
        replay.segment("log", self.records_from(Offset(0)), true).unwrap();
        replay.finish().unwrap()
    }

    fn restart(&mut self, candidacy: Candidacy) {
        self.leader = Leader::lead(self.recovered(), None, candidacy, WALL).unwrap();
        self.commit(&[]);
    }

    fn write_snapshot(&mut self) {
        let image = self.leader.committed();
        let bytes = Bytes::from(encode_snapshot(image, self.leader.voters(), WALL).unwrap().concat());
        let MetadataPosition { end_offset, epoch, .. } = image.position;
        self.snapshots
            .push((SnapshotFile { end_offset, epoch, bytes: bytes.len() as u64, last_contained: WALL }, bytes));
    }

    fn records_from(&self, offset: Offset) -> Bytes {
        self.batches.iter().filter(|it| it.end_offset > offset).flat_map(|it| it.bytes.to_vec()).collect()
    }

    fn files(&self) -> Vec<SnapshotFile> {
        self.snapshots.iter().map(|(file, _)| *file).collect()
    }

    fn plan(&mut self, request: &FetchRequest, version: i16) -> FetchPlan {
        let snapshots = self.files();
        let log =
            LogView { start: self.start, end: self.leader.durable_end(), epochs: &self.epochs, snapshots: &snapshots };
        self.leader.plan_fetch(request, version, &log, (self.now, Timestamp((self.now.0 / 1_000_000).cast_signed())))
    }

    fn fetch(&mut self, request: &FetchRequest, version: i16) -> FetchResponse {
        let partition = match self.plan(request, version) {
            FetchPlan::Reject(error_code) => return FetchResponse { error_code, ..Default::default() },
            FetchPlan::Answer(partition) => partition,
            FetchPlan::Read { offset, .. } => self.leader.fetched(self.records_from(offset)),
            FetchPlan::Wait => self.leader.fetched(Bytes::new()),
        };
        self.leader.fetch_response(partition, self.start, version, "SECOND")
    }

    /// The answer to a replica whose log ends at `offset` in `last_epoch`.
    fn answer(&mut self, offset: i64, last_epoch: i32) -> PartitionData {
        let request = fetch_request(2, self.leader.epoch().0, offset, last_epoch);
        self.fetch(&request, 18).responses.remove(0).partitions.remove(0)
    }

    fn fetch_snapshot(&self, request: &FetchSnapshotRequest) -> FetchSnapshotResponse {
        match self.leader.plan_fetch_snapshot(request, 1, "SECOND", &self.files()) {
            SnapshotPlan::Answer(response) => response,
            SnapshotPlan::Read(part) => {
                let (_, bytes) = self.snapshots.iter().find(|(file, _)| *file == part.snapshot).unwrap();
                let from = usize::try_from(part.position.0).unwrap();
                self.leader.snapshot_response(Ok((part, bytes.slice(from..bytes.len().min(from + 100)))), 1, "SECOND")
            }
        }
    }

    fn serve(&mut self, observer: &mut Observer) {
        for _ in 0..20 {
            let followed = match observer.request() {
                MetadataRequest::Fetch(request) => observer.fetched(self.fetch(&request, 18)),
                MetadataRequest::FetchSnapshot(request) => observer.fetched_snapshot(self.fetch_snapshot(&request)),
            };
            assert!(matches!(followed, Followed::Next | Followed::FindLeader(None)), "{followed:?}");
        }
        assert_eq!(observer.committed(), *self.leader.committed());
        assert_eq!(observer.applied_end(), self.leader.durable_end());
    }

    fn describe(&self, version: i16) -> DescribeQuorumResponse {
        let partitions = vec![describe_quorum_request::PartitionData::default()];
        let topics = vec![describe_quorum_request::TopicData { topic_name: METADATA_TOPIC_NAME.into(), partitions }];
        self.leader.describe(&DescribeQuorumRequest { topics }, version, (self.now, WALL))
    }
}

fn fetch_request(replica: i32, epoch: i32, offset: i64, last_epoch: i32) -> FetchRequest {
    let MetadataRequest::Fetch(mut request) = Observer::new(identity(2)).request() else { panic!("a fetch is first") };
    request.replica_state.replica_id = replica;
    let partition = &mut request.topics[0].partitions[0];
    (partition.current_leader_epoch, partition.fetch_offset, partition.last_fetched_epoch) =
        (epoch, offset, last_epoch);
    request
}

#[test]
fn an_observer_finds_the_leader_and_follows_it_through_its_epochs() {
    let (mut node, mut observer) = (Node::new(candidacy()), Observer::new(identity(2)));
    node.commit(&[topic(1)]);
    node.serve(&mut observer);
    assert_eq!(observer.leader(), Some((NodeId(1), &"c1".into(), 2)), "the address is that of the listener in use");
    node.restart(candidacy());
    node.commit(&[topic(2)]);
    node.serve(&mut observer);
    assert_eq!(observer.voters(), node.leader.voters());
}

#[test]
fn an_observer_below_the_log_start_loads_the_newest_snapshot() {
    let (mut node, mut behind) = (Node::new(candidacy()), Observer::new(identity(2)));
    node.serve(&mut behind);
    node.commit(&[topic(1)]);
    node.write_snapshot();
    node.start = node.leader.durable_end();
    node.restart(candidacy());
    node.write_snapshot();
    node.commit(&[topic(2)]);
    node.epochs.advance_to(node.start);
    assert_eq!(node.answer(4, 1).snapshot_id.end_offset, Offset(6));
    assert_eq!(node.answer(5, 0).snapshot_id.end_offset, Offset(6), "another epoch at the log start");
    assert!(!node.answer(5, 1).records.unwrap().is_empty(), "the log continues the oldest snapshot");
    assert_eq!(node.answer(6, 1).diverging_epoch.end_offset, Offset(5));
    node.serve(&mut behind);
    node.serve(&mut Observer::new(identity(3)));
}

#[test]
fn the_snapshot_from_formatting_is_never_sent() {
    let mut node = Node::new(candidacy());
    let first = SnapshotFile { end_offset: Offset(0), epoch: LeaderEpoch(0), bytes: 9, last_contained: WALL };
    node.snapshots.push((first, Bytes::new()));
    assert_eq!(node.answer(0, 0).records, Some(node.records_from(Offset(0))));
    node.write_snapshot();
    let mut observer = Observer::new(identity(2));
    observer.fetched(node.fetch(&fetch_request(2, 1, 0, 0), 18));
    let MetadataRequest::FetchSnapshot(request) = observer.request() else { panic!("offset 0 gets the snapshot") };
    let error = |end_offset, epoch, position, leader_epoch| {
        let mut request = request.clone();
        let wanted = &mut request.topics[0].partitions[0];
        (wanted.snapshot_id.end_offset, wanted.snapshot_id.epoch) = (end_offset, epoch);
        (wanted.position, wanted.current_leader_epoch) = (position, leader_epoch);
        node.fetch_snapshot(&request).topics[0].partitions[0].error_code
    };
    assert_eq!(error(4, 1, 0, 1), ErrorCode::NONE);
    assert_eq!([error(0, 0, 0, 1), error(4, 2, 0, 1)], [ErrorCode::SNAPSHOT_NOT_FOUND; 2]);
    assert_eq!([error(4, 1, -1, 1), error(4, 1, 1 << 20, 1)], [ErrorCode::POSITION_OUT_OF_RANGE; 2]);
    assert_eq!(error(4, 1, 0, 0), ErrorCode::FENCED_LEADER_EPOCH);
}

#[test]
fn a_diverged_replica_learns_the_end_of_the_nearest_epoch() {
    let mut node = Node::new(candidacy());
    let skipped = Some(QuorumState::leading(NodeId(1), LeaderEpoch(2)));
    node.leader = Leader::lead(node.recovered(), skipped, candidacy(), WALL).unwrap();
    node.commit(&[]);
    let mut diverging = |offset, last_epoch| {
        let diverging = node.answer(offset, last_epoch).diverging_epoch;
        (diverging.epoch.0, diverging.end_offset.0)
    };
    assert_eq!([diverging(4, 1), diverging(5, 3)], [(-1, -1); 2]);
    assert_eq!([diverging(5, 1), diverging(4, 2), diverging(9, 3)], [(1, 4), (1, 4), (3, 5)]);
}

#[test]
fn a_fetch_waits_unless_the_high_watermark_is_news() {
    let mut node = Node::new(candidacy());
    node.leader.propose(&[topic(1)], ATOMIC, WALL).unwrap();
    node.leader.next_append().unwrap();
    let mut request = fetch_request(2, 1, 4, 1);
    for (known, waits) in [(-1, false), (3, false), (4, true), (i64::MAX, true)] {
        request.topics[0].partitions[0].high_watermark = known;
        assert_eq!(node.plan(&request, 18) == FetchPlan::Wait, waits, "{known}");
    }
    node.leader.synced();
    assert!(matches!(node.plan(&request, 18), FetchPlan::Read { offset: Offset(4), .. }));
}

#[test]
fn wrong_fetches_get_the_errors_of_kafka_in_every_version() {
    let mut node = Node::new(candidacy());
    for (request, error) in [
        (fetch_request(2, 0, 0, 0), ErrorCode::FENCED_LEADER_EPOCH),
        (fetch_request(2, 2, 0, 0), ErrorCode::UNKNOWN_LEADER_EPOCH),
        (fetch_request(2, 1, -1, 0), ErrorCode::INVALID_REQUEST),
        (fetch_request(2, 1, 0, 2), ErrorCode::INVALID_REQUEST),
        (FetchRequest { replica_id: 1, ..fetch_request(1, 1, 0, 0) }, ErrorCode::UNKNOWN_SERVER_ERROR),
        (fetch_request(2, 1, 0, 0), ErrorCode::NONE),
    ] {
        for version in 4..=18 {
            let response = node.fetch(&request, version);
            assert_eq!(response.responses[0].partitions[0].error_code, error);
            assert_eq!(response.node_endpoints.len(), usize::from(version >= 16));
            response.encode(&mut Writer::with_capacity(64), version).unwrap();
        }
    }
    let foreign = FetchRequest { cluster_id: Some("other".into()), ..fetch_request(2, 1, 0, 0) };
    assert_eq!(node.plan(&foreign, 18), FetchPlan::Reject(ErrorCode::INCONSISTENT_CLUSTER_ID));
    assert_eq!(node.plan(&FetchRequest::default(), 18), FetchPlan::Reject(ErrorCode::INVALID_REQUEST));
}

#[test]
fn observers_are_described_until_they_fall_silent() {
    let mut node = Node::new(candidacy());
    let progress = |node: &mut Node, offset| {
        node.now = node.now.plus_ms(10);
        node.answer(offset, i32::from(offset > 0));
        let observer = node.describe(2).topics.remove(0).partitions.remove(0).observers.remove(0);
        (observer.log_end_offset.0, observer.last_fetch_timestamp.0, observer.last_caught_up_timestamp.0)
    };
    assert_eq!(progress(&mut node, 0), (0, 10, -1));
    node.commit(&[topic(1)]);
    assert_eq!([progress(&mut node, 4), progress(&mut node, 5)], [(4, 20, 10), (5, 30, 30)]);
    for version in 0..=2 {
        node.describe(version).encode(&mut Writer::with_capacity(64), version).unwrap();
    }
    assert!(node.leader.has_observers(node.now));
    node.now = node.now.plus_ms(METADATA_OBSERVER_EXPIRY_MS);
    node.plan(&fetch_request(-1, 1, 5, 1), 18);
    assert!(!node.leader.has_observers(node.now));
    for replica in (2..).take(METADATA_OBSERVERS_MAX + 5) {
        node.plan(&fetch_request(replica, 1, 5, 1), 18);
    }
    assert_eq!(node.leader.status(node.now).observers, METADATA_OBSERVERS_MAX);
}

#[test]
fn the_voter_entry_follows_the_open_listeners() {
    let single = Candidacy { endpoints: Vec::new(), ..candidacy() };
    let mut node = Node::new(single.clone());
    assert_eq!(node.recovered().voters[0].endpoints, [placeholder_endpoint()]);
    assert!(node.describe(2).nodes.is_empty());
    for (next, records) in [(single.clone(), 1), (candidacy(), 3), (candidacy(), 1), (single, 1)] {
        let before = node.leader.end_offset();
        node.restart(next);
        assert_eq!(node.leader.end_offset(), before.plus(records));
    }
    assert_eq!(node.recovered().voters[0].endpoints, candidacy().endpoints);
    node.restart(Candidacy { is_static: true, ..candidacy() });
    assert!(node.leader.quorum_state().ends_with(r#""data_version":1}"#), "voters in the log take precedence");
}

#[test]
fn static_voters_stay_out_of_the_log() {
    let mut node = Node::new(Candidacy { is_static: true, ..candidacy() });
    node.restart(candidacy());
    let recovered = node.recovered();
    assert_eq!((recovered.voters.len(), recovered.image.kraft_version), (0, 0));
    assert!(node.leader.quorum_state().ends_with(r#""currentVoters":[{"voterId":1}],"data_version":0}"#));
    assert_eq!(node.describe(2).topics[0].partitions[0].current_voters[0].replica_directory_id, Uuid::ZERO);
}

#[test]
fn the_records_of_the_first_snapshot_wait_for_the_first_leader() {
    let first = bootstrap_checkpoint(&[MetadataRecord::feature_level(METADATA_VERSION, 33)], WALL).unwrap();
    let mut replay = Replay::new();
    replay.snapshot("00000000000000000000-0000000000.checkpoint", first).unwrap();
    replay.set_formatted_aside();
    let recovered = replay.finish().unwrap();
    assert!(recovered.image.features.is_empty());
    assert_eq!(recovered.formatted.unwrap().feature_level(METADATA_VERSION), 33);
}

#[test]
fn batches_are_cut_by_size_and_by_the_right_to_the_reserve() {
    let mut leader = Node::new(candidacy()).leader;
    let urgent = Proposal { is_atomic: false, may_use_reserve: true };
    let many = vec![NoOpRecord {}.into(); METADATA_CHANGE_RECORDS_MAX + 1];
    for (records, how) in [(&[topic(1)][..], ATOMIC), (&[topic(2)], ATOMIC), (&many, urgent), (&[topic(3)], urgent)] {
        leader.propose(records, how, WALL).unwrap();
    }
    let mut batches = Vec::new();
    while let Some(append) = leader.next_append().unwrap() {
        batches.push((append.end_offset.0 - append.base_offset.0, append.may_use_reserve));
        leader.synced();
    }
    assert_eq!(batches, [(2, false), (10_000, true), (2, true)]);
}

/// Kafka's nodes end when they read a record with a timestamp delta in the metadata log.
#[test]
fn changes_that_share_a_batch_share_its_timestamp() {
    let mut leader = Node::new(candidacy()).leader;
    leader.propose(&[topic(1)], ATOMIC, WALL).unwrap();
    leader.propose(&[topic(2)], ATOMIC, WALL + 5).unwrap();
    let batch = Batch::split_from(&mut leader.next_append().unwrap().unwrap().bytes).unwrap();
    let header = batch.header();
    assert_eq!((header.record_count(), header.base_timestamp(), header.max_timestamp()), (2, WALL + 5, WALL + 5));
}

#[test]
fn publications_merge_and_skip_idle_records() {
    let mut node = Node::new(candidacy());
    assert!(node.leader.is_caught_up() && node.leader.publish().is_some());
    node.commit(&[NoOpRecord {}.into()]);
    assert!(node.leader.publish().is_none());
    node.commit(&[topic(1)]);
    node.commit(&[topic(2)]);
    node.leader.propose(&[topic(3)], ATOMIC, WALL).unwrap();
    assert_eq!(node.leader.publish().unwrap().1.topics.len(), 2);
    let next = Leader::lead(node.recovered(), None, candidacy(), WALL).unwrap();
    assert_eq!((next.high_watermark(), next.is_caught_up()), (None, false));
}

#[test]
fn the_only_voter_shares_its_quorum_with_nobody() {
    let leader = Node::new(candidacy()).leader;
    let topic_name = KafkaString::from_static(METADATA_TOPIC_NAME);
    let vote = |voter_id, replica_epoch| {
        let asked = vote_request::PartitionData { replica_epoch, last_offset: -1, ..Default::default() };
        let topics = vec![vote_request::TopicData { topic_name: topic_name.clone(), partitions: vec![asked] }];
        let answer =
            leader.vote(&VoteRequest { cluster_id: None, voter_id, topics }, 2).topics.remove(0).partitions.remove(0);
        assert_eq!((answer.vote_granted, answer.leader_id, answer.leader_epoch), (false, 1, 1));
        answer.error_code
    };
    assert_eq!(
        [vote(1, 0), vote(1, 7), vote(2, 7)],
        [ErrorCode::FENCED_LEADER_EPOCH, ErrorCode::NONE, ErrorCode::INVALID_VOTER_KEY]
    );
    let partitions = vec![begin_quorum_epoch_request::PartitionData { leader_epoch: 7, ..Default::default() }];
    let topics = vec![begin_quorum_epoch_request::TopicData { topic_name: topic_name.clone(), partitions }];
    let begun = leader.begin_quorum_epoch(&BeginQuorumEpochRequest { topics, ..Default::default() }, 0);
    assert_eq!(begun.topics[0].partitions[0].error_code, ErrorCode::UNKNOWN_LEADER_EPOCH);
    begun.encode(&mut Writer::with_capacity(64), 0).unwrap();

    let voter_directory_id = Uuid([1; 16]);
    let add = |voter_id| AddRaftVoterRequest { cluster_id: None, voter_id, voter_directory_id, ..Default::default() };
    assert_eq!(leader.add_voter(&add(1)).error_code, ErrorCode::DUPLICATE_VOTER);
    assert_eq!(leader.add_voter(&add(2)).error_code, ErrorCode::UNSUPPORTED_VERSION);
    let remove = RemoveRaftVoterRequest { cluster_id: None, voter_id: 1, voter_directory_id };
    assert_eq!(leader.remove_voter(&remove).error_code, ErrorCode::VOTER_NOT_FOUND);
    let update = UpdateRaftVoterRequest { cluster_id: None, current_leader_epoch: 1, ..Default::default() };
    assert_eq!(leader.update_voter(&update).error_code, ErrorCode::VOTER_NOT_FOUND);
}
