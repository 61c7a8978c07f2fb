//! The admin plane: one ordinary thread that serves health checks and metrics over HTTP.
//!
//! It shares no state with the shards. It sends them queries, which they answer when they have time, so it cannot slow
//! them down. It starts before the shards, because a broker must report that it is alive even during an hour of
//! recovery.
//!
//! [`Web`] serves the console and the schema registry, on threads of their own.
//!
//! A panic on any of these threads fails one request, and the process goes on.

mod connections;
mod health;
mod host;
mod metrics;
mod panics;
mod responses;
mod stores;
mod telemetry;
mod test_panics;
mod web;

use std::io;
use std::sync::mpsc::Receiver;

use axum::Router;
use corelane_core::limits::ADMIN_CONNECTIONS_MAX;
use corelane_server::metrics::queries::{ClientPush, MetricsClient};

use self::connections::Endpoint;
use self::health::Watch;
pub use self::panics::install_panic_hook;
pub use self::stores::{reload_stores, watch_stores};
pub use self::web::{PreparedWeb, Web, WebEndpoints, WebOptions};

/// Serves at `address` what the shards answer, and the metrics that clients push.
///
/// # Errors
/// The address cannot be listened on.
pub fn start(address: &(String, u16), metrics_client: MetricsClient, pushes: Receiver<ClientPush>) -> io::Result<()> {
    let endpoint = Endpoint::bind("corelane.admin.address=", address, ADMIN_CONNECTIONS_MAX)?;
    let (runtime, telemetry) = (panics::runtime("admin")?, telemetry::routes(pushes)?);
    panics::spawn("corelane-admin", move || {
        runtime.block_on(async {
            let watch = Watch::begin(metrics_client.clone());
            let router =
                Router::new().merge(metrics::routes(metrics_client, watch.clone())).merge(health::routes(watch));
            endpoint.serve(router.merge(telemetry)).await;
        });
    })
}
