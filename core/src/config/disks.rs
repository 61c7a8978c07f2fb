//! The settings of data directories that can change at run time: cordons (KIP-1066), and the floor of free space.

use super::broker::BrokerConfig;
use super::definition::elements;
use crate::base::NodeId;
use crate::compact::CompactCollect;
use crate::limits::{FLOOR_DEFAULT_BYTES_MAX, FLOOR_DEFAULT_DISK_PARTS};
use crate::metadata::{ConfigResource, ConfigResourceKind, METADATA_VERSION, MetadataImage};

/// The data directories that get no new partitions.
pub const CORDONS_SETTING: &str = "cordoned.log.dirs";
/// The free space below which a data directory refuses producers.
pub const FLOOR_SETTING: &str = "corelane.log.dir.min.free.bytes";
/// The first `metadata.version` in which controllers know cordons.
pub const VERSION_WITH_CORDONS: i16 = 30;

const ALL: &str = "*";

/// A value of `cordoned.log.dirs` that would not act as it reads. The first three begin with Kafka's wording.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCordon {
    #[error("When cordoned.log.dirs is set to *, it must not contain other values")]
    MoreThanAll,
    #[error(
        "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries : {missing}; write * \
         or some of {known}"
    )]
    Unknown { missing: String, known: String },
    #[error(
        "The cordoned.log.dirs configuration value cannot be set because it requires metadata.version >= 4.3-IV0; \
         upgrade that feature first"
    )]
    OldMetadata,
    #[error(
        "only broker {0} can check new paths in its cordoned.log.dirs; send the request to that broker while it runs"
    )]
    Unchecked(NodeId),
}

impl BrokerConfig {
    /// Whether each of `log_dirs` is cordoned. A stored cordon may also name a directory that is gone since.
    pub fn cordons(&self) -> impl Iterator<Item = bool> {
        let value = self.set(CORDONS_SETTING).unwrap_or_default();
        self.log_dirs.iter().map(move |path| elements(value).any(|named| named == ALL || named == path))
    }

    /// The floor of free space on a disk of this size; 0 if there is none.
    #[must_use]
    pub fn floor_bytes(&self, disk_bytes: u64) -> u64 {
        floor_bytes(self.set(FLOOR_SETTING).unwrap_or_default(), disk_bytes)
    }
}

/// The floor that a value of [`FLOOR_SETTING`] gives a disk of this size.
#[must_use]
pub fn floor_bytes(value: &str, disk_bytes: u64) -> u64 {
    value.trim().parse().unwrap_or((disk_bytes / FLOOR_DEFAULT_DISK_PARTS).min(FLOOR_DEFAULT_BYTES_MAX))
}

pub(super) fn check_cordons(value: &str, log_dirs: &[String]) -> Result<(), InvalidCordon> {
    if elements(value).any(|named| named == ALL) {
        return if elements(value).all(|named| named == ALL) { Ok(()) } else { Err(InvalidCordon::MoreThanAll) };
    }
    match elements(value).find(|named| log_dirs.iter().all(|path| path != named)) {
        Some(missing) => {
            // An error message must fit into a string of the protocol.
            Err(InvalidCordon::Unknown { missing: format!("{missing:.1000}"), known: log_dirs.join(",") })
        }
        None => Ok(()),
    }
}

/// Checks that the controllers would hear of a cordon.
pub(super) fn check_support(image: &MetadataImage) -> Result<(), InvalidCordon> {
    if (1..VERSION_WITH_CORDONS).contains(&image.feature_level(METADATA_VERSION)) {
        return Err(InvalidCordon::OldMetadata);
    }
    Ok(())
}

/// Checks cordons that their own broker has not seen.
///
/// # Errors
/// They name a path that is not cordoned yet.
pub fn check_unseen_cordons(image: &MetadataImage, broker: NodeId, value: &str) -> Result<(), InvalidCordon> {
    let settings = image.config(&ConfigResource { kind: ConfigResourceKind::BROKER, name: broker.to_string() });
    let stored = settings.and_then(|settings| settings.get(CORDONS_SETTING)).map_or("", String::as_str);
    let stored = elements(stored).collect_set();
    let is_checked = elements(value).all(|named| named == ALL || stored.contains(named));
    if is_checked { Ok(()) } else { Err(InvalidCordon::Unchecked(broker)) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::config::{BROKER, Effect, Setting, validate_broker_config};

    fn read(name: &str, value: &str) -> Option<BrokerConfig> {
        let settings = [Setting::built_in("log.dirs", "/a,/b"), Setting::built_in(name, value)];
        BrokerConfig::from_settings(&settings).ok().map(|(config, _)| config)
    }

    #[test]
    fn cordons_are_the_same_in_a_file_and_at_run_time() {
        let running = read(CORDONS_SETTING, "/a").unwrap();
        for (value, expected) in [
            ("", Some(vec![false, false])),
            (" /b ", Some(vec![false, true])),
            ("/b, /a", Some(vec![true, true])),
            ("*", Some(vec![true, true])),
            ("*,/a", None),
            ("/a,/c", None),
        ] {
            assert_eq!(read(CORDONS_SETTING, value).map(|config| config.cordons().collect()), expected, "{value}");
            let own = BTreeMap::from([(CORDONS_SETTING.to_owned(), value.to_owned())]);
            let changed: Vec<bool> = running.with_dynamic(&own, &BTreeMap::new()).cordons().collect();
            let checked = validate_broker_config(&running, CORDONS_SETTING, value, false);
            assert_eq!(checked.is_ok().then_some(changed), expected, "{value}");
            assert!(validate_broker_config(&running, CORDONS_SETTING, value, true).is_err());
        }
    }

    #[test]
    fn a_value_that_a_file_may_not_have_is_refused_at_run_time() {
        let running = BrokerConfig::default();
        for row in BROKER {
            for value in ["7", "-7", "true", "x"] {
                let is_accepted = validate_broker_config(&running, row.name, value, false).is_ok();
                assert!(!is_accepted || row.effect != Effect::DefaultOnly, "{}={value}", row.name);
                assert!(!is_accepted || read(row.name, value).is_some(), "{}={value}", row.name);
            }
        }
    }

    #[test]
    fn the_default_floor_depends_on_the_disk() {
        for (value, disk, floor) in [("-1", 5_000, 50), ("-1", 1 << 40, 128 << 20), ("0", 5_000, 0), ("7", 5_000, 7)] {
            assert_eq!(read(FLOOR_SETTING, value).unwrap().floor_bytes(disk), floor);
        }
    }
}
