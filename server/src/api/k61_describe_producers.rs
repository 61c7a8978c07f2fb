//! DescribeProducers: lists the producers that have written to partitions lately.

use corelane_core::metadata::{check_topic_name, quoted};
use corelane_core::protocol::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use corelane_core::protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use super::by_owner::for_each_partition;
use crate::catalog::Catalog;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::calls::Producers;
use crate::task_sync::collect_paced;

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: DescribeProducersRequest = request.decode_wide(&services.shard.sys).await?;
    let shard = &services.shard;
    let catalog = shard.catalog();
    let named = body.topics.iter().map(|topic| (&topic.name, topic.partition_indexes.iter().map(|index| (*index, ()))));
    let call = |owner, keys| shard.call(owner, Producers(keys, request.account().clone()));
    let access = services.security.access(request);
    let may_see = |topic: &str| match check_topic_name(topic) {
        Ok(()) => access.topic(Operation::READ, topic),
        Err(_) => Err(ErrorCode::INVALID_TOPIC_EXCEPTION),
    };
    let found = for_each_partition(shard, request, may_see, named, |key, ()| key, call).await;
    let topics = found.into_iter().map(|(name, partitions)| {
        let is_denied = partitions.iter().any(|(_, found)| found.as_ref().err() == Some(&DENIED));
        let failure = if is_denied { Some((DENIED, words(DENIED).to_owned())) } else { topic_error(&catalog, name) };
        let failure = failure.map(|(error, message)| (error, KafkaString::from(message)));
        let partitions = partitions.into_iter().map(|(index, producers)| match &failure {
            Some((error, message)) => {
                PartitionResponse { error_message: Some(message.clone()), ..refused(index, *error) }
            }
            None => partition_response(index, producers),
        });
        TopicResponse { name: name.clone(), partitions: partitions.collect() }
    });
    let topics = collect_paced(&services.shard.sys, topics).await;
    request.respond_wide(&services.shard.sys, DescribeProducersResponse { topics, ..Default::default() }).await
}

/// The error that applies to all partitions of a topic, with Kafka's message.
fn topic_error(catalog: &Catalog, name: &str) -> Option<(ErrorCode, String)> {
    if let Err(error) = check_topic_name(quoted(name)) {
        return Some((ErrorCode::INVALID_TOPIC_EXCEPTION, error.to_string()));
    }
    let message = "This server does not host this topic-partition.";
    catalog.topic_by_name(name).is_none().then(|| (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message.to_owned()))
}

fn partition_response(index: i32, producers: Result<Option<Vec<ProducerState>>, ErrorCode>) -> PartitionResponse {
    match producers {
        Ok(Some(active_producers)) => {
            PartitionResponse { partition_index: index, active_producers, ..Default::default() }
        }
        Ok(None) => refused(index, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        Err(error) => refused(index, error),
    }
}

fn refused(index: i32, error: ErrorCode) -> PartitionResponse {
    PartitionResponse { partition_index: index, error_code: error, ..Default::default() }
}
