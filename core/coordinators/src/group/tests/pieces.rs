//! Work on all groups of a coordinator is done in bounded pieces.

use super::consumer::joining;
use super::*;

fn with_offsets(groups: usize) -> Broker {
    let mut broker = Broker::new();
    for group in 0..groups {
        let request = OffsetCommitRequest { group_id: format!("g{group:04}").into(), ..commit_request(-1, "", "t", 5) };
        broker.send(7, Request::OffsetCommit(request));
    }
    broker
}

#[test]
fn groups_are_listed_in_pages() {
    let mut broker = with_offsets(LISTED_GROUPS_MAX + 3);
    let after = broker.list().pop().map(|last| last.group_id);
    let id = broker.send(5, Request::ListGroups { states: Vec::new(), types: Vec::new(), after });
    assert!(matches!(broker.answer(id), Some(Answer::ListGroups(rest)) if rest.groups.len() == 3));
}

#[test]
fn sessions_that_end_together_expire_in_pieces() {
    let mut broker = Broker::new();
    for group in 0..40 {
        broker.beat_now(ConsumerGroupHeartbeatRequest { group_id: format!("g{group}").into(), ..joining("a", &["t"]) });
    }
    broker.now_ms = 45_000;
    assert_eq!([(); 4].map(|()| broker.coordinator.on_time(broker.now()).len()), [16, 16, 8, 0]);
}
