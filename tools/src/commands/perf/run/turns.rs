//! The order of the trials. Only one cluster has a load at a time, and each trial has new topics and groups.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use corelane_client::{Acks, AppendError, DeliveryError, ErrorCode};
use corelane_perf::workers::Placement;
use corelane_perf::workload::Workload;
use corelane_perf::workload::ledger::{Audit, Ledger};
use corelane_perf::workload::outcome::Outcome;
use corelane_perf::workload::records::Records;
use corelane_perf::workload::result::{Slo, Trial};
use corelane_perf::workload::search::{Next, Search};
use corelane_perf::workload::trial::{self, Load, TrialError};

use super::progress::ProgressLine;
use super::resources::Resources;
use super::settings::RunSettings;
use super::targets::Target;
use crate::support::failure::Failure;
use crate::support::output::note;

/// On a warm cluster, new topics and connections get this much load before it is measured.
const LEAD_IN: Duration = Duration::from_secs(2);
/// The OpenMessaging Benchmark begins its search there too.
const FIRST_RATE: u64 = 10_000;

pub(super) struct Plan {
    pub(super) slo: Slo,
    /// The highest rate of the search, if there is one.
    pub(super) search_to: Option<u64>,
    pub(super) step: Duration,
    pub(super) rounds: u64,
    pub(super) threads: usize,
    pub(super) placement: Placement,
    pub(super) prefix: String,
}

pub(super) struct Turns<'a> {
    pub(super) workload: &'a Workload,
    pub(super) records: &'a Records,
    pub(super) settings: &'a RunSettings,
    pub(super) plan: &'a Plan,
    pub(super) targets: &'a [Target],
    pub(super) is_interrupted: &'a AtomicBool,
    /// One for each target. After a failure they hold the trials before it.
    pub(super) outcomes: Vec<Outcome>,
}

impl Turns<'_> {
    pub(super) fn run(&mut self) -> Result<(), Failure> {
        let Workload { rate, warm_up, .. } = *self.workload;
        if self.targets.len() == 1 && self.plan.rounds == 1 && self.plan.search_to.is_none() {
            let trial = self.trial(0, "", self.workload, rate)?;
            self.outcomes[0].measured.push(trial);
            return Ok(());
        }
        let rate = if rate == 0 { FIRST_RATE } else { rate }.min(self.plan.search_to.unwrap_or(u64::MAX));
        // The best rate of the warm-up. Files that ask for all that a cluster can do give a rate far above it.
        let mut reached = None;
        for cluster in (0..self.targets.len()).filter(|_| !warm_up.is_zero()) {
            let workload = Workload { warm_up: Duration::ZERO, ..self.short(warm_up) };
            reached = reached.max(Some(self.trial(cluster, ", warm-up", &workload, rate)?.completed_rate() as u64));
        }
        if let Some(rate_max) = self.plan.search_to {
            return self.search(rate, rate_max);
        }
        if self.targets.len() > 1 {
            let top = reached.filter(|reached| *reached < rate / 2).unwrap_or(rate);
            for (quarters, cluster) in [(1, 0), (1, 1), (2, 1), (2, 0), (3, 0), (3, 1)] {
                let trial = self.trial(cluster, "", &self.short(self.plan.step), (top * quarters / 4).max(1))?;
                self.outcomes[cluster].steps.push(trial);
            }
        }
        self.measure((0..self.targets.len()).map(|cluster| (cluster, rate)).collect())
    }

    fn search(&mut self, first_rate: u64, rate_max: u64) -> Result<(), Failure> {
        let mut searches = vec![Search::new(first_rate, rate_max); self.targets.len()];
        while searches.iter().any(|search| matches!(search.next, Next::Step(_))) {
            for (cluster, search) in searches.iter_mut().enumerate() {
                let Next::Step(rate) = search.next else { continue };
                let trial = self.trial(cluster, "", &self.short(self.plan.step), rate)?;
                search.observe(trial.limit(&self.plan.slo), trial.completed_rate());
                self.outcomes[cluster].steps.push(trial);
            }
        }
        loop {
            let mut rates = Vec::new();
            for (cluster, search) in searches.iter().enumerate() {
                self.outcomes[cluster].search = Some(search.clone());
                if let Next::Confirm(rate) = search.next {
                    rates.push((cluster, rate));
                }
            }
            if rates.is_empty() {
                break;
            }
            for (cluster, trial) in self.rounds(rates, "confirming")? {
                let limit = trial.limit(&self.plan.slo);
                searches[cluster].observe(limit, trial.completed_rate());
                let outcome = &mut self.outcomes[cluster];
                if limit.is_none() { &mut outcome.measured } else { &mut outcome.steps }.push(trial);
            }
        }
        // Latencies compare only at the same rate.
        let Some(common) = self.outcomes.iter().filter_map(Outcome::capacity).min() else { return Ok(()) };
        let faster = self.outcomes.iter().position(|outcome| outcome.capacity() > Some(common));
        self.measure(faster.map(|cluster| (cluster, common)).into_iter().collect())
    }

    fn measure(&mut self, rates: Vec<(usize, u64)>) -> Result<(), Failure> {
        for (cluster, trial) in self.rounds(rates, "round")? {
            self.outcomes[cluster].measured.push(trial);
        }
        Ok(())
    }

    /// Runs each of these clusters at its rate for the whole duration. Each round reverses their order.
    fn rounds(&mut self, mut rates: Vec<(usize, u64)>, purpose: &str) -> Result<Vec<(usize, Trial)>, Failure> {
        let rounds = self.plan.rounds;
        let mut sums: Vec<(usize, Trial)> = Vec::new();
        for round in 0..rounds {
            let duration = Duration::from_secs((self.workload.duration.as_secs() + round) / rounds);
            let workload = Workload { backlog_bytes: self.workload.backlog_bytes, ..self.short(duration) };
            for &(cluster, rate) in &rates {
                let trial = self.trial(cluster, &format!(", {purpose} {} of {rounds}", round + 1), &workload, rate);
                let trial =
                    trial.inspect_err(|_| sums.drain(..).for_each(|(of, sum)| self.keep_unfinished(of, sum)))?;
                match sums.iter_mut().find(|(of, _)| *of == cluster) {
                    Some((_, sum)) => sum.append(&trial),
                    None => sums.push((cluster, trial)),
                }
            }
            rates.reverse();
        }
        Ok(sums)
    }

    /// Keeps the figures of a run that breaks off. They must not pass for a confirmed capacity.
    fn keep_unfinished(&mut self, cluster: usize, trial: Trial) {
        let outcome = &mut self.outcomes[cluster];
        if self.plan.search_to.is_none() { &mut outcome.measured } else { &mut outcome.steps }.push(trial);
    }

    /// The workload without its backlog, for a cluster that is warm.
    fn short(&self, duration: Duration) -> Workload {
        Workload { duration, warm_up: self.workload.warm_up.min(LEAD_IN), backlog_bytes: 0, ..self.workload.clone() }
    }

    fn trial(&mut self, cluster: usize, purpose: &str, workload: &Workload, rate: u64) -> Result<Trial, Failure> {
        if self.is_interrupted.load(Ordering::Relaxed) {
            return Err(failure_of(&TrialError::Interrupted));
        }
        let target = &self.targets[cluster];
        let backlog = if workload.backlog_bytes > 0 { " and the backlog" } else { "" };
        let purpose = format!("{purpose} ({} s{backlog})", (workload.warm_up + workload.duration).as_secs());
        let mut progress = ProgressLine::new(&target.name, rate, &purpose, self.plan.slo.latency);
        let mut resources = Resources::new(&target.administering, &self.plan.prefix, workload);
        let result = self.load(target, &mut resources, workload, rate, &mut progress);
        progress.finish(&result, &self.plan.slo);
        let removed = resources.remove(self.settings.clients.member.session_timeout_ms.into());
        let checked = result.as_ref().map_or(Ok(()), |trial| self.check(&trial.audit));
        if let Ok(trial) = &result {
            self.outcomes[cluster].audit.add(&trial.audit);
            if checked.is_err() || removed.is_err() {
                self.keep_unfinished(cluster, trial.clone());
            }
        }
        let result = checked.and(result);
        if let (Err(_), Err(failure)) = (&result, &removed) {
            note(format!("corelane: {}: {failure}", target.name));
        }
        result.and_then(|trial| removed.map(|()| trial)).map_err(|failure| failure.during(&target.name))
    }

    fn load(
        &self,
        target: &Target,
        resources: &mut Resources<'_>,
        workload: &Workload,
        rate: u64,
        line: &mut ProgressLine,
    ) -> Result<Trial, Failure> {
        resources.create(self.settings)?;
        resources.has_groups = true;
        let load = Load {
            workload,
            records: self.records,
            clients: &self.settings.clients,
            producing: &target.producing,
            consuming: &target.consuming,
            names: &resources.names,
            ledger: &Ledger::new(workload),
            rate,
            threads: self.plan.threads,
            placement: &self.plan.placement,
            patience_ms: target.administering.client.request_timeout_ms,
            is_interrupted: self.is_interrupted,
        };
        let mut trial = trial::run(&load, &mut |progress| line.show(progress)).map_err(|error| failure_of(&error))?;
        line.clear();
        trial.audit = resources.audit(load.ledger, self.settings.allowed())?;
        Ok(trial)
    }

    fn check(&self, audit: &Audit) -> Result<(), Failure> {
        let producer = &self.settings.clients.producer;
        match *audit {
            Audit { lost: lost @ 1.., .. } if producer.acks != Acks::All => {
                Err(Failure::new(format!("{lost} records were lost"))
                    .remedy("With acks=0 or acks=1, that can happen whenever a leader changes."))
            }
            Audit { lost: lost @ 1.., .. } => Err(Failure::new(format!("{lost} acknowledged records were lost"))
                .remedy("Check that the brokers' own retention did not remove them before they were read.")),
            Audit { unread: unread @ 1.., .. } => {
                Err(Failure::new(format!("the consumers stopped with {unread} acknowledged records unread")))
            }
            Audit { duplicated: count @ 1.., .. } if producer.is_idempotent => {
                Err(Failure::new(format!("{count} records of idempotent producers were stored twice")))
            }
            _ => Ok(()),
        }
    }
}

fn failure_of(error: &TrialError) -> Failure {
    let failure = Failure::new(error.to_string());
    match error {
        TrialError::NotReady(_) => failure.remedy(
            "Check that this machine reaches every advertised listener, and that there are enough brokers for \
             offsets.topic.replication.factor.",
        ),
        TrialError::Delivery(DeliveryError::Refused { code: ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, .. }) => failure
            .remedy("The leader lacks records that were acknowledged before, so the cluster has probably lost them."),
        TrialError::Append(AppendError::TooLarge { .. })
        | TrialError::Delivery(DeliveryError::Refused { code: ErrorCode::MESSAGE_TOO_LARGE, .. }) => {
            failure.remedy("Raise --producer-property max.request.size and --topic-config max.message.bytes.")
        }
        _ => failure,
    }
}
