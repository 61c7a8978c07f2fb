//! The replica's answers to requests. Only the leader has any; [`corelane_core::quorum`] decides them.

use bytes::Bytes;
use corelane_core::limits::METADATA_FETCH_WAIT_MS_MAX;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::fetch_response::PartitionData;
use corelane_core::protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, BeginQuorumEpochRequest, BeginQuorumEpochResponse,
    DescribeQuorumRequest, DescribeQuorumResponse, EndQuorumEpochRequest, EndQuorumEpochResponse, FetchRequest,
    FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
    UpdateRaftVoterRequest, UpdateRaftVoterResponse, VoteRequest, VoteResponse,
};
use corelane_core::quorum::{FetchPlan, Leader, SnapshotPlan};

use super::Quorum;
use crate::shard::ShardSys;
use crate::task_sync::first_of;

/// The leader's answer, or NOT_LEADER_OR_FOLLOWER from any other node.
macro_rules! as_leader {
    ($quorum:ident, $response:ident, |$leader:ident| $answer:expr) => {
        match $quorum.leading() {
            Some($leader) => $answer,
            None => $response { error_code: NOT_LEADER, ..Default::default() },
        }
    };
}

const NOT_LEADER: ErrorCode = ErrorCode::NOT_LEADER_OR_FOLLOWER;

impl<S: ShardSys> Quorum<S> {
    /// Answers a Fetch that the listener with this index has received. It waits for records if there are none.
    pub(crate) async fn fetch(&self, request: FetchRequest, version: i16, listener: usize) -> FetchResponse {
        match self.fetch_partition(&request, version).await {
            Ok(partition) => as_leader!(self, FetchResponse, |leader| {
                let log_start = self.store.get().map(|store| store.log_start()).unwrap_or_default();
                leader.fetch_response(partition, log_start, version, self.listener_name(listener))
            }),
            Err(error_code) => FetchResponse { error_code, ..Default::default() },
        }
    }

    async fn fetch_partition(&self, request: &FetchRequest, version: i16) -> Result<PartitionData, ErrorCode> {
        let (sys, store) = (&self.shard.sys, self.store.get().ok_or(NOT_LEADER)?);
        let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0).min(METADATA_FETCH_WAIT_MS_MAX);
        let deadline = sys.now().plus_ms(wait_ms);
        let records = loop {
            let advanced = self.advanced.next();
            let time = (sys.now(), sys.wall());
            let plan = store.view(|log| self.leading().map(|mut it| it.plan_fetch(request, version, log, time)));
            match plan.ok_or(NOT_LEADER)? {
                FetchPlan::Reject(error) => return Err(error),
                FetchPlan::Answer(partition) => return Ok(partition),
                FetchPlan::Read { offset, bytes_max } => match store.read(offset, bytes_max).await {
                    // The log start has moved meanwhile. The next fetch learns of the snapshot.
                    Err(ErrorCode::OFFSET_OUT_OF_RANGE) if offset < store.log_start() => break Ok(Bytes::new()),
                    read => break read,
                },
                // The replica backs off after this error, and would come back at once without it.
                FetchPlan::Wait if self.shard.stopping.get() => break Err(ErrorCode::BROKER_NOT_AVAILABLE),
                FetchPlan::Wait if sys.now() >= deadline => break Ok(Bytes::new()),
                FetchPlan::Wait => {
                    first_of(advanced, sys.sleep_until(deadline)).await;
                }
            }
        };
        let leader = self.leading().ok_or(NOT_LEADER)?;
        Ok(records.map_or_else(Leader::fetch_error, |records| leader.fetched(records)))
    }

    /// Answers a FetchSnapshot that the listener with this index has received.
    pub(crate) async fn fetch_snapshot(
        &self,
        request: FetchSnapshotRequest,
        version: i16,
        listener: usize,
    ) -> FetchSnapshotResponse {
        let listener = self.listener_name(listener);
        let planned = self.store.get().and_then(|store| {
            Some((store, self.leading()?.plan_fetch_snapshot(&request, version, listener, &store.snapshots.files())))
        });
        match planned {
            Some((_, SnapshotPlan::Answer(response))) => response,
            Some((store, SnapshotPlan::Read(part))) => {
                let read = store.snapshots.read_part(&self.shard.sys, part).await.map(|bytes| (part, bytes));
                as_leader!(self, FetchSnapshotResponse, |leader| leader.snapshot_response(read, version, listener))
            }
            None => FetchSnapshotResponse { error_code: NOT_LEADER, ..Default::default() },
        }
    }

    pub(crate) fn describe(&self, request: &DescribeQuorumRequest, version: i16) -> DescribeQuorumResponse {
        let time = (self.shard.sys.now(), self.shard.sys.wall());
        as_leader!(self, DescribeQuorumResponse, |leader| leader.describe(request, version, time))
    }

    pub(crate) fn vote(&self, request: &VoteRequest, version: i16) -> VoteResponse {
        as_leader!(self, VoteResponse, |leader| leader.vote(request, version))
    }

    pub(crate) fn begin_quorum_epoch(
        &self,
        request: &BeginQuorumEpochRequest,
        version: i16,
    ) -> BeginQuorumEpochResponse {
        as_leader!(self, BeginQuorumEpochResponse, |leader| leader.begin_quorum_epoch(request, version))
    }

    pub(crate) fn end_quorum_epoch(&self, request: &EndQuorumEpochRequest, version: i16) -> EndQuorumEpochResponse {
        as_leader!(self, EndQuorumEpochResponse, |leader| leader.end_quorum_epoch(request, version))
    }

    pub(crate) fn add_voter(&self, request: &AddRaftVoterRequest, _version: i16) -> AddRaftVoterResponse {
        as_leader!(self, AddRaftVoterResponse, |leader| leader.add_voter(request))
    }

    pub(crate) fn remove_voter(&self, request: &RemoveRaftVoterRequest, _version: i16) -> RemoveRaftVoterResponse {
        as_leader!(self, RemoveRaftVoterResponse, |leader| leader.remove_voter(request))
    }

    pub(crate) fn update_voter(&self, request: &UpdateRaftVoterRequest, _version: i16) -> UpdateRaftVoterResponse {
        as_leader!(self, UpdateRaftVoterResponse, |leader| leader.update_voter(request))
    }

    fn listener_name(&self, listener: usize) -> &str {
        self.shard.settings.config.listeners.get(listener).map_or("", |listener| &listener.name)
    }
}
