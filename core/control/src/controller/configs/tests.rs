use corelane_core::base::{PartitionIndex, Uuid};
use corelane_core::config::{Setting, SettingSource, describe_all_brokers};
use corelane_core::metadata::{BrokerRegistration, ELR_VERSION, Partition, apply};
use corelane_core::protocol::records::{ClearElrRecord, RegisterControllerRecord};

use super::*;
use crate::controller::activation::tests::controller_config;

const SET: fn(&str) -> ConfigOperation<'_> = |value| ConfigOperation::Set(Some(value));

fn resource(kind: ConfigResourceKind, name: &str) -> ConfigResource {
    ConfigResource { kind, name: name.to_owned() }
}

fn topic(name: &str) -> ConfigResource {
    resource(ConfigResourceKind::TOPIC, name)
}

fn applied(image: &MetadataImage, records: &[MetadataRecord]) -> MetadataImage {
    let mut next = image.clone();
    for record in records {
        apply(&mut next, record).unwrap();
    }
    next
}

/// The topic `orders` with one setting.
fn image() -> MetadataImage {
    let id = Uuid([1; 16]);
    let config = |name: &str, value: &str| MetadataRecord::config(&topic("orders"), name, Some(value));
    let records = [
        MetadataRecord::topic("orders", id),
        MetadataRecord::partition(id, PartitionIndex(0), Partition::default()),
        config("segment.bytes", "2000000"),
        // A setting that another broker stored.
        config("retention.bytes", "5"),
    ];
    applied(&MetadataImage::default(), &records)
}

fn alteration<'a>(
    resource: ConfigResource,
    incremental: bool,
    operations: &[(&'a str, ConfigOperation<'a>)],
) -> ConfigAlteration<'a> {
    ConfigAlteration { resource, operations: operations.to_vec(), incremental }
}

/// The settings of the resource after one alteration of it.
fn altered(
    resource: &ConfigResource,
    incremental: bool,
    operations: &[(&str, ConfigOperation<'_>)],
) -> Result<Vec<(String, String)>, ErrorCode> {
    let image = image();
    let wanted = [alteration(resource.clone(), incremental, operations)];
    let Decision { records, answers } = alter_configs(&image, &wanted, &BrokerConfig::default());
    match answers.as_slice() {
        [Ok(())] => {}
        [Err(error)] => {
            assert!(records.is_empty(), "what is refused changes nothing");
            return Err(error.code);
        }
        other => panic!("one answer for one resource, not {other:?}"),
    }
    let next = applied(&image, &records);
    let settings = next.config(resource).map(|settings| (**settings).clone()).unwrap_or_default();
    Ok(settings.into_iter().collect())
}

fn pairs(pairs: &[(&str, &str)]) -> Result<Vec<(String, String)>, ErrorCode> {
    Ok(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
}

#[test]
fn an_increment_changes_what_it_names() {
    let orders = topic("orders");
    let kept = ("retention.bytes", "5");
    assert_eq!(
        altered(&orders, true, &[("flush.messages", SET("1"))]),
        pairs(&[("flush.messages", "1"), kept, ("segment.bytes", "2000000")])
    );
    assert_eq!(altered(&orders, true, &[("segment.bytes", ConfigOperation::Delete)]), pairs(&[kept]));
    // Deleting a setting that is unset, or even unknown, succeeds.
    assert_eq!(
        altered(&orders, true, &[("no.such", ConfigOperation::Delete)]),
        pairs(&[kept, ("segment.bytes", "2000000")])
    );
}

#[test]
fn a_replacement_takes_everything_else_away() {
    assert_eq!(altered(&topic("orders"), false, &[("flush.ms", SET("10"))]), pairs(&[("flush.ms", "10")]));
    assert_eq!(altered(&topic("orders"), false, &[]), pairs(&[]));
}

#[test]
fn lists_are_appended_to_and_subtracted_from() {
    let orders = topic("orders");
    let policy = |operation| altered(&orders, false, &[("cleanup.policy", operation)]);
    assert_eq!(policy(ConfigOperation::Append(Some("delete"))), pairs(&[("cleanup.policy", "delete")]));
    assert_eq!(policy(ConfigOperation::Append(Some("compact"))), pairs(&[("cleanup.policy", "delete,compact")]));
    assert_eq!(
        altered(&orders, true, &[("segment.bytes", ConfigOperation::Append(Some("1")))]),
        Err(ErrorCode::INVALID_CONFIG)
    );
}

#[test]
fn what_is_wrong_is_refused_with_kafkas_code() {
    let orders = topic("orders");
    let broker = |name| resource(ConfigResourceKind::BROKER, name);
    let set = ("segment.bytes", SET("3000000"));
    for (resource, operations, kind) in [
        (topic("none"), vec![set], ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (orders.clone(), vec![("segment.byte", SET("1"))], ErrorCode::INVALID_CONFIG),
        (orders.clone(), vec![("segment.bytes", SET("12x"))], ErrorCode::INVALID_CONFIG),
        (orders.clone(), vec![("segment.bytes", ConfigOperation::Set(None))], ErrorCode::INVALID_REQUEST),
        (orders.clone(), vec![set, set], ErrorCode::INVALID_REQUEST),
        (orders.clone(), vec![("segment.bytes", ConfigOperation::Unknown(7))], ErrorCode::INVALID_REQUEST),
        // The node has tiered storage off.
        (orders, vec![("remote.storage.enable", SET("true"))], ErrorCode::INVALID_CONFIG),
        (broker("7"), vec![("log.segment.bytes", SET("3000000"))], ErrorCode::INVALID_REQUEST),
        (broker("1"), vec![("num.partitions", SET("3"))], ErrorCode::INVALID_REQUEST),
        (broker(""), vec![("group.consumer.assignment.interval.ms", SET("15001"))], ErrorCode::INVALID_REQUEST),
        (broker("1"), vec![("num.io.threads", SET("0"))], ErrorCode::INVALID_REQUEST),
        (broker(""), vec![("max.connections.per.ip.overrides", SET("a"))], ErrorCode::INVALID_REQUEST),
        (broker(""), vec![("listener.name.plaintext.max.connections", SET("x"))], ErrorCode::INVALID_REQUEST),
        (broker(""), vec![("sasl.jaas.config", SET("x"))], ErrorCode::INVALID_REQUEST),
        (broker("1"), vec![("ssl.keystore.location", SET("/x"))], ErrorCode::INVALID_REQUEST),
        (broker("1"), vec![("listeners", SET("PLAINTEXT://:1"))], ErrorCode::INVALID_REQUEST),
        (broker(""), vec![("listeners", SET("PLAINTEXT://:1"))], ErrorCode::INVALID_REQUEST),
        (resource(ConfigResourceKind::GROUP, ""), vec![], ErrorCode::INVALID_REQUEST),
        (resource(ConfigResourceKind::GROUP, "g"), vec![("consumer.nothing", SET("1"))], ErrorCode::INVALID_CONFIG),
        (resource(ConfigResourceKind(77), "g"), vec![], ErrorCode::INVALID_REQUEST),
    ] {
        assert_eq!(altered(&resource, true, &operations), Err(kind), "{resource:?} {operations:?}");
    }
}

/// As Apache Kafka 4.3.1 accepts and describes them.
#[test]
fn broker_settings_that_do_nothing_here_are_stored_and_described() {
    let all = resource(ConfigResourceKind::BROKER, "");
    let set = [
        ("background.threads", "12"),
        ("confluent.balancer.enable", "true"),
        ("leader.replication.throttled.rate", "1000"),
        ("listener.name.plaintext.max.connections", "5"),
        ("log.cleaner.min.cleanable.ratio", ".5"),
        ("num.io.threads", "10"),
        ("unclean.leader.election.enable", "true"),
    ];
    let operations: Vec<_> = set.iter().map(|(name, value)| (*name, SET(value))).collect();
    let stored = altered(&all, true, &operations);
    assert_eq!(stored, pairs(&set));
    let broker = BrokerConfig::default().with_dynamic(&ConfigOverrides::new(), &stored.unwrap().into_iter().collect());
    let rows = describe_all_brokers(&broker, None);
    let mut described: Vec<(&str, Option<&str>)> =
        rows.iter().map(|row| (row.name.as_str(), row.value.as_deref())).collect();
    described.sort_unstable();
    let expected = set.map(|(name, value)| match name {
        "confluent.balancer.enable" => (name, None),
        "log.cleaner.min.cleanable.ratio" => (name, Some("0.5")),
        _ => (name, Some(value)),
    });
    assert_eq!(described, expected);
}

#[test]
fn a_resource_that_is_named_twice_is_refused_both_times_and_others_pass() {
    let image = image();
    let set = |name: &str| alteration(topic(name), true, &[("flush.ms", SET("10"))]);
    let broker = alteration(resource(ConfigResourceKind::BROKER, ""), true, &[("log.flush.interval.ms", SET("10"))]);
    let wanted = [set("orders"), broker, set("orders")];
    let Decision { records, answers } = alter_configs(&image, &wanted, &BrokerConfig::default());
    let kinds: Vec<_> = answers.iter().map(|answer| answer.as_ref().err().map(|error| error.code)).collect();
    assert_eq!(kinds, [Some(ErrorCode::INVALID_REQUEST), None, Some(ErrorCode::INVALID_REQUEST)]);
    assert_eq!(records.len(), 1);
}

#[test]
fn what_is_set_at_run_time_is_stronger_than_the_file_and_weaker_than_the_topic() {
    let file = Setting {
        name: "log.segment.bytes".to_owned(),
        value: "2000000".to_owned(),
        location: SettingSource::BuiltIn,
        resolution: None,
    };
    let (fixed, _) = BrokerConfig::from_settings(&[file]).unwrap();
    let set = |value: &str| ConfigOverrides::from([("log.segment.bytes".to_owned(), value.to_owned())]);
    let none = ConfigOverrides::new();
    for (own, of_all, expected) in
        [(&none, &none, "2000000"), (&none, &set("3000000"), "3000000"), (&set("4000000"), &set("3000000"), "4000000")]
    {
        assert_eq!(fixed.with_dynamic(own, of_all).value("log.segment.bytes"), Some(expected));
    }
    let changed = fixed.with_dynamic(&ConfigOverrides::from([("num.partitions".to_owned(), "9".to_owned())]), &none);
    assert_eq!(changed.value("num.partitions"), Some("1"), "what cannot change at run time does not");
}

/// The records of one change under controller 1, with broker 2, controller 3, and ELR at that level.
fn in_cluster(
    elr: i16,
    resource: &ConfigResource,
    name: &str,
    operation: ConfigOperation<'_>,
) -> Result<Vec<MetadataRecord>, ErrorCode> {
    let cluster = [
        BrokerRegistration { broker_id: NodeId(2), ..Default::default() }.into(),
        RegisterControllerRecord { controller_id: NodeId(3), ..Default::default() }.into(),
        MetadataRecord::feature_level(ELR_VERSION, elr),
    ];
    let wanted = [alteration(resource.clone(), true, &[(name, operation)])];
    let decision = alter_configs(&applied(&image(), &cluster), &wanted, &controller_config(""));
    decision.answers[0].as_ref().map_err(|error| error.code)?;
    Ok(decision.records)
}

#[test]
fn every_registered_node_has_settings_of_its_own() {
    let set = |node, name, value| {
        in_cluster(0, &resource(ConfigResourceKind::BROKER, node), name, SET(value)).map(|records| records.len())
    };
    for node in ["", "1", "2", "3"] {
        assert_eq!(set(node, "log.retention.ms", "5"), Ok(1), "{node}");
        assert_eq!(set(node, "log.retention.ms", "x"), Err(ErrorCode::INVALID_REQUEST), "{node}");
    }
    assert_eq!(set("4", "log.retention.ms", "5"), Err(ErrorCode::BROKER_ID_NOT_REGISTERED));
    assert_eq!(set("-4", "log.retention.ms", "5"), Err(ErrorCode::INVALID_REQUEST));
    for (name, value) in [("cordoned.log.dirs", "/a"), ("listeners", "PLAINTEXT://:1")] {
        assert_eq!(set("2", name, value), Ok(1), "a Kafka broker can change {name}");
        assert_eq!(set("1", name, value), Err(ErrorCode::INVALID_REQUEST), "this node cannot change {name}");
    }
}

#[test]
fn a_cluster_stores_topic_settings_that_promise_nothing() {
    let set = |name, value| in_cluster(0, &topic("orders"), name, SET(value)).is_ok();
    assert!(set("remote.copy.lag.ms", "5") && !set("remote.copy.lag.ms", "x"));
    assert!(!set("remote.storage.enable", "true") && !set("max.decompressed.message.bytes", "5"));
}

#[test]
fn eligible_leaders_need_one_minimum_and_are_cleared_when_it_changes() {
    const NAME: &str = "min.insync.replicas";
    let (all, one) = (resource(ConfigResourceKind::BROKER, ""), resource(ConfigResourceKind::BROKER, "2"));
    for (resource, cleared) in [(&all, ""), (&topic("orders"), "orders")] {
        let set = MetadataRecord::config(resource, NAME, Some("2"));
        assert_eq!(in_cluster(0, resource, NAME, SET("2")), Ok(vec![set.clone()]));
        let clear = ClearElrRecord { topic_name: cleared.into() }.into();
        assert_eq!(in_cluster(1, resource, NAME, SET("2")), Ok(vec![set, clear]));
    }
    assert_eq!(in_cluster(1, &topic("orders"), NAME, ConfigOperation::Delete), Ok(Vec::new()));
    for (resource, operation) in [(&all, ConfigOperation::Delete), (&one, ConfigOperation::Delete), (&one, SET("2"))] {
        assert_eq!(in_cluster(0, resource, NAME, operation).map(|records| records.len()), Ok(1));
        assert_eq!(in_cluster(1, resource, NAME, operation), Err(ErrorCode::INVALID_CONFIG));
    }
}
