//! The reasons to refuse a balance, a removal, maintenance or a restart. Commands act on their [`Refusal`].

use std::sync::Arc;

use corelane_core::base::{NodeId, PartitionIndex};
use corelane_core::limits::{BALANCE_ID_BYTES_MAX, CONFIG_TEXT_BYTES_MAX, KEY_REQUEST_BYTES_MAX};
use corelane_core::metadata::keys::REQUEST;
use corelane_core::metadata::operations::{BALANCE, RATE};
use corelane_core::protocol::{ApiError, ErrorCode};

use super::refusal::Refusal;
use crate::planner::{Cause, MissingRack};

pub(super) const IS_OLDER: &str = "runs Kafka or an older Corelane";

#[derive(Debug, thiserror::Error)]
pub(super) enum OperationError {
    #[error("a setting is longer than {CONFIG_TEXT_BYTES_MAX} bytes")]
    TooLong,
    #[error("operations are settings of all brokers, and only IncrementalAlterConfigs changes them")]
    WrongRequest,
    #[error("{0} with this value is no operation that a client can set")]
    UnknownSetting(String),
    #[error("node {0} is a single node; docs/start/cluster.md tells how to form a cluster")]
    SingleNode(NodeId),
    #[error("voter {0} {IS_OLDER}, or has never started; upgrade all voters first")]
    OlderVoter(NodeId),

    // Key rotations.
    #[error("the nodes use no keys from `--cluster`, so there is nothing to rotate")]
    NoKeys,
    #[error("{REQUEST} must be an id of 1 to {KEY_REQUEST_BYTES_MAX} bytes")]
    InvalidKeyRequest,
    #[error("this is no answer to the present phase of a key rotation")]
    OtherPhase,
    #[error("a key rotation cannot be cancelled; `corelane cluster status` says what it waits for")]
    Rotating,

    // Balances and removals.
    #[error("{RATE} must be a positive number of bytes a second")]
    InvalidRate,
    #[error("{BALANCE} must be an id of 1 to {BALANCE_ID_BYTES_MAX} bytes")]
    InvalidBalanceId,
    #[error("another balance has just begun; `corelane cluster balance` watches it")]
    OtherBalance,
    #[error("other partitions are being moved; wait for them with `corelane cluster moves --wait`")]
    OtherMoves,
    #[error("broker {0} {IS_OLDER}; upgrade it, or use `corelane cluster move`")]
    OlderBroker(NodeId),
    #[error(transparent)]
    MissingRack(#[from] MissingRack),
    #[error("there is no topic {0:?} to exclude; `corelane topics list` shows the names")]
    UnknownTopic(String),
    #[error("a running balance keeps its excluded topics; end it first with `corelane cluster balance --cancel`")]
    OtherExclusions,
    #[error("topics are excluded by the request that begins a balance; use `corelane cluster balance --exclude-topic`")]
    ExclusionsAlone,
    #[error("node {0} has been stopped for good already")]
    Removed(NodeId),
    #[error("self-healing is rebuilding replicas; delete only corelane.self.healing.after.ms to cancel that")]
    Rebuilding,
    #[error(
        "there is no broker {0}; `corelane cluster status` lists the nodes. A node that is only a controller leaves by \
         `corelane cluster quorum remove-controller --id {0}`"
    )]
    UnknownBroker(NodeId),
    #[error("node {0} is the last broker; let another one join first")]
    LastBroker(NodeId),
    #[error("{name}-{index} {}. {}", Cause::TooFewNodes, Cause::TooFewNodes.remedy())]
    TooFewNodes { name: Arc<str>, index: PartitionIndex },
    #[error(
        "the only replica of {name}-{index} is on node {id}, and is offline; start that node, or delete the topic with \
         all its partitions if that replica is gone for good"
    )]
    OnlyReplicaOffline { name: Arc<str>, index: PartitionIndex, id: NodeId },
    #[error(
        "node {0} is a voter by controller.quorum.voters, which cannot change; move the voters into the metadata log \
         with `corelane cluster features --set kraft.version=1`"
    )]
    StaticVoter(NodeId),
    #[error("node {0} is the only voter; start another node with the controller role first")]
    OnlyVoter(NodeId),

    // Maintenance and restarts.
    #[error("this restart has begun")]
    RestartBegun,
    #[error("the plan of this restart has changed")]
    OutdatedPlan,
    #[error("another restart has just begun; `corelane cluster restart` follows it")]
    OtherRestart,
    #[error("node {0} is not to restart")]
    NotRestarting(NodeId),
    #[error("a request is maintenance or restart")]
    UnknownRequest,
    #[error("node {0} is not registered")]
    Unregistered(NodeId),
    #[error("node {0} is being removed")]
    Leaving(NodeId),
    #[error("node {0} {IS_OLDER}")]
    OlderNode(NodeId),
    #[error("node {0} waits for its restart")]
    AwaitsRestart(NodeId),
    #[error("node {0} is in maintenance")]
    InMaintenance(NodeId),
}

impl OperationError {
    fn refusal(&self) -> Option<Refusal> {
        Some(match self {
            Self::UnknownSetting(_) => Refusal::UnknownOperation,
            Self::OlderVoter(_) | Self::OlderBroker(_) | Self::OlderNode(_) => Refusal::UnsupportedNode,
            Self::Unregistered(_) => Refusal::UnregisteredNode,
            Self::Leaving(_) => Refusal::LeavingNode,
            Self::RestartBegun => Refusal::RestartBegun,
            Self::OtherRestart => Refusal::OtherRestart,
            Self::OutdatedPlan => Refusal::OutdatedPlan,
            Self::NoKeys => Refusal::NoKeys,
            _ => return None,
        })
    }
}

impl From<OperationError> for ApiError {
    fn from(error: OperationError) -> Self {
        let token = error.refusal().map_or("", Refusal::token);
        Self::new(ErrorCode::INVALID_REQUEST, format!("{error}{token}"))
    }
}
