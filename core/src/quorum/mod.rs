//! The replication of the metadata log (KRaft, KIP-595), for a quorum with one voter and any number of observers.
//!
//! The voter is the [`Leader`]: it appends the controller's records and answers the quorum's requests. Every other node
//! is an [`Observer`] and fetches from it. Neither does I/O; the server performs the appends and reads that they ask
//! for.
//!
//! A record is *durable* once this node has synced it, and *committed* once a majority of the voters has. Only
//! committed records take effect.

mod describe;
mod fetch;
mod fetch_snapshot;
mod leader;
mod observer;
mod progress;
mod publication;
mod state;
mod voter_requests;
mod voters;

pub use fetch::{FetchPlan, LogView};
pub use fetch_snapshot::{SnapshotPart, SnapshotPlan};
pub use leader::{Append, Leader, Proposal, ProposeError};
pub use observer::{FollowError, Followed, LogChange, MetadataRequest, Observer};
pub use publication::MergedDeltas;
pub use state::{QuorumState, QuorumStateError};
pub use voters::{Candidacy, LeadError, placeholder_endpoint};

use crate::base::{LeaderEpoch, NodeId, Offset, Uuid};
use crate::metadata::{METADATA_TOPIC_NAME, MetadataPosition};
use crate::protocol::KafkaString;

/// This node's identity in the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    pub id: NodeId,
    /// Id of its metadata directory, from `meta.properties`.
    pub directory_id: Uuid,
    /// The cluster that the directory was formatted for.
    pub cluster_id: KafkaString,
}

impl NodeIdentity {
    /// Whether a request names another cluster. A request may name none.
    fn is_other_cluster(&self, named: Option<&KafkaString>) -> bool {
        named.is_some_and(|named| *named != self.cluster_id)
    }
}

/// The state of this node's replica, for metrics and health checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    pub is_leader: bool,
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
    pub epoch: LeaderEpoch,
    /// The end of the records that are known to be committed.
    pub high_watermark: Offset,
    /// The end of this node's log.
    pub log_end: Offset,
    /// Epoch of the last record in it.
    pub log_end_epoch: LeaderEpoch,
    /// The position of the committed image.
    pub applied: MetadataPosition,
    /// Observers that have fetched lately; 0 unless this node leads.
    pub observers: usize,
    /// Batches that were committed here since the start.
    pub committed_batches: u64,
    /// Records in those batches.
    pub committed_records: u64,
    /// A sync has failed, so the leader takes no changes.
    pub is_failed: bool,
}

fn is_metadata_partition(topic: &str, partition: i32) -> bool {
    topic == METADATA_TOPIC_NAME && partition == 0
}

#[cfg(test)]
mod tests;
