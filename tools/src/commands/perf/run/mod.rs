//! `corelane perf run`: runs a workload on one cluster or two, at a rate or in a search for the highest one.

mod json;
mod progress;
mod resources;
mod settings;
mod signals;
mod targets;
mod turns;
mod workload;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use corelane_perf::host::Host;
use corelane_perf::run_file::Settings;
use corelane_perf::slo::{Metric, Objective, Objectives};
use corelane_perf::workload::limits::RATE_MAX;
use corelane_perf::workload::outcome::{Outcome, comparison, figures};
use corelane_perf::workload::result::{Latency, Limit, Slo};
use corelane_perf::workload::{Workload, page};

use self::settings::{RunSettings, SettingArguments};
use self::targets::TargetArguments;
use self::turns::{Plan, Turns};
use self::workload::{WorkloadArguments, parse_seconds};
use super::outcome::write_file;
use super::sending::{PlacementArguments, parse_threads, setting};
use crate::support::failure::{Failure, first_of};
use crate::support::output::{OutputArguments, escaped, line, note, print_json, print_table};

#[derive(Args, Debug)]
pub(super) struct RunArguments {
    #[command(flatten)]
    targets: TargetArguments,
    /// Objectives, such as 'p99<20ms,p99.9<50ms'; the exit status is 1 if one is missed or the clients fall behind.
    #[arg(long, value_name = "OBJECTIVES")]
    slo: Option<Objectives>,
    /// The latency that the objectives bound [default: end-to-end; publish with a backlog or without consumers].
    #[arg(long, value_enum, value_name = "LATENCY", requires = "slo")]
    slo_on: Option<LatencyName>,
    /// Search for the highest rate at which the objectives hold and the consumers keep up.
    #[arg(long)]
    find_rate: bool,
    /// The highest rate that the search may try.
    #[arg(long, value_name = "RECORDS/S", value_parser = value_parser!(u64).range(1..=RATE_MAX))]
    max_rate: Option<u64>,
    /// The measured time at each rate on the way [default: 10s, or --duration if that is shorter].
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    step_duration: Option<Duration>,
    /// Divide the duration into this many turns of each cluster [default: 1, and 2 with --beside].
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=100))]
    rounds: Option<u64>,
    /// Threads of the load [default: one for each core or each of --cpus, and at most one for each client].
    #[arg(long, value_name = "COUNT", value_parser = parse_threads)]
    threads: Option<usize>,
    #[command(flatten)]
    placement: PlacementArguments,
    /// The start of the names of the run's topics and groups.
    #[arg(long, value_name = "TEXT", default_value = "corelane-perf")]
    prefix: String,
    /// Write a report to this file [default with --beside: corelane-perf-DATE-TIME.html].
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArguments,
    /// Print the workload and its settings, and connect to nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten, next_help_heading = "Workload")]
    workload: WorkloadArguments,
    #[command(flatten)]
    settings: SettingArguments,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum LatencyName {
    Publish,
    EndToEnd,
}

impl RunArguments {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let (workload, built_in) = self.workload.read()?;
        let records = self.workload.records(&workload)?;
        let mut settings = self.settings.read(built_in, &workload)?;
        let plan = self.plan(&workload, &settings)?;
        if self.dry_run {
            return match self.output.json {
                true => print_json([json::workload(&workload, &settings)]),
                false => about(&workload, &settings, &plan)
                    .iter()
                    .try_for_each(|(name, value)| line(escaped(&format!("{name}: {value}")))),
            };
        }
        let dated = || jiff::ZonedDateTime::now().strftime("corelane-perf-%Y%m%d-%H%M%S.html").to_string().into();
        let html = self.html.clone().or_else(|| self.targets.has_two().then(dated));
        html.as_deref().map(check_writable).transpose()?;
        let targets = self.targets.connect(&settings)?;
        targets::raise_file_limit(&targets, &workload, plan.threads)?;
        settings.fit_replication(&targets)?;
        note(workload::summary(&workload, &settings, plan.threads));
        let mut remarks: Vec<String> = targets::caveat(&targets).into_iter().collect();
        if !corelane_perf::IS_OPTIMISED {
            remarks.push("This load generator is not optimised. Use a package or a release build for figures.".into());
        }
        remarks.iter().for_each(note);

        let is_interrupted = &*signals::catch(&self.prefix)?;
        let outcomes = targets.iter().map(targets::Target::outcome).collect();
        let mut turns = Turns {
            workload: &workload,
            records: &records,
            settings: &settings,
            plan: &plan,
            targets: &targets,
            is_interrupted,
            outcomes,
        };
        let failure = turns.run().err();
        let outcomes = turns.outcomes;
        if outcomes.iter().all(|outcome| outcome.audit.acknowledged == 0) {
            return Err(failure.unwrap_or_else(|| Failure::new("no record was sent")));
        }

        let printed = self.print(&workload, &outcomes, &plan.slo);
        remarks.extend(generator_advice(&outcomes, &workload, &plan).inspect(|advice| note(advice)));
        remarks.extend(failure.iter().map(|failure| format!("The run is incomplete: {failure}")));
        let mut failures = failure.map_or_else(|| shortfalls(&outcomes, &plan.slo), |failure| vec![failure]);
        if let Some(path) = html {
            let page =
                page::render(&workload.name, &remarks, &outcomes, &plan.slo, &about(&workload, &settings, &plan));
            match write_file(&path, page.as_bytes()) {
                Ok(()) => note(format!("The report is in {}", path.display())),
                Err(failure) => failures.push(failure),
            }
        }
        first_of(failures).and(printed)
    }

    fn plan(&self, workload: &Workload, settings: &RunSettings) -> Result<Plan, Failure> {
        let searches = self.find_rate || workload.rate == 0;
        let has_backlog = workload.backlog_bytes > 0;
        let has_steps = searches || self.targets.has_two();
        let latency = match self.slo_on {
            Some(LatencyName::Publish) => Latency::Publish,
            None if has_backlog || workload.groups == 0 => Latency::Publish,
            Some(LatencyName::EndToEnd) | None => Latency::EndToEnd,
        };
        let seconds = workload.duration.as_secs().max(1);
        let rounds = self.rounds.unwrap_or(if self.targets.has_two() && !has_backlog { seconds.min(2) } else { 1 });
        let step = self.step_duration.unwrap_or(Duration::from_secs(seconds.min(10)));
        let is_reversed = |it: &Objective| it.is_upper == matches!(it.metric, Metric::Bytes | Metric::Records);
        let conflicts = [
            (
                self.slo.iter().flat_map(|slo| &slo.0).any(is_reversed),
                "--slo takes < for latency, and > for throughput",
            ),
            (searches && has_backlog, "a backlog needs a fixed rate: give --rate without --find-rate, or --backlog 0"),
            (rounds > 1 && has_backlog, "a backlog is measured in one round: leave --rounds out"),
            (rounds > seconds, "a round needs a second or more: lower --rounds, or raise --duration"),
            (!(1..=3_600).contains(&step.as_secs()), "--step-duration must be from 1s to 1h"),
            (self.max_rate.is_some() && !searches, "--max-rate needs --find-rate"),
            (self.step_duration.is_some() && !has_steps, "--step-duration needs --find-rate or --beside"),
            (
                latency == Latency::EndToEnd && workload.groups == 0,
                "--slo-on end-to-end needs consumers: add --groups 1",
            ),
        ];
        if let Some((_, conflict)) = conflicts.iter().find(|(applies, _)| *applies) {
            return Err(Failure::of_usage(*conflict));
        }
        let slo = Slo { objectives: self.slo.clone().unwrap_or_default(), latency };
        settings.explain_linger(&slo);
        let placement = self.placement.placement();
        let cores = if placement.0.is_empty() { Host::here().processors as usize } else { placement.0.len() };
        let given = self.threads.unwrap_or(cores).max(1);
        let threads = given.min(workload.client_count());
        if threads < given {
            note(format!(
                "The workload has clients for {threads} of {given} threads. --producers and --consumers add more."
            ));
        }
        let search_to = searches.then(|| self.max_rate.unwrap_or(RATE_MAX));
        Ok(Plan { slo, search_to, step, rounds, threads, placement, prefix: self.prefix.clone() })
    }

    fn print(&self, workload: &Workload, outcomes: &[Outcome], slo: &Slo) -> Result<(), Failure> {
        if self.output.json {
            return print_json(outcomes.iter().map(|outcome| json::outcome(workload, outcome, slo)));
        }
        if let [header, rows @ ..] = &figures(outcomes)[..]
            && !rows.is_empty()
        {
            print_table(&header.iter().map(String::as_str).collect::<Vec<_>>(), &[], rows)?;
        }
        line("")?;
        outcomes.iter().flat_map(|outcome| outcome.conclusions(slo)).chain(comparison(outcomes, slo)).try_for_each(line)
    }
}

/// Fails before the run, and not after it.
fn check_writable(path: &Path) -> Result<(), Failure> {
    let is_new = fs::symlink_metadata(path).is_err();
    let opened = fs::OpenOptions::new().append(true).create(true).open(path);
    let checked = opened.and_then(|_| if is_new { fs::remove_file(path) } else { Ok(()) });
    checked.map_err(|error| {
        Failure::from(error).during(&path.display().to_string()).remedy("Name another file with --html.")
    })
}

fn generator_advice(outcomes: &[Outcome], workload: &Workload, plan: &Plan) -> Option<String> {
    let of_trials = outcomes.iter().flat_map(|outcome| &outcome.measured).map(|trial| trial.limit(&plan.slo));
    let is_limit = of_trials.chain(outcomes.iter().map(Outcome::limit)).any(|limit| limit == Some(Limit::Generator));
    let remedy = match plan.threads == workload.client_count() {
        true => "A client runs on one thread, so add --producers and --consumers, with idle cores for them.",
        false => "Give it more cores, which no broker uses.",
    };
    is_limit.then(|| format!("The load generator was the limit, so the cluster may do better. {remedy}"))
}

/// The reasons for exit status 1 after a complete run.
fn shortfalls(outcomes: &[Outcome], slo: &Slo) -> Vec<Failure> {
    let shortfall = |outcome: &Outcome| {
        let Some(trial) = outcome.measured.first() else { return Some("no rate held".to_owned()) };
        let behind = trial.fell_behind().filter(|_| !slo.objectives.0.is_empty() || trial.audit.expired > 0);
        trial.missed(slo).first().map(ToString::to_string).or(behind.map(str::to_owned))
    };
    outcomes.iter().filter_map(|outcome| Some(Failure::new(shortfall(outcome)?).during(&outcome.name))).collect()
}

/// The facts that somebody needs to repeat the run.
fn about(workload: &Workload, settings: &RunSettings, plan: &Plan) -> Settings {
    let host = Host::here();
    let mut about = workload::describe(workload);
    if !plan.slo.objectives.0.is_empty() {
        about.push(setting("objectives", format!("{} ({})", plan.slo.objectives, plan.slo.latency.name())));
    }
    about.extend(plan.search_to.map(|rate| setting("search up to", rate)));
    about.push(setting("rounds", plan.rounds));
    about.extend(settings.driver_name.iter().map(|name| setting("driver", name)));
    about.extend(settings.replication_factor.map(|count| setting("replication factor", count)));
    for (kind, of_kind) in settings.by_kind() {
        about.extend(of_kind.into_iter().map(|(name, value)| (format!("{kind} {name}"), value)));
    }
    about.extend([
        setting("generator", concat!("corelane ", env!("CARGO_PKG_VERSION"))),
        setting("generator's threads", plan.threads),
        setting("generator's machine", format!("{} × {}, {}", host.processors, host.processor, host.kernel)),
    ]);
    about
}
