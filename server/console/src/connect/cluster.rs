//! The calls to a Connect cluster, and the choice among its workers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::http::{Method, StatusCode};
use corelane_core::compact::CompactSort;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::value::RawValue;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::mask::{Mask, Messages};
use super::status::{Config, Status, Summary, WithInfo, WithStatus};
use super::trace::Trace;
use super::worker::Worker;
use crate::failure::{Failure, Result};
use crate::limits::connect::{CHANGE_ATTEMPTS_MAX, CHANGE_PAUSE, CHANGE_TIME_MAX, HEDGE_DELAY, READ_TIME_MAX};
use crate::text::Text;

/// The parser's own message is not shown, because it quotes the response.
const MALFORMED: &str = "sent a response that is not that of Kafka Connect 3.0 or later";

pub(crate) struct ConnectCluster {
    pub(crate) name: Text,
    pub(super) workers: Vec<Worker>,
    pub(super) messages: Messages,
    /// The index of the worker that answered last.
    pub(super) preferred: AtomicUsize,
    /// Permits to hold a response in memory, shared by all clusters.
    pub(super) responses: Arc<Semaphore>,
}

#[derive(Clone, Copy)]
pub(crate) enum Action {
    Pause,
    Resume,
    Restart,
    RestartFailed,
    RestartTask(u32),
}

/// Whether a name can be one segment of a path. Proxies decode slashes and resolve dots, however they are encoded.
pub(crate) fn is_addressable(connector: &Text) -> bool {
    let before_parameters = connector.raw().split(';').next().unwrap_or_default();
    !matches!(before_parameters, "" | "." | "..") && !connector.raw().contains(['/', '\\'])
}

/// Whether workers handle the name correctly in a path. They forward a restart to each other without encoding these
/// characters again, so a restart of `a;b` or `%61` would reach the connector `a`.
fn is_plain(connector: &Text) -> bool {
    is_addressable(connector) && !connector.raw().contains(['%', ';', '{', '}'])
}

impl ConnectCluster {
    pub(crate) fn urls(&self) -> Vec<String> {
        self.workers.iter().map(Worker::url).collect()
    }

    /// All connectors, the failed ones first.
    pub(crate) async fn connectors(&self) -> Result<Vec<Summary>> {
        let all: BTreeMap<String, WithStatus<IgnoredAny>> = self.read("/connectors?expand=status").await?;
        let mut connectors: Vec<_> = all.iter().map(|(name, it)| it.status.summary(Text::new(name))).collect();
        connectors.compact_sort_by_key(|connector| !connector.has_failed());
        Ok(connectors)
    }

    // The list is the slower source. It serves names that do not fit into a path, and tells a missing connector from a
    // worker that answers 404 to everything while it starts.
    pub(crate) async fn status(&self, connector: &Text) -> Result<Status<Trace>> {
        match self.read_of(connector, "status").await? {
            Some(status) => Ok(status),
            None => Ok(self.read_in_list::<WithStatus<Trace>>(connector, "status").await?.status),
        }
    }

    async fn config(&self, connector: &Text) -> Result<Config> {
        match self.read_of(connector, "config").await? {
            Some(config) => Ok(config),
            None => Ok(self.read_in_list::<WithInfo>(connector, "info").await?.info.config),
        }
    }

    /// The mask for the stack traces of a connector.
    pub(crate) async fn mask(&self, connector: &Text) -> Mask {
        if self.messages == Messages::Hidden {
            return Mask::All("the operator has turned them off");
        }
        match self.config(connector).await {
            Ok(config) => Mask::new(&config, self.messages),
            Err(_) => Mask::All("the console cannot read the settings that it has to mask in them"),
        }
    }

    /// The consumer group of a sink. `None` if a setting names another than the usual one.
    pub(crate) async fn group(&self, connector: &Text) -> Result<Option<Text>> {
        let usual = format!("connect-{}", connector.raw());
        let chosen = self.config(connector).await?.remove("consumer.override.group.id").flatten();
        Ok(chosen.is_none_or(|chosen| chosen.trim() == usual).then(|| Text::new(&usual)))
    }

    /// Sends a change to the worker that answered the last read. It is repeated only after a refusal.
    pub(crate) async fn change(&self, connector: &Text, action: Action) -> Result<()> {
        if !is_addressable(connector) {
            return Err(Failure::invalid("The name of this connector cannot be part of a URL of Connect's REST API."));
        }
        let late = "The worker did not answer in time. Check whether the change took effect before you repeat it.";
        let outcome = timeout(CHANGE_TIME_MAX, self.send_change(connector, action)).await;
        outcome.map_err(|_| Failure::new(StatusCode::GATEWAY_TIMEOUT, late))?
    }

    async fn send_change(&self, connector: &Text, action: Action) -> Result<()> {
        let (method, path) = action.request(connector);
        // Without forwarding, every worker but the responsible one answers 409.
        let candidates = if is_plain(connector) { 1 } else { self.workers.len() };
        for (_, worker) in self.in_order().take(candidates).cycle().take(CHANGE_ATTEMPTS_MAX) {
            match worker.send(method.clone(), &path).await?.status {
                StatusCode::CONFLICT => sleep(CHANGE_PAUSE).await,
                StatusCode::NO_CONTENT if matches!(action, Action::Restart | Action::RestartFailed) => {
                    return Err(worker.failure("is older than Kafka 3.0 and restarted no task. Restart each by itself"));
                }
                status if status.is_success() => return Ok(()),
                StatusCode::NOT_FOUND => return Err(Failure::not_found("The connector or task no longer exists.")),
                status => return Err(worker.refusal(status)),
            }
        }
        let other_cause = if is_plain(connector) { "" } else { ", or the console lacks the responsible worker's URL" };
        let message = format!("The workers are rebalancing{other_cause}. Nothing was changed; try again in a moment.");
        Err(Failure::new(StatusCode::CONFLICT, message))
    }

    async fn read_of<T: DeserializeOwned>(&self, connector: &Text, resource: &str) -> Result<Option<T>> {
        if !is_plain(connector) {
            return Ok(None);
        }
        self.read_or(&format!("/connectors/{}/{resource}", connector.url()), || Some(None)).await
    }

    async fn read_in_list<T: DeserializeOwned>(&self, connector: &Text, expansion: &str) -> Result<T> {
        let all: BTreeMap<String, Box<RawValue>> = self.read(&format!("/connectors?expand={expansion}")).await?;
        let missing = || Failure::not_found(format!("Cluster {} has no connector \"{connector}\".", self.name));
        serde_json::from_str(all.get(connector.raw()).ok_or_else(missing)?.get())
            .map_err(|_| Failure::new(StatusCode::BAD_GATEWAY, format!("A worker {MALFORMED}.")))
    }

    async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.read_or(path, || None).await
    }

    /// The first good response. Each worker is asked a little later than the one before. `if_missing` may give a value
    /// for the status 404.
    async fn read_or<T: DeserializeOwned>(&self, path: &str, if_missing: fn() -> Option<T>) -> Result<T> {
        let mut attempts = FuturesUnordered::new();
        for (turn, (index, worker)) in (0..).zip(self.in_order()) {
            attempts.push(async move {
                sleep(HEDGE_DELAY * turn).await;
                let late = |_| Err(worker.failure(format!("did not answer within {} s", READ_TIME_MAX.as_secs())));
                (index, timeout(READ_TIME_MAX, self.read_from(worker, path, if_missing)).await.unwrap_or_else(late))
            });
        }
        let mut failures = Vec::new();
        while let Some((index, outcome)) = attempts.next().await {
            match outcome {
                Ok(value) => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return Ok(value);
                }
                Err(failure) => failures.push(failure.to_string()),
            }
        }
        Err(Failure::new(StatusCode::BAD_GATEWAY, failures.join("\n")))
    }

    async fn read_from<T: DeserializeOwned>(
        &self,
        worker: &Worker,
        path: &str,
        if_missing: fn() -> Option<T>,
    ) -> Result<T> {
        let reply = worker.send(Method::GET, path).await?;
        if reply.status != StatusCode::OK {
            let status = reply.status;
            return if_missing().filter(|_| status == StatusCode::NOT_FOUND).ok_or_else(|| worker.refusal(status));
        }
        let _permit = self.responses.acquire().await;
        serde_json::from_slice(&worker.body(reply).await?).map_err(|_| worker.failure(MALFORMED))
    }

    fn in_order(&self) -> impl Iterator<Item = (usize, &Worker)> + Clone {
        let first = self.preferred.load(Ordering::Relaxed);
        self.workers.iter().enumerate().cycle().skip(first).take(self.workers.len())
    }
}

impl Action {
    fn request(self, connector: &Text) -> (Method, String) {
        let (method, resource) = match self {
            Self::Pause => (Method::PUT, "pause".to_owned()),
            Self::Resume => (Method::PUT, "resume".to_owned()),
            Self::Restart => (Method::POST, "restart?includeTasks=true".to_owned()),
            Self::RestartFailed => (Method::POST, "restart?includeTasks=true&onlyFailed=true".to_owned()),
            Self::RestartTask(task) => (Method::POST, format!("tasks/{task}/restart")),
        };
        let mut path = format!("/connectors/{}/{resource}", connector.url());
        if method == Method::POST && !is_plain(connector) {
            path += if resource.contains('?') { "&forward=false" } else { "?forward=false" };
        }
        (method, path)
    }
}
