//! The entries for settings, quotas and features.

use std::borrow::Cow;

use corelane_audit::Entry;
use corelane_control::controller::ConfigOperation;
use corelane_core::compact::CompactCollect;
use corelane_core::config::is_secret;
use corelane_core::metadata::operations::PREFIX;
use corelane_core::metadata::{ConfigOverrides, ConfigResource, ConfigResourceKind, quoted};
use corelane_core::protocol::messages::{
    AlterClientQuotasRequest, AlterConfigsRequest, IncrementalAlterConfigsRequest, UpdateFeaturesRequest,
};
use corelane_core::protocol::wire::DecodeError;
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::quota::QuotaEntity;

use super::{Exchange, operations};

pub(super) fn shown<'a>(kind: ConfigResourceKind, name: &str, value: &'a str) -> &'a str {
    if kind != ConfigResourceKind::BROKER_LOGGER && is_secret(kind, name) { "[hidden]" } else { value }
}

/// One resource of a request that alters settings.
struct Altered<'a> {
    exchange: &'a Exchange,
    kind: ConfigResourceKind,
    name: &'a str,
    old: Option<&'a ConfigOverrides>,
    code: Option<ErrorCode>,
    is_local: bool,
}

impl<'a> Altered<'a> {
    /// `None` if the controller has its entries.
    fn new(exchange: &'a Exchange, index: usize, kind: i8, name: &'a str, code: Option<ErrorCode>) -> Option<Self> {
        let known = exchange.facts.resources.get(index);
        let is_local = known.is_some_and(|it| it.is_local);
        if exchange.facts.is_left_to_controller() && !is_local {
            return None;
        }
        let kind = ConfigResourceKind(kind);
        let name = known.map_or(name, |it| &it.name);
        let old = exchange.before().config(&ConfigResource { kind, name: name.to_owned() }).map(|it| &**it);
        Some(Self { exchange, kind, name, old, code, is_local })
    }

    fn old(&self, key: &str) -> Option<Cow<'a, str>> {
        match self.kind {
            ConfigResourceKind::BROKER_LOGGER => Some(self.exchange.levels.as_ref()?.level(key)?.to_string().into()),
            _ => self.old?.get(key).map(Cow::from),
        }
    }

    /// A broker that forwards has an image that may be out of date.
    fn surely_had(&self, key: &str, value: Option<&str>) -> bool {
        self.code == Some(ErrorCode::NONE) && self.exchange.facts.image.is_some() && self.old(key).as_deref() == value
    }

    fn record(&self, key: &str, operation: ConfigOperation<'_>) {
        let action = match self.kind {
            ConfigResourceKind::TOPIC => "alter topic setting",
            ConfigResourceKind::BROKER => "alter broker setting",
            ConfigResourceKind::GROUP => "alter group setting",
            ConfigResourceKind::BROKER_LOGGER => "alter log level",
            ConfigResourceKind::CLIENT_METRICS => "alter client metrics setting",
            // Its handler has the entries.
            ConfigResourceKind::CONNECTIONS => return,
            _ => "alter setting",
        };
        let (prefix, value) = match operation {
            ConfigOperation::Set(value) => ("", value),
            ConfigOperation::Append(value) => ("append ", value),
            ConfigOperation::Subtract(value) => ("subtract ", value),
            ConfigOperation::Delete | ConfigOperation::Unknown(_) => ("", None),
        };
        let old = self.old(key);
        let old = old.as_deref().map(|old| shown(self.kind, key, old));
        let new = value.map(|value| format!("{prefix}{}", shown(self.kind, key, value)));
        let mut entry = Entry::new(action, self.name).key(key).values(old, new.as_deref());
        if self.kind == ConfigResourceKind::BROKER
            && self.code == Some(ErrorCode::NONE)
            && let Some(summary) = operations::summary(self.exchange.before().operations(), self.name, key, value)
        {
            entry = entry.summary(&summary);
        }
        if self.is_local {
            super::record(&self.exchange.actor, entry, self.code);
        } else {
            self.exchange.record(entry, self.code);
        }
    }
}

/// This broker answers in the order of the request, also for a controller.
pub(super) fn alter(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<IncrementalAlterConfigsRequest>()?;
    for (index, resource) in request.resources.iter().enumerate().filter(|_| !request.validate_only) {
        let code = response.responses.get(index).map(|it| it.error_code);
        let Some(altered) = Altered::new(exchange, index, resource.resource_type, &resource.resource_name, code) else {
            continue;
        };
        for config in &resource.configs {
            let operation = ConfigOperation::from_number(config.config_operation, config.value.as_deref());
            // Commands remove all the throttles that there may be.
            if operation != ConfigOperation::Delete || !altered.surely_had(&config.name, None) {
                altered.record(&config.name, operation);
            }
        }
    }
    Ok(())
}

/// Tools write back all settings that they have read. Those that they leave out are removed.
pub(super) fn replace(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<AlterConfigsRequest>()?;
    for (index, resource) in request.resources.iter().enumerate().filter(|_| !request.validate_only) {
        let code = response.responses.get(index).map(|it| it.error_code);
        let Some(altered) = Altered::new(exchange, index, resource.resource_type, &resource.resource_name, code) else {
            continue;
        };
        let named = resource.configs.iter().map(|it| (&*it.name, it.value.as_deref())).collect_map();
        for (key, value) in named.iter().filter(|(key, value)| !altered.surely_had(key, **value)) {
            altered.record(key, ConfigOperation::Set(*value));
        }
        // A refused request may repeat a resource with many settings.
        let old = altered.old.filter(|_| code == Some(ErrorCode::NONE)).into_iter().flat_map(ConfigOverrides::keys);
        for key in old.filter(|key| !named.contains_key(key.as_str()) && !key.starts_with(PREFIX)) {
            altered.record(key, ConfigOperation::Delete);
        }
    }
    Ok(())
}

/// Such as `client-id=<default>,user=alice`. Controllers answer with the parts in an order of their own.
fn entity_name<'a>(parts: impl Iterator<Item = (&'a KafkaString, &'a Option<KafkaString>)>) -> String {
    let parts = parts.map(|(kind, name)| format!("{}={}", quoted(kind), name.as_deref().unwrap_or("<default>")));
    Vec::from_iter(parts.collect_set()).join(",")
}

pub(super) fn quotas(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<AlterClientQuotasRequest>()?;
    let codes = response
        .entries
        .iter()
        .map(|entry| (entity_name(entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name))), entry.error_code));
    let codes = codes.collect_map();
    for entry in request.entries.iter().filter(|_| !request.validate_only) {
        let parts = || entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name));
        let name = entity_name(parts());
        let entity = QuotaEntity::new(parts()).ok();
        let code = codes.get(&name).copied();
        for change in &entry.ops {
            let old = entity.as_ref().and_then(|it| exchange.before().quotas.get(it, &change.key));
            let [old, new] = [old, (!change.remove).then_some(change.value)].map(|it| it.map(|it| it.to_string()));
            let entry = Entry::new("alter quota", &name).key(&change.key);
            exchange.record(entry.values(old.as_deref(), new.as_deref()), code);
        }
    }
    Ok(())
}

pub(super) fn features(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<UpdateFeaturesRequest>()?;
    let codes = response.results.iter().map(|it| (&*it.feature, it.error_code)).collect_map();
    for update in request.feature_updates.iter().filter(|_| !request.validate_only) {
        let old = exchange.before().feature_level(&update.feature).to_string();
        let new = update.max_version_level.to_string();
        let own = codes.get(&*update.feature).copied().filter(|code| !code.is_none());
        let entry = Entry::new("alter feature", &update.feature).values(Some(&old), Some(&new));
        exchange.record(entry, own.or(Some(response.error_code)));
    }
    Ok(())
}
