//! DeleteShareGroupOffsets: deletes the state that a share group without members has for whole topics.

use std::collections::{BTreeMap, BTreeSet};

use corelane_coordinators::group::{ChangeOffsets, OffsetsChange};
use corelane_coordinators::share::state::{refusal, standard_message};
use corelane_core::base::Uuid;
use corelane_core::protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use corelane_core::protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;

use super::{HandlerResult, coordinator};
use crate::request::Request;
use crate::request::pacer::for_each_paced;
use crate::request::wide::InOrder;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::task_sync::collect_paced;

type ResponseTopic = DeleteShareGroupOffsetsResponseTopic;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    // A name must not stand for a deleted topic. The wait comes first, so that it holds up no commit.
    services.shard.try_to_catch_up().await;
    let (body, in_order) = request.decode_in_order(&services.shard.sys).await?;
    let response = match delete(services, request, body, in_order).await {
        Ok(responses) => DeleteShareGroupOffsetsResponse { responses, ..Default::default() },
        Err(ApiError { code, message }) => DeleteShareGroupOffsetsResponse {
            error_code: code,
            error_message: Some(message.into()),
            ..Default::default()
        },
    };
    request.respond_wide(&services.shard.sys, response).await
}

async fn delete<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    body: DeleteShareGroupOffsetsRequest,
    in_order: InOrder,
) -> Result<Vec<ResponseTopic>, ApiError> {
    let sys = &services.shard.sys;
    let (access, catalog) = (services.security.access(request), services.shard.newest_catalog());
    coordinator::check_share_groups(&catalog)?;
    access.group(Operation::DELETE, &body.group_id).map_err(refusal)?;
    let resolve = |name: &str| {
        access.topic(Operation::READ, name)?;
        catalog.image.topic_id(name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    };
    let mut known = BTreeSet::new();
    let ids = body.topics.iter().map(|topic| resolve(&topic.topic_name).inspect(|id| _ = known.insert(*id)));
    let ids = collect_paced(sys, ids).await;
    let change = OffsetsChange::Delete(known);
    let deletion = ChangeOffsets { group_id: body.group_id.clone(), change };
    drop(in_order);
    let failed = coordinator::call(&services.shard, request, &body.group_id, deletion).await?;
    let mut failures = BTreeMap::<_, (ErrorCode, KafkaString)>::new();
    for_each_paced(sys, failed, |(partition, error)| {
        failures.insert(partition.topic, (error.code, error.message.into()));
    })
    .await;
    let responses = body.topics.into_iter().zip(ids).map(|(topic, id)| {
        let topic_name = topic.topic_name;
        let (error_code, message) = match id.map(|id| (id, failures.get(&id))) {
            Ok((topic_id, None)) => return ResponseTopic { topic_name, topic_id, ..Default::default() },
            Ok((_, Some(failure))) => failure.clone(),
            Err(code) => (code, standard_message(code).into()),
        };
        ResponseTopic { topic_name, topic_id: Uuid::ZERO, error_code, error_message: Some(message) }
    });
    Ok(collect_paced(sys, responses).await)
}
