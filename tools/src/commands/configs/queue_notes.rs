//! Notes on queue settings that have no effect, or that cost records. The settings are already changed, so a failure
//! here is none of the command.

use std::collections::BTreeMap;

use corelane_client::{Destination, admin};
use corelane_core::config::queues::{DELAY, turns_on};

use crate::cluster::configs::{Entity, fetch_configs};
use crate::support::admin::Admin;
use crate::support::output::{note, quoted};

/// The first of them that is set counts. The number is its unit in milliseconds.
const RETENTIONS: [(&str, u64); 4] = [
    ("retention.ms", 1),
    ("log.retention.ms", 1),
    ("log.retention.minutes", 60_000),
    ("log.retention.hours", 3_600_000),
];

/// Unlike a request for offsets, a listing does not create the offsets topic or wait for it.
pub(super) fn is_share_group(admin: &mut Admin, group: &str) -> Option<bool> {
    admin.brokers().unwrap_or_default().into_iter().find_map(|broker| {
        let listed = admin.run(admin::list_groups(broker, &[]).once()).ok()?;
        Some(listed.groups.iter().find(|it| it.group_id == group)?.group_type.eq_ignore_ascii_case("share"))
    })
}

pub(super) fn note_queue_settings(admin: &mut Admin, group: &str, additions: &BTreeMap<String, String>) {
    let turned_on = additions.iter().filter(|(name, value)| turns_on(name, value));
    let names: Vec<&str> = turned_on.map(|(name, _)| name.as_str()).collect();
    if names.is_empty() {
        return;
    }
    let is_share = is_share_group(admin, group);
    if is_share == Some(false) {
        return note(format!(
            "note: {} is not a share group, so its consumers ignore {}. Use share consumers, in a group of another name.",
            quoted(group),
            names.join(", ")
        ));
    }
    if let Some(delay_ms) = additions.get(DELAY).and_then(|value| value.trim().parse::<u64>().ok()) {
        let topics = if is_share.is_some() { topics_of(admin, group) } else { Vec::new() };
        note_short_retention(admin, topics, delay_ms);
    }
}

fn topics_of(admin: &mut Admin, group: &str) -> Vec<String> {
    let found = admin.run(admin::share_offsets(Destination::Group(group.to_owned()), &[group])).unwrap_or_default();
    found.groups.iter().flat_map(|group| &group.topics).map(|topic| topic.topic_name.to_string()).collect()
}

fn note_short_retention(admin: &mut Admin, topics: Vec<String>, delay_ms: u64) {
    let needed_ms = delay_ms.saturating_mul(2);
    let warn = |subject: &str, retention_ms: u64, topic: &str| {
        if retention_ms < needed_ms {
            note(format!(
                "warning: {subject} records for {retention_ms} ms, and the delay is {delay_ms} ms, so retention may \
                 delete records before the group gets them. Keep them for twice the delay:\n  \
                 corelane configs alter --topic {topic} --add-config retention.ms={needed_ms}"
            ));
        }
    };
    if topics.is_empty()
        && let Some(broker) = admin.brokers().unwrap_or_default().first()
        && let Some(ms) = retention_ms(admin, &Entity::Broker(broker.0))
    {
        warn("the group has no topic yet. By default a topic keeps", ms, "TOPIC");
    }
    for topic in topics {
        let name = quoted(&topic);
        if let Some(ms) = retention_ms(admin, &Entity::Topic(topic)) {
            warn(&format!("topic {name} keeps"), ms, &name);
        }
    }
}

/// `None` if it is unknown, or if no record is deleted for its age.
fn retention_ms(admin: &mut Admin, entity: &Entity) -> Option<u64> {
    let rows = fetch_configs(admin, entity).ok()?;
    let value = |name: &str| rows.iter().find(|row| row.name == name)?.value.as_deref();
    value("cleanup.policy").or_else(|| value("log.cleanup.policy")).filter(|policy| policy.contains("delete"))?;
    let (text, unit_ms) = RETENTIONS.iter().find_map(|(name, unit_ms)| Some((value(name)?, *unit_ms)))?;
    Some(text.trim().parse::<u64>().ok()?.saturating_mul(unit_ms))
}
