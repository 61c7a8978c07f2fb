//! A cluster that exists only as an image and its controller, and the tests that use it.

mod best_copy;
mod brokers;
mod early_fencing;
mod healer;
mod history;
mod keys;
mod maintenance;
mod mover;
mod old_nodes;
mod partitions;
mod tiering;

use corelane_core::base::{BrokerEpoch, LeaderEpoch, Monotonic, NodeId, Offset, PartitionIndex, Uuid};
use corelane_core::config::{BrokerConfig, ControllerConfig};
use corelane_core::metadata::{
    BrokerRegistration, ConfigResource, ConfigResourceKind, ELR_VERSION, METADATA_VERSION, MetadataImage,
    MetadataRecord, Partition, apply, decode_record, encode_record, healing,
};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest, BrokerHeartbeatRequest,
    BrokerHeartbeatResponse, BrokerRegistrationRequest, ElectLeadersRequest, FetchRequest,
    alter_partition_reassignments_request, alter_partition_request, assign_replicas_to_dirs_request,
    broker_registration_request, elect_leaders_request,
};
use corelane_core::typed_request::TypedRequest;

use super::log_reports::{self, LogEnd, LogReport};
use super::{ClusterControl, Context, Request, Response, Sender};

const TOPIC: Uuid = Uuid([9; 16]);
const SESSION_MS: u64 = 9_000;
const ELECTION_INTERVAL_MS: u64 = 300_000;

fn ids(numbers: &[i32]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

/// Each broker has the directories 0 and 1.
fn directory(broker: i32, number: u8) -> Uuid {
    Uuid([u8::try_from(broker).unwrap() * 2 + number + 16; 16])
}

struct World {
    image: MetadataImage,
    config: BrokerConfig,
    now: Monotonic,
    control: ClusterControl,
    sender: Sender,
    version: i16,
    /// The brokers that register from now on report their logs.
    has_reports: bool,
    /// The log keeps only so many records of the next decision.
    kept: Option<usize>,
    /// The records that it kept of the last one.
    written: Vec<MetadataRecord>,
    /// The image after each record.
    images: Vec<MetadataImage>,
}

impl World {
    /// A controller with node id 100 and no brokers.
    fn new(has_elr: bool) -> Self {
        let mut config = BrokerConfig::default();
        (config.node_id, config.is_broker) = (NodeId(100), false);
        config.controller = Some(ControllerConfig {
            listeners: 0..0,
            names_others: false,
            quorum: Default::default(),
            session_timeout_ms: SESSION_MS,
            idle_interval_ms: None,
            preferred_election_interval_ms: Some(ELECTION_INTERVAL_MS),
            unclean_election_interval_ms: ELECTION_INTERVAL_MS,
        });
        let (image, now) = (MetadataImage::default(), Monotonic(0));
        let control = ClusterControl::activate("c", &Context::new(&image, &config, now));
        let (sender, version) = (Sender::Network, 3);
        let mut world = Self {
            image,
            config,
            now,
            control,
            sender,
            version,
            has_reports: false,
            kept: None,
            written: Vec::new(),
            images: Vec::new(),
        };
        world.write(vec![
            MetadataRecord::feature_level(METADATA_VERSION, 30),
            MetadataRecord::feature_level(ELR_VERSION, has_elr.into()),
            MetadataRecord::topic("t", TOPIC),
        ]);
        world.set("min.insync.replicas", "2");
        world
    }

    /// Brokers 1 to 4 serve, and partition 0 is on 1, 2 and 3.
    fn serving(has_elr: bool) -> Self {
        Self::serving_with(has_elr, false)
    }

    fn serving_with(has_elr: bool, has_reports: bool) -> Self {
        let mut world = Self { has_reports, ..Self::new(has_elr) };
        (1..=4).for_each(|id| world.start(id, false));
        world.add_partition(&[1, 2, 3]);
        world
    }

    fn write(&mut self, mut records: Vec<MetadataRecord>) {
        records.truncate(self.kept.take().unwrap_or(usize::MAX));
        for record in &records {
            assert_eq!(&decode_record(encode_record(record).unwrap()).unwrap(), record);
            apply(&mut self.image, record).unwrap();
            self.image.position.end_offset.0 += 1;
            self.images.push(self.image.clone());
        }
        self.written = records;
    }

    fn set(&mut self, name: &str, value: &str) {
        let topic = ConfigResource { kind: ConfigResourceKind::TOPIC, name: "t".to_owned() };
        self.write(vec![MetadataRecord::config(&topic, name, Some(value))]);
    }

    fn add_partition(&mut self, replicas: &[i32]) {
        self.add(Partition {
            replicas: ids(replicas),
            isr: ids(replicas),
            directories: replicas.iter().map(|id| directory(*id, 0)).collect(),
            leader: Some(NodeId(replicas[0])),
            ..Partition::default()
        });
    }

    fn add(&mut self, partition: Partition) {
        let index = PartitionIndex(self.image.partition_count().try_into().unwrap());
        self.write(vec![MetadataRecord::partition(TOPIC, index, partition)]);
    }

    fn partition(&self, index: i32) -> &Partition {
        self.image.topic("t").unwrap().partition(PartitionIndex(index)).unwrap()
    }

    /// Partition 0 as "leader isr elr last-known-leader", with one digit for each broker.
    fn state(&self) -> String {
        let digits = |ids: &[NodeId]| match ids {
            [] => "-".to_owned(),
            _ => ids.iter().map(NodeId::to_string).collect(),
        };
        let partition = self.partition(0);
        let Partition { leader, isr, eligible_leader_replicas: elr, last_known_elr, .. } = partition;
        [leader.as_slice(), isr, elr, last_known_elr].map(digits).join(" ")
    }

    fn broker(&self, id: i32) -> &BrokerRegistration {
        self.image.broker(NodeId(id)).unwrap()
    }

    fn epoch(&self, id: i32) -> BrokerEpoch {
        self.image.broker(NodeId(id)).map_or(BrokerEpoch::NONE, |broker| broker.broker_epoch)
    }

    fn ask<R: TypedRequest<Request, Response>>(&mut self, request: R) -> R::Answer {
        let context = Context::new(&self.image, &self.config, self.now);
        let (records, response) = self.control.decide(&context, request.into_request(), self.version, self.sender);
        self.write(records);
        R::response_from(response)
    }

    fn restart_controller(&mut self) {
        let context = Context::new(&self.image, &self.config, self.now);
        self.control = ClusterControl::activate("c", &context);
    }

    /// Lets time pass, with heartbeats of `alive` at its end, and then does the work that is due.
    fn pass(&mut self, ms: u64, alive: &[i32]) {
        let kept = self.kept.take();
        self.now = self.now.plus_ms(ms);
        for id in alive {
            self.ask(BrokerHeartbeatRequest { want_fence: self.broker(*id).fenced, ..self.heartbeat(*id) });
        }
        self.kept = kept;
        while self.control.next_tick() <= self.now {
            let records = self.control.tick(&Context::new(&self.image, &self.config, self.now));
            self.write(records);
        }
        self.kept = None;
    }

    /// The registration of a new incarnation after an unclean stop.
    fn registration(&self, id: i32) -> BrokerRegistrationRequest {
        let feature = |name: &'static str, min_supported_version, max_supported_version| {
            broker_registration_request::Feature { name: name.into(), min_supported_version, max_supported_version }
        };
        let mut features = vec![feature(METADATA_VERSION, 7, 30), feature(ELR_VERSION, 0, 1)];
        if self.has_reports {
            features.extend([log_reports::FEATURE, healing::FEATURE].map(|name| feature(name, 0, 1)));
        }
        let (name, host) = ("L".into(), "h".into());
        BrokerRegistrationRequest {
            broker_id: NodeId(id),
            cluster_id: "c".into(),
            incarnation_id: Uuid(i128::from(self.image.position.end_offset.0).to_be_bytes()),
            listeners: vec![broker_registration_request::Listener { name, host, port: 9092, security_protocol: 0 }],
            features,
            log_dirs: vec![directory(id, 0), directory(id, 1)],
            ..Default::default()
        }
    }

    /// The heartbeat of a broker that has applied everything and wants to serve.
    fn heartbeat(&self, id: i32) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            broker_id: NodeId(id),
            broker_epoch: self.epoch(id),
            current_metadata_offset: self.image.position.end_offset.0 - 1,
            ..Default::default()
        }
    }

    fn beat(&mut self, id: i32) -> BrokerHeartbeatResponse {
        self.ask(self.heartbeat(id))
    }

    fn fence(&mut self, id: i32) {
        self.ask(BrokerHeartbeatRequest { want_fence: true, ..self.heartbeat(id) });
    }

    fn shut_down(&mut self, id: i32) -> BrokerHeartbeatResponse {
        self.ask(BrokerHeartbeatRequest { want_shut_down: true, ..self.heartbeat(id) })
    }

    /// Registers a new incarnation once the session of the old one is over, and unfences it.
    fn start(&mut self, id: i32, is_clean: bool) {
        let others: Vec<i32> = self.image.brokers.keys().map(|id| id.0).filter(|other| *other != id).collect();
        self.pass(SESSION_MS + 1, &others);
        let previous_broker_epoch = if is_clean { self.epoch(id) } else { BrokerEpoch::NONE };
        let response = self.ask(BrokerRegistrationRequest { previous_broker_epoch, ..self.registration(id) });
        assert_eq!(response.error_code, ErrorCode::NONE);
        assert!(!self.beat(id).is_fenced);
    }

    /// The request in which the present leader asks for that ISR.
    fn isr_change(&self, index: i32, isr: &[i32]) -> AlterPartitionRequest {
        let partition = self.partition(index);
        let broker_id = partition.leader.unwrap_or(NodeId(1));
        let member =
            |id: &i32| alter_partition_request::BrokerState { broker_id: NodeId(*id), broker_epoch: self.epoch(*id) };
        let partitions = vec![alter_partition_request::PartitionData {
            partition_index: PartitionIndex(index),
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            new_isr: ids(isr),
            new_isr_with_epochs: isr.iter().map(member).collect(),
            leader_recovery_state: 0,
        }];
        let topics = vec![alter_partition_request::TopicData { topic_id: TOPIC, partitions }];
        AlterPartitionRequest { broker_id, broker_epoch: self.epoch(broker_id.0), topics }
    }

    fn change_isr(&mut self, isr: &[i32]) -> ErrorCode {
        self.ask(self.isr_change(0, isr)).topics[0].partitions[0].error_code
    }

    fn elect(&mut self, election_type: i8, partitions: &[i32]) -> Vec<ErrorCode> {
        let topic = elect_leaders_request::TopicPartitions { topic: "t".into(), partitions: partitions.to_vec() };
        let response =
            self.ask(ElectLeadersRequest { election_type, topic_partitions: Some(vec![topic]), ..Default::default() });
        response.replica_election_results[0].partition_result.iter().map(|result| result.error_code).collect()
    }

    /// The report that each log of a broker ends at `offset` in `last_epoch`. A negative offset means "unreadable".
    fn reports(&self, id: i32, last_epoch: i32, offset: i64) -> FetchRequest {
        let end = (offset >= 0).then_some(LogEnd { last_epoch: LeaderEpoch(last_epoch), offset: Offset(offset) });
        let partitions = self.image.topic("t").unwrap().partitions();
        let reports =
            partitions.map(|(index, it)| LogReport { topic: TOPIC, index, leader_epoch: it.leader_epoch, end });
        log_reports::to_request(NodeId(id), self.epoch(id), &Vec::from_iter(reports))
    }

    /// Returns the leader of partition 0 afterwards.
    fn report(&mut self, id: i32, last_epoch: i32, offset: i64) -> Option<i32> {
        self.ask(self.reports(id, last_epoch, offset));
        self.partition(0).leader.map(|leader| leader.0)
    }

    /// The broker says that its log is lost, and then that it has a new one.
    fn replace_log(&mut self, broker: i32, index: i32) {
        self.fail_log(broker, index);
        self.assign(broker, index, directory(broker, 0));
    }

    fn fail_log(&mut self, broker: i32, index: i32) {
        self.assign(broker, index, corelane_core::metadata::directory::LOST);
    }

    fn assign(&mut self, broker: i32, index: i32, id: Uuid) {
        use assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
        let partitions = vec![PartitionData { partition_index: PartitionIndex(index) }];
        let directories = vec![DirectoryData { id, topics: vec![TopicData { topic_id: TOPIC, partitions }] }];
        self.ask(AssignReplicasToDirsRequest {
            broker_id: NodeId(broker),
            broker_epoch: self.epoch(broker),
            directories,
        });
    }

    fn reassign(&mut self, replicas: Option<&[i32]>) -> ErrorCode {
        self.ask(reassignment(&[(0, replicas.map(<[i32]>::to_vec))])).responses[0].partitions[0].error_code
    }
}

fn reassignment(targets: &[(i32, Option<Vec<i32>>)]) -> AlterPartitionReassignmentsRequest {
    let partitions = targets.iter().cloned().map(|(partition_index, replicas)| {
        alter_partition_reassignments_request::ReassignablePartition { partition_index, replicas }
    });
    let (name, partitions) = ("t".into(), partitions.collect());
    let topics = vec![alter_partition_reassignments_request::ReassignableTopic { name, partitions }];
    AlterPartitionReassignmentsRequest { topics, ..Default::default() }
}
