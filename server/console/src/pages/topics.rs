//! Topics and their partitions: list, create, grow, empty and delete.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use askama::Template;
use axum::response::Response;
use corelane_client::Destination;
use corelane_core::protocol::messages::create_partitions_request::CreatePartitionsTopic;
use corelane_core::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use corelane_core::protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use corelane_core::protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, MetadataResponse,
};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_tokio_client::Client;

use crate::context::Context;
use crate::failure::{Failure, Result, check, only};
use crate::format::{self, Count, Size};
use crate::input::Input;
use crate::kafka::{self, EARLIEST, LATEST, Topic, await_propagation, no_retry};
use crate::layout::Pager;
use crate::limits::CHANGE_MS_MAX;
use crate::text::Text;

/// The last version of DeleteTopics that takes a list of names.
const DELETE_VERSION_MAX: i16 = 5;

#[derive(Template)]
#[template(path = "topics.html")]
struct List<'a> {
    input: &'a Input,
    rows: Vec<Row>,
    pager: Pager,
    size_failure: Option<Failure>,
}

struct Row {
    topic: Topic,
    replicas: usize,
    size: Size,
    records: Count,
}

pub(super) async fn list(context: Context) -> Result<Response> {
    let Context { client, input, .. } = &context;
    let metadata = client.metadata(None).await?;
    let sizes = sizes(client, &metadata).await;
    let row = |topic: Topic| Row {
        replicas: topic.partitions.values().map(|partition| partition.replica_nodes.len()).max().unwrap_or(0),
        size: Size(sizes.as_ref().ok().and_then(|sizes| sizes.get(&topic.name).copied())),
        records: Count(None),
        topic,
    };
    let mut rows: Vec<Row> = metadata.topics.into_iter().map(Topic::from).map(row).collect();
    rows.retain(|row| input.admits(row.topic.name.raw()));
    match input.get("sort") {
        "" | "name" => rows.sort_by_key(|row| row.topic.name.raw().starts_with('_')),
        "size" => rows.sort_by_key(|row| Reverse(row.size)),
        "partitions" => rows.sort_by_key(|row| Reverse(row.topic.partitions.len())),
        "health" => rows.sort_by_cached_key(|row| Reverse((row.topic.offline(), row.topic.under_replicated()))),
        _ => return Err(input.unknown("sort", "name, size, partitions, health")),
    }
    let pager = Pager::paginate(input, &mut rows)?;
    for row in &mut rows {
        row.records = Count(describe(client, &row.topic).await.iter().map(|partition| partition.records.0).sum());
    }
    context.page("Topics", "Topics", List { input, rows, pager, size_failure: sizes.err() }).await
}

/// The bytes of each topic in all its replicas.
async fn sizes(client: &Client, metadata: &MetadataResponse) -> Result<BTreeMap<Text, i64>> {
    let mut sizes = BTreeMap::new();
    for broker in &metadata.brokers {
        for topic in kafka::directories(client, broker.node_id.0).await?.iter().flat_map(|directory| &directory.topics)
        {
            let bytes: i64 = topic.partitions.iter().map(|partition| partition.partition_size).sum();
            *sizes.entry(Text::new(&topic.name)).or_default() += bytes;
        }
    }
    Ok(sizes)
}

#[derive(Template)]
#[template(path = "partitions.html")]
struct Partitions<'a> {
    topic: &'a Text,
    rows: Vec<Partition>,
    pager: Pager,
}

struct Partition {
    index: i32,
    leader: i32,
    replicas: String,
    in_sync: String,
    start: Count,
    end: Count,
    records: Count,
}

async fn describe(client: &Client, topic: &Topic) -> Vec<Partition> {
    let (starts, ends) = (topic.offsets(client, EARLIEST).await, topic.offsets(client, LATEST).await);
    let rows = topic.partitions.iter().map(|(&index, partition)| {
        let (start, end) = (starts.of(index).ok(), ends.of(index).ok());
        Partition {
            index,
            leader: partition.leader_id.0,
            replicas: format::list(&partition.replica_nodes),
            in_sync: format::list(&partition.isr_nodes),
            start: Count(start),
            end: Count(end),
            records: Count(start.zip(end).map(|(start, end)| end - start)),
        }
    });
    rows.collect()
}

pub(super) async fn partitions(context: Context) -> Result<Response> {
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let mut rows = describe(&context.client, &topic).await;
    let pager = Pager::paginate(&context.input, &mut rows)?;
    context.page("Topics", &topic.name, Partitions { topic: &topic.name, rows, pager }).await
}

pub(super) async fn create(context: Context) -> Result<Response> {
    let input = &context.input;
    let name = input.required("name")?;
    let topic = CreatableTopic {
        name: (&name).into(),
        num_partitions: input.optional_number("partitions")?.unwrap_or(-1),
        replication_factor: input.optional_number("replicas")?.unwrap_or(-1),
        configs: input.lines("settings")?.into_iter().map(setting).collect::<Result<_>>()?,
        assignments: Vec::new(),
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: CHANGE_MS_MAX, validate_only: false };
    let result = only(context.client.call(Destination::Controller, request).await?.topics)?;
    check(result.error_code, result.error_message.as_ref())?;
    await_propagation().await;
    context.done(format!("Created topic {name}."), &format!("/topics?filter={}", name.url())).await
}

fn setting(line: &str) -> Result<CreatableTopicConfig> {
    let invalid = || Failure::invalid(format!("Write the setting \"{line}\" as name=value."));
    let (name, value) = line.split_once('=').ok_or_else(invalid)?;
    let value = super::settings::plain_value(name.trim(), value.trim())?;
    Ok(CreatableTopicConfig { name: KafkaString::copied(name.trim()), value: Some(value) })
}

pub(super) async fn grow(context: Context) -> Result<Response> {
    let (name, count) = (context.input.name("topic")?, context.input.number("partitions")?);
    let topics = vec![CreatePartitionsTopic { name: (&name).into(), count, assignments: None }];
    let request = CreatePartitionsRequest { topics, timeout_ms: CHANGE_MS_MAX, validate_only: false };
    let result = only(context.client.call(Destination::Controller, request).await?.results)?;
    check(result.error_code, result.error_message.as_ref())?;
    await_propagation().await;
    context.done(format!("Topic {name} now has {count} partitions."), &partitions_page(&name)).await
}

pub(super) async fn empty(context: Context) -> Result<Response> {
    let name = confirmed_topic(&context.input)?;
    let topic = Topic::find(&context.client, &name).await?;
    for &partition_index in topic.partitions.keys() {
        let partitions = vec![DeleteRecordsPartition { partition_index, offset: LATEST }];
        let topics = vec![DeleteRecordsTopic { name: (&name).into(), partitions }];
        let request = DeleteRecordsRequest { topics, timeout_ms: CHANGE_MS_MAX };
        let response = context.client.call(topic.leader(partition_index)?, request).await?;
        let code = only(only(response.topics)?.partitions)?.error_code;
        if code == ErrorCode::POLICY_VIOLATION {
            return Err(Failure::invalid("A topic can be emptied only if its cleanup.policy includes \"delete\"."));
        }
        check(code, None).map_err(|failure| failure.about(format!("Stopped at partition {partition_index}")))?;
    }
    context.done(format!("Deleted all records of topic {name}."), &partitions_page(&name)).await
}

pub(super) async fn delete(context: Context) -> Result<Response> {
    let name = confirmed_topic(&context.input)?;
    let request = DeleteTopicsRequest { topic_names: vec![(&name).into()], timeout_ms: CHANGE_MS_MAX, topics: vec![] };
    let response = context.client.call_until(Destination::Controller, request, DELETE_VERSION_MAX, no_retry).await?;
    let result = only(response.responses)?;
    check(result.error_code, result.error_message.as_ref())?;
    await_propagation().await;
    context.done(format!("Deleted topic {name}."), "/topics").await
}

/// The topic of an action that destroys records. The user must have typed its name.
fn confirmed_topic(input: &Input) -> Result<Text> {
    let name = input.name("topic")?;
    if input.trimmed("confirmation") != name.raw() {
        return Err(Failure::invalid(format!("Type \"{name}\" to confirm.")));
    }
    Ok(name)
}

fn partitions_page(topic: &Text) -> String {
    format!("/topic/partitions?topic={}", topic.url())
}
