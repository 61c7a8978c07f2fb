//! An async Kafka client for the console and the schema registry.
//!
//! `corelane_client` speaks the protocol, and this crate moves its bytes over tokio's sockets. Each call borrows a set
//! of connections for itself. So a long poll delays no other call, and a cancelled call just closes its connections.

mod attempts;
mod cluster;
mod driver;
mod socket;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelane_client::{Address, AdminCall, AdminResult, ClusterMetadata, Destination, ErrorCode};
use corelane_core::base::NodeId;
use corelane_core::protocol::messages::MetadataRequest;
use corelane_core::protocol::messages::metadata_request::MetadataRequestTopic;
use corelane_core::protocol::{KafkaString, Request};
use tokio::sync::Semaphore;

pub use self::attempts::{Attempt, Attempts, TooManyAttempts};
pub use self::cluster::{Cluster, LoginError, SessionLogin, is_login_refused};
use self::driver::Driver;
pub use self::socket::{Stream, secure};

/// Calls of one client that run at the same time. Further calls wait.
const CALLS_MAX: usize = 8;

/// One user's client of a cluster. Clones share their connections, which close when the last clone is dropped.
#[derive(Clone)]
pub struct Client(Arc<Pool>);

struct Pool {
    cluster: Cluster,
    calls: Semaphore,
    idle: Mutex<Vec<Driver>>,
    /// The brokers of the latest Metadata response.
    brokers: Mutex<BTreeMap<NodeId, Address>>,
}

impl Client {
    fn new(cluster: Cluster) -> Self {
        let calls = Semaphore::new(CALLS_MAX);
        Self(Arc::new(Pool { cluster, calls, idle: Mutex::default(), brokers: Mutex::default() }))
    }

    /// Sends a request once, in the newest version that both sides have.
    ///
    /// # Errors
    /// There is no response. The request may have taken effect.
    pub async fn call<R: Request + Send + 'static>(&self, destination: Destination, request: R) -> AdminResult<R> {
        self.call_until(destination, request, i16::MAX, |_| ErrorCode::NONE).await
    }

    /// Sends a request in at most this version, and repeats it while `verdict` finds a temporary error in the response.
    ///
    /// # Errors
    /// There is no response. The request may have taken effect.
    pub async fn call_until<R: Request + Send + 'static>(
        &self,
        destination: Destination,
        request: R,
        version_max: i16,
        verdict: fn(&R::Response) -> ErrorCode,
    ) -> AdminResult<R> {
        if matches!(destination, Destination::Node(node) if !lock(&self.0.brokers).contains_key(&node)) {
            self.metadata(Some(&[])).await?;
        }
        self.run(destination, request, version_max, verdict).await
    }

    /// The brokers, and these topics or all of them, sorted by name. It creates no topic.
    ///
    /// # Errors
    /// There is no response.
    pub async fn metadata(&self, topics: Option<&[String]>) -> AdminResult<MetadataRequest> {
        let topic =
            |name: &String| MetadataRequestTopic { name: Some(KafkaString::copied(name)), ..Default::default() };
        let request = MetadataRequest {
            topics: topics.map(|names| names.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let mut response = self.run(Destination::Any, request, i16::MAX, |_| ErrorCode::NONE).await?;
        let mut known = ClusterMetadata::default();
        known.update(&response);
        *lock(&self.0.brokers) = known.brokers;
        response.topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(response)
    }

    async fn run<R: Request + Send + 'static>(
        &self,
        destination: Destination,
        request: R,
        version_max: i16,
        verdict: fn(&R::Response) -> ErrorCode,
    ) -> AdminResult<R> {
        let pool = &*self.0;
        let _permit = pool.calls.acquire().await;
        let mut driver = lock(&pool.idle).pop().unwrap_or_else(|| Driver::new(&pool.cluster));
        driver.learn_brokers(&lock(&pool.brokers));
        let deadline = driver.now().plus_ms(pool.cluster.config.request_timeout_ms);
        let call = AdminCall::new(destination, request, deadline, verdict).version_max(version_max);
        let result = driver.settle(&pool.cluster, call).await;
        lock(&pool.idle).push(driver);
        result
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
