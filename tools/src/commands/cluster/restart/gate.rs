//! Decides whether a restart goes on after a node is back, and prints that node's new notices.

use std::thread::sleep;
use std::time::{Duration, Instant};

use corelane_client::Address;
use corelane_control::controller::maintenance::{Plan, Turn};
use corelane_control::controller::refusal::is_loss_of_protection;
use corelane_core::base::NodeId;
use corelane_core::limits::{RESTART_HOLD_MS, RESTART_UNREACHABLE_MS_MAX};

use super::listed;
use super::probes::Broker;
use super::session::{Session, say};
use crate::support::failure::Failure;
use crate::support::notices::is_new;
use crate::support::output::note;

const RETRY: Duration = Duration::from_millis(250);
/// The interval of probes during a pause.
const WATCH: Duration = Duration::from_secs(2);
const HOLD: Duration = Duration::from_millis(RESTART_HOLD_MS);
const GIVE_UP: Duration = Duration::from_millis(RESTART_UNREACHABLE_MS_MAX);

/// The brokers that have answered this command, as they were then.
#[derive(Default)]
pub(super) struct Gate(Vec<Seen>);

struct Seen {
    id: NodeId,
    address: Address,
    notices: Vec<String>,
}

pub(super) enum Verdict {
    Passed,
    Failed(Failure),
}

/// Runs between probes, and is told whether they have failed for a while. `false` ends the wait.
pub(super) type Between<'a> = &'a mut dyn FnMut(&mut Session, bool) -> Result<bool, Failure>;

impl Gate {
    /// Looks at a node before its restart.
    pub(super) fn survey(&mut self, session: &mut Session, node: NodeId) -> Turn {
        let mut broker = Broker::reach(session, node, &[]).ok();
        // It may have just become a leader.
        if broker.as_ref().is_some_and(|it| !it.report.absent_followers.is_empty()) {
            sleep(WATCH);
            broker = Broker::reach(session, node, &[]).ok().or(broker);
        }
        let broker = broker.inspect(|broker| self.remember(node, broker));
        Turn { node, probes: broker.map(|broker| broker.survey(session)).unwrap_or_default() }
    }

    fn remember(&mut self, id: NodeId, broker: &Broker) {
        self.0.retain(|seen| seen.id != id);
        self.0.push(Seen { id, address: broker.reached_at.clone(), notices: broker.report.notices.clone() });
    }

    /// The addresses of the other brokers. The command needs one to stop a restart that has made `id` unreachable.
    pub(super) fn others(&self, id: NodeId) -> Vec<Address> {
        self.0.iter().filter(|seen| seen.id != id).map(|seen| seen.address.clone()).collect()
    }

    /// Probes the current node of the plan until it passes, and on through the pause.
    pub(super) fn judge(
        &mut self,
        session: &mut Session,
        plan: &Plan,
        between: Between<'_>,
    ) -> Result<Verdict, Failure> {
        let Some(turn @ Turn { node: id, .. }) = plan.turns.first() else { return Ok(Verdict::Passed) };
        let probes = if plan.skips_probes { &[] } else { &turn.probes[..] };
        let pause = Duration::from_millis(if plan.turns.len() > 1 { plan.pause_ms } else { 0 });
        let began = Instant::now();
        let mut failing_since = None;
        let mut first_process = None;
        let mut has_passed = false;
        loop {
            let asked_at = Instant::now();
            let broker = Broker::reach(session, *id, probes);
            if let Ok(broker) = &broker {
                let loses_protection = first_process.is_none() && self.report(turn, broker);
                if loses_protection && !plan.allows_less_protection {
                    return Ok(failed(plan, "it has lost protection", "--allow-less-protection"));
                }
                let process = &broker.report.incarnation_id;
                if first_process.get_or_insert_with(|| process.clone()) != process && !plan.skips_probes {
                    return Ok(failed(plan, "it has started once more, so it may have crashed", "--skip-probes"));
                }
            }
            if let Some(why) = fault(session, broker, probes, began.elapsed() < HOLD) {
                if failing_since.get_or_insert(asked_at).elapsed() >= GIVE_UP {
                    return Ok(failed(plan, &why, "--skip-probes"));
                }
                sleep(RETRY);
            } else {
                failing_since = None;
                if !std::mem::replace(&mut has_passed, true) {
                    announce(turn, pause);
                }
                let Some(left) = pause.checked_sub(began.elapsed()) else { return Ok(Verdict::Passed) };
                sleep(left.min(WATCH));
            }
            if !between(session, failing_since.is_some_and(|since| since.elapsed() >= HOLD))? {
                return Ok(Verdict::Passed);
            }
        }
    }

    /// Prints the changes of a restarted broker. Returns whether it has lost protection.
    fn report(&mut self, Turn { node: id, probes }: &Turn, broker: &Broker) -> bool {
        let known = self.0.iter().find(|seen| seen.id == *id).map_or(&[][..], |seen| &seen.notices);
        for notice in broker.report.notices.iter().filter(|notice| is_new(notice, known)) {
            note(format!("corelane: node {id}: {notice}"));
        }
        for name in probes.iter().filter_map(|probe| broker.closed_listener(probe)) {
            note(format!("corelane: node {id} no longer advertises the listener {name}"));
        }
        self.remember(*id, broker);
        broker.report.notices.iter().any(|notice| is_loss_of_protection(notice))
    }
}

/// The first probe that fails. If the broker `has_just_returned`, it may not know its followers yet.
fn fault(
    session: &Session,
    broker: Result<Broker, Failure>,
    probes: &[String],
    has_just_returned: bool,
) -> Option<String> {
    let failure = match broker {
        _ if probes.is_empty() => return None,
        Ok(broker) if broker.report.is_in_maintenance && has_just_returned => Failure::new("its metadata lags"),
        Ok(broker) => probes.iter().find_map(|probe| broker.pass(session, probe).err())?,
        Err(failure) => failure,
    };
    Some(failure.to_string().lines().next().unwrap_or_default().to_owned())
}

fn announce(Turn { node, probes }: &Turn, pause: Duration) {
    say(&format!("Node {node} has restarted."));
    if probes.is_empty() {
        note(format!("corelane: node {node} is not probed, because it did not answer before; its log has its notices"));
    }
    if !pause.is_zero() {
        note(format!("Pausing for {pause:?}."));
    }
}

/// `flag` accepts this fault.
fn failed(plan: &Plan, why: &str, flag: &str) -> Verdict {
    let nodes = plan.nodes();
    Verdict::Failed(Failure::new(format!("the restart stops after node {}: {why}", nodes[0])).remedy(format!(
        "Correct that node, and repeat this command with --node {}. If its followers cannot reach it, first restart \
         it by hand. If the change is intended, add {flag}.",
        listed(&nodes)
    )))
}
