//! The rules for a topic's settings of tiered storage (KIP-405, KIP-950).

use super::broker::BrokerConfig;
use super::topic::{TopicConfig, TopicOverrides, effective};
use crate::metadata::is_internal_topic;
use crate::remote::METADATA_TOPIC;

/// The value of a local retention that means "as the total".
const AS_TOTAL: i64 = -2;
const UNLIMITED: i64 = -1;

/// Why the settings of a topic do not fit tiered storage. Each text begins with Kafka's wording, which programs match.
/// A `unit` is `bytes` or `ms`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTiering {
    #[error(
        "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage. \
         Set remote.log.storage.system.enable=true on all brokers and controllers, and restart them."
    )]
    SwitchedOff,
    #[error(
        "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list."
    )]
    Compacted,
    #[error(
        "Invalid value -1 for configuration local.retention.{unit}: Value must not be -1 as retention.{unit} value is \
         set as {total}."
    )]
    LocalUnlimited { unit: &'static str, total: i64 },
    #[error(
        "Invalid value {local} for configuration local.retention.{unit}: Value must not be more than retention.{unit} \
         property value: {total}"
    )]
    LocalAboveTotal { unit: &'static str, local: i64, total: i64 },
    #[error(
        "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and `retention.{unit}` must be \
         set to the identical value because there will be no more logs copied to the remote storage."
    )]
    LocalWithoutCopies { unit: &'static str },
    #[error(
        "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and \
         turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to \
         disable remote storage and delete all remote data, please set \
         `remote.storage.enable=false,remote.log.delete.on.disable=true`."
    )]
    KeepsRemoteRecords,
}

impl InvalidTiering {
    /// The broker setting to blame if the defaults of topics fail [`check_local_retention`].
    pub(super) fn broker_setting(&self) -> &'static str {
        match self {
            Self::LocalUnlimited { unit: "bytes", .. } | Self::LocalAboveTotal { unit: "bytes", .. } => {
                "log.local.retention.bytes"
            }
            _ => "log.local.retention.ms",
        }
    }
}

/// Whether `remote.storage.enable` acts on the topic. Brokers must be able to read their own topics without the store.
#[must_use]
pub fn can_be_tiered(topic: &str) -> bool {
    !is_internal_topic(topic) && topic != METADATA_TOPIC
}

/// Checks the overrides that are to replace those of `before`, which are empty for a new topic. `node` is the
/// controller's.
///
/// # Errors
/// The first rule that they break, in Kafka's order.
pub fn validate_tiering(
    node: &BrokerConfig,
    before: &TopicOverrides,
    after: &TopicOverrides,
) -> Result<(), InvalidTiering> {
    let is_set =
        |overrides: &TopicOverrides, name: &str| effective(node, overrides, name).is_some_and(|it| it == "true");
    let was_tiered = is_set(before, "remote.storage.enable");
    if !is_set(after, "remote.storage.enable") {
        let is_allowed = !was_tiered || is_set(after, "remote.log.delete.on.disable");
        return if is_allowed { Ok(()) } else { Err(InvalidTiering::KeepsRemoteRecords) };
    }
    // Kafka refuses every change of a tiered topic then, even the throttle of a move.
    if !was_tiered && !node.allows_tiering() {
        return Err(InvalidTiering::SwitchedOff);
    }
    let config = TopicConfig::resolve(node, after);
    if config.cleanup_compact {
        return Err(InvalidTiering::Compacted);
    }
    check_local_retention(&config)?;
    match retentions(&config).into_iter().find(|(_, local, total)| *local != AS_TOTAL && local != total) {
        Some((unit, ..)) if config.is_copy_disabled => Err(InvalidTiering::LocalWithoutCopies { unit }),
        _ => Ok(()),
    }
}

/// Local retention may not exceed the total.
pub(super) fn check_local_retention(config: &TopicConfig) -> Result<(), InvalidTiering> {
    for (unit, local, total) in retentions(config).into_iter().filter(|(.., total)| *total >= 0) {
        if local == UNLIMITED {
            return Err(InvalidTiering::LocalUnlimited { unit, total });
        }
        if local > total {
            return Err(InvalidTiering::LocalAboveTotal { unit, local, total });
        }
    }
    Ok(())
}

/// The unit, the local retention and the total one.
fn retentions(config: &TopicConfig) -> [(&'static str, i64, i64); 2] {
    [
        ("bytes", config.local_retention_bytes, config.retention_bytes),
        ("ms", config.local_retention_ms, config.retention_ms),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::parse_properties;

    const TIERED: &str = "remote.storage.enable=true";

    fn check(node: &str, before: &str, after: &str) -> Result<(), InvalidTiering> {
        let settings = |text: &str| parse_properties("test", &text.replace(' ', "\n")).unwrap();
        let overrides = |text: &str| settings(text).into_iter().map(|it| (it.name, it.value)).collect();
        validate_tiering(
            &BrokerConfig::from_settings(&settings(node)).unwrap().0,
            &overrides(before),
            &overrides(after),
        )
    }

    #[test]
    fn a_tiered_topic_follows_kafkas_rules() {
        use InvalidTiering::{Compacted, LocalAboveTotal, LocalUnlimited, LocalWithoutCopies};
        let node = "remote.log.storage.system.enable=true rsm.config.storage.root=/store log.retention.hours=1";
        for (more, expected) in [
            ("", Ok(())),
            ("cleanup.policy=", Ok(())),
            ("cleanup.policy=delete,compact", Err(Compacted)),
            ("local.retention.ms=3600000 local.retention.bytes=-1", Ok(())),
            ("local.retention.ms=3600001", Err(LocalAboveTotal { unit: "ms", local: 3_600_001, total: 3_600_000 })),
            ("local.retention.ms=3600001 retention.ms=-1", Ok(())),
            ("local.retention.ms=-1", Err(LocalUnlimited { unit: "ms", total: 3_600_000 })),
            ("local.retention.bytes=1 retention.bytes=0", Err(LocalAboveTotal { unit: "bytes", local: 1, total: 0 })),
            ("remote.log.copy.disable=true", Ok(())),
            ("remote.log.copy.disable=true local.retention.ms=3600000", Ok(())),
            ("remote.log.copy.disable=true local.retention.ms=5", Err(LocalWithoutCopies { unit: "ms" })),
            ("remote.log.copy.disable=true local.retention.bytes=5", Err(LocalWithoutCopies { unit: "bytes" })),
        ] {
            assert_eq!(check(node, "", &format!("{TIERED} {more}")), expected, "{more}");
            assert_eq!(check(node, "", more), Ok(()), "a topic that is not tiered may have {more}");
        }
    }

    #[test]
    fn tiering_begins_with_the_switch_and_ends_with_consent() {
        assert_eq!(check("", "", "remote.storage.enable=TRUE"), Err(InvalidTiering::SwitchedOff));
        assert_eq!(check("", TIERED, &format!("{TIERED} retention.ms=5")), Ok(()));
        for after in ["", "remote.storage.enable=false"] {
            assert_eq!(check("", TIERED, after), Err(InvalidTiering::KeepsRemoteRecords));
            assert_eq!(check("", TIERED, &format!("{after} remote.log.delete.on.disable=true")), Ok(()));
        }
    }
}
