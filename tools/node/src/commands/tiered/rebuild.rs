//! `corelane tiered rebuild`: lists the remote segments again that `__remote_log_metadata` has lost. It only appends.
//!
//! A manifest is written last and deleted first, so it shows a whole copy. The leader says whether that copy belongs to
//! its log. The cluster may upload and delete meanwhile, so the order of the questions matters:
//!
//! 1. The local start: each record below it has a manifest by now.
//! 2. The store: each upload that it shows has its first record by now.
//! 3. The records, and last the log start: that rises before a deletion begins.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::Arc;

use corelane_core::base::{Offset, Timestamp};
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::remote::log_start::RecordedStart;
use corelane_core::remote::records::RemoteRecord;
use corelane_core::remote::replay::SKIP_LOST_SETTING;
use corelane_core::remote::segment::{RemoteSegment, SegmentChange, SegmentState};
use corelane_tools::cluster::tiered::{Choice, LeaderView, RemoteSegments, TieredLog, finished};
use corelane_tools::support::admin::Admin;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::{counted, line, note};

use super::objects::Objects;
use super::records::Flaw;
use super::report::{DAMAGED, Kind};

/// The work on one partition.
struct Plan {
    view: LeaderView,
    choice: Choice,
    /// Copies whose objects are not whole.
    damaged: Vec<Flaw>,
    /// The offsets that have no copy afterwards.
    gaps: Vec<std::ops::Range<Offset>>,
}

pub(super) fn rebuild(admin: &mut Admin, mut objects: Objects, is_dry_run: bool) -> Result<ExitCode, Failure> {
    let mut logs = TieredLog::list(admin, None)?;
    for log in &mut logs {
        log.note_local_start(admin);
    }
    objects.list(Some(&logs[..]))?;
    let mut segments = RemoteSegments::default();
    segments.keeps_deleted = true;
    segments.catch_up(admin)?;
    if !segments.exists() && !logs.is_empty() {
        return Err(Failure::new(format!("{METADATA_TOPIC} does not exist"))
            .remedy("Restart a broker that has a tiered partition, which creates it. Then repeat the command."));
    }
    let now = Timestamp(jiff::Timestamp::now().as_millisecond());
    let (verb, repair_verb) = if is_dry_run { ("would list", "would go") } else { ("listed", "go") };
    let mut incomplete = BTreeSet::new();
    let mut listed = 0;
    let mut gaps = 0;
    let mut stopped = 0;
    for log in &logs {
        let name = format!("{}-{}", log.topic, log.key.index);
        let done = plan(admin, &objects, &segments, log).and_then(|plan| {
            let records = if is_dry_run { Vec::new() } else { plan.records(log, now) };
            segments.append(admin, &records, now).map(|()| plan).map_err(|failure| failure.to_string())
        });
        if !done.as_ref().is_ok_and(|plan| plan.gaps.is_empty()) {
            incomplete.insert(segments.index_of(log.key));
        }
        match done {
            Ok(plan) => {
                listed += plan.choice.chosen.len();
                gaps += plan.gaps.len();
                plan.print(&name, verb)?;
            }
            Err(reason) => {
                stopped += 1;
                line(format!("{name}: stopped: {reason}"))?;
            }
        }
    }
    for (index, repair) in segments.repairs(now) {
        if incomplete.contains(&index) {
            line(format!(
                "{METADATA_TOPIC}-{index}: brokers still stop at its lost records, because a log above is not \
                 complete. To go on without the missing segments, start them with {SKIP_LOST_SETTING}=true"
            ))?;
            continue;
        }
        if !is_dry_run {
            segments.append(admin, &[repair], now)?;
        }
        line(format!("{METADATA_TOPIC}-{index}: brokers {repair_verb} on behind its lost records"))?;
    }
    if gaps > 0 {
        line("Check that the settings name the brokers' store and key prefix, and that it is mounted.")?;
    }
    let partitions = counted(logs.len(), "tiered partition");
    line(format!("{partitions}: {verb} {}, {}, {stopped} stopped", counted(listed, "segment"), counted(gaps, "gap")))?;
    if is_dry_run {
        note("Nothing was changed. Leave out --dry-run to carry this out.");
    }
    Ok(if gaps > 0 { DAMAGED.into() } else { u8::from(stopped > 0).into() })
}

/// An error says why the command cannot tell which copies belong to the log.
fn plan(admin: &mut Admin, objects: &Objects, segments: &RemoteSegments, log: &TieredLog) -> Result<Plan, String> {
    let history = segments.history(log.key);
    let listed = finished(&history);
    let mut found = Vec::new();
    let mut damaged = Vec::new();
    for copy in objects.unlisted(log, &listed) {
        match copy {
            Ok(segment) => found.push(segment),
            Err(flaw) if flaw.kind == Kind::Unverified => return Err(flaw.text()),
            Err(flaw) => damaged.push(flaw),
        }
    }
    let view = log.view(admin, &[&listed[..], &found[..]].concat());
    let view = view.map_err(|reason| {
        format!("its leader does not tell its offsets, so deleted and diverged records are unknown: {reason}")
    })?;
    // The leader finishes its own uploads of local records.
    found.retain(|it| history.get(it.id).is_none() || it.start < view.local_start);
    let count = found.len();
    found.retain(|it| !segments.deleted.contains(&it.id));
    let mut choice = view.choose(&listed, &found);
    choice.deleted += count - found.len();
    check_history(admin, objects, log, &view, &choice)?;
    let gaps = view.gaps(&[&listed[..], &choice.chosen[..]].concat());
    Ok(Plan { view, choice, damaged, gaps })
}

/// An epoch and an offset name one record, unless a restore of the cluster has let a leader use the epoch twice.
/// Such logs differ from some offset on, so the last batch that two have in common shows it.
fn check_history(
    admin: &mut Admin,
    objects: &Objects,
    log: &TieredLog,
    view: &LeaderView,
    choice: &Choice,
) -> Result<(), String> {
    let key = |segment: &RemoteSegment| objects.keys(log, segment).manifest;
    let doubt = |what: String| {
        Err(format!("{what}, as after a restore from a backup. Move the other history's manifests out of the store"))
    };
    let batch_to = |segment: &Arc<RemoteSegment>, offset| {
        let batch = objects.batch_to(log, segment, offset).map_err(|flaw| flaw.text())?;
        Ok::<_, String>(batch.map(|batch| batch.bytes().clone()))
    };
    for segment in &choice.chosen {
        let is_recent = segment.epochs.last().is_some_and(|last| last.epoch >= log.leader_epoch);
        if is_recent && view.shared(segment).end < segment.end {
            return doubt(format!("{} has records that the leader has yet to write", key(segment)));
        }
    }
    for (first, second, offset) in &choice.overlaps {
        if batch_to(first, *offset)? != batch_to(second, *offset)? {
            return doubt(format!("{} and {} differ at offset {offset}", key(first), key(second)));
        }
    }
    let Some(last) = choice.chosen.last() else { return Ok(()) };
    let offset = view.shared(last).end.plus(-1);
    if offset >= view.local_start
        && batch_to(last, offset)? != log.batch_to(admin, offset)?.map(|batch| batch.bytes().clone())
    {
        return doubt(format!("{} and the leader differ at offset {offset}", key(last)));
    }
    Ok(())
}

impl Plan {
    fn records(&self, log: &TieredLog, now: Timestamp) -> Vec<RemoteRecord> {
        let start = RecordedStart { epoch: log.leader_epoch, offset: self.view.log_start };
        let changes = self.choice.chosen.iter().flat_map(|segment| {
            // Otherwise a leader that loses its log would serve the deleted beginning of this copy.
            let finish = start.update(segment, segment.broker, now).filter(|_| segment.start < start.offset);
            let finish = finish.unwrap_or_else(|| segment.update(SegmentState::CopyFinished, segment.broker, now));
            [SegmentChange::Add(RemoteSegment { event_time: now, ..RemoteSegment::clone(segment) }), finish]
        });
        changes.map(|change| RemoteRecord { topic: log.topic.clone(), partition: log.key, change }).collect()
    }

    fn print(&self, name: &str, verb: &str) -> Result<(), Failure> {
        let Choice { chosen, deleted, diverged, redundant, .. } = &self.choice;
        if let Some((first, last)) = chosen.first().zip(chosen.last()) {
            let offsets = format!("{} to {}", self.view.shared(first).start, self.view.shared(last).end.plus(-1));
            line(format!("{name}: {verb} {} with the offsets {offsets}", counted(chosen.len(), "segment")))?;
        }
        if deleted + diverged + redundant > 0 {
            line(format!("{name}: left out: {deleted} deleted, {diverged} diverged, {redundant} redundant"))?;
        }
        for flaw in &self.damaged {
            line(format!("{name}: left out: {}", flaw.text()))?;
        }
        for gap in &self.gaps {
            line(format!("{name}: gap: the store has no copy of the offsets {} to {}", gap.start, gap.end.plus(-1)))?;
        }
        Ok(())
    }
}
