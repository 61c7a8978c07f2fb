//! Follows the leader's log by Fetch and FetchSnapshot. A replica that knows no leader finds one by the same Fetch.
//!
//! Only one such request is in flight: two that begin at the same offset would return the same records twice.

use bytes::{Bytes, BytesMut};
use corelane_core::base::{LeaderEpoch, Monotonic, NodeId, Offset, Uuid};
use corelane_core::limits::{
    LEADERLESS_WARNING_MS, METADATA_FETCH_BYTES_MAX, METADATA_FETCH_WAIT_MS, METADATA_SNAPSHOT_BYTES_MAX,
    MOVED_VOTER_SEARCH_MS,
};
use corelane_core::log::names::metadata_snapshot_name;
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use corelane_core::protocol::messages::fetch_response::PartitionData;
use corelane_core::protocol::messages::fetch_snapshot_request::{PartitionSnapshot, SnapshotId, TopicSnapshot};
use corelane_core::protocol::messages::{FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse};
use corelane_core::record::{BatchHeader, Batches};

use super::replica::Role;
use super::requests::Purpose;
use super::voters::{entry_of, on_listener};
use super::{Address, LogChange, QuorumFault, QuorumRequest, Replica, Trouble, metadata_topic};

#[derive(Debug)]
pub(super) struct Follower {
    /// A Fetch has succeeded, so this follower rejects pre-votes until its fetch timeout.
    pub(super) hears_leader: bool,
    /// False after a Fetch that has not reached the leader, and until the first of this run has.
    pub(super) is_leader_there: bool,
    /// A response that was under way must not restart the fetch timeout.
    pub(super) has_leader_resigned: bool,
    /// The earliest time for a request about this node's entry among the voters.
    pub(super) next_own_change: Monotonic,
    /// The leader of a static quorum knows this node's directory id and listeners.
    pub(super) has_updated_leader: bool,
    download: Option<Download>,
}

/// A snapshot that is being fetched.
#[derive(Debug)]
struct Download {
    end_offset: Offset,
    epoch: LeaderEpoch,
    bytes: BytesMut,
}

impl Follower {
    pub(super) fn new(now: Monotonic, is_leader_there: bool) -> Self {
        Self {
            hears_leader: false,
            is_leader_there,
            has_leader_resigned: false,
            next_own_change: now,
            has_updated_leader: false,
            download: None,
        }
    }
}

impl Replica {
    /// The time for which the leader may hold a Fetch.
    pub(super) fn fetch_wait_ms(&self) -> u64 {
        METADATA_FETCH_WAIT_MS.min(self.config.quorum.fetch_timeout_ms / 4)
    }

    pub(super) fn leader_address(&self) -> Option<Address> {
        self.leader_endpoint(&self.config.listener).map(Address::from)
    }

    /// A request to the leader. While that backs off or is unknown, another controller may know who leads.
    pub(super) fn next_fetch(&mut self) -> Option<(Purpose, Address, QuorumRequest)> {
        let sender = match self.is_written() {
            // A broker on the directory of a voter must not count as that voter.
            true if !self.config.is_controller && entry_of(self.voters(), self.config.node.key()).is_some() => {
                NodeId::NONE
            }
            true => self.config.node.id,
            false if self.writes.may_run_ahead() && self.appending.is_none() => NodeId::NONE,
            false => return None,
        };
        let compared = self.batch_to_compare();
        let is_ready = |to: &Address| self.requests.is_ready(Purpose::Fetch, to, self.now) && !self.is_avoided(to);
        if let Role::Follower(follower) = &self.role
            && let Some(to) = self.leader_address().filter(is_ready)
        {
            let request = match &follower.download {
                Some(download) => QuorumRequest::FetchSnapshot(self.snapshot_request(sender, download)),
                None => QuorumRequest::Fetch(self.fetch_request(sender, compared)),
            };
            self.history.asked = compared;
            return Some((Purpose::Fetch, to, request));
        }
        let mut servers = self.known_controllers();
        // The settings may name a removed node. It is the last resort, because another may have its address by now.
        if self.leaderless_ms() < MOVED_VOTER_SEARCH_MS && !servers.iter().all(|to| self.is_of_removed_node(to)) {
            servers.retain(|to| !self.is_of_removed_node(to));
        }
        let in_order = servers.iter().enumerate().cycle().skip(self.searches.checked_rem(servers.len())?);
        let (index, to) = in_order.take(servers.len()).find(|(_, to)| is_ready(to))?;
        self.searches = index + 1;
        self.history.asked = compared;
        Some((Purpose::Fetch, to.clone(), QuorumRequest::Fetch(self.fetch_request(sender, compared))))
    }

    fn is_of_removed_node(&self, address: &Address) -> bool {
        let image = self.committed();
        let there = image.controllers().filter(|controller| {
            controller.end_points.iter().any(|it| it.port == address.port && *it.host == *address.host)
        });
        let mut ids = there.map(|controller| controller.controller_id).peekable();
        ids.peek().is_some() && ids.all(|id| image.is_controller_removed(id))
    }

    /// The addresses of the settings, and those of the voters.
    pub(super) fn known_controllers(&self) -> Vec<Address> {
        let mut known: Vec<Address> = Vec::new();
        let is_own = |address: &Address| self.config.endpoints.iter().any(|own| Address::from(own) == *address);
        let entered = self.reachable_voters().filter_map(|(it, _)| on_listener(&it.endpoints, &self.config.listener));
        let of_voters = self.reachable_voters().map(|(_, to)| to).chain(entered.map(Address::from));
        for address in self.config.bootstrap_servers.iter().cloned().chain(of_voters) {
            if !known.contains(&address) && !is_own(&address) {
                known.push(address);
            }
        }
        known
    }

    fn fetch_request(&self, sender: NodeId, compared: Option<BatchHeader>) -> FetchRequest {
        let partition = FetchPartition {
            partition: 0,
            current_leader_epoch: self.state.epoch.0,
            fetch_offset: compared.map_or(self.log.end(), |last| last.base_offset()).0,
            last_fetched_epoch: self.log.last_epoch().0,
            log_start_offset: -1,
            partition_max_bytes: 0,
            replica_directory_id: self.config.node.directory_id,
            // With it the leader answers at once when it has committed more.
            high_watermark: self.known_at_start.map_or(-1, |_| self.log.high_watermark().0),
        };
        let topic = FetchTopic { topic: metadata_topic(), topic_id: Uuid::METADATA_TOPIC, partitions: vec![partition] };
        FetchRequest {
            cluster_id: Some(self.config.node.cluster_id.clone()),
            // In the metadata log the epoch of a replica is not that of its registration.
            replica_state: ReplicaState { replica_id: sender.0, replica_epoch: -1 },
            max_wait_ms: i32::try_from(self.fetch_wait_ms()).unwrap_or(i32::MAX),
            max_bytes: METADATA_FETCH_BYTES_MAX,
            topics: vec![topic],
            ..FetchRequest::default()
        }
    }

    /// A Fetch that the leader answers at once with its high watermark. It names no replica, so it counts for nothing.
    #[must_use]
    pub fn high_watermark_request(&self) -> FetchRequest {
        FetchRequest { max_wait_ms: 0, max_bytes: 1, ..self.fetch_request(NodeId(-1), None) }
    }

    fn snapshot_request(&self, sender: NodeId, download: &Download) -> FetchSnapshotRequest {
        let partition = PartitionSnapshot {
            partition: 0,
            current_leader_epoch: self.state.epoch.0,
            snapshot_id: SnapshotId { end_offset: download.end_offset.0, epoch: download.epoch.0 },
            position: i64::try_from(download.bytes.len()).unwrap_or(i64::MAX),
            replica_directory_id: self.config.node.directory_id,
        };
        FetchSnapshotRequest {
            cluster_id: Some(self.config.node.cluster_id.clone()),
            replica_id: sender.0,
            max_bytes: METADATA_FETCH_BYTES_MAX,
            topics: vec![TopicSnapshot { name: metadata_topic(), partitions: vec![partition] }],
        }
    }

    pub(super) fn fetch_failed(&mut self, to: &Address) -> Trouble {
        self.history.passed = None;
        if self.leader_address().as_ref() == Some(to)
            && let Role::Follower(follower) = &mut self.role
        {
            follower.is_leader_there = false;
        }
        Trouble::Unanswered
    }

    pub(super) fn fetched(&mut self, from: &Address, response: FetchResponse) -> Result<(), Trouble> {
        let is_broker = !self.config.is_controller;
        Trouble::check(response.error_code).inspect_err(|trouble| {
            if *trouble == Trouble::OtherCluster && is_broker {
                self.note_other_cluster(from);
            }
        })?;
        let partition = response.responses.into_iter().next().and_then(|topic| topic.partitions.into_iter().next());
        let partition = partition.ok_or(Trouble::Mismatch)?;
        let (leader, epoch) = (partition.current_leader.leader_id, partition.current_leader.leader_epoch);
        if is_broker && leader == self.config.node.id {
            self.fault = Some(QuorumFault::IdOfController(leader));
        }
        let named = response.node_endpoints.iter().find(|node| node.node_id == leader);
        let named =
            named.and_then(|node| Some(Address { host: node.host.to_string(), port: node.port.try_into().ok()? }));
        // Only the leader answers without an error.
        self.learn_from_response(
            epoch,
            leader,
            named.or_else(|| partition.error_code.is_none().then(|| from.clone())),
        )?;
        // A voter would raise the epoch of the others by its pre-vote.
        let is_left_out = !is_broker && !self.is_among(self.voters()) && self.leaderless_ms() >= LEADERLESS_WARNING_MS;
        if is_left_out && leader >= NodeId(0) && epoch < self.state.epoch {
            return Err(Trouble::EarlierEpoch(self.state.epoch));
        }
        Trouble::check(partition.error_code)?;
        self.hear_leader(epoch, leader)?;
        self.take_partition(leader, partition)
    }

    /// Restarts the fetch timeout after a response without an error, if that is from the current leader.
    fn hear_leader(&mut self, epoch: LeaderEpoch, leader: NodeId) -> Result<(), Trouble> {
        let is_current = (epoch, Some(leader)) == (self.state.epoch, self.state.leader) && self.fault.is_none();
        let (true, Role::Follower(follower)) = (is_current, &mut self.role) else { return Err(Trouble::NotLeader) };
        if !follower.has_leader_resigned {
            (follower.hears_leader, follower.is_leader_there) = (true, true);
            self.early_election = None;
            self.deadline = self.now.plus_ms(self.config.quorum.fetch_timeout_ms);
        }
        self.led_at = self.now;
        Ok(())
    }

    fn take_partition(&mut self, leader: NodeId, partition: PartitionData) -> Result<(), Trouble> {
        let diverging = partition.diverging_epoch;
        let snapshot = partition.snapshot_id;
        let end = self.log.end();
        if diverging.epoch >= LeaderEpoch(0) {
            // A leader has every record of its own epoch, whether this node knows it to be committed or not.
            if self.log.last_epoch() == self.state.epoch {
                let loss = QuorumFault::LostRecords { agreed: diverging.end_offset.min(end.plus(-1)), committed: end };
                return Err(self.reject_leader(leader, loss));
            }
            self.log
                .truncate(diverging.epoch, diverging.end_offset)
                .map_err(|loss| self.reject_leader(leader, loss))?;
            if self.log.end() == end {
                return Err(Trouble::Mismatch);
            }
            self.writes.push(LogChange::Truncate(self.log.end()));
            self.history.passed = None;
            return Ok(());
        }
        let mut records = partition.records.unwrap_or_default();
        if let Some(last) = self.history.asked.take()
            && !self.compare(leader, &last, &mut records)?
        {
            return Ok(());
        }
        if snapshot.end_offset >= Offset(0) {
            let end_offset = snapshot.end_offset;
            let epoch = snapshot.epoch;
            let committed = self.log.high_watermark();
            if end_offset < committed {
                return Err(self.reject_leader(leader, QuorumFault::LostRecords { agreed: end_offset, committed }));
            }
            if let Role::Follower(follower) = &mut self.role {
                follower.download = Some(Download { end_offset, epoch, bytes: BytesMut::new() });
            }
            return Ok(());
        }
        // Records that come from this leader need no comparison with it.
        self.history.passed = Some((leader, self.state.epoch));
        let has_records = !records.is_empty();
        self.append(records);
        if partition.high_watermark >= Offset(0) {
            self.commit(partition.high_watermark);
        }
        if has_records && self.log.end() == end { Err(Trouble::Mismatch) } else { Ok(()) }
    }

    /// Adds the batches that continue the log. The rest is fetched again.
    fn append(&mut self, records: Bytes) {
        let mut added = Vec::new();
        for batch in Batches::new(records).map_while(Result::ok) {
            // A batch with a later epoch than the request's may come from a diverged log (KAFKA-18723).
            if !self.log.is_continued_by(&batch) || batch.header().leader_epoch() > self.state.epoch {
                break;
            }
            added.push(batch.clone());
            self.log.push(batch, None);
        }
        if !added.is_empty() {
            self.writes.push(LogChange::Append(added));
        }
    }

    /// After an error the download is dropped, and the next request is a Fetch.
    pub(super) fn fetched_snapshot(&mut self, response: FetchSnapshotResponse) -> Result<(), Trouble> {
        let Role::Follower(follower) = &mut self.role else { return Ok(()) };
        let mut download = follower.download.take().ok_or(Trouble::Mismatch)?;
        Trouble::check(response.error_code)?;
        let part = response.topics.into_iter().next().and_then(|topic| topic.partitions.into_iter().next());
        let part = part.ok_or(Trouble::Mismatch)?;
        Trouble::check(part.error_code)?;
        self.hear_leader(LeaderEpoch(part.current_leader.leader_epoch), NodeId(part.current_leader.leader_id))?;
        let size = usize::try_from(part.size).unwrap_or(usize::MAX);
        if size > METADATA_SNAPSHOT_BYTES_MAX {
            self.fault = Some(QuorumFault::LargeSnapshot { size, limit: METADATA_SNAPSHOT_BYTES_MAX });
            return Ok(());
        }
        if usize::try_from(part.position) != Ok(download.bytes.len()) || part.unaligned_records.is_empty() {
            return Err(Trouble::DamagedSnapshot("a part is missing".to_owned()));
        }
        download.bytes.extend_from_slice(&part.unaligned_records);
        if download.bytes.len() >= size {
            return self.load(download);
        }
        if let Role::Follower(follower) = &mut self.role {
            follower.download = Some(download);
        }
        Ok(())
    }

    fn load(&mut self, Download { end_offset, epoch, bytes }: Download) -> Result<(), Trouble> {
        if epoch > self.state.epoch || end_offset < self.log.high_watermark() {
            return Err(Trouble::Mismatch);
        }
        let bytes = bytes.freeze();
        let loaded = self.log.load_snapshot(&metadata_snapshot_name(end_offset, epoch), bytes.clone());
        loaded.map_err(|error| Trouble::DamagedSnapshot(error.to_string()))?;
        self.writes.push(LogChange::Snapshot { end_offset, epoch, bytes });
        self.fault = self.check_version().err();
        Ok(())
    }
}
