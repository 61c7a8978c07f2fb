//! A process that starts meets new topics, or a registration that is not its own.

use bytes::Bytes;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    JoinGroupRequest, OffsetCommitRequest, SyncGroupRequest, join_group_request, offset_commit_request,
};
use corelane_simulation::cluster::Script;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::disk::Crash;
use corelane_simulation::promises::Partition;

use super::{withstands, withstands_with_sessions};

const ORDERS: Partition = ("orders", 0);
const OFFSETS: Partition = ("__consumer_offsets", 0);
const TWO_IN_SYNC: [(&str, &str); 1] = [("min.insync.replicas", "2")];

#[test]
fn topics_are_created_while_a_broker_starts() {
    withstands(&[], async |cluster: Script| {
        for broker in 0..3 {
            // The window is a few milliseconds long, so a start may miss it.
            for attempt in 1.. {
                let has_met = cluster.restart_among_new_topics(broker).await;
                cluster.settle().await;
                if has_met {
                    break;
                }
                assert!(attempt < 4, "every start was over before the first new log");
            }
        }
    });
}

/// No follower fetches from the second process, so all of them seem to lag.
#[test]
fn a_second_process_has_the_id_of_the_leader() {
    withstands(&[("replica.lag.time.max.ms", "3000")], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1]], &TWO_IN_SYNC).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 1, 0).await;
        cluster.start_second_process(0).await;
        let end = cluster.executor().now().plus_ms(8000);
        while cluster.executor().now() < end {
            assert_eq!(cluster.in_sync(ORDERS), [0, 1], "a healthy follower has left the ISR");
            cluster.fill(ORDERS, 1, 0).await;
            cluster.executor().sleep_ms(100).await;
        }
    });
}

/// The real follower gets no records, and is elected while it is still in sync.
#[test]
fn a_second_process_has_the_id_of_a_follower() {
    withstands(&[], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1]], &TWO_IN_SYNC).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 1, 0).await;
        cluster.strike(Fault::Cut { brokers: (0, 1), one_way: false, ms: 60_000 });
        cluster.start_second_process(1).await;
        for _ in 0..3 {
            cluster.produce(ORDERS, -1, 0).await;
        }
        assert_eq!((cluster.stored(0, ORDERS).len(), cluster.stored(1, ORDERS).len()), (4, 1));
        cluster.elect(ORDERS, 1).await;
    });
}

/// The metadata still names the broker as the leader, in the epoch of its last run. A group member's session ends
/// before the broker's own. A coordinator would record that at an offset where the follower has another record.
#[test]
fn a_coordinator_loses_its_last_records_and_is_back_within_its_session() {
    let settings = [("group.min.session.timeout.ms", "1000"), ("group.initial.rebalance.delay.ms", "0")];
    withstands_with_sessions(&settings, async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1]], &[]).await;
        cluster.create(OFFSETS.0, &[&[0, 1]], &TWO_IN_SYNC).await;
        cluster.settle().await;
        let commit = join_group(&cluster).await;
        let segment = cluster.path("__consumer_offsets-0/00000000000000000000.log");
        let (kept, kept_end) = (cluster.machine(0).file(&segment), cluster.stored(0, OFFSETS).len());
        for _ in 0..3 {
            assert_eq!(cluster.call(0, 2, &commit).await.topics[0].partitions[0].error_code, ErrorCode::NONE);
        }
        let end = cluster.stored(1, OFFSETS).len();
        assert!(kept_end > 0 && end == kept_end + 3, "the group has written {kept_end} records, and then {end}");

        // One of the states that a loss of power can leave: the checkpoint is synced, and the last records are not.
        cluster.stop(0, Some(Crash::PowerLoss)).await;
        cluster.machine(0).put(&segment, kept);
        let checkpoint = format!("0\n1\n{} 0 {end}\n", OFFSETS.0);
        cluster.machine(0).put(cluster.path("replication-offset-checkpoint"), Some(checkpoint.into()));
        assert_eq!(cluster.leader(OFFSETS), Some(0));
        cluster.start(0).await;
        assert_eq!(cluster.leader(OFFSETS), Some(1));
    });
}

/// Joins a group at broker 0, with a session of two seconds. Returns a commit of that member.
async fn join_group(cluster: &Script) -> OffsetCommitRequest {
    let protocol = join_group_request::JoinGroupRequestProtocol { name: "any".into(), metadata: Bytes::new() };
    let join = JoinGroupRequest {
        group_id: "group".into(),
        session_timeout_ms: 2000,
        rebalance_timeout_ms: 2000,
        protocol_type: "test".into(),
        protocols: vec![protocol],
        ..Default::default()
    };
    let joined = cluster.call(0, 2, &join).await;
    assert_eq!(joined.error_code, ErrorCode::NONE);
    let (group_id, generation_id, member_id) = (join.group_id, joined.generation_id, joined.member_id);
    let sync = SyncGroupRequest { group_id, generation_id, member_id, ..Default::default() };
    assert_eq!(cluster.call(0, 1, &sync).await.error_code, ErrorCode::NONE);
    let topic = offset_commit_request::OffsetCommitRequestTopic {
        name: ORDERS.0.into(),
        partitions: vec![offset_commit_request::OffsetCommitRequestPartition::default()],
        ..Default::default()
    };
    OffsetCommitRequest {
        group_id: sync.group_id,
        generation_id_or_member_epoch: generation_id,
        member_id: sync.member_id,
        topics: vec![topic],
        ..Default::default()
    }
}
