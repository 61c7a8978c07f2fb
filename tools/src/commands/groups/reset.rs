//! Resets a group's offsets: computes the new offset of each partition, and commits it.

use std::collections::BTreeMap;

use corelane_client::{ErrorCode, GroupDescription, GroupType, admin};
use corelane_core::base::{Offset, Timestamp};
use corelane_core::compact::CompactCollect;
use serde::Serialize;

use super::{Admin, Family, TopicPartition, committed, share_offsets};
use crate::cluster::topics::parse_topics;
use crate::support::admin::{EARLIEST, LATEST};
use crate::support::failure::{Failure, failure_of_group, first_of};
use crate::support::output::{data_line, line, note, print_json, print_table};

/// The least widths of the columns of a plan.
pub(crate) const PLAN_WIDTHS: [usize; 3] = [15, 15, 10];

/// The partitions to reset.
#[derive(Clone, Debug)]
pub(crate) enum Scope {
    /// Topics, or some partitions of them as `orders:0,1`.
    Topics(Vec<String>),
    /// All partitions with a committed offset, or with state in a share group.
    Committed,
    /// The partitions that `--from-file` lists.
    Plan,
}

/// The new offsets of one group.
pub(crate) type Plan = BTreeMap<TopicPartition, i64>;
/// Offsets by group.
pub(crate) type Plans = BTreeMap<String, Plan>;

#[derive(Clone, Debug)]
pub(crate) enum ResetTarget {
    Earliest,
    Latest,
    Current,
    Offset(Offset),
    Shift(i64),
    Time(Timestamp),
    Planned(Plans),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Mode {
    /// Commits the new offsets.
    pub(crate) executes: bool,
    /// Prints the plan as lines for `--from-file`.
    pub(crate) exports: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Reset {
    /// A missing group becomes a share group only in `Family::Share`.
    pub(crate) family: Family,
    pub(crate) groups: Vec<String>,
    pub(crate) scope: Scope,
    pub(crate) to: ResetTarget,
    pub(crate) mode: Mode,
}

#[derive(Serialize)]
struct Row<'a> {
    group: &'a str,
    topic: &'a str,
    partition: i32,
    new_offset: i64,
    executed: bool,
}

/// Reads lines `topic,partition,offset`, or `group,topic,partition,offset` for more than one group.
pub(crate) fn parse_plan(text: &str, groups: &[String]) -> Result<Plans, Failure> {
    let mut plans = Plans::new();
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let cells: Vec<&str> = line.split(',').map(|cell| cell.trim().trim_matches('"')).collect();
        let (group, topic, partition, offset) = match (&cells[..], groups) {
            ([topic, partition, offset], [group]) => (group.as_str(), *topic, *partition, *offset),
            ([group, topic, partition, offset], _) if groups.iter().any(|known| known == group) => {
                (*group, *topic, *partition, *offset)
            }
            ([group, _, _, _], _) => return Err(Failure::new(format!("line {number}: group {group} was not named"))),
            _ => {
                return Err(Failure::new(format!("line {number} is not `topic,partition,offset`"))
                    .remedy("With several groups each line begins with one: `group,topic,partition,offset`."));
            }
        };
        let wrong = |what: &str, text: &str| Failure::new(format!("line {number}: `{text}` is no {what}"));
        let partition = partition.parse().map_err(|_| wrong("partition", partition))?;
        let offset = offset.parse().map_err(|_| wrong("offset", offset))?;
        plans.entry(group.to_owned()).or_default().insert(TopicPartition::new(topic, partition), offset);
    }
    Ok(plans)
}

/// Plans the reset of each group, commits it if requested, and prints the plan.
pub(crate) fn reset(admin: &mut Admin, reset: &Reset, json: bool) -> Result<(), Failure> {
    let mut failures = Vec::new();
    let mut done = Vec::new();
    for group in &reset.groups {
        match reset_group(admin, group, reset) {
            Ok(plan) if plan.is_empty() => {}
            Ok(plan) => done.push((group.clone(), plan)),
            Err(failure) => failures.push(failure),
        }
    }
    if json {
        print_json(rows(reset, &done))?;
    } else if !done.is_empty() {
        print_plans(reset, &done, PLAN_WIDTHS)?;
    }
    first_of(failures)
}

fn rows<'a>(reset: &Reset, plans: &'a [(String, Plan)]) -> impl Iterator<Item = Row<'a>> {
    let executed = reset.mode.executes;
    plans.iter().flat_map(move |(group, plan)| {
        plan.iter().map(move |(at, &new_offset)| Row {
            group,
            topic: &at.topic,
            partition: at.partition,
            new_offset,
            executed,
        })
    })
}

/// Prints plans as a table, or as lines for `--from-file`.
pub(crate) fn print_plans(reset: &Reset, plans: &[(String, Plan)], widths: [usize; 3]) -> Result<(), Failure> {
    let mut rows = rows(reset, plans);
    if reset.mode.exports {
        return rows.try_for_each(|Row { group, topic, partition, new_offset, .. }| match reset.groups.len() {
            1 => line(format!("{topic},{partition},{new_offset}")),
            _ => data_line(format!("{group},{topic},{partition},{new_offset}")),
        });
    }
    let cells = |row: Row<'_>| {
        vec![row.group.to_owned(), row.topic.to_owned(), row.partition.to_string(), row.new_offset.to_string()]
    };
    print_table(&["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"], &widths, &rows.map(cells).collect::<Vec<_>>())
}

/// Plans the reset of one group, and stores the offsets if requested.
pub(crate) fn reset_group(admin: &mut Admin, group: &str, reset: &Reset) -> Result<Plan, Failure> {
    let is_share = match reset.family.describe(admin, group) {
        Ok(described) if described.is_active() => return Err(failure_of_active(group, &described)),
        Ok(described) => described.kind == GroupType::Share,
        // The group need not exist: a reset gives a new group its first offsets.
        Err(_) => reset.family == Family::Share,
    };
    let plan = plan(admin, group, is_share, reset)?;
    if reset.mode.executes && !plan.is_empty() {
        let store = if is_share { share_offsets::alter } else { commit };
        store(admin, group, &plan)?;
    }
    Ok(plan)
}

pub(crate) fn failure_of_active(group: &str, GroupDescription { state, .. }: &GroupDescription) -> Failure {
    let of_kafka =
        format!("Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}.");
    Failure::new(format!(
        "group {group}: its offsets can be moved only while it has no members; it is in state {state}"
    ))
    .refused(ErrorCode::NON_EMPTY_GROUP, &of_kafka)
    .remedy(format!("Stop its members first; `corelane groups describe {group} --members` names them."))
}

/// The committed offsets or start offsets. A partition of a share group may have state and no offset yet.
fn current_offsets(
    admin: &mut Admin,
    group: &str,
    is_share: bool,
) -> Result<BTreeMap<TopicPartition, Option<i64>>, Failure> {
    if is_share {
        share_offsets::read(admin, group)?.into_iter().map(|(at, position)| Ok((at, position?.start_offset))).collect()
    } else {
        Ok(committed(admin, group, None)?.into_iter().map(|(at, (offset, _))| (at, Some(offset.0))).collect_map())
    }
}

fn plan(admin: &mut Admin, group: &str, is_share: bool, reset: &Reset) -> Result<Plan, Failure> {
    let partitions = match (&reset.scope, &reset.to) {
        (Scope::Topics(topics), _) => parse_topics(admin, topics)?,
        (Scope::Committed, _) => current_offsets(admin, group, is_share)?.into_keys().collect(),
        (Scope::Plan, ResetTarget::Planned(plans)) => {
            plans.get(group).into_iter().flat_map(BTreeMap::keys).cloned().collect()
        }
        (Scope::Plan, _) => Vec::new(),
    };
    let starts = offsets_at(admin, &partitions, EARLIEST)?;
    let ends = offsets_at(admin, &partitions, LATEST)?;
    let by_time = match reset.to {
        // Negative timestamps have special meanings.
        ResetTarget::Time(time) => offsets_at(admin, &partitions, time.0.max(0))?,
        _ => BTreeMap::new(),
    };
    let current = match reset.to {
        ResetTarget::Current | ResetTarget::Shift(_) => current_offsets(admin, group, is_share)?,
        _ => BTreeMap::new(),
    };
    let mut plan = BTreeMap::new();
    for at in &partitions {
        let bound = |offsets: &BTreeMap<TopicPartition, i64>| offsets.get(at).copied().unwrap_or(0);
        let (start, end) = (bound(&starts), bound(&ends));
        let is_at = current.get(at).copied().flatten();
        let wanted = match &reset.to {
            ResetTarget::Earliest => start,
            ResetTarget::Latest => end,
            ResetTarget::Current => is_at.unwrap_or(end),
            ResetTarget::Offset(offset) => offset.0,
            ResetTarget::Shift(count) => match is_at {
                Some(offset) => offset.saturating_add(*count),
                None => {
                    return Err(Failure::new(format!(
                        "group {group} has committed no offset in {at} that could be shifted"
                    ))
                    .remedy("Set one with --to-offset, --to-earliest or --to-latest."));
                }
            },
            ResetTarget::Time(_) => by_time.get(at).copied().unwrap_or_else(|| {
                note(format!("{at} has no record at or after that time, so the log end offset is used"));
                end
            }),
            ResetTarget::Planned(plans) => plans.get(group).and_then(|plan| plan.get(at)).copied().unwrap_or(end),
        };
        plan.insert(at.clone(), within(at, wanted, start, end));
    }
    Ok(plan)
}

/// The first offsets at or after a time. A partition without such a record is left out.
pub(crate) fn offsets_at(
    admin: &mut Admin,
    partitions: &[TopicPartition],
    time: i64,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let wanted = partitions.iter().map(|at| (at.clone(), time)).collect_map();
    let mut offsets = BTreeMap::new();
    for (at, found) in admin.list_offsets(&wanted)? {
        let found = found.map_err(|code| Failure::of_topic(&at.topic, code, "").during(&at.to_string()))?;
        offsets.extend(found.offset.map(|offset| (at, offset.0)));
    }
    Ok(offsets)
}

/// Clamps an offset to the log's range, with a notice if it was outside.
fn within(at: &TopicPartition, wanted: i64, start: i64, end: i64) -> i64 {
    let offset = wanted.clamp(start, end.max(start));
    if offset != wanted {
        let side = if wanted > end {
            format!("beyond the end of {at}, {end}")
        } else {
            format!("before the start of {at}, {start}")
        };
        note(format!("offset {wanted} is {side}, which is taken instead"));
    }
    offset
}

pub(crate) fn commit(admin: &mut Admin, group: &str, plan: &BTreeMap<TopicPartition, i64>) -> Result<(), Failure> {
    let offsets = plan.iter().map(|(at, offset)| at.with(*offset)).collect();
    match admin::commit_error(&admin.run(admin::commit_offsets(group, offsets))?) {
        ErrorCode::NONE => Ok(()),
        code => Err(failure_of_group(group, code, None)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_what_export_prints() {
        let groups = ["g".to_owned()];
        let plans = parse_plan("t,0,5\n\n\"u\",1,7\n", &groups).unwrap();
        assert_eq!(plans["g"].get(&TopicPartition::new("u", 1)), Some(&7));
        assert_eq!(plans["g"].len(), 2);
        for end in ["\r\n", "\r"] {
            assert_eq!(parse_plan(&["t,0,5", "", "\"u\",1,7", ""].join(end), &groups).unwrap(), plans);
        }
        let both = ["g".to_owned(), "h".to_owned()];
        assert_eq!(parse_plan("h,t,0,5", &both).unwrap()["h"].len(), 1);
        for (text, groups) in
            [("t,0", &groups[..]), ("t,x,5", &groups), ("t,0,x", &groups), ("t,0,5", &both), ("z,t,0,5", &both)]
        {
            let error = parse_plan(text, groups).unwrap_err().to_string();
            assert!(error.starts_with("line 1"), "{error}");
        }
    }
}
