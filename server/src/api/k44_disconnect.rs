//! The IncrementalAlterConfigs of `corelane users remove --disconnect`, which closes connections at one broker.
//!
//! Its only resource is of the kind `CONNECTIONS`, and has the name of the user. Each of its settings names a SCRAM
//! mechanism whose password is removed. The message of the response counts the connections: `closed=2 followers=0`.

use std::sync::Arc;

use corelane_audit::Entry;
use corelane_core::protocol::messages::IncrementalAlterConfigsResponse;
use corelane_core::protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use corelane_core::protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;
use corelane_core::security::sasl::Hash;

use super::{HandlerResult, audit};
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::calls::CloseRevoked;
use crate::task_sync::all_of;

pub(super) async fn serve<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    resource: &AlterConfigsResource,
) -> HandlerResult<S> {
    let (error_code, message) = match disconnect(services, request, resource).await {
        Ok([closed, followers]) => (ErrorCode::NONE, format!("closed={closed} followers={followers}")),
        Err(error) => (error.code, error.message),
    };
    let entry =
        Entry::new("disconnect user", &resource.resource_name).values(None, error_code.is_none().then_some(&message));
    audit::record(&audit::actor_of(request), entry, Some(error_code));
    let responses = vec![AlterConfigsResourceResponse {
        error_code,
        error_message: Some(message.into()),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
    }];
    request.respond(&IncrementalAlterConfigsResponse { responses, ..Default::default() })
}

async fn disconnect<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    resource: &AlterConfigsResource,
) -> Result<[usize; 2], ApiError> {
    let shard = &services.shard;
    services.security.access(request).cluster(Operation::ALTER).map_err(|code| ApiError::new(code, words(code)))?;
    shard.try_to_catch_up().await;
    let user = KafkaString::copied(&resource.resource_name);
    let is_named = |hash: &Hash| resource.configs.iter().any(|it| it.name == hash.mechanism());
    let hashes = Vec::from_iter(Hash::ALL.into_iter().filter(is_named));
    let image = Arc::clone(&shard.newest_catalog().image);
    if let Some(hash) = hashes.iter().find(|hash| image.scram_credential(&user, **hash).is_some()) {
        let why = format!("this broker still knows the password for {}", hash.mechanism());
        return Err(ApiError::new(ErrorCode::INVALID_REQUEST, why));
    }
    shard.node().revoked_logins.add(&user, &hashes, shard.sys.now());
    let close = |to| shard.call(to, CloseRevoked(user.clone(), hashes.clone(), request.origin));
    let counts = all_of(shard.all_shards().map(close).collect()).await;
    Ok([0, 1].map(|kind| counts.iter().map(|it| it[kind]).sum()))
}
