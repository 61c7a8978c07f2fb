//! Unclean elections of the [best copy](super::best_copy), and their explanations for operators.
//!
//! Only a report or an administrator's request causes such an election. Brokers repeat their reports while a partition
//! has no leader, so neither a dropped record nor the end of a wait needs a timer.

use corelane_core::base::{BrokerEpoch, NodeId, PartitionIndex, TopicId};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::LOG_REPORTS_AT_ONCE_MAX;
use corelane_core::metadata::{ELR_VERSION, MetadataImage, MetadataRecord, Partition, Topic};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{FetchRequest, FetchResponse};

use super::best_copy::{Obstacle, Occasion, choose};
use super::changes::Changes;
use super::directories::is_online;
use super::known_logs::KnownLogs;
use super::log_reports::{are_compared, from_request};
use super::partition_change::Election;
use super::requests::Context;
use super::sessions::registered;

/// Keeps the reports of a broker, and elects wherever they were the last thing missing.
pub(super) fn take_reports(
    context: &Context<'_>,
    logs: &mut KnownLogs,
    warnings: &mut Vec<String>,
    request: &FetchRequest,
) -> (Vec<MetadataRecord>, FetchResponse) {
    let image = context.image;
    let sender = &request.replica_state;
    let Some(broker) = registered(image, NodeId(sender.replica_id), BrokerEpoch(sender.replica_epoch)) else {
        return (Vec::new(), FetchResponse { error_code: ErrorCode::STALE_BROKER_EPOCH, ..Default::default() });
    };
    let kept = from_request(request).take(LOG_REPORTS_AT_ONCE_MAX).filter(|report| logs.add(image, broker, report));
    let keys = kept.map(|report| (report.topic, report.index)).collect_set();
    let mut changes = Changes::new(context);
    let mut waiting = Vec::new();
    for key @ (topic_id, index) in keys {
        let Some(topic) = image.topic_by_id(topic_id) else { continue };
        let Some(partition) = topic.partition(index).filter(|it| are_compared(image, &it.replicas)) else { continue };
        let is_allowed = logs.note_setting(key, partition, changes.allows_unclean(topic))
            && changes.election(topic, partition) == Election::Unclean;
        let by_setting = is_allowed.then(|| choose(context, logs, key, partition, Occasion::Setting).ok()).flatten();
        match by_setting.map_or_else(|| choose(context, logs, key, partition, Occasion::Automatic), Ok) {
            Ok(leader) => elect(&mut changes, topic, index, partition, leader),
            Err(Obstacle::CompleteReplica | Obstacle::NotReady(_)) => {}
            Err(obstacle) => waiting.extend(logs.note_wait(key, partition).then_some((&topic.name, index, obstacle))),
        }
    }
    if let Some(((topic, index, obstacle), others)) = waiting.split_first() {
        warnings.push(format!(
            "{topic}-{index} and {} other partitions wait for a leader: {obstacle}. `corelane cluster elect --unclean` \
             elects the best running replica instead",
            others.len()
        ));
    }
    (changes.into_records(), FetchResponse::default())
}

/// Makes the replica that [`choose`] has returned the leader.
pub(super) fn elect(changes: &mut Changes<'_>, topic: &Topic, index: PartitionIndex, before: &Partition, id: NodeId) {
    let mut change = changes.begin(topic, index, before);
    change.best_copy = Some(id);
    changes.finish(change);
}

/// Names the winner of an unclean election, and the logs that it was compared with. Commands read the beginning with
/// [`explained_leader`](super::refusal::explained_leader).
pub(super) fn explain(
    context: &Context<'_>,
    logs: &KnownLogs,
    key: (TopicId, PartitionIndex),
    before: &Partition,
    leader: NodeId,
) -> String {
    let reason = if are_compared(context.image, &before.replicas) {
        Vec::from_iter(logs.replicas(context, key, before).iter().map(ToString::to_string)).join(", ")
    } else if before.replicas.len() == 1 {
        "the only replica".to_owned()
    } else {
        "the logs were not compared, because not every replica's broker can report its log".to_owned()
    };
    format!("broker {leader} ({reason})")
}

/// A warning if Kafka's rule takes a broker for complete although it has crashed, or has lost a log. That happens to
/// the last member of an ISR in a cluster without an ELR, and its election counts as clean.
pub(super) fn uncompared_warning(image: &MetadataImage, id: NodeId, has_crashed: bool) -> Option<String> {
    let broker = image.broker(id).filter(|_| image.feature_level(ELR_VERSION) == 0)?;
    let is_at_risk = |it: &Partition| {
        let mut assigned = it.replicas.iter().zip(&it.directories);
        it.isr == [id]
            && it.replicas.len() > 1
            && !are_compared(image, &it.replicas)
            && (has_crashed || assigned.any(|(replica, directory)| *replica == id && !is_online(broker, *directory)))
    };
    let mut at_risk = image.topics().flat_map(|topic| {
        topic.partitions().filter(|(_, it)| is_at_risk(it)).map(move |(index, _)| (&topic.name, index))
    });
    let (topic, index) = at_risk.next()?;
    Some(format!(
        "broker {id} may have lost records, and will lead {topic}-{index} and {} other partitions all the same: the \
         logs are not compared, because not every replica's broker can report its log",
        at_risk.count()
    ))
}
