//! Kafka Connect: clusters, connectors, tasks and their errors.
//!
//! Each page is a frame that polls for its content. So it opens at once while a worker is silent, and recovers with it.

mod access;
pub(super) mod actions;

use askama::Template;
use axum::response::{IntoResponse, Redirect, Response};
use corelane_core::compact::CompactSort;

use self::access::Authorized;
use self::actions::view;
use crate::connect::{ConnectCluster, Instance, Kind, Mask, MaskedTrace, State, Summary, Trace, is_addressable};
use crate::failure::{Failure, Result};
use crate::input::Input;
use crate::layout::{Pager, html};
use crate::text::Text;

const SECTION: &str = "Connect";

#[derive(Template)]
#[template(path = "connect/clusters.html")]
struct Clusters<'a> {
    clusters: &'a [ConnectCluster],
}

pub(super) async fn clusters(request: Authorized) -> Result<Response> {
    request.context.page(SECTION, "Kafka Connect", Clusters { clusters: request.clusters() }).await
}

#[derive(Template)]
#[template(path = "connect/totals.html")]
struct Totals {
    connectors: usize,
    failed: usize,
    suspended: usize,
    running_tasks: usize,
    all_tasks: usize,
}

impl Totals {
    fn of(connectors: &[Summary]) -> Self {
        Self {
            connectors: connectors.len(),
            failed: connectors.iter().filter(|connector| connector.has_failed()).count(),
            suspended: connectors.iter().filter(|connector| connector.is_suspended()).count(),
            running_tasks: connectors.iter().map(Summary::running_tasks).sum(),
            all_tasks: connectors.iter().map(Summary::all_tasks).sum(),
        }
    }
}

pub(super) async fn totals(request: Authorized) -> Result<Response> {
    html(&Totals::of(&request.cluster()?.connectors().await?))
}

#[derive(Template)]
#[template(path = "connect/cluster.html")]
struct Cluster<'a> {
    input: &'a Input,
    cluster: &'a Text,
    view: String,
}

pub(super) async fn cluster(request: Authorized) -> Result<Response> {
    let (cluster, input) = (request.cluster()?, &request.context.input);
    let page = Cluster { input, cluster: &cluster.name, view: view(cluster, input) };
    request.context.page(SECTION, &cluster.name, page).await
}

#[derive(Template)]
#[template(path = "connect/connectors.html")]
struct Connectors<'a> {
    cluster: &'a Text,
    view: String,
    totals: Totals,
    rows: Vec<Summary>,
    pager: Pager,
}

pub(super) async fn connectors(request: Authorized) -> Result<Response> {
    let (cluster, input) = (request.cluster()?, &request.context.input);
    let mut rows = cluster.connectors().await?;
    let totals = Totals::of(&rows);
    let word = input.trimmed("filter").to_lowercase();
    rows.retain(|row| {
        let has_state = row.tasks.keys().chain([&row.state]).any(|state| state.name() == word);
        input.admits(row.name.raw()) || row.kind.name() == word || has_state
    });
    let pager = Pager::paginate(input, &mut rows)?;
    html(&Connectors { cluster: &cluster.name, view: view(cluster, input), totals, rows, pager })
}

#[derive(Template)]
#[template(path = "connect/connector.html")]
struct Connector<'a> {
    cluster: &'a Text,
    name: &'a Text,
    view: String,
}

pub(super) async fn connector(request: Authorized) -> Result<Response> {
    let (cluster, input) = (request.cluster()?, &request.context.input);
    let name = &input.name("connector")?;
    request.context.page(SECTION, name, Connector { cluster: &cluster.name, name, view: view(cluster, input) }).await
}

#[derive(Template)]
#[template(path = "connect/tasks.html")]
struct Tasks {
    query: String,
    connector: Summary,
    instance: Instance<Trace>,
    tasks: Vec<Instance<Trace>>,
    /// Present if there is a trace.
    mask: Option<Mask>,
    pager: Pager,
}

impl Tasks {
    fn error(&self, instance: &Instance<Trace>) -> Option<MaskedTrace> {
        Some(instance.trace.as_ref()?.masked(self.mask.as_ref()?))
    }
}

pub(super) async fn tasks(request: Authorized) -> Result<Response> {
    let (cluster, input) = (request.cluster()?, &request.context.input);
    let name = input.name("connector")?;
    let query = format!("{}&connector={}", view(cluster, input), name.url());
    let status = cluster.status(&name).await?;
    let (connector, instance, mut tasks) = (status.summary(name), status.connector, status.tasks);
    tasks.compact_sort_by_key(|task| (task.state != State::Failed, task.id));
    let pager = Pager::paginate(input, &mut tasks)?;
    tasks.shrink_to_fit();
    let has_trace = tasks.iter().chain([&instance]).any(|it| it.trace.is_some());
    let mask = if has_trace { Some(cluster.mask(&connector.name).await) } else { None };
    html(&Tasks { query, connector, instance, tasks, mask, pager })
}

/// Leads to the group of a sink.
pub(super) async fn group(request: Authorized) -> Result<Response> {
    let group = request.cluster()?.group(&request.context.input.name("connector")?).await?;
    let message =
        "A setting names the group of this sink, and the console shows no settings. Look for it under Groups.";
    let group = group.ok_or_else(|| Failure::not_found(message))?;
    Ok(Redirect::to(&format!("/group?group={}", group.url())).into_response())
}
