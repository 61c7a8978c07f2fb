//! The settings that govern the delivery of a share group's records.

use corelane_core::config::queues::{self, BACKOFF, BACKOFF_MAX, DELAY, ORDER, TAKEOVER};
use corelane_core::config::{BrokerConfig, OffsetReset};
use corelane_core::metadata::{ConfigResource, ConfigResourceKind, MetadataImage};

use super::dead_letter::Target;

/// The settings of one group, with the broker's defaults and within its bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliverySettings {
    /// `share.record.lock.duration.ms`.
    pub lock_ms: u64,
    /// `share.delivery.count.limit`.
    pub delivery_count_max: i16,
    /// `share.partition.max.record.locks`.
    pub locks_max: i64,
    /// `share.auto.offset.reset`.
    pub offset_reset: OffsetReset,
    /// `share.isolation.level`.
    pub committed_only: bool,
    /// `share.renew.acknowledge.enable`.
    pub may_renew: bool,
    /// Records that are given up go to a dead-letter topic (KIP-1191).
    pub has_dead_letters: bool,
    /// `corelane.share.order` is `key`.
    pub is_ordered: bool,
    /// `corelane.share.order.takeover.ms`.
    pub takeover_ms: u64,
    /// `corelane.share.retry.backoff.ms`; 0 is off.
    pub backoff_ms: u64,
    /// `corelane.share.retry.backoff.max.ms`.
    pub backoff_ms_max: u64,
    /// `corelane.share.delivery.delay.ms`.
    pub delay_ms: u64,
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
        let duration_ms = |name| queues::duration_ms(overrides.map(|all| &**all), name);
        let lock_ms = number("record.lock.duration.ms").unsigned_abs();
        Self {
            lock_ms,
            delivery_count_max: i16::try_from(number("delivery.count.limit")).unwrap_or(i16::MAX),
            locks_max: number("partition.max.record.locks"),
            offset_reset: OffsetReset::of_stored(text("share.auto.offset.reset")),
            committed_only: text("share.isolation.level").eq_ignore_ascii_case("read_committed"),
            may_renew: !text("share.renew.acknowledge.enable").eq_ignore_ascii_case("false"),
            has_dead_letters: Target::of(metadata, group_id).is_some(),
            is_ordered: queues::turns_on(ORDER, text(ORDER)),
            takeover_ms: duration_ms(TAKEOVER).unwrap_or(lock_ms),
            backoff_ms: duration_ms(BACKOFF).unwrap_or_default(),
            backoff_ms_max: duration_ms(BACKOFF_MAX).unwrap_or_default(),
            delay_ms: duration_ms(DELAY).unwrap_or_default(),
        }
    }

    /// Whether records wait in the window by design. Its limit then counts open records, and not offsets.
    #[must_use]
    pub fn counts_open_records(&self) -> bool {
        self.is_ordered || self.backoff_ms > 0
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
