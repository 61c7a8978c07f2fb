//! The voter set of a node that leads alone. It is in the log (`kraft.version` 1) or in the settings (0).

use super::NodeIdentity;
use crate::base::{NodeId, Offset, Uuid};
use crate::metadata::{RecoveredMetadata, Voter, VoterEndpoint};

/// A node that is about to lead its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidacy {
    pub node: NodeIdentity,
    /// The advertised addresses of its open controller listeners. A single node has none.
    pub endpoints: Vec<VoterEndpoint>,
    /// `controller.quorum.voters` names it. Voters in the log take precedence, as in Kafka.
    pub is_static: bool,
}

/// Why a node cannot lead a metadata log alone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeadError {
    #[error("the metadata log belongs to a quorum of the nodes {0:?}; only a single node is supported")]
    OtherVoters(Vec<NodeId>),
    #[error("the metadata log belongs to directory {0}, which is not the directory.id in meta.properties")]
    OtherDirectory(Uuid),
    #[error("the metadata log has used up its leader epochs")]
    EpochsUsedUp,
}

/// The endpoint in the voter entry of a node without a controller listener. Nothing listens there, but Kafka's record
/// requires one.
#[must_use]
pub fn placeholder_endpoint() -> VoterEndpoint {
    VoterEndpoint { listener: "CONTROLLER".to_owned(), host: "localhost".to_owned(), port: 9093 }
}

impl Candidacy {
    /// The voters that the log must name once this node leads it; none if they stay in the settings.
    ///
    /// # Errors
    /// The log is not this node's alone.
    pub fn voters(&self, recovered: &RecoveredMetadata) -> Result<Vec<Voter>, LeadError> {
        let NodeIdentity { id, directory_id, .. } = self.node;
        let is_new = recovered.image.position.end_offset == Offset(0);
        let mut voter = match recovered.voters.as_slice() {
            // Only an operator raises `kraft.version`.
            [] if self.is_static || !is_new => return Ok(Vec::new()),
            [] => Voter::new(id, directory_id, vec![placeholder_endpoint()]),
            // Nothing was promised under the directory id of an empty log.
            [voter] if voter.id == id && (is_new || voter.directory_id == directory_id) => {
                Voter { directory_id, ..voter.clone() }
            }
            [voter] if voter.id == id => return Err(LeadError::OtherDirectory(voter.directory_id)),
            voters => return Err(LeadError::OtherVoters(voters.iter().map(|voter| voter.id).collect())),
        };
        // Kafka's brokers find the active controller by this entry alone.
        if !self.endpoints.is_empty() {
            voter.endpoints.clone_from(&self.endpoints);
        }
        Ok(vec![voter])
    }
}
