//! Health checks: is this process alive, and should it get clients?
//!
//! Liveness is about the process only. It ignores the cluster, the disk and recovery. A restart fixes none of these,
//! and automation that restarts brokers because others are unhealthy has taken whole clusters down.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use corelane_core::limits::{HEALTH_INTERVAL_MS, SHARD_TIMEOUT_MS};
use corelane_server::metrics::queries::{Health, MetricsClient, MetricsQuery, Phase};
use serde::Serialize;

/// The latest health report of a shard.
#[derive(Clone, Copy)]
struct LastAnswer {
    at: Instant,
    health: Health,
    /// A query is in flight.
    is_query_pending: bool,
}

/// The latest health reports of all shards, and last that of the control thread.
#[derive(Clone)]
pub(crate) struct Watch(Arc<Mutex<Vec<LastAnswer>>>);

impl Watch {
    /// Starts polling the shards and the control thread.
    pub(crate) fn begin(client: MetricsClient) -> Self {
        let unknown = LastAnswer { at: Instant::now(), health: Health::default(), is_query_pending: false };
        let watch = Self(Arc::new(Mutex::new(vec![unknown; client.control() + 1])));
        let this = watch.clone();
        tokio::spawn(async move {
            loop {
                (0..=client.control()).for_each(|shard| this.query(&client, shard));
                tokio::time::sleep(Duration::from_millis(HEALTH_INTERVAL_MS)).await;
            }
        });
        watch
    }

    fn answers(&self) -> MutexGuard<'_, Vec<LastAnswer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn query(&self, client: &MetricsClient, shard: usize) {
        if std::mem::replace(&mut self.answers()[shard].is_query_pending, true) {
            return;
        }
        let this = self.clone();
        let reply =
            move |health| this.answers()[shard] = LastAnswer { at: Instant::now(), health, is_query_pending: false };
        if !client.send(shard, MetricsQuery::Health(Box::new(reply))) {
            self.answers()[shard].is_query_pending = false;
        }
    }

    /// Names a thread that has not answered for too long.
    fn liveness(&self) -> Liveness {
        let age_max = Duration::from_millis(SHARD_TIMEOUT_MS);
        let answers = self.answers();
        match answers.iter().position(|answer| answer.at.elapsed() > age_max) {
            None => Liveness::Alive,
            Some(last) if last + 1 == answers.len() => Liveness::ControlStuck { thread: "control" },
            Some(shard) => Liveness::Stuck { shard },
        }
    }

    pub(crate) fn status(&self) -> Status {
        let answers = self.answers();
        let first = answers.first().map(|answer| answer.health).unwrap_or_default();
        let unopened_logs = answers.iter().map(|answer| answer.health.unopened_logs).sum();
        let is_inactive = answers.last().is_some_and(|control| control.health.is_inactive);
        Status { phase: first.phase, is_fenced: first.is_fenced, is_inactive, unopened_logs }
    }
}

/// How the node is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Status {
    phase: Phase,
    is_fenced: bool,
    is_inactive: bool,
    unopened_logs: usize,
}

impl Status {
    /// The number that Kafka has for this state (`BrokerState`).
    pub(crate) fn number(self) -> u8 {
        match self.phase {
            Phase::Starting if self.unopened_logs == 0 => 1,
            Phase::Starting => 2,
            Phase::Running => 3,
            Phase::HandingOver => 6,
            Phase::Stopping => 7,
        }
    }

    fn name(self) -> &'static str {
        match self.phase {
            Phase::Starting if self.unopened_logs == 0 => "starting",
            Phase::Starting => "opening logs",
            Phase::Running if self.is_fenced => "fenced",
            Phase::Running if self.is_inactive => "inactive",
            Phase::Running => "running",
            Phase::HandingOver | Phase::Stopping => "stopping",
        }
    }

    fn is_ready(self) -> bool {
        self.phase == Phase::Running && !self.is_fenced && !self.is_inactive
    }
}

pub(crate) fn routes(watch: Watch) -> Router {
    Router::new()
        .route("/healthz", get(alive))
        .route("/readyz", get(ready))
        .route("/v1/ready", get(strimzi_ready))
        .route("/v1/ready/", get(strimzi_ready))
        .route("/v1/broker-state", get(strimzi_state))
        .route("/v1/broker-state/", get(strimzi_state))
        .with_state(watch)
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "status", rename_all = "lowercase")]
enum Liveness {
    Alive,
    Stuck {
        shard: usize,
    },
    #[serde(rename = "stuck")]
    ControlStuck {
        thread: &'static str,
    },
}

#[derive(Serialize)]
struct Readiness {
    status: &'static str,
    logs_left: usize,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct StrimziState {
    broker_state: u8,
    #[serde(skip_serializing_if = "Option::is_none")]
    recovery_state: Option<RecoveryState>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RecoveryState {
    remaining_logs_to_recover: usize,
}

async fn alive(State(watch): State<Watch>) -> Response {
    let liveness = watch.liveness();
    json(if liveness == Liveness::Alive { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, &liveness)
}

async fn ready(State(watch): State<Watch>) -> Response {
    let status = watch.status();
    let code = if status.is_ready() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    json(code, &Readiness { status: status.name(), logs_left: status.unopened_logs })
}

/// Strimzi's readiness probe: whether the broker has got as far as to serve.
async fn strimzi_ready(State(watch): State<Watch>) -> StatusCode {
    if watch.status().number() >= 3 { StatusCode::NO_CONTENT } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// Strimzi reads this before it restarts a broker. It does not restart one in state 2 (recovery).
async fn strimzi_state(State(watch): State<Watch>) -> Response {
    let status = watch.status();
    let broker_state = status.number();
    let recovery_state =
        (broker_state == 2).then_some(RecoveryState { remaining_logs_to_recover: status.unopened_logs });
    json(StatusCode::OK, &StrimziState { broker_state, recovery_state })
}

fn json(code: StatusCode, body: &impl Serialize) -> Response {
    let text = serde_json::to_string(body).expect("numbers and strings have a JSON form");
    (code, [(CONTENT_TYPE, "application/json")], text + "\n").into_response()
}

#[cfg(test)]
mod tests {
    use corelane_server::metrics::queries::queries;

    use super::*;

    fn watch(answers: &[(u64, Health)]) -> Watch {
        let now = Instant::now() + Duration::from_secs(100);
        let answer = |(age_ms, health): &(u64, Health)| LastAnswer {
            at: now - Duration::from_millis(*age_ms),
            health: *health,
            is_query_pending: false,
        };
        Watch(Arc::new(Mutex::new(answers.iter().map(answer).collect())))
    }

    #[test]
    fn a_thread_that_stands_still_is_named() {
        let old = SHARD_TIMEOUT_MS + 100_001;
        let liveness = |ages_ms: [u64; 3]| watch(&ages_ms.map(|age_ms| (age_ms, Health::default()))).liveness();
        assert_eq!(liveness([0, 99_000, 0]), Liveness::Alive);
        assert_eq!(liveness([0, old, 0]), Liveness::Stuck { shard: 1 });
        let of_control = serde_json::to_string(&liveness([0, 0, old])).unwrap();
        assert_eq!(of_control, r#"{"status":"stuck","thread":"control"}"#);
    }

    #[test]
    fn a_controller_is_ready_once_a_voter_leads() {
        let running = (0, Health { phase: Phase::Running, ..Health::default() });
        for (is_inactive, name) in [(true, "inactive"), (false, "running")] {
            let status = watch(&[running, (0, Health { is_inactive, ..Health::default() })]).status();
            assert_eq!((status.name(), status.is_ready()), (name, !is_inactive));
        }
    }

    #[test]
    fn a_node_is_ready_between_its_start_and_its_stop() {
        let health =
            |phase, is_fenced, unopened_logs| (0, Health { phase, is_fenced, is_inactive: false, unopened_logs });
        for (first, second, number, name, is_ready) in [
            (health(Phase::Starting, false, 0), 0, 1, "starting", false),
            (health(Phase::Starting, false, 0), 3, 2, "opening logs", false),
            (health(Phase::Running, false, 0), 0, 3, "running", true),
            (health(Phase::Running, false, 1), 2, 3, "running", true),
            (health(Phase::Running, true, 0), 0, 3, "fenced", false),
            (health(Phase::HandingOver, false, 0), 0, 6, "stopping", false),
            (health(Phase::Stopping, false, 0), 0, 7, "stopping", false),
        ] {
            let status = watch(&[first, health(Phase::Starting, false, second)]).status();
            assert_eq!((status.number(), status.name(), status.is_ready()), (number, name, is_ready));
        }
    }

    #[test]
    fn a_shard_that_does_not_answer_is_asked_once() {
        let (client, _pushes, _queries) = queries(1);
        let watch = watch(&[(0, Health::default())]);
        (0..100).for_each(|_| watch.query(&client, 0));
        assert!(watch.answers()[0].is_query_pending, "the first question is still on its way");
    }
}
