//! One group member: joining, leaving, eviction, and the timing of commits.

use std::collections::BTreeSet;

use super::fake_broker::{FakeBroker, Fault, NODE, TOPIC};
use super::fake_group::FakeGroup;
use super::world::World;
use crate::*;
use corelane_core::base::{LeaderEpoch, NodeId, Offset, PartitionIndex};
use corelane_core::protocol::ApiKey;
use corelane_core::protocol::messages::FetchRequest;

fn member() -> GroupMember {
    GroupMember::new(MemberOptions::new("g", BTreeSet::from([TOPIC.to_owned()])))
}

/// A member that keeps its partitions during a rebalance.
fn cooperative_member() -> GroupMember {
    let mut options = MemberOptions::new("g", BTreeSet::from([TOPIC.to_owned()]));
    options.assignors = vec![Assignor::CooperativeSticky];
    GroupMember::new(options)
}

/// Runs the member for `ms` milliseconds, and returns its events.
fn play(world: &mut World, member: &mut GroupMember, ms: u64) -> Vec<MemberEvent> {
    let end = world.now.plus_ms(ms);
    let mut events = Vec::new();
    loop {
        member.advance(world.now, &mut world.client);
        let answers = world.exchange();
        let is_quiet = answers.is_empty();
        for (id, result) in answers {
            let now = world.now;
            assert!(member.handle_answer(now, &mut world.client, id, result).is_ok());
        }
        events.extend(std::iter::from_fn(|| member.poll_event()));
        if is_quiet {
            if world.now >= end || member.is_ended() {
                return events;
            }
            world.wait(Some(member.poll_timeout(world.now).map_or(end, |at| at.min(end))));
            world.now = world.now.min(end);
        }
    }
}

/// The event that assigns both partitions, with the committed offset of the first.
fn both(committed: Option<i64>) -> MemberEvent {
    let partition = |index, committed: Option<i64>| AssignedPartition {
        topic: TOPIC.to_owned(),
        partition: PartitionIndex(index),
        committed: committed.map(Offset),
    };
    MemberEvent::Assigned(vec![partition(0, committed), partition(1, None)])
}

#[test]
fn a_member_joins_commits_and_leaves() {
    let mut world = World::new(FakeBroker::new(2));
    let mut member = member();
    assert_eq!(play(&mut world, &mut member, 1_000), [both(None)]);
    member.consumed(TOPIC, PartitionIndex(0), Offset(5), LeaderEpoch(0));
    // The member does not own this partition.
    member.consumed(TOPIC, PartitionIndex(7), Offset(5), LeaderEpoch(0));
    assert_eq!(play(&mut world, &mut member, 10_000), []);
    assert_eq!(world.broker.group.commits, [(1, 5)]);
    assert!(world.broker.group.heartbeats >= 3, "{}", world.broker.group.heartbeats);
    member.consumed(TOPIC, PartitionIndex(0), Offset(9), LeaderEpoch(0));
    member.leave();
    play(&mut world, &mut member, 1_000);
    assert!(member.is_ended() && member.error().is_none());
    assert_eq!(world.broker.group.commits, [(1, 5), (1, 9)]);
    assert!(world.broker.group.members.is_empty());

    let mut next = self::member();
    assert_eq!(play(&mut world, &mut next, 1_000), [both(Some(9))]);
}

#[test]
fn commits_do_not_wait_behind_a_fetch() {
    let mut world = World::new(FakeBroker::new(2).fault(ApiKey::Fetch, Fault::Hang));
    let mut member = member();
    play(&mut world, &mut member, 1_000);
    // A response that overtook the fetch on its connection would fail the fetch, and with it `play`.
    world.client.send(world.now, Target::Node(NodeId(NODE)), FetchRequest::default());
    for offset in [5, 9] {
        member.consumed(TOPIC, PartitionIndex(0), Offset(offset), LeaderEpoch(0));
        assert_eq!(play(&mut world, &mut member, 6_000), []);
    }
    assert!(world.broker.faults.is_empty(), "the broker holds the fetch");
    assert_eq!(world.broker.group.commits, [(1, 5), (1, 9)]);
    assert_eq!(world.links.len(), 2);
}

#[test]
fn what_was_read_is_committed_before_partitions_are_given_back() {
    let mut world = World::new(FakeBroker::new(2));
    let mut member = member();
    play(&mut world, &mut member, 1_000);
    member.consumed(TOPIC, PartitionIndex(0), Offset(3), LeaderEpoch(0));
    world.broker.group.is_rebalancing = true;
    assert_eq!(play(&mut world, &mut member, 4_000), [MemberEvent::Revoked, both(Some(3))]);
    assert_eq!(world.broker.group.commits, [(1, 3)], "in the generation that read it");
    assert_eq!(world.broker.group.generation, 2);
}

#[test]
fn a_leader_shares_with_whoever_is_there() {
    let mut world = World::new(FakeBroker::new(2));
    let mut member = member();
    play(&mut world, &mut member, 1_000);
    let subscription = world.broker.group.members["m1"].clone();
    world.broker.group.members.insert("a".to_owned(), subscription);
    world.broker.group.is_rebalancing = true;
    let events = play(&mut world, &mut member, 4_000);
    let own = |partitions: Vec<AssignedPartition>| partitions.iter().map(|p| p.partition.0).collect::<Vec<_>>();
    let [MemberEvent::Revoked, MemberEvent::Assigned(partitions)] = &events[..] else { panic!("{events:?}") };
    assert_eq!(own(partitions.clone()), [1], "the other one's name comes first");
    let others = decode_assignment(world.broker.group.assignments["a"].clone()).unwrap();
    assert_eq!(others[TOPIC], [PartitionIndex(0)]);
}

#[test]
fn a_cooperative_member_reads_on_and_commits_what_it_gives_back() {
    let mut world = World::new(FakeBroker::new(2));
    let mut member = cooperative_member();
    assert_eq!(play(&mut world, &mut member, 1_000), [both(None)]);
    let newcomer = Subscription { topics: BTreeSet::from([TOPIC.to_owned()]), ..Subscription::default() };
    world.broker.group.members.insert("z".to_owned(), FakeGroup::subscription(&newcomer));
    world.broker.group.is_rebalancing = true;
    for partition in [0, 1] {
        member.consumed(TOPIC, PartitionIndex(partition), Offset(3), LeaderEpoch(0));
    }
    let given_back = [(TOPIC.to_owned(), vec![PartitionIndex(1)])].into();
    let events = play(&mut world, &mut member, 4_000);
    // It joins twice: the second time the partition is free.
    let nothing = || MemberEvent::Assigned(Vec::new());
    assert_eq!(events, [MemberEvent::GivenBack(given_back), nothing(), nothing()]);
    assert_eq!(world.broker.group.generation, 3);
    assert_eq!(world.broker.group.committed.get(&(TOPIC.to_owned(), 1)), Some(&3));
    let others = decode_assignment(world.broker.group.assignments["z"].clone()).unwrap();
    assert_eq!(others[TOPIC], [PartitionIndex(1)]);

    // Only the partition that it kept is still committed.
    member.consumed(TOPIC, PartitionIndex(0), Offset(8), LeaderEpoch(0));
    member.consumed(TOPIC, PartitionIndex(1), Offset(8), LeaderEpoch(0));
    member.leave();
    play(&mut world, &mut member, 1_000);
    assert!(member.is_ended() && member.error().is_none());
    let committed = |partition| world.broker.group.committed.get(&(TOPIC.to_owned(), partition)).copied();
    assert_eq!((committed(0), committed(1)), (Some(8), Some(3)));
}

#[test]
fn a_cooperative_member_that_was_thrown_out_gives_everything_up() {
    let mut world = World::new(FakeBroker::new(2));
    let mut member = cooperative_member();
    play(&mut world, &mut member, 1_000);
    member.consumed(TOPIC, PartitionIndex(0), Offset(3), LeaderEpoch(0));
    world.broker.group.members.clear();
    assert_eq!(play(&mut world, &mut member, 4_500), [MemberEvent::Revoked, both(None)]);
    assert_eq!(world.broker.group.commits, []);
}

#[test]
fn a_member_that_does_not_commit_leaves_no_offsets() {
    let mut world = World::new(FakeBroker::new(2));
    let mut options = MemberOptions::new("g", BTreeSet::from([TOPIC.to_owned()]));
    options.commits = false;
    let mut member = GroupMember::new(options);
    play(&mut world, &mut member, 1_000);
    member.consumed(TOPIC, PartitionIndex(0), Offset(3), LeaderEpoch(0));
    play(&mut world, &mut member, 10_000);
    member.leave();
    play(&mut world, &mut member, 1_000);
    assert!(member.is_ended() && world.broker.group.commits.is_empty());
}

#[test]
fn a_topic_that_grows_is_shared_out_again() {
    let mut world = World::new(FakeBroker::new(1));
    let mut member = member();
    play(&mut world, &mut member, 1_000);
    world.broker.partitions.push(super::fake_broker::FakePartition::default());
    world.client.refresh_metadata();
    assert_eq!(play(&mut world, &mut member, 4_000), [MemberEvent::Revoked, both(None)]);
}

#[test]
fn a_member_that_was_thrown_out_commits_nothing_and_joins_again() {
    for thrown_out in [true, false] {
        let mut world = World::new(FakeBroker::new(2));
        let mut member = member();
        play(&mut world, &mut member, 1_000);
        member.consumed(TOPIC, PartitionIndex(0), Offset(3), LeaderEpoch(0));
        match thrown_out {
            true => world.broker.group.members.clear(),
            false => world.broker.group.generation += 1,
        }
        assert_eq!(play(&mut world, &mut member, 4_500), [MemberEvent::Revoked, both(None)], "{thrown_out}");
        assert_eq!(world.broker.group.commits, []);
    }
}

#[test]
fn a_member_survives_faults_and_tells_what_does_not_pass() {
    for api in [ApiKey::JoinGroup, ApiKey::SyncGroup, ApiKey::OffsetFetch, ApiKey::Heartbeat, ApiKey::OffsetCommit] {
        for fault in [
            Fault::LoseRequest,
            Fault::LoseAnswer,
            Fault::Refuse(ErrorCode::NOT_COORDINATOR),
            Fault::Refuse(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
        ] {
            let mut world = World::new(FakeBroker::new(2).fault(api, fault));
            let mut member = member();
            play(&mut world, &mut member, 2_000);
            member.consumed(TOPIC, PartitionIndex(0), Offset(3), LeaderEpoch(0));
            let events = play(&mut world, &mut member, 20_000);
            assert!(member.error().is_none(), "{api:?} {fault:?}: {events:?}");
            member.leave();
            play(&mut world, &mut member, 2_000);
            assert!(member.is_ended(), "{api:?} {fault:?}");
            assert_eq!(world.broker.group.committed.get(&(TOPIC.to_owned(), 0)), Some(&3), "{api:?} {fault:?}");
        }
        let refused = Fault::Refuse(ErrorCode::GROUP_AUTHORIZATION_FAILED);
        let mut world = World::new(FakeBroker::new(2).fault(api, refused));
        let mut member = member();
        play(&mut world, &mut member, 2_000);
        member.consumed(TOPIC, PartitionIndex(0), Offset(3), LeaderEpoch(0));
        play(&mut world, &mut member, 20_000);
        let is_refused = matches!(member.error(), Some(MemberError::Refused(_, ErrorCode::GROUP_AUTHORIZATION_FAILED)));
        assert!(is_refused && member.is_ended(), "{api:?}");
    }
}

#[test]
fn a_member_whose_heartbeats_are_not_answered_reads_no_longer() {
    let mut world = World::new(FakeBroker::new(2));
    let mut member = member();
    play(&mut world, &mut member, 1_000);
    for _ in 0..3 {
        world.broker.faults.push((ApiKey::Heartbeat, Fault::Hang));
    }
    let events = play(&mut world, &mut member, 120_000);
    assert!(events.len() <= 2, "{events:?}");
    assert!(member.error().is_none());
}
