//! The reasons why a balance or a removal waits. Their texts are stored in the metadata, and name a remedy.

use std::sync::Arc;

use corelane_core::base::{NodeId, PartitionIndex};

use crate::controller::tiering::LacksTiering;
use crate::planner::{Cause, MissingRack};

#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Stall {
    #[error("Node {0} is in maintenance. End that with `corelane cluster maintenance {0} --end`.")]
    InMaintenance(NodeId),
    #[error("Node {0} runs Kafka or an older Corelane. Upgrade it.")]
    Older(NodeId),
    #[error("Node {0} is down. Start it, or remove it with `corelane cluster remove {0}`.")]
    Down(NodeId),
    #[error("Node {0} has not reported the sizes of its logs. Check its log and its disks.")]
    NoSizes(NodeId),
    #[error("{name}-{index} {cause}. {}", .cause.remedy())]
    NoPlan { name: Arc<str>, index: PartitionIndex, cause: Cause },
    #[error("The racks are incomplete: {0}.")]
    MissingRack(#[from] MissingRack),
    #[error("{name}-{index} has no leader to copy from. Start its nodes, or see `corelane cluster elect --unclean`.")]
    NoLeader { name: Arc<str>, index: PartitionIndex },
    #[error(
        "{name}-{index} has no replica to copy from, because its log on node {id} is offline. That node's log names \
         the cause. Repair it, and start the node again."
    )]
    Offline { name: Arc<str>, index: PartitionIndex, id: NodeId },
    #[error(
        "The disk for {name}-{index} on node {id} is full, cordoned or has failed. Make room there, or cancel and \
         repeat the command for a new plan."
    )]
    UnusableDisk { name: Arc<str>, index: PartitionIndex, id: NodeId },
    #[error(
        "The copies do not gain on the producers. Repeat the command with a higher --throttle, and look for other \
         throttles with `corelane cluster status`."
    )]
    TooSlow,
    #[error("{name}-{index} is tiered. {why}")]
    NoTiering { name: Arc<str>, index: PartitionIndex, why: LacksTiering },
    #[error(
        "Node {0} cannot read the remote store or its list of segments, which a new replica of a tiered topic needs. \
         `corelane cluster status` tells why."
    )]
    RemoteStore(NodeId),
    #[error("Node {id} is to lead {name}-{index}, and is not in sync. `corelane cluster status` tells why.")]
    NotInSync { name: Arc<str>, index: PartitionIndex, id: NodeId },
    #[error(
        "Node {absent} is to get the vote of node {id}, but is away. Bring it back, or give the vote up with \
         `corelane cluster quorum remove-controller --id {id}`."
    )]
    SuccessorAway { absent: NodeId, id: NodeId },
    #[error("Without node {0}, no majority of the voters would run. Start the others.")]
    NoMajority(NodeId),
    #[error("The vote of node {id} cannot be passed on: {why}. See `corelane cluster status`.")]
    VoterChangeFailed { id: NodeId, why: String },
}
