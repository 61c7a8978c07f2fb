//! The tables of kafka-streams-groups.sh.

use std::collections::BTreeMap;

use corelane_client::{Assignment, GroupDescription, MemberDescription, Tasks};
use corelane_core::compact::CompactCollect;
use serde::Serialize;

use super::{OffsetRow, View, number_list, numbers, offset_rows, state_row};
use crate::commands::groups::columns::{Columns, or_dash};
use crate::support::admin::{Admin, EARLIEST, TopicPartition};
use crate::support::failure::Failure;
use crate::support::output::{escaped, line, print_json};

/// Prints a view as Kafka's script does, which has neither offsets nor members for an empty group.
pub(crate) fn print_as_script(
    admin: &mut Admin,
    name: &str,
    group: &GroupDescription,
    view: View,
    verbose: bool,
) -> Result<(), Failure> {
    match view {
        View::State => state(admin, name, group, verbose),
        _ if group.members.is_empty() => {
            super::note_state(name, group);
            Ok(())
        }
        View::Members => member_columns(name, group, verbose).print(),
        View::Offsets => offsets(admin, name, group, verbose),
    }
}

fn offsets(admin: &mut Admin, name: &str, group: &GroupDescription, verbose: bool) -> Result<(), Failure> {
    let mut rows = offset_rows(admin, name, group)?;
    rows.retain(|row| row.member.is_some());
    let partition = |row: &OffsetRow<'_>| TopicPartition::new(&row.topic, row.partition);
    let starts = admin.list_offsets(&rows.iter().map(|row| (partition(row), EARLIEST)).collect_map())?;
    let length = |row: &OffsetRow<'_>| Some(row.log_end_offset? - starts.get(&partition(row))?.ok()?.offset?.0);
    Columns::of_group(name, &rows, verbose)
        .column("TOPIC", 15, |row| &row.topic)
        .column("PARTITION", 10, |row| row.partition)
        .verbose("CURRENT-OFFSET", 15, |row| or_dash(row.current_offset))
        .verbose("LEADER-EPOCH", 15, |row| or_dash(row.leader_epoch))
        .verbose("LOG-END-OFFSET", 15, |row| or_dash(row.log_end_offset))
        .column("OFFSET-LAG", 0, |row| or_dash(row.lag.or_else(|| length(row))))
        .print()
}

fn state(admin: &mut Admin, name: &str, group: &GroupDescription, verbose: bool) -> Result<(), Failure> {
    let row = state_row(admin, name, group)?;
    if !group.is_active() {
        line(format!("\nError: Streams group '{}' has no active members.", escaped(name)))?;
    }
    Columns::of_group(name, &[row], verbose)
        .column("COORDINATOR (ID)", 25, |row| row.coordinator.replace("  (", " ("))
        .column("ASSIGNOR", 15, |_| &group.assignor)
        .column("STATE", 25, |row| row.state)
        .verbose("GROUP-EPOCH", 15, |row| or_dash(row.group_epoch))
        .verbose("TARGET-ASSIGNMENT-EPOCH", 25, |row| or_dash(row.target_assignment_epoch))
        .column("#MEMBERS", 0, |row| row.members)
        .print()
}

pub(super) fn member_columns<'a>(
    name: &str,
    group: &'a GroupDescription,
    verbose: bool,
) -> Columns<'a, MemberDescription> {
    let tasks = |member: &MemberDescription| {
        let target = if verbose { tasks_text(&member.target_tasks, "TARGET-") } else { String::new() };
        tasks_text(&member.tasks, "") + &target
    };
    Columns::of_group(name, &group.members, verbose)
        .verbose("TARGET-ASSIGNMENT-EPOCH", 25, |_| or_dash(group.assignment_epoch))
        .verbose("TOPOLOGY-EPOCH", 14, |_| or_dash(group.topology_epoch))
        .column("MEMBER", 15, |member| &member.id)
        .verbose("MEMBER-PROTOCOL", 15, |member| if member.is_upgraded == Some(false) { "classic" } else { "streams" })
        .verbose("MEMBER-EPOCH", 15, |member| or_dash(member.epoch))
        .column("PROCESS", 15, |member| &member.process_id)
        .column("CLIENT-ID", 15, |member| &member.client_id)
        .column("ASSIGNMENTS", 0, tasks)
}

fn by_role(tasks: &Tasks) -> [(&'static str, &Assignment); 3] {
    [("active", &tasks.active), ("standby", &tasks.standby), ("warmup", &tasks.warmup)]
}

/// For example `ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 1:[1]; `.
fn tasks_text(tasks: &Tasks, prefix: &str) -> String {
    let mut text = String::new();
    for (role, ids) in by_role(tasks).into_iter().filter(|(_, ids)| !ids.is_empty()) {
        text += &format!("{prefix}{}: ", role.to_uppercase());
        text.extend(
            ids.iter().map(|(subtopology, partitions)| format!("{subtopology}:[{}]; ", number_list(partitions))),
        );
    }
    text
}

/// Partition numbers by role and subtopology.
type TaskNumbers<'a> = BTreeMap<&'static str, BTreeMap<&'a str, Vec<i32>>>;

#[derive(Serialize)]
struct MemberRow<'a> {
    group: &'a str,
    member: &'a str,
    instance_id: Option<&'a str>,
    host: &'a str,
    client_id: &'a str,
    member_epoch: Option<i32>,
    process_id: &'a str,
    tasks: TaskNumbers<'a>,
    target_tasks: TaskNumbers<'a>,
}

pub(super) fn members_as_json(name: &str, group: &GroupDescription) -> Result<(), Failure> {
    let task_numbers = |tasks| by_role(tasks).map(|(role, ids)| (role, numbers(ids))).into();
    print_json(group.members.iter().map(|member| MemberRow {
        group: name,
        member: &member.id,
        instance_id: member.instance_id.as_deref(),
        host: &member.host,
        client_id: &member.client_id,
        member_epoch: member.epoch,
        process_id: &member.process_id,
        tasks: task_numbers(&member.tasks),
        target_tasks: task_numbers(&member.target_tasks),
    }))
}
