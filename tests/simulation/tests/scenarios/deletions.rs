//! DeleteRecords and compaction meet elections.

use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_simulation::cluster::Script;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::disk::Crash;
use corelane_simulation::promises::Partition;

use super::{withstands, withstands_with_sessions};

const ORDERS: Partition = ("orders", 0);
const COMPACTED: Partition = ("compacted", 0);

/// A pass over 20 kB takes a minute, as one over a large log does.
const SLOW_CLEANER: [(&str, &str); 3] = [
    ("log.cleaner.backoff.ms", "500"),
    ("log.cleaner.dedupe.buffer.size", "1048576"),
    ("log.cleaner.io.max.bytes.per.second", "400"),
];

/// The client has not heard of the election.
#[test]
fn delete_records_reaches_the_former_leader() {
    withstands(&[], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1, 2]], &[]).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 10, 0).await;
        cluster.elect(ORDERS, 1).await;
        assert_eq!(cluster.delete_records(0, ORDERS, 8).await, ErrorCode::NOT_LEADER_OR_FOLLOWER);

        cluster.elect(ORDERS, 0).await;
        assert_eq!(cluster.log_start(ORDERS).await, Some(0), "the refused request has deleted records");
        assert_eq!(cluster.delete_records(0, ORDERS, 8).await, ErrorCode::NONE);
        cluster.elect(ORDERS, 2).await;
        assert_eq!(cluster.log_start(ORDERS).await, Some(8));
    });
}

#[test]
fn a_follower_that_was_killed_after_a_deletion_leads() {
    withstands(&[], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1]], &[]).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 10, 0).await;
        assert_eq!(cluster.delete_records(0, ORDERS, 8).await, ErrorCode::NONE);
        for broker in [0, 1] {
            cluster.crash(broker, Crash::Kill);
        }
        let checkpoint = cluster.machine(1).file(cluster.path("log-start-offset-checkpoint"));
        assert!(checkpoint.is_some_and(|text| text.ends_with(b"orders 0 8\n")), "the follower has stored no start");
        for broker in [1, 0] {
            cluster.start(broker).await;
        }
        cluster.until("both are in sync", || cluster.in_sync(ORDERS) == [0, 1]).await;
        cluster.elect(ORDERS, 1).await;
        assert_eq!(cluster.log_start(ORDERS).await, Some(8));
    });
}

/// It has every record, so its first fetch would make it a member of the ISR. It has no answer to that fetch yet.
#[test]
fn a_follower_that_missed_a_deletion_leads_as_soon_as_it_may() {
    withstands(&[], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1]], &[("min.insync.replicas", "1")]).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 10, 0).await;
        cluster.stop(1, None).await;
        assert_eq!(cluster.delete_records(0, ORDERS, 8).await, ErrorCode::NONE);
        cluster.delay_answers(1, ApiKey::Fetch, 300);
        cluster.start(1).await;
        cluster.until("the follower is in sync", || cluster.in_sync(ORDERS).contains(&1)).await;
        cluster.crash(0, Crash::Kill);
        cluster.heal();
        cluster.until("the follower leads", || cluster.leader(ORDERS) == Some(1)).await;
        cluster.settle().await;
        assert_eq!(cluster.log_start(ORDERS).await, Some(8));
        cluster.start(0).await;
    });
}

/// The new leader cannot raise its high watermark before the other replicas have fetched from it.
#[test]
fn a_deletion_waits_for_the_high_watermark_of_a_new_leader() {
    withstands_with_sessions(&[], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1, 2]], &[]).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 9, 0).await;
        // The answer that brings the last record is on its way, so the one with its high watermark comes later.
        cluster.delay_answers(1, ApiKey::Fetch, 1_000);
        cluster.fill(ORDERS, 1, 0).await;
        cluster.strike(Fault::Cut { brokers: (1, 2), one_way: false, ms: 1_500 });
        cluster.elect(ORDERS, 1).await;
        let mut code = ErrorCode::REQUEST_TIMED_OUT;
        while code == ErrorCode::REQUEST_TIMED_OUT {
            code = cluster.delete_records(1, ORDERS, 10).await;
        }
        assert_eq!((code, cluster.log_start(ORDERS).await), (ErrorCode::NONE, Some(10)));
        cluster.heal();
    });
}

/// The follower's last epoch ends below the leader's start. After the kill, the leader's file still names that epoch.
#[test]
fn a_follower_misses_elections_and_a_deletion() {
    withstands(&[], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 2, 1]], &[]).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 5, 0).await;
        cluster.stop(1, None).await;
        cluster.fill(ORDERS, 5, 0).await;
        for leader in [2, 0] {
            cluster.elect(ORDERS, leader).await;
            cluster.fill(ORDERS, 5, 0).await;
        }
        cluster.stop(2, None).await;
        assert_eq!(cluster.delete_records(0, ORDERS, 18).await, ErrorCode::NONE);
        cluster.stop(0, Some(Crash::Kill)).await;
        cluster.start(0).await;
        cluster.settle().await;
        assert_eq!((cluster.log_start(ORDERS).await, cluster.stored(1, ORDERS).len()), (Some(18), 5));

        cluster.start(1).await;
        let (machine, before) = (cluster.machine(1), cluster.machine(1).points());
        cluster
            .until("the follower is in sync", || {
                assert!(machine.points() < before + 10_000, "the follower works on its disk without end");
                cluster.in_sync(ORDERS).contains(&1)
            })
            .await;
    });
}

fn is_cleaning(cluster: &Script, broker: usize) -> bool {
    cluster.machine(broker).names(cluster.path("compacted-0")).iter().any(|name| name.ends_with(".cleaned"))
}

/// Creates both topics on the brokers 0 and 1, and waits until both brokers are in the middle of a cleaning.
async fn begin_cleaning(cluster: &Script) {
    let configs = [("cleanup.policy", "compact,delete"), ("internal.segment.bytes", "20000")];
    cluster.create(COMPACTED.0, &[&[0, 1]], &configs).await;
    // Each shard has a partition, and so one shares the fetcher of the compacted log.
    cluster.create(ORDERS.0, &[&[0, 1], &[0, 1]], &[("min.insync.replicas", "2")]).await;
    cluster.settle().await;
    // Keys repeat after 32 records, and only a segment with a repeated key is copied.
    cluster.fill(COMPACTED, 1, 1000).await;
    cluster.fill((ORDERS.0, 0), 31, 0).await;
    cluster.fill(COMPACTED, 21, 1000).await;
    // The cleaner reads the segment twice before it writes.
    cluster.executor().sleep_ms(80_000).await;
    cluster.until("both replicas are being cleaned", || is_cleaning(cluster, 0) && is_cleaning(cluster, 1)).await;
}

async fn other_topic_is_replicated(cluster: &Script) {
    cluster.fill((ORDERS.0, 0), 3, 0).await;
    cluster.fill((ORDERS.0, 1), 3, 0).await;
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn the_start_of_a_log_moves_while_its_follower_cleans_it() {
    withstands(&SLOW_CLEANER, async |cluster: Script| {
        begin_cleaning(&cluster).await;
        let code = cluster.delete_records(0, COMPACTED, 5).await;
        assert_eq!(cluster.log_start(COMPACTED).await, Some(5));
        other_topic_is_replicated(&cluster).await;
        assert_eq!(code, ErrorCode::NONE, "DeleteRecords waits for the follower's cleaner");
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_former_leader_has_to_cut_the_log_that_it_cleans() {
    withstands(&SLOW_CLEANER, async |cluster: Script| {
        begin_cleaning(&cluster).await;
        cluster.strike(Fault::Cut { brokers: (0, 1), one_way: false, ms: 60_000 });
        // The follower's last fetch takes the first record along, and the second one stays with the leader.
        for _ in 0..2 {
            assert_eq!(cluster.produce(COMPACTED, 1, 0).await, ErrorCode::NONE);
        }
        for partition in [COMPACTED, (ORDERS.0, 0), (ORDERS.0, 1)] {
            cluster.elect(partition, 1).await;
        }
        let ends = || (cluster.stored(0, COMPACTED).len(), cluster.stored(1, COMPACTED).len());
        assert_eq!((ends(), is_cleaning(&cluster, 0)), ((24, 22), true));

        cluster.heal();
        // Time for the former leader to connect again.
        cluster.executor().sleep_ms(8000).await;
        other_topic_is_replicated(&cluster).await;
        assert_eq!(ends(), (22, 22), "the cut waits for the cleaner");
    });
}
