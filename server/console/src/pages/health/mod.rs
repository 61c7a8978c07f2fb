//! The first page: the health of the cluster, with the cause of each fault and a command for it.
//!
//! The page waits only briefly for single brokers and the controller, and marks late answers as pending. Its refreshes
//! wait long enough to tell a slow node from a silent one.

mod findings;
pub(super) mod partitions;
pub(super) mod roster;

use std::collections::BTreeMap;
use std::time::Duration;

use askama::Template;
use axum::http::StatusCode;
use axum::response::Response;
use corelane_core::base::NodeId;
use corelane_core::protocol::messages::DescribeLogDirsResponse;
use corelane_core::protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use corelane_core::security::acl::Operation;
use corelane_tokio_client::Client;
use futures_util::future::{join_all, join5};
use tokio::time::timeout;

use self::findings::Summary;
use self::roster::Roster;
use super::brokers::log_bytes;
use super::quorum::Quorum;
use super::reassignments::Reassignments;
use crate::context::Context;
use crate::failure::Result;
use crate::format::Size;
use crate::kafka::{self, Topic};
use crate::lag::{self, Behind};
use crate::layout;
use crate::limits::REQUEST_TIME_MAX;
use crate::limits::health::{GLANCE_TIME_MAX, NAMED_GROUPS_MAX};

/// A part of the page. It is `None` if the page did not wait for it.
type Part<T> = Option<Result<T>>;

struct Health {
    roster: Roster,
    topics: Vec<Topic>,
    quorum: Part<Quorum>,
    reassignments: Part<Reassignments>,
    directories: BTreeMap<NodeId, Vec<DescribeLogDirsResult>>,
}

impl Health {
    async fn read(client: &Client, wait: Duration) -> Result<Self> {
        let mut roster = Roster::describe(client).await?;
        let (running, allowed) = (roster.running(), &roster.require(Operation::DESCRIBE));
        let directories_of = |id: NodeId| async move {
            let directories = part(allowed, wait, kafka::directories(client, id.0)).await?;
            Some((id, directories))
        };
        let ((), mut quorum, reassignments, answers, topics) = join5(
            roster.probe(client, wait),
            part(allowed, wait, Quorum::describe(client)),
            part(allowed, wait, Reassignments::list(client)),
            join_all(running.into_iter().map(directories_of)),
            Topic::all(client),
        )
        .await;
        let topics = topics?;
        roster.count(&topics);
        if let Some(Ok(quorum)) = &mut quorum {
            quorum.drop_observers(&|id| roster.brokers.values().any(|broker| broker.facts.knows_removal_of(id)));
        }
        let mut directories = BTreeMap::new();
        for (id, results) in answers.into_iter().flatten() {
            let Some(broker) = roster.brokers.get_mut(&id) else { continue };
            match results {
                Ok(results) => {
                    let response = DescribeLogDirsResponse { results, ..Default::default() };
                    broker.facts.take_directories(&response);
                    directories.insert(id, response.results);
                }
                Err(failure) => broker.facts.has_silent_disks = failure.status == StatusCode::SERVICE_UNAVAILABLE,
            }
        }
        Ok(Self { roster, topics, quorum, reassignments, directories })
    }

    fn may_describe(&self) -> bool {
        self.roster.require(Operation::DESCRIBE).is_ok()
    }

    fn may_read_reports(&self) -> bool {
        self.roster.require(Operation::DESCRIBE_CONFIGS).is_ok()
    }

    fn size(&self, broker: &NodeId) -> Size {
        Size(self.directories.get(broker).map(|directories| directories.iter().map(log_bytes).sum()))
    }
}

/// Sends no request that is sure to be denied, since each refresh would add it to the brokers' logs.
async fn part<T>(allowed: &Result<()>, wait: Duration, read: impl Future<Output = Result<T>>) -> Part<T> {
    match allowed {
        Ok(()) => timeout(wait, read).await.ok(),
        Err(failure) => Some(Err(failure.clone())),
    }
}

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview {
    report: Result<(Summary, Health)>,
    has_shards: bool,
}

#[derive(Template)]
#[template(path = "health.html")]
struct Fragment {
    report: Result<(Summary, Health)>,
}

/// The inner failure is shown on the page, which goes on refreshing.
async fn report(context: &Context, wait: Duration) -> Result<Result<(Summary, Health)>> {
    match Health::read(&context.client, wait).await {
        Err(failure) if failure.status == StatusCode::UNAUTHORIZED => Err(failure),
        health => Ok(health.map(|health| (Summary::new(&health), health))),
    }
}

pub(super) async fn overview(context: Context) -> Result<Response> {
    let report = report(&context, GLANCE_TIME_MAX).await?;
    context.page("Cluster", "Cluster", Overview { report, has_shards: context.console.options.shards.is_some() }).await
}

pub(super) async fn fragment(context: Context) -> Result<Response> {
    layout::html(&Fragment { report: report(&context, REQUEST_TIME_MAX).await? })
}

#[derive(Template)]
#[template(path = "health_groups.html")]
struct Groups {
    behind: Behind,
}

/// The groups refresh on their own, so that a silent coordinator delays nothing else.
pub(super) async fn groups(context: Context) -> Result<Response> {
    let mut behind = lag::behind(&context).await?;
    behind.groups.truncate(NAMED_GROUPS_MAX);
    layout::html(&Groups { behind })
}
