//! Carries out a [`Plan`]: requests one node from the controller, awaits its return, and lets the gate judge it.
//!
//! The controller and other commands may advance the plan too, so each change builds on its stored version.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use corelane_control::controller::maintenance::{
    FAILURE, LISTENERS, Plan, REQUEST, RUN, Request, WAIT, nodes_with, requested_restarts,
};
use corelane_control::controller::refusal::Refusal;
use corelane_core::base::NodeId;
use corelane_core::metadata::operations::{NodeState, Operations, node_key};
use signal_hook::consts::SIGHUP;

use super::gate::{Gate, Verdict};
use super::session::Progress::{self, Done, Waiting};
use super::session::{Session, say};
use super::{MISSES_MAX, listed, validate};
use crate::cluster::quorum::describe_quorum;
use crate::commands::cluster::operations;
use crate::support::admin::Admin;
use crate::support::failure::Failure;

const REMEDY: &str = "The controller keeps waiting. Repeat this command to follow it, or add --cancel.";

/// The nodes whose restart is requested, or that have not returned from it.
pub(super) fn under_way(stored: Operations<'_>) -> Vec<NodeId> {
    let mut ids = stored.nodes_in(NodeState::Maintenance);
    ids.retain(|id| Request::of(stored, *id).is_none());
    ids.extend(requested_restarts(stored));
    ids
}

/// The settings of single nodes that end with a restart.
pub(super) fn leftovers(stored: Operations<'_>) -> Vec<String> {
    let fields = stored.of_nodes().filter(|(_, field, _)| [FAILURE, LISTENERS].contains(field));
    fields.map(|(id, field, _)| node_key(id, field)).collect()
}

/// Stores a plan and deletes `names`. With `requests`, its current node is requested in the same change.
fn store(admin: &mut Admin, plan: &Plan, requests: bool, names: &[String]) -> Result<(), Failure> {
    let text = plan.to_string();
    let request = plan.current().filter(|_| requests).map(|id| node_key(id, REQUEST));
    let mut changes = vec![(RUN, Some(text.as_str()))];
    changes.extend(request.as_deref().map(|name| (name, Some(plan.request().text()))));
    changes.extend(names.iter().map(|name| (name.as_str(), None)));
    match operations::write(admin, &changes, false) {
        // The answer to an earlier attempt was lost.
        Err(failure) if failure.refusal() == Some(Refusal::RestartBegun) => Ok(()),
        written => written,
    }
}

/// Whether the command could not stop the controller after a loss of the current node.
fn needs_hold(gate: &Gate, plan: &Plan) -> bool {
    !plan.skips_probes && plan.current().is_some_and(|id| gate.others(id).is_empty())
}

type Look<'a> = &'a mut dyn FnMut(&mut Admin, &mut Plan, Operations<'_>) -> Result<Progress<()>, Failure>;

pub(super) struct Rolling {
    /// The newest version that this command knows.
    plan: Plan,
    has_lost_terminal: Arc<AtomicBool>,
    /// This node has failed the probes of the last restart. Only the plan remembers them.
    pub(super) suspect: Option<NodeId>,
}

impl Rolling {
    /// From now on, the command outlasts its terminal.
    pub(super) fn new(plan: Plan) -> Result<Self, Failure> {
        let has_lost_terminal = Arc::default();
        signal_hook::flag::register(SIGHUP, Arc::clone(&has_lost_terminal))?;
        Ok(Self { plan, has_lost_terminal, suspect: None })
    }

    pub(super) fn begin(&mut self, session: &mut Session, gate: &Gate) -> Result<(), Failure> {
        self.plan.is_held = needs_hold(gate, &self.plan);
        session.retry(|admin| {
            let names = leftovers(Operations(&operations::read(admin)?));
            store(admin, &self.plan, true, &names)
        })?;
        let rest = match self.plan.nodes().iter().all(|id| !gate.others(*id).is_empty()) {
            true => "It goes on if this command ends; --cancel stops it.",
            false => "It goes on if this terminal closes. After Ctrl-C, repeat the command, or add --cancel.",
        };
        say(&format!("The controller restarts one node at a time. {rest}"));
        Ok(())
    }

    /// `left` are the nodes whose return is still to be reported.
    pub(super) fn follow(
        &mut self,
        session: &mut Session,
        gate: &mut Gate,
        mut left: Vec<NodeId>,
    ) -> Result<(), Failure> {
        loop {
            if let Some(id) = self.plan.current() {
                session.prefer(gate.others(id));
            }
            self.await_return(session, &mut left)?;
            let plan = self.plan.clone();
            let Some(id) = plan.current() else { break };
            if left.contains(&id) {
                session.prefer(gate.others(id));
                let verdict = gate.judge(session, &plan, &mut |session, fails| self.hold_if(session, id, fails))?;
                if let Verdict::Failed(failure) = verdict {
                    self.stop(session);
                    return Err(failure);
                }
                left.retain(|other| *other != id);
            }
            if plan.turns.len() == 1 {
                break;
            }
            self.advance(session, gate, id)?;
        }
        self.forget(session)
    }

    /// Waits until no node is under way. Reports the nodes that this command is not going to judge.
    fn await_return(&mut self, session: &mut Session, left: &mut Vec<NodeId>) -> Result<(), Failure> {
        let mut failed = None;
        self.until(session, &mut |_, plan, stored| {
            let ids = under_way(stored);
            let reason = |id| Some(format!("node {id} does not restart: {}", stored.get(&node_key(id, FAILURE))?));
            failed = nodes_with(stored, FAILURE).pop().and_then(reason);
            let is_leaving = |id| stored.state(id) == NodeState::Leaving;
            let is_past = |id: &mut NodeId| is_leaving(*id) || !(ids.contains(id) || plan.nodes().contains(id));
            if failed.is_none() {
                for id in left.extract_if(.., is_past) {
                    say(&format!("Node {id} {}.", if is_leaving(id) { "is being removed" } else { "has restarted" }));
                }
            }
            if ids.is_empty() {
                return Ok(Done(()));
            }
            let mut ids = stored.nodes_in(NodeState::Maintenance).into_iter().chain(ids);
            let wait = ids.find_map(|id| Some(format!("node {id}: {}", stored.get(&node_key(id, WAIT))?)));
            Ok(Waiting(wait.unwrap_or_else(|| "the controller".to_owned())))
        })?;
        let Some(why) = failed else { return Ok(()) };
        if self.suspect.is_some() && self.suspect == self.plan.current() {
            self.stop(session);
        } else {
            self.forget(session)?;
        }
        Err(Failure::new(why).remedy(format!(
            "It keeps running. Correct that, and go on with `corelane cluster restart --node {}`.",
            listed(left)
        )))
    }

    /// Keeps the controller from going on while node `id` fails its probes. Returns whether to probe it further.
    fn hold_if(&mut self, session: &mut Session, id: NodeId, fails: bool) -> Result<bool, Failure> {
        // The failing node may be the only one that this command could reach.
        if self.plan.turns.len() > 1 && !(self.plan.is_held && (fails || !session.has_answer())) {
            self.change(session, &|it| (fails && !it.is_held).then(|| Plan { is_held: true, ..it.revised() }))?;
        }
        Ok(fails || self.plan.current() == Some(id))
    }

    /// Ends the plan, and keeps it for the next command. A held or cancelled plan stands still even without that.
    fn stop(&mut self, session: &mut Session) {
        if !self.plan.is_held || session.has_answer() {
            let _ = self.change(session, &|it| Some(Plan { is_stopped: true, ..it.revised() }));
        }
    }

    /// Requests the node after `id`, unless somebody else has done so.
    fn advance(&mut self, session: &mut Session, gate: &mut Gate, id: NodeId) -> Result<(), Failure> {
        if self.plan.current() != Some(id) {
            return Ok(());
        }
        let (quorum, _) = session.retry(describe_quorum)?;
        let mut gone = Vec::new();
        let mut next = loop {
            let next = self.plan.advanced(quorum.leader_id, &|id| !gone.contains(&id));
            let Some(node) = next.current() else { break next };
            match validate(session, node, next.request()) {
                Err(failure) if matches!(failure.refusal(), Some(Refusal::UnregisteredNode | Refusal::LeavingNode)) => {
                    gone.push(node)
                }
                validated => break validated.map(|()| next)?,
            }
        };
        // It may have been down at the beginning.
        if let Some(turn) = next.turns.first_mut().filter(|turn| turn.probes.is_empty()) {
            *turn = gate.survey(session, turn.node);
        }
        next.is_held = needs_hold(gate, &next);
        self.change(session, &|it| {
            (it.current() == Some(id)).then(|| Plan { version: it.revised().version, ..next.clone() })
        })
    }

    /// Replaces the stored plan with its revision, if there is one.
    fn change(&mut self, session: &mut Session, revise: &dyn Fn(&Plan) -> Option<Plan>) -> Result<(), Failure> {
        self.until(session, &mut |admin, plan, _| {
            let Some(next) = revise(plan) else { return Ok(Done(())) };
            match store(admin, &next, next.current() != plan.current(), &[]) {
                Err(failure) if matches!(failure.refusal(), Some(Refusal::OutdatedPlan | Refusal::OtherRestart)) => {
                    return Ok(Waiting("the brokers' metadata".to_owned()));
                }
                stored => stored?,
            }
            *plan = next;
            Ok(Done(()))
        })
    }

    /// Repeats `look` with the stored plan. It skips the answers of brokers that lag.
    fn until(&mut self, session: &mut Session, look: Look<'_>) -> Result<(), Failure> {
        let mut misses = 0;
        let ending = session.until(REMEDY, |admin| {
            let settings = operations::read(admin)?;
            let stored = Operations(&settings);
            let Some(plan) = Plan::of(stored).filter(|it| it.id == self.plan.id && it.version >= self.plan.version)
            else {
                misses += 1;
                let ending = Some("another command has cancelled this restart, or reported its end");
                return Ok(if misses > MISSES_MAX {
                    Done(ending)
                } else {
                    Waiting("the brokers' metadata".to_owned())
                });
            };
            misses = 0;
            self.plan = plan;
            if self.plan.is_stopped {
                return Ok(Done(Some("another command has stopped this restart, because a node fails its probes")));
            }
            Ok(match look(admin, &mut self.plan, stored)? {
                Done(()) => Done(None),
                Waiting(what) => Waiting(what),
            })
        })?;
        ending.map_or(Ok(()), |why| Err(Failure::new(why)))
    }

    /// Deletes the plan. Without a terminal, the outcome stays for the next command to report.
    fn forget(&self, session: &mut Session) -> Result<(), Failure> {
        let settings = session.operations()?;
        let stored = Operations(&settings);
        if self.has_lost_terminal.load(Ordering::Relaxed) || Plan::of(stored).is_some_and(|it| it.id != self.plan.id) {
            return Ok(());
        }
        session.delete(&[leftovers(stored), vec![RUN.to_owned()]].concat())
    }
}
