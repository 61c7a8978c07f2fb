//! Changes of in-sync replicas on their way to the controller and back.

use super::super::{IsrAnswer, IsrChange, IsrMember, IsrRequests, PartitionKey};
use crate::base::{LeaderEpoch, Monotonic, NodeId, PartitionIndex, Uuid};
use crate::metadata::{BrokerEpoch, PartitionEpoch};
use crate::protocol::messages::alter_partition_response::{PartitionData, TopicData};
use crate::protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
use crate::protocol::wire::Writer;
use crate::protocol::{ErrorCode, Message};

const NOW: Monotonic = Monotonic(0);

fn key(index: i32) -> PartitionKey {
    PartitionKey { topic: Uuid([9; 16]), index: PartitionIndex(index) }
}

fn change(partition_epoch: i32) -> IsrChange {
    let member = |id, broker_epoch| IsrMember { id: NodeId(id), broker_epoch };
    IsrChange {
        leader_epoch: LeaderEpoch(4),
        partition_epoch: PartitionEpoch(partition_epoch),
        members: vec![member(1, None), member(2, Some(BrokerEpoch(22))), member(3, None)],
    }
}

fn next(requests: &mut IsrRequests, now: Monotonic) -> Option<AlterPartitionRequest> {
    let request = requests.next_request(NodeId(1), BrokerEpoch(11), 3, now)?;
    request.encode(&mut Writer::new(), 3).unwrap();
    Some(request)
}

fn answer(errors: &[(i32, ErrorCode)]) -> AlterPartitionResponse {
    let data = |(index, code): &(i32, ErrorCode)| PartitionData {
        partition_index: PartitionIndex(*index),
        error_code: *code,
        isr: vec![NodeId(1), NodeId(2)],
        ..PartitionData::default()
    };
    let topic = TopicData { topic_id: key(0).topic, partitions: errors.iter().map(data).collect() };
    AlterPartitionResponse { topics: vec![topic], ..Default::default() }
}

#[test]
fn one_request_carries_all_changes_and_the_epochs_of_the_members() {
    let mut requests = IsrRequests::default();
    assert_eq!(next(&mut requests, NOW), None);
    requests.enqueue(key(0), change(7));
    requests.enqueue(key(1), change(8));
    let request = next(&mut requests, NOW).unwrap();
    let epochs = |partition: usize| {
        let members = &request.topics[0].partitions[partition].new_isr_with_epochs;
        members.iter().map(|member| (member.broker_id.0, member.broker_epoch.0)).collect::<Vec<_>>()
    };
    assert_eq!(epochs(0), [(1, 11), (2, 22), (3, -1)]);
    assert_eq!(request.topics[0].partitions.len(), 2);
    requests.enqueue(key(2), change(9));
    assert_eq!(next(&mut requests, NOW), None, "one is in flight");
    let decided = requests.answered(answer(&[(0, ErrorCode::NONE), (1, ErrorCode::INELIGIBLE_REPLICA)]), NOW);
    let is_committed =
        matches!(&decided[0], (_, _, IsrAnswer::Committed { isr, .. }) if *isr == [NodeId(1), NodeId(2)]);
    assert!(is_committed);
    assert_eq!(decided[1], (key(1), change(8), IsrAnswer::Refused));
    assert_eq!(next(&mut requests, NOW).unwrap().topics[0].partitions[0].partition_epoch, PartitionEpoch(9));
}

#[test]
fn the_old_version_has_no_epochs() {
    let mut requests = IsrRequests::default();
    requests.enqueue(key(0), change(7));
    let request = requests.next_request(NodeId(1), BrokerEpoch(11), 2, NOW).unwrap();
    request.encode(&mut Writer::new(), 2).unwrap();
    assert_eq!(request.topics[0].partitions[0].new_isr, [1, 2, 3].map(NodeId));
}

#[test]
fn a_change_is_sent_until_it_is_decided() {
    for (code, expected) in [
        (ErrorCode::INVALID_UPDATE_VERSION, Some(IsrAnswer::Undecided)),
        (ErrorCode::FENCED_LEADER_EPOCH, Some(IsrAnswer::Undecided)),
        (ErrorCode::NEW_LEADER_ELECTED, Some(IsrAnswer::Undecided)),
        (ErrorCode::NOT_CONTROLLER, None),
        (ErrorCode::UNKNOWN_SERVER_ERROR, None),
    ] {
        let mut requests = IsrRequests::default();
        requests.enqueue(key(0), change(7));
        let first = next(&mut requests, NOW);
        let decided = requests.answered(answer(&[(0, code)]), NOW).pop().map(|(_, _, answer)| answer);
        assert_eq!(decided, expected, "{code}");
        assert_eq!(next(&mut requests, NOW), None, "{code}");
        let again = requests.retry_at().and_then(|at| next(&mut requests, at));
        assert_eq!(again, first.filter(|_| expected.is_none()), "{code}");
    }
}

#[test]
fn an_unanswered_change_is_sent_again_unless_a_newer_one_waits() {
    let mut requests = IsrRequests::default();
    requests.enqueue(key(0), change(7));
    requests.enqueue(key(1), change(7));
    next(&mut requests, NOW);
    requests.enqueue(key(0), change(8));
    let stale = AlterPartitionResponse { error_code: ErrorCode::STALE_BROKER_EPOCH, ..Default::default() };
    assert_eq!(requests.answered(stale, NOW), []);
    let request = next(&mut requests, NOW.plus_ms(50)).unwrap();
    let epochs: Vec<i32> = request.topics[0].partitions.iter().map(|partition| partition.partition_epoch.0).collect();
    assert_eq!(epochs, [8, 7]);
    requests.failed(NOW);
    assert!(next(&mut requests, NOW.plus_ms(50)).is_some());
}
