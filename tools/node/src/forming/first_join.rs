//! The part of a node's first join that runs beside the broker: it wins the node id, and then perhaps a vote.
//!
//! Two voters are less available than one. So the second node waits until a third has caught up too, and then each adds
//! itself. A node that finds three voters stays an observer. Either outcome ends the join for good, so a voter that an
//! administrator removes stays removed.
//!
//! AddRaftVoter has no condition, so two newcomers can both get the last seat. Each looks at the result, and withdraws
//! from a set that is too large. If both do, they ask again in turn.

use std::collections::BTreeSet;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use corelane_client::Address;
use corelane_core::base::{NodeId, Uuid};
use corelane_core::compact::CompactCollect;
use corelane_core::config::BrokerConfig;
use corelane_core::protocol::messages::describe_quorum_response::PartitionData as QuorumState;
use corelane_server::node;
use corelane_server::sys::linux::block_signals;
use corelane_tools::storage::member::directory::{Directory, Stage};
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::note;

use super::peers::Peers;

const VOTERS: usize = 3;
const POLL: Duration = Duration::from_millis(200);
/// An observer that had the whole log this recently has caught up.
const CAUGHT_UP_MS: i64 = 2_000;
/// Newcomers ask in the order of their ids, so that two do not take the last seat at once. An observer with a lower id
/// may have ended its join long ago, so it gets only this long.
const TURN: Duration = Duration::from_secs(2);
const TURNS_MAX: usize = 5;
/// A rival that stays fenced for this long has died after its registration replaced this broker's.
const FENCED_RIVAL_WAIT: Duration = Duration::from_secs(15);
/// Elections and changes of the voters cause a few failures, which are not reported.
const QUIET_FAILURES: u32 = 10;

/// A first join that has not ended.
pub(crate) struct FirstJoin {
    pub(super) directory: Directory,
    pub(super) config: BrokerConfig,
    pub(super) directory_id: Uuid,
    pub(super) peers: Peers,
    pub(super) stage: Stage,
}

/// The broker's link to a running [`FirstJoin`].
#[derive(Clone)]
pub(crate) struct Joining {
    ready: Sender<()>,
    has_lost_id: Arc<AtomicBool>,
}

impl Joining {
    pub(crate) fn broker_is_ready(&self) {
        // The thread has ended if the id was lost.
        let _ = self.ready.send(());
    }

    /// Replaces the process if the broker was stopped because another node has its id. The next start takes a new one.
    pub(crate) fn restart_if_id_is_lost(&self) -> Result<(), Failure> {
        if !self.has_lost_id.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut arguments = std::env::args_os();
        let name = arguments.next().unwrap_or_default();
        let error = Command::new(std::env::current_exe()?).arg0(name).args(arguments).exec();
        Err(Failure::from(error).during("the node cannot start again").remedy("Repeat this command."))
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    IsVoter,
    StayObserver,
    /// This node has not caught up, or the only voter has no second candidate.
    Wait,
    /// Ask for the vote after this many turns.
    Ask(usize),
    /// This node's request has made one voter too many.
    Withdraw,
}

/// The part of a join that outlasts a failed request.
#[derive(Default)]
struct Progress {
    has_noted_wait: bool,
    has_asked: bool,
}

impl FirstJoin {
    pub(crate) fn spawn(self) -> Result<Joining, Failure> {
        // The new thread inherits the mask. SIGTERM must reach the shards; on this thread it would kill the process.
        block_signals()?;
        let (ready, is_ready) = mpsc::channel();
        let joining = Joining { ready, has_lost_id: Arc::default() };
        let has_lost_id = Arc::clone(&joining.has_lost_id);
        thread::Builder::new().name("first join".to_owned()).spawn(move || self.run(&is_ready, &has_lost_id))?;
        Ok(joining)
    }

    fn run(mut self, is_ready: &Receiver<()>, has_lost_id: &AtomicBool) {
        let mut rival_since = None;
        loop {
            match is_ready.recv_timeout(POLL) {
                Ok(()) => break,
                Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout)
                    if self.stage == Stage::Register && self.is_id_lost(&mut rival_since) =>
                {
                    has_lost_id.store(true, Ordering::Release);
                    return node::request_stop();
                }
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
        if let Some(listener) = self.config.advertised.first() {
            let address = Address { host: listener.host.clone(), port: listener.port };
            note(format!(
                "corelane: no data moves here by itself. A new cluster of three needs `corelane cluster grow`; a \
                 further node gets its share by `corelane cluster balance -b {address}`"
            ));
        }
        let (mut failures, mut reported) = (0_u32, String::new());
        let mut progress = Progress::default();
        loop {
            let Err(failure) = self.seek_vote(&mut progress) else { return };
            // The remedy on the second line is meant for commands.
            let why = failure.to_string().lines().next().unwrap_or_default().to_owned();
            failures = failures.saturating_add(1);
            if failures > QUIET_FAILURES && why != reported {
                note(format!("corelane: node {} is no voter yet, and keeps trying: {why}", self.config.node_id));
                reported = why;
            }
            thread::sleep(POLL);
        }
    }

    /// The controllers refuse this broker as a duplicate for as long as the other one runs.
    fn is_id_lost(&mut self, rival_since: &mut Option<Instant>) -> bool {
        let Ok(members) = self.peers.members() else { return false };
        let Some(rival) = members.rival_of(&self.config) else {
            *rival_since = None;
            return false;
        };
        !rival.is_fenced || rival_since.get_or_insert_with(Instant::now).elapsed() >= FENCED_RIVAL_WAIT
    }

    /// Returns when the join has ended, or at the first failure.
    fn seek_vote(&mut self, progress: &mut Progress) -> Result<(), Failure> {
        if self.stage == Stage::Register {
            self.directory.set_stage(Some(Stage::Vote))?;
            self.stage = Stage::Vote;
        }
        let (id, mut leader) = (self.config.node_id, self.peers.find_leader()?);
        let (mut last, mut since) = (Step::Wait, Instant::now());
        let outcome = loop {
            let (quorum, controllers) = (leader.describe_quorum()?, leader.controller_ids()?);
            let step = step((id, self.directory_id), &quorum, &controllers, progress.has_asked);
            if step != last {
                since = Instant::now();
            }
            match step {
                Step::IsVoter => break "is a voter",
                Step::StayObserver => break "stays a broker without a vote, because the cluster has three voters",
                Step::Ask(turns) if since.elapsed() >= TURN * u32::try_from(turns).unwrap_or_default() => {
                    progress.has_asked = true;
                    leader.add_voter(&self.config, self.directory_id)?;
                    continue;
                }
                Step::Withdraw => leader.remove_voter(id, self.directory_id)?,
                Step::Wait if since.elapsed() > TURN && !std::mem::replace(&mut progress.has_noted_wait, true) => {
                    note(format!("corelane: node {id} becomes a voter when three nodes have caught up"));
                }
                Step::Ask(_) | Step::Wait => {}
            }
            last = step;
            thread::sleep(POLL);
        };
        self.directory.set_stage(None)?;
        note(format!("corelane: node {id} {outcome}"));
        Ok(())
    }
}

/// `controllers` are the nodes that could vote. Other observers are only brokers.
fn step(own: (NodeId, Uuid), quorum: &QuorumState, controllers: &BTreeSet<NodeId>, has_asked: bool) -> Step {
    let voters = &quorum.current_voters;
    if voters.iter().any(|voter| (voter.replica_id, voter.replica_directory_id) == own) {
        return if has_asked && voters.len() > VOTERS { Step::Withdraw } else { Step::IsVoter };
    }
    if voters.len() >= VOTERS {
        return Step::StayObserver;
    }
    // The leader's own entry has the time of its clock.
    let now_ms = voters.iter().map(|voter| voter.last_caught_up_timestamp.0).max().unwrap_or_default();
    let caught_up = quorum.observers.iter().filter(|observer| {
        let caught_up_ms = observer.last_caught_up_timestamp.0;
        caught_up_ms >= 0 && now_ms - caught_up_ms <= CAUGHT_UP_MS
    });
    let may_vote = |id: &NodeId| controllers.contains(id) && voters.iter().all(|voter| voter.replica_id != *id);
    let candidates = caught_up.map(|observer| observer.replica_id).filter(may_vote).collect_set();
    match candidates.iter().position(|id| *id == own.0) {
        Some(turns) if voters.len() + candidates.len() >= VOTERS => Step::Ask(turns.min(TURNS_MAX)),
        _ => Step::Wait,
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::base::Timestamp;
    use corelane_core::protocol::messages::describe_quorum_response::ReplicaState;

    use super::*;

    /// The step of node 3. All nodes have caught up, and those below 10 are controllers.
    fn step_among(voters: &[i32], observers: &[i32], has_asked: bool) -> Step {
        let replica = |id: &i32| ReplicaState {
            replica_id: NodeId(*id),
            last_caught_up_timestamp: Timestamp(1),
            ..Default::default()
        };
        let quorum = QuorumState {
            current_voters: voters.iter().map(replica).collect(),
            observers: observers.iter().map(replica).collect(),
            ..Default::default()
        };
        step((NodeId(3), Uuid::ZERO), &quorum, &(1..10).map(NodeId).collect(), has_asked)
    }

    #[test]
    fn newcomers_make_three_voters() {
        assert_eq!(step_among(&[1], &[3, 10], false), Step::Wait);
        assert_eq!(step_among(&[1], &[2, 3], false), Step::Ask(1));
        assert_eq!(step_among(&[1, 2], &[3, 4], false), Step::Ask(0));
        assert_eq!(step_among(&[1, 2, 3], &[4], true), Step::IsVoter);
        assert_eq!(step_among(&[1, 2, 4], &[3], true), Step::StayObserver);
    }

    #[test]
    fn a_fourth_voter_withdraws_unless_an_administrator_has_added_it() {
        assert_eq!(step_among(&[1, 2, 3, 4], &[], true), Step::Withdraw);
        assert_eq!(step_among(&[1, 2, 3, 4], &[], false), Step::IsVoter);
    }
}
