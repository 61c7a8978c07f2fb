//! Leaders and followers move between the disks of their brokers.

use std::cell::Cell;
use std::rc::Rc;

use corelane_core::protocol::ErrorCode;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::cluster::{ClusterCase, Script};
use corelane_simulation::disk::FileFault;
use corelane_simulation::promises::Partition;

use super::disks::request;
use crate::chosen::seeds;
use crate::journal::{ORDERS, SMALL_BYTES};
use crate::scenarios::withstands_in;

const DIRECTORIES: [&str; 2] = ["/data/corelane", "/data/second"];

fn with_two_disks(case: ClusterCase) -> ClusterCase {
    ClusterCase { has_second_directory: true, ..case.without_fast_failover() }
}

fn disk_of(cluster: &Script, broker: usize, (topic, index): Partition) -> usize {
    usize::from(cluster.machine(broker).names(DIRECTORIES[1]).contains(&format!("{topic}-{index}")))
}

/// Creates a topic whose leader, broker 0, has it on its first disk.
async fn create(cluster: &Script) {
    cluster.call(0, 2, &request(ORDERS, DIRECTORIES[0])).await;
    cluster.create(ORDERS.0, &[&[0, 1, 2]], &[]).await;
    cluster.settle().await;
    cluster.fill(ORDERS, 3, SMALL_BYTES).await;
    cluster.executor().sleep_ms(2000).await;
}

#[test]
fn a_truncation_begins_the_copy_again() {
    withstands_in(with_two_disks, &[], async |cluster: Script| {
        create(&cluster).await;
        let machine = cluster.machine(0);
        cluster.strike(Fault::CutFromBrokers { broker: 0, ms: 20_000 });
        assert_eq!(cluster.produce(ORDERS, 1, SMALL_BYTES).await, ErrorCode::NONE);
        // The move waits for this file when its copy has that record.
        let checkpoint = format!("{}/recovery-point-offset-checkpoint.tmp", DIRECTORIES[1]);
        machine.put(&checkpoint, Some(Vec::new().into()));
        machine.set_file_fault(&checkpoint, Some(FileFault::Delay { ms: 15_000 }));
        cluster.call(0, 2, &request(ORDERS, DIRECTORIES[1])).await;
        cluster.until("the record is copied", || machine.file(&checkpoint).is_some_and(|it| !it.is_empty())).await;
        cluster.elect(ORDERS, 1).await;
        cluster.heal();
        cluster.fill(ORDERS, 3, SMALL_BYTES).await;
        assert_eq!(disk_of(&cluster, 0, ORDERS), 0);
        cluster.until("the log has moved", || disk_of(&cluster, 0, ORDERS) == 1).await;
        assert!(cluster.stored(0, ORDERS) == cluster.stored(1, ORDERS), "the copy has a truncated record");
        cluster.executor().sleep_ms(3000).await;
    });
}

#[test]
fn the_target_fails_before_the_controllers_know_of_the_move() {
    withstands_in(with_two_disks, &[], async |cluster: Script| {
        create(&cluster).await;
        let machine = cluster.machine(0);
        cluster.controller().machine().pause(2000);
        cluster.call(0, 2, &request(ORDERS, DIRECTORIES[1])).await;
        cluster.until("the log has moved", || disk_of(&cluster, 0, ORDERS) == 1).await;
        cluster.fill(ORDERS, 1, SMALL_BYTES).await;
        machine.fail_directory(DIRECTORIES[1]);
        cluster.until("another replica leads", || cluster.leader(ORDERS).is_some_and(|it| it != 0)).await;
        assert!(machine.names(DIRECTORIES[0]).iter().any(|name| name.ends_with("-stray")), "the source is kept");
        cluster.stop(0, None).await;
        machine.mend_directory();
        cluster.start(0).await;
    });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn logs_move_during_drawn_faults() {
    for seed in seeds(1).take(20) {
        let case = ClusterCase { has_second_directory: true, has_transactions: true, ..ClusterCase::drawn_busy(seed) };
        let faults_ms = case.faults.iter().map(|(wait_ms, _)| wait_ms).sum();
        let partitions = Vec::from_iter(case.topics.iter().map(|topic| (topic.name, 0)));
        let brokers = case.brokers;
        let moves = Rc::new(Cell::new(0));
        let counted = Rc::clone(&moves);
        let report = case.run_script(async move |cluster: Script| {
            for broker in 0..brokers {
                let mover = keep_moving(cluster.clone(), broker, partitions.clone(), faults_ms, Rc::clone(&counted));
                cluster.executor().spawn_client("moves", mover);
            }
        });
        assert!(report.violations.is_empty(), "seed {seed}:\n{report}");
        assert!(moves.get() > 0, "seed {seed}: no log has moved");
    }
}

async fn keep_moving(cluster: Script, broker: usize, partitions: Vec<Partition>, ms: u64, moves: Rc<Cell<usize>>) {
    let executor = cluster.executor();
    let end = executor.now().plus_ms(ms);
    for partition in partitions.into_iter().cycle().take_while(|_| executor.now() < end) {
        let target = 1 - disk_of(&cluster, broker, partition);
        if let Some(mut link) = cluster.try_connect(broker) {
            let _may_fail = executor.within(1000, link.call(2, &request(partition, DIRECTORIES[target]))).await;
        }
        executor.sleep_ms(700).await;
        moves.update(|count| count + usize::from(disk_of(&cluster, broker, partition) == target));
    }
}
