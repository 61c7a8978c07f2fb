//! The overview of the cluster, and the page of one broker.

use askama::Template;
use axum::response::Response;
use corelane_core::base::NodeId;
use corelane_core::protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

use super::quorum::Quorum;
use super::settings::{self, Setting};
use crate::context::Context;
use crate::failure::{Failure, Result, check};
use crate::format::{Size, UNKNOWN};
use crate::kafka::{self, Topic};
use crate::text::Text;

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview {
    cluster: Text,
    brokers: Vec<Broker>,
    quorum: Result<Quorum>,
    topics: usize,
    partitions: usize,
    offline: usize,
    under_replicated: usize,
    has_shards: bool,
}

struct Broker {
    id: i32,
    address: Text,
    rack: Text,
    leaders: usize,
    replicas: usize,
    size: Result<Size>,
}

pub(super) async fn overview(context: Context) -> Result<Response> {
    let metadata = context.client.metadata(None).await?;
    let topics: Vec<Topic> = metadata.topics.into_iter().map(Topic::from).collect();
    let partitions: Vec<_> = topics.iter().flat_map(|topic| topic.partitions.values()).collect();
    let mut brokers = Vec::new();
    for broker in metadata.brokers {
        let id = broker.node_id.0;
        let directories = kafka::directories(&context.client, id).await;
        brokers.push(Broker {
            id,
            address: Text::new(&format!("{}:{}", broker.host, broker.port)),
            rack: Text::new(broker.rack.as_deref().unwrap_or(UNKNOWN)),
            leaders: partitions.iter().filter(|partition| partition.leader_id == NodeId(id)).count(),
            replicas: partitions.iter().filter(|partition| partition.replica_nodes.contains(&broker.node_id)).count(),
            size: directories.map(|directories| Size(Some(directories.iter().map(log_bytes).sum()))),
        });
    }
    let page = Overview {
        cluster: Text::new(metadata.cluster_id.as_deref().unwrap_or(UNKNOWN)),
        brokers,
        quorum: Quorum::describe(&context.client).await,
        topics: topics.len(),
        partitions: partitions.len(),
        offline: topics.iter().map(Topic::offline).sum(),
        under_replicated: topics.iter().map(Topic::under_replicated).sum(),
        has_shards: context.console.options.shards.is_some(),
    };
    context.page("Cluster", "Cluster", page).await
}

#[derive(Template)]
#[template(path = "broker.html")]
struct BrokerPage {
    id: i32,
    directories: Result<Vec<Directory>>,
    settings: Result<Vec<Setting>>,
    action: String,
}

struct Directory {
    path: Text,
    failure: Option<Failure>,
    logs: Size,
    free: Size,
    total: Size,
}

pub(super) async fn show(context: Context) -> Result<Response> {
    let id: i32 = context.input.number("id")?;
    if !context.client.metadata(Some(&[])).await?.brokers.iter().any(|broker| broker.node_id == NodeId(id)) {
        return Err(Failure::not_found(format!("The cluster has no running broker {id}.")));
    }
    let directory = |directory: DescribeLogDirsResult| Directory {
        path: Text::new(&directory.log_dir),
        failure: check(directory.error_code, None).err(),
        logs: Size(Some(log_bytes(&directory))),
        free: Size(Some(directory.usable_bytes)),
        total: Size(Some(directory.total_bytes)),
    };
    let directories = kafka::directories(&context.client, id).await.map(|all| all.into_iter().map(directory).collect());
    let resource = settings::Resource::broker(id);
    let settings = resource.describe(&context.client).await;
    let page = BrokerPage { id, directories, settings, action: resource.page };
    context.page("Cluster", format!("Broker {id}"), page).await
}

fn log_bytes(directory: &DescribeLogDirsResult) -> i64 {
    directory.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.partition_size).sum()
}
