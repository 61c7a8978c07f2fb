//! The replication of the metadata log (KRaft: KIP-595, KIP-630, KIP-853, KIP-996).
//!
//! Every node runs one [`Replica`]. The voters elect a leader, which appends the controller's records. All other
//! replicas fetch from it. A replica does no I/O: the server performs the writes and sends the requests that it hands
//! out, and passes the results back.
//!
//! A record is *durable* once this node has synced it, and *committed* once a majority of the voters has. Only
//! committed records take effect. Only durable records can be fetched. A vote and an acknowledgement leave after their
//! sync.
//!
//! | file | job |
//! | --- | --- |
//! | `replica` | the roles, their transitions and their timers |
//! | `election` | Vote, BeginQuorumEpoch and EndQuorumEpoch |
//! | `follower` | fetches from the leader |
//! | `leader` | appends and commits |
//! | `fetch`, `fetch_snapshot`, `describe` | the answers to those requests |
//! | `voter_changes` | adds, removes and updates voters |
//! | `requests` | the requests in flight, and their back-off |
//! | `writes` | the changes that wait for the disk |
//! | `log` | the uncommitted batches and the committed image |
//! | `start` | decides whether a node that starts is the only voter |
//! | `false_leader` | passes over a leader that lacks committed records |
//! | `other_history` | refuses the replicas of another cluster with the same cluster id |
//! | `other_quorum` | stops an only voter that has forgotten the others, and shields a recovered one |
//! | `moved_voters` | finds voters at new addresses without a leader |
//! | `invariants` | assertions about the replica's own state |

mod config;
mod describe;
mod early_election;
mod election;
mod false_leader;
mod fetch;
mod fetch_snapshot;
mod follower;
mod history;
mod invariants;
mod leader;
mod log;
mod moved_voters;
mod other_history;
mod other_quorum;
mod progress;
mod publication;
mod replica;
mod requests;
mod start;
mod state;
mod voter_changes;
mod voters;
mod writes;

pub use config::{Address, NodeIdentity, ReplicaConfig};
use corelane_core::base::{LeaderEpoch, NodeId, Offset};
use corelane_core::metadata::{METADATA_TOPIC_NAME, METADATA_VERSIONS, MetadataPosition, ReplayFault};
use corelane_core::protocol::KafkaString;
pub use describe::Member;
pub use fetch::{FetchPlan, LogView};
pub use fetch_snapshot::{SnapshotPart, SnapshotPlan};
pub use leader::{Append, Basis, Prepared, Proposal, ProposeError};
pub use log::ReplicatedLog;
pub use other_quorum::LaterLeader;
pub use publication::MergedDeltas;
pub use replica::Replica;
pub use requests::{Outbound, QuorumRequest, QuorumResponse, RequestId, Trouble};
pub use start::{LeadError, PreviousState, only_voter, other_controllers, placeholder_endpoint};
pub use state::{QuorumState, QuorumStateError};
pub use writes::LogChange;

/// The role of a replica, by Kafka's names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RoleName {
    #[default]
    Unattached,
    Prospective,
    Candidate,
    Leader,
    Resigned,
    Follower,
    /// A follower that is no voter.
    Observer,
}

impl RoleName {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unattached => "unattached",
            Self::Prospective => "prospective",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Resigned => "resigned",
            Self::Follower => "follower",
            Self::Observer => "observer",
        }
    }
}

/// The state of this node's replica, for metrics and health checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    pub role: RoleName,
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
    /// The candidate that this node has voted for in the epoch.
    pub voted: Option<NodeId>,
    pub epoch: LeaderEpoch,
    /// The end of the records that are known to be committed.
    pub high_watermark: Offset,
    /// The end of this node's log.
    pub log_end: Offset,
    /// The position of the committed image.
    pub applied: MetadataPosition,
    pub voters: usize,
    /// A sync has failed, so the leader takes no changes.
    pub is_failed: bool,
}

/// Why a replica has stopped. An operator must intervene.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumFault {
    #[error("the metadata log of the cluster cannot be followed: the batch at offset {offset}: {source}")]
    Batch { offset: Offset, source: ReplayFault },
    #[error(
        "the cluster's metadata.version is {level}, and this node works with {least} to {max} (21 is 3.9-IV0, 30 is \
         4.3-IV0, and 33 is 4.4-IV2); raise a lower level with kafka-features; a higher one needs a newer \
         Corelane",
        max = METADATA_VERSIONS.end()
    )]
    UnsupportedVersion { level: i16, least: i16 },
    #[error(
        "the controllers lack committed records: their log agrees with this node's up to offset {agreed}, and offset \
         {committed} was committed; the controllers have lost data, or this directory belongs to another cluster. If \
         a controller was formatted again, start it on its earlier directory"
    )]
    LostRecords { agreed: Offset, committed: Offset },
    #[error(
        "the controllers belong to another cluster than {0}, for which this directory was formatted; check the \
         controllers' address and their log.dirs. A new broker needs an empty directory, formatted with the id that \
         `corelane cluster describe` prints"
    )]
    OtherCluster(KafkaString),
    #[error(
        "the controllers lack committed records: their cluster has the same id as this directory's, and another \
         history. Either this directory is from an earlier or another installation, or the controllers were formatted \
         again. Keep this directory. If the controllers have the right topics, start this node on its own directory or \
         on a new one. Otherwise start the controllers on their earlier directories"
    )]
    OtherHistory,
    #[error(
        "node.id={0} is the id of a controller of this cluster; give this broker an id that no other node has, and \
         format its data directory again"
    )]
    IdOfController(NodeId),
    #[error("the cluster's metadata snapshot has {size} bytes, and this version takes {limit}")]
    LargeSnapshot { size: usize, limit: usize },
    #[error(
        "this node takes itself for the only voter, but node {witness} belongs to another quorum with the same cluster \
         id. If this directory was restored or formatted again, empty it and add the node as a new voter \
         (docs/operate/cluster.md, \"Replace a dead voter\"). Copy it first: it may have the only replica of a \
         partition. If it has the right metadata, stop the other \
         controllers for good, and start it once with --recover-quorum"
    )]
    ForgottenVoters { witness: NodeId, address: Option<Address> },
    #[error("the metadata log has used up its leader epochs")]
    EpochsUsedUp,
}

fn is_metadata_partition(topic: &str, partition: i32) -> bool {
    topic == METADATA_TOPIC_NAME && partition == 0
}

fn metadata_topic() -> KafkaString {
    KafkaString::from_static(METADATA_TOPIC_NAME)
}

#[cfg(test)]
mod tests;
