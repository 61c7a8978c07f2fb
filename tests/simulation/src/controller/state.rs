//! The shared state of the controllers: the metadata log, the images of its committed part and of all of it, and the
//! sessions of the brokers.
//!
//! It is in memory and survives every fault, as the controllers are not under test.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use corelane_core::base::{BrokerEpoch, LeaderEpoch, Monotonic, NodeId, Offset, Timestamp, Uuid};
use corelane_core::metadata::{
    ConfigResource, ConfigResourceKind, ControlRecord, KRAFT_VERSION_DYNAMIC, MetadataImage, MetadataPosition,
    MetadataRecord, Voter, VoterEndpoint, apply, encode_record, encode_snapshot,
};
use corelane_core::protocol::records::{BeginTransactionRecord, EndTransactionRecord, NoOpRecord};
use corelane_core::record::{Batch, BatchBuilder, BatchOptions};

use super::log::{Log, Snapshot};
use crate::random::Random;

/// Name of the listener of controllers, as `controller.listener.names` has it.
pub const LISTENER: &str = "CONTROLLER";
/// Node id of the first controller; the others follow.
const FIRST_CONTROLLER: i32 = 3000;
/// Wall-clock time of virtual time 0, as in `Sys`.
const WALL_START_MS: i64 = 1_750_000_000_000;

/// Features of a new cluster of Kafka 4.3, with their levels.
const FEATURES: [(&str, i16); 6] = [
    ("metadata.version", 30),
    ("eligible.leader.replicas.version", 1),
    ("group.version", 1),
    ("share.version", 1),
    ("streams.version", 1),
    ("transaction.version", 2),
];

/// The heartbeat state of a broker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Session {
    pub(super) last_contact: Monotonic,
    /// How far it has applied the metadata.
    pub(super) applied_offset: i64,
    /// Where the log ended when the broker had to give up its leaderships.
    pub(super) shutdown_offset: i64,
}

pub(super) struct State {
    pub(super) cluster_id: String,
    /// Where each controller listens.
    pub(super) addresses: Vec<SocketAddr>,
    /// Index of the active one.
    pub(super) active: usize,
    pub(super) epoch: i32,
    pub(super) log: Log,
    pub(super) high_watermark: i64,
    /// With every record that was appended.
    pub(super) image: MetadataImage,
    /// Below the high watermark.
    pub(super) committed: MetadataImage,
    /// Records above the high watermark, with the end offset of their batch.
    uncommitted: VecDeque<(i64, Vec<MetadataRecord>)>,
    pub(super) sessions: BTreeMap<NodeId, Session>,
    /// Offset of the record that registered each broker, which it must have applied before it is unfenced.
    pub(super) registered_at: BTreeMap<NodeId, i64>,
    /// Epochs of registrations that ended without a clean stop, as the test knows.
    pub(super) unclean_epochs: BTreeMap<NodeId, BrokerEpoch>,
    /// A host whose registrations are refused as duplicates, even after the session of the broker has ended.
    pub(super) refused_host: Option<String>,
    /// The protocol violations of brokers.
    pub(super) faults: Vec<String>,
    pub(super) random: Random,
}

impl State {
    pub(super) fn new(cluster_id: &str, addresses: Vec<SocketAddr>, random: Random) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            addresses,
            active: 0,
            epoch: 0,
            log: Log::default(),
            high_watermark: -1,
            image: MetadataImage::default(),
            committed: MetadataImage::default(),
            uncommitted: VecDeque::new(),
            sessions: BTreeMap::new(),
            registered_at: BTreeMap::new(),
            unclean_epochs: BTreeMap::new(),
            refused_host: None,
            faults: Vec::new(),
            random,
        }
    }

    /// Node id of a controller.
    pub(super) fn node_id(index: usize) -> i32 {
        FIRST_CONTROLLER + i32::try_from(index).expect("there are few controllers")
    }

    fn wall(now: Monotonic) -> Timestamp {
        Timestamp(WALL_START_MS) + i64::try_from(now.0 / 1_000_000).unwrap_or(i64::MAX)
    }

    fn voters(&self) -> Vec<Voter> {
        let voter = |(index, address): (usize, &SocketAddr)| Voter {
            id: NodeId(Self::node_id(index)),
            directory_id: Uuid([u8::try_from(index + 100).expect("there are few controllers"); 16]),
            endpoints: vec![VoterEndpoint {
                listener: LISTENER.to_owned(),
                host: address.ip().to_string(),
                port: address.port(),
            }],
            kraft_version_min: 0,
            kraft_version_max: 1,
        };
        self.addresses.iter().enumerate().map(voter).collect()
    }

    /// Begins the next epoch under a controller. If `forgets`, uncommitted records are lost, as when the new leader did
    /// not have them.
    pub(super) fn lead(&mut self, active: usize, forgets: bool, now: Monotonic) {
        if forgets {
            self.log.truncate(self.high_watermark.max(0));
            self.image = self.committed.clone();
            self.uncommitted.clear();
        }
        self.epoch += 1;
        self.active = active;
        let ids = self.voters().iter().map(|voter| voter.id).collect::<Vec<_>>();
        let leader = NodeId(Self::node_id(active));
        let mut records = vec![ControlRecord::LeaderChange { leader, voters: ids.clone(), granting_voters: ids }];
        let is_first = self.log.end_offset() == 0;
        if is_first {
            records.push(ControlRecord::KraftVersion(KRAFT_VERSION_DYNAMIC));
            records.push(ControlRecord::Voters(self.voters()));
        }
        let mut builder = self.batch(true);
        for record in records {
            let (key, value) = record.encode().expect("its texts are short");
            builder.append(Self::wall(now), Some(&key), Some(&value), &[]);
        }
        self.put(builder, Vec::new(), now);
        if is_first {
            self.append(first_records(), now);
        }
        for session in self.sessions.values_mut() {
            session.last_contact = now;
        }
    }

    fn batch(&self, control: bool) -> BatchBuilder {
        let (base_offset, leader_epoch) = (Offset(self.log.end_offset()), LeaderEpoch(self.epoch));
        BatchBuilder::new(BatchOptions { base_offset, leader_epoch, control, ..BatchOptions::default() })
    }

    /// Appends records as one batch, and returns its end offset.
    pub(super) fn append(&mut self, records: Vec<MetadataRecord>, now: Monotonic) -> i64 {
        if records.is_empty() {
            return self.log.end_offset();
        }
        let mut builder = self.batch(false);
        for record in &records {
            let value = encode_record(record).expect("its texts are short");
            builder.append(Self::wall(now), None, Some(&value), &[]);
        }
        for record in records.iter().filter(|record| !is_frame(record)) {
            apply(&mut self.image, record).unwrap_or_else(|error| panic!("{record:?}: {error}"));
        }
        self.put(builder, records, now)
    }

    fn put(&mut self, builder: BatchBuilder, records: Vec<MetadataRecord>, now: Monotonic) -> i64 {
        let batch: Batch = builder.build().expect("is small");
        self.log.append(&batch);
        let end_offset = self.log.end_offset();
        let epoch = LeaderEpoch(self.epoch);
        self.image.position = MetadataPosition { end_offset: Offset(end_offset), epoch, appended_at: Self::wall(now) };
        self.uncommitted.push_back((end_offset, records));
        end_offset
    }

    /// Commits everything below an offset.
    pub(super) fn commit(&mut self, end_offset: i64, now: Monotonic) {
        while self.uncommitted.front().is_some_and(|(end, _)| *end <= end_offset) {
            let (end, records) = self.uncommitted.pop_front().expect("was looked at");
            for record in records.iter().filter(|record| !is_frame(record)) {
                apply(&mut self.committed, record).expect("it fitted when it was appended");
            }
            let epoch = LeaderEpoch(self.log.epoch_before(end));
            self.committed.position = MetadataPosition { end_offset: Offset(end), epoch, appended_at: Self::wall(now) };
            self.high_watermark = end;
        }
    }

    /// Appends a no-op record, so that the offset advances.
    pub(super) fn tick(&mut self, now: Monotonic) -> i64 {
        self.append(vec![NoOpRecord::default().into()], now)
    }

    /// Takes a snapshot of the committed image, and moves the log start to its end.
    pub(super) fn take_snapshot(&mut self, now: Monotonic) {
        let position = self.committed.position;
        if position.end_offset.0 == self.log.start_offset() {
            return;
        }
        let batches = encode_snapshot(&self.committed, &self.voters(), Self::wall(now)).expect("its texts are short");
        let (end_offset, epoch) = (position.end_offset.0, position.epoch.0);
        self.log.begin_at(Snapshot { end_offset, epoch, bytes: batches.concat().into() });
    }

    /// Whether a broker may lead and be in an ISR.
    pub(super) fn is_active(&self, id: NodeId) -> bool {
        self.image.broker(id).is_some_and(|broker| !broker.fenced && !broker.in_controlled_shutdown)
    }

    /// A setting of a topic, or of the cluster.
    pub(super) fn setting(&self, topic: &str, name: &str) -> Option<&str> {
        let of_topic = self.image.topic_config(topic).and_then(|overrides| overrides.get(name));
        let cluster = self.image.config(&all_brokers()).and_then(|overrides| overrides.get(name));
        of_topic.or(cluster).map(String::as_str)
    }

    pub(super) fn fault(&mut self, what: String) {
        self.faults.push(what);
    }
}

/// Whether a record only marks the begin or the end of a transaction. The controller writes each in one batch.
fn is_frame(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::BeginTransaction(_) | MetadataRecord::EndTransaction(_))
}

fn all_brokers() -> ConfigResource {
    ConfigResource { kind: ConfigResourceKind::BROKER, name: String::new() }
}

/// Kafka's bootstrap records. A broker must not apply them before their transaction has ended.
fn first_records() -> Vec<MetadataRecord> {
    let mut records = vec![BeginTransactionRecord { name: Some("Bootstrap records".into()) }.into()];
    records.extend(FEATURES.iter().map(|(name, level)| MetadataRecord::feature_level(name, *level)));
    records.push(MetadataRecord::config(&all_brokers(), "min.insync.replicas", Some("1")));
    records.push(EndTransactionRecord::default().into());
    records
}
