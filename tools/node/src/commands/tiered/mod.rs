//! `corelane tiered verify`: compares the tiered logs, the records of their segments, and the store. It only reads.
//!
//! The cluster may upload and delete meanwhile, so the records are read before and after the store. An object is
//! missing only if both readings need it, and an orphan only if neither knows it.

mod objects;
mod report;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use corelane_core::remote::history::RemoteHistory;
use corelane_core::remote::segment::{RemoteSegment, SegmentState};
use corelane_core::replication::PartitionKey;
use corelane_tools::cluster::tiered::{RemoteSegments, TieredLog};
use corelane_tools::support::admin::Admin;
use corelane_tools::support::arguments::ClusterArguments;
use corelane_tools::support::broker_settings::BrokerSettings;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::{OutputArguments, counted};

use self::objects::{Inspected, Objects};
use self::report::{Finding, Kind, Report};

/// Arguments of `corelane tiered`.
#[derive(Args, Debug)]
pub(crate) struct Tiered {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Find gaps in tiered logs, missing or damaged objects, and orphans. It changes nothing.
    ///
    /// The exit status is 0 if the store has all records that are not local, 3 if something is missing or damaged, and
    /// 1 if something could not be verified.
    Verify(Box<Verify>),
}

#[derive(Args, Debug)]
struct Verify {
    /// The settings of a broker, which name the store and its credentials.
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,
    #[command(flatten)]
    settings: BrokerSettings,
    /// Only these topics. By default, all tiered ones.
    #[arg(long, short = 't', value_name = "TOPIC", value_delimiter = ',')]
    topic: Vec<String>,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    output: OutputArguments,
}

impl Tiered {
    pub(crate) fn run(self) -> Result<ExitCode, Failure> {
        let Action::Verify(arguments) = self.action;
        let Verify { file, settings, topic, cluster, output } = *arguments;
        let (config, _) = settings.with_file(file).read()?;
        let remote = config.remote.as_ref().ok_or_else(|| {
            Failure::new("these settings have no tiered storage")
                .remedy("Name the settings file of a broker with remote.log.storage.system.enable=true.")
        })?;
        let topics = (!topic.is_empty()).then_some(&topic[..]);
        let report = verify(&mut cluster.admin()?, Objects::open(&remote.store)?, topics)?;
        match report.print(output.json) {
            // The exit status carries the result even if the output was closed.
            Ok(()) | Err(Failure::OutputClosed) => Ok(report.exit_code()),
            Err(failure) => Err(failure),
        }
    }
}

fn verify(admin: &mut Admin, mut objects: Objects, topics: Option<&[String]>) -> Result<Report, Failure> {
    let mut logs = TieredLog::list(admin, topics)?;
    for log in &mut logs {
        log.note_local_start(admin);
    }
    let mut segments = RemoteSegments::default();
    segments.catch_up(admin)?;
    let mut finished = Vec::new();
    for log in &logs {
        let Some(known) = segments.partitions.get(&log.key) else { continue };
        let copies = known.history.segments().filter(|segment| is_finished(segment));
        finished.push((log, copies.cloned().collect::<Vec<_>>()));
    }
    objects.list(topics.map(|_| &logs[..]))?;
    let mut inspected = objects.inspect(&finished)?;
    segments.keeps_deleted = true;
    segments.catch_up(admin)?;

    let mut report = Report::new(logs.len());
    for (index, fault) in &segments.faults {
        report.findings.push(Finding::of_record(*index, fault));
    }
    for log in &logs {
        let history = segments.partitions.get(&log.key).map(|known| known.history.clone()).unwrap_or_default();
        judge_log(admin, log, &history, inspected.remove(&log.key).unwrap_or_default(), &mut report);
    }
    if topics.is_none() {
        find_leftovers(admin, &logs, &segments, &mut report)?;
    }
    report.findings.extend(objects.orphans(&segments));
    Ok(report)
}

fn is_finished(segment: &RemoteSegment) -> bool {
    segment.state == SegmentState::CopyFinished
}

fn judge_log(
    admin: &mut Admin,
    log: &TieredLog,
    history: &RemoteHistory,
    inspected: Vec<Inspected>,
    report: &mut Report,
) {
    let finding = |kind, message| Finding::of_partition(kind, &log.topic, log.key, message);
    let coverage = match log.coverage(admin, history) {
        Ok(coverage) => coverage,
        Err(reason) => {
            report.findings.push(finding(Kind::Unverified, format!("its leader does not tell its offsets: {reason}")));
            return;
        }
    };
    for gap in coverage.gaps {
        let message = "they are neither on the leader nor in a remote segment".to_owned();
        report.findings.push(finding(Kind::Gap, message).at(gap));
    }
    for Inspected { segment, faults } in inspected {
        if segment.end > coverage.log_start && history.get(segment.id).is_some_and(|now| is_finished(now)) {
            report.segments += 1;
            for (kind, key, message) in faults {
                report.findings.push(finding(kind, message).at(segment.start..segment.end).with_key(key));
            }
        }
    }
}

/// Reports the segments of topics that were deleted, or are no longer tiered.
fn find_leftovers(
    admin: &mut Admin,
    logs: &[TieredLog],
    segments: &RemoteSegments,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut tiered: BTreeSet<PartitionKey> = BTreeSet::new();
    // A topic may have been created meanwhile.
    tiered.extend(logs.iter().chain(&TieredLog::list(admin, None)?).map(|log| log.key));
    for (key, known) in segments.partitions.iter().filter(|(key, _)| !tiered.contains(*key)) {
        let count = known.history.segments().filter(|segment| is_finished(segment)).count();
        if count > 0 {
            let message = format!("no tiered topic has the id {}, which has {}", key.topic, counted(count, "segment"));
            report.findings.push(Finding::of_partition(Kind::Leftover, &known.topic, *key, message));
        }
    }
    Ok(())
}
