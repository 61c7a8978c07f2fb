//! Checks the requests that brokers send to the controller against rules that the controller cannot enforce.

use std::collections::BTreeMap;

use bytes::Bytes;
use corelane_core::base::{BrokerEpoch, NodeId, Offset, Timestamp, Uuid};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::ApiKey;
use corelane_core::protocol::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest, FetchRequest};

use super::Controller;
use crate::requests::{MalformedRequest, ReceivedRequest};
use crate::sys::wall_at;

/// The other APIs that brokers call in these runs.
const UNCHECKED: [ApiKey; 7] = [
    ApiKey::ApiVersions,
    ApiKey::CreateTopics,
    ApiKey::AlterPartition,
    ApiKey::Envelope,
    ApiKey::FetchSnapshot,
    ApiKey::AllocateProducerIds,
    ApiKey::AssignReplicasToDirs,
];

/// The facts that the checks need.
#[derive(Default)]
pub(super) struct Wire {
    /// The offset that each broker has reported as applied, in its last heartbeat.
    applied: BTreeMap<NodeId, Offset>,
    /// Such reports that are ahead of the observer, with their time.
    claims: Vec<(NodeId, Offset, Timestamp)>,
    /// Epochs of registrations that ended without a clean stop, as the test knows.
    unclean_epochs: BTreeMap<NodeId, BrokerEpoch>,
}

impl Wire {
    pub(super) fn applied_end(&self, broker: NodeId) -> Offset {
        self.applied.get(&broker).map_or(Offset(0), |offset| offset.plus(1))
    }

    pub(super) fn note_unclean_stop(&mut self, broker: NodeId, epoch: BrokerEpoch) {
        self.unclean_epochs.insert(broker, epoch);
    }
}

impl Controller {
    /// Checks a request that another machine sends. `frame` lacks its size.
    pub(super) fn check_request(&self, to: NodeId, frame: Bytes) {
        let checked = ReceivedRequest::parse(frame).and_then(|request| self.check_by_api(to, &request));
        checked.unwrap_or_else(|error| self.fault(error.to_string()));
    }

    fn check_by_api(&self, to: NodeId, request: &ReceivedRequest) -> Result<(), MalformedRequest> {
        match request.api {
            ApiKey::BrokerRegistration => self.check_registration(&request.decode()?),
            ApiKey::BrokerHeartbeat => self.note_heartbeat(&request.decode()?),
            ApiKey::Fetch if self.is_combined() => self.find_leader(to, &request.decode()?),
            // Such a machine also gets the requests of voters and of replicas.
            _ if self.is_combined() => {}
            ApiKey::Fetch => self.check_fetch(&request.decode()?),
            api if UNCHECKED.contains(&api) => {}
            api => self.fault(format!("the controller was asked for {}", api.name())),
        }
        Ok(())
    }

    /// A follower that has a record of the present epoch fetches from the leader. No commit comes before that request.
    fn find_leader(&self, to: NodeId, request: &FetchRequest) {
        let topics = request.topics.iter().filter(|topic| topic.topic_id == Uuid::METADATA_TOPIC);
        for partition in topics.flat_map(|topic| &topic.partitions) {
            if partition.last_fetched_epoch == partition.current_leader_epoch {
                self.note_leader(partition.current_leader_epoch, to);
            }
        }
    }

    fn check_fetch(&self, request: &FetchRequest) {
        // With other topics, a broker reports where its logs end.
        if request.topics.iter().all(|topic| topic.topic_id != Uuid::METADATA_TOPIC) {
            return;
        }
        let (id, epoch) = (request.replica_state.replica_id, request.replica_state.replica_epoch);
        if epoch != -1 {
            self.fault(format!("broker {id} follows the metadata log with the broker epoch {epoch}"));
        }
        if request.session_id != 0 || request.session_epoch > 0 {
            self.fault(format!("broker {id} follows the metadata log in a fetch session"));
        }
    }

    fn check_registration(&self, request: &BrokerRegistrationRequest) {
        let (id, epoch) = (request.broker_id, request.previous_broker_epoch);
        self.executor().trace(format_args!("broker {id} asks to be registered, after a clean stop in epoch {epoch}"));
        if self.0.wire.borrow().unclean_epochs.get(&id) == Some(&epoch) {
            self.fault(format!("broker {id} claims a clean stop in epoch {epoch}, which ended without one"));
        }
    }

    fn note_heartbeat(&self, request: &BrokerHeartbeatRequest) {
        let (id, offset) = (request.broker_id, Offset(request.current_metadata_offset));
        let mut wire = self.0.wire.borrow_mut();
        wire.applied.insert(id, offset);
        if offset >= self.0.image.borrow().position.end_offset {
            wire.claims.push((id, offset, wall_at(self.executor().now())));
        }
    }

    /// Judges the claims that a new batch reaches. A broker may get a record before the observer, but not before it
    /// was written.
    pub(super) fn check_claims(&self, image: &MetadataImage) {
        let mut wire = self.0.wire.borrow_mut();
        for (id, offset, at) in wire.claims.extract_if(.., |(_, offset, _)| *offset < image.position.end_offset) {
            if at < image.position.appended_at {
                self.fault(format!("broker {id} says that it has applied offset {offset}, which was written later"));
            }
        }
    }
}
