//! Protects topics from deletion, and keeps voters that would ignore this from doing so unnoticed.

use corelane_core::base::NodeId;
use corelane_core::config::DELETION_PROTECTION;
use corelane_core::metadata::{ConfigResourceKind, MetadataImage, MetadataRecord, SupportedFeature};
use corelane_core::protocol::messages::ControllerRegistrationRequest;
use corelane_core::protocol::{ApiError, ErrorCode};

use super::operation_error::IS_OLDER;
use crate::quorum::Member;

/// A controller with this feature protects topics, and has an audit log. No level is ever finalized.
const FEATURE: &str = "corelane.protection";

pub(super) fn feature() -> SupportedFeature {
    SupportedFeature { name: FEATURE.into(), min_supported_version: 0, max_supported_version: 1 }
}

/// Whether a controller has registered with [`FEATURE`].
#[must_use]
pub fn protects_and_audits(image: &MetadataImage, controller: NodeId) -> bool {
    image.controller(controller).is_some_and(|it| it.features.iter().any(|it| it.name == FEATURE))
}

fn is_on(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

pub(super) fn check_deletion(image: &MetadataImage, topic: &str) -> Result<(), ApiError> {
    if !image.topic_config(topic).and_then(|it| it.get(DELETION_PROTECTION)).is_some_and(|value| is_on(value)) {
        return Ok(());
    }
    let why = format!("topic {topic} is protected from deletion; set its {DELETION_PROTECTION} to false first");
    Err(ApiError::new(ErrorCode::POLICY_VIOLATION, why))
}

/// Checks that every voter would protect the topics that `records` protect. `own` is the active controller.
///
/// # Errors
/// A voter would delete such a topic as the active controller.
pub fn check_protecting_voters(
    image: &MetadataImage,
    own: NodeId,
    members: &[Member],
    records: &[MetadataRecord],
) -> Result<(), ApiError> {
    let protects = |record: &MetadataRecord| {
        matches!(record, MetadataRecord::Config(it) if it.resource_type == ConfigResourceKind::TOPIC.0
            && it.name == DELETION_PROTECTION
            && it.value.as_deref().is_some_and(is_on))
    };
    match members.iter().find(|it| it.is_voter && it.id != own && !protects_and_audits(image, it.id)) {
        Some(Member { id, .. }) if records.iter().any(protects) => Err(ApiError::new(
            ErrorCode::INVALID_CONFIG,
            format!(
                "voter {id} {IS_OLDER}, or has never started; upgrade all voters before you set {DELETION_PROTECTION}"
            ),
        )),
        _ => Ok(()),
    }
}

/// A controller votes even without a registration, so a refusal would not keep it out.
pub(super) fn controller_warning(image: &MetadataImage, request: &ControllerRegistrationRequest) -> Option<String> {
    if request.features.iter().any(|it| it.name == FEATURE) {
        return None;
    }
    let id = request.controller_id;
    let (topic, _) = image.topic_configs().find(|(topic, _)| check_deletion(image, topic).is_err())?;
    Some(format!(
        "controller {id} {IS_OLDER}: if it becomes active, it deletes protected topics such as {topic}; upgrade it"
    ))
}

#[cfg(test)]
mod tests {
    use corelane_core::base::Uuid;
    use corelane_core::metadata::{ConfigResource, apply};

    use super::*;

    #[test]
    fn only_a_protection_that_is_on_refuses_deletions_and_older_voters() {
        let topic = ConfigResource { kind: ConfigResourceKind::TOPIC, name: "t".to_owned() };
        let own = NodeId(1);
        for (value, is_on) in [(Some("true"), true), (Some(" TRUE"), true), (Some("false"), false), (None, false)] {
            let records = [MetadataRecord::config(&topic, DELETION_PROTECTION, value)];
            let mut image = MetadataImage::default();
            apply(&mut image, &records[0]).unwrap();
            assert_eq!(check_deletion(&image, "t").is_err(), is_on, "{value:?}");
            assert_eq!(check_deletion(&image, "other"), Ok(()));
            assert_eq!(controller_warning(&image, &ControllerRegistrationRequest::default()).is_some(), is_on);
            for (id, is_voter, counts) in [(NodeId(2), true, true), (NodeId(2), false, false), (own, true, false)] {
                let members = [Member { id, directory_id: Uuid::ZERO, is_voter, is_live: false }];
                assert_eq!(check_protecting_voters(&image, own, &members, &records).is_err(), is_on && counts);
            }
        }
    }
}
