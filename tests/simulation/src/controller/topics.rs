//! Creation and deletion of topics, requested elections, and blocks of producer ids for brokers.

use std::collections::BTreeMap;

use corelane_core::base::ProducerId;
use corelane_core::config::InvalidTopicConfig;
use corelane_core::controller::{Decision, NewTopic, TopicDefaults, TopicToDelete, create_topics, delete_topics};
use corelane_core::metadata::MetadataRecord;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, ElectLeadersRequest, ElectLeadersResponse, create_topics_request,
    create_topics_response, delete_topics_response, elect_leaders_response,
};
use corelane_core::protocol::records::ProducerIdsRecord;

use super::state::State;

/// Producer ids of a block, as Kafka has it.
const PRODUCER_IDS: i32 = 1000;
/// The election type of a preferred election.
const PREFERRED: i8 = 0;

impl State {
    pub(super) fn create_topics(
        &mut self,
        request: &CreateTopicsRequest,
    ) -> (Vec<MetadataRecord>, CreateTopicsResponse) {
        let wanted: Vec<NewTopic<'_>> = request.topics.iter().map(new_topic).collect();
        let defaults = TopicDefaults { partition_count: 1, replication_factor: 1 };
        let (image, random) = (&self.image, &mut self.random);
        let mut bits = || u128::from(random.bits()) << 64 | u128::from(random.bits());
        let Decision { records, answers } =
            create_topics(image, &wanted, request.validate_only, defaults, &accept, &mut bits);
        let topics = answers.into_iter().map(|(name, outcome)| match outcome {
            Ok(created) => create_topics_response::CreatableTopicResult {
                name: name.into(),
                topic_id: created.id,
                num_partitions: created.partition_count,
                replication_factor: created.replication_factor,
                configs: Some(Vec::new()),
                ..Default::default()
            },
            Err(error) => create_topics_response::CreatableTopicResult {
                name: name.into(),
                error_code: error.code,
                error_message: Some(error.message.into()),
                configs: Some(Vec::new()),
                ..Default::default()
            },
        });
        (records, CreateTopicsResponse { topics: topics.collect(), ..Default::default() })
    }

    pub(super) fn delete_topics(
        &mut self,
        request: &DeleteTopicsRequest,
    ) -> (Vec<MetadataRecord>, DeleteTopicsResponse) {
        let by_name = request.topic_names.iter().map(|name| TopicToDelete { name: Some(name), id: Default::default() });
        let named =
            request.topics.iter().map(|topic| TopicToDelete { name: topic.name.as_deref(), id: topic.topic_id });
        let Decision { records, answers } = delete_topics(&self.image, &by_name.chain(named).collect::<Vec<_>>());
        let responses = answers.into_iter().map(|answer| delete_topics_response::DeletableTopicResult {
            name: answer.name.map(Into::into),
            topic_id: answer.id,
            error_code: answer.outcome.as_ref().err().map_or(ErrorCode::NONE, |error| error.code),
            error_message: answer.outcome.err().map(|error| error.message.into()),
        });
        (records, DeleteTopicsResponse { responses: responses.collect(), ..Default::default() })
    }

    pub(super) fn elect_leaders(
        &mut self,
        request: &ElectLeadersRequest,
    ) -> (Vec<MetadataRecord>, ElectLeadersResponse) {
        let is_preferred = request.election_type == PREFERRED;
        let requested: Vec<(String, i32)> = match &request.topic_partitions {
            None => self.partitions().map(|(topic, index, _)| (topic.name.to_string(), index.0)).collect(),
            Some(topics) => {
                let of_topic =
                    topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (&topic.topic, *index)));
                of_topic.map(|(name, index)| (name.to_string(), index)).collect()
            }
        };
        let mut records = Vec::new();
        let mut results: Vec<elect_leaders_response::ReplicaElectionResult> = Vec::new();
        for (name, partition_id) in requested {
            let elected = self.elect(&name, partition_id, is_preferred);
            let error_code = elected.as_ref().err().copied().unwrap_or_default();
            if error_code == ErrorCode::ELECTION_NOT_NEEDED && request.topic_partitions.is_none() {
                continue;
            }
            records.extend(elected.ok().map(MetadataRecord::from));
            results.push(elect_leaders_response::ReplicaElectionResult {
                topic: name.into(),
                partition_result: vec![elect_leaders_response::PartitionResult {
                    partition_id,
                    error_code,
                    error_message: None,
                }],
            });
        }
        (records, ElectLeadersResponse { replica_election_results: results, ..Default::default() })
    }

    pub(super) fn allocate_producer_ids(
        &mut self,
        request: &AllocateProducerIdsRequest,
    ) -> (Vec<MetadataRecord>, AllocateProducerIdsResponse) {
        let id = request.broker_id;
        let known = self.image.broker(id).filter(|broker| broker.broker_epoch == request.broker_epoch);
        let Some(broker_epoch) = known.map(|broker| broker.broker_epoch) else {
            let error_code = ErrorCode::STALE_BROKER_EPOCH;
            return (Vec::new(), AllocateProducerIdsResponse { error_code, ..Default::default() });
        };
        let producer_id_start = self.image.next_producer_id;
        let next_producer_id = ProducerId(producer_id_start.0 + i64::from(PRODUCER_IDS));
        let record = ProducerIdsRecord { broker_id: id, broker_epoch, next_producer_id }.into();
        let response =
            AllocateProducerIdsResponse { producer_id_start, producer_id_len: PRODUCER_IDS, ..Default::default() };
        (vec![record], response)
    }
}

/// Topic settings are not under test.
fn accept(_configs: &BTreeMap<&str, &str>) -> Result<(), InvalidTopicConfig> {
    Ok(())
}

fn new_topic(topic: &create_topics_request::CreatableTopic) -> NewTopic<'_> {
    NewTopic {
        name: &topic.name,
        partition_count: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|by_hand| (by_hand.partition_index, by_hand.broker_ids.clone()))
            .collect(),
        configs: topic.configs.iter().map(|config| (config.name.as_str(), config.value.as_deref())).collect(),
    }
}
