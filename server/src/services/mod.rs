//! The services of one shard, and the flows that involve several of them.
//!
//! Each service owns its state. This module builds them, and applies changes of the metadata to logs, replication and
//! coordinators in the right order. Request handlers get [`Services`], and use the parts that they need.
//!
//! Requests see new metadata once its new logs are open, or after `SLOW_LOG_WAIT_MS_MAX` in which none has opened.

pub(crate) mod checkpoint_writer;
pub(crate) mod clock_comparison;
pub(crate) mod control;
mod empty_leaders;
pub(crate) mod housekeeping;
mod log_deletion;
pub(crate) mod log_moves;
mod log_opening;
mod lost_logs;
mod lost_markers;
mod metadata_updates;
pub(crate) mod node;
pub(crate) mod node_report;
pub(crate) mod remote_report;
mod role_changes;
mod slow_logs;
pub(crate) mod start_report;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use corelane_coordinators::group::TopicCreations;
use corelane_core::base::ShardId;

use self::control::ControlServices;
use self::node::NodeServices;
use crate::coordination::Coordination;
use crate::dead_letters::DeadLetters;
use crate::failover::clients::ClientFailover;
use crate::failover::recent_writes::{RecentWrites, Writes};
use crate::metrics::Metrics;
use crate::metrics::queries::MetricsInbox;
use crate::quota::state::{ConnectionQuotas, Quotas};
use crate::replication::roles::{Following, Leading};
use crate::request::Request;
use crate::request::response::Serving;
use crate::security::Security;
use crate::security::key_renewal::KeyRenewal;
use crate::shard::calls::Append;
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::share::Shares;
use crate::storage::AppendResult;
use crate::subscription::state::Fetches;
use crate::task_sync::{Mutex, Signal};

/// The request handlers that are [compiled apart](crate::node::ColdCode).
pub(crate) struct ColdHandlers<S: ShardSys> {
    pub(crate) handle_as_broker: fn(Rc<Services<S>>, Request) -> Serving<S>,
    pub(crate) handle_as_controller: fn(Rc<Services<S>>, Request) -> Serving<S>,
}

/// The services of one shard.
pub(crate) struct Services<S: ShardSys> {
    pub(crate) shard: Rc<Shard<S>>,
    pub(crate) leading: Rc<Leading<S>>,
    pub(crate) following: Following<S>,
    pub(crate) fetches: Rc<Fetches<S>>,
    pub(crate) shares: Rc<Shares<S>>,
    pub(crate) coordination: Rc<Coordination<S>>,
    pub(crate) dead_letters: Rc<DeadLetters<S>>,
    pub(crate) failover: ClientFailover<S>,
    recent_writes: Rc<RecentWrites>,
    pub(crate) quotas: Rc<Quotas<S>>,
    pub(crate) security: Rc<Security<S>>,
    pub(crate) metrics: Metrics,
    pub(crate) cold: ColdHandlers<S>,
    pub(crate) streams_topics: RefCell<TopicCreations>,
    /// Only shard 0 has these.
    pub(crate) node: Option<NodeServices<S>>,
    /// Only the control thread has these.
    pub(crate) control: Option<ControlServices<S>>,
    /// Raised when this thread has a new catalog.
    pub(crate) catalog_changed: Signal,
    /// Images of the metadata are applied one after the other.
    publishing: Mutex,
}

impl<S: ShardSys> Services<S> {
    pub(crate) fn new(shard: Rc<Shard<S>>, queries: Option<Arc<MetricsInbox>>, cold: ColdHandlers<S>) -> Rc<Self> {
        let (leading, security) = (Leading::new(&shard), Security::new(&shard));
        let (coordination, dead_letters) = (Coordination::new(&shard, &leading), DeadLetters::new(&shard));
        Rc::new(Self {
            following: Following::new(&shard),
            fetches: Fetches::new(&shard, &leading),
            shares: Shares::new(&shard, &leading, &coordination.share_state, &dead_letters),
            coordination,
            dead_letters,
            failover: ClientFailover::new(&shard),
            recent_writes: Rc::default(),
            quotas: Quotas::new(&shard),
            metrics: Metrics::new(&shard.settings.config, queries),
            node: (shard.sys.shard() == FIRST_SHARD).then(|| NodeServices::new(&shard, &security)),
            control: shard.is_control().then(|| ControlServices::new(&shard, &security)),
            streams_topics: RefCell::default(),
            catalog_changed: Signal::default(),
            publishing: Mutex::default(),
            cold,
            leading,
            security,
            shard,
        })
    }

    /// The services of the node, for code that runs on shard 0.
    pub(crate) fn node(&self) -> &NodeServices<S> {
        self.node.as_ref().expect("only shard 0 is asked for this")
    }

    /// The services of the control thread, for code that runs there.
    pub(crate) fn control(&self) -> &ControlServices<S> {
        self.control.as_ref().expect("only the control thread is asked for this")
    }

    /// The limits on connections, if this thread accepts some.
    pub(crate) fn connection_quotas(&self) -> Option<&Rc<ConnectionQuotas<S>>> {
        let of_control = self.control.as_ref().map(|control| &control.connection_quotas);
        self.node.as_ref().map(|node| &node.connection_quotas).or(of_control)
    }

    /// The renewal of token keys, for code that runs on shard 0 or on the control thread.
    pub(crate) fn key_renewal(&self) -> &KeyRenewal<S> {
        self.control.as_ref().map_or_else(|| &self.node().key_renewal, |control| &control.key_renewal)
    }

    /// Appends on the owner. Unlike other calls, this one allocates no future if the owner is this shard.
    pub(crate) async fn append_on(&self, owner: ShardId, append: Append) -> Vec<AppendResult> {
        if owner == self.shard.sys.shard() { self.append(append).await } else { self.shard.call(owner, append).await }
    }

    /// Appends to partitions of this shard.
    pub(crate) async fn append(&self, Append(items, deadline): Append) -> Vec<AppendResult> {
        // The first write must not count the validation of the request as its own time.
        self.shard.sys.now();
        let are_coordinators_relocated = self.shard.node().is_relocated();
        let timeout = async {
            match deadline {
                Some(deadline) => self.shard.sys.sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        let writes = self.recent_writes.note(&self.shard, &items);
        let mut results = self.shard.partitions.append(items, are_coordinators_relocated, timeout).await;
        // Consumers get new records before their producer gets its response.
        self.fetches.send_due_notices();
        if let Some(writes) = writes.filter(Writes::need_report) {
            Box::pin(self.recent_writes.confirm(&self.shard, &self.failover.pause, writes, &mut results)).await;
        }
        results
    }

    /// Ends the requests that wait for something other than a write: long polls, and members that wait for their group.
    pub(crate) fn stop(&self) {
        self.shard.stopping.set(true);
        self.fetches.subscriptions.wake_all();
        self.shares.wake_all();
        self.coordination.groups.resign();
        self.coordination.transactions.resign();
        self.coordination.shares.resign();
        if let Some(control) = &self.control {
            control.quorum.stop_waiting();
        }
    }
}
