//! The clock of one broker is wrong.

use corelane_simulation::cluster::Script;
use corelane_simulation::disk::Crash;
use corelane_simulation::promises::Partition;

use super::late_requests::set_retention;
use super::withstands;

const ORDERS: Partition = ("orders", 0);
const MONTH_MS: i64 = 30 * 24 * 3_600_000;
const EAGER_RETENTION: [(&str, &str); 2] =
    [("log.initial.task.delay.ms", "0"), ("log.retention.check.interval.ms", "500")];

fn has_first_segment(cluster: &Script, broker: usize) -> bool {
    cluster.machine(broker).file(cluster.path("orders-0/00000000000000000000.log")).is_some()
}

/// A leader's clock jumps while it runs, and a follower starts with such a clock.
#[test]
fn a_clock_that_is_ahead_deletes_no_record_early() {
    withstands(&EAGER_RETENTION, async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1, 2]], &[("retention.ms", "3600000")]).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 5, 0).await;
        cluster.executor().sleep_ms(3_000).await;
        for (broker, restarts) in [(0, false), (1, true)] {
            cluster.machine(broker).set_clock_error(MONTH_MS);
            if restarts {
                cluster.stop(broker, Some(Crash::Kill)).await;
                cluster.start(broker).await;
            }
            cluster.executor().sleep_ms(3_000).await;
            assert!((0..3).all(|it| has_first_segment(&cluster, it)), "by the clock of broker {broker}");
            cluster.machine(broker).set_clock_error(0);
        }
        assert_eq!(cluster.log_start(ORDERS).await, Some(0));
    });
}

#[test]
fn a_clock_that_is_behind_keeps_no_record_on_other_brokers() {
    withstands(&EAGER_RETENTION, async |cluster: Script| {
        cluster.machine(2).set_clock_error(-MONTH_MS);
        cluster.stop(0, None).await;
        cluster.start(0).await;
        cluster.create(ORDERS.0, &[&[0, 1, 2]], &[("retention.ms", "2000")]).await;
        cluster.settle().await;
        assert!(cluster.produce(ORDERS, 1, 0).await.is_none());
        cluster.until("the record expires", || !has_first_segment(&cluster, 0)).await;
        // The final checks know no retention. They need a deletion that a client has asked for, and a record.
        assert!(cluster.delete_records(0, ORDERS, 1).await.is_none());
        assert!(cluster.call(0, 1, &set_retention("3600000")).await.responses[0].error_code.is_none());
        cluster.fill(ORDERS, 1, 0).await;
    });
}
