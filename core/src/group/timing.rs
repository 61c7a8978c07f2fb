//! The timeouts and intervals of groups whose assignment the coordinator computes.

use crate::base::Timestamp;
use crate::config::BrokerConfig;
use crate::metadata::{ConfigResource, ConfigResourceKind, MetadataImage};

/// The timing of one group. The names of its settings begin with its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// A member is removed after this long without a heartbeat (`session.timeout.ms`).
    pub session_timeout_ms: u64,
    /// Time between two heartbeats (`heartbeat.interval.ms`).
    pub heartbeat_interval_ms: i32,
    /// Least time between two assignments (`assignment.interval.ms`).
    pub assignment_interval_ms: i64,
}

impl Timing {
    /// The time until the next assignment may be computed, if it is too early now.
    pub(super) fn assignment_wait_ms(self, assigned_at: Timestamp, now: Timestamp) -> Option<i64> {
        let passed_ms = now.0.saturating_sub(assigned_at.0);
        // A clock that was set back does not delay the assignment.
        (0..self.assignment_interval_ms).contains(&passed_ms).then(|| self.assignment_interval_ms - passed_ms)
    }

    /// The interval for a response. A member that waits for a change sends its next heartbeat when that is due.
    pub(super) fn next_heartbeat_ms(self, wait_ms: Option<i64>) -> i32 {
        let wait_ms = wait_ms.and_then(|wait_ms| i32::try_from(wait_ms).ok()).unwrap_or(i32::MAX);
        self.heartbeat_interval_ms.min(wait_ms).max(1)
    }

    /// Replaces each value for whose name `setting` has one.
    fn overridden<'a>(self, setting: impl Fn(&str) -> Option<&'a str>) -> Self {
        fn parsed<T: std::str::FromStr>(text: Option<&str>, default: T) -> T {
            text.and_then(|text| text.trim().parse().ok()).unwrap_or(default)
        }
        Self {
            session_timeout_ms: parsed(setting("session.timeout.ms"), self.session_timeout_ms),
            heartbeat_interval_ms: parsed(setting("heartbeat.interval.ms"), self.heartbeat_interval_ms),
            assignment_interval_ms: parsed(setting("assignment.interval.ms"), self.assignment_interval_ms),
        }
    }
}

/// The broker's timing settings for one kind of group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimingSettings {
    kind: &'static str,
    /// The values for a group without overrides.
    pub default: Timing,
    /// The lower bounds of a group's overrides.
    pub min: Timing,
    /// The upper bounds of a group's overrides.
    pub max: Timing,
}

impl TimingSettings {
    /// Kafka's defaults, which are the same for each kind.
    pub(super) fn new(kind: &'static str) -> Self {
        Self {
            kind,
            default: Timing { session_timeout_ms: 45_000, heartbeat_interval_ms: 5_000, assignment_interval_ms: 1_000 },
            min: Timing { session_timeout_ms: 45_000, heartbeat_interval_ms: 5_000, assignment_interval_ms: 0 },
            max: Timing { session_timeout_ms: 60_000, heartbeat_interval_ms: 15_000, assignment_interval_ms: 15_000 },
        }
    }

    pub(super) fn of(broker: &BrokerConfig, kind: &'static str) -> Self {
        let Self { default, min, max, .. } = Self::new(kind);
        let read =
            |timing: Timing, bound| timing.overridden(|name| broker.value(&format!("group.{kind}.{bound}{name}")));
        Self { kind, default: read(default, ""), min: read(min, "min."), max: read(max, "max.") }
    }

    /// Returns the timing of a group, with its overrides clamped to the broker's bounds.
    #[must_use]
    pub fn of_group(&self, metadata: &MetadataImage, group_id: &str) -> Timing {
        let Self { kind, default, min, max } = self;
        let resource = ConfigResource { kind: ConfigResourceKind::GROUP, name: group_id.to_owned() };
        let Some(overrides) = metadata.config(&resource) else { return *default };
        let own = default.overridden(|name| overrides.get(&format!("{kind}.{name}")).map(String::as_str));
        Timing {
            session_timeout_ms: own.session_timeout_ms.max(min.session_timeout_ms).min(max.session_timeout_ms),
            heartbeat_interval_ms: own
                .heartbeat_interval_ms
                .max(min.heartbeat_interval_ms)
                .min(max.heartbeat_interval_ms),
            assignment_interval_ms: own
                .assignment_interval_ms
                .max(min.assignment_interval_ms)
                .min(max.assignment_interval_ms),
        }
    }
}
