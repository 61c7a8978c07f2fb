use super::*;
use crate::config::{InvalidBrokerConfig, describe_broker, parse_properties, validate_broker_config};

const ON: &str = "remote.log.storage.system.enable=true\nrsm.config.storage.root=/store\n";

fn read(text: &str) -> Result<(BrokerConfig, Vec<String>), Vec<String>> {
    match BrokerConfig::from_settings(&parse_properties("file", text).unwrap()) {
        Ok((config, notices)) => Ok((config, notices.into_iter().map(|notice| notice.message).collect())),
        Err(errors) => Err(errors.iter().map(ToString::to_string).collect()),
    }
}

#[test]
fn a_single_node_needs_only_the_switch_and_a_directory() {
    let (config, notices) = read(ON).unwrap();
    let remote = config.remote.unwrap();
    assert_eq!((remote.directory(), notices), (Some(Path::new("/store")), Vec::new()));
    let kafkas = MetadataTopicConfig { partitions: 50, replication_factor: 3, min_isr: 2, retention_ms: -1 };
    assert_eq!((remote.metadata_topic, remote.task_interval_ms), (kafkas, 30_000));
    assert_eq!([remote.copy_bytes_per_second, remote.fetch_bytes_per_second, remote.cache_bytes], [None; 3]);
}

#[test]
fn the_plugins_may_have_other_prefixes() {
    let text = format!(
        "{ON}a.storage.root=/other\nb.remote.log.metadata.topic.num.partitions=5\n{STORE_PREFIX}=a.\n\
         {METADATA_PREFIX}=b.\n{STORE_CLASS}={AIVEN_CLASS}"
    );
    let (config, notices) = read(&text).unwrap();
    let remote = config.remote.unwrap();
    assert_eq!((remote.directory(), remote.metadata_topic.partitions), (Some(Path::new("/other")), 5));
    let [notice] = &notices[..] else { panic!("{notices:?}") };
    assert!(notice.starts_with("rsm.config.storage.root has no effect: "), "{notice}");
}

#[test]
fn a_start_is_refused_with_the_line_to_blame() {
    for (name, value) in [
        (STORE_CLASS, "org.apache.kafka.server.log.remote.storage.LocalTieredStorage"),
        (METADATA_CLASS, "a.Manager"),
        ("rlmm.config.remote.log.metadata.topic.num.partitions", "0"),
        ("rlmm.config.remote.log.metadata.topic.retention.ms", "0"),
        ("rsm.config.storage.backend.class", "io.aiven.kafka.tieredstorage.storage.gcs.GcsStorage"),
        ("rsm.config.key.prefix", "${env:UNRESOLVED}"),
        ("log.local.retention.ms", "-1"),
    ] {
        let errors = read(&format!("{ON}{name}={value}")).unwrap_err();
        assert!(errors.len() == 1 && errors[0].starts_with(&format!("file:3: {name}: ")), "{errors:?}");
    }
    let errors = read(&format!("{SWITCH}=true")).unwrap_err();
    assert!(errors[0].starts_with(&format!("file:1: {SWITCH}: rsm.config.storage.root: ")), "{errors:?}");
}

#[test]
fn without_the_switch_or_a_broker_the_settings_only_get_notices() {
    let lines = "rsm.config.a=${env:UNRESOLVED}\nrlmm.config.b=1\nremote.log.storage.manager.class.name=a.Plugin";
    let controller = "process.roles=controller\nnode.id=1\ncontroller.quorum.voters=1@a:9093\n\
                      listeners=CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n\
                      remote.log.storage.system.enable=true";
    for (node, reason) in [("", TIERING_IS_OFF), (controller, BROKERS)] {
        let (config, notices) = read(&format!("{node}\n{lines}")).unwrap();
        assert_eq!((config.remote.is_some(), config.allows_tiering()), (false, node == controller));
        assert_eq!(notices.iter().filter(|notice| notice.ends_with(reason)).count(), 3, "{notices:?}");
    }
}

#[test]
fn quotas_change_at_run_time_and_the_store_does_not() {
    const QUOTA: &str = "remote.log.manager.copy.max.bytes.per.second";
    let (config, _) = read(ON).unwrap();
    assert_eq!(validate_broker_config(&config, QUOTA, "5", true), Ok(()));
    let refused = validate_broker_config(&config, "rsm.config.storage.root", "/b", true);
    assert!(matches!(refused, Err(InvalidBrokerConfig::NeedsRestart(_))), "{refused:?}");
    let stored = [(QUOTA, "5"), ("rsm.config.storage.root", "/b")].map(|(name, value)| (name.into(), value.into()));
    let changed = config.with_dynamic(&BTreeMap::new(), &stored.into());
    let expected = RemoteConfig { copy_bytes_per_second: Some(5), ..config.remote.clone().unwrap() };
    assert_eq!(changed.remote, Some(expected));
    assert_eq!(changed.with_dynamic(&BTreeMap::new(), &BTreeMap::new()).remote, config.remote);
}

#[test]
fn no_value_of_a_plugin_is_described() {
    let (config, _) = read(&format!("{ON}rlmm.config.remote.log.metadata.admin.sasl.jaas.config=hunter2")).unwrap();
    let rows = format!("{:?}", describe_broker(&config, None));
    assert!(rows.contains("rsm.config.storage.root") && !rows.contains("/store") && !rows.contains("hunter2"));
}
