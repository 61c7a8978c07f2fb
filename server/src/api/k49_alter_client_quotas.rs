//! AlterClientQuotas: sets and removes the quotas of clients and addresses (KIP-546). On a broker listener, every shard
//! applies them before the response is sent.

use corelane_control::controller::AlteredQuotas;
use corelane_core::metadata::named_address;
use corelane_core::protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use corelane_core::protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use corelane_core::protocol::{ApiError, ErrorCode};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::calls::AlterClientQuotas;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::collect_paced;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let (mut body, _) = request.decode_in_order::<AlterClientQuotasRequest>(&services.shard.sys).await?;
    let refuse_all = |body: &AlterClientQuotasRequest, code, why: &str| -> Vec<AlteredQuotas> {
        body.entries.iter().map(|entry| (entry.entity.clone(), Err(ApiError::new(code, why.to_owned())))).collect()
    };
    let answers = match services.security.access(request).cluster(Operation::ALTER_CONFIGS) {
        Err(code) => refuse_all(&body, code, words(code)),
        Ok(()) => {
            let mut answers = take_unresolvable(&services.shard, &mut body).await;
            let altered = services
                .shard
                .call(services.shard.sys.control(), AlterClientQuotas(body.clone(), request.witness.clone()))
                .await;
            answers.extend(altered.unwrap_or_else(|why| refuse_all(&body, why.code(), &why.to_string())));
            answers
        }
    };
    let entries = answers.into_iter().map(|(entity, answer)| {
        let (error_code, error_message) = match answer {
            Ok(()) => (ErrorCode::NONE, None),
            Err(error) => (error.code, Some(error.message.into())),
        };
        let entity = entity.into_iter();
        let entity = entity.map(|part| EntityData { entity_type: part.entity_type, entity_name: part.entity_name });
        EntryData { error_code, error_message, entity: entity.collect() }
    });
    let entries = collect_paced(&services.shard.sys, entries).await;
    request.respond_wide(&services.shard.sys, AlterClientQuotasResponse { entries, ..Default::default() }).await
}

/// Removes the entries whose hosts cannot be resolved, and returns their errors.
async fn take_unresolvable<S: ShardSys>(shard: &Shard<S>, body: &mut AlterClientQuotasRequest) -> Vec<AlteredQuotas> {
    let mut answers = Vec::new();
    for entry in std::mem::take(&mut body.entries) {
        match named_address(&entry) {
            Some(host) if shard.sys.resolve(host.to_string(), 0).await.is_err() => {
                let message = format!("{host} is not a valid IP or resolvable host.");
                answers.push((entry.entity, Err(ApiError::new(ErrorCode::INVALID_REQUEST, message))));
            }
            _ => body.entries.push(entry),
        }
    }
    answers
}
