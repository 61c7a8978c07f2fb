//! `/metrics/clients`: the metrics that clients have sent of themselves (KIP-714).
//!
//! Pushes are taken apart, and the page is written, on other threads than the one that answers health checks.

mod labels;
mod otlp;
mod values;

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Instant;

use axum::Router;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use corelane_server::metrics::queries::ClientPush;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use self::values::Values;
use crate::panics;

type Shared = Arc<Mutex<Values>>;

/// Takes what the shards hand on from now on.
pub(crate) fn routes(pushes: Receiver<ClientPush>) -> io::Result<Router> {
    let values = Shared::default();
    let taken = Arc::clone(&values);
    panics::spawn("corelane-pushes", move || {
        for push in pushes {
            let mut values = taken.blocking_lock();
            if catch_unwind(AssertUnwindSafe(|| values.take(push, Instant::now()))).is_err() {
                // They may be changed half-way. The clients send them again.
                *values = Values::default();
            }
        }
    })?;
    Ok(Router::new().route("/metrics/clients", get(page)).with_state(values))
}

async fn page(State(values): State<Shared>) -> impl IntoResponse {
    let mut values = values.lock_owned().await;
    // The lock comes back with the page, so the next page is begun only when this one counts against the budget.
    let written = spawn_blocking(move || (values.page(Instant::now()), values)).await;
    let (text, _values) = written.unwrap_or_else(|error| resume_unwind(error.into_panic()));
    ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text)
}
