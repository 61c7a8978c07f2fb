//! The mutable state that all threads of a node share, by its owner. Everything else goes by mail.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use corelane_control::health::PlanProgress;
use corelane_coordinators::share::session::SessionDirectory;
use corelane_core::remote::store::UploadPace;
use corelane_core::replication::Throttles;

use super::revoked_logins::RevokedLogins;
use crate::catalog::NewestCatalog;
use crate::request::marker_requests::MarkerRequests;
use crate::shared_set::SharedSet;
use crate::storage::{NodeStorage, PartitionKey};
use crate::transport::order::ChangeOrder;

/// Versions by API key.
pub(crate) type ApiRanges = BTreeMap<i16, RangeInclusive<i16>>;

/// One for each run of a node.
#[derive(Debug, Default)]
pub struct NodeShared {
    pub(crate) storage: Arc<NodeStorage>,
    pub(crate) control: ControlState,
    pub(crate) lease: LeaseState,
    pub(crate) logs: LogFindings,
    /// The throttled replication traffic of all shards together.
    pub(crate) throttles: Throttles,
    /// The pace that the uploads of all shards share.
    pub(crate) upload_pace: UploadPace,
    pub(crate) share_sessions: SessionDirectory,
    pub(crate) marker_requests: MarkerRequests,
    pub(crate) revoked_logins: RevokedLogins,
    pub(crate) change_order: Arc<ChangeOrder>,
    /// The records of coordinators are in the partitions that their ids map to. Set once, by shard 0.
    pub(crate) relocated: AtomicBool,
}

impl NodeShared {
    /// Whether coordinators may read their logs.
    pub(crate) fn is_relocated(&self) -> bool {
        self.relocated.load(Ordering::Acquire)
    }
}

/// The control thread writes these, and the shards read them.
#[derive(Debug, Default)]
pub(crate) struct ControlState {
    pub(crate) newest_catalog: NewestCatalog,
    /// The API versions of the controllers, once known. They limit the advertised versions of forwarded requests.
    pub(crate) controller_versions: OnceLock<ApiRanges>,
    /// This node is not the only voter of the metadata quorum.
    pub(crate) has_other_voters: AtomicBool,
    /// The progress of a balance or a removal, as the controller last told it.
    pub(crate) plan_progress: Mutex<Option<PlanProgress>>,
}

/// The time for which this broker may lead without news from a controller. The control thread writes it.
#[derive(Debug, Default)]
pub(crate) struct LeaseState {
    /// Until then, no controller replaces this broker for its silence.
    pub(crate) end_ns: AtomicU64,
    /// A pause of the process has ended that lease, and there is no new one yet.
    pub(crate) is_lost_in_pause: AtomicBool,
    /// If the clock passes this, the process [was paused](crate::failover::own_pause).
    pub(crate) pause_deadline_ns: AtomicU64,
}

/// The shards write these when they open, lose or delete a log.
#[derive(Debug, Default)]
pub(crate) struct LogFindings {
    /// Logs that the start has found shorter than their checkpoints.
    pub(crate) shortened: Arc<SharedSet<PartitionKey>>,
    /// Counts the logs of which the start has found no trace, and that other replicas have.
    pub(crate) missing: AtomicUsize,
    /// Logs that are [refused](crate::storage::unusable) for their content.
    pub(crate) refused: SharedSet<PartitionKey>,
    /// Counts the times that logs were opened after the publication that brought them, were found lost, or moved.
    pub(crate) late_openings: AtomicUsize,
    /// Directories of deleted logs that are not renamed yet. The next topic of that name may lie on another shard.
    pub(crate) names_in_deletion: SharedSet<String>,
}
