//! `corelane cluster restart` and `cluster maintenance`: take one node at a time out of service.
//!
//! The [controller](corelane_control::controller::maintenance) restarts each node that the command requests
//! (`rolling`). Nodes that it cannot restart are left to the operator (`manual`). After each node, `gate` decides
//! whether to go on.

mod gate;
mod maintenance;
mod manual;
mod probes;
mod rolling;
mod session;
mod view;

use std::collections::BTreeMap;

use clap::Args;
use corelane_client::ErrorCode;
use corelane_control::controller::maintenance::{FAILURE, Plan, REQUEST, RUN, Request, awaiting_restart, nodes_with};
use corelane_control::controller::refusal::Refusal;
use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;
use corelane_core::metadata::operations::{NodeState, Operations, node_key, removed_key};

use self::gate::Gate;
pub(super) use self::maintenance::MaintenanceArguments;
use self::rolling::{Rolling, leftovers, under_way};
use self::session::Progress::{Done, Waiting};
use self::session::{Session, SessionArguments, say};
use self::view::View;
use super::operations;
use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::note;
use crate::support::random::random_id;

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
    /// Watch each restarted node for this long before the next one goes, such as 5m.
    #[arg(long, value_name = "MS")]
    pause: Option<u64>,
    /// Go on although a node loses protection, such as its authorizer, authentication or TLS.
    #[arg(long)]
    allow_less_protection: bool,
    /// Go on although a restarted node no longer answers this command, or its followers do not fetch from it.
    #[arg(long)]
    skip_probes: bool,
    /// Let no further node restart.
    #[arg(long, conflicts_with_all = ["node", "force", "manual", "pause", "allow_less_protection", "skip_probes"])]
    cancel: bool,
}

impl RestartArguments {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let session = &mut self.session.open()?;
        let stored = self.read_operations(session)?;
        let stored = Operations(&stored);
        if self.cancel {
            return cancel(session, stored);
        }
        match Plan::of(stored).filter(|_| !unfinished(stored).is_empty()) {
            Some(plan) => self.resume(session, plan, unfinished(stored)),
            None => self.begin(session, stored),
        }
    }

    /// A broker may not know a running restart yet, so the controller must confirm that there is none.
    fn read_operations(&self, session: &mut Session) -> Result<BTreeMap<String, String>, Failure> {
        let mut settings = session.operations()?;
        let probe = self.plan()?.to_string();
        session.until("`corelane cluster status` shows the nodes.", |admin| {
            if !unfinished(Operations(&settings)).is_empty() {
                return Ok(Done(()));
            }
            match operations::write(admin, &[(RUN, Some(probe.as_str()))], true) {
                Err(failure) if failure.refusal() == Some(Refusal::OtherRestart) => {
                    settings = operations::read(admin)?;
                    Ok(Waiting("the brokers' metadata".to_owned()))
                }
                Err(failure) if failure.code().is_none_or(ErrorCode::is_retriable) => Err(failure),
                // The later steps deal with Kafka's controllers and missing rights.
                _ => Ok(Done(())),
            }
        })?;
        Ok(settings)
    }

    fn resume(&self, session: &mut Session, plan: Plan, mut left: Vec<NodeId>) -> Result<(), Failure> {
        // The same command line may be repeated.
        let differs = (self.force && !plan.is_forced)
            || (self.allow_less_protection && !plan.allows_less_protection)
            || (self.skip_probes && !plan.skips_probes)
            || self.pause.is_some_and(|ms| ms != plan.pause_ms);
        if self.manual || differs || !self.node.is_empty() {
            return Err(Failure::new("a restart is running")
                .remedy("Follow it with `corelane cluster restart` alone, or end it with --cancel."));
        }
        say("A restart is running already.");
        let mut gate = Gate::default();
        for id in session.retry(Admin::brokers)?.into_iter().filter(|id| Some(*id) != plan.current()) {
            gate.survey(session, id);
        }
        left.extend(plan.current());
        left.compact_sort();
        left.dedup();
        Rolling::new(plan)?.follow(session, &mut gate, left)
    }

    /// A new plan without nodes.
    fn plan(&self) -> Result<Plan, Failure> {
        Ok(Plan {
            id: random_id()?.to_string(),
            pause_ms: self.pause.unwrap_or_default(),
            is_forced: self.force,
            allows_less_protection: self.allow_less_protection,
            skips_probes: self.skip_probes,
            ..Plan::default()
        })
    }

    fn begin(&self, session: &mut Session, stored: Operations<'_>) -> Result<(), Failure> {
        for (id, _, why) in stored.of_nodes().filter(|(_, field, _)| *field == FAILURE) {
            note(format!("corelane: the last restart has failed at node {id}: {why}"));
        }
        check_none_is_out(stored)?;
        let mut view = session.retry(View::take)?;
        view.nodes.retain(|id, _| !is_removed(session, stored, *id));
        let mut ids = view.select(&self.node)?;
        ids.retain(|id| !self.node.is_empty() || stored.state(*id) != NodeState::Leaving);
        ids.iter().try_for_each(|id| view.check_can_ever_spare(*id, self.force))?;
        let mut plan = self.plan()?;
        let mut gate = Gate::default();
        let mut manual = Vec::new();
        for id in view.nodes.keys().copied() {
            let turn = gate.survey(session, id);
            if !ids.contains(&id) {
                continue;
            }
            if self.manual || !restarts_itself(session, id, plan.request(), manual.is_empty())? {
                manual.push(id);
            } else {
                plan.turns.push(turn);
            }
        }
        manual::guide(session, &mut gate, manual, &plan)?;
        let automatic = plan.nodes();
        if automatic.is_empty() {
            return Ok(());
        }
        plan.postpone(view.active_controller);
        let suspect = begin_at_last_stop(&mut plan, stored);
        let mut rolling = Rolling::new(plan)?;
        rolling.suspect = suspect;
        rolling.begin(session, &gate)?;
        rolling.follow(session, &mut gate, automatic)
    }
}

/// The node that has stopped the last restart goes first, and must pass the probes of that time. Otherwise each
/// repetition of the command would break one more node. Returns that node.
fn begin_at_last_stop(plan: &mut Plan, stored: Operations<'_>) -> Option<NodeId> {
    let failed = Plan::of(stored).filter(|last| last.is_stopped)?.turns.into_iter().next()?;
    note(format!("corelane: the last restart has stopped after node {}", failed.node));
    let index = plan.turns.iter().position(|turn| turn.node == failed.node)?;
    plan.turns.remove(index);
    plan.turns.insert(0, failed);
    plan.current()
}

fn check_none_is_out(stored: Operations<'_>) -> Result<(), Failure> {
    let mut out = stored.nodes_in(NodeState::Maintenance).into_iter().chain(nodes_with(stored, REQUEST));
    out.next().map_or(Ok(()), |id| {
        Err(Failure::new(format!("node {id} is in maintenance, or waits for it"))
            .remedy(format!("Run `corelane cluster maintenance {id} --end` first.")))
    })
}

/// Whether the cause is a node that takes no part in operations, such as one of Kafka.
fn is_unsupported(failure: &Failure) -> bool {
    failure.code() == Some(ErrorCode::UNSUPPORTED_VERSION) || failure.refusal() == Some(Refusal::UnsupportedNode)
}

fn validate(session: &mut Session, id: NodeId, request: Request) -> Result<(), Failure> {
    let name = node_key(id, REQUEST);
    session.retry(|admin| operations::write(admin, &[(name.as_str(), Some(request.text()))], true))
}

/// The quorum still lists a node that has just been removed. Only the controller knows whether a new one has its id.
fn is_removed(session: &mut Session, stored: Operations<'_>, id: NodeId) -> bool {
    let request = Request { is_restart: true, is_forced: false };
    stored.get(&removed_key(id)).is_some()
        && validate(session, id, request).is_err_and(|failure| failure.refusal() == Some(Refusal::UnregisteredNode))
}

/// Whether the controller would take the request.
fn restarts_itself(session: &mut Session, id: NodeId, request: Request, explains: bool) -> Result<bool, Failure> {
    match validate(session, id, request) {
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
    [under_way(stored), awaiting_restart(stored)].concat()
}

fn cancel(session: &mut Session, stored: Operations<'_>) -> Result<(), Failure> {
    let mut names = leftovers(stored);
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
