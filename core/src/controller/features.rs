//! Turns requests to finalize feature levels (KIP-584) into metadata records.

use super::topics::Decision;
use crate::metadata::{
    GROUP_VERSION, METADATA_VERSION, METADATA_VERSION_WITH_ADDRESS_RANGES, MetadataImage, MetadataRecord,
    TRANSACTION_VERSION, supported_features,
};
use crate::protocol::{ApiError, ErrorCode};

/// The direction in which a level may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeType {
    /// Only upwards.
    Upgrade,
    /// Downwards, if no metadata is lost.
    SafeDowngrade,
    /// Downwards, even if metadata is lost.
    UnsafeDowngrade,
    /// No such type.
    Unknown,
}

impl UpgradeType {
    /// By the number that UpdateFeatures carries.
    #[must_use]
    pub const fn from_number(number: i8) -> Self {
        match number {
            1 => Self::Upgrade,
            2 => Self::SafeDowngrade,
            3 => Self::UnsafeDowngrade,
            _ => Self::Unknown,
        }
    }
}

/// A requested change of a feature level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureUpdate {
    pub name: String,
    /// Level 0 disables the feature.
    pub level: i16,
    pub upgrade_type: UpgradeType,
}

/// Decides an UpdateFeatures request. The updates are atomic: if one is rejected, every answer carries the first error.
#[must_use]
pub fn update_features(image: &MetadataImage, updates: &[FeatureUpdate]) -> Decision<Result<(), ApiError>> {
    if let Some(why) = updates.iter().find_map(|update| rejection_reason(image, update)) {
        let message = format!("The update failed for all features since the following feature had an error: {why}");
        let refused = Err(ApiError::new(ErrorCode::INVALID_UPDATE_VERSION, message));
        return Decision { records: Vec::new(), answers: vec![refused; updates.len()] };
    }
    let changed = updates.iter().filter(|update| image.feature_level(&update.name) != update.level);
    let record = |update: &FeatureUpdate| MetadataRecord::feature_level(&update.name, update.level);
    Decision { records: changed.map(record).collect(), answers: vec![Ok(()); updates.len()] }
}

/// Why a feature cannot have that level, in Kafka's words; `None` if it can.
fn rejection_reason(image: &MetadataImage, update: &FeatureUpdate) -> Option<String> {
    let FeatureUpdate { name, level, upgrade_type } = update;
    let current = image.feature_level(name);
    let refused = |why: &str| Some(format!("Invalid update version {level} for feature {name}. {why}"));
    if *upgrade_type == UpgradeType::Unknown {
        return refused("The controller does not support the given upgrade type.");
    }
    if *level < 0 {
        return refused("A feature version cannot be less than 0.");
    }
    if *level == current {
        return None;
    }
    // The one broker is the controller too.
    let node = image.brokers.keys().next().copied().unwrap_or_default();
    let Some(feature) = supported_features().into_iter().find(|feature| feature.name == name.as_str()) else {
        return refused(&format!("Local controller {node} does not support this feature."));
    };
    if *level < current && *upgrade_type == UpgradeType::Upgrade {
        return refused(
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe \
             downgrade.",
        );
    }
    if *level > current && *upgrade_type != UpgradeType::Upgrade {
        return refused("Can't downgrade to a newer version.");
    }
    if name == METADATA_VERSION && *level < current && current >= METADATA_VERSION_WITH_ADDRESS_RANGES {
        return refused("Refusing to perform the requested downgrade because it might delete metadata information.");
    }
    let may_change = [METADATA_VERSION, TRANSACTION_VERSION, GROUP_VERSION].contains(&name.as_str());
    if !may_change || !(feature.min_supported_version..=feature.max_supported_version).contains(level) {
        let (min, max) = (feature.min_supported_version, feature.max_supported_version);
        return refused(&format!("Local controller {node} only supports versions {min}-{max}, and is at {current}."));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feature_update(name: &str, level: i16, upgrade_type: i8) -> FeatureUpdate {
        FeatureUpdate { name: name.to_owned(), level, upgrade_type: UpgradeType::from_number(upgrade_type) }
    }

    #[test]
    fn a_level_goes_up_and_down_as_it_is_asked_for() {
        let features = std::sync::Arc::new([(TRANSACTION_VERSION.to_owned(), 1)].into());
        let mut image = MetadataImage::default();
        image.features = features;
        let level = |update: FeatureUpdate| {
            let Decision { records, answers } = update_features(&image, std::slice::from_ref(&update));
            let level = records.first().map(|record| match record {
                MetadataRecord::FeatureLevel(feature) => feature.feature_level,
                other => panic!("{other:?}"),
            });
            answers[0].clone().map(|()| level)
        };
        assert_eq!(level(feature_update(TRANSACTION_VERSION, 2, 1)), Ok(Some(2)));
        assert_eq!(level(feature_update(TRANSACTION_VERSION, 1, 1)), Ok(None));
        assert_eq!(level(feature_update(TRANSACTION_VERSION, 0, 2)), Ok(Some(0)));
        assert_eq!(level(feature_update(TRANSACTION_VERSION, 0, 3)), Ok(Some(0)));
        for wrong in [
            feature_update(TRANSACTION_VERSION, 0, 1),
            feature_update(TRANSACTION_VERSION, 2, 2),
            feature_update(TRANSACTION_VERSION, 3, 1),
            feature_update(TRANSACTION_VERSION, -1, 3),
            feature_update(TRANSACTION_VERSION, 2, 0),
            feature_update(METADATA_VERSION, 29, 1),
            feature_update("kraft.version", 1, 1),
            feature_update("sharp.version", 1, 1),
        ] {
            assert!(level(wrong.clone()).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn the_metadata_version_never_goes_back_over_a_change_of_metadata() {
        for (from, to, is_allowed) in
            [(30, 33, true), (30, 34, false), (31, 30, true), (32, 31, false), (33, 32, false)]
        {
            let mut image = MetadataImage::default();
            image.features = std::sync::Arc::new([(METADATA_VERSION.to_owned(), from)].into());
            let decided =
                update_features(&image, &[feature_update(METADATA_VERSION, to, if to > from { 1 } else { 3 })]);
            assert_eq!(decided.answers[0].is_ok(), is_allowed, "{from} to {to}");
        }
    }

    #[test]
    fn one_that_is_refused_stands_in_the_way_of_all() {
        let image = MetadataImage::default();
        let Decision { records, answers } = update_features(
            &image,
            &[feature_update(TRANSACTION_VERSION, 2, 1), feature_update("sharp.version", 1, 1)],
        );
        assert!(records.is_empty() && answers.iter().all(Result::is_err));
    }
}
