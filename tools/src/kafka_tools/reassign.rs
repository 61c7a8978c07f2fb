//! kafka-reassign-partitions.sh and kafka-leader-election.sh. A single node has no leaders to elect, but scripts
//! that call these tools still get the output that they expect.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Parser, ValueEnum};
use corelane_client::{ErrorCode, admin};
use corelane_control::planner::{Goal, Role};
use corelane_core::compact::CompactCollect;
use serde::{Deserialize, Serialize};

use super::failure_style::{exception, words};
use super::{Bootstrap, BootstrapOrControllers, java_list};
use crate::cluster::reassignment::directories::{self, DiskMove, name_directory};
use crate::cluster::reassignment::disks::Disks;
use crate::cluster::reassignment::plan::Survey;
use crate::cluster::reassignment::throttle::{self, Move, ReplacedRates};
use crate::cluster::reassignment::{self, moving};
use crate::support::admin::{Admin, CHANGE_TIMEOUT_MS, TopicPartition, numbers};
use crate::support::arguments::read_text;
use crate::support::failure::Failure;
use crate::support::output::line;

/// Move partitions to other brokers or disks.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
#[command(group(ArgGroup::new("action").required(true).args(["generate", "execute", "verify", "list", "cancel"])))]
pub(super) struct Reassign {
    #[command(flatten)]
    bootstrap: BootstrapOrControllers,
    /// Print a plan for --execute.
    #[arg(long, requires = "topics_to_move_json_file", requires = "broker_list")]
    generate: bool,
    /// Execute a plan.
    #[arg(long, requires = "reassignment_json_file")]
    execute: bool,
    /// Print the progress of a plan.
    #[arg(long, requires = "reassignment_json_file")]
    verify: bool,
    /// Print the ongoing reassignments.
    #[arg(long)]
    list: bool,
    /// Cancel the reassignments of a plan.
    #[arg(long, requires = "reassignment_json_file")]
    cancel: bool,
    /// {"topics": [{"topic": "orders"}], "version": 1}
    #[arg(long, value_name = "FILE")]
    topics_to_move_json_file: Option<PathBuf>,
    /// {"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [1]}]}
    #[arg(long, value_name = "FILE")]
    reassignment_json_file: Option<PathBuf>,
    /// Brokers to move to.
    #[arg(long, value_name = "ID,ID", value_delimiter = ',')]
    broker_list: Vec<i32>,
    /// Limit copying to this many bytes per second; --verify removes the throttle.
    #[arg(long, value_name = "BYTES")]
    throttle: Option<i64>,
    /// The same for moves between the data directories of a broker.
    #[arg(long, value_name = "BYTES")]
    replica_alter_log_dirs_throttle: Option<i64>,
    /// Ignore racks in --generate.
    #[arg(long)]
    disable_rack_aware: bool,
    /// With --verify or --cancel: leave throttles as they are.
    #[arg(long)]
    preserve_throttles: bool,
    /// Execute the plan although other reassignments are in progress.
    #[arg(long)]
    additional: bool,
    /// Without effect.
    #[arg(long, value_name = "MS")]
    timeout: Option<u64>,
}

#[derive(Deserialize)]
struct TopicsFile {
    #[serde(default = "only_version")]
    version: i32,
    topics: Vec<TopicName>,
}

#[derive(Deserialize)]
struct TopicName {
    topic: String,
}

#[derive(Deserialize, Serialize)]
struct Plan {
    #[serde(default = "only_version")]
    version: i32,
    partitions: Vec<PartitionAssignment>,
}

#[derive(Deserialize, Serialize)]
struct PartitionAssignment {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    log_dirs: Vec<String>,
}

impl PartitionAssignment {
    /// The brokers for which a directory is named.
    fn directories(&self) -> impl Iterator<Item = (i32, &str)> {
        let all = self.replicas.iter().copied().zip(self.log_dirs.iter().map(String::as_str));
        all.filter(|(_, path)| *path != "any")
    }

    /// A replica that is in another directory than the named one, and is not being moved.
    fn misplaced(&self, at: &TopicPartition, disks: &Disks) -> Option<DiskMove> {
        let resting = self.directories().filter(|(broker, _)| !disks.copies.contains_key(&(at.clone(), *broker)));
        let mut moves = resting.filter_map(|(broker, to)| DiskMove::new(disks, at, broker, to));
        moves.find(|each| Path::new(&each.from) != Path::new(&each.to))
    }
}

impl Plan {
    /// The replicas for which a directory is named.
    fn directories(&self) -> impl Iterator<Item = (TopicPartition, i32, &str)> {
        self.partitions.iter().flat_map(|each| {
            each.directories().map(|(broker, path)| (TopicPartition::new(&each.topic, each.partition), broker, path))
        })
    }
}

/// Tells brokers the directories of arriving replicas. Returns the moves of those that are there already.
fn prepare_directories(admin: &mut Admin, plan: &Plan, disks: &Disks) -> Result<Vec<DiskMove>, Failure> {
    let mut arriving = Vec::new();
    let mut moves = Vec::new();
    for wanted in &plan.partitions {
        let at = TopicPartition::new(&wanted.topic, wanted.partition);
        if ![0, wanted.replicas.len()].contains(&wanted.log_dirs.len()) {
            return Err(Failure::new(format!("replicas and log_dirs of {at} differ in length"))
                .remedy("Write one entry for each replica, or leave log_dirs out."));
        }
        for (broker, to) in wanted.directories() {
            let is_moving = disks.copies.contains_key(&(at.clone(), broker));
            match DiskMove::new(disks, &at, broker, to) {
                Some(each) if is_moving || Path::new(&each.from) != Path::new(to) => moves.push(each),
                Some(_) => {}
                None => arriving.push((at.clone(), broker, to)),
            }
        }
    }
    directories::check(admin, disks, &moves)?;
    arriving.iter().try_for_each(|(at, broker, to)| name_directory(admin, at, *broker, to))?;
    Ok(moves)
}

/// As in Kafka, the throttle covers the running reassignments too, because it replaces the lists of their topics.
fn limit_replication(admin: &mut Admin, plan: &Plan, current: &Plan, rate: u64) -> Result<(), Failure> {
    let running = moving(admin)?;
    let mut moves = Vec::new();
    for (partition, each) in &running {
        moves.push(Move::running(partition.clone(), each));
    }
    for (wanted, there) in plan.partitions.iter().zip(&current.partitions) {
        let partition = TopicPartition::new(&wanted.topic, wanted.partition);
        let from = match running.get(&partition) {
            Some(each) => Move::running(partition.clone(), each).from,
            None => there.replicas.clone(),
        };
        moves.push(Move { partition, from, to: wanted.replicas.clone() });
    }
    throttle::limit(admin, &moves, rate)?;
    line(format!("The inter-broker throttle limit was set to {rate} B/s"))
}

/// The moves in progress of the replicas for which a plan names a directory.
fn running_moves(plan: &Plan, disks: &Disks) -> Vec<DiskMove> {
    let running = |(at, broker, _): (TopicPartition, i32, &str)| {
        DiskMove::new(disks, &at, broker, &disks.copies.get(&(at.clone(), broker))?.log_dir)
    };
    plan.directories().filter_map(running).collect()
}

fn print_replica_states(plan: &Plan, disks: &Disks) -> Result<(), Failure> {
    for (at, broker, to) in plan.directories() {
        let key = (at.clone(), broker);
        let is_target = |path: &str| Path::new(path) == Path::new(to);
        line(match (disks.replicas.get(&key).map(|it| &it.log_dir), disks.copies.get(&key).map(|it| &it.log_dir)) {
            (None, _) => format!("Partition {at} cannot be found in any live log directory on broker {broker}."),
            (_, Some(copy)) if is_target(copy) => {
                format!("Reassignment of replica {at}-{broker} is still in progress.")
            }
            (_, Some(copy)) => {
                format!("Partition {at} on broker {broker} is being moved to log dir {copy} instead of {to}.")
            }
            (Some(now), None) if is_target(now) => {
                format!("Reassignment of replica {at}-{broker} completed successfully.")
            }
            (Some(now), None) => {
                format!("Partition {at} on broker {broker} is not being moved from log dir {now} to {to}.")
            }
        })?;
    }
    Ok(())
}

fn read_json<T: serde::de::DeserializeOwned>(path: Option<&Path>) -> Result<T, Failure> {
    let path = path.unwrap_or(Path::new(""));
    let wrong = |failure: Failure| failure.during(&path.display().to_string());
    serde_json::from_str(&read_text(path)?).map_err(|error| wrong(Failure::new(error.to_string())))
}

/// The version of the files.
fn only_version() -> i32 {
    1
}

fn check_version(version: i32) -> Result<(), Failure> {
    if version == only_version() { Ok(()) } else { refuse(&format!("Not supported version field value {version}")) }
}

/// Kafka's tool prints its refusals on the standard output.
fn refuse(why: &str) -> Result<(), Failure> {
    line(format!("Error: {why}"))?;
    Err(Failure::new(why))
}

/// The items that occur more than once, if there are any.
fn duplicates<T: Ord + ToString>(items: &[T]) -> Option<Vec<String>> {
    let mut seen = BTreeSet::new();
    let repeated = items.iter().filter(|item| !seen.insert(*item)).collect_set();
    (!repeated.is_empty()).then(|| repeated.into_iter().map(T::to_string).collect())
}

fn write_json(plan: &Plan) -> Result<(), Failure> {
    line(serde_json::to_string(plan).map_err(|error| Failure::new(error.to_string()))?)
}

fn plan_partitions(plan: &Plan) -> Vec<TopicPartition> {
    plan.partitions.iter().map(|assignment| TopicPartition::new(&assignment.topic, assignment.partition)).collect()
}

impl Reassign {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let needs_brokers = !(self.list || (self.cancel && self.preserve_throttles));
        if needs_brokers && self.bootstrap.names_controllers() {
            return Err(Failure::new("--bootstrap-controller serves --list, and --cancel with --preserve-throttles")
                .remedy("Use --bootstrap-server."));
        }
        let admin = &mut self.bootstrap.admin()?;
        if self.list {
            return list(admin);
        }
        if self.generate {
            return self.generate(admin);
        }
        let plan: Plan = read_json(self.reassignment_json_file.as_deref())?;
        check_version(plan.version)?;
        match () {
            () if self.execute => self.execute(admin, &plan),
            () if self.verify => self.verify(admin, &plan),
            () => self.cancel(admin, &plan),
        }
    }

    fn execute(&self, admin: &mut Admin, plan: &Plan) -> Result<(), Failure> {
        let partitions = plan_partitions(plan);
        if partitions.is_empty() {
            return refuse("Partition reassignment list cannot be empty");
        }
        if let Some(twice) = duplicates(&partitions) {
            return refuse(&format!("Partition reassignment contains duplicate topic partitions: {}", twice.join(",")));
        }
        let there: Vec<i32> = admin.brokers()?.into_iter().map(|node| node.0).collect();
        let mut wanted = plan.partitions.iter().flat_map(|assignment| &assignment.replicas);
        if let Some(id) = wanted.find(|id| !there.contains(id)) {
            line(format!("Error: Unknown broker id {id}"))?;
            return Err(Failure::new(format!("there is no broker {id}; there are {there:?}")));
        }
        if !self.additional && !moving(admin)?.is_empty() {
            let why = "Cannot execute because there is an existing partition assignment.  Use --additional to override this \
                       and create a new partition assignment in addition to the existing one. The --additional flag can also \
                       be used to change the throttle by resubmitting the current reassignment.";
            line(format!("Error: {why}"))?;
            return Err(Failure::new("partitions are being moved already; --additional moves these too"));
        }
        let (current, disks) = current(admin, &partitions)?;
        Self::check_replicas(plan, &current)?;
        let disk_moves = prepare_directories(admin, plan, &disks)?;
        line("Current partition replica assignment\n")?;
        write_json(&current)?;
        line("\nSave this to use as the --reassignment-json-file option during rollback")?;
        let rate = self.throttle.and_then(|rate| u64::try_from(rate).ok());
        let disk_rate = self.replica_alter_log_dirs_throttle.and_then(|rate| u64::try_from(rate).ok());
        if rate.or(disk_rate).is_some() {
            line(
                "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is \
                 removed.",
            )?;
        }
        let mut rates = ReplacedRates::default();
        let mut begun = 0;
        let mut start = || -> Result<(), Failure> {
            for broker in plan.directories().map(|(_, broker, _)| broker).collect_set() {
                rates.replace(admin, broker, disk_rate)?;
            }
            // Order: a refused directory must leave no throttle between brokers.
            directories::start(admin, &disk_moves)?;
            begun = disk_moves.len();
            if let Some(rate) = rate {
                limit_replication(admin, plan, &current, rate)?;
            }
            if let Some(rate) = disk_rate {
                line(format!("The replica-alter-dir throttle limit was set to {rate} B/s"))?;
            }
            let replicas = plan.partitions.iter().map(|assignment| Some(assignment.replicas.clone()));
            reassign(admin, partitions.iter().cloned().zip(replicas), "reassigning")
        };
        if let Err(failure) = start() {
            directories::undo(admin, &disk_moves[..begun]);
            let _refusal_matters_more = rates.restore(admin);
            return Err(failure);
        }
        let (plural, names) = names(&partitions);
        line(format!("Successfully started partition reassignment{plural} for {names}"))?;
        disk_moves.iter().try_for_each(|DiskMove { at, broker, to, .. }| {
            line(format!("Successfully started moving log directory to {to} for replica {at} with broker {broker} "))
        })
    }

    /// The controller would refuse only the wrong partitions, and move the others.
    fn check_replicas(plan: &Plan, current: &Plan) -> Result<(), Failure> {
        for (PartitionAssignment { topic, partition, replicas, .. }, there) in
            plan.partitions.iter().zip(&current.partitions)
        {
            let why = if there.replicas.is_empty() {
                "there is no such partition"
            } else if replicas.is_empty() {
                "its list of replicas cannot be empty"
            } else if duplicates(replicas).is_some() {
                "its list of replicas names a broker twice"
            } else {
                continue;
            };
            line(format!("Error: Error reassigning partition(s):\n{topic}-{partition}: {why}"))?;
            return Err(Failure::new(format!("{topic}-{partition}: {why}")).remedy("Correct the plan."));
        }
        Ok(())
    }

    fn verify(&self, admin: &mut Admin, plan: &Plan) -> Result<(), Failure> {
        line("Status of partition reassignment:")?;
        let moving = moving(admin)?;
        let (now, disks) = current(admin, &plan_partitions(plan))?;
        let mut outcome = Ok(());
        for (wanted, found) in plan.partitions.iter().zip(&now.partitions) {
            let at = TopicPartition::new(&wanted.topic, wanted.partition);
            if moving.contains_key(&at) {
                line(format!("Reassignment of partition {at} is still in progress."))?;
            } else if let Some(DiskMove { broker, from, to, .. }) = wanted.misplaced(&at, &disks) {
                line(format!("Partition {at} on broker {broker} is in log dir {from} rather than {to}."))?;
                outcome = Err(Failure::new(format!("{at} is not being moved to {to} of broker {broker}"))
                    .remedy("Run --execute. If a move was given up, that broker's log names the cause."));
            } else if wanted.replicas == found.replicas {
                line(format!("Reassignment of partition {at} is completed."))?;
            } else {
                let (wanted, found) = (ids(&wanted.replicas), ids(&found.replicas));
                line(format!(
                    "There is no active reassignment of partition {at}, but replica set is {found} rather than {wanted}."
                ))?;
            }
        }
        print_replica_states(plan, &disks)?;
        if moving.is_empty() && running_moves(plan, &disks).is_empty() && !self.preserve_throttles {
            clear_throttles(admin, plan)?;
        }
        outcome
    }

    fn cancel(&self, admin: &mut Admin, plan: &Plan) -> Result<(), Failure> {
        let moving = moving(admin)?;
        let moved: Vec<TopicPartition> =
            plan_partitions(plan).into_iter().filter(|at| moving.contains_key(at)).collect();
        if moved.is_empty() {
            line("None of the specified partition reassignments are active.")?;
        } else {
            reassign(admin, moved.iter().map(|at| (at.clone(), None)), "cancelling")?;
            let (plural, names) = names(&moved);
            line(format!("Successfully cancelled partition reassignment{plural} for: {names}"))?;
        }
        // Only brokers know their disks.
        let asks_brokers = plan.directories().next().is_some() && !self.bootstrap.names_controllers();
        let disk_moves = if asks_brokers { running_moves(plan, &Disks::read(admin)?) } else { Vec::new() };
        directories::cancel(admin, &disk_moves)?;
        for DiskMove { at, broker, from, .. } in &disk_moves {
            line(format!("Successfully cancelled the move of replica {at}-{broker}; it stays in {from}"))?;
        }
        if disk_moves.is_empty() {
            line("None of the specified partition moves are active.")?;
        }
        if self.preserve_throttles { Ok(()) } else { clear_throttles(admin, plan) }
    }

    fn generate(&self, admin: &mut Admin) -> Result<(), Failure> {
        let wanted: TopicsFile = read_json(self.topics_to_move_json_file.as_deref())?;
        check_version(wanted.version)?;
        let names: Vec<String> = wanted.topics.into_iter().map(|each| each.topic).collect();
        if let Some(twice) = duplicates(&self.broker_list) {
            return refuse(&format!("Broker list contains duplicate entries: {}", java_list(twice)));
        }
        if let Some(twice) = duplicates(&names) {
            return refuse(&format!("List of topics to reassign contains duplicate entries: {}", java_list(twice)));
        }
        let there: Vec<i32> = admin.brokers()?.into_iter().map(|node| node.0).collect();
        let targets: Vec<i32> = self.broker_list.iter().copied().filter(|id| there.contains(id)).collect();
        let partitions = admin.partitions_of(&names)?;
        let (current, _) = current(admin, &partitions)?;
        if targets.is_empty() {
            return Err(Failure::new(format!("--broker-list: none of these brokers is there; there are {there:?}")));
        }
        let mut survey = Survey::take(admin, Some(&names))?;
        for id in Vec::from_iter(survey.nodes.iter().map(|node| node.id).filter(|id| !targets.contains(&id.0))) {
            survey.set_role(id, Role::Leaving);
        }
        if self.disable_rack_aware {
            survey.nodes.iter_mut().for_each(|node| node.rack = None);
        }
        let planned = survey.targets(Goal::Balance).map_err(|failure| failure.during("--broker-list"))?;
        let proposed = survey.names.iter().zip(&survey.partitions).map(|(at, before)| {
            let replicas = planned.get(at).cloned().unwrap_or_else(|| numbers(&before.replicas));
            let log_dirs = vec!["any".to_owned(); replicas.len()];
            PartitionAssignment { topic: at.topic.clone(), partition: at.partition, replicas, log_dirs }
        });
        let proposed = Plan { version: 1, partitions: proposed.collect() };
        line("Current partition replica assignment")?;
        write_json(&current)?;
        line("\nProposed partition reassignment configuration")?;
        write_json(&proposed)
    }
}

/// The current assignment of these partitions.
fn current(admin: &mut Admin, partitions: &[TopicPartition]) -> Result<(Plan, Disks), Failure> {
    let names = partitions.iter().map(|at| at.topic.clone()).collect_set();
    let mut replicas = BTreeMap::new();
    for topic in admin.topics(Some(&names.into_iter().collect::<Vec<_>>()))? {
        let name = topic.name.as_deref().unwrap_or_default();
        for each in topic.partitions {
            replicas.insert(TopicPartition::new(name, each.partition_index.0), numbers(&each.replica_nodes));
        }
    }
    let disks = Disks::read(admin)?;
    let stored = &disks.replicas;
    let assignment = |at: &TopicPartition| {
        let replicas = replicas.get(at).cloned().unwrap_or_default();
        let log_dir = |node: &i32| {
            stored.get(&(at.clone(), *node)).map_or_else(|| "any".to_owned(), |replica| replica.log_dir.clone())
        };
        let log_dirs = replicas.iter().map(log_dir).collect();
        PartitionAssignment { topic: at.topic.clone(), partition: at.partition, replicas, log_dirs }
    };
    Ok((Plan { version: 1, partitions: partitions.iter().map(assignment).collect() }, disks))
}

fn list(admin: &mut Admin) -> Result<(), Failure> {
    let moving = moving(admin)?;
    if moving.is_empty() {
        return line("No partition reassignments found.");
    }
    line("Current partition reassignments:")?;
    for (at, each) in moving {
        let changed = |what: &str, replicas: &[i32]| match replicas {
            [] => String::new(),
            replicas => format!(" {what}: {}.", ids(replicas)),
        };
        let (added, removed) = (changed("adding", &each.adding_replicas), changed("removing", &each.removing_replicas));
        line(format!("{at}: replicas: {}.{added}{removed}", ids(&each.replicas)))?;
    }
    Ok(())
}

fn ids(ids: &[i32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Returns the plural suffix for these partitions, and their names.
fn names(partitions: &[TopicPartition]) -> (&'static str, String) {
    let names: Vec<String> = partitions.iter().map(ToString::to_string).collect();
    (if names.len() == 1 { "" } else { "s" }, names.join(","))
}

/// Starts or cancels reassignments, and reports errors as Kafka's tool does.
fn reassign(
    admin: &mut Admin,
    wanted: impl IntoIterator<Item = (TopicPartition, Option<Vec<i32>>)>,
    what: &str,
) -> Result<(), Failure> {
    let wanted: Vec<_> = wanted.into_iter().collect();
    let refused = reassignment::reassign(admin, wanted.iter().map(|(at, replicas)| (at, replicas.clone())))?;
    if refused.is_empty() {
        return Ok(());
    }
    let refused: Vec<String> = refused.iter().map(|error| error.prefixed(&words(error.code, &error.message))).collect();
    let refused = refused.join("\n");
    line(format!("Error: Error {what} partition(s):\n{refused}"))?;
    Err(Failure::new(refused))
}

/// Removes the throttles of all brokers and of the plan's topics, as Kafka's tool does.
fn clear_throttles(admin: &mut Admin, plan: &Plan) -> Result<(), Failure> {
    let named = plan.partitions.iter().flat_map(|assignment| assignment.replicas.iter().copied());
    let brokers = admin.brokers()?.into_iter().map(|id| id.0).chain(named).collect_set();
    let topics = plan.partitions.iter().map(|assignment| assignment.topic.clone()).collect_set();
    throttle::lift(admin, &brokers, &topics)?;
    let plural = |count: usize| if count == 1 { "" } else { "s" };
    let ids = ids(&brokers.iter().copied().collect::<Vec<_>>());
    line(format!("Clearing broker-level throttles on broker{} {ids}", plural(brokers.len())))?;
    let names = topics.iter().cloned().collect::<Vec<_>>().join(",");
    line(format!("Clearing topic-level throttles on topic{} {names}", plural(topics.len())))
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Election {
    Preferred,
    Unclean,
}

/// Give partitions another leader.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
#[command(group(ArgGroup::new("of").required(true).args(["all_topic_partitions", "topic", "path_to_json_file"])))]
pub(super) struct LeaderElection {
    #[command(flatten)]
    bootstrap: Bootstrap,
    /// Elect the preferred replica, or with unclean any replica if none is in sync.
    #[arg(long, value_enum, value_name = "TYPE", ignore_case = true)]
    election_type: Election,
    /// All partitions.
    #[arg(long)]
    all_topic_partitions: bool,
    /// A topic; requires --partition.
    #[arg(long, value_name = "TOPIC", requires = "partition")]
    topic: Option<String>,
    /// The partition.
    #[arg(long, value_name = "NUMBER", requires = "topic")]
    partition: Option<i32>,
    /// {"partitions": [{"topic": "orders", "partition": 0}]}
    #[arg(long, value_name = "FILE")]
    path_to_json_file: Option<PathBuf>,
}

#[derive(Deserialize)]
struct PartitionsFile {
    partitions: Vec<PartitionName>,
}

#[derive(Deserialize)]
struct PartitionName {
    topic: String,
    partition: i32,
}

impl LeaderElection {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let wanted: Option<Vec<TopicPartition>> = match (&self.topic, self.partition, &self.path_to_json_file) {
            (Some(topic), Some(partition), _) => Some(vec![TopicPartition::new(topic, partition)]),
            (_, _, Some(path)) => {
                let file: PartitionsFile = read_json(Some(path))?;
                Some(file.partitions.iter().map(|each| TopicPartition::new(&each.topic, each.partition)).collect())
            }
            _ => None,
        };
        if let Some(twice) = wanted.as_deref().and_then(duplicates) {
            let twice = java_list(twice);
            return Err(Failure::new(format!("Replica election data contains duplicate partitions: {twice}")));
        }
        let named = wanted.as_ref().map(|all| all.iter().map(TopicPartition::as_pair).collect());
        let request = admin::elect_leaders(self.election_type as i8, named, CHANGE_TIMEOUT_MS).once();
        let response = self.bootstrap.admin()?.run(request)?;
        if !response.error_code.is_none() {
            let code = response.error_code;
            return Err(Failure::new(format!("{} ({})", code.message(), code.name())));
        }
        let (mut elected, mut unneeded, mut failed) = (Vec::new(), Vec::new(), 0);
        let kind = format!("{:?}", self.election_type).to_uppercase();
        for topic in &response.replica_election_results {
            for each in &topic.partition_result {
                let at = TopicPartition::new(&topic.topic, each.partition_id).to_string();
                match each.error_code {
                    ErrorCode::NONE => elected.push(at),
                    ErrorCode::ELECTION_NOT_NEEDED => unneeded.push(at),
                    code => {
                        let why = words(code, each.error_message.as_deref().unwrap_or_default());
                        let why = format!("{}: {why}", exception(code));
                        line(format!("Error completing leader election ({kind}) for partition: {at}: {why}"))?;
                        failed += 1;
                    }
                }
            }
        }
        if !elected.is_empty() {
            let partitions = elected.join(", ");
            line(format!("Successfully completed leader election ({kind}) for partitions {partitions}"))?;
        }
        // With --all-topic-partitions, only partitions whose leader changed are printed.
        if !unneeded.is_empty() && wanted.is_some() {
            line(format!("Valid replica already elected for partitions {}", unneeded.join(", ")))?;
        }
        match failed {
            0 => Ok(()),
            failed => Err(Failure::new(format!("{failed} replica(s) could not be elected"))),
        }
    }
}
