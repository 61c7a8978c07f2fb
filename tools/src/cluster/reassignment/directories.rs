//! Chooses the data directories of replicas, by AlterReplicaLogDirs.

use std::path::Path;

use corelane_client::{Destination, ErrorCode};
use corelane_core::base::NodeId;
use corelane_core::config::FLOOR_SETTING;
use corelane_core::limits::MOVE_MARGIN_BYTES;
use corelane_core::protocol::messages::AlterReplicaLogDirsRequest;
use corelane_core::protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};

use super::disks::Disks;
use crate::cluster::settings;
use crate::support::admin::{Admin, TopicPartition};
use crate::support::failure::Failure;

/// The move of a replica between two data directories of its broker.
pub(crate) struct DiskMove {
    pub(crate) at: TopicPartition,
    pub(crate) broker: i32,
    pub(crate) from: String,
    pub(crate) to: String,
    /// The target of the move that the replica has already, or else `from`.
    earlier: String,
    pub(crate) copied_bytes: u64,
    pub(crate) bytes: u64,
}

impl DiskMove {
    /// `None` if the broker has not listed the replica.
    pub(crate) fn new(disks: &Disks, at: &TopicPartition, broker: i32, to: &str) -> Option<Self> {
        let key = (at.clone(), broker);
        let replica = disks.replicas.get(&key)?;
        let copied_bytes = disks.copies.get(&key).map_or(0, |copy| copy.bytes.min(replica.bytes));
        let from = replica.log_dir.clone();
        let earlier = disks.copies.get(&key).unwrap_or(replica).log_dir.clone();
        Some(Self { at: key.0, broker, from, to: to.to_owned(), earlier, copied_bytes, bytes: replica.bytes })
    }

    /// The moves that run or wait for their turn.
    pub(crate) fn running(disks: &Disks) -> Vec<Self> {
        disks.copies.iter().filter_map(|((at, broker), copy)| Self::new(disks, at, *broker, &copy.log_dir)).collect()
    }

    /// Whether it neither repeats nor cancels a move.
    fn is_new(&self) -> bool {
        !is_same(&self.to, &self.earlier) && !is_same(&self.to, &self.from)
    }

    fn send(&self, admin: &mut Admin, path: &str) -> Result<(), Failure> {
        match alter(admin, &self.at, self.broker, path)? {
            ErrorCode::NONE => Ok(()),
            code => Err(refusal(&self.at, self.broker, path, reason(code))),
        }
    }
}

pub(crate) fn is_same(one: &str, other: &str) -> bool {
    Path::new(one) == Path::new(other)
}

/// Fails if a broker would refuse one of the moves. A small log may have arrived before its move can be taken back.
pub(crate) fn check(admin: &mut Admin, disks: &Disks, moves: &[DiskMove]) -> Result<(), Failure> {
    for (node, directories) in &disks.directories {
        let mut own = moves.iter().filter(|each| each.broker == node.0 && each.is_new()).peekable();
        if own.peek().is_none() {
            continue;
        }
        // The user may lack DescribeConfigs. The broker checks again.
        let told = settings::of_broker(admin, *node, &[FLOOR_SETTING]).unwrap_or_default();
        let mut needed_bytes = vec![MOVE_MARGIN_BYTES; directories.len()];
        for each in own {
            let code = match directories.iter().position(|it| is_same(&it.path, &each.to)) {
                Some(place) => {
                    needed_bytes[place] = needed_bytes[place].saturating_add(each.bytes);
                    directories[place].answer_to_moves(needed_bytes[place], told.text(FLOOR_SETTING))
                }
                None => ErrorCode::LOG_DIR_NOT_FOUND,
            };
            if !code.is_none() {
                return Err(refusal(&each.at, each.broker, &each.to, reason(code)));
            }
        }
    }
    Ok(())
}

/// Starts the moves. If one is refused, the earlier ones are taken back.
pub(crate) fn start(admin: &mut Admin, moves: &[DiskMove]) -> Result<(), Failure> {
    for (index, each) in moves.iter().enumerate() {
        if let Err(failure) = each.send(admin, &each.to) {
            undo(admin, &moves[..index]);
            return Err(failure);
        }
    }
    Ok(())
}

/// Takes back a [`start`]. Moves that ran before it go on.
pub(crate) fn undo(admin: &mut Admin, moves: &[DiskMove]) {
    for each in moves.iter().rev() {
        let _refusal_matters_more = each.send(admin, &each.earlier);
    }
}

/// Tries all moves, the last first, so that no waiting one begins meanwhile.
pub(crate) fn cancel(admin: &mut Admin, moves: &[DiskMove]) -> Result<(), Failure> {
    let mut outcome = Ok(());
    for each in moves.iter().rev() {
        outcome = outcome.and(each.send(admin, &each.from));
    }
    outcome
}

/// Tells a broker the directory of a replica that is still to come.
pub(crate) fn name_directory(admin: &mut Admin, at: &TopicPartition, broker: i32, path: &str) -> Result<(), Failure> {
    match alter(admin, at, broker, path)? {
        ErrorCode::NONE | ErrorCode::REPLICA_NOT_AVAILABLE => Ok(()),
        code => Err(refusal(at, broker, path, reason(code))),
    }
}

fn alter(admin: &mut Admin, at: &TopicPartition, broker: i32, path: &str) -> Result<ErrorCode, Failure> {
    let topics = vec![AlterReplicaLogDirTopic { name: at.topic.clone().into(), partitions: vec![at.partition] }];
    let dirs = vec![AlterReplicaLogDir { path: path.to_owned().into(), topics }];
    let results = admin.call(Destination::Node(NodeId(broker)), AlterReplicaLogDirsRequest { dirs })?.results;
    let result = results.first().and_then(|topic| topic.partitions.first());
    Ok(result.map_or(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, |it| it.error_code))
}

fn reason(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::LOG_DIR_NOT_FOUND => "that is not in its log.dirs",
        ErrorCode::INVALID_REPLICA_ASSIGNMENT => "that directory is cordoned",
        ErrorCode::KAFKA_STORAGE_ERROR => "that directory lacks free space or has failed, or the log is offline",
        code => code.name(),
    }
}

fn refusal(at: &TopicPartition, broker: i32, path: &str, why: &str) -> Failure {
    Failure::new(format!("{at} cannot be put into {path} of broker {broker}: {why}"))
        .remedy("Name another directory, or \"any\" in a plan's log_dirs. `corelane cluster log-dirs` lists them.")
}
