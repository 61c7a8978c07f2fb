//! The fetcher against answers made by hand: sessions, errors, offsets out of range, and the order of partitions.

use super::super::{
    Fetcher, FetcherSettings, FollowerLog, FollowerStep, FollowerTask, LeaderOffsets, PartitionKey, ReplicaRequest,
};
use super::broker::settings;
use crate::base::{LeaderEpoch, Monotonic, NodeId, Offset, PartitionIndex, Uuid};
use crate::log::epochs::EpochEnd;
use crate::metadata::BrokerEpoch;
use crate::protocol::messages::fetch_response::{EpochEndOffset, FetchableTopicResponse, PartitionData};
use crate::protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use crate::protocol::messages::offset_for_leader_epoch_response::{self, OffsetForLeaderTopicResult};
use crate::protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochResponse,
};
use crate::protocol::wire::Writer;
use crate::protocol::{ErrorCode, Message};

const EPOCH: LeaderEpoch = LeaderEpoch(5);
const NOW: Monotonic = Monotonic(0);

fn key(index: i32) -> PartitionKey {
    PartitionKey { topic: Uuid([9; 16]), index: PartitionIndex(index) }
}

fn log(end: i64) -> FollowerLog {
    FollowerLog { start: Offset(10), end: Offset(end), last_epoch: LeaderEpoch(4) }
}

/// A fetcher of so many partitions, each with a log from 10 to 100.
fn fetcher(partitions: i32) -> Fetcher {
    let mut fetcher = Fetcher::new(settings(NodeId(2), BrokerEpoch(77)));
    for index in 0..partitions {
        fetcher.follow(key(index), "orders".into(), EPOCH, log(100));
    }
    fetcher
}

fn next_fetch(fetcher: &mut Fetcher, now: Monotonic) -> FetchRequest {
    match fetcher.next_request(now) {
        Some(ReplicaRequest::Fetch(request, 18)) => request,
        other => panic!("{other:?}"),
    }
}

fn next_list(fetcher: &mut Fetcher) -> ListOffsetsRequest {
    match fetcher.next_request(NOW) {
        Some(ReplicaRequest::ListOffsets(request, 11)) => request,
        other => panic!("{other:?}"),
    }
}

/// Partitions and offsets that a request asks for, and the partitions that it drops.
fn requested(request: &FetchRequest) -> (Vec<(i32, i64)>, Vec<i32>) {
    let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| topic.partitions.clone());
    (partitions.map(|it| (it.partition, it.fetch_offset)).collect(), forgotten.collect())
}

fn quiet(index: i32) -> PartitionData {
    PartitionData {
        partition_index: PartitionIndex(index),
        high_watermark: Offset(100),
        log_start_offset: Offset(10),
        ..Default::default()
    }
}

fn with_records(index: i32) -> PartitionData {
    PartitionData { records: Some("records".into()), ..quiet(index) }
}

fn refused(index: i32, code: ErrorCode) -> PartitionData {
    PartitionData { partition_index: PartitionIndex(index), error_code: code, ..Default::default() }
}

fn response(session_id: i32, partitions: Vec<PartitionData>) -> FetchResponse {
    let topic = FetchableTopicResponse { topic_id: key(0).topic, partitions, ..Default::default() };
    FetchResponse { session_id, responses: vec![topic], ..Default::default() }
}

/// Hands in a response and performs the steps without records.
fn apply(fetcher: &mut Fetcher, response: FetchResponse, now: Monotonic) {
    for task in fetcher.fetched(response, now) {
        if matches!(task.step, FollowerStep::ApplyOffsets(_)) {
            fetcher.performed(task.partition, task.leader_epoch, log(100));
        }
    }
}

fn steps(tasks: Vec<FollowerTask>) -> Vec<(i32, FollowerStep)> {
    assert!(tasks.iter().all(|task| task.leader_epoch == EPOCH));
    tasks.into_iter().map(|task| (task.partition.index.0, task.step)).collect()
}

#[test]
fn a_lower_limit_reaches_the_session_and_leaves_it() {
    let mut fetcher = fetcher(2);
    let usual = next_fetch(&mut fetcher, NOW).topics[0].partitions[0].partition_max_bytes;
    apply(&mut fetcher, response(7, vec![quiet(0), quiet(1)]), NOW);
    for (limit, expected) in [(Some(1), Some(1)), (Some(1), None), (None, Some(usual)), (Some(i32::MAX), None)] {
        fetcher.set_lower_limits(limit.into_iter().map(|bytes| (key(1), bytes)).collect());
        let request = next_fetch(&mut fetcher, NOW);
        let named = request.topics.iter().flat_map(|topic| &topic.partitions);
        let named: Vec<_> = named.map(|it| (it.partition, it.partition_max_bytes)).collect();
        assert_eq!(named, expected.map(|bytes| (1, bytes)).as_slice());
        apply(&mut fetcher, response(7, Vec::new()), NOW);
    }
}

#[test]
fn partitions_may_change_while_a_wide_request_is_filled() {
    let mut fetcher = fetcher(300);
    let mut request = next_fetch(&mut fetcher, NOW);
    fetcher.unfollow(key(0));
    fetcher.unfollow(key(299));
    fetcher.follow(key(300), "orders".into(), EPOCH, log(100));
    while !fetcher.is_filled() {
        fetcher.fill(&mut request);
    }
    assert_eq!(requested(&request), ((0..299).map(|index| (index, 100)).collect(), vec![]));
    apply(&mut fetcher, response(7, (0..299).map(quiet).collect()), NOW);
    let mut request = next_fetch(&mut fetcher, NOW);
    while !fetcher.is_filled() {
        fetcher.fill(&mut request);
    }
    assert_eq!(requested(&request), (vec![(300, 100)], vec![0]));
}

#[test]
fn a_response_that_is_given_up_halfway_leaves_no_partition_behind() {
    let mut fetcher = fetcher(2);
    next_fetch(&mut fetcher, NOW);
    fetcher.fetched_partition(key(0).topic, with_records(1), NOW);
    fetcher.disconnected();
    assert_eq!(requested(&next_fetch(&mut fetcher, NOW)).0, [(0, 100), (1, 100)]);
    fetcher.fetched_partition(key(0).topic, with_records(0), NOW);
    fetcher.follow(key(1), "orders".into(), LeaderEpoch(6), log(100));
    fetcher.fetched_partition(key(0).topic, with_records(1), NOW);
    let tasks = steps(fetcher.fetched(response(7, vec![]), NOW));
    assert!(matches!(tasks[..], [(0, FollowerStep::Append { .. })]), "{tasks:?}");
}

#[test]
fn a_session_names_only_what_changed() {
    let mut fetcher = fetcher(3);
    let first = next_fetch(&mut fetcher, NOW);
    assert_eq!((first.session_id, first.session_epoch), (0, 0));
    assert_eq!(requested(&first), (vec![(0, 100), (1, 100), (2, 100)], vec![]));
    assert_eq!(fetcher.next_request(NOW), None, "one request at a time");
    let tasks = steps(fetcher.fetched(response(7, vec![with_records(0), quiet(1), quiet(2)]), NOW));
    let offsets = LeaderOffsets { high_watermark: Offset(100), log_start: Offset(10) };
    assert_eq!(tasks[0], (0, FollowerStep::Append { from: Offset(100), records: "records".into(), offsets }));
    assert_eq!(tasks[1..], [(1, FollowerStep::ApplyOffsets(offsets)), (2, FollowerStep::ApplyOffsets(offsets))]);

    fetcher.performed(key(0), EPOCH, log(120));
    fetcher.performed(key(1), EPOCH, log(100));
    fetcher.performed(key(2), EPOCH, log(100));
    let second = next_fetch(&mut fetcher, NOW);
    assert_eq!((second.session_id, second.session_epoch), (7, 1));
    assert_eq!(requested(&second), (vec![(0, 120)], vec![]));
    assert!(fetcher.fetched(response(7, vec![]), NOW).is_empty());

    fetcher.unfollow(key(1));
    assert_eq!(requested(&next_fetch(&mut fetcher, NOW)), (vec![], vec![1]));
    fetcher.fetched(response(7, vec![with_records(2)]), NOW);
    let without = next_fetch(&mut fetcher, NOW);
    assert_eq!((without.session_epoch, requested(&without)), (3, (vec![], vec![2])), "its step is not reported yet");
}

#[test]
fn after_any_failure_a_new_session_begins() {
    let mut fetcher = fetcher(2);
    next_fetch(&mut fetcher, NOW);
    apply(&mut fetcher, response(7, vec![quiet(0), quiet(1)]), NOW);
    next_fetch(&mut fetcher, NOW);
    let evicted = FetchResponse { error_code: ErrorCode::FETCH_SESSION_ID_NOT_FOUND, ..Default::default() };
    fetcher.fetched(evicted.clone(), NOW);
    let again = next_fetch(&mut fetcher, NOW);
    assert_eq!((again.session_id, again.session_epoch, requested(&again).0.len()), (0, 0, 2), "at once");
    fetcher.fetched(evicted, NOW);
    assert_eq!(fetcher.next_request(NOW), None, "a request that opens a session has none that could be evicted");
    let later = fetcher.retry_at().unwrap();
    assert_eq!(later, NOW.plus_ms(1_000));
    next_fetch(&mut fetcher, later);
    apply(&mut fetcher, response(8, vec![quiet(0), quiet(1)]), later);
    next_fetch(&mut fetcher, later);
    fetcher.failed(later, 0);
    let reconnected = next_fetch(&mut fetcher, later.plus_ms(1_000));
    assert_eq!((reconnected.session_id, reconnected.session_epoch), (8, 0), "which closes the old one");
    apply(&mut fetcher, response(9, vec![quiet(0)]), later);
    assert_eq!(next_fetch(&mut fetcher, later).session_epoch, 0, "the leader's session lacks a partition");
}

#[test]
fn without_sessions_no_partition_starves() {
    let mut fetcher = fetcher(3);
    let mut first = Vec::new();
    for _ in 0..6 {
        let order = requested(&next_fetch(&mut fetcher, NOW)).0;
        assert_eq!(order.len(), 3);
        // The response has room for one partition.
        let served = order[0].0;
        first.push(served);
        let data = order.iter().map(|(index, _)| if *index == served { with_records(served) } else { quiet(*index) });
        apply(&mut fetcher, response(0, data.collect()), NOW);
        fetcher.performed(key(served), EPOCH, log(order[0].1 + 1));
    }
    assert_eq!(first, [0, 1, 2, 0, 1, 2]);
}

#[test]
fn a_response_counts_only_for_what_was_requested() {
    let mut fetcher = fetcher(3);
    next_fetch(&mut fetcher, NOW);
    apply(&mut fetcher, response(7, vec![quiet(0), quiet(1), quiet(2)]), NOW);
    next_fetch(&mut fetcher, NOW);
    // Meanwhile the leader leads on in a new epoch, and another partition is gone, or gone and back with less.
    fetcher.follow(key(0), "orders".into(), LeaderEpoch(6), log(100));
    fetcher.unfollow(key(1));
    fetcher.follow(key(1), "orders".into(), EPOCH, log(90));
    fetcher.unfollow(key(2));
    let late = response(7, vec![with_records(0), with_records(1), with_records(2), with_records(3)]);
    assert_eq!(fetcher.fetched(late, NOW), []);
    let next = next_fetch(&mut fetcher, NOW);
    assert_eq!((next.session_epoch, requested(&next).0), (0, vec![(0, 100), (1, 90)]));
    assert_eq!(next.topics[0].partitions[0].current_leader_epoch, 6);
}

#[test]
fn a_leader_that_is_behind_is_asked_again_soon() {
    let (mut fetcher, mut now) = (fetcher(2), NOW);
    fetcher.set_settings(FetcherSettings { backoff_ms_min: 5, ..settings(NodeId(2), BrokerEpoch(77)) });
    for backoff_ms in [5_u16, 10, 20, 40, 80, 160, 320, 640, 1_000, 1_000] {
        let usual_ms = next_fetch(&mut fetcher, now).max_wait_ms;
        fetcher.fetched(response(7, vec![refused(0, ErrorCode::UNKNOWN_LEADER_EPOCH), quiet(1)]), now);
        fetcher.performed(key(1), EPOCH, log(100));
        assert_eq!(next_fetch(&mut fetcher, now).max_wait_ms, usual_ms.min(backoff_ms.into()));
        now = now.plus_ms(backoff_ms.into());
        fetcher.fetched(response(7, vec![]), now);
        assert_eq!(fetcher.retry_at(), Some(now));
    }
}

#[test]
fn errors_stop_one_partition_and_no_other() {
    let mut fetcher = fetcher(3);
    next_fetch(&mut fetcher, NOW);
    let errors =
        vec![refused(0, ErrorCode::FENCED_LEADER_EPOCH), refused(1, ErrorCode::UNKNOWN_LEADER_EPOCH), with_records(2)];
    let tasks = steps(fetcher.fetched(response(7, errors), NOW));
    assert_eq!(tasks[0], (0, FollowerStep::Refused(ErrorCode::FENCED_LEADER_EPOCH)));
    assert_eq!(tasks[1], (1, FollowerStep::Refused(ErrorCode::UNKNOWN_LEADER_EPOCH)));
    assert_eq!(fetcher.next_request(NOW), None);
    fetcher.performed(key(2), EPOCH, log(150));
    assert_eq!(requested(&next_fetch(&mut fetcher, NOW)), (vec![(2, 150)], vec![0, 1]));
    fetcher.fetched(response(7, vec![]), NOW);
    let later = fetcher.retry_at().unwrap();
    assert_eq!(requested(&next_fetch(&mut fetcher, later)).0, [(1, 100)]);
    fetcher.fetched(response(7, vec![]), later);
    fetcher.follow(key(0), "orders".into(), EPOCH, log(100));
    assert!(requested(&next_fetch(&mut fetcher, later)).0.is_empty(), "the same epoch");
    fetcher.fetched(response(7, vec![]), later);
    fetcher.follow(key(0), "orders".into(), LeaderEpoch(6), log(100));
    assert_eq!(requested(&next_fetch(&mut fetcher, later)).0, [(0, 100)]);
}

#[test]
fn a_diverging_log_is_truncated_before_anything_else() {
    let mut fetcher = fetcher(2);
    next_fetch(&mut fetcher, NOW);
    let differs = |epoch, end| PartitionData {
        diverging_epoch: EpochEndOffset { epoch: LeaderEpoch(epoch), end_offset: Offset(end) },
        ..with_records(0)
    };
    let tasks = steps(fetcher.fetched(response(7, vec![differs(3, 50), quiet(1)]), NOW));
    assert_eq!(tasks[0], (0, FollowerStep::Truncate(EpochEnd { epoch: LeaderEpoch(3), end_offset: Offset(50) })));
    fetcher.performed(key(0), EPOCH, log(50));
    let next = next_fetch(&mut fetcher, NOW);
    assert_eq!((next.session_epoch, requested(&next).0), (0, vec![(0, 50)]), "the high watermark must be told again");
    let tasks = steps(fetcher.fetched(response(7, vec![differs(3, -1)]), NOW));
    assert_eq!(tasks, [(0, FollowerStep::Refused(ErrorCode::UNKNOWN_SERVER_ERROR))], "nothing is cut at no offset");
}

/// The step after OFFSET_OUT_OF_RANGE from a leader whose log spans `start..end`.
fn out_of_range(start: i64, end: i64) -> Option<FollowerStep> {
    let mut fetcher = fetcher(1);
    next_fetch(&mut fetcher, NOW);
    assert_eq!(fetcher.fetched(response(7, vec![refused(0, ErrorCode::OFFSET_OUT_OF_RANGE)]), NOW), []);
    for (timestamp, offset) in [(-1, end), (-2, start)] {
        let requested = next_list(&mut fetcher);
        assert_eq!((requested.replica_id, requested.topics[0].partitions[0].timestamp), (2, timestamp));
        let partition = ListOffsetsPartitionResponse { offset: Offset(offset), ..Default::default() };
        let topic = ListOffsetsTopicResponse { name: "orders".into(), partitions: vec![partition] };
        let tasks = fetcher.listed(ListOffsetsResponse { topics: vec![topic], ..Default::default() }, NOW);
        if let Some((_, step)) = steps(tasks).pop() {
            return Some(step);
        }
    }
    let later = fetcher.retry_at().unwrap();
    assert_eq!(requested(&next_fetch(&mut fetcher, later)), (vec![], vec![]), "the session still has what was asked");
    None
}

#[test]
fn an_offset_out_of_range_is_compared_with_both_ends_of_the_leader() {
    let leader_end = EpochEnd { epoch: LeaderEpoch::NONE, end_offset: Offset(80) };
    assert_eq!(out_of_range(0, 80), Some(FollowerStep::Truncate(leader_end)));
    assert_eq!(out_of_range(150, 200), Some(FollowerStep::TruncateFullyAndStartAt(Offset(150))));
    assert_eq!(out_of_range(0, 200), None);
}

/// Refuses the first partition with error 109, and answers its ListOffsets. Returns the timestamps that were asked.
fn moved_to_tiered_storage(fetcher: &mut Fetcher, offsets: &[i64]) -> Vec<i64> {
    next_fetch(fetcher, NOW);
    apply(fetcher, response(7, vec![refused(0, ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE), quiet(1)]), NOW);
    let answer = |offset: &i64| {
        let timestamp = next_list(fetcher).topics[0].partitions[0].timestamp;
        let partition = ListOffsetsPartitionResponse { offset: Offset(*offset), ..Default::default() };
        let topic = ListOffsetsTopicResponse { name: "orders".into(), partitions: vec![partition] };
        assert_eq!(fetcher.listed(ListOffsetsResponse { topics: vec![topic], ..Default::default() }, NOW), []);
        timestamp
    };
    offsets.iter().map(answer).collect()
}

/// Answers an OffsetForLeaderEpoch for the epoch `asked`.
fn end_epoch(fetcher: &mut Fetcher, asked: i32, epoch: i32, end: i64) -> Option<FollowerStep> {
    let Some(ReplicaRequest::EpochEnds(request, version)) = fetcher.next_request(NOW) else { panic!() };
    request.encode(&mut Writer::new(), version).unwrap();
    assert_eq!(request.topics[0].partitions[0].leader_epoch, asked);
    let partition = offset_for_leader_epoch_response::EpochEndOffset {
        leader_epoch: LeaderEpoch(epoch),
        end_offset: Offset(end),
        ..Default::default()
    };
    let topic = OffsetForLeaderTopicResult { topic: "orders".into(), partitions: vec![partition] };
    let response = OffsetForLeaderEpochResponse { topics: vec![topic], ..Default::default() };
    steps(fetcher.epochs_ended(&response, NOW)).pop().map(|(_, step)| step)
}

#[test]
fn a_follower_behind_the_local_start_learns_the_tail_while_the_others_go_on() {
    let mut fetcher = fetcher(2);
    assert_eq!(moved_to_tiered_storage(&mut fetcher, &[20, 500]), [-2, -4]);
    assert_eq!(end_epoch(&mut fetcher, 4, 3, 700), None);
    assert_eq!(end_epoch(&mut fetcher, 2, 1, 500), None);
    let Some(FollowerStep::InstallRemote(tail)) = end_epoch(&mut fetcher, 0, 0, 300) else { panic!() };
    assert_eq!((tail.log_start, tail.start), (Offset(20), Offset(500)));
    assert_eq!(tail.epochs.to_text(), "0\n3\n1 499\n3 500\n5 700\n");
    let without = next_fetch(&mut fetcher, NOW);
    assert_eq!((requested(&without), without.max_wait_ms), ((vec![], vec![0]), 500));
    assert!(fetcher.is_installing(key(0)) && fetcher.lagging().eq([key(0)]));
    fetcher.performed(key(0), EPOCH, log(500));
    apply(&mut fetcher, response(7, vec![]), NOW);
    assert_eq!(requested(&next_fetch(&mut fetcher, NOW)), (vec![(0, 500)], vec![]));
}

#[test]
fn only_an_empty_follower_skips_the_copied_records() {
    let empty = FollowerLog { start: Offset(0), end: Offset(0), last_epoch: LeaderEpoch::NONE };
    for (own, offsets, timestamps) in
        [(empty, &[0, 800][..], &[-2, -6][..]), (empty, &[0, -1, 500], &[-2, -6, -4]), (log(100), &[0, 500], &[-2, -4])]
    {
        let mut fetcher = Fetcher::new(FetcherSettings { skips_copied: true, ..settings(NodeId(2), BrokerEpoch(77)) });
        (0..2).for_each(|index| fetcher.follow(key(index), "orders".into(), EPOCH, own));
        assert_eq!(moved_to_tiered_storage(&mut fetcher, offsets), timestamps);
        let Some(FollowerStep::InstallRemote(tail)) = end_epoch(&mut fetcher, 4, 4, 0) else { panic!() };
        assert_eq!(Some(&tail.start.0), offsets.last());
    }
}

#[test]
fn an_empty_follower_below_the_log_start_skips_the_copied_records_if_there_are_any() {
    let list = |fetcher: &mut Fetcher, (timestamp, offset): (i64, i64)| {
        assert_eq!(next_list(fetcher).topics[0].partitions[0].timestamp, timestamp);
        let partition = ListOffsetsPartitionResponse { offset: Offset(offset), ..Default::default() };
        let topic = ListOffsetsTopicResponse { name: "orders".into(), partitions: vec![partition] };
        steps(fetcher.listed(ListOffsetsResponse { topics: vec![topic], ..Default::default() }, NOW)).pop()
    };
    let empty = FollowerLog { start: Offset(0), end: Offset(0), last_epoch: LeaderEpoch::NONE };
    for uncopied in [990, 99, -1] {
        let mut fetcher = Fetcher::new(FetcherSettings { skips_copied: true, ..settings(NodeId(2), BrokerEpoch(77)) });
        fetcher.follow(key(0), "orders".into(), EPOCH, empty);
        next_fetch(&mut fetcher, NOW);
        fetcher.fetched(response(7, vec![refused(0, ErrorCode::OFFSET_OUT_OF_RANGE)]), NOW);
        for answer in [(-1, 1000), (-2, 99), (-2, 99), (-6, uncopied)] {
            assert!(list(&mut fetcher, answer).is_none());
        }
        if uncopied > 99 {
            let Some(FollowerStep::InstallRemote(tail)) = end_epoch(&mut fetcher, 4, 4, 0) else { panic!() };
            assert_eq!((tail.log_start, tail.start), (Offset(99), Offset(990)));
        } else {
            let step = list(&mut fetcher, (-4, 99)).map(|(_, step)| step);
            assert_eq!(step, Some(FollowerStep::TruncateFullyAndStartAt(Offset(99))));
        }
    }
}

#[test]
fn answers_that_lead_to_no_tail_end_the_search() {
    for offsets in [&[-1][..], &[500, 500], &[0, 100]] {
        let mut fetcher = fetcher(2);
        moved_to_tiered_storage(&mut fetcher, offsets);
        assert_eq!(requested(&next_fetch(&mut fetcher, NOW)), (vec![], vec![0]), "it backs off after {offsets:?}");
    }
    for (epoch, end) in [(-1, -1), (3, 600), (2, 700)] {
        let mut fetcher = fetcher(2);
        moved_to_tiered_storage(&mut fetcher, &[0, 500]);
        assert_eq!(end_epoch(&mut fetcher, 4, 3, 700), None);
        let refused = FollowerStep::Refused(ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE);
        assert_eq!(end_epoch(&mut fetcher, 2, epoch, end), Some(refused));
    }
}

#[test]
fn requests_can_be_written_at_every_level_of_metadata_version() {
    let versions =
        [(7, 13, 7), (9, 14, 8), (10, 15, 8), (19, 16, 8), (21, 17, 9), (25, 17, 10), (27, 18, 10), (30, 18, 11)];
    for (metadata_version, fetch, list) in versions {
        let mut fetcher = fetcher(1);
        fetcher.set_settings(FetcherSettings { metadata_version, ..settings(NodeId(2), BrokerEpoch(77)) });
        let Some(ReplicaRequest::Fetch(request, version)) = fetcher.next_request(NOW) else { panic!() };
        assert_eq!(version, fetch);
        request.encode(&mut Writer::new(), version).unwrap();
        fetcher.fetched(response(0, vec![refused(0, ErrorCode::OFFSET_OUT_OF_RANGE)]), NOW);
        let Some(ReplicaRequest::ListOffsets(request, version)) = fetcher.next_request(NOW) else { panic!() };
        assert_eq!(version, list);
        request.encode(&mut Writer::new(), version).unwrap();
    }
}

#[test]
fn a_slow_step_delays_only_its_partition() {
    let mut fetcher = fetcher(2);
    let usual_wait_ms = next_fetch(&mut fetcher, NOW).max_wait_ms;
    apply(&mut fetcher, response(7, vec![with_records(0), quiet(1)]), NOW);
    let without = next_fetch(&mut fetcher, NOW);
    assert_eq!(requested(&without), (vec![], vec![0]));
    assert!(without.max_wait_ms < usual_wait_ms, "the partition must not wait long for the next request");
    fetcher.performed(key(0), EPOCH, log(120));
    apply(&mut fetcher, response(7, vec![]), NOW);
    let with = next_fetch(&mut fetcher, NOW);
    assert_eq!((requested(&with), with.max_wait_ms), ((vec![(0, 120)], vec![]), usual_wait_ms));
}

#[test]
fn the_leader_learns_of_retention_on_an_idle_follower() {
    let mut fetcher = fetcher(1);
    next_fetch(&mut fetcher, NOW);
    apply(&mut fetcher, response(7, vec![quiet(0)]), NOW);
    next_fetch(&mut fetcher, NOW);
    fetcher.set_log_start(key(0), Offset(50));
    apply(&mut fetcher, response(7, vec![]), NOW);
    assert_eq!(next_fetch(&mut fetcher, NOW).topics[0].partitions[0].log_start_offset, 50);
}

#[test]
fn a_new_connection_waits_for_nothing_of_the_last_one() {
    let mut fetcher = fetcher(1);
    next_fetch(&mut fetcher, NOW);
    fetcher.disconnected();
    assert_eq!(requested(&next_fetch(&mut fetcher, NOW)), (vec![(0, 100)], vec![]), "its request was in flight");
    fetcher.failed(NOW, 0);
    assert_eq!(fetcher.next_request(NOW), None);
    fetcher.disconnected();
    assert_eq!(next_fetch(&mut fetcher, NOW).session_epoch, 0, "it was resting");
}

#[test]
fn a_partition_is_handed_over_only_between_steps_and_when_it_has_caught_up() {
    let (mut copies, mut live) = (fetcher(2), fetcher(0));
    assert!(!copies.hand_over_if_caught_up(key(0), &mut live), "the high watermark is unknown");
    next_fetch(&mut copies, NOW);
    let far_behind = PartitionData { high_watermark: Offset(900), ..with_records(1) };
    copies.fetched(response(7, vec![with_records(0), far_behind]), NOW);
    assert!(!copies.hand_over_if_caught_up(key(0), &mut live), "its append is in progress");
    copies.performed(key(0), EPOCH, log(110));
    copies.performed(key(1), EPOCH, log(110));
    assert!(copies.hand_over_if_caught_up(key(0), &mut live));
    assert!(!copies.hand_over_if_caught_up(key(1), &mut live));
    assert_eq!(live.lagging().count(), 0);
    assert_eq!(requested(&next_fetch(&mut live, NOW)), (vec![(0, 110)], vec![]));
    assert_eq!(requested(&next_fetch(&mut copies, NOW)), (vec![(1, 110)], vec![0]));
}

#[test]
fn a_log_that_begins_anew_beyond_an_old_high_watermark_still_lags() {
    let mut fetcher = fetcher(1);
    next_fetch(&mut fetcher, NOW);
    fetcher.fetched(response(7, vec![PartitionData { high_watermark: Offset(900), ..with_records(0) }]), NOW);
    fetcher.performed(key(0), EPOCH, log(110));
    next_fetch(&mut fetcher, NOW);
    fetcher.fetched(response(7, vec![refused(0, ErrorCode::OFFSET_OUT_OF_RANGE)]), NOW);
    fetcher.performed(key(0), EPOCH, log(5_000));
    assert_eq!(fetcher.lagging().count(), 1);
}

#[test]
fn partitions_that_break_responses_are_isolated_and_return() {
    for broken in [vec![0], vec![99], vec![3, 4, 70], Vec::from_iter(0..100)] {
        let mut fetcher = fetcher(100);
        let mut now = NOW;
        for broken in [broken, Vec::new()] {
            let mut served = Vec::new();
            for round in 0..200 {
                now = now.plus_ms(250);
                let Some(ReplicaRequest::Fetch(request, _)) = fetcher.next_request(now) else { continue };
                let indexes: Vec<i32> = requested(&request).0.into_iter().map(|(index, _)| index).collect();
                if !indexes.iter().any(|index| broken.contains(index)) {
                    // Without a session, each request names all its partitions.
                    apply(&mut fetcher, response(0, indexes.iter().copied().map(quiet).collect()), now);
                    served = indexes;
                } else if let Some(isolated) = fetcher.broke_off(now, round) {
                    assert!(broken.contains(&isolated.index.0), "{isolated:?} is sound");
                } else {
                    fetcher.failed(now, round);
                }
            }
            assert_eq!(served.len() + broken.len(), 100, "{broken:?}");
        }
    }
}
