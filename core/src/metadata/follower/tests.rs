//! Tests of a follower against scripted responses of a leader.

use super::*;
use crate::base::{LeaderEpoch, Offset, Timestamp};
use crate::metadata::batches::{control_batch, data_batch};
use crate::metadata::{ControlRecord, MetadataRecord, encode_record, encode_snapshot};
use crate::protocol::messages::fetch_response::{self, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint};
use crate::protocol::messages::fetch_snapshot_response;
use crate::protocol::records::{AccessControlEntryRecord, UserScramCredentialRecord};

const LEADER: NodeId = NodeId(100);

fn follower() -> MetadataFollower {
    let cluster_id = KafkaString::from_static("AAAAAAAAQACAAAAAAAAAAQ");
    MetadataFollower::new(FollowerIdentity { node: NodeId(3), directory_id: Uuid([7; 16]), cluster_id })
}

fn answer(partition: PartitionData, epoch: i32) -> FetchResponse {
    let current_leader = LeaderIdAndEpoch { leader_id: LEADER, leader_epoch: LeaderEpoch(epoch) };
    let partition = PartitionData { current_leader, ..partition };
    let topic = FetchableTopicResponse { partitions: vec![partition], ..Default::default() };
    let node = NodeEndpoint { node_id: LEADER, host: "c1".into(), port: 9093, rack: None };
    FetchResponse { responses: vec![topic], node_endpoints: vec![node], ..Default::default() }
}

fn records(base: i64, epoch: i32, records: &[MetadataRecord]) -> Bytes {
    let values: Vec<Bytes> = records.iter().map(|record| encode_record(record).unwrap()).collect();
    let values = values.iter().map(|value| (Timestamp(1), value));
    data_batch(Offset(base), LeaderEpoch(epoch), values).unwrap().bytes().clone()
}

fn sent(records: Bytes, high_watermark: i64) -> PartitionData {
    PartitionData { records: Some(records), high_watermark: Offset(high_watermark), ..Default::default() }
}

fn topic(number: u8) -> MetadataRecord {
    MetadataRecord::topic(&format!("t{number}"), Uuid([number; 16]))
}

fn next_fetch(follower: &MetadataFollower) -> FetchPartition {
    match follower.request() {
        MetadataRequest::Fetch(request) => request.topics[0].partitions[0].clone(),
        MetadataRequest::FetchSnapshot(_) => panic!("a fetch is expected"),
    }
}

/// A follower that has the first records of a cluster: a leader's epoch, its version and a topic.
fn begun() -> MetadataFollower {
    let mut follower = follower();
    let refused = PartitionData { error_code: ErrorCode::FENCED_LEADER_EPOCH, ..Default::default() };
    assert_eq!(follower.fetched(answer(refused, 1)), Followed::FindLeader(None));
    assert_eq!(follower.leader(), Some((LEADER, &"c1".into(), 9093)));
    assert_eq!(next_fetch(&follower).current_leader_epoch, 1);
    let change = ControlRecord::LeaderChange { leader: LEADER, voters: vec![LEADER], granting_voters: vec![LEADER] };
    let first = control_batch(Offset(0), LeaderEpoch(1), Timestamp(1), &[change]).unwrap();
    let second = records(1, 1, &[MetadataRecord::feature_level(METADATA_VERSION, 30), topic(1)]);
    let both = Bytes::from([first.bytes().as_ref(), &second].concat());
    assert_eq!(follower.fetched(answer(sent(both, 3), 1)), Followed::Next);
    assert!(follower.is_caught_up());
    follower
}

#[test]
fn only_committed_records_are_applied() {
    let mut follower = begun();
    let (image, delta) = follower.publish().unwrap();
    assert_eq!((image.topic_count(), delta.topics.len()), (1, 1));
    assert_eq!(follower.fetched(answer(sent(records(3, 1, &[topic(2)]), 3), 1)), Followed::Next);
    assert_eq!((follower.applied_end(), next_fetch(&follower).fetch_offset), (Offset(3), 4));
    assert!(follower.publish().is_none());
    assert_eq!(follower.fetched(answer(sent(Bytes::new(), 4), 1)), Followed::Next);
    assert_eq!(follower.publish().unwrap().0.topic_count(), 2);
}

/// A revoked permission must take effect without waiting for another change.
#[test]
fn rights_users_and_kept_records_are_published_by_themselves() {
    let mut follower = begun();
    follower.publish().unwrap();
    let acl = AccessControlEntryRecord { id: Uuid([1; 16]), resource_type: 2, pattern_type: 3, ..Default::default() };
    follower.fetched(answer(sent(records(3, 1, &[acl.into()]), 4), 1));
    assert_eq!(follower.publish().unwrap().0.acls.len(), 1);
    assert!(follower.publish().is_none());
    let quota = Bytes::from_static(&[1, 99, 0, 7]);
    let quota = data_batch(Offset(4), LeaderEpoch(1), [(Timestamp(1), &quota)]).unwrap().bytes().clone();
    follower.fetched(answer(sent(quota, 5), 1));
    assert_eq!(follower.publish().unwrap().0.kept_records().count(), 1);
    assert!(follower.publish().is_none());
    let user = UserScramCredentialRecord { name: "ann".into(), mechanism: 1, iterations: 4096, ..Default::default() };
    follower.fetched(answer(sent(records(5, 1, &[user.into()]), 6), 1));
    assert_eq!(follower.publish().unwrap().0.scram_credentials().count(), 1);
    assert!(follower.publish().is_none());
}

#[test]
fn an_uncommitted_tail_gives_way_to_that_of_another_leader() {
    let mut follower = begun();
    follower.fetched(answer(sent(records(3, 1, &[topic(2)]), 3), 1));
    let diverging_epoch = fetch_response::EpochEndOffset { epoch: LeaderEpoch(1), end_offset: Offset(3) };
    let diverging = PartitionData { diverging_epoch, ..Default::default() };
    assert_eq!(follower.fetched(answer(diverging, 2)), Followed::Next);
    assert_eq!((next_fetch(&follower).fetch_offset, next_fetch(&follower).last_fetched_epoch), (3, 1));
    follower.fetched(answer(sent(records(3, 2, &[topic(3)]), 4), 2));
    let (image, _) = follower.publish().unwrap();
    assert!(image.topic("t3").is_some() && image.topic("t2").is_none());

    let diverging_epoch = fetch_response::EpochEndOffset { epoch: LeaderEpoch(1), end_offset: Offset(1) };
    let diverging = PartitionData { diverging_epoch, ..Default::default() };
    assert!(
        matches!(follower.fetched(answer(diverging, 3)), Followed::Broken(_)),
        "committed records are never cut off"
    );
}

#[test]
fn batches_of_a_later_epoch_than_the_requests_wait() {
    let mut follower = begun();
    follower.fetched(answer(sent(records(3, 9, &[topic(2)]), 4), 1));
    assert_eq!(next_fetch(&follower).fetch_offset, 3);
    assert_eq!(follower.fetched(answer(sent(records(3, 1, &[topic(2)]), 4), 0)), Followed::FindLeader(None));
    assert_eq!(next_fetch(&follower).fetch_offset, 3, "an answer of an older epoch does not count");
}

#[test]
fn a_snapshot_replaces_everything() {
    let mut follower = begun();
    follower.publish();
    let mut image = MetadataImage::default();
    for record in [MetadataRecord::feature_level(METADATA_VERSION, 30), topic(5)] {
        crate::metadata::apply(&mut image, &record).unwrap();
    }
    image.unknown_records = Arc::new(vec![Bytes::from_static(&[1, 99, 0, 7])]);
    let snapshot = Bytes::from(encode_snapshot(&image, &[], Timestamp(5)).unwrap().concat());

    let snapshot_id = fetch_response::SnapshotId { end_offset: Offset(50), epoch: LeaderEpoch(4) };
    follower.fetched(answer(PartitionData { snapshot_id, ..Default::default() }, 4));
    let size = i64::try_from(snapshot.len()).unwrap();
    for part in [snapshot.slice(..40), snapshot.slice(40..)] {
        let MetadataRequest::FetchSnapshot(request) = follower.request() else { panic!("a snapshot is wanted") };
        let partition = fetch_snapshot_response::PartitionSnapshot {
            size,
            position: request.topics[0].partitions[0].position,
            unaligned_records: part,
            ..Default::default()
        };
        let topic = fetch_snapshot_response::TopicSnapshot { partitions: vec![partition], ..Default::default() };
        let response = FetchSnapshotResponse { topics: vec![topic], ..Default::default() };
        assert_eq!(follower.fetched_snapshot(response), Followed::Next);
    }
    assert_eq!((next_fetch(&follower).fetch_offset, next_fetch(&follower).last_fetched_epoch), (50, 4));
    let (published, delta) = follower.publish().unwrap();
    assert!(published.topic("t5").is_some() && published.topic("t1").is_none());
    let changes: Vec<(&str, bool)> =
        delta.topics.iter().map(|change| (&*change.name, change.after.is_some())).collect();
    assert_eq!(changes, [("t1", false), ("t5", true)]);
    assert_eq!(published.kept_records().count(), 1, "unknown records are kept");
}

#[test]
fn a_cluster_of_another_version_is_refused_by_name() {
    let mut follower = begun();
    let raised = records(3, 1, &[MetadataRecord::feature_level(METADATA_VERSION, 34)]);
    let Followed::Broken(why) = follower.fetched(answer(sent(raised, 4), 1)) else { panic!("it is not understood") };
    assert!(why.contains("metadata.version is 34"), "{why}");
}
