//! The steps that change `min.insync.replicas`.
//!
//! The number of replicas caps the minimum. A topic that asks for two and has one replica takes `acks=all`, but would
//! stop when empty replicas are added, if Kafka leads it. Its minimum is therefore lowered until
//! they have caught up.
//!
//! The former value is first noted in the metadata log, as a cluster-wide setting that no broker knows. Brokers hide
//! the value of an unknown setting, so the name carries everything: `corelane.grow.restore.min.isr.2.orders`.

use std::collections::BTreeMap;

use corelane_client::Destination;
use corelane_coordinators::share::state::SHARE_STATE_TOPIC_NAME;
use corelane_coordinators::transaction::TRANSACTION_TOPIC_NAME;
use corelane_core::remote::METADATA_TOPIC;

use super::replicas::Topics;
use super::{REPLICAS, Step, some_of};
use crate::cluster::settings::{self, Settings};
use crate::support::admin::Admin;
use crate::support::failure::Failure;

pub(super) const MIN_ISR: &str = "min.insync.replicas";
/// The minimum with which three replicas lose no acknowledged record and survive one failure.
pub(super) const IN_SYNC: usize = 2;
const NOTE_PREFIX: &str = "corelane.grow.restore.min.isr.";
/// In a note, this stands for a topic that had no value of its own.
const INHERITED: &str = "inherited";

/// The former minimum of a topic.
#[derive(Debug, PartialEq, Eq)]
struct Note<'a> {
    topic: &'a str,
    own_value: Option<usize>,
}

impl<'a> Note<'a> {
    fn parse(name: &'a str) -> Option<Self> {
        let (value, topic) = name.strip_prefix(NOTE_PREFIX)?.split_once('.')?;
        let own_value = if value == INHERITED { None } else { Some(value.parse().ok()?) };
        Some(Self { topic, own_value }).filter(|note| note.name() == name)
    }

    fn name(&self) -> String {
        let value = self.own_value.map_or_else(|| INHERITED.to_owned(), |value| value.to_string());
        format!("{NOTE_PREFIX}{value}.{}", self.topic)
    }
}

fn notes(cluster: &Settings) -> impl Iterator<Item = Note<'_>> {
    cluster.names().filter_map(Note::parse)
}

/// Lowers the minimum of the `described` topics to the number of replicas that they have.
pub(super) fn lower(
    admin: &mut Admin,
    topics: &Topics,
    described: &BTreeMap<String, Settings>,
    cluster: &Settings,
) -> Result<Option<Step>, Failure> {
    let (mut new_notes, mut values) = (Vec::new(), Vec::new());
    for (topic, settings) in described {
        let replicas = topics.fewest_replicas(topic);
        if settings.number(MIN_ISR) <= Some(replicas) {
            continue;
        }
        if notes(cluster).all(|note| note.topic != topic) {
            new_notes.push((Note { topic, own_value: settings.own_number(MIN_ISR) }.name(), Some(replicas)));
        }
        values.push((topic.as_str(), Some(replicas)));
    }
    if values.is_empty() {
        return Ok(None);
    }
    settings::alter_cluster(admin, &new_notes)?;
    settings::alter_topics(admin, MIN_ISR, &values)?;
    let names = some_of(values.iter().map(|(topic, _)| *topic));
    Ok(Some(Step::Changed(format!(
        "Lowered {MIN_ISR} of {names}, so that acks=all works while new replicas catch up. If this command is \
         interrupted, repeat it to restore the value."
    ))))
}

/// Restores the minimum of the topics that have grown, and then deletes their notes.
pub(super) fn restore(admin: &mut Admin, topics: &Topics, cluster: &Settings) -> Result<Option<Step>, Failure> {
    let due: Vec<Note<'_>> = notes(cluster).filter(|note| topics.is_grown(note.topic)).collect();
    if due.is_empty() {
        return Ok(None);
    }
    let described = settings::of_topics(admin, Destination::Any, due.iter().map(|note| note.topic), &[MIN_ISR])?;
    // The topic may have been deleted meanwhile, or an administrator may have raised its minimum.
    let is_lowered = |note: &&Note<'_>| {
        let own = described.get(note.topic).and_then(|topic| topic.own_number(MIN_ISR));
        own.is_some_and(|own| own < note.own_value.unwrap_or(REPLICAS))
    };
    let values: Vec<_> = due.iter().filter(is_lowered).map(|note| (note.topic, note.own_value)).collect();
    settings::alter_topics(admin, MIN_ISR, &values)?;
    settings::alter_cluster(admin, &due.iter().map(|note| (note.name(), None)).collect::<Vec<_>>())?;
    Ok(Some(Step::Changed(format!("Restored {MIN_ISR} of {}.", some_of(due.iter().map(|note| note.topic))))))
}

/// Raises the cluster's minimum, and those that were stored on the logs of transactions, share state and uploads.
pub(super) fn raise(admin: &mut Admin, topics: &Topics, cluster: &Settings) -> Result<Option<Step>, Failure> {
    let internal =
        topics.names().filter(|name| [TRANSACTION_TOPIC_NAME, SHARE_STATE_TOPIC_NAME, METADATA_TOPIC].contains(name));
    let described = settings::of_topics(admin, Destination::Any, internal, &[MIN_ISR])?;
    let low = described.iter().find(|(_, topic)| topic.own_number(MIN_ISR).is_some_and(|own| own < IN_SYNC));
    let raised = if let Some((name, _)) = low {
        settings::alter_topics(admin, MIN_ISR, &[(name.as_str(), Some(IN_SYNC))])?;
        name.as_str()
    } else if cluster.number(MIN_ISR) < Some(IN_SYNC) {
        settings::alter_cluster(admin, &[(MIN_ISR.to_owned(), Some(IN_SYNC))])?;
        "the cluster"
    } else {
        return Ok(None);
    };
    Ok(Some(Step::Changed(format!("Raised {MIN_ISR} of {raised} to {IN_SYNC}."))))
}

/// Names the topics whose owners chose another minimum. They keep it.
pub(super) fn remarks(admin: &mut Admin, topics: &Topics) -> Result<Vec<String>, Failure> {
    let described = settings::of_topics(admin, Destination::Any, topics.names(), &[MIN_ISR])?;
    let remark = |text: String, applies: &dyn Fn(&str, &Settings) -> bool| {
        let names = some_of(described.iter().filter(|(name, it)| applies(name, it)).map(|(name, _)| name.as_str()));
        (!names.is_empty()).then(|| format!("These topics {text}: {names}."))
    };
    let is_low = |_: &str, topic: &Settings| topic.own_number(MIN_ISR).is_some_and(|own| own < IN_SYNC);
    let needs_all = |name: &str, topic: &Settings| topic.number(MIN_ISR) >= Some(topics.fewest_replicas(name));
    let low = remark(format!("keep their own {MIN_ISR} of 1"), &is_low);
    let high = remark(format!("refuse acks=all while any replica is down, because of their {MIN_ISR}"), &needs_all);
    Ok(low.into_iter().chain(high).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_read_from_its_name() {
        for note in [Note { topic: "a.2.b", own_value: Some(3) }, Note { topic: "inherited", own_value: None }] {
            assert_eq!(Note::parse(&note.name()).as_ref(), Some(&note));
        }
        for other in [MIN_ISR, NOTE_PREFIX, &format!("{NOTE_PREFIX}x.t"), &format!("{NOTE_PREFIX}02.t")] {
            assert_eq!(Note::parse(other), None, "{other}");
        }
    }
}
