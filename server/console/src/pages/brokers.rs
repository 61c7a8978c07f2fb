//! The page of one broker, dead or alive.

use askama::Template;
use axum::response::Response;
use corelane_core::base::NodeId;
use corelane_core::protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

use super::health::partitions::{Placement, Row};
use super::health::roster::{Broker, State};
use super::settings::{self, Setting};
use crate::context::Context;
use crate::failure::{Failure, Result, check};
use crate::format::Size;
use crate::kafka;
use crate::layout::Pager;
use crate::text::Text;

#[derive(Template)]
#[template(path = "broker.html")]
struct BrokerPage<'a> {
    id: i32,
    broker: &'a Broker,
    /// The partitions that lack this broker.
    rows: Vec<Row<'a>>,
    pager: Pager,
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
    let placement = Placement::read(&context.client).await?;
    let unknown = || Failure::not_found(format!("The cluster has no broker {id}."));
    let broker = placement.roster.brokers.get(&NodeId(id)).ok_or_else(unknown)?;
    let mut rows = placement.faulty();
    rows.retain(|row| row.causes.iter().any(|(cause, _)| cause.0 == id));
    let pager = Pager::paginate(&context.input, &mut rows)?;
    let directory = |directory: DescribeLogDirsResult| Directory {
        path: Text::new(&directory.log_dir),
        failure: check(directory.error_code, None).err(),
        logs: Size(Some(log_bytes(&directory))),
        free: Size(Some(directory.usable_bytes)),
        total: Size(Some(directory.total_bytes)),
    };
    let resource = settings::Resource::broker(id);
    let (directories, settings) = if broker.state.has_failed() {
        let failure = Failure::unavailable("Only a running broker can tell them.");
        (Err(failure.clone()), Err(failure))
    } else {
        (kafka::directories(&context.client, id).await, resource.describe(&context.client).await)
    };
    let directories = directories.map(|all| all.into_iter().map(directory).collect());
    let page = BrokerPage { id, broker, rows, pager, directories, settings, action: resource.page };
    context.page("Cluster", format!("Broker {id}"), page).await
}

pub(super) fn log_bytes(directory: &DescribeLogDirsResult) -> i64 {
    directory.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.partition_size).sum()
}
