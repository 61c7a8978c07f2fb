//! The group settings for order by key, back-off and delay, and the nodes that would ignore them.
//!
//! Kafka delivers without them, and leaves them out of its snapshots of the metadata.

use super::definition::find;
use super::group_table::{GROUP, GroupOverrides};
use crate::base::NodeId;
use crate::metadata::{ConfigResourceKind, MetadataImage, SupportedFeature, quoted};

pub const PREFIX: &str = "corelane.share.";
pub const DELAY: &str = "corelane.share.delivery.delay.ms";
pub const ORDER: &str = "corelane.share.order";
pub const TAKEOVER: &str = "corelane.share.order.takeover.ms";
pub const BACKOFF_MAX: &str = "corelane.share.retry.backoff.max.ms";
pub const BACKOFF: &str = "corelane.share.retry.backoff.ms";

/// A node with this feature in its registration acts on these settings. No level is ever finalized.
pub const FEATURE: &str = "corelane.queues";

#[must_use]
pub fn feature() -> SupportedFeature {
    SupportedFeature { name: FEATURE.into(), min_supported_version: 0, max_supported_version: 1 }
}

/// The value of a duration, or else its default. [`TAKEOVER`] has no default of its own.
#[must_use]
pub fn duration_ms(overrides: Option<&GroupOverrides>, name: &str) -> Option<u64> {
    let set = overrides.and_then(|all| all.get(name)?.trim().parse().ok());
    set.or_else(|| find(GROUP, name)?.default?.parse().ok())
}

/// Whether this value turns order, back-off or delay on.
#[must_use]
pub fn turns_on(name: &str, value: &str) -> bool {
    match name {
        ORDER => value.trim() == "key",
        BACKOFF | DELAY => value.trim().parse::<u64>().is_ok_and(|ms| ms > 0),
        _ => false,
    }
}

/// Names the first setting that is on, as in `corelane.share.order of group "a"`. It visits all groups with settings.
#[must_use]
pub fn in_use(image: &MetadataImage) -> Option<String> {
    let groups = image.other_configs().filter(|(resource, _)| resource.kind == ConfigResourceKind::GROUP);
    let mut users =
        groups.filter_map(|(group, all)| Some((group, all.iter().find(|(name, value)| turns_on(name, value))?.0)));
    let (group, name) = users.next()?;
    let more = match users.count() {
        0 => String::new(),
        count => format!(" (and such settings of {count} more)"),
    };
    Some(format!("{name} of group {:?}{more}", quoted(&group.name)))
}

/// Whether any group has order by key. It may visit all groups with settings.
#[must_use]
pub fn has_order(image: &MetadataImage) -> bool {
    let mut groups = image.other_configs().filter(|(resource, _)| resource.kind == ConfigResourceKind::GROUP);
    groups.any(|(_, all)| all.get(ORDER).is_some_and(|value| turns_on(ORDER, value)))
}

/// The registered brokers without [`FEATURE`]. A fenced one counts, because it may return without a new registration.
#[must_use]
pub fn unaware_brokers(image: &MetadataImage) -> Vec<NodeId> {
    image.brokers.values().map(|broker| broker.broker_id).filter(|id| !is_aware(image, *id)).collect()
}

/// Whether this broker is registered with [`FEATURE`].
#[must_use]
pub fn is_aware(image: &MetadataImage, id: NodeId) -> bool {
    image.brokers.get(&id).is_some_and(|broker| broker.features.iter().any(|it| it.name == FEATURE))
}

/// The brokers other than `own` that ignore a setting in use, and that setting. Only a controller without [`FEATURE`]
/// admits them. The registration of `own` may still date from its last run.
#[must_use]
pub fn ignored(image: &MetadataImage, own: NodeId) -> Option<(Vec<NodeId>, String)> {
    let mut brokers = unaware_brokers(image);
    brokers.retain(|id| *id != own);
    if brokers.is_empty() { None } else { Some((brokers, in_use(image)?)) }
}
