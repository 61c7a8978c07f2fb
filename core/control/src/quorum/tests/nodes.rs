//! Replicas with files in memory, and a network without delay between them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use corelane_core::base::Monotonic;
use corelane_core::log::epochs::LeaderEpochs;
use corelane_core::metadata::{
    METADATA_VERSION, RecoveredMetadata, Replay, SnapshotFile, encode_snapshot, voters_snapshot,
};
use corelane_core::protocol::messages::{
    AddRaftVoterResponse, BeginQuorumEpochResponse, FetchRequest, FetchResponse, FetchSnapshotRequest,
    FetchSnapshotResponse, RemoveRaftVoterResponse, VoteResponse,
};
use corelane_core::protocol::{ApiError, ApiKey, ErrorCode};
use corelane_core::record::Batch;

use super::*;
use crate::test_support::sync_appends;

/// A replica and its files.
pub(super) struct Node {
    pub(super) replica: Replica,
    pub(super) state: Option<(QuorumState, String)>,
    pub(super) batches: Vec<Batch>,
    pub(super) start: Offset,
    pub(super) snapshots: Vec<(SnapshotFile, Bytes)>,
    /// The voters of the first snapshot.
    first_voters: Vec<Voter>,
}

impl Node {
    pub(super) fn formatted(config: ReplicaConfig, first_voters: Vec<Voter>) -> Self {
        let replica = Replica::new(config.clone(), ReplicatedLog::default(), None, (Monotonic(0), WALL), 0);
        let (batches, start, snapshots) = (Vec::new(), Offset(0), Vec::new());
        let mut node = Self { replica, state: None, batches, start, snapshots, first_voters };
        node.restart(config);
        node
    }

    /// The only voter of a cluster that has begun.
    pub(super) fn alone(config: ReplicaConfig) -> Self {
        let mut node = Self::formatted(config, Vec::new());
        node.commit(&[MetadataRecord::feature_level(METADATA_VERSION, 30)]);
        node
    }

    /// A controller that was formatted without voters.
    pub(super) fn newcomer(config: ReplicaConfig) -> Self {
        let bootstrap_servers = vec![config.bootstrap_servers[0].clone(); 2];
        Self::formatted(ReplicaConfig { bootstrap_servers, ..config }, Vec::new())
    }

    fn first_snapshot(&self) -> (&'static str, Bytes) {
        ("00000000000000000000-0000000000.checkpoint", voters_snapshot(&self.first_voters, WALL).unwrap())
    }

    pub(super) fn recovered(&self) -> RecoveredMetadata {
        let (mut replay, (name, first)) = (Replay::new(), self.first_snapshot());
        replay.snapshot(name, first).unwrap();
        replay.segment("log", self.records_from(Offset(0)), true).unwrap();
        replay.finish().unwrap()
    }

    pub(super) fn only_voter(&self, config: &ReplicaConfig) -> Result<Option<Vec<Voter>>, LeadError> {
        let previous = PreviousState {
            state: self.state.as_ref().map(|(state, _)| *state),
            static_voters: self.state.as_ref().map(|(_, text)| QuorumState::static_voters(text)).unwrap_or_default(),
            is_formatted: false,
        };
        only_voter(config, &self.recovered(), &previous)
    }

    pub(super) fn restart(&mut self, config: ReplicaConfig) {
        let (state, time) = (self.state.as_ref().map(|(state, _)| *state), (self.replica.now, WALL));
        let alone = config.is_controller.then(|| self.only_voter(&config).unwrap()).flatten();
        self.replica = if let Some(voters) = alone {
            Replica::alone(config, self.recovered(), voters, state, time)
        } else {
            let (mut log, (name, first)) = (ReplicatedLog::default(), self.first_snapshot());
            log.load_snapshot(name, first).unwrap();
            log.restore_records(self.records_from(Offset(0)));
            let seed = config.node.id.0.unsigned_abs().into();
            Replica::new(config, log, state, time, seed)
        };
        self.write();
    }

    /// Makes all writes that are due.
    pub(super) fn write(&mut self) {
        if let Some(state) = self.replica.unwritten_state() {
            self.replica.state_written(state.0);
            self.state = Some(state);
        }
        while let Some(change) = self.replica.next_change() {
            match change {
                LogChange::Append(batches) => self.batches.extend(batches),
                LogChange::Truncate(end) => self.batches.retain(|batch| batch.header().last_offset() < end),
                LogChange::Snapshot { end_offset, .. } => (self.batches, self.start) = (Vec::new(), end_offset),
            }
            self.replica.changed();
        }
        let appends = sync_appends(&mut self.replica);
        self.batches.extend(appends.into_iter().map(|mut append| Batch::split_from(&mut append.bytes).unwrap()));
    }

    pub(super) fn commit(&mut self, records: &[MetadataRecord]) {
        self.replica.propose(records, ATOMIC).unwrap();
        self.write();
    }

    pub(super) fn write_snapshot(&mut self) {
        let (image, voters) = self.replica.snapshot_contents().unwrap();
        let bytes = Bytes::from(encode_snapshot(&image, &voters, WALL).unwrap().concat());
        let MetadataPosition { end_offset, epoch, .. } = image.position;
        let file = SnapshotFile { end_offset, epoch, bytes: bytes.len() as u64, last_contained: WALL };
        self.snapshots.push((file, bytes));
    }

    pub(super) fn records_from(&self, offset: Offset) -> Bytes {
        let batches = self.batches.iter().filter(|batch| batch.header().last_offset() >= offset);
        batches.flat_map(|batch| batch.bytes().to_vec()).collect()
    }

    fn files(&self) -> Vec<SnapshotFile> {
        self.snapshots.iter().map(|(file, _)| *file).collect()
    }

    pub(super) fn plan(&mut self, request: &FetchRequest, version: i16) -> FetchPlan {
        let mut epochs = LeaderEpochs::default();
        for header in self.batches.iter().map(Batch::header) {
            epochs.assign(header.leader_epoch(), header.base_offset());
        }
        epochs.advance_to(self.start);
        let log = LogView { start: self.start, epochs: &epochs, snapshots: &self.files() };
        self.replica.plan_fetch(request, version, &log)
    }

    pub(super) fn fetch(&mut self, request: &FetchRequest, version: i16, listener: &str) -> FetchResponse {
        let partition = match self.plan(request, version) {
            FetchPlan::Reject(error_code) => return FetchResponse { error_code, ..Default::default() },
            FetchPlan::Answer(partition) => partition,
            FetchPlan::Read { offset, .. } => self.replica.partition_read(request, Ok(self.records_from(offset))),
            FetchPlan::Wait => self.replica.partition_read(request, Ok(Bytes::new())),
        };
        self.replica.fetch_response((request, version, listener), partition, self.start)
    }

    pub(super) fn fetch_snapshot(&mut self, request: &FetchSnapshotRequest, listener: &str) -> FetchSnapshotResponse {
        match self.replica.plan_fetch_snapshot(request, 1, listener, &self.files()) {
            SnapshotPlan::Answer(response) => response,
            SnapshotPlan::Read(part) => {
                let (_, bytes) = self.snapshots.iter().find(|(file, _)| *file == part.snapshot).unwrap();
                let from = usize::try_from(part.position.0).unwrap();
                let read = bytes.slice(from..bytes.len().min(from + 100));
                self.replica.snapshot_response((request, 1, listener), Ok((part, read)))
            }
        }
    }

    /// The answer to a replica of another history.
    fn refusal(&self, request: &QuorumRequest, client_id: &str) -> Option<QuorumResponse> {
        let error_of = |api| self.replica.check_history(api, client_id).err();
        Some(match request {
            QuorumRequest::Fetch(_) => {
                QuorumResponse::Fetch(FetchResponse { error_code: error_of(ApiKey::Fetch)?, ..Default::default() })
            }
            QuorumRequest::Vote(_) => {
                QuorumResponse::Vote(VoteResponse { error_code: error_of(ApiKey::Vote)?, ..Default::default() })
            }
            QuorumRequest::BeginEpoch(_) => {
                let error_code = error_of(ApiKey::BeginQuorumEpoch)?;
                QuorumResponse::BeginEpoch(BeginQuorumEpochResponse { error_code, ..Default::default() })
            }
            _ => return None,
        })
    }

    fn serve(&mut self, request: &QuorumRequest, listener: &str) -> QuorumResponse {
        let code = |changed: Result<Offset, ApiError>| changed.map_or_else(|error| error.code, |_| ErrorCode::NONE);
        match request {
            QuorumRequest::Fetch(it) => QuorumResponse::Fetch(self.fetch(it, 18, listener)),
            QuorumRequest::FetchSnapshot(it) => QuorumResponse::FetchSnapshot(self.fetch_snapshot(it, listener)),
            QuorumRequest::Vote(it) => QuorumResponse::Vote(self.replica.vote(it, 2, listener)),
            QuorumRequest::BeginEpoch(it) => QuorumResponse::BeginEpoch(self.replica.begin_epoch(it, 1, listener)),
            QuorumRequest::EndEpoch(it) => QuorumResponse::EndEpoch(self.replica.end_epoch(it, 1, listener)),
            QuorumRequest::UpdateVoter(it) => QuorumResponse::UpdateVoter(self.replica.update_voter(it, listener)),
            QuorumRequest::AddVoter(it) => {
                let error_code = code(self.replica.add_voter(it, 0..=1));
                QuorumResponse::AddVoter(AddRaftVoterResponse { error_code, ..Default::default() })
            }
            QuorumRequest::RemoveVoter(it) => {
                let error_code = code(self.replica.remove_voter(it));
                QuorumResponse::RemoveVoter(RemoveRaftVoterResponse { error_code, ..Default::default() })
            }
        }
    }
}

/// Nodes by id.
#[derive(Default)]
pub(super) struct Nodes {
    pub(super) nodes: BTreeMap<u8, Node>,
    /// These nodes run, and reach no other.
    pub(super) isolated: BTreeSet<u8>,
    now: Monotonic,
}

impl Nodes {
    /// A cluster that has begun.
    pub(super) fn of(count: u8, is_static: bool) -> Self {
        let voters: Vec<Voter> = (1..=count).map(|id| controller(id).own_voter()).collect();
        let node = |id| match is_static {
            true => {
                Node::formatted(ReplicaConfig { static_voters: static_voters(count), ..controller(id) }, Vec::new())
            }
            false => Node::formatted(controller(id), voters.clone()),
        };
        let mut nodes = Self { nodes: (1..=count).map(|id| (id, node(id))).collect(), ..Self::default() };
        let leader = nodes.elect();
        nodes.get(leader).commit(&[MetadataRecord::feature_level(METADATA_VERSION, 30)]);
        nodes.run(100);
        nodes
    }

    pub(super) fn get(&mut self, id: u8) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    pub(super) fn status(&self, id: u8) -> QuorumStatus {
        self.nodes[&id].replica.status()
    }

    /// The active leader among the nodes that are not isolated.
    pub(super) fn leader(&self) -> Option<u8> {
        let is_active = |id: &u8| self.nodes[id].replica.active_epoch().is_some() && !self.isolated.contains(id);
        self.nodes.keys().copied().find(is_active)
    }

    /// The other nodes than the leader.
    pub(super) fn followers(&self) -> Vec<u8> {
        self.nodes.keys().copied().filter(|id| Some(*id) != self.leader()).collect()
    }

    /// Runs until there is a leader.
    pub(super) fn elect(&mut self) -> u8 {
        let step = |_| {
            self.run(10);
            self.leader()
        };
        (0..2_000).find_map(step).expect("a leader is elected")
    }

    /// Lets time pass. Each node sends its requests every 10 ms.
    pub(super) fn run(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.now = self.now.plus_ms(10);
            self.nodes.values_mut().for_each(|node| node.replica.set_time(self.now, WALL));
            for id in self.nodes.keys().copied().collect::<Vec<_>>() {
                self.step(id);
            }
        }
    }

    fn step(&mut self, id: u8) {
        let node = self.get(id);
        node.replica.run_timers();
        node.write();
        let client_id = node.replica.client_id();
        for Outbound { id: request_id, to, request, .. } in
            Vec::from_iter(std::iter::from_fn(|| node.replica.next_request()))
        {
            let peer: u8 = to.host[1..].parse().unwrap();
            let is_reached = !self.isolated.contains(&id) && !self.isolated.contains(&peer);
            let response = self.nodes.get_mut(&peer).filter(|_| is_reached).map(|peer| {
                let listener = if to.port == 1 { "FIRST" } else { "SECOND" };
                let response = peer.refusal(&request, &client_id).unwrap_or_else(|| peer.serve(&request, listener));
                peer.write();
                response
            });
            self.get(id).replica.responded(request_id, response);
        }
        self.get(id).write();
    }

    /// Checks that all nodes have committed the leader's whole log.
    pub(super) fn assert_agree(&self) {
        let leader = &self.nodes[&self.leader().unwrap()].replica;
        for (id, node) in &self.nodes {
            assert_eq!((node.replica.fault(), node.replica.committed()), (None, leader.proposed()), "node {id}");
            assert_eq!(node.replica.status().high_watermark, leader.end_offset(), "node {id}");
        }
    }
}
