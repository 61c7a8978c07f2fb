//! The controller must know the directory of each log, or a failed disk keeps its replicas in sync.

use corelane_core::base::{NodeId, PartitionIndex};
use corelane_core::metadata::directory::UNASSIGNED;
use corelane_simulation::cluster::{ClusterCase, Script};
use corelane_simulation::disk::Crash;

use super::withstands_in;

#[test]
fn the_controller_loses_power_with_the_report_of_a_directory() {
    let with_two_directories = |case| ClusterCase { has_second_directory: true, ..case };
    withstands_in(with_two_directories, &[], async |cluster: Script| {
        let (controller, executor) = (cluster.controller(), cluster.executor());
        let is_assigned = || {
            let image = controller.image();
            let partition = image.topic("orders").and_then(|topic| topic.partition(PartitionIndex(0)));
            partition.and_then(|it| it.assigned_directory(NodeId(1))).is_some_and(|id| id != UNASSIGNED)
        };
        // The broker creates the log, and reports it, only when the controller has paused.
        cluster.machine(0).hang_syncs(300);
        cluster.create("orders", &[&[0]], &[]).await;
        executor.sleep_ms(100).await;
        controller.machine().pause(600);
        executor.sleep_ms(500).await;
        assert!(!is_assigned());
        controller.restart(Some(Crash::PowerLoss), 200);
        executor.sleep_ms(10_000).await;
        assert!(is_assigned(), "the broker waits for the timeout of its request");
    });
}
