//! The brokers of the cluster, dead or alive.

use std::collections::BTreeMap;
use std::time::Duration;

use corelane_client::{AdminRequest, Destination, RequestError, admin};
use corelane_control::health;
use corelane_core::base::{NodeId, Timestamp};
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::DescribeClusterRequest;
use corelane_core::security::acl::Operation;
use corelane_tokio_client::Client;
use futures_util::future::{join, join_all};
use tokio::time::timeout;

use crate::failure::{Failure, Result, check};
use crate::format::{Size, UNKNOWN};
use crate::kafka::{Topic, ask, in_time};
use crate::text::Text;

pub(crate) enum State {
    Up,
    /// The page did not wait for its answer.
    Pending,
    /// The cluster lists it as running, but the console gets no answer. Without a quorum, nobody fences a dead broker.
    Silent(Failure),
    /// It is fenced, or known only from its replicas.
    Down,
}

impl State {
    async fn probe(client: &Client, id: NodeId) -> Self {
        ask(client, admin::describe_cluster(admin::BROKERS).to(Destination::Node(id)))
            .await
            .map_or_else(Self::Silent, |_| Self::Up)
    }

    pub(crate) fn has_failed(&self) -> bool {
        matches!(self, Self::Silent(_) | Self::Down)
    }

    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Pending => "no answer yet",
            Self::Silent(_) => "no answer",
            Self::Down => "down",
        }
    }

    pub(crate) fn class(&self) -> &'static str {
        match self {
            Self::Up => "good",
            Self::Pending => "caution",
            Self::Silent(_) | Self::Down => "bad",
        }
    }
}

pub(crate) struct Broker {
    pub(crate) address: Text,
    pub(crate) rack: Text,
    pub(crate) state: State,
    pub(crate) leaders: usize,
    pub(crate) replicas: usize,
    /// Its own report, if it makes one and the user may read it.
    pub(super) facts: health::Broker,
}

impl Broker {
    fn new(address: &str, rack: Option<&str>, state: State) -> Self {
        let (address, rack) = (Text::new(address), Text::new(rack.unwrap_or(UNKNOWN)));
        Self { address, rack, state, leaders: 0, replicas: 0, facts: health::Broker::default() }
    }

    pub(crate) fn version(&self) -> Text {
        Text::new(self.facts.version().unwrap_or(UNKNOWN))
    }

    /// The free space of its fullest disk.
    pub(super) fn free(&self) -> Size {
        Size(self.facts.fullest_disk().and_then(|disk| disk.usable_bytes?.try_into().ok()))
    }

    pub(super) fn used_percent(&self) -> Option<u64> {
        self.facts.fullest_disk()?.used_percent()
    }

    /// The likely reason why its replicas are behind or offline.
    pub(super) fn disk_fault(&self) -> Option<&'static str> {
        let disk = self.facts.fullest_disk().filter(|disk| disk.is_full() || disk.has_failed())?;
        Some(if disk.is_full() { "disk is full" } else { "disk has failed" })
    }
}

pub(crate) struct Roster {
    pub(crate) cluster: Text,
    pub(crate) brokers: BTreeMap<NodeId, Broker>,
    /// The user's rights on the cluster, a bit for each operation.
    operations: i32,
}

impl Roster {
    pub(crate) async fn describe(client: &Client) -> Result<Self> {
        let call = |include_fenced_brokers| {
            let plain = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
            client.call(Destination::Any, DescribeClusterRequest { include_fenced_brokers, ..plain })
        };
        let calls = async {
            match call(true).await {
                // Kafka lists fenced brokers from 4.0 on (KIP-1073).
                Err(RequestError::Unwritable(_)) => call(false).await,
                result => result,
            }
        };
        let response = in_time(&Destination::Any, calls).await?;
        check(response.error_code, response.error_message.as_ref())?;
        let brokers = response.brokers.iter().map(|it| {
            let state = if it.is_fenced { State::Down } else { State::Pending };
            (it.broker_id, Broker::new(&format!("{}:{}", it.host, it.port), it.rack.as_deref(), state))
        });
        let operations = response.cluster_authorized_operations;
        Ok(Self { cluster: Text::new(&response.cluster_id), brokers: brokers.collect_map(), operations })
    }

    /// Fails unless the user has this right on the cluster.
    pub(crate) fn require(&self, operation: Operation) -> Result<()> {
        let is_allowed = self.operations & (1 << operation.0) != 0;
        check(if is_allowed { ErrorCode::NONE } else { ErrorCode::CLUSTER_AUTHORIZATION_FAILED }, None)
    }

    /// The brokers that are not known to have failed.
    pub(crate) fn running(&self) -> Vec<NodeId> {
        self.brokers.iter().filter(|(_, broker)| !broker.state.has_failed()).map(|(id, _)| *id).collect()
    }

    /// The option with which a command reaches a broker that runs. An address that a shell would interpret is left out.
    pub(super) fn bootstrap_option(&self) -> Option<String> {
        let running = self.brokers.values().filter(|broker| !broker.state.has_failed());
        let broker = running.min_by_key(|broker| !matches!(broker.state, State::Up))?;
        let (host, port) = broker.address.raw().rsplit_once(':')?;
        let is_plain = host.chars().all(|it| it.is_ascii_alphanumeric() || "-_.:".contains(it));
        is_plain.then(|| if host.contains(':') { format!("-b '[{host}]:{port}'") } else { format!("-b {host}:{port}") })
    }

    pub(crate) fn state(&self, id: NodeId) -> &State {
        self.brokers.get(&id).map_or(&State::Down, |broker| &broker.state)
    }

    /// Finds out which of the running brokers answer, and reads their reports.
    pub(crate) async fn probe(&mut self, client: &Client, wait: Duration) {
        let (ids, may_read) = (self.running(), self.require(Operation::DESCRIBE_CONFIGS).is_ok());
        let report = |id| async move {
            let request = AdminRequest::new(Destination::Node(id), health::request(id));
            if may_read { ask(client, request).await.ok() } else { None }
        };
        let probe = |id| join(timeout(wait, State::probe(client, id)), timeout(wait, report(id)));
        let now = || Timestamp(jiff::Timestamp::now().as_millisecond());
        let sent = now();
        for ((state, report), id) in join_all(ids.clone().into_iter().map(probe)).await.into_iter().zip(ids) {
            let Some(broker) = self.brokers.get_mut(&id) else { continue };
            if let Ok(state) = state {
                broker.state = state;
            }
            if let Ok(Some(report)) = report {
                broker.facts.take_settings(&report);
                broker.facts.compare_clock(sent, now());
            }
        }
    }

    /// Counts the partitions of each broker, and adds the brokers that only the partitions name.
    pub(crate) fn count(&mut self, topics: &[Topic]) {
        for partition in topics.iter().flat_map(|topic| topic.partitions.values()) {
            for &id in &partition.replica_nodes {
                let broker = self.brokers.entry(id).or_insert_with(|| Broker::new(UNKNOWN, None, State::Down));
                broker.replicas += 1;
                broker.leaders += usize::from(partition.leader_id == id);
            }
        }
    }
}
