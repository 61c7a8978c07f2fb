//! A log moves between two disks. `plant.py moves` makes the mistakes that these tests are for.
//!
//! The metadata log has a third disk, so that either of the two can be missing at a start.

mod cluster;
mod disks;

use corelane_core::limits::{JOURNAL_CHECKPOINT_MS_MAX, JOURNAL_LARGE_WRITE_BYTES};
use corelane_simulation::case::CrashAt;
use corelane_simulation::disk::{Crash, FileFault};
use corelane_simulation::machine::Simulation;
use corelane_simulation::plans::{BEHIND, DIRECT};

use self::disks::{Absence, DISKS, request};
use super::{LIMIT_MS, Node, ORDERS, PAYMENTS, SMALL_BYTES, STRICT, Scenario, Setting};
use crate::chosen::{base_seed, every_nth_point, sample};

const SMALL_SEGMENTS: Setting = ("internal.segment.bytes", "20000");
/// One of this many cases is tried, except in the full tier.
const STEP: usize = 23;

/// A crash, and the start after it.
#[derive(Clone, Copy, Debug)]
struct Outage {
    crash: Crash,
    loses_all: bool,
    missing: Option<(usize, Absence)>,
}

const TORN: Outage = Outage { crash: Crash::PowerLoss, loses_all: false, missing: None };
const LOST: Outage = Outage { loses_all: true, ..TORN };
const KILLED: Outage = Outage { crash: Crash::Kill, ..LOST };

/// Runs a scenario to its end, and then with each outage at its crash points.
fn survives(settings: &[Setting], outages: &[Outage], scenario: impl Scenario) {
    let points = run(settings, scenario, LOST, None);
    let all = every_nth_point(points, 1).flat_map(|point| outages.iter().map(move |outage| (point, *outage)));
    let all = Vec::from_iter(all);
    // A single point was named by a failure.
    let step = if all.len() == outages.len() { 1 } else { STEP };
    for (point, outage) in sample(all, step, 1) {
        run(settings, scenario, outage, Some(point));
    }
}

fn run(settings: &[Setting], scenario: impl Scenario, outage: Outage, point: Option<u64>) -> u64 {
    let simulation = Simulation::new(base_seed());
    let node = Node::new(&simulation, settings, point.map(|point| CrashAt { point, crash: outage.crash }));
    if outage.loses_all {
        node.machine.lose_all_unsynced();
    }
    let course = async move {
        node.format_disks();
        node.start().await;
        let points = node.until_interrupted(scenario(&node)).await;
        node.end(Some(outage.crash)).await;
        node.machine.mend_directory();
        if let Some((disk, absence)) = outage.missing {
            node.run_without(disk, absence).await;
        }
        node.start().await;
        node.check().await;
        node.produce(ORDERS, 2, SMALL_BYTES).await;
        if outage.crash == Crash::Kill {
            node.restart(Crash::PowerLoss).await;
        }
        node.until("one folder is left", || node.folders().len() == 1).await;
        points
    };
    let outcome = simulation.run(LIMIT_MS, course);
    outcome.unwrap_or_else(|stuck| panic!("{}\n{outage:?} at {point:?}\n{}", stuck.reason, stuck.tail))
}

/// The log has deleted records, an ended segment, and records that only the journal has on the device.
async fn prepare(node: &Node) {
    node.create_journaled(ORDERS, &[SMALL_SEGMENTS]).await;
    node.delete_all_but_the_last_record(ORDERS).await;
    node.journal(ORDERS, 12).await;
}

async fn one_move(node: &Node) {
    prepare(node).await;
    node.begin_crash_points();
    node.move_while(async || node.produce(ORDERS, 1, 100).await).await;
    node.journal(ORDERS, 1).await;
}

#[test]
fn there_and_back_within_one_journal_checkpoint() {
    survives(&[], &[TORN, LOST, KILLED], async |node: &Node| {
        let begun = node.executor.now();
        one_move(node).await;
        node.move_while(async || ()).await;
        node.journal(ORDERS, 2).await;
        assert!(node.executor.now() < begun.plus_ms(JOURNAL_CHECKPOINT_MS_MAX));
    });
}

#[test]
fn either_disk_is_missing_after_the_crash() {
    let missing = [(0, Absence::Offline), (1, Absence::Offline), (0, Absence::Unlisted), (1, Absence::Unlisted)];
    survives(&[], &missing.map(|it| Outage { missing: Some(it), ..TORN }), one_move);
}

#[test]
fn the_start_after_a_committed_move_is_interrupted() {
    survives(&[], &[TORN, LOST], async |node: &Node| {
        prepare(node).await;
        node.machine.delay_syncs(5);
        node.ask_for(1 - node.disk()).await;
        node.until("the source is retired", || node.has_folder("-stray")).await;
        node.end(Some(Crash::Kill)).await;
        assert!(node.has_folder("-future"));
        node.machine.delay_syncs(0);
        node.begin_crash_points();
        node.start().await;
    });
}

#[test]
fn a_log_with_direct_io() {
    survives(&[DIRECT], &[TORN], async |node: &Node| {
        node.create(ORDERS, &[STRICT]).await;
        node.produce(ORDERS, 5, JOURNAL_LARGE_WRITE_BYTES).await;
        node.begin_crash_points();
        node.move_while(async || node.produce(ORDERS, 1, 100).await).await;
        node.produce(ORDERS, 2, 100).await;
    });
}

#[test]
fn a_log_that_is_written_behind() {
    let scenario = async |node: &Node| {
        node.promises_plain_records.set(true);
        node.create_buffered(ORDERS, &[]).await;
        for _ in 0..2 {
            node.move_while(async || node.produce(ORDERS, 1, SMALL_BYTES).await).await;
            node.buffer(ORDERS, 3).await;
        }
        node.restart(Crash::Kill).await;
        node.promises_plain_records.set(false);
        node.forget_promises();
    };
    run(&[BEHIND], scenario, KILLED, None);
}

#[test]
fn records_are_deleted_meanwhile() {
    survives(&[], &[LOST], async |node: &Node| {
        prepare(node).await;
        node.begin_crash_points();
        let delete = async || {
            node.produce(ORDERS, 1, 100).await;
            node.delete_all_but_the_last_record(ORDERS).await;
        };
        node.move_while(delete).await;
    });
}

#[test]
fn waiting_moves_share_checkpoints_unless_records_are_deleted() {
    for deletes in [false, true] {
        survives(&[], &[LOST], async move |node: &Node| {
            prepare(node).await;
            let target = 1 - node.disk();
            node.call(2, &request(PAYMENTS, DISKS[node.disk()])).await;
            node.create(PAYMENTS, &[STRICT]).await;
            let draft = format!("{}/recovery-point-offset-checkpoint.tmp", DISKS[target]);
            node.machine.put(&draft, Some(Vec::new().into()));
            node.machine.set_file_fault(&draft, Some(FileFault::Delay { ms: 3000 }));
            node.machine.delay_syncs(50);
            node.call(2, &request(PAYMENTS, DISKS[target])).await;
            node.ask_for(target).await;
            node.until("the offsets are gathered", || node.machine.file(&draft).is_some_and(|it| !it.is_empty())).await;
            node.produce(ORDERS, 1, 100).await;
            if deletes {
                node.delete_all_but_the_last_record(ORDERS).await;
            }
            node.until("the second move begins", || node.has_folder("-future")).await;
            let high_watermarks = format!("{}/replication-offset-checkpoint", DISKS[target]);
            let shared = node.machine.file(&high_watermarks);
            node.machine.delay_syncs(0);
            node.begin_crash_points();
            node.until("it ends", || node.is_only_on(target)).await;
            assert_eq!(node.machine.file(&high_watermarks) != shared, deletes);
        });
    }
}

#[test]
fn a_log_that_is_being_compacted() {
    let cleaner = [("log.cleaner.backoff.ms", "10"), ("log.cleaner.dedupe.buffer.size", "1048576")];
    survives(&cleaner, &[], async |node: &Node| {
        let eager = ("min.cleanable.dirty.ratio", "0.01");
        node.create_journaled(ORDERS, &[SMALL_SEGMENTS, eager, ("cleanup.policy", "compact")]).await;
        for _ in 0..4 {
            node.produce(ORDERS, 30, SMALL_BYTES).await;
            node.move_while(async || node.produce(ORDERS, 1, SMALL_BYTES).await).await;
            node.check().await;
        }
        node.produce(ORDERS, 30, SMALL_BYTES).await;
        node.until("the cleaner goes on", || !node.files(ORDERS, ".log.cleaned").is_empty()).await;
    });
}

/// The target's journal is the older one, so its checkpoint comes first.
#[test]
fn the_journal_of_the_target_frees_its_entries() {
    survives(&[], &[], async |node: &Node| {
        node.create_journaled(ORDERS, &[]).await;
        node.executor.sleep_ms(JOURNAL_CHECKPOINT_MS_MAX * 3 / 2).await;
        for _ in 0..2 {
            node.move_while(async || ()).await;
            node.journal(ORDERS, 3).await;
        }
        node.executor.sleep_ms(JOURNAL_CHECKPOINT_MS_MAX * 3 / 4).await;
    });
}

/// Begins a move, and acts at one of its disk points in each run. `act` gets the source.
fn at_each_point(act: impl AsyncFnOnce(&Node, usize) + Copy + 'static) {
    let whole = async |node: &Node| {
        prepare(node).await;
        node.begin_crash_points();
        node.move_while(async || ()).await;
    };
    for point in sample(every_nth_point(run(&[], whole, LOST, None), 1), STEP, 2) {
        let scenario = async move |node: &Node| {
            prepare(node).await;
            let source = node.disk();
            let due = node.machine.points() + point;
            node.ask_for(1 - source).await;
            node.until_point(due).await;
            act(node, source).await;
        };
        run(&[], scenario, TORN, None);
    }
}

#[test]
fn a_clean_stop_leaves_one_folder() {
    at_each_point(async |node: &Node, _| {
        node.end(None).await;
        assert_eq!(node.folders().len(), 1, "{:?}", node.folders());
    });
}

#[test]
fn a_cancelled_move_ends_in_its_source() {
    at_each_point(async |node: &Node, source| {
        node.ask_for(source).await;
        node.executor.sleep_ms(2000).await;
        assert!(node.is_only_on(source), "{:?}", node.folders());
        node.journal(ORDERS, 1).await;
    });
}

#[test]
fn a_deleted_topic_leaves_no_folder() {
    at_each_point(async |node: &Node, _| {
        node.delete(ORDERS.0).await;
        node.create_journaled(ORDERS, &[]).await;
        node.until("only the new log is left", || node.folders().len() == 1).await;
    });
}

#[test]
fn either_disk_fails() {
    for (failing, path) in DISKS.into_iter().enumerate() {
        at_each_point(async move |node: &Node, _| {
            node.machine.fail_directory(path);
            node.executor.sleep_ms(500).await;
            let is_spared = node.has_live_folder(1 - failing);
            let error = node.try_produce(ORDERS, SMALL_BYTES).await;
            assert_eq!(error.is_none(), is_spared, "{error} with {:?}", node.folders());
            node.end(None).await;
        });
    }
}
