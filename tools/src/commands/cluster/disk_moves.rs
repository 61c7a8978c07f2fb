//! The part of `corelane cluster move` and `moves` for moves between the disks of one broker.

use std::time::Instant;

use corelane_client::{Destination, admin};
use corelane_core::base::NodeId;

use super::moves::{
    ARRIVED, MoveArguments, Moving, OUTAGE_MAX, POLL_INTERVAL, REPORT_INTERVAL, print_moves, retry_for,
};
use crate::cluster::reassignment::directories::{self, DiskMove, is_same};
use crate::cluster::reassignment::disks::Disks;
use crate::cluster::reassignment::plan::in_mib;
use crate::cluster::reassignment::throttle::{LOG_DIR_RATE, ReplacedRates};
use crate::support::admin::{Admin, TopicPartition};
use crate::support::failure::Failure;
use crate::support::output::{counted, line, note};

/// Moves the chosen replicas of a broker to one of its data directories.
pub(super) fn run(
    admin: &mut Admin,
    arguments: &MoveArguments,
    broker: i32,
    to: &str,
    json: bool,
) -> Result<(), Failure> {
    let moves = plan(admin, arguments, broker, to)?;
    print_moves(moves.iter().map(Moving::between_disks).collect(), json)?;
    if moves.is_empty() {
        return Ok(());
    }
    if arguments.dry_run {
        note("Nothing was changed. Leave out --dry-run to carry this out.");
        return Ok(());
    }
    let mut rates = ReplacedRates::default();
    rates.replace(admin, broker, arguments.throttle)?;
    let started = directories::start(admin, &moves);
    if started.is_ok() {
        note("`corelane cluster moves` shows the moves. With --wait or --cancel, it also takes a throttle away.");
        if let Some((_, Some(rate))) = rates.0.first() {
            note(format!("Broker {broker} had {LOG_DIR_RATE}={rate}. After --no-wait or Ctrl-C, set it again."));
        }
        if arguments.no_wait {
            return Ok(());
        }
        wait(admin, &moves)?;
    }
    rates.restore(admin)?;
    started?;
    check_arrival(admin, &moves)?;
    line(ARRIVED)
}

fn plan(admin: &mut Admin, arguments: &MoveArguments, broker: i32, to: &str) -> Result<Vec<DiskMove>, Failure> {
    if !admin.brokers()?.contains(&NodeId(broker)) {
        let failure = Failure::new(format!("--broker {broker}: there is no such broker, or it is down"));
        return Err(failure.remedy("`corelane cluster describe` lists the brokers."));
    }
    if !arguments.topic.is_empty() {
        admin.partitions_of(&arguments.topic)?;
    }
    let disks = Disks::read_from(admin, vec![NodeId(broker)])?;
    let known = admin.run(admin::describe_log_dirs(Destination::Node(NodeId(broker)), Some(Vec::new())))?.results;
    let from = arguments.from_dir.as_deref();
    if let Some(path) = from.into_iter().chain([to]).find(|path| !known.iter().any(|it| is_same(&it.log_dir, path))) {
        let failure = Failure::new(format!("{path} is not in log.dirs of broker {broker}"));
        return Err(failure.remedy("`corelane cluster log-dirs` lists the directories."));
    }
    if let Some(failed) = disks.unlisted(broker).find(|path| from.is_none_or(|from| is_same(path, from))) {
        check_listed(admin, &disks, &arguments.topic, broker, failed)?;
    }
    let own = disks.replicas.keys().filter(|(_, id)| *id == broker);
    let mut moves: Vec<DiskMove> = own.filter_map(|(at, _)| DiskMove::new(&disks, at, broker, to)).collect();
    moves.retain(|each| {
        !is_same(&each.from, to)
            && from.is_none_or(|from| is_same(&each.from, from))
            && (arguments.topic.is_empty() || arguments.topic.contains(&each.at.topic))
    });
    directories::check(admin, &disks, &moves)?;
    Ok(moves)
}

/// Fails if the broker has replicas of these topics that may lie in its `failed` directory.
fn check_listed(admin: &mut Admin, disks: &Disks, topics: &[String], broker: i32, failed: &str) -> Result<(), Failure> {
    for topic in admin.topics(Some(topics).filter(|names| !names.is_empty()))? {
        for each in topic.partitions.iter().filter(|each| each.replica_nodes.contains(&NodeId(broker))) {
            let at = TopicPartition::new(topic.name.as_deref().unwrap_or_default(), each.partition_index.0);
            if !disks.replicas.contains_key(&(at.clone(), broker)) {
                return Err(on_failed_disk(&at, broker, failed));
            }
        }
    }
    Ok(())
}

fn on_failed_disk(at: &TopicPartition, broker: i32, path: &str) -> Failure {
    Failure::new(format!("{at} cannot be moved: {path} of broker {broker} has failed or is read-only")).remedy(
        "`corelane cluster move --offline` rebuilds its replicas from other brokers. If there is no other replica, \
         stop the broker, copy that whole directory to a new disk, and name the copy in log.dirs instead.",
    )
}

/// Reads the disks once all brokers of these moves answer.
fn read_disks(admin: &mut Admin, moves: &[DiskMove]) -> Result<Disks, Failure> {
    retry_for(OUTAGE_MAX, || {
        let mut brokers = admin.brokers()?;
        brokers.retain(|id| moves.iter().any(|each| each.broker == id.0));
        let disks = Disks::read_from(admin, brokers)?;
        match moves.iter().find(|each| !disks.directories.contains_key(&NodeId(each.broker))) {
            Some(each) => Err(Failure::new(format!("broker {} does not answer", each.broker))
                .remedy("Any throttle stays. `corelane cluster moves --wait` watches the moves again.")),
            None => Ok(disks),
        }
    })
}

/// Prints progress until these moves have ended.
pub(super) fn wait(admin: &mut Admin, moves: &[DiskMove]) -> Result<(), Failure> {
    let mut reported_at: Option<Instant> = None;
    loop {
        let disks = read_disks(admin, moves)?;
        let running = moves.iter().filter(|each| disks.copies.contains_key(&(each.at.clone(), each.broker)));
        let running = Vec::from_iter(running.filter_map(|each| DiskMove::new(&disks, &each.at, each.broker, &each.to)));
        if running.is_empty() {
            return Ok(());
        }
        if reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
            let left = in_mib(running.iter().map(|each| each.bytes - each.copied_bytes).sum());
            line(format!("Moving {} between disks, {left} left", counted(running.len(), "replica")))?;
            reported_at = Some(Instant::now());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Fails if one of these moves was cancelled or given up.
pub(super) fn check_arrival(admin: &mut Admin, moves: &[DiskMove]) -> Result<(), Failure> {
    let disks = read_disks(admin, moves)?;
    for each in moves.iter().filter(|each| !disks.replicas.contains_key(&(each.at.clone(), each.broker))) {
        if let Some(path) = disks.unlisted(each.broker).find(|it| is_same(it, &each.from) || is_same(it, &each.to)) {
            return Err(on_failed_disk(&each.at, each.broker, path));
        }
    }
    let now = moves.iter().filter_map(|each| DiskMove::new(&disks, &each.at, each.broker, &each.to));
    let mut wrong = now.filter(|each| !is_same(&each.from, &each.to));
    let Some(DiskMove { at, broker, from, .. }) = wrong.next() else { return Ok(()) };
    let count = counted(wrong.count() + 1, "replica");
    Err(Failure::new(format!("{count} did not move: {at} is in {from} of broker {broker}"))
        .remedy("The move was cancelled, or that broker's log names the cause. Start it again."))
}
