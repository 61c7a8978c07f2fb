//! The tables of kafka-share-groups.sh.

use corelane_client::GroupDescription;
use serde::Serialize;

use super::{Family, StateRow, assignment_text, partition_count, waits};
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
    wait: Option<serde_json::Value>,
}

pub(super) fn offsets(
    admin: &mut Admin,
    family: Family,
    group: &str,
    description: &GroupDescription,
    verbose: bool,
    json: bool,
) -> Result<(), Failure> {
    let row = |(TopicPartition { topic, partition }, position)| OffsetRow {
        group,
        topic,
        partition,
        position: or_unknown(position),
        wait: None,
    };
    let mut rows: Vec<_> = share_offsets::read(admin, group)?.into_iter().map(row).collect();
    // Kafka's script knows no waits.
    let lagging = rows.iter().filter(|row| family == Family::Any && row.position.lag != Some(0));
    let lagging: Vec<_> = lagging.map(|row| TopicPartition::new(&row.topic, row.partition)).collect();
    let waits = if lagging.is_empty() { Vec::new() } else { waits::read(admin, group, description, &lagging) };
    if json {
        for wait in &waits {
            let at = (&wait.at.topic, wait.at.partition);
            if let Ok(place) = rows.binary_search_by_key(&at, |row| (&row.topic, row.partition)) {
                rows[place].wait = Some(wait.to_json());
            }
        }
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
        .print_after_blank_line()?;
    waits::print(&waits, verbose);
    Ok(())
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
