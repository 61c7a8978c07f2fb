//! Requests to the cluster that several pages make.

use std::collections::BTreeMap;
use std::time::Duration;

use corelane_client::Destination;
use corelane_core::base::NodeId;
use corelane_core::protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use corelane_core::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelane_core::protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use corelane_core::protocol::messages::{DescribeLogDirsRequest, ListOffsetsRequest};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_tokio_client::Client;
use tokio::time::sleep;

use crate::failure::{Failure, Result, check, only};
use crate::text::Text;

/// The timestamps by which ListOffsets asks for the ends of a log.
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const LATEST: i64 = -1;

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

/// The verdict for a request that is not to be repeated.
pub(crate) fn no_retry<T>(_: &T) -> ErrorCode {
    ErrorCode::NONE
}

pub(crate) struct Topic {
    pub(crate) name: Text,
    pub(crate) partitions: BTreeMap<i32, MetadataResponsePartition>,
}

impl From<MetadataResponseTopic> for Topic {
    fn from(topic: MetadataResponseTopic) -> Self {
        let partitions = topic.partitions.into_iter().map(|partition| (partition.partition_index.0, partition));
        Self { name: Text::new(topic.name.as_deref().unwrap_or_default()), partitions: partitions.collect() }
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

    pub(crate) fn under_replicated(&self) -> usize {
        self.partitions.values().filter(|partition| partition.isr_nodes.len() < partition.replica_nodes.len()).count()
    }

    /// The first offset at or after a timestamp in each partition, or -1 if there is none.
    pub(crate) async fn offsets(&self, client: &Client, timestamp: i64) -> Offsets {
        self.visible_offsets(client, timestamp, false).await
    }

    /// The same, optionally for a reader of committed records.
    pub(crate) async fn visible_offsets(&self, client: &Client, timestamp: i64, is_committed: bool) -> Offsets {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (&partition_index, partition) in
            self.partitions.iter().filter(|(_, partition)| partition.leader_id >= NodeId(0))
        {
            let wanted = ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
            by_leader.entry(partition.leader_id).or_default().push(wanted);
        }
        let mut offsets = BTreeMap::new();
        for (leader, partitions) in by_leader {
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level: is_committed.into(),
                topics: vec![ListOffsetsTopic { name: (&self.name).into(), partitions: partitions.clone() }],
                ..Default::default()
            };
            match client.call(Destination::Node(leader), request).await.map_err(Failure::from) {
                Ok(response) => {
                    for found in response.topics.iter().flat_map(|topic| &topic.partitions) {
                        offsets.insert(found.partition_index, check(found.error_code, None).map(|()| found.offset.0));
                    }
                }
                Err(failure) => offsets.extend(partitions.iter().map(|it| (it.partition_index, Err(failure.clone())))),
            }
        }
        Offsets(offsets)
    }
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
    let response = client.call(Destination::Node(NodeId(broker)), DescribeLogDirsRequest { topics: None }).await?;
    check(response.error_code, None)?;
    Ok(response.results)
}
