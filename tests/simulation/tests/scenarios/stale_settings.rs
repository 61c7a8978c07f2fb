//! A shard has not applied a change of settings that the controller has confirmed.

use corelane_core::base::ShardId;
use corelane_core::protocol::ErrorCode;
use corelane_simulation::cluster::{ClusterCase, Script};
use corelane_simulation::disk::FileFault;
use corelane_simulation::promises::Partition;

use super::late_requests::set_retention;
use super::withstands_in;

const ORDERS: Partition = ("orders", 0);
const SHARDS: u16 = 2;
const LAG_MS: u64 = 8_000;
const NO_PERIODIC_RETENTION: [(&str, &str); 1] = [("log.initial.task.delay.ms", "3600000")];

/// A log applies retention by itself after a failed write.
#[test]
fn a_failed_write_deletes_nothing_by_a_retention_that_was_raised() {
    let adapt = |case: ClusterCase| ClusterCase { shards: SHARDS, ..case };
    withstands_in(adapt, &NO_PERIODIC_RETENTION, async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0]], &[("retention.ms", "2000")]).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 5, 0).await;
        let machine = cluster.machine(0);
        (0..SHARDS).for_each(|shard| machine.delay_catalogs(ShardId(shard), LAG_MS));
        let raised = cluster.controller().call(1, &set_retention("3600000")).await;
        assert_eq!(raised.responses[0].error_code, ErrorCode::NONE);
        cluster.executor().sleep_ms(3_000).await;
        let segment = cluster.path("orders-0/00000000000000000000.log");
        machine.set_file_fault(&segment, Some(FileFault::FailWrites));
        assert_eq!(cluster.produce(ORDERS, 1, 0).await, ErrorCode::KAFKA_STORAGE_ERROR);
        machine.set_file_fault(&segment, None);
        (0..SHARDS).for_each(|shard| machine.delay_catalogs(ShardId(shard), 0));
        cluster.executor().sleep_ms(LAG_MS).await;
        assert_eq!(cluster.log_start(ORDERS).await, Some(0));
    });
}
