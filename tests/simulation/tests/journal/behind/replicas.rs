//! Three replicas that are written behind.

use corelane_core::protocol::ErrorCode;
use corelane_simulation::cluster::Script;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::disk::{Crash, FileFault};
use corelane_simulation::plans::BEHIND;

use crate::journal::{ORDERS, PAYMENTS, SMALL_BYTES};
use crate::scenarios::withstands_with_sessions;

const ALL: [usize; 3] = [0, 1, 2];

/// Creates the topic with broker 0 as its leader, and produces until each replica's file lacks records.
async fn create_buffered(cluster: &Script) -> usize {
    cluster.create(ORDERS.0, &[&ALL], &[("min.insync.replicas", "2")]).await;
    cluster.settle().await;
    let segment = cluster.path("orders-0/00000000000000000000.log");
    for records in 1..100 {
        cluster.fill(ORDERS, 1, SMALL_BYTES).await;
        let stored_bytes = |broker| cluster.machine(broker).file(&segment).map_or(0, |file| file.len());
        if ALL.into_iter().all(|broker| stored_bytes(broker) + 3 * SMALL_BYTES < records * SMALL_BYTES) {
            return records;
        }
        // The syncs that create a journal take longer than a hundred records.
        cluster.executor().sleep_ms(10).await;
    }
    panic!("not every replica is written behind");
}

#[test]
fn each_replica_keeps_what_it_has_acknowledged() {
    withstands_with_sessions(&[BEHIND], async |cluster: Script| {
        let end = create_buffered(&cluster).await;
        ALL.into_iter().for_each(|broker| cluster.crash(broker, Crash::Kill));
        cluster.executor().sleep_ms(100).await;
        for broker in ALL {
            cluster.start(broker).await;
            assert_eq!(cluster.stored(broker, ORDERS).len(), end);
        }
    });
}

#[test]
fn truncated_records_stay_away() {
    withstands_with_sessions(&[BEHIND], async |cluster: Script| {
        let end = create_buffered(&cluster).await;
        // Its write never ends, so the journal frees no later frame.
        cluster.create(PAYMENTS.0, &[&[0]], &[]).await;
        cluster.settle().await;
        let hang = Some(FileFault::Delay { ms: 600_000 });
        cluster.machine(0).set_file_fault(cluster.path("payments-0/00000000000000000000.log"), hang);
        cluster.fill(PAYMENTS, 20, SMALL_BYTES).await;
        cluster.strike(Fault::CutFromBrokers { broker: 0, ms: 20_000 });
        for _ in 0..4 {
            assert_eq!(cluster.produce(ORDERS, 1, SMALL_BYTES).await, ErrorCode::NONE);
        }
        cluster.elect(ORDERS, 1).await;
        cluster.heal();
        cluster.until("the old leader truncates", || cluster.stored(0, ORDERS).len() == end).await;
        cluster.executor().sleep_ms(500).await;
        cluster.stop(0, Some(Crash::Kill)).await;
        cluster.strike(Fault::CutFromBrokers { broker: 0, ms: 60_000 });
        cluster.start(0).await;
        assert_eq!(cluster.stored(0, ORDERS).len(), end);
    });
}
