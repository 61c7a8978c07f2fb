//! The entries for topics and their records.

use corelane_audit::Entry;
use corelane_core::base::Uuid;
use corelane_core::compact::CompactCollect;
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, WriteTxnMarkersRequest,
};
use corelane_core::protocol::wire::DecodeError;

use super::settings::shown;
use super::{Exchange, part, partition_name};

/// `name=value` for each, behind `first`.
fn with_settings<'a>(first: String, settings: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    settings.fold(first, |text, (name, value)| text + " " + name + "=" + shown(ConfigResourceKind::TOPIC, name, value))
}

pub(super) fn create(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<CreateTopicsRequest>()?;
    let results = response.topics.iter().map(|it| (&*it.name, it)).collect_map();
    for topic in request.topics.iter().filter(|_| !request.validate_only) {
        let result = results.get(&*topic.name);
        // A request says -1 for the default.
        let (partitions, replicas) = match result.filter(|it| it.num_partitions > 0) {
            Some(made) => (made.num_partitions, made.replication_factor),
            None => (topic.num_partitions, topic.replication_factor),
        };
        let settings = topic.configs.iter().filter_map(|it| Some((&*it.name, it.value.as_deref()?)));
        let new = with_settings(format!("partitions={partitions} replicas={replicas}"), settings);
        let entry = Entry::new("create topic", &topic.name).values(None, Some(&new));
        exchange.record(entry, result.map(|it| it.error_code));
    }
    Ok(())
}

pub(super) fn delete(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<DeleteTopicsRequest>()?;
    let before = exchange.before();
    let by_name = response.responses.iter().map(|it| (it.name.as_deref(), it.error_code)).collect_map();
    let by_id = response.responses.iter().map(|it| (it.topic_id, it.error_code)).collect_map();
    let old_form = request.topic_names.iter().map(|name| (Some(&**name), Uuid::ZERO));
    for (name, id) in request.topics.iter().map(|it| (it.name.as_deref(), it.topic_id)).chain(old_form) {
        let (topic, code) = match name {
            Some(name) => (before.topic(name), by_name.get(&Some(name))),
            None => (before.topic_by_id(id), by_id.get(&id)),
        };
        // A refused request may repeat a topic with long settings.
        let old = topic.filter(|_| code.is_some_and(|code| code.is_none())).map(|topic| {
            let settings = before.topic_config(&topic.name).into_iter().flat_map(|it| it.iter());
            let first = format!("id={} partitions={}", topic.id, topic.partition_count());
            with_settings(first, settings.map(|(name, value)| (name.as_str(), value.as_str())))
        });
        let id = id.to_string();
        let name = name.or(topic.map(|it| &*it.name)).unwrap_or(&id);
        exchange.record(Entry::new("delete topic", name).values(old.as_deref(), None), code.copied());
    }
    Ok(())
}

pub(super) fn grow(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<CreatePartitionsRequest>()?;
    let codes = response.results.iter().map(|it| (&*it.name, it.error_code)).collect_map();
    for topic in request.topics.iter().filter(|_| !request.validate_only) {
        let old = exchange.before().topic(&topic.name).map(|it| it.partition_count().to_string());
        let entry = Entry::new("add partitions", &topic.name).values(old.as_deref(), Some(&topic.count.to_string()));
        exchange.record(entry, codes.get(&*topic.name).copied());
    }
    Ok(())
}

pub(super) fn delete_records(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<DeleteRecordsRequest>()?;
    let results = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| (part(&topic.name, it.partition_index), (it.error_code, it.low_watermark.0)))
    });
    let results = results.collect_map();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let result = results.get(&part(&topic.name, partition.partition_index));
            let start = if let Some((ErrorCode::NONE, start)) = result { *start } else { partition.offset };
            let entry = Entry::new("delete records", &topic.name).key(&partition.partition_index.to_string());
            exchange.record(entry.values(None, Some(&start.to_string())), result.map(|(code, _)| *code));
        }
    }
    Ok(())
}

/// Only brokers answer, and in the order of the request.
pub(super) fn end_transactions(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<WriteTxnMarkersRequest>()?;
    for (marker, result) in request.markers.iter().zip(&response.markers) {
        let action = if marker.transaction_result { "commit transaction" } else { "abort transaction" };
        for topic in &result.topics {
            for partition in &topic.partitions {
                let entry = Entry::new(action, &format!("producer {}", marker.producer_id));
                let entry = entry.key(&partition_name(&topic.name, partition.partition_index));
                exchange.record(entry, Some(partition.error_code));
            }
        }
    }
    Ok(())
}
