//! `corelane cluster move` and `corelane cluster moves`: plan, execute and monitor reassignments.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use clap::Args;
use corelane_core::compact::CompactCollect;
use serde::Serialize;

use super::describe_registered_brokers;
use crate::commands::reassignment::plan::{Layout, NoTargetBroker, Step};
use crate::commands::reassignment::throttle::{self, Move};
use crate::commands::reassignment::{ReassignmentError, StoredReplica, moving, racks, reassign, stored};
use crate::support::admin::{Admin, TopicPartition, numbers};
use crate::support::failure::Failure;
use crate::support::output::{counted, line, note, print_json, table};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two progress lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Arguments of `corelane cluster move`.
#[derive(Args, Debug)]
pub(crate) struct MoveArguments {
    /// Move every replica off these brokers. By default, replica counts are balanced instead.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    from: Vec<i32>,
    /// Brokers that receive replicas; by default, all that are up.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    to: Vec<i32>,
    /// Only these topics.
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    topic: Vec<String>,
    /// Limit copying to this many bytes per second, on each broker and in each direction.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    throttle: Option<u64>,
    /// Print the plan and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not wait until everything is moved.
    #[arg(long)]
    no_wait: bool,
}

/// Arguments of `corelane cluster moves`.
#[derive(Args, Debug)]
pub(crate) struct MovesArguments {
    /// Wait until all moves are complete, then remove the throttles.
    #[arg(long, conflicts_with = "cancel")]
    wait: bool,
    /// Cancel all moves in progress.
    #[arg(long)]
    cancel: bool,
}

#[derive(Serialize)]
struct StepRow<'a> {
    topic: &'a str,
    partition: i32,
    from: i32,
    to: i32,
    bytes: u64,
}

#[derive(Serialize)]
struct Moving {
    topic: String,
    partition: i32,
    adding: Vec<i32>,
    removing: Vec<i32>,
    copied_bytes: u64,
    bytes: u64,
}

/// Plans moves and executes them.
pub(crate) fn move_replicas(admin: &mut Admin, arguments: &MoveArguments, json: bool) -> Result<(), Failure> {
    let (before, after, steps) = plan(admin, arguments)?;
    let stored = stored(admin)?;
    let size = |at: &TopicPartition| largest(&stored, at, before.replicas.get(at).map_or(&[], Vec::as_slice));
    let rows: Vec<StepRow<'_>> = steps
        .iter()
        .map(|Step { partition: at, from, to }| StepRow {
            topic: &at.topic,
            partition: at.partition,
            from: *from,
            to: *to,
            bytes: size(at),
        })
        .collect();
    let bytes: u64 = rows.iter().map(|row| row.bytes).sum();
    if json {
        print_json(&rows)?;
    } else if !rows.is_empty() {
        let cells = |row: &StepRow<'_>| {
            let numbers = [row.partition.to_string(), row.from.to_string(), row.to.to_string()];
            [vec![row.topic.to_owned()], numbers.to_vec(), vec![in_mib(row.bytes)]].concat()
        };
        let rows: Vec<Vec<String>> = rows.iter().map(cells).collect();
        table(&["TOPIC", "PARTITION", "FROM", "TO", "SIZE"], &[], &rows).iter().try_for_each(line)?;
    }
    let replicas = if steps.len() == 1 { "replica" } else { "replicas" };
    if steps.is_empty() {
        note("Nothing has to move.");
        return Ok(());
    }
    note(format!("{} {replicas} to move, {} to copy.", steps.len(), in_mib(bytes)));
    if arguments.dry_run {
        note("Nothing was changed. Leave out --dry-run to carry this out.");
        return Ok(());
    }
    carry_out(admin, &before, &after, &steps, arguments)
}

fn carry_out(
    admin: &mut Admin,
    before: &Layout,
    after: &Layout,
    steps: &[Step],
    arguments: &MoveArguments,
) -> Result<(), Failure> {
    if !moving(admin)?.is_empty() {
        let failure = Failure::new("other partitions are being moved");
        return Err(failure.remedy("watch them with `corelane cluster moves --wait`, or end them with --cancel"));
    }
    let moved = steps.iter().map(|step| &step.partition).collect_set();
    let replicas = |layout: &Layout, at: &TopicPartition| layout.replicas.get(at).cloned().unwrap_or_default();
    let moves: Vec<Move> = moved
        .iter()
        .map(|at| Move { partition: (*at).clone(), from: replicas(before, at), to: replicas(after, at) })
        .collect();
    if let Some(rate) = arguments.throttle {
        throttle::limit(admin, &moves, rate)?;
    }
    let refused = reassign(admin, moves.iter().map(|each| (&each.partition, Some(each.to.clone()))))?;
    if !refused.is_empty() {
        // Cancel the accepted moves too, so that the plan is not applied in part.
        let moving = moving(admin)?;
        reassign(
            admin,
            moves.iter().map(|each| &each.partition).filter(|at| moving.contains_key(*at)).map(|at| (at, None)),
        )?;
        if arguments.throttle.is_some() {
            lift_throttles(admin)?;
        }
    }
    accepted(&refused)?;
    if arguments.no_wait {
        note(
            "They are on their way. `corelane cluster moves --wait` watches them and takes a throttle away at the end.",
        );
        return Ok(());
    }
    note("Ctrl-C ends the watching, not the moves; `corelane cluster moves` shows them, and ends them with --cancel.");
    wait(admin)?;
    // Keep throttles that this command did not set.
    if arguments.throttle.is_some() { lift_throttles(admin) } else { Ok(()) }
}

fn accepted(refused: &[ReassignmentError]) -> Result<(), Failure> {
    let words = |error: &ReassignmentError| match error.message.as_str() {
        "" => error.prefixed(error.code.message()),
        message => error.prefixed(message),
    };
    if refused.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(refused.iter().map(words).collect::<Vec<_>>().join("\n")))
    }
}

/// Returns the current layout, the target layout, and the steps between them.
fn plan(admin: &mut Admin, arguments: &MoveArguments) -> Result<(Layout, Layout, Vec<Step>), Failure> {
    let racks: BTreeMap<i32, Option<String>> = racks(admin)?.into_iter().map(|(id, rack)| (id.0, rack)).collect_map();
    let ids = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let there: Vec<i32> = racks.keys().copied().collect();
    if let Some(id) = arguments.to.iter().find(|id| !there.contains(id)) {
        return Err(Failure::new(format!("--to {id}: there is no such broker; up are {}", ids(&there))));
    }
    if let Some(id) = arguments.to.iter().find(|id| arguments.from.contains(id)) {
        return Err(Failure::of_usage(format!("broker {id} is in --from and in --to")));
    }
    let names = Some(arguments.topic.as_slice()).filter(|names| !names.is_empty());
    let mut before = Layout { racks, ..Layout::default() };
    for topic in admin.topics(names)? {
        let name = topic.name.as_deref().unwrap_or_default();
        if !topic.error_code.is_none() {
            return Err(Failure::of_topic(name, topic.error_code, ""));
        }
        let partitions = topic.partitions.into_iter();
        before.replicas.extend(
            partitions.map(|each| (TopicPartition::new(name, each.partition_index.0), numbers(&each.replica_nodes))),
        );
    }
    // A broker that is down or unregistered may still have replicas to move.
    let mut known: BTreeSet<i32> =
        describe_registered_brokers(admin)?.brokers.iter().map(|broker| broker.broker_id.0).collect_set();
    known.extend(before.replicas.values().flatten());
    if let Some(id) = arguments.from.iter().find(|id| !known.contains(id)) {
        let known = ids(&Vec::from_iter(known));
        return Err(Failure::new(format!("--from {id}: there is no such broker; there are {known}")));
    }
    let to = if arguments.to.is_empty() { &there } else { &arguments.to }.iter().copied().collect_set();
    let from = arguments.from.iter().copied().collect_set();
    let mut after = before.clone();
    let steps = if from.is_empty() {
        after.even_out(&to)
    } else {
        after.empty(&from, &to).map_err(|NoTargetBroker(at, id)| {
            let failure = Failure::new(format!("{at} has no other broker to go to from {id}"));
            failure.remedy("name more brokers with --to, start another one, or give the topic fewer replicas")
        })?
    };
    Ok((before, after, steps))
}

/// Prints the moves in progress, waits for them, or cancels them.
pub(crate) fn moves(admin: &mut Admin, arguments: &MovesArguments, json: bool) -> Result<(), Failure> {
    if arguments.wait {
        wait(admin)?;
        return lift_throttles(admin);
    }
    let moving = fetch_progress(admin)?;
    if arguments.cancel {
        let partitions: Vec<TopicPartition> =
            moving.iter().map(|each| TopicPartition::new(&each.topic, each.partition)).collect();
        let refused = reassign(admin, partitions.iter().map(|at| (at, None)))?;
        accepted(&refused)?;
        lift_throttles(admin)?;
        let stay = if partitions.len() == 1 { "stays where it was" } else { "stay where they were" };
        return line(format!("{} {stay}.", counted(partitions.len(), "partition")));
    }
    if json {
        return print_json(moving);
    }
    if moving.is_empty() {
        return line("Nothing is being moved.");
    }
    let ids = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let cells = |each: &Moving| {
        let copied = format!("{} of {}", in_mib(each.copied_bytes), in_mib(each.bytes));
        vec![each.topic.clone(), each.partition.to_string(), ids(&each.removing), ids(&each.adding), copied]
    };
    let rows: Vec<Vec<String>> = moving.iter().map(cells).collect();
    table(&["TOPIC", "PARTITION", "FROM", "TO", "COPIED"], &[], &rows).iter().try_for_each(line)
}

fn fetch_progress(admin: &mut Admin) -> Result<Vec<Moving>, Failure> {
    let moving = moving(admin)?;
    let stored = if moving.is_empty() { BTreeMap::new() } else { stored(admin)? };
    let progress = moving.into_iter().map(|(at, each)| {
        let there: Vec<i32> = each.replicas.iter().copied().filter(|id| !each.adding_replicas.contains(id)).collect();
        let size = largest(&stored, &at, &there);
        let copied = each.adding_replicas.iter().map(|id| largest(&stored, &at, &[*id]).min(size)).sum();
        Moving {
            topic: at.topic,
            partition: at.partition,
            bytes: size * each.adding_replicas.len() as u64,
            copied_bytes: copied,
            adding: each.adding_replicas,
            removing: each.removing_replicas,
        }
    });
    Ok(progress.collect())
}

/// Sums up the moves in progress. Returns `None` if there are none.
pub(super) fn progress(admin: &mut Admin) -> Result<Option<Progress>, Failure> {
    let moving = fetch_progress(admin)?;
    let sum = |bytes: fn(&Moving) -> u64| moving.iter().map(bytes).sum();
    let (copied_bytes, bytes) = (sum(|each| each.copied_bytes), sum(|each| each.bytes));
    Ok((!moving.is_empty()).then_some(Progress { partitions: moving.len(), copied_bytes, bytes }))
}

#[derive(PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) partitions: usize,
    pub(super) copied_bytes: u64,
    bytes: u64,
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (copied, all) = (in_mib(self.copied_bytes), in_mib(self.bytes));
        let verb = if self.partitions == 1 { "is" } else { "are" };
        write!(f, "{} {verb} being moved, {copied} of {all} copied", counted(self.partitions, "partition"))
    }
}

/// Prints progress until all moves are complete.
fn wait(admin: &mut Admin) -> Result<(), Failure> {
    let mut last_report: Option<Instant> = None;
    let advice = "The moves go on, and their throttles stay. `corelane cluster moves --wait` watches them again.";
    while let Some(progress) = progress(admin).map_err(|failure| failure.remedy(advice))? {
        if last_report.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
            last_report = Some(Instant::now());
            line(progress.to_string())?;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    line("Everything is where it should be.")
}

fn lift_throttles(admin: &mut Admin) -> Result<(), Failure> {
    let topics = throttle::throttled_topics(admin)?;
    let brokers = admin.brokers()?.into_iter().map(|id| id.0).collect_set();
    throttle::lift(admin, &brokers, &topics)
}

/// The size of the partition's largest replica on these brokers.
fn largest(stored: &BTreeMap<(TopicPartition, i32), StoredReplica>, at: &TopicPartition, on: &[i32]) -> u64 {
    on.iter().filter_map(|id| stored.get(&(at.clone(), *id))).map(|replica| replica.bytes).max().unwrap_or_default()
}

fn in_mib(bytes: u64) -> String {
    const MIB: u64 = 1 << 20;
    format!("{}.{} MiB", bytes / MIB, bytes % MIB * 10 / MIB)
}
