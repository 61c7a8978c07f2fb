//! A leader does not hear of each fetch of a follower whose partition is idle.

use corelane_simulation::cluster::Script;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::promises::Partition;

use super::withstands_with_sessions;

const ORDERS: Partition = ("orders", 0);
const LAG_MS: u64 = 5_000;

/// A follower gets the first record after the idle time late, but well within the time that it may lag.
#[test]
fn a_follower_was_caught_up_while_its_partition_was_idle() {
    withstands_with_sessions(&[("replica.lag.time.max.ms", "5000")], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1, 2]], &[]).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 3, 0).await;
        cluster.executor().sleep_ms(3 * LAG_MS).await;
        cluster.strike(Fault::Pause { broker: 2, ms: 1_500 });
        assert!(cluster.produce(ORDERS, 1, 0).await.is_none());
        for _ in 0..LAG_MS / 50 {
            cluster.executor().sleep_ms(50).await;
            assert_eq!(cluster.in_sync(ORDERS), [0, 1, 2]);
        }
    });
}

/// The high watermark moves between two fetches of the follower, and the log does not grow again.
#[test]
fn a_follower_that_was_paused_at_the_end_returns_to_the_isr() {
    withstands_with_sessions(&[], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1, 2]], &[]).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 3, 0).await;
        cluster.strike(Fault::Pause { broker: 1, ms: 3_000 });
        assert!(cluster.produce(ORDERS, 1, 0).await.is_none());
        cluster.executor().sleep_ms(1_000).await;
        cluster.strike(Fault::Pause { broker: 2, ms: 15_000 });
        cluster.until("the follower is fenced", || cluster.in_sync(ORDERS) == [0, 1]).await;
        cluster.until("the follower is back", || cluster.in_sync(ORDERS) == [0, 1, 2]).await;
    });
}
