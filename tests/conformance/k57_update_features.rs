//! UpdateFeatures in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{UpdateFeaturesRequest, update_features_request};
use corelane_simulation::client::Link;

use crate::text;

pub(crate) async fn update_features(version: i16, link: &mut Link) {
    for (feature, level, refused) in [
        ("metadata.version", 30, false),
        ("metadata.version", 29, true),
        ("metadata.version", 34, true),
        ("no.such.feature", 1, true),
        ("no.such.feature", 0, false),
        ("metadata.version", -1, true),
    ] {
        let update = update_features_request::FeatureUpdateKey {
            feature: text(feature),
            max_version_level: level,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
        let answer = link.call(version, &request).await.expect("is answered");
        let expected = if refused { ErrorCode::INVALID_UPDATE_VERSION } else { ErrorCode::NONE };
        let reported = (answer.error_code, answer.error_message.is_some());
        assert_eq!(reported, (expected, refused), "{feature} {level}");
        assert_eq!(answer.results.len(), usize::from(version < 2 && !refused));
        assert!(answer.results.iter().all(|result| result.error_code.is_none()));
    }
}
