//! The records that a controller writes when it becomes active: the beginning of an empty log, and its registration.

use corelane_core::base::Uuid;
use corelane_core::config::{BrokerConfig, queues};
use corelane_core::failover::announced_feature;
use corelane_core::metadata::{
    ELR_VERSION, Endpoint, KRAFT_VERSION, METADATA_VERSION, MetadataImage, MetadataRecord, SupportedFeature,
    bootstrap_records, healing, operations, scram_record,
};

use super::diverged;
use super::features::{controller_features, served_levels};
use super::log_reports;
use super::min_isr::elr_start_records;
use super::registration::controller_record;

/// The first records of an empty metadata log, which must be one batch. A log that has begun gets no levels, so an
/// upgrade of Corelane finalizes nothing.
///
/// `formatted` has the levels and users that `format` chose. Features that Corelane does not serve are left out. If the
/// controller cannot write its `metadata.version`, the default levels apply.
#[must_use]
pub fn activation_records(
    image: &MetadataImage,
    formatted: Option<&MetadataImage>,
    config: &BrokerConfig,
) -> Vec<MetadataRecord> {
    if image.feature_level(METADATA_VERSION) > 0 {
        // This node may have been active with Kafka, or before an upgrade. Its new registration would hide that.
        return Vec::from_iter(diverged::expiry(image));
    }
    let mut records = formatted.and_then(chosen_levels).unwrap_or_else(default_levels);
    if !config.takes_members() {
        // A single node has no replica that could be eligible. With ELR it would only lose its own
        // `min.insync.replicas`.
        records.retain(|record| *record != MetadataRecord::feature_level(ELR_VERSION, 1));
    }
    let users = formatted.into_iter().flat_map(MetadataImage::scram_credentials);
    records.extend(users.map(|(name, mechanism, credential)| scram_record(name, mechanism, credential)));
    if records.contains(&MetadataRecord::feature_level(ELR_VERSION, 1)) {
        records.extend(elr_start_records(image, config));
    }
    records
}

fn default_levels() -> Vec<MetadataRecord> {
    let mut records = bootstrap_records();
    // Kafka's order: `metadata.version`, then the others by name.
    records.insert(1, MetadataRecord::feature_level(ELR_VERSION, 1));
    records
}

/// The served ones of the formatted levels; `None` if the `metadata.version` is not among them.
fn chosen_levels(formatted: &MetadataImage) -> Option<Vec<MetadataRecord>> {
    let version = formatted.feature_level(METADATA_VERSION);
    served_levels(METADATA_VERSION).filter(|levels| levels.contains(&version))?;
    let others =
        formatted.features.iter().filter(|(name, _)| ![METADATA_VERSION, KRAFT_VERSION].contains(&name.as_str()));
    let others = others.filter_map(|(name, level)| Some((name.as_str(), *level.min(served_levels(name)?.end()))));
    let levels = [(METADATA_VERSION, version)].into_iter().chain(others);
    Some(levels.map(|(name, level)| MetadataRecord::feature_level(name, level)).collect())
}

/// The registration of this node's controller.
///
/// It lists the levels that `image` has finalized even if they are not served, since the controller runs with them.
#[must_use]
pub fn controller_registration(
    image: &MetadataImage,
    config: &BrokerConfig,
    incarnation_id: Uuid,
    endpoints: Vec<Endpoint>,
) -> MetadataRecord {
    let inherited = image.features.iter().filter(|(name, _)| served_levels(name).is_none());
    let inherited = inherited.map(|(name, level)| SupportedFeature {
        name: name.clone().into(),
        min_supported_version: 0,
        max_supported_version: *level,
    });
    let announced = announced_feature(config).into_iter().chain(log_reports::announced_feature(config));
    let announced = announced.chain(config.takes_members().then(operations::feature));
    let announced = announced.chain(config.takes_members().then(queues::feature));
    let announced = announced.chain(config.takes_members().then(healing::feature));
    let announced = announced.chain(config.takes_members().then(super::protection::feature));
    let features = controller_features().into_iter().chain(inherited).chain(announced).collect();
    controller_record(config.node_id, incarnation_id, endpoints, features).into()
}

#[cfg(test)]
pub(super) mod tests {
    use corelane_core::config::parse_properties;
    use corelane_core::metadata::{ConfigResource, ConfigResourceKind, apply};
    use corelane_core::protocol::records::UserScramCredentialRecord;

    use super::*;

    /// The settings of controller 1 of a cluster, with `further` lines.
    pub(in crate::controller) fn controller_config(further: &str) -> BrokerConfig {
        let text = format!(
            "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://localhost:9093\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=localhost:9093\n{further}"
        );
        BrokerConfig::from_settings(&parse_properties("f", &text).unwrap()).unwrap().0
    }

    fn image_of(records: &[MetadataRecord]) -> MetadataImage {
        let mut image = MetadataImage::default();
        records.iter().for_each(|record| apply(&mut image, record).unwrap());
        image
    }

    fn levels(levels: &[(&str, i16)]) -> Vec<MetadataRecord> {
        levels.iter().map(|(name, level)| MetadataRecord::feature_level(name, *level)).collect()
    }

    fn minimum(value: &str) -> Vec<MetadataRecord> {
        let cluster = ConfigResource { kind: ConfigResourceKind::BROKER, name: String::new() };
        vec![MetadataRecord::config(&cluster, "min.insync.replicas", Some(value))]
    }

    #[test]
    fn only_a_new_cluster_gets_eligible_leaders() {
        let (empty, cluster) = (MetadataImage::default(), controller_config("min.insync.replicas=2"));
        let others =
            levels(&[("group.version", 1), ("share.version", 1), ("streams.version", 1), ("transaction.version", 2)]);
        let single = [levels(&[(METADATA_VERSION, 30)]), others.clone()].concat();
        assert_eq!(activation_records(&empty, None, &BrokerConfig::default()), single);
        let all = [levels(&[(METADATA_VERSION, 30), (ELR_VERSION, 1)]), others].concat();
        for formatted in [None, Some(&empty)] {
            assert_eq!(activation_records(&empty, formatted, &cluster), [all.clone(), minimum("2")].concat());
        }
        assert_eq!(activation_records(&image_of(&single), Some(&image_of(&all)), &cluster), []);
    }

    #[test]
    fn the_choices_of_format_hold_as_far_as_they_are_served() {
        let user = UserScramCredentialRecord { name: "ann".into(), mechanism: 1, ..Default::default() };
        let user = vec![MetadataRecord::from(user)];
        let activated = |chosen: &[(&str, i16)], config: &BrokerConfig| {
            let formatted = image_of(&[levels(chosen), user.clone()].concat());
            activation_records(&MetadataImage::default(), Some(&formatted), config)
        };
        let (single, cluster) = (BrokerConfig::default(), controller_config(""));
        let newest = [(METADATA_VERSION, 33), (ELR_VERSION, 1), ("share.version", 2), ("later.version", 1)];
        assert_eq!(activated(&newest, &cluster), [levels(&newest[..3]), user.clone(), minimum("1")].concat());
        assert_eq!(activated(&newest, &single), [levels(&[newest[0], newest[2]]), user.clone()].concat());
        let few = [(METADATA_VERSION, 30), ("transaction.version", 1)];
        assert_eq!(activated(&few, &cluster), [levels(&few), user.clone()].concat());
        assert_eq!(activated(&[(METADATA_VERSION, 21)], &single), [bootstrap_records(), user.clone()].concat());
    }
}
