//! Partition changes caused by brokers that join or leave, by leaders, and by administrators.

use corelane_core::base::{BrokerEpoch, NodeId, PartitionIndex, TopicId, Uuid};
use corelane_core::metadata::{MetadataRecord, Partition, Topic, apply};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, AssignReplicasToDirsRequest, AssignReplicasToDirsResponse,
    alter_partition_request, alter_partition_response, assign_replicas_to_dirs_response,
};
use corelane_core::protocol::records::PartitionChangeRecord;

use super::partition_change::{Change, Rules};
use super::state::State;

/// The leader was elected although it may lack records.
const RECOVERING: i8 = 1;

impl State {
    /// All partitions, by topic name and number.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (&Topic, PartitionIndex, &Partition)> {
        self.image
            .topics()
            .flat_map(|topic| topic.partitions().map(|(index, partition)| (topic.as_ref(), index, partition.as_ref())))
    }

    /// Changes partitions as `change` says; those for which it returns `None` stay as they are.
    ///
    /// `may_lead` says which brokers may lead once the records are applied.
    fn change_partitions(
        &self,
        may_lead: &dyn Fn(NodeId) -> bool,
        change: impl Fn(&Partition) -> Option<Change>,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for (topic, index, partition) in self.partitions() {
            let record = change(partition)
                .and_then(|change| change.record((topic.id, index), partition, &self.rules(topic, may_lead)));
            records.extend(record.map(MetadataRecord::from));
        }
        records
    }

    fn rules<'a>(&self, topic: &Topic, may_lead: &'a dyn Fn(NodeId) -> bool) -> Rules<'a> {
        let min_in_sync = self.setting(&topic.name, "min.insync.replicas").and_then(|text| text.parse().ok());
        Rules {
            may_lead,
            min_in_sync: min_in_sync.unwrap_or(1),
            tracks_eligible: self.image.feature_level("eligible.leader.replicas.version") > 0,
            allows_unclean: self.setting(&topic.name, "unclean.leader.election.enable") == Some("true"),
        }
    }

    /// Removes a broker from ISRs and leaderships. After an unclean stop it is no longer eligible either.
    pub(super) fn after_stop(&self, id: NodeId, is_clean: bool) -> Vec<MetadataRecord> {
        let stopped_uncleanly = (!is_clean).then_some(id);
        self.change_partitions(&|other| other != id && self.is_active(other), |partition| {
            let is_concerned = partition.isr.contains(&id)
                || partition.leader == Some(id)
                || (!is_clean && partition.eligible_leader_replicas.contains(&id));
            is_concerned.then(|| Change { stopped_uncleanly, ..Change::without(partition, id) })
        })
    }

    /// Elects an unfenced broker for partitions without a leader.
    pub(super) fn after_unfencing(&self, id: NodeId) -> Vec<MetadataRecord> {
        self.change_partitions(&|other| other == id || self.is_active(other), |partition| {
            partition.leader.is_none().then(|| Change::election(partition))
        })
    }

    /// Elects the preferred replica of each partition where possible.
    pub(super) fn prefer_first(&self) -> Vec<MetadataRecord> {
        self.change_partitions(&|id| self.is_active(id), |partition| {
            let leads = partition.leader.is_some() && partition.leader == partition.replicas.first().copied();
            (!leads).then(|| Change { prefers_first: true, ..Change::election(partition) })
        })
    }

    /// Elects a leader of one partition.
    pub(super) fn elect(&self, name: &str, index: i32, is_preferred: bool) -> Result<PartitionChangeRecord, ErrorCode> {
        let index = PartitionIndex(index);
        let topic = self.image.topic(name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        let partition = topic.partition(index).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        let is_needed = if is_preferred {
            partition.leader != partition.replicas.first().copied()
        } else {
            partition.leader.is_none()
        };
        if !is_needed {
            return Err(ErrorCode::ELECTION_NOT_NEEDED);
        }
        let may_lead = |id| self.is_active(id);
        let mut rules = self.rules(topic, &may_lead);
        rules.allows_unclean |= !is_preferred;
        let change = Change { prefers_first: is_preferred, ..Change::election(partition) };
        let record = change.record((topic.id, index), partition, &rules);
        let is_elected = |record: &PartitionChangeRecord| {
            !is_preferred || Some(record.leader) == partition.replicas.first().copied()
        };
        record.filter(is_elected).ok_or(if is_preferred {
            ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE
        } else {
            ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE
        })
    }

    /// Handles AlterPartition. Each partition is validated separately.
    pub(super) fn alter_partitions(
        &mut self,
        request: &AlterPartitionRequest,
    ) -> (Vec<MetadataRecord>, AlterPartitionResponse) {
        let sender = request.broker_id;
        if self.image.broker(sender).is_none_or(|broker| broker.broker_epoch != request.broker_epoch) {
            let error_code = ErrorCode::STALE_BROKER_EPOCH;
            return (Vec::new(), AlterPartitionResponse { error_code, ..Default::default() });
        }
        let mut records = Vec::new();
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|requested| {
                match self.alter_partition(sender, topic.topic_id, requested) {
                    Ok((record, partition)) => {
                        records.extend(record.map(MetadataRecord::from));
                        altered(requested.partition_index, sender, &partition)
                    }
                    Err(code) => alter_partition_response::PartitionData {
                        partition_index: requested.partition_index,
                        error_code: code,
                        ..Default::default()
                    },
                }
            });
            alter_partition_response::TopicData { topic_id: topic.topic_id, partitions: partitions.collect() }
        });
        let topics = topics.collect();
        (records, AlterPartitionResponse { topics, ..Default::default() })
    }

    /// The record of the change, and the partition after it.
    fn alter_partition(
        &self,
        sender: NodeId,
        topic_id: TopicId,
        requested: &alter_partition_request::PartitionData,
    ) -> Result<(Option<PartitionChangeRecord>, Partition), ErrorCode> {
        let index = requested.partition_index;
        let topic = self.image.topic_by_id(topic_id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
        let partition = topic.partition(index).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        let isr = self.check_alteration(sender, partition, requested)?;
        let change =
            Change { isr, recovery_state: Some(requested.leader_recovery_state), ..Change::election(partition) };
        let record = change.record((topic_id, index), partition, &self.rules(topic, &|id| self.is_active(id)));
        let Some(record) = record else { return Ok((None, partition.clone())) };
        let mut after = self.image.clone();
        apply(&mut after, &record.clone().into()).expect("fits the image that it was made for");
        let changed = after.topic_by_id(topic_id).and_then(|topic| topic.partition(index)).cloned();
        Ok((Some(record), changed.expect("is there still")))
    }

    fn check_alteration(
        &self,
        sender: NodeId,
        partition: &Partition,
        requested: &alter_partition_request::PartitionData,
    ) -> Result<Vec<NodeId>, ErrorCode> {
        let (leader_epoch, partition_epoch) = (partition.leader_epoch, partition.partition_epoch);
        if requested.leader_epoch > leader_epoch || requested.partition_epoch > partition_epoch {
            return Err(ErrorCode::NOT_CONTROLLER);
        }
        if requested.leader_epoch < leader_epoch {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }
        if partition.leader != Some(sender) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        if requested.partition_epoch < partition_epoch {
            return Err(ErrorCode::INVALID_UPDATE_VERSION);
        }
        let members: Vec<(NodeId, BrokerEpoch)> = if requested.new_isr_with_epochs.is_empty() {
            requested.new_isr.iter().map(|id| (*id, BrokerEpoch::NONE)).collect()
        } else {
            requested.new_isr_with_epochs.iter().map(|state| (state.broker_id, state.broker_epoch)).collect()
        };
        let isr: Vec<NodeId> = members.iter().map(|(id, _)| *id).collect();
        let is_repeated = (1..isr.len()).any(|at| isr[..at].contains(&isr[at]));
        let is_foreign = isr.iter().any(|id| !partition.replicas.contains(id));
        let is_recovering = requested.leader_recovery_state == RECOVERING;
        if is_repeated
            || is_foreign
            || !isr.contains(&sender)
            || is_recovering && (isr.len() > 1 || partition.leader_recovery_state != RECOVERING)
        {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let is_eligible = |(id, epoch): &(NodeId, BrokerEpoch)| {
            self.is_active(*id)
                && self.image.broker(*id).is_some_and(|broker| [BrokerEpoch::NONE, broker.broker_epoch].contains(epoch))
        };
        if members.iter().all(is_eligible) { Ok(isr) } else { Err(ErrorCode::INELIGIBLE_REPLICA) }
    }

    /// Notes in which directory of a broker its replicas are.
    pub(super) fn assign_directories(
        &mut self,
        request: &AssignReplicasToDirsRequest,
    ) -> (Vec<MetadataRecord>, AssignReplicasToDirsResponse) {
        use assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
        let sender = request.broker_id;
        if self.image.broker(sender).is_none_or(|broker| broker.broker_epoch != request.broker_epoch) {
            let error_code = ErrorCode::STALE_BROKER_EPOCH;
            return (Vec::new(), AssignReplicasToDirsResponse { error_code, ..Default::default() });
        }
        let mut records = Vec::new();
        let mut assign = |directory: Uuid, topic_id: TopicId, partition_index: PartitionIndex| {
            let result = self.assign_directory(sender, directory, topic_id, partition_index);
            let error_code = result.as_ref().err().copied().unwrap_or_default();
            records.extend(result.ok().map(MetadataRecord::from));
            PartitionData { partition_index, error_code }
        };
        let mut directories = Vec::new();
        for requested in &request.directories {
            let mut topics = Vec::new();
            for topic in &requested.topics {
                let of_topic = topic.partitions.iter();
                let partitions =
                    of_topic.map(|assigned| assign(requested.id, topic.topic_id, assigned.partition_index));
                topics.push(TopicData { topic_id: topic.topic_id, partitions: partitions.collect() });
            }
            directories.push(DirectoryData { id: requested.id, topics });
        }
        (records, AssignReplicasToDirsResponse { directories, ..Default::default() })
    }

    fn assign_directory(
        &self,
        broker: NodeId,
        directory: Uuid,
        topic_id: TopicId,
        partition_id: PartitionIndex,
    ) -> Result<PartitionChangeRecord, ErrorCode> {
        let topic = self.image.topic_by_id(topic_id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
        let partition = topic.partition(partition_id).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        let position =
            partition.replicas.iter().position(|id| *id == broker).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        let mut directories = partition.directories.clone();
        directories[position] = directory;
        Ok(PartitionChangeRecord { topic_id, partition_id, directories: Some(directories), ..Default::default() })
    }
}

fn altered(
    partition_index: PartitionIndex,
    sender: NodeId,
    partition: &Partition,
) -> alter_partition_response::PartitionData {
    let error = if partition.leader == Some(sender) { ErrorCode::NONE } else { ErrorCode::NEW_LEADER_ELECTED };
    alter_partition_response::PartitionData {
        partition_index,
        error_code: error,
        leader_id: partition.leader.unwrap_or(NodeId(-1)),
        leader_epoch: partition.leader_epoch,
        isr: partition.isr.clone(),
        leader_recovery_state: partition.leader_recovery_state,
        partition_epoch: partition.partition_epoch,
    }
}
