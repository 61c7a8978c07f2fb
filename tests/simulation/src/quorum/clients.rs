//! The clients of a quorum. They change the metadata and the voters, and read the image of each node.
//!
//! A change sets two settings to a new number. So the number identifies it in the log and in an image, and its batch
//! has an offset in its middle.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use corelane_core::base::{NodeId, Uuid};
use corelane_core::limits::METADATA_BATCH_BYTES_MAX;
use corelane_core::metadata::{ConfigResourceKind, KRAFT_VERSION, MetadataRecord, decode_record};
use corelane_core::protocol::Request;
use corelane_core::protocol::messages::describe_configs_request::DescribeConfigsResource;
use corelane_core::protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use corelane_core::protocol::messages::update_features_request::FeatureUpdateKey;
use corelane_core::protocol::messages::{
    AddRaftVoterRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest, RemoveRaftVoterRequest,
    UpdateFeaturesRequest, add_raft_voter_request,
};
use corelane_core::record::Batch;

use super::{CLUSTER_ID, Quorum};
use crate::client::Link;

/// The defaults of all brokers that a change sets.
pub const CHANGED_SETTINGS: [&str; 2] = ["log.retention.bytes", "log.retention.ms"];

const FIRST_CHANGE: u64 = 1_000_000;
const REQUEST_TIMEOUT_MS: u64 = 1000;
const RETRY_MS: u64 = 100;
const CLIENT_PAUSE_MS_MAX: u64 = 800;

#[derive(Clone, Default)]
pub(super) struct Changes {
    proposed: u64,
    pub(super) acknowledged: BTreeSet<u64>,
    /// The changes that an image has shown, each with the first node that did.
    pub(super) shown: BTreeMap<u64, NodeId>,
    have_clients_stopped: bool,
}

/// The numbers of the changes in a batch.
///
/// # Panics
/// If the batch is malformed.
#[must_use]
pub fn changes_in(batch: &Batch) -> Vec<u64> {
    if batch.header().attributes().is_control() {
        return Vec::new();
    }
    let opened = batch.open(METADATA_BATCH_BYTES_MAX).expect("is not compressed");
    let values = batch.records(&opened).map(|record| record.expect("is well-formed").value.unwrap_or_default());
    let number = |value| match decode_record(Bytes::copy_from_slice(value)).ok()? {
        MetadataRecord::Config(record) if &*record.name == CHANGED_SETTINGS[0] => record.value?.parse().ok(),
        _ => None,
    };
    values.filter_map(number).collect()
}

impl Quorum {
    /// Sends one request to a node. `None` means that it is not there, or does not answer in time.
    pub async fn call<R: Request>(&self, id: NodeId, version: i16, request: &R) -> Option<R::Response> {
        let mut link = Link::over(self.network(), self.network().connect(self.node(id).address()).ok()?);
        self.executor().within(REQUEST_TIMEOUT_MS, link.call(version, request)).await?.ok()
    }

    pub(super) async fn alter_configs(self, id: NodeId, change: u64) -> bool {
        let value = Some(change.to_string().into());
        let set = |name: &'static str| AlterableConfig { name: name.into(), config_operation: 0, value: value.clone() };
        let (resource_type, configs) = (ConfigResourceKind::BROKER.0, CHANGED_SETTINGS.map(set).to_vec());
        let resources = vec![AlterConfigsResource { resource_type, resource_name: "".into(), configs }];
        let response = self.call(id, 1, &IncrementalAlterConfigsRequest { resources, validate_only: false }).await;
        response.is_some_and(|response| response.responses[0].error_code.is_none())
    }

    /// Proposes a new change to a node. Returns whether it is acknowledged in time.
    pub async fn propose(&self, id: NodeId) -> bool {
        self.0.changes.borrow_mut().proposed += 1;
        let (change, node) = (FIRST_CHANGE + self.0.changes.borrow().proposed, self.node(id));
        let outcome = self.executor().within(REQUEST_TIMEOUT_MS, node.software.propose(self, node, change)).await;
        self.executor().trace(format_args!("change {change} at node {id}: {outcome:?}"));
        if outcome == Some(true) {
            self.0.changes.borrow_mut().acknowledged.insert(change);
        }
        outcome == Some(true)
    }

    /// Proposes changes until one is acknowledged, and returns the leader that did so.
    pub async fn commit_change(&self) -> NodeId {
        let committing = async {
            loop {
                if let Some(leader) = self.leader()
                    && self.propose(leader).await
                {
                    return leader;
                }
                self.executor().sleep_ms(RETRY_MS).await;
            }
        };
        self.in_time("a change is committed", committing).await
    }

    /// Notes the change that a node's image shows, and returns it.
    pub async fn read_image(&self, id: NodeId) -> Option<u64> {
        if !self.node(id).software.is_controller() {
            return None;
        }
        let resource = DescribeConfigsResource {
            resource_type: ConfigResourceKind::BROKER.0,
            resource_name: "".into(),
            configuration_keys: Some(vec![CHANGED_SETTINGS[0].into()]),
        };
        let response =
            self.call(id, 4, &DescribeConfigsRequest { resources: vec![resource], ..Default::default() }).await?;
        let change = response.results.first()?.configs.first()?.value.as_ref()?.parse().ok()?;
        self.0.changes.borrow_mut().shown.entry(change).or_insert(id);
        Some(change)
    }

    /// Starts clients that propose changes and read images until the faults end.
    pub fn start_clients(&self) {
        let quorum = self.clone();
        self.executor().spawn_client("clients", async move {
            while !quorum.0.changes.borrow().have_clients_stopped {
                let (client, any) = (quorum.clone(), quorum.one_of(&quorum.ids()));
                // A node that has lost the leadership may not know it yet.
                let target = quorum.leader().filter(|_| quorum.chance(800)).unwrap_or(any);
                quorum.executor().spawn_client("client", async move {
                    client.propose(target).await;
                    client.read_image(any).await;
                });
                let longest_ms = quorum.one_of(&[1, CLIENT_PAUSE_MS_MAX, CLIENT_PAUSE_MS_MAX]);
                quorum.executor().sleep_ms(quorum.between(0, longest_ms)).await;
            }
        });
    }

    pub(super) fn stop_clients(&self) {
        self.0.changes.borrow_mut().have_clients_stopped = true;
    }

    /// The directory id with which a node is among the committed voters.
    #[must_use]
    pub fn voting_directory(&self, id: NodeId) -> Option<Uuid> {
        self.0.history.borrow().committed_voters().iter().find(|voter| voter.id == id).map(|voter| voter.directory_id)
    }

    #[must_use]
    pub fn addition_of(&self, id: NodeId) -> AddRaftVoterRequest {
        let voter = self.node(id).voter(true);
        let listeners = voter.endpoints.into_iter().map(|endpoint| add_raft_voter_request::Listener {
            name: endpoint.listener.into(),
            host: endpoint.host.into(),
            port: endpoint.port,
        });
        AddRaftVoterRequest {
            cluster_id: Some(CLUSTER_ID.into()),
            timeout_ms: 2000,
            voter_id: id.0,
            voter_directory_id: voter.directory_id,
            listeners: listeners.collect(),
            ack_when_committed: true,
        }
    }

    #[must_use]
    pub fn removal_of(&self, id: NodeId) -> RemoveRaftVoterRequest {
        let voter_directory_id = self.voting_directory(id).unwrap_or(Uuid::ZERO);
        RemoveRaftVoterRequest { cluster_id: Some(CLUSTER_ID.into()), voter_id: id.0, voter_directory_id }
    }

    /// Makes a node with its present disk a voter.
    pub async fn add_voter(&self, id: NodeId) {
        let is_done = || self.voting_directory(id) == Some(self.node(id).directory_id());
        self.ask_leader("a voter is added", 0, &self.addition_of(id), is_done).await;
    }

    pub async fn remove_voter(&self, id: NodeId) {
        self.ask_leader("a voter is removed", 0, &self.removal_of(id), || self.voting_directory(id).is_none()).await;
    }

    /// Moves static voters into the log.
    pub async fn make_dynamic(&self) {
        let update = FeatureUpdateKey {
            feature: KRAFT_VERSION.into(),
            max_version_level: 1,
            upgrade_type: 1,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
        let is_done = || self.voting_directory(self.voters()[0]) != Some(Uuid::ZERO);
        self.ask_leader("the voters are in the log", 1, &request, is_done).await;
    }

    /// Repeats a request until its effect is committed.
    async fn ask_leader<R: Request>(&self, event: &str, version: i16, request: &R, is_done: impl Fn() -> bool) {
        let asking = async {
            while !is_done() {
                if let Some(leader) = self.leader() {
                    self.call(leader, version, request).await;
                }
                self.executor().sleep_ms(RETRY_MS).await;
            }
        };
        self.in_time(event, asking).await;
    }
}
