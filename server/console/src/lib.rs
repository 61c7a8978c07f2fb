//! The web console: a Kafka client that renders pages.
//!
//! Requests go to the brokers as the user who is logged in, so the brokers' ACLs and quotas apply, and any
//! Kafka-compatible cluster will do. Only the load of the shards comes from inside the process.
//!
//! A request passes `guard`, becomes a `Context`, and reaches one of the `pages`. The router decodes and searches
//! records on the thread that serves it, so it needs a thread of its own.

#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::unwrap_used))]

mod connect;
mod context;
mod failure;
mod format;
mod guard;
mod history;
mod input;
mod kafka;
mod lag;
mod layout;
mod limits;
mod login;
mod pages;
mod producing;
mod records;
mod registry;
mod replay;
mod session;
mod text;
mod typed_time;

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::middleware::from_fn_with_state;
use axum::response::Response;
use axum::routing::{get, post};
use corelane_tokio_client::{Attempts, Cluster};
use futures_util::future::join;
use hdrhistogram::Histogram;
use tokio::sync::{Mutex, Semaphore};

pub use self::connect::ConnectClusters;
use self::failure::Failure;
pub use self::history::{BrokerLoad, BrokerTime, ClientTime, ClusterLoad, LoadSource, ShardLoad, ShardTime, Traffic};
pub use self::lag::{GroupOffsets, LagSources, LocalBroker, LogRange, RecordKey, StoredOffset, Survey, TopicLogs};

/// The configuration of a console.
pub struct Options {
    /// The way to the brokers.
    pub connect: Cluster,
    /// How users log in.
    pub login: Login,
    /// The limit on wrong passwords.
    pub attempts: Attempts,
    /// The Kafka Connect clusters.
    pub kafka_connect: ConnectClusters,
    /// The schema registry, if there is one.
    pub registry: Option<Registry>,
    /// The topic in which a registry keeps its schemas.
    pub registry_topic: String,
    /// The shards, if the console runs inside a broker.
    pub shards: Option<Shards>,
    /// The shards of that broker and of all others, for the history.
    pub load: Option<LoadSource>,
    /// The sources for the history of lag.
    pub lag: LagSources,
    /// The rate at which all users together may read records.
    pub search_bytes_per_second: u64,
    /// The console is served by HTTPS.
    pub is_https: bool,
}

/// How users log in.
pub enum Login {
    /// The brokers check name and password, by the first of these SASL mechanisms that succeeds.
    Sasl(Vec<String>),
    /// There is one user, `admin`, with this password.
    Password(String),
}

/// Why a call to the registry or the shards has no result. The console shows the text to the user.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum CallError {
    #[error("shard {0} does not answer; try again")]
    ShardUnresponsive(usize),
    #[error("the schema registry has stopped")]
    RegistryStopped,
    /// The handler panicked. The server supplies the message that it uses for all panics.
    #[error("{0}")]
    Panicked(&'static str),
}

/// The future result of a call to the registry or the shards.
pub type Pending<T> = Pin<Box<dyn Future<Output = Result<T, CallError>> + Send>>;

/// Makes one call to the REST API of a schema registry.
pub type Registry = Arc<dyn Fn(Request) -> Pending<Response> + Send + Sync>;

/// Asks each shard for its current totals.
pub type Shards = Arc<dyn Fn() -> Pending<Vec<ShardTotals>> + Send + Sync>;

/// The counters of one shard since its start.
#[derive(Clone, Debug)]
pub struct ShardTotals {
    /// CPU time, without busy waiting.
    pub work_ns: u64,
    /// How often it did not look at its requests for 10 ms or longer.
    pub stalls: u64,
    /// Open connections.
    pub connections: usize,
    /// Requests received.
    pub requests: u64,
    /// Bytes of records from producers.
    pub bytes_in: u64,
    /// Bytes of records to consumers.
    pub bytes_out: u64,
    /// Topic, index and end offset of each of its partitions.
    pub partitions: Vec<((Arc<str>, i32), i64)>,
    /// Nanoseconds spent in each stage of a request.
    pub stages: Vec<(&'static str, Histogram<u64>)>,
    /// Nanoseconds that the requests of each API took.
    pub apis: Vec<(&'static str, Histogram<u64>)>,
}

/// The state that all requests share.
struct Console {
    options: Options,
    sessions: Mutex<session::Sessions>,
    samples: Mutex<pages::load::Samples>,
    history: history::History,
    lag: lag::LagHistory,
    pacer: records::Pacer,
    readers: Semaphore,
    workers: Arc<Semaphore>,
    replays: replay::Jobs,
}

/// All routes of the console. Requests should carry the peer's `SocketAddr` as an extension, to limit login attempts.
///
/// The future fills the history. It belongs on the thread that serves the routes.
pub fn router(options: Options) -> (Router, impl Future<Output = ()> + Send) {
    let console = Arc::new(Console {
        sessions: Mutex::default(),
        samples: Mutex::default(),
        history: history::History::default(),
        lag: lag::LagHistory::default(),
        pacer: records::Pacer::new(options.search_bytes_per_second),
        readers: Semaphore::new(limits::READERS_MAX),
        workers: Arc::new(Semaphore::new(limits::WORKERS_MAX)),
        replays: replay::Jobs::default(),
        options,
    });
    let router = pages::routes()
        .merge(layout::assets())
        .route("/login", get(login::form).post(login::log_in))
        .route("/logout", post(login::log_out))
        .fallback(|| async { Failure::not_found("The console has no such page.") })
        .layer(from_fn_with_state(Arc::clone(&console), guard::guard))
        .with_state(Arc::clone(&console));
    let sampling = async move {
        join(history::sample(Arc::clone(&console)), lag::sample(&console)).await;
    };
    (router, sampling)
}

/// A password for [`Login::Password`].
///
/// # Errors
/// The system gives no random numbers.
pub fn random_password() -> io::Result<String> {
    Ok(text::hex(&session::random::<12>()?))
}
