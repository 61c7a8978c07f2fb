//! Tests of the tables, of Kafka's stock file, and of settings that prevent a start.

use super::definition::find;
use super::*;
use crate::base::NodeId;
use crate::log::{CompactionRules, RetentionRules};
use crate::record::{AppendRules, Codec, Compression, CompressionRule};

fn settings(text: &str) -> Vec<Setting> {
    parse_properties("server.properties", text).unwrap()
}

fn broker(text: &str) -> (BrokerConfig, Vec<String>) {
    let (config, notices) = BrokerConfig::from_settings(&settings(text)).unwrap();
    (config, notices.iter().map(ToString::to_string).collect())
}

fn errors_of(text: &str) -> Vec<String> {
    match BrokerConfig::from_settings(&settings(text)) {
        Ok(_) => Vec::new(),
        Err(errors) => errors.iter().map(ToString::to_string).collect(),
    }
}

fn overrides(pairs: &[(&str, &str)]) -> TopicOverrides {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn every_row_is_in_order_and_its_default_is_valid() {
    for (table, rows) in [(TOPIC, 38 + 1), (GROUP, 27 + 5), (CLIENT_METRICS, 3), (BROKER, 379 + 40)] {
        assert_eq!(table.len(), rows);
        assert!(table.windows(2).all(|pair| pair[0].name < pair[1].name));
        for row in table {
            assert_eq!(find(table, row.name), Some(row));
            if let Some(default) = row.default {
                assert_eq!(row.check(default).as_deref(), Ok(default), "{}", row.name);
            }
            let is_numeric = matches!(
                row.kind,
                ConfigType::Int | ConfigType::Short | ConfigType::Long | ConfigType::Double | ConfigType::Boolean
            );
            assert_eq!(
                row.check("12x").is_err(),
                is_numeric
                    || matches!(
                        row.allowed,
                        Allowed::OneOf(_)
                            | Allowed::OneOfIgnoringCase(_)
                            | Allowed::ThrottledReplicas
                            | Allowed::OffsetReset
                    ),
                "{}",
                row.name
            );
        }
    }
}

#[test]
fn every_topic_configuration_names_existing_broker_settings() {
    for row in TOPIC {
        for name in row.inherits {
            let synonym = find(BROKER, name).unwrap_or_else(|| panic!("{name}"));
            // A topic configuration that acts must not take its value from a broker setting that is refused or idle.
            if row.effect == Effect::Acts {
                assert_eq!(synonym.effect, Effect::Acts, "{name}");
            }
        }
    }
}

#[test]
fn every_broker_setting_can_be_given_at_its_default() {
    for row in BROKER {
        let Some(default) = row.default.filter(|text| !text.is_empty()) else { continue };
        let (_, notices) = broker(&format!("{}={default}", row.name));
        // Nobody logs in on a plain listener.
        let is_of_logins = [super::sasl::OF_SASL, super::oauth::OF_OAUTHBEARER].concat().contains(&row.name)
            || row.name.starts_with("sasl.kerberos.");
        // The console and the registry are off without their addresses.
        let is_of_web = row.name.starts_with("corelane.console.") || row.name.starts_with("corelane.registry.");
        let is_idle = row.effect != Effect::Acts || is_of_logins || is_of_web || remote::needs_switch(row.name);
        assert_eq!(notices.len(), usize::from(is_idle), "{notices:?}");
    }
}

#[test]
fn a_protocol_without_effect_is_named() {
    let line = |protocols: &str| format!("group.coordinator.rebalance.protocols={protocols}");
    let notices = |protocols: &str| broker(&line(protocols)).1;
    assert!(notices("classic,streams").is_empty());
    let [notice] = &notices("classic,share,streams")[..] else { panic!("one notice") };
    assert!(notice.contains(": share in group.coordinator.rebalance.protocols has no effect: "), "{notice}");
}

/// The settings of the file that Apache Kafka 4.3.1 ships.
const STOCK: &str = "\
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";

#[test]
fn the_stock_file_is_accepted_and_what_does_not_act_is_named_once() {
    let (config, notices) = broker(STOCK);
    assert_eq!(config.node_id, NodeId(1));
    assert_eq!(config.log_dir, "/tmp/kraft-combined-logs");
    let text = |listeners: &[Listener]| listeners.iter().map(ToString::to_string).collect::<Vec<_>>();
    assert_eq!(text(&config.listeners), ["PLAINTEXT://:9092"]);
    assert_eq!(text(&config.advertised), ["PLAINTEXT://localhost:9092"]);
    let silent = ["process.roles", "node.id", "num.partitions", "log.dirs", "log.segment.bytes", "socket.request.max"];
    for line in STOCK.lines() {
        let name = line.split('=').next().unwrap();
        let named = notices.iter().filter(|notice| notice.contains(&format!(": {name} has no effect"))).count();
        let acts = find(BROKER, name).unwrap().effect == Effect::Acts;
        assert_eq!(named, usize::from(!acts), "{name}: {notices:#?}");
        assert!(acts || !silent.contains(&name));
    }
    assert!(notices[0].starts_with("server.properties:9: num.network.threads has no effect: "), "{}", notices[0]);
    assert_eq!(notices.len(), 11, "{notices:#?}");
}

#[test]
fn the_stock_file_serves_every_role_with_a_controller() {
    let text = |listeners: &[Listener]| listeners.iter().map(ToString::to_string).collect::<Vec<_>>();
    let (combined, _) = broker(&format!("{STOCK}corelane.controller.listen=true"));
    assert_eq!(text(&combined.advertised), ["PLAINTEXT://localhost:9092", "CONTROLLER://localhost:9093"]);
    let (controller, _) = broker(&STOCK.replace("broker,controller", "controller"));
    assert_eq!(text(&controller.advertised), ["CONTROLLER://localhost:9093"]);
}

#[test]
fn what_cannot_be_accepted_names_its_line_and_the_remedy() {
    for (text, expected) in [
        (
            "num.partitions=many",
            "server.properties:1: num.partitions=many: must be a whole number from 1 to 2147483647",
        ),
        ("num.partitions=0", "server.properties:1: num.partitions=0: must be a whole number of at least 1"),
        (
            "alter.config.policy.class.name=a.Policy",
            "server.properties:1: alter.config.policy.class.name: this version does not implement it; remove the line",
        ),
        (
            "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
            "server.properties:1: authorizer.class.name: this version has no kafka.security.authorizer.AclAuthorizer; set it to org.apache.kafka.metadata.authorizer.StandardAuthorizer, which works with Kafka's ACLs",
        ),
        (
            "max.connections.per.ip.overrides=10.0.0.1:5,10.0.0.2",
            "server.properties:1: max.connections.per.ip.overrides: `10.0.0.2` is not of the form host:count",
        ),
        (
            "host.name=localhost",
            "server.properties:1: host.name: localhost would be ignored; use listeners=PLAINTEXT://host:port instead",
        ),
        (
            "listeners=PLAINTEXT://:9092\nadvertised.port=9093",
            "server.properties:2: advertised.port: 9093 would be ignored; use advertised.listeners=PLAINTEXT://host:port instead",
        ),
        (
            "config.providers=env\nlog.dirs=/data/${env:NAME}",
            "server.properties:2: log.dirs: a placeholder is not resolved here; write the value itself",
        ),
        (
            "controller.quorum.voters=2@b:1",
            "server.properties:1: controller.quorum.voters: it does not name this controller; add 1@host:port, or correct node.id",
        ),
        ("node.id=1\nbroker.id=2", "server.properties:2: broker.id: is 2, but node.id is 1; remove broker.id"),
        (
            "listeners=X://:9092\nlistener.security.protocol.map=X:TLS",
            "server.properties:1: listeners: X://:9092 asks for TLS; the protocols are PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL",
        ),
        (
            "listeners=X://:9092",
            "server.properties:1: listeners: X://:9092 has no protocol; add X:PLAINTEXT to listener.security.protocol.map",
        ),
        (
            "listeners=localhost:9092",
            "server.properties:1: listeners: `localhost:9092` is not of the form NAME://host:port",
        ),
        (
            "advertised.listeners=PLAINTEXT://0.0.0.0:9092",
            "server.properties:1: advertised.listeners: PLAINTEXT://0.0.0.0:9092 is no address that a client can connect to; name this machine's host",
        ),
        (
            "group.coordinator.rebalance.protocols=consumer",
            "server.properties:1: group.coordinator.rebalance.protocols: the classic protocol cannot be disabled; add classic to the list",
        ),
        (
            "group.consumer.session.timeout.ms=30000",
            "server.properties:1: group.consumer.session.timeout.ms: must be from 45000 (group.consumer.min.session.timeout.ms) to 60000 (group.consumer.max.session.timeout.ms)",
        ),
        (
            "group.consumer.max.assignment.interval.ms=5\ngroup.consumer.min.assignment.interval.ms=6",
            "server.properties:1: group.consumer.max.assignment.interval.ms: must be at least group.consumer.min.assignment.interval.ms, which is 6",
        ),
        (
            "group.consumer.max.heartbeat.interval.ms=50000\ngroup.consumer.heartbeat.interval.ms=45000",
            "server.properties:2: group.consumer.heartbeat.interval.ms: must be less than group.consumer.session.timeout.ms, which is 45000",
        ),
    ] {
        assert_eq!(errors_of(text), [expected], "{text}");
    }
    assert_eq!(errors_of("node.id=x\nnum.partitions=x\nlisteners=x").len(), 3, "all errors come at once");
}

#[test]
fn a_name_that_can_do_nothing_here_is_accepted_and_named_with_the_reason() {
    for (line, reason) in [
        ("zookeeper.connect=localhost:2181", "there is no ZooKeeper"),
        ("confluent.balancer.enable=true", "it belongs to another distribution of Kafka"),
        ("max.partition.fetch.bytes=1048576", "it is a client setting"),
        ("inter.broker.protocol.version=3.6", "Kafka 4 no longer has it"),
        ("log.segmnt.bytes=5", "Kafka has no broker setting of this name; did you mean log.segment.bytes?"),
        ("ssl.client.auth=required", "no listener in `listeners` has TLS"),
        ("sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "no listener in `listeners` has SASL"),
        (
            "super.users=User:admin",
            "everybody may do everything without authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("log.preallocate=true", "log files grow as records arrive; their space is not preallocated"),
        ("config.providers=env\nssl.key.password=${env:KEY}", "no listener in `listeners` has TLS"),
        ("port=9092", "Kafka 4 has listeners instead"),
        ("listeners=PLAINTEXT://:9092\nhost.name=localhost", "Kafka 4 has listeners instead"),
    ] {
        let (config, notices) = broker(line);
        let wanted = format!(" has no effect: {reason}");
        assert_eq!(notices.iter().filter(|notice| notice.ends_with(&wanted)).count(), 1, "{line}: {notices:#?}");
        assert_eq!(config.listeners.len(), 1);
    }
    for (bytes, count) in [(0, 0), (8 << 20, 1), (16 << 20, 0)] {
        assert_eq!(broker(&format!("corelane.write.behind.bytes={bytes}")).1.len(), count, "{bytes}");
    }
    let (config, notices) = broker("default.replication.factor=3");
    assert_eq!((config.default_replication_factor, notices.len()), (3, 1), "creating a topic is refused, as by Kafka");
}

#[test]
fn each_append_engine_can_be_chosen() {
    for (value, engine) in [
        ("auto", AppendEngine::Auto),
        ("inline", AppendEngine::Inline),
        ("direct", AppendEngine::Direct),
        ("journal", AppendEngine::Journal),
        ("behind", AppendEngine::Behind),
    ] {
        let (config, notices) = broker(&format!("corelane.append.engine={value}"));
        assert_eq!((config.append_engine, notices.len()), (engine, 0), "{value}");
    }
}

#[test]
fn a_listener_without_a_host_is_advertised_under_the_machines_name() {
    for (text, expected) in [
        ("", "PLAINTEXT://db:9092"),
        ("listeners=PLAINTEXT://:9192", "PLAINTEXT://db:9192"),
        ("listeners=PLAINTEXT://0.0.0.0:9092", "PLAINTEXT://db:9092"),
        ("listeners=PLAINTEXT://[::]:9092", "PLAINTEXT://db:9092"),
        ("advertised.listeners=PLAINTEXT://:9292", "PLAINTEXT://db:9292"),
        ("listeners=PLAINTEXT://127.0.0.1:9092\nadvertised.listeners=PLAINTEXT://:9092", "PLAINTEXT://db:9092"),
        ("listeners=PLAINTEXT://127.0.0.1:9092", "PLAINTEXT://127.0.0.1:9092"),
        ("listeners=PLAINTEXT://:9092\nadvertised.listeners=PLAINTEXT://example.org:1", "PLAINTEXT://example.org:1"),
    ] {
        let (mut config, _) = broker(text);
        assert_eq!(config.advertises_machine(), expected.contains("db"), "{text}");
        config.name_machine("db");
        assert_eq!(config.advertised[0].to_string(), expected, "{text}");
    }
    for everywhere in ["0.0.0.0", "[::]", "::"] {
        assert_eq!(errors_of(&format!("advertised.listeners=PLAINTEXT://{everywhere}:9092")).len(), 1, "{everywhere}");
    }
}

#[test]
fn the_command_line_overrides_the_file_under_the_same_checks() {
    let mut all = settings("num.partitions=2\nnum.partitions=3");
    all.push(parse_override("num.partitions=7").unwrap());
    let (config, notices) = BrokerConfig::from_settings(&all).unwrap();
    assert_eq!(config.num_partitions, 7);
    assert_eq!(notices.len(), 1, "only the repetition within the file is worth a notice: {notices:?}");
    all.push(parse_override("num.partitions=0").unwrap());
    let errors = BrokerConfig::from_settings(&all).unwrap_err();
    assert_eq!(errors[0].to_string(), "--override: num.partitions=0: must be a whole number of at least 1");
}

#[test]
fn a_topic_takes_its_values_from_overrides_then_the_broker_then_kafka() {
    let (plain, _) = broker("");
    let config = TopicConfig::resolve(&plain, &TopicOverrides::new());
    assert_eq!(config.segment_bytes, 1 << 30);
    assert_eq!(config.append_rules(), AppendRules::default());
    assert_eq!(config.segment_ms, 7 * 24 * 3_600_000);
    assert_eq!(config.max_message_bytes, 1_048_588);
    assert_eq!(config.flush_messages, i64::MAX);
    assert_eq!(config.timestamp_after_max_ms, 3_600_000);
    assert_eq!(config.compression, CompressionRule::Producer);
    assert!(!config.is_strict() && config.compaction_rules().is_none());
    assert_eq!(config.retention_rules(), RetentionRules::default());

    let (set, _) = broker(
        "log.roll.hours=2\nlog.segment.bytes=2000000\nmessage.max.bytes=500\nlog.flush.scheduler.interval.ms=9\ncompression.type=zstd\ncompression.zstd.level=7",
    );
    let config = TopicConfig::resolve(&set, &overrides(&[("max.message.bytes", "600"), ("flush.messages", "1")]));
    assert_eq!(config.segment_ms, 7_200_000);
    assert_eq!(config.segment_bytes, 2_000_000);
    assert_eq!(config.max_message_bytes, 600);
    assert_eq!(config.flush_ms, 9);
    assert_eq!(config.compression, CompressionRule::Topic(Compression { codec: Codec::Zstd, level: Some(7) }));
    assert!(config.is_strict());

    let (both, _) =
        broker("log.roll.hours=2\nlog.roll.ms=5\nlog.flush.interval.ms=4\nlog.flush.scheduler.interval.ms=9");
    let config = TopicConfig::resolve(&both, &overrides(&[("internal.segment.bytes", "300")]));
    assert_eq!((config.segment_ms, config.flush_ms, config.segment_bytes), (5, 4, 300));

    let (kept, _) = broker("log.retention.hours=1\nlog.retention.bytes=7\nlog.cleaner.min.cleanable.ratio=0.25");
    let config = TopicConfig::resolve(&kept, &overrides(&[("cleanup.policy", "compact, delete")]));
    let expected = RetentionRules { deletes: true, bytes_max: Some(7), age_max_ms: Some(3_600_000) };
    assert_eq!(config.retention_rules(), expected);
    assert_eq!(
        config.compaction_rules(),
        Some(CompactionRules { dirty_ratio_min: 0.25, ..CompactionRules::default() })
    );
    let ever = overrides(&[("retention.ms", "-1"), ("cleanup.policy", "compact"), ("max.compaction.lag.ms", "9")]);
    let config = TopicConfig::resolve(&plain, &ever);
    let retention = config.retention_rules();
    assert_eq!((retention.deletes, retention.bytes_max, retention.age_max_ms), (false, None, None));
    assert_eq!(config.segment_span_ms(), 9, "what is appended to is not compacted");
}

#[test]
fn topic_configurations_are_checked() {
    for (name, value) in [
        ("segment.bytes", "1048576"),
        ("flush.messages", "1"),
        ("message.timestamp.type", "LogAppendTime"),
        ("compression.gzip.level", "-1"),
        ("retention.ms", "604800000"),
        ("retention.ms", "-1"),
        ("retention.ms", "1000"),
        ("cleanup.policy", "delete"),
        ("cleanup.policy", "compact,delete"),
        ("min.cleanable.dirty.ratio", "0.1"),
        ("preallocate", "False"),
        ("preallocate", "true"),
        ("unclean.leader.election.enable", "true"),
        ("follower.replication.throttled.replicas", "0:1,1:1"),
        ("local.retention.ms", "1000"),
        ("remote.storage.enable", "true"),
        ("cleanup.policy", ""),
        ("internal.segment.bytes", "14"),
    ] {
        assert_eq!(validate_topic_config(name, value), Ok(()), "{name}={value}");
    }
    for (name, value, expected) in [
        (
            "segment.bytes",
            "1048575",
            "Invalid value 1048575 for configuration segment.bytes: Value must be at least 1048576",
        ),
        (
            "segment.bytes",
            "x",
            "Invalid value x for configuration segment.bytes: Not a number of type INT; it must be a whole number from 1048576 to 2147483647",
        ),
        (
            "compression.gzip.level",
            "0",
            "Invalid value 0 for configuration compression.gzip.level: Value must be between 1 and 9 or equal to -1",
        ),
        (
            "compression.type",
            "none",
            "Invalid value none for configuration compression.type: String must be one of: uncompressed, zstd, lz4, snappy, gzip, producer",
        ),
        (
            "remote.copy.lag.ms",
            "5",
            "Configuration remote.copy.lag.ms has no effect in this version; only its default 0 is accepted",
        ),
        (
            "cleanup.policy",
            "compact,",
            "Configuration 'cleanup.policy' values must not be empty. Take the extra comma out.",
        ),
        ("segment.byte", "1", "Unknown topic config name: segment.byte; did you mean segment.bytes?"),
        ("flush", "1", "Unknown topic config name: flush"),
    ] {
        assert_eq!(validate_topic_config(name, value).unwrap_err().to_string(), expected);
    }
}

#[test]
fn what_an_older_version_stored_still_counts() {
    let (plain, _) = broker("");
    let config = TopicConfig::resolve(&plain, &overrides(&[("cleanup.policy", "compact,")]));
    assert!(config.cleanup_compact && !config.cleanup_delete, "its records are not deleted by age");
}

#[test]
fn topic_configurations_that_contradict_each_other_are_refused() {
    let (broker, _) = broker("log.cleaner.max.compaction.lag.ms=10");
    let check =
        |set: &[(&str, &str)]| validate_topic_configs(&broker, &overrides(set)).map_err(|error| error.to_string());
    assert_eq!(check(&[("min.compaction.lag.ms", "10")]), Ok(()));
    assert_eq!(check(&[("min.compaction.lag.ms", "12"), ("max.compaction.lag.ms", "12")]), Ok(()));
    let expected = "Configuration min.compaction.lag.ms is 11, more than max.compaction.lag.ms, which is 10";
    assert_eq!(check(&[("min.compaction.lag.ms", "11")]), Err(expected.to_owned()));
}

/// The expected sources are those that Apache Kafka 4.3.1 reports with the same settings.
#[test]
fn rows_say_where_a_value_comes_from() {
    let (config, _) = broker("log.roll.ms=5000000\nlog.roll.jitter.hours=1\nlog.segment.bytes=3000000");
    let set = overrides(&[("segment.ms", "2000000")]);
    let synonyms_of = |row: &ConfigRow| -> String {
        let text = |s: &ConfigSynonym| format!("{:?} {}={}", s.source, s.name, s.value.as_deref().unwrap_or("null"));
        row.synonyms.iter().map(text).collect::<Vec<_>>().join(", ")
    };
    for (name, value, source, synonyms) in [
        (
            "segment.ms",
            "2000000",
            ConfigSource::Topic,
            "Topic segment.ms=2000000, StaticBroker log.roll.ms=5000000, Default log.roll.hours=168",
        ),
        (
            "segment.bytes",
            "3000000",
            ConfigSource::StaticBroker,
            "StaticBroker log.segment.bytes=3000000, Default log.segment.bytes=1073741824",
        ),
        ("segment.jitter.ms", "3600000", ConfigSource::Default, ""),
        ("retention.ms", "604800000", ConfigSource::Default, ""),
        ("segment.index.bytes", "10485760", ConfigSource::Default, "Default log.index.size.max.bytes=10485760"),
    ] {
        let rows = describe_topic(&config, &set, Some(&[name, "no.such"]));
        let [row] = rows.as_slice() else { panic!("{rows:?}") };
        assert_eq!((row.value.as_deref(), row.source), (Some(value), source), "{name}");
        assert_eq!(synonyms_of(row), synonyms, "{name}");
    }

    let rows = describe_broker(&config, None);
    assert_eq!(rows.len(), BROKER.iter().filter(|row| !row.internal && !row.since_4_4).count());
    let by_name = |name: &str| rows.iter().find(|row| row.name == name).unwrap();
    for (name, value, source, synonyms) in [
        (
            "log.roll.ms",
            Some("5000000"),
            ConfigSource::StaticBroker,
            "StaticBroker log.roll.ms=5000000, Default log.roll.hours=168",
        ),
        ("log.roll.hours", Some("168"), ConfigSource::Default, "Default log.roll.hours=168"),
        ("log.roll.jitter.ms", None, ConfigSource::Default, ""),
        ("node.id", Some("1"), ConfigSource::StaticBroker, "StaticBroker node.id=1"),
        ("broker.id", Some("1"), ConfigSource::StaticBroker, "StaticBroker broker.id=1, Default broker.id=-1"),
        ("ssl.keystore.password", None, ConfigSource::Default, ""),
    ] {
        let row = by_name(name);
        assert_eq!((row.value.as_deref(), row.source), (value, source), "{name}");
        assert_eq!(synonyms_of(row), synonyms, "{name}");
    }
    assert!(by_name("ssl.keystore.password").is_sensitive && !by_name("node.id").is_sensitive);
    assert!(by_name("log.roll.hours").read_only && !by_name("log.roll.ms").read_only);
    assert_eq!(
        describe_group(&config, &GroupOverrides::new(), None).len(),
        GROUP.iter().filter(|row| !row.internal && !row.name.starts_with("corelane.")).count()
    );
}
