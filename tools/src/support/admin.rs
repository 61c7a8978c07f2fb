//! The admin requests that several commands share.

use std::collections::BTreeMap;
use std::time::Duration;

use corelane_blocking_client::driver::Driver;
pub use corelane_client::admin::{CONTROLLERS, EARLIEST, LATEST};
use corelane_client::{
    Address, AdminCall, AdminRequest, Answer, ConnectionError, Destination, ErrorCode, RawRequest, RequestError, admin,
};
use corelane_core::base::{Monotonic, NodeId, Offset, PartitionIndex, Timestamp};
use corelane_core::compact::CompactSort;
use corelane_core::protocol::Request;
use corelane_core::protocol::messages::MetadataResponse;
use corelane_core::protocol::messages::metadata_response::MetadataResponseTopic;

use super::coordinator::note_missing_replicas;
use super::failure::Failure;

/// The timeout of requests that change the cluster.
pub(crate) const CHANGE_TIMEOUT_MS: i32 = 30_000;
/// The time for one controller to name the active one. A controller that hangs must leave time to ask the others.
const LOOKUP_TIMEOUT_MS: u64 = 5_000;
/// The longest wait for one broker to learn of a new topic.
const PROPAGATION_TIMEOUT_MS: u64 = 2_000;
/// How long all offset lookups of a client together wait for leaders. One that restores a log may refuse for hours.
const LEADER_WAIT_MS_MAX: u64 = 3_000;
/// Stands for a controller of which only the address is known.
const UNNAMED: NodeId = NodeId(-2);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TopicPartition {
    pub(crate) topic: String,
    pub(crate) partition: i32,
}

impl TopicPartition {
    pub(crate) fn new(topic: &str, partition: i32) -> Self {
        Self { topic: topic.to_owned(), partition }
    }

    pub(crate) fn as_pair(&self) -> (&str, i32) {
        (&self.topic, self.partition)
    }

    /// The partition with an offset or a timestamp, as requests take it.
    pub(crate) fn with(&self, position: i64) -> (&str, i32, i64) {
        (&self.topic, self.partition, position)
    }
}

impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// Groups partitions by topic, as requests list them.
pub(crate) fn by_topic<'a, T>(
    partitions: impl IntoIterator<Item = (&'a TopicPartition, T)>,
) -> BTreeMap<&'a str, Vec<(i32, T)>> {
    let mut topics: BTreeMap<&str, Vec<(i32, T)>> = BTreeMap::new();
    for (at, value) in partitions {
        topics.entry(&at.topic).or_default().push((at.partition, value));
    }
    topics
}

pub(crate) type PartitionsByLeader = BTreeMap<NodeId, Vec<TopicPartition>>;
/// Partitions without a known leader, each with its error code.
pub(crate) type Leaderless = Vec<(TopicPartition, ErrorCode)>;

/// The result of ListOffsets for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FoundOffset {
    /// `None` if no record is at or after the requested timestamp.
    pub(crate) offset: Option<Offset>,
    pub(crate) timestamp: Timestamp,
}

/// A blocking admin client.
pub struct Admin {
    driver: Driver,
    timeout_ms: u64,
    /// The active controller, if this client talks to controllers and not to brokers (KIP-919).
    controller: Option<NodeId>,
    has_sought_coordinator: bool,
    leader_wait_ms_left: u64,
}

impl Admin {
    /// Retriable errors are retried until the client's request timeout has passed.
    pub(crate) fn new(driver: Driver) -> Self {
        let timeout_ms = driver.client.config().request_timeout_ms;
        Self {
            driver,
            timeout_ms,
            controller: None,
            has_sought_coordinator: false,
            leader_wait_ms_left: LEADER_WAIT_MS_MAX,
        }
    }

    /// Takes the bootstrap addresses for those of controllers, and sends further requests to the active one.
    pub fn through_controllers(mut self) -> Result<Self, Failure> {
        match self.find_active(self.deadline()) {
            Ok(active) => Ok(Self { controller: Some(active), ..self }),
            Err(RequestError::Refused { code: ErrorCode::MISMATCHED_ENDPOINT_TYPE, .. }) => {
                Err(Failure::new("--bootstrap-controller names a broker")
                    .remedy("Name the listener of a controller, or use --bootstrap-server."))
            }
            Err(RequestError::Refused { code, message }) => {
                let failure = Failure::new(format!("{code}: {message}")).refused(code, &message);
                Err(match code {
                    ErrorCode::NOT_CONTROLLER => failure.remedy("Check that most of the voters run."),
                    _ => failure,
                })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Asks all known controllers in turn, until one names an active controller that confirms it.
    fn find_active(&mut self, deadline: Monotonic) -> Result<NodeId, RequestError> {
        let mut has_reached_any = self.controller.is_some();
        let none_active =
            RequestError::Refused { code: ErrorCode::NOT_CONTROLLER, message: "no controller is active".to_owned() };
        let mut last_error = none_active.clone();
        loop {
            let client = &self.driver.client;
            let mut addresses = client.config().bootstrap.clone();
            for address in client.cluster().brokers.values() {
                if !addresses.contains(address) {
                    addresses.push(address.clone());
                }
            }
            for address in addresses {
                self.driver.client.learn_broker(UNNAMED, address);
                let confirmed = self.ask_for_active(UNNAMED).and_then(|named| {
                    has_reached_any = true;
                    let Some(named) = named else { return Ok(None) };
                    Ok(self.ask_for_active(named)?.filter(|own_view| *own_view == named))
                });
                match confirmed {
                    Ok(Some(active)) => return Ok(active),
                    Ok(None) => last_error = none_active.clone(),
                    Err(error) if error.is_retriable() => last_error = error,
                    Err(error) => return Err(error),
                }
            }
            if !has_reached_any || !self.back_off(deadline) {
                return Err(last_error);
            }
        }
    }

    /// The active controller in the view of `node`. The client learns the addresses of all controllers.
    fn ask_for_active(&mut self, node: NodeId) -> Result<Option<NodeId>, RequestError> {
        let request = admin::describe_cluster(CONTROLLERS).to(Destination::Node(node));
        let call = AdminCall::new(request.raw.clone(), self.driver.now());
        let response = request.read(&self.driver.settle(call.timeout_ms(self.timeout_ms.min(LOOKUP_TIMEOUT_MS)))?)?;
        let code = response.error_code;
        if !code.is_none() {
            let message = response.error_message.as_deref().unwrap_or(code.message()).to_owned();
            return Err(RequestError::Refused { code, message });
        }
        for node in &response.brokers {
            let address = Address { host: node.host.to_string(), port: u16::try_from(node.port).unwrap_or_default() };
            self.driver.client.learn_broker(node.broker_id, address);
        }
        Ok(Some(response.controller_id).filter(|active| *active >= NodeId(0)))
    }

    /// Waits before another attempt. Returns false if the deadline leaves no time for one.
    fn back_off(&self, deadline: Monotonic) -> bool {
        let backoff_ms = self.driver.client.config().retry_backoff_ms;
        let has_time = self.driver.now().plus_ms(backoff_ms) <= deadline;
        if has_time {
            std::thread::sleep(Duration::from_millis(backoff_ms));
        }
        has_time
    }

    /// The kind of nodes that this client talks to, as DescribeCluster names it.
    pub(crate) fn endpoint_type(&self) -> i8 {
        if self.controller.is_some() { CONTROLLERS } else { admin::BROKERS }
    }

    fn deadline(&self) -> Monotonic {
        self.driver.now().plus_ms(self.timeout_ms)
    }

    /// Runs `calls` with this timeout, if it is shorter than the configured one.
    pub(crate) fn within<T>(&mut self, timeout_ms: u64, calls: impl FnOnce(&mut Self) -> T) -> T {
        let usual_ms = self.timeout_ms;
        self.timeout_ms = timeout_ms.min(usual_ms);
        let answer = calls(self);
        self.timeout_ms = usual_ms;
        answer
    }

    /// Sends a request without retrying on its error codes. The lookup of a coordinator is retried.
    pub fn call<R: Request + Send + Sync + 'static>(
        &mut self,
        destination: Destination,
        request: R,
    ) -> Result<R::Response, RequestError> {
        self.run(AdminRequest::new(destination, request))
    }

    /// Runs a request of [`corelane_client::admin`].
    pub fn run<T: 'static>(&mut self, request: AdminRequest<T>) -> Result<T, RequestError> {
        request.read(&self.send(&request.raw)?)
    }

    /// After NOT_CONTROLLER, a retry goes to the new active controller. A request whose response was lost is not
    /// repeated.
    fn send(&mut self, request: &RawRequest) -> Result<Answer, RequestError> {
        let destination = request.destination.clone();
        if !self.has_sought_coordinator && matches!(destination, Destination::Group(_) | Destination::Transaction(_)) {
            self.has_sought_coordinator = true;
            note_missing_replicas(&mut self.driver, &destination)?;
        }
        let deadline = self.deadline();
        let attempt = |admin: &mut Self, destination, deadline| {
            let mut request = request.clone();
            request.destination = destination;
            admin.driver.settle(AdminCall::new(request, deadline).timeout_ms(admin.timeout_ms))
        };
        let is_unsent = |result: &Result<Answer, RequestError>| {
            matches!(result, Err(RequestError::Connection { error: ConnectionError::Unreachable(_), .. }))
        };
        let is_for_active = matches!(destination, Destination::Any | Destination::Controller);
        let Some(mut active) = self.controller.filter(|_| is_for_active) else {
            let result = attempt(self, destination.clone(), deadline);
            // The broker that Metadata names as the controller may have just died. Any other one forwards too.
            let can_forward = destination == Destination::Controller && is_unsent(&result);
            return if can_forward { attempt(self, Destination::Any, deadline) } else { result };
        };
        loop {
            let now = self.driver.now();
            let result = attempt(self, Destination::Node(active), now);
            let is_deposed =
                result.as_ref().is_ok_and(|answer| request.retry_code(answer) == ErrorCode::NOT_CONTROLLER);
            if !(is_deposed || is_unsent(&result)) || !self.back_off(deadline) {
                return result;
            }
            active = self.find_active(deadline)?;
            self.controller = Some(active);
        }
    }

    /// Fetches the metadata of the named topics, or of all, sorted by name. The client also learns all brokers'
    /// addresses.
    pub(crate) fn metadata(&mut self, names: Option<&[String]>) -> Result<MetadataResponse, Failure> {
        if self.controller.is_some() {
            return Err(Failure::new("controllers do not list topics").remedy("Use --bootstrap-server."));
        }
        let mut response = self.run(admin::metadata(names))?;
        self.driver.client.learn(&response);
        response.topics.compact_sort_by(|a, b| a.name.cmp(&b.name));
        Ok(response)
    }

    /// Waits until the brokers know these new topics, so that the next command finds them on any broker.
    pub(crate) fn await_topics(&mut self, names: &[String]) {
        let verdict = |response: &MetadataResponse| {
            let lacks_one = response.topics.iter().any(|it| it.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
            // A call is repeated after this code.
            if lacks_one { ErrorCode::LEADER_NOT_AVAILABLE } else { ErrorCode::NONE }
        };
        // The topics exist, so a broker that is slow or dead is no failure.
        self.within(PROPAGATION_TIMEOUT_MS, |admin| {
            for node in admin.brokers().unwrap_or_default() {
                let _ = admin.run(admin::metadata(Some(names)).to(Destination::Node(node)).retry_on(verdict));
            }
        });
    }

    /// Connects to any known broker. Without a connection, the client would try only its bootstrap addresses.
    pub(crate) fn reconnect(&mut self) {
        let known: Vec<NodeId> = self.driver.client.cluster().brokers.keys().copied().collect();
        self.within(LOOKUP_TIMEOUT_MS, |admin| known.iter().any(|id| admin.answers(*id)));
    }

    /// Whether a broker answers a small request.
    pub(crate) fn answers(&mut self, broker: NodeId) -> bool {
        self.probe(broker).is_ok()
    }

    /// As [`answers`](Self::answers), with the cause.
    pub(crate) fn probe(&mut self, broker: NodeId) -> Result<(), Failure> {
        Ok(self.run(admin::metadata(Some(&[])).to(Destination::Node(broker))).map(drop)?)
    }

    /// The named topics, or all of them.
    pub fn topics(&mut self, names: Option<&[String]>) -> Result<Vec<MetadataResponseTopic>, Failure> {
        Ok(self.metadata(names)?.topics)
    }

    /// Counts those of these topics that the user may not describe.
    pub(crate) fn count_forbidden(&mut self, names: &[String]) -> Result<usize, Failure> {
        if names.is_empty() {
            return Ok(0);
        }
        Ok(self.topics(Some(names))?.iter().filter(|it| it.error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED).count())
    }

    /// All partitions of these topics, each of which must exist.
    pub(crate) fn partitions_of(&mut self, names: &[String]) -> Result<Vec<TopicPartition>, Failure> {
        let mut partitions = Vec::new();
        for topic in self.topics(Some(names))? {
            let name = topic.name.as_deref().unwrap_or_default();
            if !topic.error_code.is_none() {
                return Err(Failure::of_topic(name, topic.error_code, ""));
            }
            partitions.extend(topic.partitions.iter().map(|each| TopicPartition::new(name, each.partition_index.0)));
        }
        partitions.compact_sort();
        Ok(partitions)
    }

    /// Ids of all brokers, or of all controllers if this client talks to those.
    pub(crate) fn brokers(&mut self) -> Result<Vec<NodeId>, Failure> {
        if self.controller.is_none() {
            self.metadata(Some(&[]))?;
        }
        Ok(self.driver.client.cluster().brokers.keys().copied().filter(|id| *id != UNNAMED).collect())
    }

    /// Groups partitions by leader. Those without a known leader are returned separately, with the reason.
    pub(crate) fn by_leader(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<(PartitionsByLeader, Leaderless), Failure> {
        let mut names: Vec<String> = partitions.iter().map(|each| each.topic.clone()).collect();
        names.compact_sort();
        names.dedup();
        self.metadata(Some(&names))?;
        let cluster = self.driver.client.cluster();
        let mut led: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
        let mut leaderless = Vec::new();
        for each in partitions {
            match cluster.topic(&each.topic) {
                Some(Err(code)) => leaderless.push((each.clone(), *code)),
                Some(Ok(topic)) => match topic.partition(PartitionIndex(each.partition)) {
                    None => leaderless.push((each.clone(), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)),
                    Some(partition) => match partition.leader {
                        Some(node) => led.entry(node).or_default().push(each.clone()),
                        None => leaderless.push((each.clone(), ErrorCode::LEADER_NOT_AVAILABLE)),
                    },
                },
                None => leaderless.push((each.clone(), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)),
            }
        }
        Ok((led, leaderless))
    }

    /// Looks up an offset in each partition, by timestamp or by a special timestamp such as `LATEST`.
    pub(crate) fn list_offsets(
        &mut self,
        wanted: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, Result<FoundOffset, ErrorCode>>, Failure> {
        self.list_visible_offsets(wanted, false)
    }

    /// The same. With `committed_only`, a partition ends before its first open transaction.
    pub(crate) fn list_visible_offsets(
        &mut self,
        wanted: &BTreeMap<TopicPartition, i64>,
        committed_only: bool,
    ) -> Result<BTreeMap<TopicPartition, Result<FoundOffset, ErrorCode>>, Failure> {
        let deadline = self.deadline();
        let mut open: Vec<TopicPartition> = wanted.keys().cloned().collect();
        let mut found = BTreeMap::new();
        loop {
            let (led, leaderless) = self.by_leader(&open)?;
            found.extend(leaderless.into_iter().map(|(at, code)| (at, Err(code))));
            for (node, partitions) in led {
                let times = partitions.iter().map(|at| at.with(wanted.get(at).copied().unwrap_or(LATEST))).collect();
                for topic in self.run(admin::list_offsets(node, times, committed_only, CHANGE_TIMEOUT_MS))?.topics {
                    for part in topic.partitions {
                        let code = part.error_code;
                        let offset = (part.offset >= Offset(0)).then_some(part.offset);
                        let offset = FoundOffset { offset, timestamp: part.timestamp };
                        let at = TopicPartition::new(&topic.name, part.partition_index);
                        found.insert(at, if code.is_none() { Ok(offset) } else { Err(code) });
                    }
                }
            }
            // The leader has changed, or has not opened a new log yet.
            open.retain(|at| found.get(at) == Some(&Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)));
            if open.is_empty() || self.leader_wait_ms_left == 0 || !self.back_off(deadline) {
                return Ok(found);
            }
            let waited_ms = self.driver.client.config().retry_backoff_ms.max(1);
            self.leader_wait_ms_left = self.leader_wait_ms_left.saturating_sub(waited_ms);
        }
    }
}

/// Node ids as the numbers that plans and JSON output hold.
pub(crate) fn numbers(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}
