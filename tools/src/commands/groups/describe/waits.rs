//! Asks the leaders why the partitions of a share group wait. A failure here does not fail the command.

use std::cmp::Reverse;

use corelane_client::{AdminRequest, Destination, FetchedBatch, GroupDescription};
use corelane_control::health::QueueWait;
use corelane_core::base::{NodeId, Offset, PartitionIndex};
use corelane_core::compact::CompactSort;
use corelane_core::limits::{OPENED_BYTES_MAX, SHARE_WAITS_REQUEST_PARTITIONS_MAX};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::FetchRequest;
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelane_core::record::{Batch, Batches};
use serde_json::{Value, json};

use crate::support::admin::{Admin, TopicPartition};
use crate::support::failure::Failure;
use crate::support::output::{counted, escaped, note};

/// The longest waits get a key, which costs a fetch. Without `--verbose`, only they are printed.
const DETAILED_MAX: usize = 20;
const LEADER_TIMEOUT_MS: u64 = 5_000;
/// The last version of Fetch that names topics.
const FETCH_VERSION_MAX: i16 = 12;

pub(super) struct Wait {
    pub(super) at: TopicPartition,
    leader: NodeId,
    report: QueueWait,
    /// The client id and the host of the holder, while it is a member.
    client: Option<(String, String)>,
    key: Option<String>,
}

/// The waits in these partitions, beginning with the one that has the most records behind it.
pub(super) fn read(admin: &mut Admin, name: &str, group: &GroupDescription, wanted: &[TopicPartition]) -> Vec<Wait> {
    admin.within(LEADER_TIMEOUT_MS, |admin| {
        let mut waits = Vec::new();
        let unknown = |count, failure: Failure| {
            note(format!("note: it is not known whether records wait in {}: {failure}", counted(count, "partition")));
        };
        // A partition without a leader has no known lag, and its error is printed already.
        let (led, _) = admin.by_leader(wanted).map_err(|failure| unknown(wanted.len(), failure)).unwrap_or_default();
        for (leader, partitions) in led {
            if let Err(failure) = ask(admin, name, leader, &partitions, &mut waits) {
                unknown(partitions.len(), failure);
            }
        }
        waits.compact_sort_by_key(|wait| Reverse(wait.report.behind));
        for wait in &mut waits {
            let member = group.members.iter().find(|member| Some(&member.id) == wait.report.member.as_ref());
            wait.client = member.map(|member| (member.client_id.clone(), member.host.clone()));
        }
        for wait in waits.iter_mut().take(DETAILED_MAX).filter(|wait| wait.report.concerns_key()) {
            let Ok(key) = wait.fetch_key(admin) else { break };
            wait.key = key;
        }
        waits
    })
}

fn ask(
    admin: &mut Admin,
    group: &str,
    leader: NodeId,
    partitions: &[TopicPartition],
    waits: &mut Vec<Wait>,
) -> Result<(), Failure> {
    for chunk in partitions.chunks(SHARE_WAITS_REQUEST_PARTITIONS_MAX) {
        let request = QueueWait::request(group, &mut chunk.iter().map(|at| (at.topic.as_str(), at.partition)));
        let response = admin.call(Destination::Node(leader), request)?;
        if QueueWait::all_in(&response).count() < chunk.len() {
            let reason = format!("broker {leader} is Apache Kafka, or the leader has changed");
            return Err(Failure::new(reason));
        }
        waits.extend(QueueWait::all_in(&response).filter_map(|(topic, index, report)| {
            Some(Wait { at: TopicPartition::new(topic, index), leader, report: report?, client: None, key: None })
        }));
    }
    Ok(())
}

/// Prints on the standard error, because scripts parse the table.
pub(super) fn print(waits: &[Wait], verbose: bool) {
    let (shown, rest) = waits.split_at(if verbose { waits.len() } else { waits.len().min(DETAILED_MAX) });
    for Wait { at, report, client, key, .. } in shown {
        note(format!("\n{}: offset {} {}.", escaped(&at.to_string()), report.offset, report.explanation()));
        if let Some(key) = key {
            note(format!("  key:     {}", escaped(key)));
        }
        if let Some(member) = &report.member {
            let client = client.as_ref().map(|(id, host)| format!(" (client {id}, host {host})"));
            note(escaped(&format!("  holder:  {member}{}", client.unwrap_or_default())));
        }
        let behind = counted(usize::try_from(report.behind).unwrap_or(usize::MAX), "record");
        note(format!("  behind:  {behind}{}", if report.is_window_full { "; the window is full" } else { "" }));
    }
    if !rest.is_empty() {
        note(format!("\nRecords also wait in {}. --verbose shows all.", counted(rest.len(), "other partition")));
    }
}

impl Wait {
    /// The fetch has the user's rights, so it finds no key without Read on the topic.
    fn fetch_key(&self, admin: &mut Admin) -> Result<Option<String>, Failure> {
        let (topic, partition, offset) = (self.at.topic.as_str(), self.at.partition, Offset(self.report.offset));
        // The first batch comes whole, whatever the limit.
        let partitions =
            vec![FetchPartition { partition, fetch_offset: offset.0, partition_max_bytes: 1, ..Default::default() }];
        let topics = vec![FetchTopic { topic: KafkaString::copied(topic), partitions, ..Default::default() }];
        let request = FetchRequest { topics, ..Default::default() };
        let request = AdminRequest::new(Destination::Node(self.leader), request).version_max(FETCH_VERSION_MAX);
        let response = admin.run(request)?;
        Ok(response.responses.first().and_then(|found| {
            let records = found.partitions.first()?.records.clone()?;
            let batch = Batches::readable(records).next()?.ok().filter(Batch::is_crc_valid)?;
            let index = PartitionIndex(partition);
            let batch = FetchedBatch::open_within(topic.into(), index, batch, offset, OPENED_BYTES_MAX).ok()?;
            let (.., record) = batch.records().next().filter(|(first, ..)| *first == offset)?;
            record.key.map(QueueWait::excerpt)
        }))
    }

    pub(super) fn to_json(&self) -> Value {
        let (report, (client_id, host)) = (&self.report, self.client.clone().unzip());
        json!({
            "cause": report.cause,
            "offset": report.offset,
            "behind": report.behind,
            "delivery_count": report.delivery_count,
            "remaining_ms": report.remaining_ms,
            "is_window_full": report.is_window_full,
            "member": report.member,
            "client_id": client_id,
            "host": host,
            "key": self.key,
        })
    }
}
