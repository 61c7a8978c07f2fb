//! `corelane tiered verify`: compares the tiered logs, the records of their segments, and the store. It only reads.
//!
//! The cluster may upload and delete meanwhile, so the records are read before and after the store. An object is
//! missing only if both readings need it, and an orphan only if neither knows it.

use std::collections::BTreeSet;

use corelane_core::remote::history::RemoteHistory;
use corelane_core::remote::segment::SegmentState;
use corelane_core::replication::PartitionKey;
use corelane_tools::cluster::describe_cluster;
use corelane_tools::cluster::tiered::{RemoteSegments, TieredLog, finished};
use corelane_tools::support::admin::Admin;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::counted;

use super::objects::{Inspected, Objects};
use super::records::Flaw;
use super::report::{Finding, Kind, Report};

pub(super) fn verify(
    admin: &mut Admin,
    mut objects: Objects,
    topics: Option<&[String]>,
    reads_records: bool,
) -> Result<Report, Failure> {
    let mut logs = TieredLog::list(admin, topics)?;
    for log in &mut logs {
        log.note_local_start(admin);
    }
    let mut segments = RemoteSegments::default();
    segments.catch_up(admin)?;
    let copies = Vec::from_iter(logs.iter().map(|log| (log, finished(&segments.history(log.key)))));
    objects.list(topics.map(|_| &logs[..]))?;
    let mut inspected = objects.inspect(&copies, reads_records)?;
    segments.keeps_deleted = true;
    segments.catch_up(admin)?;

    let mut report = Report::new(logs.len());
    for (index, fault) in segments.faults() {
        report.findings.push(Finding::of_record(index.0, &fault));
    }
    for log in &logs {
        let history = segments.history(log.key);
        judge_log(admin, log, &history, inspected.remove(&log.key).unwrap_or_default(), &mut report);
    }
    if topics.is_none() {
        find_leftovers(admin, &logs, &segments, &mut report)?;
    }
    if report.count(&[Kind::Missing]) > 0 {
        report.is_store_foreign = objects.is_foreign(&describe_cluster(admin)?.cluster_id, &logs)?;
    }
    report.findings.extend(objects.orphans(&segments));
    Ok(report)
}

fn judge_log(
    admin: &mut Admin,
    log: &TieredLog,
    history: &RemoteHistory,
    inspected: Vec<Inspected>,
    report: &mut Report,
) {
    let finding = |kind, message| Finding::of_partition(kind, &log.topic, log.key, message);
    let copies = finished(history);
    let view = match log.view(admin, &copies) {
        Ok(view) => view,
        Err(reason) => {
            report.findings.push(finding(Kind::Unverified, format!("its leader does not tell its offsets: {reason}")));
            return;
        }
    };
    for gap in view.gaps(&copies) {
        let message = "they are neither on the leader nor in a remote segment".to_owned();
        report.findings.push(finding(Kind::Gap, message).at(gap));
    }
    for Inspected { segment, flaws } in inspected {
        if segment.end > view.log_start
            && history.get(segment.id).is_some_and(|now| now.state == SegmentState::CopyFinished)
        {
            report.segments += 1;
            for Flaw { kind, key, message } in flaws {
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
        let count = finished(&known.history).len();
        if count > 0 {
            let message = format!("no tiered topic has the id {}, which has {}", key.topic, counted(count, "segment"));
            report.findings.push(Finding::of_partition(Kind::Leftover, &known.topic, *key, message));
        }
    }
    Ok(())
}
