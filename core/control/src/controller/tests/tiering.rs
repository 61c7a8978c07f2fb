//! Tiered topics beside brokers that cannot have them, and the topic that lists the remote segments.

use corelane_core::base::{NodeId, Uuid};
use corelane_core::config::queues;
use corelane_core::metadata::{ConfigOverrides, ConfigResource, ConfigResourceKind, MetadataRecord, SupportedFeature};
use corelane_core::protocol::messages::BrokerHeartbeatRequest;
use corelane_core::protocol::{ApiError, ErrorCode};
use corelane_core::remote::METADATA_TOPIC;

use super::{World, directory};
use crate::controller::tiering::{self, TOPIC_SETTING};
use crate::controller::{
    ConfigAlteration, ConfigOperation, NewPartitions, NewTopic, TopicDefaults, TopicToDelete, alter_configs,
    create_partitions, create_topics, delete_topics, floor_mark,
};

impl World {
    /// The broker runs Corelane from now on. The others run Kafka.
    pub(super) fn set_tiering(&mut self, id: i32, is_on: bool) {
        let mut broker = self.broker(id).clone();
        broker.features.retain(|it| it.name != tiering::FEATURE);
        broker.features.push(if is_on { tiering::feature() } else { queues::feature() });
        self.write(vec![broker.into()]);
    }

    /// Creates one partition on brokers 1 and 2.
    fn create(&mut self, name: &str, configs: &[(&str, &str)]) -> Result<(), ApiError> {
        let configs = configs.iter().map(|(name, value)| (*name, Some(*value))).collect();
        let assignments = vec![(0, vec![1, 2])];
        let topic = NewTopic { name, partition_count: -1, replication_factor: -1, assignments, configs };
        let defaults = TopicDefaults { partition_count: 1, replication_factor: 1 };
        let bits = u128::MAX / 3 - name.len() as u128;
        let mut decision = create_topics(&self.image, &[], &[topic], defaults, &|_| Ok(()), &mut || bits);
        self.write(decision.records);
        decision.answers.remove(0).1.map(drop)
    }

    fn grow(&mut self, name: &str, partition_count: i32, assignments: Option<Vec<Vec<i32>>>) -> Result<(), ApiError> {
        let wanted = NewPartitions { name, partition_count, assignments };
        let mut decision = create_partitions(&self.image, &[], &[wanted], &mut || 7);
        self.write(decision.records);
        decision.answers.remove(0).1
    }
}

fn names_remedy_for_4(refused: Result<(), ApiError>, code: ErrorCode) {
    let error = refused.unwrap_err();
    assert_eq!(error.code, code);
    assert!(error.message.contains("Broker 4 has") && error.message.contains("system.enable=true"), "{error:?}");
}

#[test]
fn tiering_is_turned_on_only_if_every_corelane_broker_has_it() {
    let mut world = World::serving(true);
    world.set_tiering(1, true);
    world.set_tiering(4, false);
    world.fence(4);
    names_remedy_for_4(world.create("new", &[(TOPIC_SETTING, " TRUE")]), ErrorCode::INVALID_CONFIG);
    assert_eq!(world.create("plain", &[(TOPIC_SETTING, "false")]), Ok(()));
    let [off, on] = ["false", "true"].map(|value| ConfigOverrides::from([(TOPIC_SETTING.into(), value.into())]));
    let change = |before, after| tiering::check_change(&world.image, &world.config, "t", before, after);
    names_remedy_for_4(change(&off, &on), ErrorCode::INVALID_CONFIG);
    assert_eq!(change(&on, &on), Ok(()));
    world.set_tiering(4, true);
    assert_eq!(world.create("new", &[(TOPIC_SETTING, "true")]), Ok(()));
    assert!(world.create(METADATA_TOPIC, &[(TOPIC_SETTING, "true")]).is_err());
}

#[test]
fn tiering_is_turned_off_only_if_every_replica_fetches_what_it_lacks() {
    let [off, on] = ["false", "true"].map(|value| ConfigOverrides::from([(TOPIC_SETTING.into(), value.into())]));
    let turn_off = |world: &World| tiering::check_change(&world.image, &world.config, "t", &on, &off);
    let is_refused_for_3 = |world: &World| turn_off(world).is_err_and(|error| error.message.starts_with("Broker 3 "));
    let mut world = World::serving(true);
    world.set_tiering(1, true);
    world.set_tiering(2, true);
    assert!(is_refused_for_3(&world), "it runs Kafka");
    world.set_tiering(3, false);
    assert!(is_refused_for_3(&world), "it has tiered storage off");
    let mut older = world.broker(3).clone();
    older.features.push(SupportedFeature { max_supported_version: 1, ..tiering::feature() });
    world.write(vec![older.into()]);
    assert!(is_refused_for_3(&world), "it runs an older release");
    world.set_tiering(3, true);
    assert_eq!(turn_off(&world), Ok(()), "broker 4 has no replica");
}

#[test]
fn a_broker_without_tiering_gets_no_new_tiered_replica() {
    let mut world = World::serving(true);
    world.set(TOPIC_SETTING, "true");
    world.set_tiering(4, false);
    world.grow("t", 9, None).unwrap();
    assert!((0..9).all(|index| !world.partition(index).replicas.contains(&NodeId(4))));
    names_remedy_for_4(world.grow("t", 10, Some(vec![vec![1, 2, 4]])), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    assert_eq!(world.reassign(Some(&[1, 2, 4])), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    world.set_tiering(3, false);
    assert!(world.grow("t", 10, None).unwrap_err().message.contains("Broker 3 has tiered storage off"));
    assert_eq!(world.reassign(Some(&[3, 2, 1])), ErrorCode::NONE, "it has that replica already");
    world.set(TOPIC_SETTING, "false");
    assert_eq!(world.reassign(Some(&[1, 2, 4])), ErrorCode::NONE);
}

#[test]
fn the_list_of_remote_segments_is_kept_while_a_topic_is_tiered() {
    let mut world = World::serving(true);
    world.create(METADATA_TOPIC, &[("retention.ms", "9000000000")]).unwrap();
    assert_eq!(world.grow(METADATA_TOPIC, 2, None).unwrap_err().code, ErrorCode::INVALID_PARTITIONS);
    let resource = ConfigResource { kind: ConfigResourceKind::TOPIC, name: METADATA_TOPIC.to_owned() };
    for is_tiered in [false, true] {
        world.set(TOPIC_SETTING, &is_tiered.to_string());
        for (name, value, loses) in [
            ("retention.ms", Some("-1"), false),
            ("retention.ms", Some("9000000001"), false),
            ("retention.ms", Some("8999999999"), true),
            ("retention.ms", None, true),
            ("retention.bytes", Some("1"), true),
            ("cleanup.policy", Some("compact"), true),
            ("min.insync.replicas", Some("2"), false),
        ] {
            let operations = vec![(name, value.map_or(ConfigOperation::Delete, |_| ConfigOperation::Set(value)))];
            let wanted = ConfigAlteration { resource: resource.clone(), operations, incremental: true };
            let answer = alter_configs(&world.image, &[wanted], &world.config).answers.remove(0);
            assert_eq!(answer.is_err(), is_tiered && loses, "{name} {value:?}: {answer:?}");
        }
        let id = world.image.topic_id(METADATA_TOPIC).unwrap();
        for unwanted in [TopicToDelete { name: Some(METADATA_TOPIC), id: Uuid::ZERO }, TopicToDelete { name: None, id }]
        {
            let decision = delete_topics(&world.image, &[unwanted]);
            assert_eq!([decision.records.is_empty(), decision.answers[0].outcome.is_err()], [is_tiered; 2]);
        }
    }
}

#[test]
fn the_list_of_remote_segments_keeps_its_leader_below_the_floor() {
    let mut world = World::serving(true);
    let id = Uuid([8; 16]);
    let partition = MetadataRecord::partition(id, Default::default(), world.partition(0).clone());
    world.write(vec![MetadataRecord::topic(METADATA_TOPIC, id), partition]);
    world.ask(BrokerHeartbeatRequest { offline_log_dirs: vec![floor_mark(directory(1, 0))], ..world.heartbeat(1) });
    let leader = |name| world.image.topic(name).unwrap().partitions().next().unwrap().1.leader;
    assert_eq!(["t", METADATA_TOPIC].map(leader), [Some(NodeId(2)), Some(NodeId(1))]);
}
