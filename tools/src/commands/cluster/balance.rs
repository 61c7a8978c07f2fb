//! `corelane cluster balance` and `corelane cluster remove`. They show a plan, ask the controller, and watch it work.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use corelane_client::ErrorCode;
use corelane_control::planner::{Goal, Role};
use corelane_core::base::NodeId;
use corelane_core::compact::CompactCollect;
use corelane_core::limits::MOVE_BYTES_PER_SECOND;
use corelane_core::metadata::operations::{
    BALANCE, BALANCED, BalanceOutcome, EXCLUDED, NodeState, Operations, RATE, STALL, STATE, node_key, removed_key,
};

use super::moves::progress;
use super::operations::{self, POLL_INTERVAL, node_reports, retry_through_outage};
use super::rotate_keys::note_after_removal;
use crate::cluster::describe_registered_brokers;
use crate::cluster::quorum::describe_quorum;
use crate::cluster::reassignment::plan::{Survey, in_mib};
use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::{counted, line, note};
use crate::support::random::random_id;

/// The time between two progress lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The time that brokers get to learn of a new operation.
const PROPAGATION_MAX: Duration = Duration::from_secs(30);
/// A broker that lacks an operation which another has shown may only be behind, for this long.
const CANCELLED_AFTER: Duration = Duration::from_secs(3);

/// Arguments of `corelane cluster balance` and `corelane cluster remove`.
#[derive(Args, Debug)]
pub(crate) struct BalanceArguments {
    /// The bytes per second at which each broker receives copies. Repeat the command to change it [default: 50MiB].
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    throttle: Option<u64>,
    /// Print the plan and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not wait for the end. Repeat the command to watch it.
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
    /// End it. Unfinished copies are dropped, and finished ones stay.
    #[arg(long, conflicts_with_all = ["throttle", "dry_run", "no_wait"])]
    cancel: bool,
}

/// A balance or a removal, which runs while a setting has a value.
struct Job {
    leaving: Option<NodeId>,
    key: String,
    value: String,
    name: String,
    json: bool,
}

impl BalanceArguments {
    /// Removes the node `leaving`, or else balances the cluster.
    pub(super) fn run(
        &self,
        admin: &mut Admin,
        leaving: Option<NodeId>,
        excluded: &[String],
        json: bool,
    ) -> Result<(), Failure> {
        // The client learns of the other brokers, and a wrong address fails at once.
        admin.brokers()?;
        let settings = operations::read_through_outage(admin)?;
        let before = Operations(&settings);
        let job = Job::new(leaving, before, json)?;
        if self.cancel {
            return job.cancel(admin, before);
        }
        if retry_through_outage(admin, &|admin| job.is_done(admin, before))? {
            return job.announce_end(admin, before);
        }
        let rate = self.throttle.map(|rate| rate.to_string());
        let mut changes = Vec::new();
        if job.is_running(before) {
            note(format!("The {} is running already.", job.name));
        } else {
            changes.push((job.key.as_str(), Some(job.value.as_str())));
        }
        if rate.is_some() || !before.is_moving() {
            changes.push((RATE, rate.as_deref()));
        }
        let mut excluded = excluded.iter().map(|name| name.trim()).collect_set();
        let listed = Vec::from_iter(excluded.iter().copied()).join(",");
        if !excluded.is_empty() {
            changes.push((EXCLUDED, Some(&listed)));
        } else if before.is_balancing() {
            excluded = before.excluded_topics();
        } else if before.get(EXCLUDED).is_some() {
            changes.push((EXCLUDED, None));
        }
        write(admin, &changes, true)?;
        let has_copies = job.show_plan(admin, before, &excluded, self.dry_run)?;
        if before.is_moving()
            && let Ok(Some(copies)) = progress(admin)
        {
            note(format!("The plan leaves out the copies that have begun: {copies}."));
        }
        if has_copies || before.is_moving() {
            let rate = self.throttle.or(before.rate()).unwrap_or(MOVE_BYTES_PER_SECOND);
            let rate = if rate < 1 << 20 { format!("{rate} B") } else { in_mib(rate) };
            note(format!("The throttle is {rate}/s for each broker."));
        }
        if self.dry_run {
            note("Nothing was changed. Leave out --dry-run to carry this out.");
            return Ok(());
        }
        // After a lost response, the repeated request may find the node gone.
        if let Err(failure) = write(admin, &changes, false) {
            let settings = operations::read(admin)?;
            let now = Operations(&settings);
            return if job.is_done(admin, now)? { job.announce_end(admin, now) } else { Err(failure) };
        }
        note("The controller carries this out, also after Ctrl-C. Repeat the command to watch it, or add --cancel.");
        job.watch(admin, !self.no_wait)
    }
}

impl Job {
    fn new(leaving: Option<NodeId>, before: Operations<'_>, json: bool) -> Result<Self, Failure> {
        let (key, value, name) = match (leaving, before.get(BALANCE)) {
            (Some(id), _) => {
                (node_key(id, STATE), NodeState::Leaving.name().to_owned(), format!("removal of node {id}"))
            }
            (None, Some(running)) => (BALANCE.to_owned(), running.to_owned(), "balance".to_owned()),
            (None, None) => (BALANCE.to_owned(), random_id()?.to_string(), "balance".to_owned()),
        };
        Ok(Self { leaving, key, value, name, json })
    }

    fn is_running(&self, operations: Operations<'_>) -> bool {
        operations.get(&self.key) == Some(self.value.as_str())
    }

    fn is_done(&self, admin: &mut Admin, operations: Operations<'_>) -> Result<bool, Failure> {
        Ok(match self.leaving {
            _ if self.is_running(operations) => false,
            None => operations.get(BALANCED) == Some(self.value.as_str()),
            // An earlier node may have had this id.
            Some(id) => {
                operations.get(&removed_key(id)).is_some()
                    && describe_registered_brokers(admin)?.brokers.iter().all(|broker| broker.broker_id != id)
                    && count_replicas(admin, id)? == 0
            }
        })
    }

    /// With `--json`, the standard output has only the plan.
    fn say(&self, text: &str) -> Result<(), Failure> {
        if self.json {
            note(text);
            return Ok(());
        }
        despite_closed_output(line(text))
    }

    fn announce_end(&self, admin: &mut Admin, operations: Operations<'_>) -> Result<(), Failure> {
        match self.leaving {
            Some(id) => {
                note_after_removal(admin, operations);
                self.say(&format!("Node {id} has left the cluster. Disable its service; it cannot return."))
            }
            None if operations.balance_outcome() == BalanceOutcome::LackedRoom => {
                Err(Failure::new("the balance has ended, but a broker lacks the free space for its share")
                    .remedy("`corelane cluster log-dirs` shows the disks. Make room, and repeat the command."))
            }
            None => {
                if operations.balance_outcome() == BalanceOutcome::SparedDisks {
                    note(
                        "A broker has less than its share, because its disks would become too full. `corelane cluster log-dirs` shows them.",
                    );
                }
                self.say("The cluster is balanced.")
            }
        }
    }

    fn cancel(&self, admin: &mut Admin, before: Operations<'_>) -> Result<(), Failure> {
        if !self.is_running(before) {
            return self.say(&format!("No {} is running.", self.name));
        }
        write(admin, &[(&self.key, None)], false)?;
        let is_late = retry_through_outage(admin, &|admin| {
            let settings = operations::read(admin)?;
            if self.is_running(Operations(&settings)) {
                return Err(Failure::new(format!("the brokers still show the {}", self.name)));
            }
            self.is_done(admin, Operations(&settings))
        })?;
        if is_late {
            return Err(Failure::new(format!("the {} was complete before it could be cancelled", self.name)));
        }
        if let Some(id) = self.leaving
            && describe_quorum(admin).is_ok_and(|(it, _)| it.current_voters.iter().all(|voter| voter.replica_id != id))
        {
            note(format!(
                "Node {id} is no voter. If it was one, `corelane cluster quorum add-controller --id {id}` returns its \
                 vote."
            ));
        }
        self.say(&format!("The {} is cancelled. Replicas that have moved stay where they are.", self.name))
    }

    /// Prints the plan that the controller would make now. Returns whether it may copy anything.
    fn show_plan(
        &self,
        admin: &mut Admin,
        before: Operations<'_>,
        excluded: &BTreeSet<&str>,
        is_dry_run: bool,
    ) -> Result<bool, Failure> {
        let mut survey = retry_through_outage(admin, &|admin| Survey::take(admin, None))?;
        if let hidden @ 1.. = retry_through_outage(admin, &|admin| survey.hidden_topics(admin))? {
            let cause = format!("you lack the right Describe on {}", counted(hidden, "topic"));
            if is_dry_run {
                let failure = Failure::new(format!("the plan cannot be shown, because {cause}"));
                return Err(failure.remedy("Ask for an ACL that allows Describe on all topics."));
            }
            note(format!("The plan cannot be shown, because {cause}. The controller moves those too."));
            return Ok(true);
        }
        survey.set_states(before);
        if let Some(id) = self.leaving {
            survey.set_role(id, Role::Leaving);
        }
        let goal = if self.leaving.is_none() || before.is_balancing() { Goal::Balance } else { Goal::Drain };
        survey.follow_controller(excluded);
        let planned = survey.plan(goal).and_then(|changes| {
            Ok((if self.leaving.is_none() { survey.disk_moves(&changes, excluded)? } else { Vec::new() }, changes))
        });
        let (disk_moves, changes) = match planned {
            Err(failure) if self.is_running(before) => {
                note(failure);
                return Ok(false);
            }
            planned => planned?,
        };
        let has_copies = !disk_moves.is_empty() || changes.iter().any(|change| survey.is_copy(change));
        if changes.is_empty() && !has_copies && self.is_running(before) && !self.json {
            // The survey counts the running copies as done.
            return Ok(false);
        }
        despite_closed_output(survey.print(&changes, disk_moves, self.json))?;
        if let Some(id) = self.leaving {
            if before.state(id) == NodeState::Maintenance {
                note(format!("The removal ends the maintenance of node {id}, even if you cancel it."));
            }
            let (quorum, _) = retry_through_outage(admin, &describe_quorum)?;
            if quorum.current_voters.iter().any(|voter| voter.replica_id == id) {
                note(format!(
                    "Node {id} is a voter. Another controller gets its vote, if one is free. The quorum has {}, and \
                     needs three to outlast a failure.",
                    counted(quorum.current_voters.len(), "voter")
                ));
            }
        } else if let Some(node) = survey.nodes.iter().find(|node| node.role == Role::Down) {
            note(format!("Node {} is down or in maintenance. A balance waits for it, and plans anew.", node.id));
        }
        Ok(has_copies)
    }

    /// Waits for the end, or only until a broker shows the job.
    fn watch(&self, admin: &mut Admin, awaits_end: bool) -> Result<(), Failure> {
        let lost = |failure: Failure| failure.remedy("The controller goes on. Repeat the command to watch it.");
        let (mut reported_at, mut reported_stall) = (Instant::now(), None::<String>);
        let (mut missing_since, mut patience) = (None::<Instant>, PROPAGATION_MAX);
        loop {
            let settings = operations::read_through_outage(admin).map_err(lost)?;
            let now = Operations(&settings);
            if retry_through_outage(admin, &|admin| self.is_done(admin, now)).map_err(lost)? {
                return self.announce_end(admin, now);
            }
            if self.is_running(now) {
                if !awaits_end {
                    return Ok(());
                }
                missing_since = None;
                patience = CANCELLED_AFTER;
                if let Some(why) = now.get(STALL).filter(|why| reported_stall.as_deref() != Some(*why)) {
                    self.say(&format!("Waiting: {why}"))?;
                }
                reported_stall = now.get(STALL).map(str::to_owned);
                if reported_at.elapsed() >= REPORT_INTERVAL {
                    // A failover may cost one line.
                    self.describe(admin).map_or(Ok(()), |text| self.say(&text))?;
                    reported_at = Instant::now();
                }
            } else if missing_since.get_or_insert_with(Instant::now).elapsed() >= patience {
                let failure = Failure::new(format!("the {} was cancelled", self.name));
                return Err(failure.remedy("Repeat the command to begin it again."));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn describe(&self, admin: &mut Admin) -> Result<String, Failure> {
        let whole = node_reports(admin).find_map(|report| report.operations.progress);
        let copies = match whole {
            Some(whole) => whole.to_string(),
            // The active controller has not told the brokers of its plan yet.
            None => progress(admin)?.map_or_else(|| "No copy is running.".to_owned(), |it| format!("Right now, {it}.")),
        };
        let Some(id) = self.leaving else { return Ok(copies) };
        Ok(format!("Node {id} has {} left. {copies}", counted(count_replicas(admin, id)?, "replica")))
    }
}

/// A closed output would end the command with success, before its goal is reached.
fn despite_closed_output(printed: Result<(), Failure>) -> Result<(), Failure> {
    if matches!(printed, Err(Failure::OutputClosed)) { Ok(()) } else { printed }
}

fn count_replicas(admin: &mut Admin, id: NodeId) -> Result<usize, Failure> {
    let topics = admin.topics(None)?;
    Ok(topics.iter().flat_map(|topic| &topic.partitions).filter(|each| each.replica_nodes.contains(&id)).count())
}

fn write(admin: &mut Admin, changes: &[(&str, Option<&str>)], validate_only: bool) -> Result<(), Failure> {
    if changes.is_empty() {
        return Ok(());
    }
    retry_through_outage(admin, &|admin| operations::write(admin, changes, validate_only)).map_err(|failure| {
        if failure.code() == Some(ErrorCode::UNSUPPORTED_VERSION) {
            return failure.remedy("Upgrade all controllers, or use `corelane cluster move`, which works with any.");
        }
        failure
    })
}
