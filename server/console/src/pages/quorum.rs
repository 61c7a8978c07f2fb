//! The quorum of the controllers, as the overview shows it.

use corelane_client::{Destination, admin};
use corelane_core::base::{NodeId, Uuid};
use corelane_core::protocol::messages::describe_quorum_response::ReplicaState;
use corelane_tokio_client::Client;

use crate::failure::{Result, check, needs, only};
use crate::format::UNKNOWN;
use crate::kafka::ask;

/// A replica fetches twice a second. After this silence it counts as away, as in `corelane cluster status`.
const AWAY_MS: i64 = 5_000;
const OBSERVER: &str = "Observer";

pub(super) struct Quorum {
    pub(super) leader: i32,
    pub(super) epoch: i32,
    pub(super) voters: usize,
    pub(super) voters_present: usize,
    pub(super) static_voters: Vec<NodeId>,
    /// The voters, and then the observers.
    pub(super) replicas: Vec<Replica>,
}

pub(super) struct Replica {
    pub(super) id: i32,
    pub(super) role: &'static str,
    pub(super) is_away: bool,
    /// In records of the metadata log.
    pub(super) lag: String,
    pub(super) last_fetch: String,
}

impl Quorum {
    pub(super) async fn describe(client: &Client) -> Result<Self> {
        let response = ask(client, admin::describe_quorum().to(Destination::Controller).once()).await?;
        check(response.error_code, response.error_message.as_ref()).map_err(needs("Describe on the cluster"))?;
        let log = only(only(response.topics)?.partitions)?;
        check(log.error_code, log.error_message.as_ref())?;

        let leader = log.current_voters.iter().chain(&log.observers).find(|it| it.replica_id == log.leader_id);
        let role = |it: &ReplicaState| if it.replica_id == log.leader_id { "Leader" } else { "Voter" };
        let mut replicas: Vec<_> = log.current_voters.iter().map(|it| Replica::new(it, role(it), leader)).collect();
        let (voters, voters_present) = (replicas.len(), replicas.iter().filter(|voter| !voter.is_away).count());
        replicas.extend(log.observers.iter().map(|it| Replica::new(it, OBSERVER, leader)));
        let fixed = log.current_voters.iter().filter(|it| it.replica_directory_id == Uuid::ZERO);
        let static_voters = fixed.map(|it| it.replica_id).collect();
        Ok(Self { leader: log.leader_id.0, epoch: log.leader_epoch.0, voters, voters_present, static_voters, replicas })
    }

    pub(super) fn drop_observers(&mut self, is_removed: &dyn Fn(NodeId) -> bool) {
        self.replicas.retain(|it| it.role != OBSERVER || !is_removed(NodeId(it.id)));
    }
}

impl Replica {
    /// A replica that has not fetched from this leader has -1 for its offset and its time.
    fn new(state: &ReplicaState, role: &'static str, leader: Option<&ReplicaState>) -> Self {
        let behind = |of: fn(&ReplicaState) -> i64| {
            leader.filter(|_| of(state) >= 0).map(|leader| of(leader).saturating_sub(of(state)).max(0))
        };
        let (lag, silence_ms) = (behind(|it| it.log_end_offset.0), behind(|it| it.last_fetch_timestamp.0));
        Self {
            id: state.replica_id.0,
            role,
            is_away: lag.is_none() || silence_ms.is_some_and(|ms| ms > AWAY_MS),
            lag: lag.map_or_else(|| UNKNOWN.to_owned(), |lag| lag.to_string()),
            last_fetch: silence_ms.map_or_else(|| UNKNOWN.to_owned(), |ms| format!("{} s ago", ms / 1000)),
        }
    }
}
