//! Settings and quotas.

use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use corelane_core::protocol::messages::describe_configs_request::DescribeConfigsResource;
use corelane_core::protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use corelane_core::protocol::messages::*;

use super::{AdminRequest, Destination};

/// Operations of IncrementalAlterConfigs.
const SET: i8 = 0;
pub(super) const DELETE: i8 = 1;

/// A setting and its new value. `None` deletes it.
pub type ConfigChange<'a> = (&'a str, Option<String>);

/// These settings, or all, of each named resource. The broker without a name stands for the cluster.
pub fn describe_configs(
    kind: ConfigResourceKind,
    names: &[&str],
    keys: Option<&[&str]>,
) -> AdminRequest<DescribeConfigsResponse> {
    let resources = names.iter().map(|name| resource(kind, name, keys)).collect();
    AdminRequest::new(Destination::Any, DescribeConfigsRequest { resources, ..Default::default() })
}

/// All settings of one resource, with the values that they override.
pub fn explain_configs(kind: ConfigResourceKind, name: &str, with_help: bool) -> AdminRequest<DescribeConfigsResponse> {
    let resources = vec![resource(kind, name, None)];
    let request = DescribeConfigsRequest { resources, include_synonyms: true, include_documentation: with_help };
    AdminRequest::new(Destination::Any, request)
}

fn resource(kind: ConfigResourceKind, name: &str, keys: Option<&[&str]>) -> DescribeConfigsResource {
    let configuration_keys = keys.map(|keys| keys.iter().map(|key| KafkaString::copied(key)).collect());
    DescribeConfigsResource { resource_type: kind.0, resource_name: KafkaString::copied(name), configuration_keys }
}

/// Changes some settings of each named resource.
pub fn alter_configs(
    kind: ConfigResourceKind,
    changes: &[(&str, Vec<ConfigChange<'_>>)],
    validate_only: bool,
) -> AdminRequest<IncrementalAlterConfigsResponse> {
    let config = |(name, value): &ConfigChange<'_>| AlterableConfig {
        name: KafkaString::copied(name),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.as_deref().map(KafkaString::copied),
    };
    let resources = Vec::from_iter(changes.iter().map(|(name, changes)| AlterConfigsResource {
        resource_type: kind.0,
        resource_name: KafkaString::copied(name),
        configs: changes.iter().map(config).collect(),
    }));
    AdminRequest::new(Destination::Any, IncrementalAlterConfigsRequest { resources, validate_only })
}

/// Each part of `entity` is a type and a name, or `None` for the default. A quota without a value is removed.
pub fn alter_quotas(
    entity: Vec<(KafkaString, Option<KafkaString>)>,
    quotas: &[(String, Option<f64>)],
) -> AdminRequest<AlterClientQuotasResponse> {
    let entity = entity.into_iter().map(|(entity_type, entity_name)| EntityData { entity_type, entity_name });
    let change = |key, value: Option<f64>| OpData { key, value: value.unwrap_or_default(), remove: value.is_none() };
    let ops = quotas.iter().map(|(key, value)| change(KafkaString::copied(key), *value)).collect();
    let entries = vec![EntryData { entity: entity.collect(), ops }];
    AdminRequest::new(Destination::Any, AlterClientQuotasRequest { entries, validate_only: false })
}
