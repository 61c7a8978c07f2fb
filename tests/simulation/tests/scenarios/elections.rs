//! After an election, acks=all waits for no timer of the replication.

use corelane_simulation::cluster::Script;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::promises::Partition;

use super::withstands;

const ORDERS: Partition = ("orders", 0);
/// The time by which one broker learns of the election after the others.
const LATE_MS: u64 = 40;
/// From the election to the first acknowledgement. A long poll takes 500 ms, and the usual back-off 1,000 ms.
const RESUMED_MS_MAX: u64 = 150;

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_new_leader_acknowledges_soon_whichever_broker_learns_of_it_last() {
    withstands(&[], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1, 2]], &[]).await;
        // These keep a Fetch waiting between all brokers.
        let idle: [&[usize]; 3] = [&[0, 1, 2], &[1, 2, 0], &[2, 0, 1]];
        cluster.create("idle", &idle.repeat(2), &[]).await;
        cluster.settle().await;
        for (leader, late) in [(1, 1), (2, 0), (0, 0), (1, 2), (2, 1)] {
            cluster.fill(ORDERS, 1, 0).await;
            cluster.executor().sleep_ms(1_100).await;
            cluster.strike(Fault::Pause { broker: late, ms: LATE_MS });
            cluster.appoint(ORDERS, leader).await;
            let elected = cluster.executor().now();
            while !cluster.produce(ORDERS, -1, 0).await.is_none() {
                cluster.executor().sleep_ms(1).await;
            }
            let ms = cluster.executor().now().since_ns(elected) / 1_000_000;
            assert!(ms <= RESUMED_MS_MAX, "{ms} ms with leader {leader}, while broker {late} is late");
        }
    });
}
