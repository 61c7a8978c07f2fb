//! An async Kafka client for the console and the schema registry.
//!
//! `corelane_client` speaks the protocol, and this crate moves its bytes over tokio's sockets. Each call borrows a set
//! of connections for itself. So a long poll delays no other call, and a cancelled call just closes its connections.

mod attempts;
mod cluster;
mod contacts;
mod driver;
mod socket;
pub mod transactions;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelane_client::{Address, AdminCall, AdminResult, ClusterMetadata, Destination, ErrorCode, RequestError};
use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;
use corelane_core::protocol::messages::metadata_request::MetadataRequestTopic;
use corelane_core::protocol::messages::{MetadataRequest, MetadataResponse};
use corelane_core::protocol::{KafkaString, Request};
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

pub use self::attempts::{Attempt, Attempts, TooManyAttempts};
pub use self::cluster::{Cluster, LoginError, SessionLogin, is_login_refused};
pub use self::contacts::Contacts;
use self::driver::Driver;
pub use self::socket::{Stream, secure};

/// Calls of one client to one broker that run at the same time. Further calls wait.
const CALLS_MAX: usize = 8;
/// Time after which the search for a broker that answers also tries the next one.
const HEAD_START: Duration = Duration::from_millis(250);

/// One user's client of a cluster. Clones share their connections, which close when the last clone is dropped.
#[derive(Clone)]
pub struct Client(Arc<Pool>);

struct Pool {
    cluster: Cluster,
    routes: Mutex<BTreeMap<Address, Arc<Route>>>,
    /// The brokers of the latest Metadata response.
    brokers: Mutex<BTreeMap<NodeId, Address>>,
}

/// The calls that begin at one address. A silent broker thus delays no call to another.
struct Route {
    calls: Semaphore,
    idle: Mutex<Vec<Driver>>,
}

impl Client {
    fn new(cluster: Cluster) -> Self {
        Self(Arc::new(Pool { cluster, routes: Mutex::default(), brokers: Mutex::default() }))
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
        let address = self.address_for(&destination).await?;
        self.run(&address, destination, request, version_max, verdict).await
    }

    /// The brokers, and these topics or all of them, sorted by name. It creates no topic.
    ///
    /// # Errors
    /// There is no response.
    pub async fn metadata(&self, topics: Option<&[String]>) -> AdminResult<MetadataRequest> {
        self.sorted_metadata(topics).boxed().await
    }

    async fn sorted_metadata(&self, topics: Option<&[String]>) -> AdminResult<MetadataRequest> {
        if topics.is_some_and(<[String]>::is_empty) {
            return Ok(self.find_contact().await?.1);
        }
        let address = self.any_address().await?;
        let mut response = self.metadata_from(&address, topics).await?;
        response.topics.compact_sort_by(|a, b| a.name.cmp(&b.name));
        Ok(response)
    }

    async fn metadata_from(&self, address: &Address, topics: Option<&[String]>) -> AdminResult<MetadataRequest> {
        let topic =
            |name: &String| MetadataRequestTopic { name: Some(KafkaString::copied(name)), ..Default::default() };
        let request = MetadataRequest {
            topics: topics.map(|names| names.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let response = self.run(address, Destination::Any, request, i16::MAX, |_| ErrorCode::NONE).await?;
        let mut known = ClusterMetadata::default();
        known.update(&response);
        let Cluster { contacts, config, .. } = &self.0.cluster;
        let listed = known.brokers.values().cloned();
        contacts.update(&config.bootstrap, address.clone(), response.cluster_id.as_deref(), listed)?;
        let current = self.contacts();
        lock(&self.0.routes).retain(|address, _| current.contains(address));
        *lock(&self.0.brokers) = known.brokers;
        Ok(response)
    }

    /// Boxed, like the other steps of a call, so that the code for each type of request stays small.
    fn address_for<'a>(&'a self, destination: &'a Destination) -> BoxFuture<'a, Result<Address, RequestError>> {
        match destination {
            Destination::Node(node) => Box::pin(self.address_of(*node)),
            _ => Box::pin(self.any_address()),
        }
    }

    async fn address_of(&self, node: NodeId) -> Result<Address, RequestError> {
        if !lock(&self.0.brokers).contains_key(&node) {
            self.find_contact().await?;
        }
        lock(&self.0.brokers).get(&node).cloned().ok_or(RequestError::UnknownNode(node))
    }

    fn contacts(&self) -> Vec<Address> {
        self.0.cluster.contacts.of(&self.0.cluster.config.bootstrap)
    }

    /// A request may not be safe to repeat elsewhere, so a small one first shows which broker answers.
    async fn any_address(&self) -> Result<Address, RequestError> {
        match self.contacts().as_slice() {
            [only] => Ok(only.clone()),
            _ => Ok(self.find_contact().await?.0),
        }
    }

    /// The first broker that answers, and its list of the brokers.
    async fn find_contact(&self) -> Result<(Address, MetadataResponse), RequestError> {
        let (mut untried, mut attempts) = (self.contacts().into_iter(), FuturesUnordered::new());
        let mut first_error = None;
        loop {
            if let Some(address) = untried.next() {
                attempts.push(async move { self.metadata_from(&address, Some(&[])).await.map(|it| (address, it)) });
            }
            match timeout(HEAD_START, attempts.next()).await {
                Ok(Some(Err(error))) if !is_login_refused(&error) => first_error = first_error.or(Some(error)),
                Ok(Some(result)) => return result,
                Ok(None) => return Err(first_error.unwrap_or(RequestError::UnknownNode(NodeId::NONE))),
                Err(_) => {}
            }
        }
    }

    async fn run<R: Request + Send + 'static>(
        &self,
        address: &Address,
        destination: Destination,
        request: R,
        version_max: i16,
        verdict: fn(&R::Response) -> ErrorCode,
    ) -> AdminResult<R> {
        let cluster = &self.0.cluster;
        let route = self.route(address);
        let (_permit, mut driver) = self.take_driver(&route, address).await;
        let deadline = driver.now().plus_ms(cluster.config.request_timeout_ms);
        let mut call = AdminCall::new(destination, request, deadline, verdict).version_max(version_max);
        loop {
            if let Some(result) = driver.advance(&mut call) {
                route.put_back(driver);
                return result;
            }
            driver.exchange(cluster, call.poll_timeout()).await;
        }
    }

    fn route(&self, address: &Address) -> Arc<Route> {
        let new_route = || Arc::new(Route { calls: Semaphore::new(CALLS_MAX), idle: Mutex::default() });
        Arc::clone(lock(&self.0.routes).entry(address.clone()).or_insert_with(new_route))
    }

    fn take_driver<'a>(
        &'a self,
        route: &'a Route,
        address: &'a Address,
    ) -> BoxFuture<'a, (SemaphorePermit<'a>, Driver)> {
        Box::pin(async move {
            let permit = route.calls.acquire().await.expect("nothing closes the semaphore");
            let mut driver = lock(&route.idle).pop().unwrap_or_else(|| Driver::new(&self.0.cluster, address));
            driver.begin_call(&lock(&self.0.brokers));
            (permit, driver)
        })
    }
}

impl Route {
    fn put_back(&self, driver: Driver) {
        lock(&self.idle).push(driver);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
