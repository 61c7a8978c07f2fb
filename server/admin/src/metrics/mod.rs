//! `/metrics`: what the shards have counted, in the names that existing dashboards and alerts ask for.

mod audit;
mod broker;
mod certificates;
mod cluster;
mod controller;
mod findings;
mod groups;
mod lag;
mod loads;
mod names;
mod page;
mod partitions;
mod positions;
mod process;
mod recent;
mod remote;
mod requests;
mod scrape;
mod shards;
mod share_fetch;
mod time_use;
mod traffic;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use corelane_server::metrics::queries::MetricsClient;
use tokio::runtime::Handle;
use tokio::sync::Mutex;

pub(crate) use self::loads::load_source;
pub(crate) use self::page::escape;
use self::page::{Dialect, Page};
pub(crate) use self::positions::Positions;
use self::scrape::{Reports, Scraper};
pub(crate) use self::shards::shard_totals;
use crate::health::Watch;

/// The state of the `/metrics` handler.
#[derive(Clone)]
struct Metrics {
    scraper: Arc<Scraper>,
    watch: Watch,
    /// One scrape at a time has a thread, also if its client has gone.
    turn: Arc<Mutex<()>>,
}

pub(crate) fn routes(metrics_client: MetricsClient, watch: Watch) -> Router {
    let scraper = Arc::new(Scraper::new(metrics_client));
    Router::new().route("/metrics", get(metrics)).with_state(Metrics { scraper, watch, turn: Arc::default() })
}

async fn metrics(State(metrics): State<Metrics>, Query(parameters): Query<Vec<(String, String)>>) -> Response {
    let names = parameters.iter().find(|(name, _)| name == "names").map(|(_, value)| value.as_str());
    let dialect = match names {
        None => Dialect::Jmx,
        Some("confluent") => Dialect::Confluent,
        Some(other) => {
            let message = format!("names={other:?} is not known; ask for names=confluent, or leave it out\n");
            return (StatusCode::BAD_REQUEST, message).into_response();
        }
    };
    // A large broker takes seconds for this, and the probes share this thread.
    let turn = Arc::clone(&metrics.turn).lock_owned().await;
    let scrape = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        let reports = Handle::current().block_on(metrics.scraper.reports());
        reports.map(|reports| write(dialect, &reports, metrics.watch.status().number()))
    });
    let Ok(scraped) = scrape.await else { return StatusCode::INTERNAL_SERVER_ERROR.into_response() };
    match scraped {
        Ok(text) => ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response(),
        // A part of the shards would make every sum wrong.
        Err(silence) => (StatusCode::SERVICE_UNAVAILABLE, format!("{silence}; try again\n")).into_response(),
    }
}

fn write(dialect: Dialect, reports: &Reports, broker_state: u8) -> String {
    let mut page = Page::new(dialect);
    broker::write(&mut page, reports, broker_state);
    process::write(&mut page);
    certificates::write(&mut page);
    audit::write(&mut page);
    requests::write(&mut page, reports);
    controller::write(&mut page, reports);
    findings::write(&mut page, reports);
    if !reports.config().is_broker {
        return page.into_text();
    }
    time_use::write(&mut page, &reports.shards);
    cluster::write(&mut page, reports);
    let topics = traffic::write(&mut page, reports);
    remote::write(&mut page, &reports.shards);
    let partitions = partitions::write(&mut page, reports);
    let groups = groups::write(&mut page, reports);
    let waits = share_fetch::write_waits(&mut page, &reports.shards);
    let mut left_out = page.metric(&names::LEFT_OUT);
    for (what, count) in
        [("topics", topics), ("partitions", partitions), ("share_waits", waits)].into_iter().chain(groups)
    {
        left_out.add(&[("what", &what)], count);
    }
    page.into_text()
}
