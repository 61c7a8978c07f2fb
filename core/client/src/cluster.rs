//! A client of one cluster: its connections, its metadata cache, and the routing of requests.
//!
//! It does no I/O. The driver opens the connections from [`poll_connect`](Client::poll_connect), writes the bytes from
//! [`poll_transmit`](Client::poll_transmit), passes in the bytes that it reads, and calls [`advance`](Client::advance)
//! at the time from [`poll_timeout`](Client::poll_timeout).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::connection::{Answer, AnyRequest, Connection, ConnectionError, ConnectionEvent, Identity, Outgoing};
use super::metadata::{Address, ClusterMetadata};
use super::request::{RequestError, RequestId, Target};
use corelane_core::base::{Monotonic, NodeId};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::metadata_request::MetadataRequestTopic;
use corelane_core::protocol::messages::{MetadataRequest, MetadataResponse};
use corelane_core::protocol::{KafkaString, Request};
use corelane_core::security::client::{Credentials, Nonces};
use corelane_core::security::kerberos::{Initiator, KerberosError, Ticket};

/// The longest wait for the handshake with a bootstrap address while others are left to try.
const BOOTSTRAP_TIMEOUT_MS: u64 = 5_000;

#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// Sent in every request, for the broker's logs.
    pub client_id: String,
    /// Version of this program, for the broker's statistics (KIP-511).
    pub software_version: &'static str,
    pub bootstrap: Vec<Address>,
    pub request_timeout_ms: u64,
    /// Delay before a connection attempt or a metadata request is retried.
    pub retry_backoff_ms: u64,
    /// Age at which metadata is refreshed.
    pub metadata_age_ms_max: u64,
    /// Lets a metadata request create an unknown topic, if the broker allows that.
    pub auto_create_topics: bool,
    /// Credentials for SASL, if the brokers require it.
    pub credentials: Option<Arc<Credentials>>,
    /// Seeds the nonces of logins. It must differ between clients.
    pub nonce_seed: u128,
}

impl ClientConfig {
    /// A configuration with the defaults of Kafka's own clients.
    #[must_use]
    pub fn new(bootstrap: Vec<Address>) -> Self {
        Self {
            client_id: "corelane".to_owned(),
            software_version: env!("CARGO_PKG_VERSION"),
            bootstrap,
            request_timeout_ms: 30_000,
            retry_backoff_ms: 100,
            metadata_age_ms_max: 300_000,
            auto_create_topics: false,
            credentials: None,
            nonce_seed: 0,
        }
    }
}

/// Identifies a connection between the client and its driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkState {
    /// To be opened at that time.
    Planned(Monotonic),
    /// The driver is opening it.
    Opening,
    Open,
}

#[derive(Debug)]
struct Link {
    address: Address,
    is_for_coordinator: bool,
    state: LinkState,
    connection: Connection,
}

#[derive(Debug, Default)]
struct MetadataState {
    /// Topics whose metadata is kept up to date.
    wanted: BTreeSet<String>,
    /// The cache is known to be out of date.
    is_stale: bool,
    in_flight: Option<RequestId>,
    /// When the last request completed or failed. The backoff and the maximum age count from here.
    settled: Option<Monotonic>,
    /// The error of the last request, if it failed.
    failure: Option<RequestError>,
}

/// A client of one cluster.
#[derive(Debug)]
pub struct Client {
    config: ClientConfig,

    // Connections.
    links: BTreeMap<LinkId, Link>,
    next_link: u64,
    next_bootstrap: usize,
    failed_at: BTreeMap<Address, Monotonic>,
    to_close: VecDeque<LinkId>,
    nonces: Nonces,

    // Requests.
    next_request: u64,
    attempts: BTreeMap<RequestId, usize>,
    answers: VecDeque<(RequestId, Result<Answer, RequestError>)>,

    // Topics.
    cluster: ClusterMetadata,
    metadata: MetadataState,
}

impl Client {
    #[must_use]
    pub fn new(config: ClientConfig) -> Self {
        Self {
            nonces: Nonces::new(config.nonce_seed),
            config,
            links: BTreeMap::new(),
            next_link: 0,
            next_bootstrap: 0,
            failed_at: BTreeMap::new(),
            to_close: VecDeque::new(),
            next_request: 0,
            attempts: BTreeMap::new(),
            answers: VecDeque::new(),
            cluster: ClusterMetadata::default(),
            metadata: MetadataState::default(),
        }
    }

    /// The cached metadata.
    #[must_use]
    pub fn cluster(&self) -> &ClusterMetadata {
        &self.cluster
    }

    pub(crate) fn cluster_mut(&mut self) -> &mut ClusterMetadata {
        &mut self.cluster
    }

    #[must_use]
    pub fn config(&self) -> &ClientConfig {
        &self.config
    }

    /// The finalized level of a feature, as the connected brokers report it.
    #[must_use]
    pub fn feature_level(&self, name: &str) -> i16 {
        self.links.values().map(|link| link.connection.feature_level(name)).max().unwrap_or(0)
    }

    // ---- Requests and answers.

    /// Sends a request. [`poll_answer`](Self::poll_answer) yields its response under the returned id.
    pub fn send<R: Request + Send + 'static>(&mut self, now: Monotonic, target: Target, request: R) -> RequestId {
        self.send_with(now, target, request, SendOptions::default())
    }

    /// Like [`send`](Self::send), with options.
    pub fn send_with<R: Request + Send + 'static>(
        &mut self,
        now: Monotonic,
        target: Target,
        request: R,
        options: SendOptions,
    ) -> RequestId {
        self.send_boxed(now, target, Box::new(request), options)
    }

    pub(crate) fn send_boxed(
        &mut self,
        now: Monotonic,
        target: Target,
        request: Box<dyn AnyRequest + Send>,
        options: SendOptions,
    ) -> RequestId {
        let id = RequestId(self.next_request);
        self.next_request += 1;
        let timeout_ms = options.timeout_ms.unwrap_or(self.config.request_timeout_ms);
        let outgoing = Outgoing {
            id,
            target,
            request,
            version_max: options.version_max,
            is_answered: options.is_answered,
            deadline: now.plus_ms(timeout_ms),
        };
        self.route(now, outgoing);
        id
    }

    fn route(&mut self, now: Monotonic, outgoing: Outgoing) {
        let address = match outgoing.target {
            Target::Node(node) | Target::Coordinator(node) => match self.cluster.brokers.get(&node) {
                Some(address) => address.clone(),
                None => return self.answers.push_back((outgoing.id, Err(RequestError::UnknownNode(node)))),
            },
            Target::Controller => {
                let known = self.cluster.controller.and_then(|node| self.cluster.brokers.get(&node));
                known.cloned().unwrap_or_else(|| self.any_address())
            }
            Target::Any => self.any_address(),
        };
        let handshake_ms = self.handshake_timeout_ms(now, &outgoing);
        let is_for_coordinator = matches!(outgoing.target, Target::Coordinator(_));
        let fits = |link: &&mut Link| link.address == address && link.is_for_coordinator == is_for_coordinator;
        let link = match self.links.values_mut().find(fits) {
            Some(link) => link,
            None => self.plan_link(now, address, is_for_coordinator, handshake_ms),
        };
        link.connection.send(now, outgoing);
        self.collect();
    }

    /// An address that is connected, or the next one to try.
    fn any_address(&self) -> Address {
        let open = self.links.values().find(|link| link.state == LinkState::Open).or(self.links.values().next());
        match open {
            Some(link) => link.address.clone(),
            None => {
                let count = self.config.bootstrap.len().max(1);
                let fallback = || Address { host: "localhost".to_owned(), port: 9092 };
                self.config.bootstrap.get(self.next_bootstrap % count).cloned().unwrap_or_else(fallback)
            }
        }
    }

    /// A silent broker must leave a request the time to try the other bootstrap addresses.
    fn handshake_timeout_ms(&self, now: Monotonic, outgoing: &Outgoing) -> u64 {
        let attempt = self.attempts.get(&outgoing.id).copied().unwrap_or(1);
        if outgoing.target == Target::Any && attempt < self.config.bootstrap.len() {
            BOOTSTRAP_TIMEOUT_MS.min(outgoing.deadline.since_ns(now) / 1_000_000 / 2)
        } else {
            self.config.request_timeout_ms
        }
    }

    fn plan_link(
        &mut self,
        now: Monotonic,
        address: Address,
        is_for_coordinator: bool,
        handshake_ms: u64,
    ) -> &mut Link {
        let at = match self.failed_at.get(&address) {
            Some(failed) => failed.plus_ms(self.config.retry_backoff_ms).max(now),
            None => now,
        };
        let id = LinkId(self.next_link);
        self.next_link += 1;
        let client_id = KafkaString::copied(&self.config.client_id);
        let deadline = at.plus_ms(handshake_ms);
        let credentials = self.config.credentials.clone();
        let identity = credentials.map(|credentials| Identity { credentials, nonces: Nonces::new(self.nonces.draw()) });
        let connection = Connection::new(client_id, self.config.software_version, identity, deadline);
        self.links.entry(id).or_insert(Link { address, is_for_coordinator, state: LinkState::Planned(at), connection })
    }

    /// Moves the events of all connections into the queue of responses.
    fn collect(&mut self) {
        for link in self.links.values_mut() {
            while let Some(event) = link.connection.poll_event() {
                let answer = match event {
                    ConnectionEvent::Answered(id, answer) => (id, Ok(answer)),
                    ConnectionEvent::Sent(id) => (id, Ok(Answer::none())),
                    ConnectionEvent::Unsupported(id, api) => (id, Err(RequestError::Unsupported(api))),
                    ConnectionEvent::Unwritable(id, error) => (id, Err(RequestError::Unwritable(error))),
                };
                self.attempts.remove(&answer.0);
                self.answers.push_back(answer);
            }
        }
    }

    /// Takes the next response or request error. Each request yields exactly one.
    pub fn poll_answer(&mut self, now: Monotonic) -> Option<(RequestId, Result<Answer, RequestError>)> {
        while let Some((id, result)) = self.answers.pop_front() {
            if self.metadata.in_flight != Some(id) {
                return Some((id, result));
            }
            self.handle_metadata(now, result);
        }
        None
    }

    // ---- Topics.

    /// Keeps the metadata of a topic up to date from now on.
    pub fn want_topic(&mut self, name: &str) {
        if !self.metadata.wanted.contains(name) {
            self.metadata.wanted.insert(name.to_owned());
            self.metadata.is_stale = true;
        }
    }

    /// Marks the metadata as stale, so that it is fetched again.
    pub fn refresh_metadata(&mut self) {
        self.metadata.is_stale = true;
    }

    /// The error of the last metadata request, if it failed.
    #[must_use]
    pub fn metadata_failure(&self) -> Option<&RequestError> {
        self.metadata.failure.as_ref()
    }

    fn metadata_due(&self) -> Option<Monotonic> {
        let MetadataState { wanted, is_stale, in_flight, settled, .. } = &self.metadata;
        if wanted.is_empty() || in_flight.is_some() {
            return None;
        }
        match settled {
            None => Some(Monotonic::default()),
            Some(at) if *is_stale => Some(at.plus_ms(self.config.retry_backoff_ms)),
            Some(at) => Some(at.plus_ms(self.config.metadata_age_ms_max)),
        }
    }

    fn request_metadata(&mut self, now: Monotonic) {
        let topic = |name: &String| MetadataRequestTopic {
            name: Some(KafkaString::copied(name)),
            ..MetadataRequestTopic::default()
        };
        let request = MetadataRequest {
            topics: Some(self.metadata.wanted.iter().map(topic).collect()),
            allow_auto_topic_creation: self.config.auto_create_topics,
            ..MetadataRequest::default()
        };
        let id = self.send(now, Target::Any, request);
        self.metadata.in_flight = Some(id);
    }

    fn handle_metadata(&mut self, now: Monotonic, result: Result<Answer, RequestError>) {
        self.metadata.in_flight = None;
        self.metadata.settled = Some(now);
        let response = result.and_then(|answer| answer.decode::<MetadataRequest>().map_err(RequestError::Malformed));
        match response {
            Ok(response) => self.learn(&response),
            Err(error) => {
                self.metadata.is_stale = true;
                self.metadata.failure = Some(error);
            }
        }
    }

    /// Updates the cache from a Metadata response, which may belong to a request of the caller.
    pub fn learn(&mut self, response: &MetadataResponse) {
        self.cluster.update(response);
        self.metadata.failure = None;
        let unsettled = |name: &String| match self.cluster.topic(name) {
            Some(Ok(topic)) => topic.partitions.iter().any(|partition| partition.leader.is_none()),
            Some(Err(code)) => code.is_retriable(),
            None => true,
        };
        self.metadata.is_stale = self.metadata.wanted.iter().any(unsettled);
    }

    /// Records a broker's address that came from a response other than Metadata.
    pub fn learn_broker(&mut self, node: NodeId, address: Address) {
        self.cluster.brokers.insert(node, address);
    }

    // ---- The driver's interface.

    /// Takes the next connection to open. The driver reports the result with [`handle_open`](Self::handle_open) or
    /// [`handle_closed`](Self::handle_closed).
    pub fn poll_connect(&mut self, now: Monotonic) -> Option<(LinkId, Address)> {
        let is_due = |link: &Link| matches!(link.state, LinkState::Planned(at) if at <= now);
        let (id, link) = self.links.iter_mut().find(|(_, link)| is_due(link))?;
        link.state = LinkState::Opening;
        Some((*id, link.address.clone()))
    }

    /// Takes the next bytes to write to a connection, in order.
    pub fn poll_transmit(&mut self) -> Option<(LinkId, Bytes)> {
        self.links
            .iter_mut()
            .filter(|(_, link)| link.state == LinkState::Open)
            .find_map(|(id, link)| link.connection.poll_transmit().map(|bytes| (*id, bytes)))
    }

    /// Takes the next connection that needs a Kerberos ticket, with its host. The driver reports the result with
    /// [`handle_ticket`](Self::handle_ticket).
    pub fn poll_ticket(&mut self) -> Option<(LinkId, Arc<Initiator>, String)> {
        self.links
            .iter_mut()
            .find_map(|(id, link)| Some((*id, link.connection.poll_ticket()?, link.address.host.clone())))
    }

    pub fn handle_ticket(&mut self, now: Monotonic, id: LinkId, ticket: Result<Ticket, KerberosError>) {
        if let Some(Err(error)) = self.links.get_mut(&id).map(|link| link.connection.handle_ticket(now, ticket)) {
            self.to_close.push_back(id);
            self.drop_link(now, id, &error);
        }
    }

    /// Takes the next connection to close. The client has already forgotten it.
    pub fn poll_close(&mut self) -> Option<LinkId> {
        self.to_close.pop_front()
    }

    /// The time of the next [`advance`](Self::advance), unless something happens earlier. It is in the past while
    /// responses are waiting.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Monotonic> {
        if !self.answers.is_empty() {
            return Some(Monotonic::default());
        }
        let planned = self.links.values().filter_map(|link| match link.state {
            LinkState::Planned(at) => Some(at),
            _ => None,
        });
        let deadlines = self.links.values().filter_map(|link| link.connection.deadline());
        planned.chain(deadlines).chain(self.metadata_due()).min()
    }

    /// Reports that a connection is open.
    pub fn handle_open(&mut self, id: LinkId) {
        if let Some(link) = self.links.get_mut(&id) {
            link.state = LinkState::Open;
            self.failed_at.remove(&link.address);
        }
    }

    /// Passes in bytes that were read from a connection.
    pub fn handle_bytes(&mut self, now: Monotonic, id: LinkId, bytes: &[u8]) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let result = link.connection.handle_bytes(now, bytes);
        self.collect();
        if let Err(error) = result {
            self.to_close.push_back(id);
            self.drop_link(now, id, &error);
        }
    }

    /// Reports that a connection has ended or could not be made.
    pub fn handle_closed(&mut self, now: Monotonic, id: LinkId, reason: String) {
        let was_open = self.links.get(&id).is_some_and(|link| link.state == LinkState::Open);
        let error = if was_open { ConnectionError::Closed(reason) } else { ConnectionError::Unreachable(reason) };
        self.drop_link(now, id, &error);
    }

    /// Reports that a connection was made, but ended before [`handle_open`](Self::handle_open).
    pub fn handle_disconnect(&mut self, now: Monotonic, id: LinkId, reason: String) {
        self.drop_link(now, id, &ConnectionError::Closed(reason));
    }

    /// Reports that one side does not trust the other. The requests on this connection fail with a non-retriable error.
    pub fn handle_refused(&mut self, now: Monotonic, id: LinkId, reason: String) {
        self.drop_link(now, id, &ConnectionError::Refused(reason));
    }

    fn drop_link(&mut self, now: Monotonic, id: LinkId, error: &ConnectionError) {
        let Some(link) = self.links.remove(&id) else { return };
        self.failed_at.insert(link.address.clone(), now);
        self.next_bootstrap = self.next_bootstrap.wrapping_add(1);
        let error = link.connection.lack_of_ticket().unwrap_or_else(|| error.clone());
        let (sent, unsent) = link.connection.into_unanswered();
        let address = link.address.to_string();
        let failure = || RequestError::Connection { address: address.clone(), error: error.clone() };
        for id in sent {
            self.attempts.remove(&id);
            self.answers.push_back((id, Err(failure())));
        }
        for outgoing in unsent {
            // A request for any broker is tried once at each bootstrap address.
            let attempts = self.attempts.entry(outgoing.id).or_insert(1);
            if outgoing.target == Target::Any && now < outgoing.deadline && *attempts < self.config.bootstrap.len() {
                *attempts += 1;
                self.route(now, outgoing);
            } else {
                self.attempts.remove(&outgoing.id);
                self.answers.push_back((outgoing.id, Err(failure())));
            }
        }
        if !self.metadata.wanted.is_empty() {
            self.metadata.is_stale = true;
        }
    }

    /// Closes connections that have timed out, and requests metadata if it is due.
    pub fn advance(&mut self, now: Monotonic) {
        let late: Vec<LinkId> = self
            .links
            .iter()
            .filter(|(_, link)| link.connection.deadline().is_some_and(|deadline| deadline <= now))
            .map(|(id, _)| *id)
            .collect();
        for id in late {
            self.to_close.push_back(id);
            self.drop_link(now, id, &ConnectionError::TimedOut);
        }
        if self.metadata_due().is_some_and(|due| due <= now) {
            self.request_metadata(now);
        }
    }

    /// The error that the last metadata response gave for a topic.
    #[must_use]
    pub fn topic_error(&self, name: &str) -> Option<ErrorCode> {
        self.cluster.topic(name).and_then(|topic| topic.as_ref().err()).copied()
    }
}

/// Options for one request.
#[derive(Clone, Copy, Debug)]
pub struct SendOptions {
    /// Caps the version, even if the broker supports a higher one.
    pub version_max: i16,
    /// Whether the broker responds. If not, the request completes with an empty body once it is written.
    pub is_answered: bool,
    /// Overrides the client's request timeout.
    pub timeout_ms: Option<u64>,
}

impl Default for SendOptions {
    fn default() -> Self {
        Self { version_max: i16::MAX, is_answered: true, timeout_ms: None }
    }
}
