//! The tables of kafka-share-groups.sh.

use corelane_client::GroupDescription;
use serde::Serialize;

use super::{StateRow, assignment_text, partition_count};
use crate::commands::groups::columns::{Columns, or_dash};
use crate::commands::groups::share_offsets::{self, Position, or_unknown};
use crate::support::admin::{Admin, TopicPartition};
use crate::support::failure::Failure;
use crate::support::output::{escaped, line, print_json};

#[derive(Serialize)]
struct OffsetRow<'a> {
    group: &'a str,
    topic: String,
    partition: i32,
    #[serde(flatten)]
    position: Position,
}

pub(super) fn offsets(admin: &mut Admin, group: &str, verbose: bool, json: bool) -> Result<(), Failure> {
    let row = |(TopicPartition { topic, partition }, position)| OffsetRow {
        group,
        topic,
        partition,
        position: or_unknown(position),
    };
    let rows: Vec<_> = share_offsets::read(admin, group)?.into_iter().map(row).collect();
    if json {
        return print_json(rows);
    }
    if rows.is_empty() {
        return line(format!("\nShare group '{}' has no offset information.", escaped(group)));
    }
    Columns::of_group(group, &rows, verbose)
        .column("TOPIC", 15, |row| &row.topic)
        .column("PARTITION", 10, |row| row.partition)
        .verbose("LEADER-EPOCH", 13, |row| or_dash(row.position.leader_epoch))
        .column("START-OFFSET", 13, |row| or_dash(row.position.start_offset))
        .column("LAG", 0, |row| or_dash(row.position.lag))
        .print_after_blank_line()
}

pub(super) fn members(name: &str, group: &GroupDescription, verbose: bool) -> Result<(), Failure> {
    if group.members.is_empty() {
        return Ok(());
    }
    Columns::of_group(name, &group.members, verbose)
        .column("CONSUMER-ID", 15, |member| &member.id)
        .column("HOST", 15, |member| &member.host)
        .column("CLIENT-ID", 15, |member| &member.client_id)
        .column("#PARTITIONS", 12, partition_count)
        .verbose("MEMBER-EPOCH", 13, |member| or_dash(member.epoch))
        .column("ASSIGNMENT", 0, |member| assignment_text(&member.assignment))
        .print_after_blank_line()
}

pub(super) fn state(row: StateRow<'_>, verbose: bool) -> Result<(), Failure> {
    Columns::of_group(row.group, &[row], verbose)
        .column("COORDINATOR (ID)", 25, |row| &row.coordinator)
        .column("STATE", 15, |row| row.state)
        .verbose("GROUP-EPOCH", 12, |row| or_dash(row.group_epoch))
        .verbose("ASSIGNMENT-EPOCH", 17, |row| or_dash(row.target_assignment_epoch))
        .column("#MEMBERS", 0, |row| row.members)
        .print_after_blank_line()
}
