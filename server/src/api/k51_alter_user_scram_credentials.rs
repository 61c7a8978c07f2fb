//! AlterUserScramCredentials: sets and deletes SCRAM credentials (KIP-554). Changes apply to later logins, and existing
//! sessions continue.

use std::collections::BTreeSet;
use std::sync::Arc;

use corelane_core::protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use corelane_core::protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::calls::AlterScramCredentials;
use crate::task_sync::collect_paced;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let (body, _) = request.decode_in_order::<AlterUserScramCredentialsRequest>(&services.shard.sys).await?;
    let body = Arc::new(body);
    let shard = &services.shard;
    let may_alter = services.security.access(request).cluster(Operation::ALTER);
    let answers = match may_alter {
        Err(code) => refuse_all(&shard.sys, &body, ApiError::new(code, words(code))).await,
        Ok(()) => match shard
            .call(shard.sys.control(), AlterScramCredentials(Arc::clone(&body), request.witness.clone()))
            .await
        {
            Ok(answers) => answers,
            Err(why) => refuse_all(&shard.sys, &body, ApiError::new(why.code(), why.to_string())).await,
        },
    };
    request.drop_wide(&shard.sys, body);
    let results = answers.into_iter().map(|(user, answer)| {
        let (error_code, error_message) = match answer {
            Ok(()) => (ErrorCode::NONE, None),
            Err(error) => (error.code, Some(error.message.into())),
        };
        AlterUserScramCredentialsResult { user, error_code, error_message }
    });
    let results = collect_paced(&services.shard.sys, results).await;
    request.respond_wide(&services.shard.sys, AlterUserScramCredentialsResponse { results, ..Default::default() }).await
}

async fn refuse_all(
    sys: &impl ShardSys,
    body: &AlterUserScramCredentialsRequest,
    error: ApiError,
) -> Vec<(KafkaString, Result<(), ApiError>)> {
    let mut users = BTreeSet::new();
    for user in body.deletions.iter().map(|it| &it.name).chain(body.upsertions.iter().map(|it| &it.name)) {
        users.insert(user.clone());
        sys.pace_small_step().await;
    }
    collect_paced(sys, users.into_iter().map(|user| (user, Err(error.clone())))).await
}
