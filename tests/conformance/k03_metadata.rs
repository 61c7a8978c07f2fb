//! Metadata in each version.

use corelane_core::base::{LeaderEpoch, NodeId, Uuid};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{MetadataRequest, metadata_request, metadata_response};
use corelane_simulation::client::Link;

use crate::{CLUSTER_OPERATIONS, NO_OPERATIONS, TOPIC_OPERATIONS, Topic, create, text};

pub(crate) async fn metadata(version: i16, link: &mut Link) {
    let topic = create(link, format!("metadata-{version}"), 2).await;
    let named = |names: &[&str]| {
        let topics = names
            .iter()
            .map(|name| metadata_request::MetadataRequestTopic { name: Some(text(name)), ..Default::default() });
        MetadataRequest { topics: Some(topics.collect()), ..Default::default() }
    };
    let answer = link.call(version, &named(&[&topic.name])).await.expect("is answered");
    assert_eq!(answer.error_code, ErrorCode::NONE);
    assert_eq!(answer.brokers.len(), 1);
    let broker = &answer.brokers[0];
    assert_eq!((&*broker.host, broker.port), ("127.0.0.1", 9092));
    assert_eq!(answer.controller_id, if version >= 1 { broker.node_id } else { NodeId::NONE });
    assert_eq!(answer.cluster_id.is_some(), version >= 2);
    assert_eq!(answer.topics.len(), 1);
    check_topic(version, &answer.topics[0], &topic, broker.node_id.0);

    // All topics, no topic, one that is auto-created, and one that must not be.
    let all = if version == 0 { Some(Vec::new()) } else { None };
    let answer = link.call(version, &MetadataRequest { topics: all, ..Default::default() }).await.expect("is answered");
    assert!(answer.topics.iter().any(|found| found.name.as_deref() == Some(&*topic.name)));
    if version >= 1 {
        let answer = link.call(version, &named(&[])).await.expect("is answered");
        assert!(answer.topics.is_empty() && !answer.brokers.is_empty());
    }
    let made = format!("made-{version}");
    let answer = link.call(version, &named(&[&made])).await.expect("is answered");
    assert_eq!((answer.topics[0].error_code, answer.topics[0].partitions.len()), (ErrorCode::NONE, 1));
    if version >= 4 {
        let request = MetadataRequest { allow_auto_topic_creation: false, ..named(&["missing"]) };
        let answer = link.call(version, &request).await.expect("is answered");
        assert_eq!(answer.topics[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    }
    let answer = link.call(version, &named(&["not a name"])).await.expect("is answered");
    assert_eq!(answer.topics[0].error_code, ErrorCode::INVALID_TOPIC_EXCEPTION);

    if version >= 8 {
        let with_cluster = version <= 10;
        let request = MetadataRequest {
            include_topic_authorized_operations: true,
            include_cluster_authorized_operations: with_cluster,
            ..named(&[&topic.name])
        };
        let answer = link.call(version, &request).await.expect("is answered");
        assert_eq!(answer.topics[0].topic_authorized_operations, TOPIC_OPERATIONS);
        let cluster = if with_cluster { CLUSTER_OPERATIONS } else { NO_OPERATIONS };
        assert_eq!(answer.cluster_authorized_operations, cluster);
    }
    if matches!(version, 10 | 11) {
        // The field is there and must not be used (KAFKA-12701).
        let by_id = metadata_request::MetadataRequestTopic { topic_id: topic.id, name: None };
        let request = MetadataRequest { topics: Some(vec![by_id]), ..Default::default() };
        let answer = link.call(version, &request).await.expect("is answered");
        assert_eq!(answer.topics[0].error_code, ErrorCode::INVALID_REQUEST);
        assert_eq!((answer.topics[0].name.as_deref(), answer.topics[0].topic_id), (Some(""), topic.id));
    }
    if version >= 12 {
        for (topic_id, code) in [(topic.id, ErrorCode::NONE), (Uuid([9; 16]), ErrorCode::UNKNOWN_TOPIC_ID)] {
            let by_id = metadata_request::MetadataRequestTopic { topic_id, name: None };
            let request = MetadataRequest { topics: Some(vec![by_id]), ..Default::default() };
            let answer = link.call(version, &request).await.expect("is answered");
            assert_eq!(answer.topics[0].error_code, code);
            assert_eq!(answer.topics[0].topic_id, topic_id);
            assert_eq!(answer.topics[0].name.is_some(), code.is_none());
        }
    }
}

fn check_topic(version: i16, found: &metadata_response::MetadataResponseTopic, topic: &Topic, node: i32) {
    assert_eq!(
        (found.error_code, found.name.as_deref(), found.is_internal),
        (ErrorCode::NONE, Some(&*topic.name), false)
    );
    assert_eq!(found.topic_id, if version >= 10 { topic.id } else { Uuid::ZERO });
    assert_eq!(found.topic_authorized_operations, NO_OPERATIONS);
    let indexes: Vec<i32> = found.partitions.iter().map(|partition| partition.partition_index.0).collect();
    assert_eq!(indexes, [0, 1]);
    let node = NodeId(node);
    for partition in &found.partitions {
        assert_eq!((partition.error_code, partition.leader_id), (ErrorCode::NONE, node));
        assert_eq!(partition.leader_epoch, LeaderEpoch(if version >= 7 { 0 } else { -1 }));
        assert_eq!((&*partition.replica_nodes, &*partition.isr_nodes), (&[node][..], &[node][..]));
        assert!(partition.offline_replicas.is_empty());
    }
}
