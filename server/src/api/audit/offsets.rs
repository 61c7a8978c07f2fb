//! The entries for the offsets of groups.
//!
//! A reset is an OffsetCommit without a member. So is each commit of a consumer that assigns its partitions itself.
//! Only their clients differ.

use std::rc::Rc;

use corelane_audit::Entry;
use corelane_coordinators::group::OffsetFetch;
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use corelane_core::protocol::messages::offset_fetch_response::OffsetFetchResponseTopics;
use corelane_core::protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest, OffsetCommitRequest,
    OffsetDeleteRequest,
};
use corelane_core::protocol::wire::DecodeError;
use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_core::security::acl::ResourceType;

use super::{Codes, Exchange, code_of, part, partition_name};
use crate::api::coordinator;
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

/// The last version of OffsetFetch with the names of topics.
const FETCH_VERSION: i16 = 9;

/// The offsets of a group before a request.
pub(super) type Committed = Vec<OffsetFetchResponseTopics>;

pub(super) fn is_reset(request: &Request) -> bool {
    let mut body = request.body();
    let generation = body.string(request.key.is_flexible(request.version)).and_then(|_| body.i32());
    generation.is_ok_and(|generation| generation < 0)
        && (request.peer.has_described_groups.get()
            || request.client_id.as_deref().is_some_and(|id| id.contains("adminclient"))
            || request.peer.software().name == "corelane")
}

/// Asks the coordinator at the first poll, if the request changes the offsets of one group.
pub(super) fn committed<S: ShardSys>(
    services: &Rc<Services<S>>,
    request: &Request,
) -> impl Future<Output = Committed> + use<S> {
    let changes_offsets = matches!(request.key, ApiKey::OffsetCommit | ApiKey::OffsetDelete);
    let group_id = changes_offsets.then(|| request.body().string(request.key.is_flexible(request.version)).ok());
    // A client without rights must not make the coordinator work.
    let group_id = group_id.flatten().filter(|id| services.security.access(request).lists(ResourceType::GROUP, id));
    let asking = group_id.map(|id| (Rc::clone(services), request.implied(ApiKey::OffsetFetch, FETCH_VERSION), id));
    async move {
        let Some((services, request, id)) = asking else { return Vec::new() };
        let group = OffsetFetchRequestGroup { group_id: id.clone(), topics: None, ..Default::default() };
        coordinator::call(&services.shard, &request, &id, OffsetFetch { group, require_stable: false }).await.topics
    }
}

/// Adds an entry for each partition, with its new offset and its code.
fn record_offsets(
    exchange: &Exchange,
    action: &'static str,
    group: &str,
    partitions: &mut dyn Iterator<Item = (&str, i32, Option<i64>, Option<ErrorCode>)>,
) {
    let before = exchange.offsets.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| (part(&topic.name, it.partition_index), it.committed_offset))
    });
    let before = before.collect_map();
    for (topic, index, new, code) in partitions {
        let [old, new] = [before.get(&part(topic, index)).copied(), new].map(|it| it.map(|offset| offset.to_string()));
        let entry = Entry::new(action, group).key(&partition_name(topic, index));
        exchange.record(entry.values(old.as_deref(), new.as_deref()), code);
    }
}

pub(super) fn reset(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<OffsetCommitRequest>()?;
    // A version has either names or ids.
    let codes = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| ((part(&topic.name, it.partition_index), topic.topic_id), it.error_code))
    });
    let codes = &codes.collect_map();
    let mut partitions = request.topics.iter().flat_map(|topic| {
        let name = exchange.before().topic_by_id(topic.topic_id).map_or(&*topic.name, |it| &it.name);
        topic.partitions.iter().map(move |it| {
            let code = codes.get(&(part(&topic.name, it.partition_index), topic.topic_id)).copied();
            (name, it.partition_index, Some(it.committed_offset), code)
        })
    });
    record_offsets(exchange, "reset offset", &request.group_id, &mut partitions);
    Ok(())
}

pub(super) fn delete(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<OffsetDeleteRequest>()?;
    let codes = response
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (part(&topic.name, it.partition_index), it.error_code)));
    let codes: Codes<'_> = codes.collect_map();
    let named =
        request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (&*topic.name, it.partition_index)));
    let mut partitions =
        named.map(|(topic, index)| (topic, index, None, code_of(response.error_code, &codes, topic, index)));
    record_offsets(exchange, "delete offset", &request.group_id, &mut partitions);
    Ok(())
}

pub(super) fn delete_groups(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<DeleteGroupsRequest>()?;
    let codes = response.results.iter().map(|it| (&*it.group_id, it.error_code)).collect_map();
    for group in &request.groups_names {
        exchange.record(Entry::new("delete group", group), codes.get(&**group).copied());
    }
    Ok(())
}

pub(super) fn reset_shared(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<AlterShareGroupOffsetsRequest>()?;
    let codes = response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| (part(&topic.topic_name, it.partition_index), it.error_code))
    });
    let codes: Codes<'_> = codes.collect_map();
    let named = request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (&*topic.topic_name, it)));
    let mut partitions = named.map(|(topic, it)| {
        let code = code_of(response.error_code, &codes, topic, it.partition_index);
        (topic, it.partition_index, Some(it.start_offset), code)
    });
    record_offsets(exchange, "reset offset", &request.group_id, &mut partitions);
    Ok(())
}

pub(super) fn delete_shared(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<DeleteShareGroupOffsetsRequest>()?;
    let codes: Codes<'_> = response.responses.iter().map(|it| (part(&it.topic_name, 0), it.error_code)).collect_map();
    for topic in &request.topics {
        let entry = Entry::new("delete offset", &request.group_id).key(&topic.topic_name);
        exchange.record(entry, code_of(response.error_code, &codes, &topic.topic_name, 0));
    }
    Ok(())
}
