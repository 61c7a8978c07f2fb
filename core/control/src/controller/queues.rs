//! Keeps nodes that would ignore order by key, back-off and delay apart from the groups that use them.

use corelane_core::base::NodeId;
use corelane_core::config::queues::{FEATURE, in_use, turns_on, unaware_brokers};
use corelane_core::metadata::{ConfigResourceKind, MetadataImage, MetadataRecord};
use corelane_core::protocol::messages::{BrokerRegistrationRequest, ControllerRegistrationRequest};
use corelane_core::protocol::{ApiError, ErrorCode};

use super::operation_error::IS_OLDER;
use crate::quorum::Member;

/// Checks that every registered broker would act on this setting of a group.
pub(super) fn check_brokers(image: &MetadataImage, name: &str, value: &str) -> Result<(), ApiError> {
    if turns_on(name, value)
        && let Some(id) = unaware_brokers(image).first()
    {
        let why = format!(
            "broker {id} {IS_OLDER}, and would ignore {name}; upgrade it, or if it is gone for good, run \
             `corelane cluster remove {id}`"
        );
        return Err(ApiError::new(ErrorCode::INVALID_CONFIG, why));
    }
    Ok(())
}

/// Checks that every voter would guard the settings that `records` turn on. `own` is the active controller.
///
/// # Errors
/// A voter would admit any broker as the active controller.
pub fn check_queue_voters(
    image: &MetadataImage,
    own: NodeId,
    members: &[Member],
    records: &[MetadataRecord],
) -> Result<(), ApiError> {
    let is_aware =
        |id| id == own || image.controller(id).is_some_and(|it| it.features.iter().any(|it| it.name == FEATURE));
    let Some(Member { id, .. }) = members.iter().find(|it| it.is_voter && !is_aware(it.id)) else { return Ok(()) };
    for record in records {
        if let MetadataRecord::Config(setting) = record
            && setting.resource_type == ConfigResourceKind::GROUP.0
            && turns_on(&setting.name, setting.value.as_deref().unwrap_or_default())
        {
            let name = &setting.name;
            let why = format!("voter {id} {IS_OLDER}, or has never started; upgrade all voters before you set {name}");
            return Err(ApiError::new(ErrorCode::INVALID_CONFIG, why));
        }
    }
    Ok(())
}

/// The reason to refuse a broker that would ignore a setting in use.
pub(super) fn refusal(image: &MetadataImage, request: &BrokerRegistrationRequest) -> Option<String> {
    if request.features.iter().any(|it| it.name == FEATURE) {
        return None;
    }
    let id = request.broker_id;
    let setting = in_use(image)?;
    Some(format!("broker {id} is refused: it {IS_OLDER}, and would ignore {setting}; upgrade it, or turn that off"))
}

/// The warning for a broker that returns from a downgrade which no controller could refuse.
pub(super) fn return_warning(image: &MetadataImage, id: NodeId) -> Option<String> {
    let setting = unaware_brokers(image).contains(&id).then(|| in_use(image))??;
    Some(format!("broker {id} last ran Kafka or an older Corelane, which ignored {setting}"))
}

/// A controller votes even without a registration, so a refusal would not keep it out.
pub(super) fn controller_warning(image: &MetadataImage, request: &ControllerRegistrationRequest) -> Option<String> {
    if request.features.iter().any(|it| it.name == FEATURE) {
        return None;
    }
    let id = request.controller_id;
    let setting = in_use(image)?;
    Some(format!(
        "controller {id} {IS_OLDER}: if it becomes active, it admits brokers that ignore {setting}; upgrade it, or \
         turn that off"
    ))
}

#[cfg(test)]
mod tests {
    use corelane_core::base::Uuid;
    use corelane_core::config::queues::{BACKOFF, BACKOFF_MAX, DELAY, ORDER, ignored};
    use corelane_core::metadata::{BrokerRegistration, ConfigResource, apply};

    use super::*;

    #[test]
    fn only_a_setting_that_is_on_excludes_older_nodes() {
        let group = ConfigResource { kind: ConfigResourceKind::GROUP, name: "a\nb".to_owned() };
        let (own, other) = (NodeId(1), NodeId(2));
        for (name, value, is_on) in [
            (ORDER, " key", true),
            (BACKOFF, "1", true),
            (DELAY, "+1", true),
            (ORDER, "none", false),
            (DELAY, "00", false),
            (BACKOFF_MAX, "1", false),
        ] {
            let records = [MetadataRecord::config(&group, name, Some(value))];
            let mut image = MetadataImage::default();
            apply(&mut image, &records[0]).unwrap();
            assert_eq!(check_brokers(&image, name, value), Ok(()));
            let why = refusal(&image, &BrokerRegistrationRequest::default());
            assert_eq!(why.is_some_and(|why| why.contains(r#"group "a\nb""#)), is_on, "{name}");
            for (id, is_voter, counts) in [(other, true, true), (other, false, false), (own, true, false)] {
                let members = [Member { id, directory_id: Uuid::ZERO, is_voter, is_live: false }];
                assert_eq!(check_queue_voters(&image, own, &members, &records).is_err(), is_on && counts, "{name}");
            }
            let fenced = BrokerRegistration { broker_id: other, fenced: true, ..Default::default() };
            apply(&mut image, &fenced.into()).unwrap();
            assert_eq!(check_brokers(&image, name, value).is_err(), is_on, "{name}");
            assert_eq!(ignored(&image, own).is_some(), is_on, "{name}");
        }
    }
}
