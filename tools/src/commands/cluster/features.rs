//! Prints and raises the levels of features (KIP-584).

use corelane_client::Destination;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::UpdateFeaturesRequest;
use corelane_core::protocol::messages::update_features_request::FeatureUpdateKey;
use serde::Serialize;

use super::voters::verdict;
use super::{fetch_api_versions, refused};
use crate::support::admin::{Admin, CHANGE_TIMEOUT_MS};
use crate::support::failure::Failure;
use crate::support::output::{line, print_json};

/// Kafka's name of each level of `metadata.version`, from 7 on.
const METADATA_VERSIONS: &[&str] = &[
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0", "3.7-IV1",
    "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0",
    "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2",
];
const FIRST_METADATA_VERSION: i16 = 7;

fn level_name(feature: &str, level: i16) -> String {
    let index = usize::try_from(level - FIRST_METADATA_VERSION).ok();
    let name = index.filter(|_| feature == "metadata.version").and_then(|index| METADATA_VERSIONS.get(index));
    name.map_or_else(|| level.to_string(), ToString::to_string)
}

/// Prints features, as `kafka-features.sh describe` does.
pub(crate) fn features(admin: &mut Admin, json: bool) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct Row {
        feature: String,
        min_level: i16,
        max_level: i16,
        finalized_level: i16,
        epoch: i64,
    }
    let versions = fetch_api_versions(admin, Destination::Any)?;
    let level = |name: &KafkaString| {
        let finalized = versions.finalized_features.iter().find(|feature| feature.name == *name);
        finalized.map_or(0, |feature| feature.max_version_level)
    };
    let mut rows: Vec<Row> = versions
        .supported_features
        .iter()
        .map(|feature| Row {
            feature: feature.name.to_string(),
            min_level: feature.min_version,
            max_level: feature.max_version,
            finalized_level: level(&feature.name),
            epoch: versions.finalized_features_epoch,
        })
        .collect();
    rows.sort_by(|a, b| a.feature.cmp(&b.feature));
    if json {
        return print_json(rows);
    }
    rows.iter().try_for_each(|row| {
        let [min, max, finalized] = [row.min_level, row.max_level, row.finalized_level].map(|level| level_name(&row.feature, level));
        line(format!(
            "Feature: {}\tSupportedMinVersion: {min}\tSupportedMaxVersion: {max}\tFinalizedVersionLevel: {finalized}\tEpoch: {}",
            row.feature, row.epoch
        ))
    })
}

pub(super) fn finalized_level(admin: &mut Admin, name: &str) -> Result<i16, Failure> {
    let finalized = fetch_api_versions(admin, Destination::Any)?.finalized_features;
    Ok(finalized.iter().find(|feature| feature.name == name).map_or(0, |feature| feature.max_version_level))
}

/// Raises all of these levels, or none.
pub(crate) fn upgrade_features(admin: &mut Admin, levels: &[(&str, i16)], validate_only: bool) -> Result<(), Failure> {
    let updates = levels.iter().map(|(name, level)| FeatureUpdateKey {
        feature: KafkaString::copied(name),
        max_version_level: *level,
        ..FeatureUpdateKey::default()
    });
    let request =
        UpdateFeaturesRequest { timeout_ms: CHANGE_TIMEOUT_MS, feature_updates: updates.collect(), validate_only };
    let response = admin.call_until(Destination::Controller, request, i16::MAX, |it| verdict(it.error_code))?;
    refused(response.error_code, response.error_message.as_ref())?;
    response.results.iter().try_for_each(|result| refused(result.error_code, result.error_message.as_ref()))
}
