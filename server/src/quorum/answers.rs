//! The replica's answers to fetches and elections. [`corelane_control::quorum`] decides them.
//!
//! `listener` is the index of the listener that has received a request.

use bytes::Bytes;
use corelane_control::quorum::{FetchPlan, SnapshotPlan};
use corelane_core::limits::METADATA_FETCH_WAIT_MS_MAX;
use corelane_core::protocol::messages::fetch_response::PartitionData;
use corelane_core::protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, DescribeQuorumRequest, DescribeQuorumResponse,
    EndQuorumEpochRequest, EndQuorumEpochResponse, FetchRequest, FetchResponse, FetchSnapshotRequest,
    FetchSnapshotResponse, UpdateRaftVoterRequest, UpdateRaftVoterResponse, VoteRequest, VoteResponse,
};
use corelane_core::protocol::{ApiKey, ErrorCode};

use super::Quorum;
use crate::shard::ShardSys;
use crate::task_sync::first_of;

impl<S: ShardSys> Quorum<S> {
    /// Refuses a replica of another cluster with the same cluster id.
    pub(crate) fn check_history(&self, api: ApiKey, client_id: &str) -> Result<(), ErrorCode> {
        self.replica().check_history(api, client_id)
    }

    /// Answers a Fetch. It waits for records if there are none.
    pub(crate) async fn fetch(&self, request: FetchRequest, version: i16, listener: usize) -> FetchResponse {
        self.note_fetch(&request);
        match self.fetch_partition(&request, version).await {
            Ok(partition) => {
                let received = (&request, version, self.listener_name(listener));
                self.replica().fetch_response(received, partition, self.store().log_start())
            }
            Err(error_code) => FetchResponse { error_code, ..Default::default() },
        }
    }

    async fn fetch_partition(&self, request: &FetchRequest, version: i16) -> Result<PartitionData, ErrorCode> {
        let (sys, store) = (&self.shard.sys, self.store());
        let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0).min(METADATA_FETCH_WAIT_MS_MAX);
        let deadline = sys.now().plus_ms(wait_ms);
        let records = loop {
            let advanced = self.advanced.next();
            match self.drive(|replica| store.view(|log| replica.plan_fetch(request, version, log))) {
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
        Ok(self.replica().partition_read(request, records))
    }

    pub(crate) async fn fetch_snapshot(
        &self,
        request: FetchSnapshotRequest,
        version: i16,
        listener: usize,
    ) -> FetchSnapshotResponse {
        let (listener, snapshots) = (self.listener_name(listener), &self.store().snapshots);
        match self.drive(|replica| replica.plan_fetch_snapshot(&request, version, listener, &snapshots.files())) {
            SnapshotPlan::Answer(response) => response,
            SnapshotPlan::Read(part) => {
                let read = snapshots.read_part(&self.shard.sys, part).await.map(|bytes| (part, bytes));
                self.replica().snapshot_response((&request, version, listener), read)
            }
        }
    }

    pub(crate) fn describe(&self, request: &DescribeQuorumRequest, version: i16) -> DescribeQuorumResponse {
        self.replica().describe(request, version)
    }

    /// Answers once the vote is on the device. Otherwise a crash could let this node vote again in the epoch.
    pub(crate) async fn vote(&self, request: &VoteRequest, version: i16, listener: usize) -> VoteResponse {
        let response = self.drive(|replica| replica.vote(request, version, self.listener_name(listener)));
        let sys = &self.shard.sys;
        let deadline = sys.now().plus_ms(self.config().request_timeout_ms);
        while !self.replica().is_state_written() {
            // A node that stops begins no further write, and its stop waits for this answer.
            if sys.now() >= deadline || self.shard.stopping.get() {
                return VoteResponse { error_code: ErrorCode::BROKER_NOT_AVAILABLE, ..Default::default() };
            }
            first_of(self.driven.next(), sys.sleep_until(deadline)).await;
        }
        response
    }

    pub(crate) fn begin_epoch(
        &self,
        request: &BeginQuorumEpochRequest,
        version: i16,
        listener: usize,
    ) -> BeginQuorumEpochResponse {
        self.drive(|replica| replica.begin_epoch(request, version, self.listener_name(listener)))
    }

    pub(crate) fn end_epoch(
        &self,
        request: &EndQuorumEpochRequest,
        version: i16,
        listener: usize,
    ) -> EndQuorumEpochResponse {
        self.drive(|replica| replica.end_epoch(request, version, self.listener_name(listener)))
    }

    pub(crate) fn update_voter(
        &self,
        request: &UpdateRaftVoterRequest,
        _version: i16,
        listener: usize,
    ) -> UpdateRaftVoterResponse {
        self.drive(|replica| replica.update_voter(request, self.listener_name(listener)))
    }

    fn listener_name(&self, listener: usize) -> &str {
        self.shard.settings.config.listeners.get(listener).map_or("", |listener| &listener.name)
    }
}
