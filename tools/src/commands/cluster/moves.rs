//! `corelane cluster move` and `corelane cluster moves`: plan, execute and monitor reassignments.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use clap::Args;
use corelane_control::planner::{Change, Goal, Role};
use corelane_core::base::NodeId;
use corelane_core::compact::CompactCollect;
use corelane_core::metadata::operations::Operations;
use corelane_core::protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use serde::Serialize;

use super::{disk_moves, operations};
use crate::cluster::reassignment::directories::{self, DiskMove};
use crate::cluster::reassignment::disks::Disks;
use crate::cluster::reassignment::plan::{Survey, in_mib};
use crate::cluster::reassignment::throttle::{self, Move};
use crate::cluster::reassignment::{ReassignmentError, moving, reassign};
use crate::support::admin::{Admin, TopicPartition, numbers};
use crate::support::failure::Failure;
use crate::support::output::{counted, line, note, print_json, table};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two progress lines.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// A wait outlasts a cluster that does not answer for this long.
pub(super) const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// The time that brokers get to learn of the last move.
const PROPAGATION_MAX: Duration = Duration::from_secs(10);
/// The time for a broker to answer a small request, before a list of moves leaves it out.
const PROBE_TIMEOUT_MS: u64 = 2_000;
const NAMED_MAX: usize = 10;
pub(super) const ARRIVED: &str = "Everything is where it should be.";

/// Arguments of `corelane cluster move`.
#[derive(Args, Debug)]
pub(crate) struct MoveArguments {
    /// Move every replica off these brokers. By default, topics and bytes are spread evenly instead.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    from: Vec<i32>,
    /// Rebuild the offline replicas of running brokers on other brokers: those of a failed disk, and refused logs.
    #[arg(long, conflicts_with_all = ["from", "broker"])]
    offline: bool,
    /// Brokers that receive replicas; by default, all that are up.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    to: Vec<i32>,
    /// Move replicas between the disks of this broker instead.
    #[arg(long, value_name = "ID", requires = "to_dir", conflicts_with_all = ["from", "to"])]
    broker: Option<i32>,
    /// The data directory of that broker that receives them.
    #[arg(long, value_name = "PATH", requires = "broker", conflicts_with_all = ["from", "to"])]
    to_dir: Option<String>,
    /// Only the replicas in this data directory.
    #[arg(long, value_name = "PATH", requires = "broker", conflicts_with_all = ["from", "to"])]
    pub(super) from_dir: Option<String>,
    /// Only these topics.
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    pub(super) topic: Vec<String>,
    /// Limit copying to this many bytes per second, on each broker and in each direction.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) throttle: Option<u64>,
    /// Print the plan and change nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not wait until everything is moved.
    #[arg(long)]
    pub(super) no_wait: bool,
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
pub(super) struct Moving {
    topic: String,
    partition: i32,
    adding: Vec<i32>,
    removing: Vec<i32>,
    copied_bytes: u64,
    bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    log_dirs: Option<LogDirs>,
}

#[derive(Serialize)]
struct LogDirs {
    broker: i32,
    from: String,
    to: String,
}

impl Moving {
    pub(super) fn between_disks(each: &DiskMove) -> Self {
        Self {
            topic: each.at.topic.clone(),
            partition: each.at.partition,
            adding: Vec::new(),
            removing: Vec::new(),
            copied_bytes: each.copied_bytes,
            bytes: each.bytes,
            log_dirs: Some(LogDirs { broker: each.broker, from: each.from.clone(), to: each.to.clone() }),
        }
    }
}

/// Plans moves and executes them.
pub(crate) fn move_replicas(admin: &mut Admin, arguments: &MoveArguments, json: bool) -> Result<(), Failure> {
    if let Some((broker, to)) = arguments.broker.zip(arguments.to_dir.as_deref()) {
        return disk_moves::run(admin, arguments, broker, to, json);
    }
    let survey = survey(admin, arguments)?;
    let goal = match arguments.from.as_slice() {
        [] if arguments.offline => Goal::Rebuild,
        [] => Goal::Balance,
        _ => Goal::Drain,
    };
    let mut changes = survey.plan(goal)?;
    changes.retain(|change| survey.is_copy(change));
    survey.check_sources(&changes)?;
    let to_move = |change: &Change| Move {
        partition: survey.names[change.partition].clone(),
        from: numbers(&survey.partitions[change.partition].replicas),
        to: numbers(&change.replicas),
    };
    let moves: Vec<Move> = changes.iter().map(to_move).collect();
    let arrivals = survey.arrivals(&Vec::from_iter(moves.iter().map(|each| (&each.partition, each.to.as_slice()))))?;
    survey.print(&changes, Vec::new(), json)?;
    // A replica that cannot be rebuilt holds up no other.
    let outcome = if arguments.offline {
        survey.check_rebuilt(&changes).and_then(|()| check_led_logs(admin, arguments))
    } else {
        Ok(())
    };
    if arguments.dry_run {
        if !changes.is_empty() {
            note("Nothing was changed. Leave out --dry-run to carry this out.");
        }
        return outcome;
    }
    // The survey counts these moves as done, so an empty plan would claim too much.
    if moving(admin)?.keys().any(|at| !changes.is_empty() || survey.names.binary_search(at).is_ok()) {
        let failure = Failure::new("other partitions are being moved");
        return Err(failure.remedy("watch them with `corelane cluster moves --wait`, or end them with --cancel"));
    }
    if moves.is_empty() {
        return outcome;
    }
    arrivals.iter().try_for_each(|arrival| arrival.announce(admin))?;
    carry_out(admin, &moves, arguments)?;
    outcome?;
    if arguments.no_wait { Ok(()) } else { line(ARRIVED) }
}

/// The metadata does not show a refused log whose broker must stay its leader. Only that broker tells of it.
fn check_led_logs(admin: &mut Admin, arguments: &MoveArguments) -> Result<(), Failure> {
    let is_asked_for = |name: &String| arguments.topic.is_empty() || arguments.topic.contains(name);
    let found = operations::node_reports(admin).find_map(|report| {
        Some((report.node_id, report.usage.blocked.offline_logs.names.into_iter().find(is_asked_for)?))
    });
    let Some((id, topic)) = found else { return Ok(()) };
    Err(Failure::new(format!("broker {id} cannot use a log of topic {topic}, and no other replica can lead it"))
        .remedy("Keep its files, which may be the last copy. The broker's log names the cause and the repair."))
}

fn carry_out(admin: &mut Admin, moves: &[Move], arguments: &MoveArguments) -> Result<(), Failure> {
    if let Some(rate) = arguments.throttle {
        throttle::limit(admin, moves, rate)?;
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
    if arguments.throttle.is_some() {
        lift_throttles(admin)?;
    }
    check_arrival(admin, moves, &|at, id| {
        arguments.from.contains(&id) && (arguments.topic.is_empty() || arguments.topic.contains(&at.topic))
    })
}

/// Fails if a move was cancelled, or if a replica that `must_leave` was created meanwhile.
fn check_arrival(
    admin: &mut Admin,
    moves: &[Move],
    must_leave: &dyn Fn(&TopicPartition, i32) -> bool,
) -> Result<(), Failure> {
    let targets = moves.iter().map(|each| (&each.partition, each.to.iter().copied().collect_set())).collect_map();
    retry_for(PROPAGATION_MAX, || {
        let mut wrong = Vec::new();
        for topic in admin.topics(None)? {
            for each in &topic.partitions {
                let at = TopicPartition::new(topic.name.as_deref().unwrap_or_default(), each.partition_index.0);
                let replicas = numbers(&each.replica_nodes);
                let is_elsewhere = targets.get(&at).is_some_and(|to| *to != replicas.iter().copied().collect_set());
                if is_elsewhere || replicas.iter().any(|id| must_leave(&at, *id)) {
                    wrong.push(format!("{at} is on {}", listed(replicas)));
                }
            }
        }
        if wrong.is_empty() {
            return Ok(());
        }
        let count = counted(wrong.len(), "partition");
        wrong.truncate(NAMED_MAX);
        let failure = Failure::new(format!("{count} did not move: {}", wrong.join("; ")));
        Err(failure.remedy("A move was cancelled, or a partition is new. Start the move again."))
    })
}

pub(super) fn retry_for<T>(limit: Duration, mut attempt: impl FnMut() -> Result<T, Failure>) -> Result<T, Failure> {
    let begun = Instant::now();
    loop {
        match attempt() {
            Err(_) if begun.elapsed() < limit => std::thread::sleep(POLL_INTERVAL),
            result => return result,
        }
    }
}

fn listed(ids: impl IntoIterator<Item = i32>) -> String {
    ids.into_iter().map(|id| id.to_string()).collect::<Vec<_>>().join(", ")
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

/// Gives each broker the role that the arguments ask for.
fn survey(admin: &mut Admin, arguments: &MoveArguments) -> Result<Survey, Failure> {
    let mut survey = Survey::take(admin, Some(arguments.topic.as_slice()).filter(|names| !names.is_empty()))?;
    let roles = survey.nodes.iter().map(|node| (node.id.0, node.role)).collect_map();
    for id in &arguments.to {
        if roles.get(id).is_none_or(|role| *role == Role::Down) {
            let up = listed(roles.keys().copied().filter(|id| roles[id] != Role::Down));
            return Err(Failure::new(format!("--to {id}: there is no such broker; up are {up}")));
        }
        if arguments.from.contains(id) {
            return Err(Failure::of_usage(format!("broker {id} is in --from and in --to")));
        }
        if roles[id] == Role::Cordoned {
            let failure = Failure::new(format!("--to {id}: all directories of that broker are cordoned or offline"));
            return Err(failure.remedy("`corelane cluster log-dirs` shows them."));
        }
    }
    if let Some(id) = arguments.from.iter().find(|id| !roles.contains_key(id)) {
        let known = listed(roles.keys().copied());
        return Err(Failure::new(format!("--from {id}: there is no such broker; there are {known}")));
    }
    for (id, role) in roles {
        if arguments.from.contains(&id) {
            survey.set_role(NodeId(id), Role::Leaving);
        } else if role == Role::Active && !arguments.to.is_empty() && !arguments.to.contains(&id) {
            survey.set_role(NodeId(id), Role::Cordoned);
        }
    }
    Ok(survey)
}

/// Prints the moves in progress, waits for them, or cancels them.
pub(crate) fn moves(admin: &mut Admin, arguments: &MovesArguments, json: bool) -> Result<(), Failure> {
    let disks = read_disks(admin, arguments)?;
    let between_disks = DiskMove::running(&disks);
    if arguments.wait {
        let mut watched = Vec::new();
        for (partition, each) in moving(admin)? {
            watched.push(Move::running(partition, &each));
        }
        wait(admin)?;
        disk_moves::wait(admin, &between_disks)?;
        lift_throttles(admin)?;
        disk_moves::check_arrival(admin, &between_disks)?;
        check_arrival(admin, &watched, &|_, _| false)?;
        return line(ARRIVED);
    }
    let mut moving = with_progress(moving(admin)?, &disks);
    if arguments.cancel {
        // Kafka's brokers show no operations, and run none.
        let settings = operations::read(admin).unwrap_or_default();
        if Operations(&settings).rebuilding().is_some() {
            let failure = Failure::new("self-healing is rebuilding replicas, and would start its moves again");
            return Err(failure.remedy("Delete the setting corelane.self.healing.after.ms; that cancels them."));
        }
        if Operations(&settings).is_moving() {
            let failure = Failure::new("a balance or a removal is running, and would start its moves again");
            return Err(failure.remedy("Use `corelane cluster balance --cancel`, or `remove NODE --cancel`."));
        }
        let partitions: Vec<TopicPartition> =
            moving.iter().map(|each| TopicPartition::new(&each.topic, each.partition)).collect();
        let refused = reassign(admin, partitions.iter().map(|at| (at, None)))?;
        accepted(&refused)?;
        directories::cancel(admin, &between_disks)?;
        lift_throttles(admin)?;
        let count = partitions.iter().chain(between_disks.iter().map(|each| &each.at)).collect_set().len();
        let stay = if count == 1 { "stays where it was" } else { "stay where they were" };
        return line(format!("{} {stay}.", counted(count, "partition")));
    }
    moving.extend(between_disks.iter().map(Moving::between_disks));
    print_moves(moving, json)
}

/// `--wait` and `--cancel` give a slow broker its full time, because they go on to remove its throttle.
fn read_disks(admin: &mut Admin, arguments: &MovesArguments) -> Result<Disks, Failure> {
    let brokers = admin.brokers()?;
    let mut asked = Vec::new();
    for id in &brokers {
        if arguments.wait || arguments.cancel || admin.within(PROBE_TIMEOUT_MS, |admin| admin.answers(*id)) {
            asked.push(*id);
        }
    }
    let disks = Disks::read_from(admin, asked)?;
    for id in brokers.iter().filter(|id| !disks.directories.contains_key(id)) {
        note(format!("Broker {id} does not answer, so any moves between its disks are left out."));
    }
    Ok(disks)
}

pub(super) fn print_moves(moving: Vec<Moving>, json: bool) -> Result<(), Failure> {
    if json {
        return print_json(moving);
    }
    if moving.is_empty() {
        return line("Nothing is being moved.");
    }
    let ids = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let cells = |each: &Moving| {
        let copied = format!("{} of {}", in_mib(each.copied_bytes), in_mib(each.bytes));
        let [from, to] = match &each.log_dirs {
            Some(LogDirs { broker, from, to }) => [from, to].map(|path| format!("{broker}:{path}")),
            None => [ids(&each.removing), ids(&each.adding)],
        };
        vec![each.topic.clone(), each.partition.to_string(), from, to, copied]
    };
    let rows: Vec<Vec<String>> = moving.iter().map(cells).collect();
    table(&["TOPIC", "PARTITION", "FROM", "TO", "COPIED"], &[], &rows).iter().try_for_each(line)
}

fn with_progress(moving: BTreeMap<TopicPartition, OngoingPartitionReassignment>, disks: &Disks) -> Vec<Moving> {
    let progress = moving.into_iter().map(|(at, each)| {
        let there: Vec<i32> = each.replicas.iter().copied().filter(|id| !each.adding_replicas.contains(id)).collect();
        let size = disks.largest(&at, &there);
        let copied = each.adding_replicas.iter().map(|id| disks.largest(&at, &[*id]).min(size)).sum();
        Moving {
            topic: at.topic,
            partition: at.partition,
            bytes: size * each.adding_replicas.len() as u64,
            copied_bytes: copied,
            adding: each.adding_replicas,
            removing: each.removing_replicas,
            log_dirs: None,
        }
    });
    progress.collect()
}

/// Sums up the moves in progress. Returns `None` if there are none.
pub(super) fn progress(admin: &mut Admin) -> Result<Option<Progress>, Failure> {
    let moving = moving(admin)?;
    let disks = if moving.is_empty() { Disks::default() } else { Disks::read(admin)? };
    let moving = with_progress(moving, &disks);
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
    let mut last_report: Option<(Instant, Progress)> = None;
    let advice = "The moves go on, and their throttles stay. `corelane cluster moves --wait` watches them again.";
    while let Some(progress) = retry_for(OUTAGE_MAX, || progress(admin)).map_err(|failure| failure.remedy(advice))? {
        if last_report.as_ref().is_none_or(|(at, _)| at.elapsed() >= REPORT_INTERVAL) {
            line(progress.to_string())?;
            if last_report.is_some_and(|(_, before)| before == progress) {
                note("No progress. `corelane cluster status` shows brokers that are down, full disks and throttles.");
            }
            last_report = Some((Instant::now(), progress));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn lift_throttles(admin: &mut Admin) -> Result<(), Failure> {
    let topics = throttle::throttled_topics(admin)?;
    let brokers = admin.brokers()?.into_iter().map(|id| id.0).collect_set();
    throttle::lift(admin, &brokers, &topics)
}
