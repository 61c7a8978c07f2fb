//! Metadata quorums of three and five controllers. `chosen` has the variables that select runs.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use corelane_core::base::{LeaderEpoch, NodeId};
use corelane_core::protocol::messages::AlterClientQuotasRequest;
use corelane_core::protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use corelane_core::record::Batches;
use corelane_simulation::controller::NO_FAST_FAILOVER;
use corelane_simulation::disk::{AfterTruncation, Crash};
use corelane_simulation::plans::RESTLESS_METADATA;
use corelane_simulation::quorum::{Body, Message, Plan, Quorum, QuorumCase, Report};
use tracing::Level;

use crate::chosen;

/// Seeds of the default tier.
const SEEDS: u64 = 40;
const SEED: u64 = 1;
/// Failed runs after which a test begins no more.
const FAILURES_MAX: usize = 5;
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// The disk points from a kill to the loss of power after it are fewer. They cover a start and the first fetches.
const GAP_POINTS: u64 = 151;

/// Runs the cases on all cores, and fails unless all keep the invariants.
pub(crate) fn run_all<C: std::fmt::Debug + Send>(cases: Vec<C>, run: impl Fn(&C) -> Report + Sync) -> Vec<Report> {
    let (cases, done) = (Mutex::new(cases.into_iter()), Mutex::new(Vec::new()));
    let failures = AtomicUsize::new(0);
    let goes_on = || failures.load(Ordering::Relaxed) < FAILURES_MAX;
    let next = || cases.lock().expect("no panic while it is held").next().filter(|_| goes_on());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(case) = next() {
                    let report = run(&case);
                    failures.fetch_add(usize::from(!report.violations.is_empty()), Ordering::Relaxed);
                    done.lock().expect("no panic while it is held").push((case, report));
                }
            });
        }
    });
    let done = done.into_inner().expect("no panic while it was held");
    let failed: Vec<_> = done.iter().filter(|(_, report)| !report.violations.is_empty()).collect();
    let summary =
        |(case, report): &&(C, Report)| format!("{}: {case:?}", report.violations[0].lines().next().unwrap_or(""));
    assert!(
        failed.is_empty(),
        "{} of {} runs fail:\n{}\nthe first:\n{}",
        failed.len(),
        done.len(),
        failed.iter().map(summary).collect::<Vec<_>>().join("\n"),
        failed[0].1.violations.join("\n")
    );
    done.into_iter().map(|(_, report)| report).collect()
}

fn assert_good(report: &Report) {
    assert!(report.violations.is_empty(), "{}", report.violations.join("\n"));
}

fn three_voters(is_dynamic: bool, settings: &[(&'static str, &'static str)]) -> Plan {
    Plan { settings: settings.to_vec(), ..Plan::of_corelane(SEED, 3, is_dynamic) }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn voters_with_faults_drawn_from_seeds() {
    let reports = run_all(chosen::seeds(SEEDS).map(QuorumCase::drawn).collect(), QuorumCase::run);
    if reports.len() as u64 >= SEEDS {
        let runs_with = |has: fn(&Report) -> bool| reports.iter().filter(|report| has(report)).count();
        assert!(runs_with(|report| report.shown > 0) > reports.len() / 2, "few images were read");
        assert!(runs_with(|report| report.leaders > 1) > reports.len() / 2, "few leaders have changed");
        assert!(runs_with(|report| report.truncations > 0) > reports.len() / 20, "few logs were truncated");
        assert!(runs_with(|report| report.snapshot_fetches > 0) > reports.len() / 20, "few snapshots were fetched");
    }
}

#[test]
fn one_seed_is_one_run() {
    let case = QuorumCase::drawn(16);
    assert_eq!(case.run().trace, case.run().trace);
}

fn is_vote_of_another(message: &Message, id: NodeId) -> bool {
    matches!(message.body, Body::Vote(_)) && message.from != Some(id)
}

/// Makes a node the leader, and waits until all voters have its log. No faults remain.
async fn appoint(quorum: &Quorum, id: NodeId) {
    quorum.lose_messages(move |message| is_vote_of_another(message, id));
    loop {
        let leader = quorum.commit_change().await;
        quorum.caught_up(&quorum.voters()).await;
        if leader == id {
            // Registrations may follow the change. A follower that lacks one cannot get the vote of the other.
            let has_all = |voter: &NodeId| quorum.fetched_end(*voter) == quorum.synced_end(id);
            quorum.until("the logs are equal", || quorum.voters_but(id).iter().all(has_all)).await;
            return quorum.heal();
        }
        quorum.stop(leader).await;
        quorum.start(leader);
    }
}

/// A short life with each kind of write: votes, appends, a truncation, snapshots, and a change of the voters.
async fn eventful_life(quorum: &Quorum, is_dynamic: bool) {
    let first = quorum.commit_change().await;
    quorum.caught_up(&NODES).await;
    quorum.partition(&[first]);
    quorum.propose(first).await;
    quorum.commit_change().await;
    quorum.heal();
    quorum.caught_up(&NODES).await;

    let laggard = quorum.voters_but(quorum.commit_change().await)[0];
    quorum.stop(laggard).await;
    for _ in 0..16 {
        quorum.commit_change().await;
    }
    quorum.start(laggard);
    quorum.caught_up(&NODES).await;
    if is_dynamic {
        quorum.remove_voter(laggard).await;
        quorum.add_voter(laggard).await;
    }
}

/// The crashes of one node in an eventful life.
#[derive(Clone, Copy, Debug)]
struct Crashes {
    is_dynamic: bool,
    /// Small segments make snapshots. With a large one, a follower writes many batches at once.
    is_restless: bool,
    node: NodeId,
    point: u64,
    /// The process is killed at the point, and the machine loses power a little later.
    is_killed_first: bool,
}

impl Crashes {
    fn run(&self) -> Report {
        let Self { is_dynamic, node, point, is_killed_first, .. } = *self;
        three_voters(is_dynamic, if self.is_restless { &RESTLESS_METADATA } else { &[] }).run(async move |quorum| {
            let machine = quorum.node(node).machine.clone();
            machine.crash_at(point, if is_killed_first { Crash::Kill } else { Crash::PowerLoss });
            if is_killed_first {
                let executor = quorum.executor().clone();
                quorum.executor().spawn_client("loss of power", async move {
                    // The restart takes at least as long as this wait.
                    while machine.points() <= point {
                        executor.sleep_ms(1).await;
                    }
                    machine.crash_at(machine.points() + point * 7 % GAP_POINTS, Crash::PowerLoss);
                });
            }
            eventful_life(&quorum, is_dynamic).await;
        })
    }
}

fn crash_at_every_point(is_killed_first: bool) {
    let mut cases = Vec::new();
    for (is_dynamic, is_restless) in [(true, true), (false, false)] {
        let life = Crashes { is_dynamic, is_restless, node: NODES[0], point: u64::MAX, is_killed_first: false };
        let report = life.run();
        assert_good(&report);
        assert!(report.truncations > 0 && (report.snapshot_fetches > 0) == is_restless, "{report:?}");
        for (node, points) in NODES.into_iter().zip(report.points) {
            cases.extend(chosen::points(points).map(|point| Crashes { node, point, is_killed_first, ..life }));
        }
    }
    run_all(chosen::sample(cases, 11, 1).collect(), Crashes::run);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn voters_that_lose_power_at_every_point() {
    crash_at_every_point(false);
}

/// The next process finds votes and records that were never synced, and must not promise them before they are.
#[test]
#[ignore = "slow: tests/run --wide"]
fn voters_that_are_killed_at_every_point_and_then_lose_power() {
    crash_at_every_point(true);
}

/// A former leader truncates changes that fill several segments. A start refuses a metadata log with a gap.
#[test]
fn a_loss_of_power_in_a_truncation_leaves_no_gap() {
    let leader = NODES[0];
    let run = |seed: &u64| {
        let settings = vec![("internal.metadata.log.segment.bytes", "400")];
        Plan { settings, ..Plan::of_corelane(*seed, 3, false) }.run(async move |quorum| {
            appoint(&quorum, leader).await;
            quorum.partition(&[leader]);
            for _ in 0..12 {
                let client = quorum.clone();
                quorum.executor().spawn_client("client", async move { assert!(!client.propose(leader).await) });
                quorum.executor().sleep_ms(20).await;
            }
            quorum.commit_change().await;
            let machine = quorum.node(leader).machine.clone();
            machine.after_truncation(AfterTruncation::Kill);
            quorum.heal();
            quorum.until("it truncates a segment", || !machine.awaits_truncation()).await;
            machine.crash(Crash::PowerLoss);
            quorum.commit_change().await;
            quorum.caught_up(&NODES).await;
        })
    };
    run_all((0..40).collect(), run);
}

/// Whether a message carries records of that epoch or a later one.
fn has_records_from(message: &Message, epoch: LeaderEpoch) -> bool {
    let Body::Fetched(_, response) = &message.body else { return false };
    let records = response.responses.iter().flat_map(|topic| &topic.partitions).filter_map(|it| it.records.clone());
    records.flat_map(|run| Batches::new(run).map_while(Result::ok)).any(|batch| batch.header().leader_epoch() >= epoch)
}

/// Figure 8 of the Raft paper. A record of an old epoch reaches a majority, and is replaced all the same.
#[test]
fn a_record_of_an_old_epoch_on_a_majority_is_not_committed() {
    let [first, second, third] = NODES;
    // The followers must not elect anybody while the first proposal waits.
    let settings = [("internal.metadata.log.segment.bytes", "200"), NO_FAST_FAILOVER];
    assert_good(&three_voters(false, &settings).run(async move |quorum| {
        appoint(&quorum, first).await;
        let (before, next_epoch) = (quorum.committed_end(), LeaderEpoch(quorum.epoch().0 + 1));
        let elect = |id| quorum.lose_messages(move |it| is_vote_of_another(it, id) || has_records_from(it, next_epoch));
        quorum.partition(&[first]);
        assert!(!quorum.propose(first).await);
        quorum.crash(first, Crash::PowerLoss);

        // The second node opens an epoch, of which no record leaves it.
        elect(second);
        quorum.until("the second node leads", || quorum.leader() == Some(second)).await;
        quorum.until("it has opened its epoch", || quorum.synced_end(second) > before).await;
        quorum.crash(second, Crash::PowerLoss);

        // The first node leads again. The third gets its old change, but nothing of its new epoch.
        elect(first);
        quorum.network().heal_all();
        quorum.start(first);
        quorum.until("the old change is on a majority", || quorum.fetched_end(third) > before.plus(1)).await;
        quorum.read_image(first).await;
        quorum.crash(first, Crash::PowerLoss);

        quorum.lose_messages(move |message| is_vote_of_another(message, second));
        quorum.start(second);
        assert_eq!(quorum.commit_change().await, second, "its last record has the later epoch");
    }));
}

#[test]
fn a_new_voter_counts_from_the_append_of_its_record() {
    let plan = Plan { voters: 3, ..Plan::of_corelane(SEED, 4, true) };
    assert_good(&plan.run(async |quorum| {
        let ([leader, _, absent], newcomer) = (NODES, NodeId(4));
        appoint(&quorum, leader).await;
        quorum.caught_up(&[newcomer]).await;
        let end = quorum.synced_end(leader);
        // Two nodes are a majority of the old voters, but not of the new ones.
        quorum.crash(absent, Crash::Kill);
        // The leader holds a Fetch of the newcomer already, so the answers must be lost.
        quorum.lose_messages(move |message| matches!(message.body, Body::Fetched(..)) && message.to == Some(newcomer));
        let added = quorum.call(leader, 0, &quorum.addition_of(newcomer)).await;
        assert!(quorum.synced_end(leader) > end, "the leader has refused the new voter: {added:?}");
        assert!(!quorum.propose(leader).await, "two of four voters have committed a change");
    }));
}

#[test]
fn a_truncated_change_of_the_voters_is_taken_back() {
    let [leader, removed, _] = NODES;
    let report = three_voters(true, &[]).run(async move |quorum| {
        appoint(&quorum, leader).await;
        quorum.partition(&[leader]);
        // These changes put the record of the voters beyond any offset that is committed in this run.
        for _ in 0..30 {
            let quorum = quorum.clone();
            quorum.executor().clone().spawn_client("client", async move { assert!(!quorum.propose(leader).await) });
        }
        quorum.executor().sleep_ms(100).await;
        let end = quorum.synced_end(leader);
        quorum.call(leader, 0, &quorum.removal_of(removed)).await;
        assert!(quorum.synced_end(leader) > end, "the leader has not appended the removal");
        quorum.commit_change().await;
        quorum.heal();
        quorum.caught_up(&NODES).await;
        // The record that opens its epoch names its voters.
        appoint(&quorum, leader).await;
        assert_eq!(quorum.voters(), NODES);
    });
    assert_good(&report);
    assert!(report.truncations > 0);
}

/// Only the leader and one follower have a change. That follower loses its disk while the leader is down.
#[test]
fn an_emptied_disk_does_not_vote() {
    let [leader, emptied, laggard] = NODES;
    for is_dynamic in [true, false] {
        assert_good(&three_voters(is_dynamic, &[]).run(async move |quorum| {
            appoint(&quorum, leader).await;
            quorum.crash(laggard, Crash::Kill);
            quorum.commit_change().await;
            quorum.crash(leader, Crash::Kill);
            quorum.lose_disk(emptied).await;
            let epoch = quorum.epoch();
            [emptied, laggard].into_iter().for_each(|id| quorum.start(id));
            quorum.executor().sleep_ms(8000).await;
            assert_eq!(quorum.epoch(), epoch, "a node without the change was elected");
        }));
    }
}

#[test]
fn an_emptied_disk_does_not_count_for_a_commit() {
    let [leader, emptied, absent] = NODES;
    assert_good(&three_voters(true, &[]).run(async move |quorum| {
        appoint(&quorum, leader).await;
        quorum.lose_disk(emptied).await;
        quorum.start(emptied);
        quorum.caught_up(&[emptied]).await;
        quorum.crash(absent, Crash::Kill);
        assert!(!quorum.propose(leader).await, "one of three voters has committed a change");
    }));
}

#[test]
fn a_leader_with_a_full_disk_resigns_only_for_a_withheld_change() {
    let leader = NODES[0];
    assert_good(&three_voters(true, &[("metadata.max.idle.interval.ms", "500")]).run(async move |quorum| {
        appoint(&quorum, leader).await;
        quorum.node(leader).machine.fill_disk();
        let epoch = quorum.epoch();
        quorum.executor().sleep_ms(3000).await;
        assert_eq!(quorum.epoch(), epoch, "an idle record has cost the leadership");
        // A quota frees no space, so it may not use the reserve.
        let entity = vec![EntityData { entity_type: "user".into(), entity_name: Some("alice".into()) }];
        let ops = vec![OpData { key: "producer_byte_rate".into(), value: 1000.0, remove: false }];
        let request = AlterClientQuotasRequest { entries: vec![EntryData { entity, ops }], validate_only: false };
        quorum.call(leader, 1, &request).await;
        quorum.until("another voter leads", || quorum.leader().is_some_and(|other| other != leader)).await;
        assert_ne!(quorum.commit_change().await, leader);
        quorum.node(leader).machine.free_disk();
    }));
}

/// A vote takes four syncs in a row, which is longer than the first election timeout. The timeouts are random, and
/// with a few seeds one more candidacy fails. The election then takes up to 24 s.
#[test]
#[ignore = "slow: tests/run --wide"]
fn voters_with_slow_syncs_replace_their_leader() {
    let [leader, second, third] = NODES;
    let cases = (1..=4).flat_map(|seed| [(seed, [600, 600]), (seed, [1_000, 1_000]), (seed, [0, 1_200])]);
    run_all(cases.collect(), |&(seed, sync_ms)| {
        Plan::of_corelane(seed, 3, seed > 2).run(async move |quorum| {
            appoint(&quorum, leader).await;
            quorum.node(second).machine.delay_syncs(sync_ms[0]);
            quorum.node(third).machine.delay_syncs(sync_ms[1]);
            let end = quorum.synced_end(leader);
            quorum.crash(leader, Crash::Kill);
            let commit = quorum.until("a new leader commits", || quorum.committed_end() > end);
            assert!(quorum.executor().within(30_000, commit).await.is_some(), "the election takes too long");
            NODES.into_iter().for_each(|id| quorum.node(id).machine.delay_syncs(0));
        })
    });
}

/// A leader and a follower of five voters are cut off. They append enough for several snapshots.
#[test]
fn images_and_snapshots_lack_the_records_of_a_minority() {
    let [leader, follower, _] = NODES;
    let plan = Plan { settings: RESTLESS_METADATA.to_vec(), ..Plan::of_corelane(SEED, 5, true) };
    assert_good(&plan.run(async move |quorum| {
        appoint(&quorum, leader).await;
        quorum.partition(&[leader, follower]);
        for _ in 0..20 {
            let client = quorum.clone();
            quorum.executor().spawn_client("client", async move { assert!(!client.propose(leader).await) });
            quorum.executor().sleep_ms(30).await;
        }
        assert!(quorum.synced_end(follower) > quorum.committed_end().plus(20), "the follower lacks the changes");
        for id in [leader, follower] {
            assert!(quorum.read_image(id).await.is_some(), "node {id} shows no image");
        }
        quorum.commit_change().await;
    }));
}

/// Two of three static voters lose their disks and begin another log. The third has the only copy of the metadata.
#[test]
fn a_node_stops_rather_than_truncate_committed_records() {
    let [survivor, others @ ..] = NODES;
    let report = three_voters(false, &[]).run_without_recovery(async move |quorum| {
        appoint(&quorum, survivor).await;
        for _ in 0..20 {
            quorum.commit_change().await;
        }
        let (end, epoch) = (quorum.committed_end(), quorum.epoch());
        quorum.partition(&[survivor]);
        for id in others {
            quorum.lose_disk(id).await;
        }
        others.into_iter().for_each(|id| quorum.start(id));
        // The new leader needs a later epoch than any that the survivor has.
        while quorum.epoch() <= LeaderEpoch(epoch.0 + 3) {
            quorum.executor().sleep_ms(3000).await;
            others.into_iter().for_each(|id| quorum.node(id).machine.crash(Crash::Kill));
        }
        quorum.executor().sleep_ms(8000).await;
        quorum.heal();
        let failure = || quorum.node(survivor).failure().unwrap_or_default();
        quorum.until("the survivor stops", || failure().contains("lack committed records")).await;
        assert!(quorum.synced_end(survivor) >= end, "the survivor has truncated its log");
    });
    // The other invariants cannot hold once a majority has lost its disks.
    assert!(!report.points.is_empty(), "{}", report.violations.last().map_or("", String::as_str));
}

/// The follower lags, so it gets several batches at once, and syncs each.
#[test]
fn a_follower_that_is_stopped_between_two_writes_logs_no_error() {
    const SYNC_MS: u64 = 100;
    let errors = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&errors);
    let count = move || {
        counted.fetch_add(1, Ordering::Relaxed);
        std::io::stderr()
    };
    let log = tracing_subscriber::fmt().with_max_level(Level::ERROR).with_writer(count).finish();
    let _logging = tracing::subscriber::set_default(log);
    assert_good(&three_voters(false, &[]).run(async |quorum: Quorum| {
        let follower = quorum.voters_but(quorum.commit_change().await)[0];
        quorum.node(follower).machine.delay_syncs(SYNC_MS);
        for _ in 0..3 {
            quorum.commit_change().await;
        }
        quorum.executor().sleep_ms(SYNC_MS).await;
        assert!(quorum.synced_end(follower) < quorum.committed_end(), "the follower has nothing left to write");
        quorum.stop(follower).await;
    }));
    assert_eq!(errors.load(Ordering::Relaxed), 0);
}
