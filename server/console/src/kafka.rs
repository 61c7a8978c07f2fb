//! Requests to the cluster that several pages make.

use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) use corelane_client::admin::{EARLIEST, LATEST};
use corelane_client::{AdminRequest, Destination, RequestError, admin};
use corelane_core::base::{NodeId, TopicId};
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use corelane_core::protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use corelane_core::protocol::{ErrorCode, KafkaString, Request};
use corelane_tokio_client::Client;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::context::Context;
use crate::failure::{Failure, Result, check, needs, only};
use crate::history::TopicKey;
use crate::limits::health::{ANSWER_TIME_MAX, LOOKUP_TIME_MAX, METADATA_TIME_MAX};
use crate::text::Text;

/// Time for brokers to learn of a change, which the controller confirms before they do.
const PROPAGATION_TIME: Duration = Duration::from_millis(200);

impl From<&Text> for KafkaString {
    fn from(text: &Text) -> Self {
        Self::copied(text.raw())
    }
}

/// Waits so that the page after a change of metadata usually shows it.
pub(crate) async fn await_propagation() {
    sleep(PROPAGATION_TIME).await;
}

/// Sends a request that changes nothing, and gives up on a silent broker.
pub(crate) async fn ask<T: 'static>(client: &Client, request: AdminRequest<T>) -> Result<T> {
    let to = request.raw.destination.clone();
    in_time(&to, client.run(request)).await
}

/// Sends each broker its request, all at the same time.
pub(crate) fn ask_each<R: Request + Send + Sync + 'static>(
    client: &Client,
    requests: impl IntoIterator<Item = (NodeId, R)>,
) -> impl Future<Output = Vec<(NodeId, Result<R::Response>)>> {
    let one =
        |(node, request)| async move { (node, ask(client, AdminRequest::new(Destination::Node(node), request)).await) };
    join_all(requests.into_iter().map(one))
}

/// Waits for a call for as long as [`ask`] does.
pub(crate) async fn in_time<T>(to: &Destination, call: impl Future<Output = Result<T, RequestError>>) -> Result<T> {
    Ok(timeout(ANSWER_TIME_MAX, call).await.map_err(|_| silence(to))??)
}

fn silence(of: &Destination) -> Failure {
    match of {
        Destination::Node(node) => Failure::unavailable(format!("Broker {node} does not answer.")),
        Destination::Any => Failure::unavailable("No broker answers."),
        Destination::Controller => Failure::unavailable("No controller answers. Check that most of the voters run."),
        Destination::Group(_) | Destination::Transaction(_) => Failure::unavailable("The coordinator does not answer."),
    }
}

/// The level of a feature of the cluster, or 0 if it is off.
pub(crate) async fn feature_level(client: &Client, name: &str) -> Result<i16> {
    let response = ask(client, admin::describe_features()).await?;
    check(response.error_code, None)?;
    Ok(admin::feature_level(&response, name))
}

pub(crate) struct Topic {
    pub(crate) name: Text,
    pub(crate) id: TopicId,
    pub(crate) partitions: BTreeMap<i32, MetadataResponsePartition>,
}

impl From<MetadataResponseTopic> for Topic {
    fn from(topic: MetadataResponseTopic) -> Self {
        let partitions = topic.partitions.into_iter().map(|partition| (partition.partition_index.0, partition));
        Self {
            name: Text::new(topic.name.as_deref().unwrap_or_default()),
            id: topic.topic_id,
            partitions: partitions.collect_map(),
        }
    }
}

impl Topic {
    pub(crate) async fn find(client: &Client, name: &Text) -> Result<Self> {
        let topic = only(client.metadata(Some(&[name.raw().to_owned()])).await?.topics)?;
        if topic.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            return Err(Failure::not_found(format!("There is no topic \"{name}\".")));
        }
        check(topic.error_code, None).map_err(|failure| failure.about(format!("Topic {name}")))?;
        Ok(topic.into())
    }

    /// The topic that a request names. If its page has sent the id along, no later topic of that name will do.
    pub(crate) async fn shown(context: &Context) -> Result<Self> {
        let topic = Self::find(&context.client, &context.input.name("topic")?).await?;
        topic.check_id(context.input.get("topic_id"))?;
        Ok(topic)
    }

    /// An empty id fits any topic.
    pub(crate) fn check_id(&self, id: &str) -> Result<()> {
        if id.is_empty() || id == self.id.to_string() {
            return Ok(());
        }
        let name = &self.name;
        Err(Failure::outdated(format!("The topic {name} was deleted and created again. Open the new one first.")))
    }

    /// The query by which [`Self::shown`] finds it.
    pub(crate) fn query(&self) -> String {
        format!("topic={}&topic_id={}", self.name.url(), self.id)
    }

    /// All topics that the user may describe, by name.
    pub(crate) async fn all(client: &Client) -> Result<Vec<Self>> {
        let metadata = timeout(METADATA_TIME_MAX, client.metadata(None)).await;
        Ok(metadata.map_err(|_| silence(&Destination::Any))??.topics.into_iter().map(Self::from).collect())
    }

    pub(crate) fn key(&self) -> TopicKey {
        TopicKey::new(self.id, self.name.raw())
    }

    pub(crate) fn leader(&self, partition: i32) -> Result<Destination> {
        match self.partitions.get(&partition).map(|partition| partition.leader_id) {
            Some(leader @ NodeId(0..)) => Ok(Destination::Node(leader)),
            Some(_) => Err(Failure::unavailable(format!("Partition {partition} has no leader."))),
            None => Err(Failure::not_found(format!("Topic {} has no partition {partition}.", self.name))),
        }
    }

    pub(crate) fn offline(&self) -> usize {
        self.partitions.values().filter(|partition| partition.leader_id < NodeId(0)).count()
    }

    /// The first offset at or after a timestamp in each partition, or -1 if there is none.
    pub(crate) async fn offsets(&self, client: &Client, timestamp: i64) -> Offsets {
        self.visible_offsets(client, timestamp, false).await
    }

    /// The same, optionally for a reader of committed records.
    pub(crate) async fn visible_offsets(&self, client: &Client, timestamp: i64, is_committed: bool) -> Offsets {
        offsets(client, &[self], timestamp, is_committed).await.pop().unwrap_or_default()
    }
}

/// The partitions that each broker leads, by topic.
pub(crate) fn by_leader<'a>(topics: &[&'a Topic]) -> BTreeMap<NodeId, BTreeMap<&'a str, Vec<i32>>> {
    let mut leaders = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
    for topic in topics {
        for (&index, partition) in topic.partitions.iter().filter(|(_, it)| it.leader_id >= NodeId(0)) {
            leaders.entry(partition.leader_id).or_default().entry(topic.name.raw()).or_default().push(index);
        }
    }
    leaders
}

/// [`Topic::visible_offsets`] for several topics, in their order. Each leader gets one request, all at the same time.
pub(crate) async fn offsets(client: &Client, topics: &[&Topic], timestamp: i64, is_committed: bool) -> Vec<Offsets> {
    let (leaders, mut calls) = (by_leader(topics), Vec::new());
    let time_max = if timestamp < 0 { ANSWER_TIME_MAX } else { LOOKUP_TIME_MAX };
    for (&leader, led) in &leaders {
        let wanted = led.iter().flat_map(|(&name, indexes)| indexes.iter().map(move |&index| (name, index, timestamp)));
        calls.push(timeout(time_max, client.run(admin::list_offsets(leader, wanted.collect(), is_committed, 0))));
    }
    let mut found = BTreeMap::<String, Offsets>::new();
    for (response, (leader, led)) in join_all(calls).await.into_iter().zip(leaders) {
        match response.map_err(|_| silence(&Destination::Node(leader))).and_then(|response| Ok(response?)) {
            Ok(response) => {
                for topic in response.topics {
                    let offsets = &mut found.entry(topic.name.to_string()).or_default().0;
                    for it in topic.partitions {
                        offsets.insert(it.partition_index, check(it.error_code, None).map(|()| it.offset.0));
                    }
                }
            }
            Err(failure) => {
                for (name, indexes) in led {
                    let failures = indexes.into_iter().map(|index| (index, Err(failure.clone())));
                    found.entry(name.to_owned()).or_default().0.extend(failures);
                }
            }
        }
    }
    topics.iter().map(|topic| found.remove(topic.name.raw()).unwrap_or_default()).collect()
}

/// An offset, or a failure, for each partition of a topic.
#[derive(Default)]
pub(crate) struct Offsets(BTreeMap<i32, Result<i64>>);

impl Offsets {
    pub(crate) fn of(&self, partition: i32) -> Result<i64> {
        let offset = self.0.get(&partition).cloned().unwrap_or_else(|| Err(Failure::unavailable("it has no leader.")));
        offset.map_err(|failure| failure.about(format!("Partition {partition}")))
    }
}

/// The data directories of a broker, with the size of each partition.
pub(crate) async fn directories(client: &Client, broker: i32) -> Result<Vec<DescribeLogDirsResult>> {
    let response = ask(client, admin::describe_log_dirs(Destination::Node(NodeId(broker)), None)).await?;
    check(response.error_code, None).map_err(needs("Describe on the cluster"))?;
    Ok(response.results)
}
