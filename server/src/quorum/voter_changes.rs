//! An administrator's changes of the voters. Each waits until a majority of the new set has it.

use corelane_control::quorum::Replica;
use corelane_core::base::Offset;
use corelane_core::metadata::KRAFT_VERSION;
use corelane_core::protocol::messages::{AddRaftVoterRequest, ApiVersionsRequest, RemoveRaftVoterRequest};
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};

use super::{Commit, CommitError, Quorum};
use crate::inter_node::channel::within;
use crate::shard::ShardSys;
use crate::task_sync::{Either, first_of};

impl<S: ShardSys> Quorum<S> {
    /// # Errors
    /// The request is refused, the node cannot be reached, or the change is not committed in time.
    pub(crate) async fn add_voter(&self, request: &AddRaftVoterRequest) -> Result<(), ApiError> {
        let address = self.replica().check_new_voter(request)?;
        let read_versions = async {
            let versions = ApiVersionsRequest {
                client_software_name: KafkaString::from_static("corelane"),
                client_software_version: KafkaString::from_static(env!("CARGO_PKG_VERSION")),
            };
            let mut channel = self.connect(&address).await?;
            within(&self.shard.sys, self.config().request_timeout_ms, channel.call(&versions)).await
        };
        let versions = read_versions.await.map_err(|error| {
            ApiError::new(
                ErrorCode::REQUEST_TIMED_OUT,
                format!("the new voter at {address} cannot be reached: {error}"),
            )
        })?;
        let levels = versions.supported_features.iter().find(|feature| feature.name == KRAFT_VERSION);
        let levels = levels.map_or(0..=0, |feature| feature.min_version..=feature.max_version);
        let commit = self.change_voters(|replica| replica.add_voter(request, levels))?;
        tracing::info!(voter = request.voter_id, %address, "adding a voter");
        if request.ack_when_committed { self.await_change(commit).await } else { Ok(()) }
    }

    /// # Errors
    /// The request is refused, or the change is not committed in time.
    pub(crate) async fn remove_voter(&self, request: &RemoveRaftVoterRequest) -> Result<(), ApiError> {
        let commit = self.change_voters(|replica| replica.remove_voter(request))?;
        tracing::info!(voter = request.voter_id, "removing a voter");
        self.await_change(commit).await
    }

    /// Moves static voters into the log (`kraft.version` 1), or only checks that this is possible.
    ///
    /// # Errors
    /// A voter is not ready for it, or the change is not committed in time.
    pub(crate) async fn make_dynamic(&self, validate_only: bool) -> Result<(), ApiError> {
        if validate_only {
            return self.replica().dynamic_voters().map(drop);
        }
        self.await_change(self.change_voters(Replica::make_dynamic)?).await
    }

    fn change_voters(&self, change: impl FnOnce(&mut Replica) -> Result<Offset, ApiError>) -> Result<Commit, ApiError> {
        let (first, end) = self.without_effects(|replica| (replica.end_offset(), change(replica)));
        let end = end?;
        self.driven.raise();
        Ok(if end == first { self.all_committed() } else { self.waiters.add(Some(first), end) })
    }

    async fn await_change(&self, commit: Commit) -> Result<(), ApiError> {
        let sys = &self.shard.sys;
        let timeout = sys.sleep_until(sys.now().plus_ms(self.config().request_timeout_ms));
        let (code, why) = match first_of(commit, timeout).await {
            Either::First(Ok(_)) => return Ok(()),
            Either::First(Err(error @ CommitError::NotLeader)) => {
                (ErrorCode::NOT_LEADER_OR_FOLLOWER, error.to_string())
            }
            Either::First(Err(error)) => (ErrorCode::KAFKA_STORAGE_ERROR, error.to_string()),
            Either::Second(()) => {
                (ErrorCode::REQUEST_TIMED_OUT, "the change is not committed yet, and may still take effect".to_owned())
            }
        };
        Err(ApiError::new(code, why))
    }
}
