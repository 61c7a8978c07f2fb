//! Tiered storage, while the bucket fails together with disks, power and elections.
//! [`corelane_simulation::cluster::tiers`] lists the checks, and `chosen` has the variables that select runs.

use corelane_core::base::{Offset, Timestamp};
use corelane_core::config::FLOOR_SETTING;
use corelane_core::log::epochs::LeaderEpochs;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::create_partitions_request::CreatePartitionsTopic;
use corelane_core::protocol::messages::{CreatePartitionsRequest, FetchRequest};
use corelane_core::record::{Batch, BatchOptions};
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::remote::store::StoreFault;
use corelane_simulation::bucket::StoreTrouble;
use corelane_simulation::cluster::faults::Fault;
use corelane_simulation::cluster::incidents::{Damage, Incident};
use corelane_simulation::cluster::tiers::{TIERED, TierUse};
use corelane_simulation::cluster::transactions::TRANSACTION_TOPIC;
use corelane_simulation::cluster::{ClusterCase, Outcome, Script, run_all};
use corelane_simulation::disk::{Crash, Faults, FileFault};
use corelane_simulation::plans::DIRECT;
use corelane_simulation::promises::{Durability, Partition};
use corelane_simulation::reading::request;
use corelane_simulation::workload::TopicPlan;

use crate::chosen::{base_seed, every_nth_point, is_exhaustive, is_single_seed, seeds};
use crate::cluster::run_drawn;

/// Seeds of the default tier.
const SEEDS: u64 = 1;
/// Most seeds of any tier for a script or an incident that comes alone.
const SEEDS_MAX: usize = 10;
/// Crashes of each kind in the default tier.
const CRASHES: u64 = 3;
const ORDERS: Partition = ("orders", 0);
const STRICT: (&str, &str) = ("flush.messages", "1");
const REFUSAL: StoreTrouble = StoreTrouble::Refusal(StoreFault::Unavailable);

fn assert_passed(outcome: &Outcome) {
    let summaries = Vec::from_iter(
        outcome
            .failures
            .iter()
            .map(|(seed, failure)| format!("seed {seed}: {}", failure.lines().nth(1).unwrap_or_default())),
    );
    let first = outcome.failures.values().next().map_or("", String::as_str);
    assert!(summaries.is_empty(), "{} seeds fail:\n{}\nthe first:\n{first}", summaries.len(), summaries.join("\n"));
}

fn assert_used(TierUse { uploads, local_removals, remote_reads, .. }: TierUse) {
    let counts = [uploads, local_removals, remote_reads];
    assert!(is_single_seed() || !counts.contains(&0), "uploads, local removals and remote reads: {counts:?}");
}

#[test]
fn one_node_without_a_crash() {
    let outcome = run_all(&Vec::from_iter(seeds(1).take(SEEDS_MAX).map(ClusterCase::short_tiered_life)));
    assert_passed(&outcome);
    assert_used(outcome.tiers);
    assert!(outcome.tiers.remote_removals > 0 && outcome.committed > 0, "the life is too short: {outcome:?}");
}

fn crash_at_every_point(seed: u64, crash: Crash) {
    let life = ClusterCase::short_tiered_life(base_seed() + seed);
    let report = life.run();
    assert!(report.violations.is_empty(), "{report}");
    let step = if is_exhaustive() { 1 } else { report.points / CRASHES };
    // The first point of a sample would come before any upload.
    let crashed = |point| {
        let points = report.points - 1 - point;
        ClusterCase { faults: vec![(0, Fault::CrashAtPoint { broker: 0, points, crash })], ..life.clone() }
    };
    assert_passed(&run_all(&Vec::from_iter(every_nth_point(report.points, step).map(crashed))));
}

#[test]
fn one_node_with_a_kill_at_every_point() {
    crash_at_every_point(0, Crash::Kill);
}

#[test]
fn one_node_with_a_loss_of_power_at_every_point() {
    crash_at_every_point(1, Crash::PowerLoss);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn clusters_drawn_from_seeds() {
    let outcome = run_drawn(SEEDS, ClusterCase::drawn_tiered);
    assert_passed(&outcome);
    assert_used(outcome.tiers);
}

/// A cluster with a busy topic goes through an incident, in the middle of which the bucket fails for a time.
fn withstands(incident: Incident) {
    let case = |seed| {
        let orders = TopicPlan { name: ORDERS.0, partitions: 1, durability: Durability::Plain, configs: TIERED.into() };
        let mut case = ClusterCase { topics: vec![orders], rest_ms: 2000, ..ClusterCase::tiered(seed) };
        case.add_incident(6000, incident);
        case.faults.push((0, Fault::TroubleStore { broker: None, trouble: REFUSAL, per_mille: 1000, ms: 2000 }));
        case
    };
    let outcome = run_all(&Vec::from_iter(seeds(1).take(SEEDS_MAX).map(case)));
    assert_passed(&outcome);
    assert_used(outcome.tiers);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn an_emptied_node_leads_its_lone_replica_and_follows_the_others() {
    withstands(Incident::Mishap { broker: 0, end: Some(Crash::Kill), damage: Damage::Emptied });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn an_unclean_winner_ends_below_the_copies() {
    withstands(Incident::UncleanElection { end: Some(Crash::Kill), ms: 5000 });
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn all_nodes_lose_power() {
    let end = Some(Crash::PowerLoss);
    withstands(Incident::Outage { broker: 1, end, damage: None, down_ms: 100, others_down_ms: 100 });
}

/// Runs a script on one node.
fn on_one_node(settings: &[(&'static str, &'static str)], script: impl AsyncFnOnce(Script) + Copy + 'static) {
    run_on(ClusterCase::tiered_node, settings, script);
}

fn run_on(
    case_of: fn(u64) -> ClusterCase,
    settings: &[(&'static str, &'static str)],
    script: impl AsyncFnOnce(Script) + Copy + 'static,
) {
    for seed in seeds(1).take(SEEDS_MAX) {
        let mut case = case_of(seed);
        case.settings.extend(settings);
        let report = case.run_script(script);
        assert!(report.violations.is_empty(), "seed {seed}: {report}");
    }
}

async fn create_orders(node: &Script, configs: &[(&'static str, &'static str)]) {
    node.create(ORDERS.0, &[&[0]], configs).await;
    // No heartbeat shows when the controller's own broker has applied that.
    node.executor().sleep_ms(300).await;
}

/// Makes a topic, and waits until its first records are only in the bucket.
async fn tier_orders(node: &Script) {
    create_orders(node, &TIERED).await;
    node.fill(ORDERS, 12, 1500).await;
    node.until("local segments go", || node.local_start(0, ORDERS) >= 8).await;
}

#[test]
fn an_upload_waits_for_the_sync_of_its_segment() {
    on_one_node(&[], async |node: Script| {
        create_orders(&node, &TIERED).await;
        node.fill(ORDERS, 1, 1500).await;
        let segment = node.path("orders-0/00000000000000000000.log");
        node.machine(0).set_file_fault(segment, Some(FileFault::Delay { ms: 3000 }));
        node.fill(ORDERS, 4, 1500).await;
        node.until("the segment goes", || node.local_start(0, ORDERS) > 0).await;
    });
}

#[test]
fn a_fetch_gets_a_retriable_error_while_the_bucket_fails_and_its_records_at_once_afterwards() {
    on_one_node(&[], async |node: Script| {
        tier_orders(&node).await;
        node.bucket().trouble(None, REFUSAL, 1000, 60_000);
        let fetch =
            async || node.call(0, 12, &request(ORDERS, 0, 10_000)).await.responses.remove(0).partitions.remove(0);
        assert_eq!(fetch().await.error_code, ErrorCode::KAFKA_STORAGE_ERROR);
        node.bucket().heal();
        node.executor().sleep_ms(5000).await;
        let part = node.executor().within(1000, fetch()).await.expect("the fetch ends with its download");
        assert!(part.records.is_some_and(|records| !records.is_empty()), "{}", part.error_code);
    });
}

#[test]
fn an_abort_marker_counts_in_a_later_segment_of_either_tier() {
    const COORDINATOR: Partition = (TRANSACTION_TOPIC, 0);
    on_one_node(&[], async |node: Script| {
        node.create(COORDINATOR.0, &[&[0]], &[]).await;
        create_orders(&node, &TIERED).await;
        // More records follow the first marker, so that only the second stays local.
        for records_behind in [8, 0] {
            let mut transaction = node.begin("t", COORDINATOR).await;
            assert_eq!(transaction.add(ORDERS).await, Some(ErrorCode::NONE));
            let first = i64::try_from(node.stored(0, ORDERS).len()).expect("is small");
            let batch = transaction.send(ORDERS).await.expect("the node listens");
            assert_eq!(batch.answer().await, Some(ErrorCode::NONE));
            node.fill(ORDERS, 12, 1500).await;
            assert_eq!(transaction.end(false).await, Some(ErrorCode::NONE));
            node.executor().sleep_ms(100).await;
            node.fill(ORDERS, records_behind, 1500).await;
            node.until("the aborted record is remote", || node.local_start(0, ORDERS) > first).await;
            node.executor().sleep_ms(2000).await;
            let fetch = FetchRequest { isolation_level: 1, ..request(ORDERS, first, 5000) };
            let part = node.call(0, 12, &fetch).await.responses.remove(0).partitions.remove(0);
            let listed = Vec::from_iter(part.aborted_transactions.iter().flatten().map(|it| it.first_offset.0));
            assert!(listed.contains(&first), "the transaction at {first} is not among {listed:?}");
        }
    });
}

#[test]
fn producers_go_on_above_the_floor_once_the_bucket_is_back() {
    const FLOOR_BYTES: u64 = 500_000;
    const RECORD_BYTES: usize = 60_000;
    on_one_node(&[(FLOOR_SETTING, "500000")], async |node: Script| {
        // Only the floor makes local segments go.
        create_orders(&node, &[TIERED[0], ("internal.segment.bytes", "130000")]).await;
        node.fill(ORDERS, 3, RECORD_BYTES).await;
        node.until("a segment is copied", || node.bucket().objects(ORDERS.0).len() >= 3).await;
        node.bucket().trouble(None, REFUSAL, 1000, 600_000);
        let blocks_bytes = Some(node.machine(0).taken_bytes() + 4 * FLOOR_BYTES);
        node.machine(0).set_faults(Faults { blocks_bytes, ..Faults::default() });
        node.executor().sleep_ms(6000).await;
        let mut refusals = 0;
        for _ in 0..60 {
            refusals += usize::from(node.produce(ORDERS, -1, RECORD_BYTES).await == ErrorCode::KAFKA_STORAGE_ERROR);
            node.executor().sleep_ms(100).await;
        }
        assert!(refusals > 0, "the floor has refused nothing");
        let held_from = node.local_start(0, ORDERS);
        node.bucket().heal();
        // Only as many go as the producers need.
        node.until("copied segments make room", || node.local_start(0, ORDERS) > held_from).await;
        let give_up = node.executor().now().plus_ms(20_000);
        while !node.produce(ORDERS, -1, RECORD_BYTES).await.is_none() {
            assert!(node.executor().now() < give_up, "producers are still refused");
            node.executor().sleep_ms(200).await;
        }
    });
}

#[test]
fn a_log_is_uploaded_after_a_crash_that_left_its_epochs_trimmed_and_its_start_not() {
    fn after_trimming_to<const OFFSET: i64>() {
        on_one_node(&[], async |node: Script| {
            node.bucket().trouble(None, REFUSAL, 1000, 600_000);
            create_orders(&node, &TIERED).await;
            node.fill(ORDERS, 6, 1500).await;
            node.stop(0, None).await;
            node.start(0).await;
            node.until("the node leads", || node.leader(ORDERS).is_some()).await;
            node.executor().sleep_ms(300).await;
            node.fill(ORDERS, 6, 1500).await;
            node.stop(0, Some(Crash::Kill)).await;
            let path = node.path("orders-0/leader-epoch-checkpoint");
            let read = || LeaderEpochs::parse(str::from_utf8(&node.machine(0).file(&path).unwrap()).unwrap()).unwrap();
            let whole = read();
            assert_eq!(whole.entries().len(), 2);
            let mut trimmed = whole.clone();
            trimmed.advance_to(Offset(OFFSET));
            node.machine(0).put(&path, Some(trimmed.to_text().into()));
            node.bucket().heal();
            node.start(0).await;
            node.until("local segments go", || node.local_start(0, ORDERS) >= 8).await;
            assert_eq!(node.log_start(ORDERS).await, Some(0));
            assert_eq!(read().within(Offset(0), Offset(12)), whole.entries());
        });
    }
    // In the first segment, in the second epoch, and at the log's end.
    after_trimming_to::<1>();
    after_trimming_to::<7>();
    after_trimming_to::<12>();
}

#[test]
fn records_from_the_future_leave_the_disk() {
    on_one_node(&[], async |node: Script| {
        create_orders(&node, &[TIERED[0], TIERED[1], ("local.retention.ms", "1000")]).await;
        for _ in 0..6 {
            let mut request = node.produce_request(ORDERS, -1, BatchOptions::default());
            let records = request.topic_data[0].partition_data[0].records.as_mut().expect("has a batch");
            let batch = Batch::split_from(records).expect("is a batch");
            let mut header = *batch.header();
            let future = Timestamp(header.max_timestamp().0 + 30 * 60_000);
            header.set_timestamps(future, future);
            let dated = Batch::assemble(header, &batch.payload());
            // That renews the checksum.
            let checked = dated.renumbered(header.producer_id(), header.producer_epoch(), header.base_sequence());
            *records = checked.bytes().clone();
            assert!(node.call(0, 9, &request).await.responses[0].partition_responses[0].error_code.is_none());
            node.fill(ORDERS, 1, 3000).await;
        }
        node.until("local segments go", || node.local_start(0, ORDERS) >= 8).await;
    });
}

#[test]
fn an_empty_mount_point_gets_no_segments() {
    on_one_node(&[], async |node: Script| {
        tier_orders(&node).await;
        node.stop(0, None).await;
        node.bucket().unmount();
        node.start(0).await;
        node.until("the node leads", || node.leader(ORDERS).is_some()).await;
        node.executor().sleep_ms(300).await;
        node.keep_rereading(ORDERS);
        node.fill(ORDERS, 12, 1500).await;
        node.executor().sleep_ms(5000).await;
    });
}

#[test]
fn the_metadata_topic_keeps_its_partitions() {
    on_one_node(&[], async |node: Script| {
        tier_orders(&node).await;
        let topic = CreatePartitionsTopic { name: METADATA_TOPIC.into(), count: 50, assignments: None };
        let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 5000, ..Default::default() };
        node.call(0, 3, &request).await;
        node.stop(0, None).await;
        node.start(0).await;
    });
}

/// Zeros follow the records of a segment while it is written directly.
#[test]
fn a_segment_of_direct_writes_is_uploaded_without_its_zeros() {
    on_one_node(&[DIRECT], async |node: Script| {
        create_orders(&node, &[&TIERED[..], &[STRICT]].concat()).await;
        node.fill(ORDERS, 12, 1500).await;
        node.until("local segments go", || node.local_start(0, ORDERS) >= 8).await;
    });
}

#[test]
fn a_leader_that_is_deposed_stops_its_deletions() {
    run_on(ClusterCase::tiered, &[], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1]], &TIERED).await;
        cluster.settle().await;
        cluster.fill(ORDERS, 30, 1500).await;
        cluster.until("local segments go", || cluster.local_start(0, ORDERS) >= 26).await;
        let objects = || cluster.bucket().objects(ORDERS.0).len();
        cluster.bucket().trouble(Some(cluster.machine(0)), StoreTrouble::Slowness, 1000, 600_000);
        cluster.bucket().trouble(Some(cluster.machine(1)), REFUSAL, 1000, 600_000);
        cluster.executor().sleep_ms(10_000).await;
        let all = objects();
        assert_eq!(cluster.delete_records(0, ORDERS, 24).await, ErrorCode::NONE);
        cluster.until("the leader deletes", || objects() < all).await;
        cluster.elect(ORDERS, 1).await;
        let at_election = objects();
        cluster.executor().sleep_ms(20_000).await;
        assert!(at_election - objects() <= 3, "more than the segment in flight went: {at_election} to {}", objects());
        cluster.bucket().heal();
    });
}

#[test]
fn a_cluster_keeps_its_retention_in_bytes() {
    run_on(ClusterCase::tiered, &[], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1, 2]], &[&TIERED[..], &[("retention.bytes", "20000")]].concat()).await;
        cluster.settle().await;
        for _ in 0..12 {
            cluster.fill(ORDERS, 2, 1500).await;
            cluster.executor().sleep_ms(1000).await;
        }
        assert!(cluster.log_start(ORDERS).await > Some(0), "retention has deleted nothing");
    });
}

/// A follower of a strict partition goes on behind remote records, and then loses power.
#[test]
fn a_journal_has_no_effect_on_a_log_that_was_replaced() {
    // The follower must reach a controller while it is cut off.
    let case = |seed| ClusterCase { is_combined: false, ..ClusterCase::tiered(seed) };
    run_on(case, &[("corelane.append.engine", "journal")], async |cluster: Script| {
        cluster.create(ORDERS.0, &[&[0, 1, 2]], &[&TIERED[..], &[STRICT]].concat()).await;
        cluster.settle().await;
        while cluster.machine(2).journal_entries(ORDERS) < 3 {
            cluster.fill(ORDERS, 1, 100).await;
        }
        cluster.strike(Fault::CutFromBrokers { broker: 2, ms: 600_000 });
        cluster.strike(Fault::CutFromController { broker: 2, ms: 600_000 });
        cluster.until("the follower is out of sync", || cluster.in_sync(ORDERS) == [0, 1]).await;
        cluster.fill(ORDERS, 12, 1500).await;
        let end = i64::try_from(cluster.stored(2, ORDERS).len()).expect("is small");
        cluster.until("the leader's segments go", || cluster.local_start(0, ORDERS) >= end + 8).await;
        cluster.heal();
        cluster.until("the follower is in sync", || cluster.in_sync(ORDERS) == [0, 1, 2]).await;
        cluster.fill(ORDERS, 3, 100).await;
        let before = cluster.stored(2, ORDERS);
        cluster.machine(2).lose_all_unsynced();
        cluster.stop(2, Some(Crash::PowerLoss)).await;
        cluster.strike(Fault::CutFromBrokers { broker: 2, ms: 60_000 });
        cluster.start(2).await;
        assert!(cluster.stored(2, ORDERS) == before, "the follower has lost acknowledged records");
    });
}

/// Only the third replica has removed local segments. It loses power at some point of its copy, and is then elected.
#[test]
fn the_end_of_tiering_keeps_the_records_of_the_leader() {
    fn with_a_crash_after<const MS: u64>() {
        run_on(ClusterCase::tiered, &[], async |cluster: Script| {
            cluster.create_unchecked(ORDERS.0, &[&[0, 1, 2]]).await;
            cluster.alter_topic(ORDERS.0, &TIERED[..2]).await;
            for _ in 0..12 {
                assert_eq!(cluster.produce(ORDERS, 1, 1500).await, ErrorCode::NONE);
            }
            cluster.until("segments are uploaded", || cluster.bucket().objects(ORDERS.0).len() >= 15).await;
            for broker in [0, 1] {
                cluster.bucket().trouble(Some(cluster.machine(broker)), REFUSAL, 1000, 600_000);
            }
            cluster.alter_topic(ORDERS.0, &TIERED[2..]).await;
            cluster.until("its segments go", || cluster.local_start(2, ORDERS) >= 6).await;
            let records = cluster.stored(0, ORDERS);
            let off = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
            cluster.alter_topic(ORDERS.0, &off).await;
            cluster.bucket().heal();
            cluster.executor().sleep_ms(MS).await;
            cluster.stop(2, Some(Crash::PowerLoss)).await;
            cluster.until("it is out of sync", || cluster.in_sync(ORDERS) == [0, 1]).await;
            cluster.start(2).await;
            cluster.until("it is in sync", || cluster.in_sync(ORDERS) == [0, 1, 2]).await;
            cluster.elect(ORDERS, 2).await;
            let has_all =
                |broker| cluster.local_start(broker, ORDERS) == 0 && cluster.stored(broker, ORDERS) == records;
            cluster.until("all replicas have all records", || (0..3).all(has_all)).await;
            assert_eq!(cluster.log_start(ORDERS).await, Some(0));
        });
    }
    with_a_crash_after::<0>();
    with_a_crash_after::<200>();
}

/// Deletes a topic with an unfinished copy, while the bucket fails.
async fn delete_orders(node: &Script) {
    tier_orders(node).await;
    node.bucket().trouble(None, StoreTrouble::LostAnswer, 300, 1000);
    node.fill(ORDERS, 8, 1500).await;
    node.executor().sleep_ms(1000).await;
    node.bucket().trouble(None, REFUSAL, 1000, 2000);
    node.delete_topic(ORDERS.0).await;
    node.executor().sleep_ms(1000).await;
    assert!(!node.bucket().objects(ORDERS.0).is_empty(), "the objects went although the bucket fails");
}

#[test]
fn a_deleted_topic_leaves_no_objects_although_the_bucket_fails() {
    on_one_node(&[], async |node: Script| delete_orders(&node).await);
}

/// The next process has not seen the topic go, and waits for an hour.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_deleted_topic_leaves_no_objects_after_a_loss_of_power() {
    let mut case = ClusterCase { rest_ms: 3_600_000, ..ClusterCase::tiered_node(base_seed()) };
    case.settings
        .extend([("remote.log.manager.task.interval.ms", "5000"), ("log.retention.check.interval.ms", "300000")]);
    let report = case.run_script(async |node: Script| {
        delete_orders(&node).await;
        node.stop(0, Some(Crash::PowerLoss)).await;
        node.start(0).await;
    });
    assert!(report.violations.is_empty(), "{report}");
}
