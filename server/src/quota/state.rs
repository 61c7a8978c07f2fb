//! The quota state of one shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;

use corelane_core::base::Monotonic;
use corelane_core::quota::{Accounts, ConnectionCounts};

use crate::shard::{Shard, ShardSys};
use crate::task_sync::Signal;

/// The quotas of clients on one shard.
pub(crate) struct Quotas<S: ShardSys> {
    pub(super) shard: Rc<Shard<S>>,
    /// The metadata has at least one quota.
    are_set: Cell<bool>,
    /// The accounts that this shard keeps.
    pub(super) accounts: RefCell<Accounts>,
}

/// The limits on the connections of the broker on shard 0, and on those of the controller on the control thread.
pub(crate) struct ConnectionQuotas<S: ShardSys> {
    pub(super) shard: Rc<Shard<S>>,
    pub(super) counts: RefCell<ConnectionCounts>,
    /// Raised when a connection has ended or limits have changed.
    pub(super) changed: Signal,
    /// The addresses of hosts that limits name.
    pub(super) hosts: RefCell<BTreeMap<String, Vec<IpAddr>>>,
    /// Refused connections that are kept for a while.
    pub(super) held: Cell<usize>,
    /// When a refused connection was last logged.
    pub(super) logged_at: Cell<Option<Monotonic>>,
}

impl<S: ShardSys> ConnectionQuotas<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>) -> Rc<Self> {
        let (counts, changed, hosts, held, logged_at) = Default::default();
        Rc::new(Self { shard: Rc::clone(shard), counts, changed, hosts, held, logged_at })
    }
}

impl<S: ShardSys> Quotas<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>) -> Rc<Self> {
        Rc::new(Self { shard: Rc::clone(shard), are_set: Cell::new(false), accounts: RefCell::default() })
    }

    /// Whether the metadata has any quota.
    pub(crate) fn are_set(&self) -> bool {
        self.are_set.get()
    }

    pub(crate) fn set(&self, are_set: bool) {
        self.are_set.set(are_set);
    }
}
