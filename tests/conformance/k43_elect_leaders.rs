//! ElectLeaders in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{ElectLeadersRequest, elect_leaders_request};
use corelane_simulation::client::Link;

use crate::{create, text};

pub(crate) async fn elect_leaders(version: i16, link: &mut Link) {
    let topic = create(link, format!("elect-{version}"), 1).await;
    let request = ElectLeadersRequest {
        topic_partitions: Some(vec![elect_leaders_request::TopicPartitions {
            topic: text(&topic.name),
            partitions: vec![0, 7],
        }]),
        ..Default::default()
    };
    let answer = link.call(version, &request).await.expect("is answered");
    assert_eq!(answer.error_code, ErrorCode::NONE);
    let results = &answer.replica_election_results[0].partition_result;
    let reported: Vec<_> = results.iter().map(|result| (result.partition_id, result.error_code)).collect();
    assert_eq!(reported, [(0, ErrorCode::ELECTION_NOT_NEEDED), (7, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)]);
    assert!(results.iter().all(|result| result.error_message.is_some()));
    let everything = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
    let answer = link.call(version, &everything).await.expect("is answered");
    let mut all = answer.replica_election_results.iter();
    assert!(all.any(|found| *found.topic == *topic.name && found.partition_result.is_empty()), "nothing was done");
    if version >= 1 {
        let unknown = ElectLeadersRequest { election_type: 5, ..request };
        let answer = link.call(version, &unknown).await.expect("is answered");
        assert_eq!(answer.error_code, ErrorCode::INVALID_REQUEST);
    }
}
