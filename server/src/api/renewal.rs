//! Validates new key stores and trust stores of this node. They are opened before the change is recorded, so that the
//! client gets the error.

use std::sync::Arc;

use corelane_core::config::{ConfigError, InvalidBrokerConfig, validate_broker_config};
use corelane_core::controller::ConfigOperation;
use corelane_core::metadata::{ConfigOverrides, ConfigResource, ConfigResourceKind};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::wire::KafkaString;

use crate::shard::{Shard, ShardSys};

/// The prefix of per-listener settings.
const OF_LISTENERS: &str = "listener.name.";

/// New stores cannot be used.
#[derive(Debug, thiserror::Error)]
enum RenewalError {
    #[error("Unexpected broker id, expected {expected} or empty string, but received {received}")]
    OtherBroker { expected: String, received: String },
    #[error(transparent)]
    Setting(#[from] InvalidBrokerConfig),
    #[error("{}", .0.message)]
    Store(#[from] ConfigError),
}

/// Returns an error if the new settings of a resource name unusable stores. With `is_incremental`, settings that the
/// request does not name keep their values.
pub(super) async fn store_error<S: ShardSys>(
    shard: &Shard<S>,
    kind: i8,
    name: &str,
    operations: &[(&str, ConfigOperation<'_>)],
    is_incremental: bool,
) -> Option<(ErrorCode, Option<KafkaString>)> {
    let is_of_listener = |(key, _): &(&str, ConfigOperation<'_>)| key.starts_with(OF_LISTENERS);
    if ConfigResourceKind(kind) != ConfigResourceKind::BROKER || !operations.iter().any(is_of_listener) {
        return None;
    }
    // A controller records the settings of other nodes, and cannot open their files.
    if shard.is_control() && name != shard.settings.config.node_id.to_string() {
        return None;
    }
    let checked = check(shard, name, operations, is_incremental).await;
    checked.err().map(|why| (ErrorCode::INVALID_REQUEST, Some(why.to_string().into())))
}

async fn check<S: ShardSys>(
    shard: &Shard<S>,
    name: &str,
    operations: &[(&str, ConfigOperation<'_>)],
    is_incremental: bool,
) -> Result<(), RenewalError> {
    let (catalog, fixed) = (shard.catalog(), &shard.settings.config);
    let own = ConfigResource { kind: ConfigResourceKind::BROKER, name: fixed.node_id.to_string() };
    if !name.is_empty() && name != own.name {
        return Err(RenewalError::OtherBroker { expected: own.name, received: name.to_owned() });
    }
    let present = catalog.image.config(&own).filter(|_| is_incremental);
    let mut next: ConfigOverrides = present.map(|settings| (**settings).clone()).unwrap_or_default();
    for (key, operation) in operations {
        if let ConfigOperation::Set(Some(value)) = operation {
            if key.starts_with(OF_LISTENERS) {
                validate_broker_config(fixed, key, value, name.is_empty())?;
            }
            next.insert((*key).to_owned(), (*value).to_owned());
        } else {
            next.remove(*key);
        }
    }
    let config = fixed.with_dynamic(&next, &Arc::default());
    let is_named = |listener| operations.iter().any(|(key, _)| fixed.listener_of_store(key) == Some(listener));
    for listener in (0..fixed.listeners.len()).filter(|listener| is_named(*listener)) {
        catalog.tls.reopen(&shard.sys, &config, listener).await?;
    }
    Ok(())
}
