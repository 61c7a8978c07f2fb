//! ApiVersions: lists the APIs and features that this listener serves, so that clients choose versions that both
//! sides know.

use std::ops::RangeInclusive;

use corelane_control::controller::controller_features;
use corelane_core::limits::SOFTWARE_NAME_BYTES_MAX;
use corelane_core::metadata::{KRAFT_VERSION, cluster_features};
use corelane_core::protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use corelane_core::protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use corelane_core::protocol::{ApiKey, ErrorCode, KafkaString};
use corelane_core::telemetry::ClientSoftware;

use super::forwarded::is_forwarded;
use super::telemetry::is_telemetry;
use super::{HandlerResult, SERVED, served};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::node_shared::NodeShared;

/// First version whose clients accept a feature with the minimum 0 (KAFKA-17492).
const VERSION_WITH_ZERO_MINIMUMS: i16 = 4;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let shard = &services.shard;
    if !super::is_served(request) {
        // Every client can read version 0. The response has the range to choose from.
        let response = ApiVersionsResponse {
            error_code: ErrorCode::UNSUPPORTED_VERSION,
            api_keys: SERVED.iter().filter(|(key, _)| *key == ApiKey::ApiVersions).map(entry).collect(),
            ..Default::default()
        };
        return request.respond_in(0, &response);
    }
    let body: ApiVersionsRequest = request.decode()?;
    if request.version >= 3
        && !(is_software_name(&body.client_software_name) && is_software_name(&body.client_software_version))
    {
        return request.respond(&ApiVersionsResponse { error_code: ErrorCode::INVALID_REQUEST, ..Default::default() });
    }
    let (name, version) = (&body.client_software_name, &body.client_software_version);
    let has_telemetry = services.metrics.telemetry().is_some();
    if request.version >= 3 && name.len().max(version.len()) <= SOFTWARE_NAME_BYTES_MAX {
        request
            .peer
            .set_software(ClientSoftware { name: KafkaString::copied(name), version: KafkaString::copied(version) });
    }
    let catalog = shard.catalog();
    let shown = |min_level: i16| request.version >= VERSION_WITH_ZERO_MINIMUMS || min_level > 0;
    let known = if shard.has_controller() { controller_features() } else { cluster_features() };
    let supported = known.iter().filter(|feature| shown(feature.min_supported_version));
    let image = &catalog.image;
    let finalized = image.features.iter().map(|(name, level)| (name.as_str(), *level));
    let finalized = finalized.chain([(KRAFT_VERSION, image.kraft_version)]);
    request.respond(&ApiVersionsResponse {
        api_keys: served(shard)
            .filter(|(key, _)| has_telemetry || !is_telemetry(*key))
            .filter_map(|api| if shard.forwards_changes() { passed_on(shard.node(), &api) } else { Some(entry(&api)) })
            .collect(),
        supported_features: supported
            .map(|feature| SupportedFeatureKey {
                name: feature.name.clone(),
                min_version: feature.min_supported_version,
                max_version: feature.max_supported_version,
            })
            .collect(),
        finalized_features_epoch: image.position.end_offset.0,
        finalized_features: finalized
            // A data directory of Kafka may have finalized features that do nothing here.
            .filter(|(name, level)| *level > 0 && known.iter().any(|feature| feature.name == *name))
            .map(|(name, level)| FinalizedFeatureKey {
                name: KafkaString::copied(name),
                min_version_level: level,
                max_version_level: level,
            })
            .collect(),
        ..Default::default()
    })
}

/// The versions of an API. Those of a forwarded API are limited to the versions that the controllers know.
fn passed_on(node: &NodeShared, api: &(ApiKey, RangeInclusive<i16>)) -> Option<ApiVersion> {
    let ours = entry(api);
    match node.control.controller_versions.get().filter(|_| is_forwarded(api.0)) {
        None => Some(ours),
        Some(controllers) => {
            let theirs = controllers.get(&ours.api_key)?;
            let (min_version, max_version) =
                (ours.min_version.max(*theirs.start()), ours.max_version.min(*theirs.end()));
            (min_version <= max_version).then_some(ApiVersion { min_version, max_version, ..ours })
        }
    }
}

fn entry((key, versions): &(ApiKey, RangeInclusive<i16>)) -> ApiVersion {
    ApiVersion { api_key: *key as i16, min_version: *versions.start(), max_version: *versions.end() }
}

/// Letters, digits, `-` and `.`, beginning and ending with a letter or digit (KIP-511).
fn is_software_name(text: &str) -> bool {
    let ends = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    ends(text.chars().next())
        && ends(text.chars().next_back())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names_follow_the_rule() {
        for good in ["a", "apache-kafka-java", "4.3.1", "librdkafka"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a-", "a b", "kafka_python", "ä"] {
            assert!(!is_software_name(bad), "{bad}");
        }
    }
}
