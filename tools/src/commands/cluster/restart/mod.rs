//! `corelane cluster restart` and `cluster maintenance`: take one node at a time out of service.
//!
//! The [controller](corelane_core::controller::maintenance) does the work, and these commands follow it. Nodes that it
//! cannot restart are left to the operator (`manual`).

mod maintenance;
mod manual;
mod session;
mod view;

use clap::Args;
use corelane_client::ErrorCode;
use corelane_core::base::NodeId;
use corelane_core::controller::maintenance::{
    FAILURE, HAS_BEGUN, IS_OLDER, REQUEST, RUN, Request, WAIT, awaiting_restart, nodes_with,
};
use corelane_core::metadata::operations::{NodeState, Operations, node_key};

pub(super) use self::maintenance::MaintenanceArguments;
use self::session::Progress::{Done, Waiting};
use self::session::{Session, SessionArguments, say};
use self::view::View;
use super::operations;
use crate::commands::format::random_id;
use crate::support::failure::Failure;
use crate::support::output::note;

/// A broker that has just started may not know the restart yet. After so many looks without it, it was cancelled.
const MISSES_MAX: usize = 50;

/// Arguments of `corelane cluster restart`.
#[derive(Args, Debug)]
pub(crate) struct RestartArguments {
    #[command(flatten)]
    session: SessionArguments,
    /// Only these nodes, separated by commas.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    node: Vec<i32>,
    /// Go on although some topics, or a quorum of one or two voters, are unavailable while a node restarts.
    #[arg(long)]
    force: bool,
    /// Restart nothing, but say when to restart each node: for a new container image, or for a downgrade.
    #[arg(long)]
    manual: bool,
    /// Let no further node restart.
    #[arg(long, conflicts_with_all = ["node", "force", "manual"])]
    cancel: bool,
}

impl RestartArguments {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let session = &mut self.session.open()?;
        let stored = session.operations()?;
        let stored = Operations(&stored);
        if self.cancel {
            return cancel(session, stored);
        }
        if let Some(run) = stored.get(RUN).filter(|_| !unfinished(stored).is_empty()) {
            if self.manual || self.force || !self.node.is_empty() {
                return Err(Failure::new("a restart is running")
                    .remedy("Follow it with `corelane cluster restart` alone, or end it with --cancel."));
            }
            say("A restart is running already.");
            return follow(session, run, unfinished(stored));
        }
        for (id, _, why) in stored.of_nodes().filter(|(_, field, _)| *field == FAILURE) {
            note(format!("corelane: the last restart has failed at node {id}: {why}"));
        }
        check_none_is_out(stored)?;
        let view = session.retry(View::take)?;
        let mut ids = view.select(&self.node)?;
        ids.retain(|id| !self.node.is_empty() || stored.state(*id) != NodeState::Leaving);
        ids.iter().try_for_each(|id| view.check_can_ever_spare(*id, self.force))?;
        let request = Request { is_restart: true, is_forced: self.force };
        let (mut manual, mut automatic) = (Vec::new(), Vec::new());
        for id in ids {
            if self.manual || !restarts_itself(session, id, request, manual.is_empty())? {
                manual.push(id);
            } else {
                automatic.push(id);
            }
        }
        manual::guide(session, manual, self.force)?;
        if automatic.is_empty() {
            return Ok(());
        }
        let run = begin(session, &automatic, request)?;
        follow(session, &run, automatic)
    }
}

fn check_none_is_out(stored: Operations<'_>) -> Result<(), Failure> {
    let mut out = stored.nodes_in(NodeState::Maintenance).into_iter().chain(nodes_with(stored, REQUEST));
    out.next().map_or(Ok(()), |id| {
        Err(Failure::new(format!("node {id} is in maintenance, or waits for it"))
            .remedy(format!("Run `corelane cluster maintenance {id} --end` first.")))
    })
}

/// Whether the cause is a node of Kafka or of an older release.
fn is_unsupported(failure: &Failure) -> bool {
    failure.code() == Some(ErrorCode::UNSUPPORTED_VERSION) || failure.to_string().contains(IS_OLDER)
}

/// Whether the controller would take the request.
fn restarts_itself(session: &mut Session, id: NodeId, request: Request, explains: bool) -> Result<bool, Failure> {
    let name = node_key(id, REQUEST);
    match session.retry(|admin| operations::write(admin, &[(name.as_str(), Some(request.text()))], true)) {
        Err(failure) if is_unsupported(&failure) => {
            if explains {
                let why = failure.to_string();
                note(format!("corelane: restarts are manual: {}", why.lines().next().unwrap_or_default()));
            }
            Ok(false)
        }
        checked => checked.map(|()| true),
    }
}

/// The nodes that wait for their restart, or have not returned from it.
fn unfinished(stored: Operations<'_>) -> Vec<NodeId> {
    let mut ids = stored.nodes_in(NodeState::Maintenance);
    ids.retain(|id| Request::of(stored, *id).is_none());
    ids.extend(awaiting_restart(stored));
    ids
}

fn failure_keys(stored: Operations<'_>) -> Vec<String> {
    nodes_with(stored, FAILURE).into_iter().map(|id| node_key(id, FAILURE)).collect()
}

/// Returns the id of the new restart.
fn begin(session: &mut Session, ids: &[NodeId], request: Request) -> Result<String, Failure> {
    let run = random_id()?.to_string();
    let requests: Vec<String> = ids.iter().map(|id| node_key(*id, REQUEST)).collect();
    session.retry(|admin| {
        let failures = failure_keys(Operations(&operations::read(admin)?));
        let mut changes = vec![(RUN, Some(run.as_str()))];
        changes.extend(requests.iter().map(|name| (name.as_str(), Some(request.text()))));
        changes.extend(failures.iter().map(|name| (name.as_str(), None)));
        match operations::write(admin, &changes, false) {
            // The answer to an earlier attempt was lost.
            Err(failure) if failure.to_string().contains(HAS_BEGUN) => Ok(()),
            written => written,
        }
    })?;
    say("The controller restarts one node at a time. It goes on if this command ends; --cancel stops it.");
    Ok(run)
}

fn follow(session: &mut Session, run: &str, mut left: Vec<NodeId>) -> Result<(), Failure> {
    let mut misses = 0;
    let remedy = "The controller keeps waiting. Repeat this command to follow it, or add --cancel.";
    let last = session.until(remedy, |admin| {
        let settings = operations::read(admin)?;
        let stored = Operations(&settings);
        if stored.get(RUN) != Some(run) {
            misses += 1;
            return Ok(if misses > MISSES_MAX { Done(None) } else { Waiting("the brokers' metadata".to_owned()) });
        }
        misses = 0;
        let unfinished = unfinished(stored);
        if nodes_with(stored, FAILURE).is_empty() {
            for id in left.extract_if(.., |id| !unfinished.contains(id)) {
                let is_leaving = stored.state(id) == NodeState::Leaving;
                say(&format!("Node {id} {}.", if is_leaving { "is being removed" } else { "has restarted" }));
            }
        }
        if unfinished.is_empty() {
            return Ok(Done(Some(settings)));
        }
        let mut ids = stored.nodes_in(NodeState::Maintenance).into_iter().chain(unfinished);
        let wait = ids.find_map(|id| Some(format!("node {id}: {}", stored.get(&node_key(id, WAIT))?)));
        Ok(Waiting(wait.unwrap_or_else(|| "the controller".to_owned())))
    })?;
    let last = last.ok_or_else(|| Failure::new("another command has cancelled this restart, or reported its end"))?;
    let stored = Operations(&last);
    session.delete(&[failure_keys(stored), vec![RUN.to_owned()]].concat())?;
    let Some(id) = nodes_with(stored, FAILURE).pop() else { return Ok(()) };
    let why = stored.get(&node_key(id, FAILURE)).unwrap_or_default();
    Err(Failure::new(format!("node {id} does not restart: {why}")).remedy(format!(
        "It keeps running. Correct that, and go on with `corelane cluster restart --node {}`.",
        listed(&left)
    )))
}

fn cancel(session: &mut Session, stored: Operations<'_>) -> Result<(), Failure> {
    let mut names = failure_keys(stored);
    names.extend(stored.get(RUN).map(|_| RUN.to_owned()));
    names.extend(awaiting_restart(stored).into_iter().map(|id| node_key(id, REQUEST)));
    session.delete(&names)?;
    say(if names.is_empty() || unfinished(stored).is_empty() {
        "No restart is running."
    } else {
        "The restart is cancelled. A node that has handed its partitions over still restarts."
    });
    Ok(())
}

fn listed(ids: &[NodeId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
