//! The settings that govern the delivery of a share group's records.

use super::dead_letter::Target;
use crate::config::{BrokerConfig, OffsetReset};
use crate::metadata::{ConfigResource, ConfigResourceKind, MetadataImage};

/// The settings of one group, with the broker's defaults and within its bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliverySettings {
    /// `share.record.lock.duration.ms`.
    pub lock_ms: u64,
    /// `share.delivery.count.limit`.
    pub delivery_count_max: i16,
    /// `share.partition.max.record.locks`.
    pub window_offsets: i64,
    /// `share.auto.offset.reset`.
    pub offset_reset: OffsetReset,
    /// `share.isolation.level`.
    pub committed_only: bool,
    /// `share.renew.acknowledge.enable`.
    pub may_renew: bool,
    /// Records that are given up go to a dead-letter topic (KIP-1191).
    pub has_dead_letters: bool,
}

impl DeliverySettings {
    #[must_use]
    pub fn of(broker: &BrokerConfig, metadata: &MetadataImage, group_id: &str) -> Self {
        let overrides = metadata.config(&ConfigResource { kind: ConfigResourceKind::GROUP, name: group_id.to_owned() });
        let text = |name: &str| overrides.and_then(|all| all.get(name)).map_or("", |value| value.trim());
        let number = |name: &str| {
            let of_broker = |bound: &str| broker_number(broker, &format!("group.share.{bound}{name}"));
            match text(&format!("share.{name}")).parse::<i64>() {
                Ok(value) => value.max(of_broker("min.")).min(of_broker("max.")),
                Err(_) => of_broker(""),
            }
        };
        Self {
            lock_ms: number("record.lock.duration.ms").unsigned_abs(),
            delivery_count_max: i16::try_from(number("delivery.count.limit")).unwrap_or(i16::MAX),
            window_offsets: number("partition.max.record.locks"),
            offset_reset: OffsetReset::parse(text("share.auto.offset.reset")).unwrap_or(OffsetReset::Latest),
            committed_only: text("share.isolation.level").eq_ignore_ascii_case("read_committed"),
            may_renew: !text("share.renew.acknowledge.enable").eq_ignore_ascii_case("false"),
            has_dead_letters: Target::of(metadata, group_id).is_some(),
        }
    }
}

/// `group.share.max.share.sessions`.
#[must_use]
pub fn sessions_max(broker: &BrokerConfig) -> usize {
    usize::try_from(broker_number(broker, "group.share.max.share.sessions")).unwrap_or_default()
}

fn broker_number(broker: &BrokerConfig, name: &str) -> i64 {
    broker.value(name).and_then(|text| text.trim().parse().ok()).unwrap_or_default()
}
