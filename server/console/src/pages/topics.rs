//! Topics and their partitions: list, create, grow, empty and delete.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use axum::response::Response;
use corelane_client::{AdminRequest, Destination, admin};
use corelane_control::controller::tiering::{self, TOPIC_SETTING};
use corelane_core::base::{NodeId, TopicId};
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::messages::DeleteTopicsRequest;
use corelane_core::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use corelane_core::protocol::messages::delete_topics_request::DeleteTopicState;
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::remote::METADATA_TOPIC;
use corelane_tokio_client::Client;
use futures_util::future::{join, join_all};
use tokio::sync::OnceCell;

use super::health::roster::Roster;
use super::reassignments::Reassignments;
use super::topic_page::{self, check_unprotected};
use crate::context::Context;
use crate::failure::{Failure, Result, check, only};
use crate::format::{self, Count, Size};
use crate::history::Ranking;
use crate::input::Input;
use crate::kafka::{self, EARLIEST, LATEST, Offsets, Topic, await_propagation};
use crate::layout::Pager;
use crate::limits::CHANGE_MS_MAX;
use crate::text::Text;

/// The last version of DeleteTopics that takes a list of names.
const DELETE_BY_NAME_VERSION_MAX: i16 = 5;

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
    under_replicated: usize,
    moving: usize,
    replicas: usize,
    size: Size,
    /// The size leaves its remote segments out.
    is_tiered: bool,
    records: Count,
    records_per_second: String,
}

impl Row {
    fn new(topic: Topic, reassignments: &Reassignments) -> Self {
        let partitions = || topic.partitions.values();
        Self {
            under_replicated: partitions().filter(|it| !reassignments.out_of_sync(&topic, it).is_empty()).count(),
            moving: reassignments.among([&topic]).len(),
            replicas: partitions().map(|partition| partition.replica_nodes.len()).max().unwrap_or(0),
            size: Size(None),
            is_tiered: false,
            records: Count(None),
            records_per_second: String::new(),
            topic,
        }
    }
}

pub(super) async fn list(context: Context) -> Result<Response> {
    let Context { client, input, .. } = &context;
    let mut topics = Topic::all(client).await?;
    let has_tiering = topics.iter().any(|topic| topic.name.raw() == METADATA_TOPIC);
    topics.retain(|topic| input.admits(topic.name.raw()));
    let reassignments = Reassignments::explaining(client, &topics).await;
    let ranking = Ranking::of(&context.console.history, topics.iter().map(Topic::key));
    let mut rows: Vec<_> = topics.into_iter().map(|topic| Row::new(topic, &reassignments)).collect();
    let known_sizes = OnceCell::new();
    let sizes = || known_sizes.get_or_init(|| sizes(client));
    match input.get("sort") {
        "" | "name" => rows.compact_sort_by_key(|row| row.topic.name.raw().starts_with('_')),
        "size" => {
            let sizes = sizes().await.as_ref().ok();
            rows.sort_by_cached_key(|row| Reverse(sizes.and_then(|sizes| sizes.get(&row.topic.name))));
        }
        "partitions" => rows.compact_sort_by_key(|row| Reverse(row.topic.partitions.len())),
        "traffic" => rows.compact_sort_by_key(|row| Reverse(ranking.order(row.topic.key()))),
        "health" => rows.sort_by_cached_key(|row| Reverse((row.topic.offline(), row.under_replicated, row.moving))),
        _ => return Err(input.unknown("sort", "name, size, partitions, health, traffic")),
    }
    let pager = Pager::paginate(input, &mut rows)?;
    let shown: Vec<_> = rows.iter().map(|row| &row.topic).collect();
    let (sizes, ranges) = join(sizes(), ranges(client, &shown)).await;
    let tiered = if has_tiering { tiered(client, &shown).await } else { BTreeSet::new() };
    for (row, (starts, ends)) in rows.iter_mut().zip(ranges) {
        let [rate, ..] = ranking.rates(row.topic.key());
        row.records_per_second = format::rate(rate);
        row.is_tiered = tiered.contains(&row.topic.name);
        let records = |&index: &i32| Some(ends.of(index).ok()? - starts.of(index).ok()?);
        row.records = Count(row.topic.partitions.keys().map(records).sum());
        let sizes = sizes.as_ref().ok().filter(|_| row.topic.offline() == 0);
        row.size = Size(sizes.and_then(|sizes| sizes.get(&row.topic.name).copied()));
    }
    context.page("Topics", "Topics", List { input, rows, pager, size_failure: sizes.as_ref().err().cloned() }).await
}

/// The bytes of each topic in its replicas on running brokers.
async fn sizes(client: &Client) -> Result<BTreeMap<Text, i64>> {
    let brokers = Roster::describe(client).await?.running();
    let mut sizes = BTreeMap::new();
    for directories in join_all(brokers.into_iter().map(|id| kafka::directories(client, id.0))).await {
        for topic in directories?.iter().flat_map(|directory| &directory.topics) {
            let bytes: i64 = topic.partitions.iter().map(|partition| partition.partition_size).sum();
            *sizes.entry(Text::new(&topic.name)).or_default() += bytes;
        }
    }
    Ok(sizes)
}

/// The names of the tiered topics, as far as the user may read their settings.
async fn tiered(client: &Client, topics: &[&Topic]) -> BTreeSet<Text> {
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.raw()));
    let described =
        client.run(admin::describe_configs(ConfigResourceKind::TOPIC, &names, Some(&[TOPIC_SETTING]))).await;
    let mut results = described.map(|response| response.results).unwrap_or_default();
    results.retain(|it| it.configs.iter().any(|row| row.value.as_deref().is_some_and(tiering::is_on)));
    results.iter().map(|it| Text::new(&it.resource_name)).collect_set()
}

/// The start offsets and the end offsets of each topic.
async fn ranges(client: &Client, topics: &[&Topic]) -> Vec<(Offsets, Offsets)> {
    let offsets = |timestamp| kafka::offsets(client, topics, timestamp, false);
    let (starts, ends) = join(offsets(EARLIEST), offsets(LATEST)).await;
    starts.into_iter().zip(ends).collect()
}

#[derive(Template)]
#[template(path = "partitions.html")]
struct Partitions<'a> {
    topic: &'a Text,
    /// The query of the form that adds partitions, if that is allowed.
    grow: Option<String>,
    rows: Vec<Partition<'a>>,
    pager: Pager,
    failure: Option<Failure>,
}

struct Partition<'a> {
    index: i32,
    leader: i32,
    replicas: &'a [NodeId],
    in_sync: &'a [NodeId],
    start: Count,
    end: Count,
    records: Count,
}

pub(super) async fn partitions(context: Context) -> Result<Response> {
    let mut topic = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let mut shown = Vec::from_iter(topic.partitions);
    let pager = Pager::paginate(&context.input, &mut shown)?;
    topic.partitions = shown.into_iter().collect_map();
    let (starts, ends) = only(ranges(&context.client, &[&topic]).await)?;
    let rows = topic.partitions.iter().map(|(&index, partition)| {
        let (start, end) = (starts.of(index).ok(), ends.of(index).ok());
        Partition {
            index,
            leader: partition.leader_id.0,
            replicas: &partition.replica_nodes,
            in_sync: &partition.isr_nodes,
            start: Count(start),
            end: Count(end),
            records: Count(start.zip(end).map(|(start, end)| end - start)),
        }
    });
    let failure = topic.partitions.keys().find_map(|&index| ends.of(index).err());
    let grow = check_unprotected(&context, &topic.name).is_ok().then(|| topic.query());
    let page = Partitions { topic: &topic.name, grow, rows: rows.collect(), pager, failure };
    topic_page::render(&context, &topic, "Partitions", page).await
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
    let result = only(context.client.run(admin::create_topics(vec![topic], CHANGE_MS_MAX)).await?.topics)?;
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
    let count = context.input.number("partitions")?;
    let name = Topic::shown(&context).await?.name;
    check_unprotected(&context, &name)?;
    let request = admin::create_partitions(&[name.raw().to_owned()], count, None, CHANGE_MS_MAX);
    let result = only(context.client.run(request).await?.results)?;
    check(result.error_code, result.error_message.as_ref())?;
    await_propagation().await;
    context.done(format!("Topic {name} now has {count} partitions."), &partitions_page(&name)).await
}

pub(super) async fn empty(context: Context) -> Result<Response> {
    let topic = confirmed_topic(&context).await?;
    let name = &topic.name;
    for &partition_index in topic.partitions.keys() {
        let end = vec![(name.raw(), partition_index, LATEST)];
        let request = admin::delete_records(topic.leader(partition_index)?, end, CHANGE_MS_MAX);
        let response = context.client.run(request).await?;
        let code = only(only(response.topics)?.partitions)?.error_code;
        if code == ErrorCode::POLICY_VIOLATION {
            return Err(Failure::invalid("A topic can be emptied only if its cleanup.policy includes \"delete\"."));
        }
        check(code, None).map_err(|failure| failure.about(format!("Stopped at partition {partition_index}")))?;
    }
    context.done(format!("Deleted all records of topic {name}."), &partitions_page(name)).await
}

pub(super) async fn delete(context: Context) -> Result<Response> {
    let Topic { name, id, .. } = confirmed_topic(&context).await?;
    let mut request = DeleteTopicsRequest { timeout_ms: CHANGE_MS_MAX, ..Default::default() };
    // The broker may not know yet that the name belongs to a newer topic. Kafka before 2.8 has no ids.
    let version_max = if id == TopicId::ZERO {
        request.topic_names.push((&name).into());
        DELETE_BY_NAME_VERSION_MAX
    } else {
        request.topics.push(DeleteTopicState { name: None, topic_id: id });
        i16::MAX
    };
    let request = AdminRequest::new(Destination::Controller, request).version_max(version_max);
    let result = only(context.client.run(request).await?.responses)?;
    check(result.error_code, result.error_message.as_ref())?;
    await_propagation().await;
    context.done(format!("Deleted topic {name}."), "/topics").await
}

/// The topic of an action that destroys records. The user must have typed its name.
async fn confirmed_topic(context: &Context) -> Result<Topic> {
    let name = context.input.name("topic")?;
    check_unprotected(context, &name)?;
    if context.input.trimmed("confirmation") != name.raw() {
        return Err(Failure::invalid(format!("Type \"{name}\" to confirm.")));
    }
    Topic::shown(context).await
}

fn partitions_page(topic: &Text) -> String {
    format!("/topic/partitions?topic={}", topic.url())
}
