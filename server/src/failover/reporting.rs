//! Sends this broker's [reports of writes](corelane_core::failover::write_reports) to the voters, from the control
//! thread.
//!
//! Each voter has a connection of its own. It begins with a whole report, and gets another one every few seconds.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;

use corelane_control::quorum::Address;
use corelane_core::base::NodeId;
use corelane_core::failover::write_reports::{Scope, VERSION, to_request};
use corelane_core::limits::{
    LIVENESS_INTERVAL_MS, PING_TIMEOUT_MS, SILENCE_MS_MIN, WRITE_REPORT_INTERVAL_MS, WRITE_REPORT_WAIT_MS_MAX,
};

use crate::inter_node::channel::{Channel, within};
use crate::shard::calls::ReportWrites;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::task_sync::{Signal, first_of};

/// The way to one voter.
#[derive(Default)]
struct Outlet {
    /// The last attempt to connect has failed. No producer waits for this voter then.
    is_down: Cell<bool>,
    unsent: RefCell<BTreeSet<PartitionKey>>,
    /// The number of additions that are in its socket.
    sent: Cell<u64>,
}

#[derive(Default)]
pub(crate) struct Reporting {
    /// The partitions of all shards.
    partitions: RefCell<BTreeSet<PartitionKey>>,
    additions: Cell<u64>,
    whole_reports: Cell<i32>,
    outlets: RefCell<BTreeMap<NodeId, Rc<Outlet>>>,
    added: Signal,
    /// Raised when a report is in a socket, or a voter is down.
    progressed: Signal,
}

impl Reporting {
    /// Takes a shard's changes at the first poll. Returns when the new partitions are in the sockets of all voters.
    pub(crate) async fn change<S: ShardSys>(&self, sys: &S, ReportWrites(added, ended): ReportWrites) {
        for key in &ended {
            self.partitions.borrow_mut().remove(key);
        }
        if added.is_empty() {
            return;
        }
        self.partitions.borrow_mut().extend(&added);
        for outlet in self.outlets.borrow().values().filter(|outlet| !outlet.is_down.get()) {
            outlet.unsent.borrow_mut().extend(&added);
        }
        let number = self.additions.get() + 1;
        self.additions.set(number);
        self.added.raise();
        let deadline = sys.now().plus_ms(WRITE_REPORT_WAIT_MS_MAX);
        let is_sent = || self.outlets.borrow().values().all(|it| it.is_down.get() || it.sent.get() >= number);
        while !is_sent() && sys.now() < deadline {
            first_of(self.progressed.next(), sys.sleep_until(deadline)).await;
        }
    }

    /// Reports to one voter until it is dropped. [`forget`](Self::forget) must follow.
    pub(super) async fn run<S: ShardSys>(&self, shard: &Shard<S>, voter: NodeId, address: &Address) {
        let sys = &shard.sys;
        while !shard.catalog().is_registered() {
            sys.sleep_until(sys.now().plus_ms(LIVENESS_INTERVAL_MS)).await;
        }
        let outlet = Rc::new(Outlet::default());
        self.outlets.borrow_mut().insert(voter, Rc::clone(&outlet));
        let mut backoff_ms = LIVENESS_INTERVAL_MS;
        loop {
            let begun = sys.now();
            let client_id = format!("node-{}-writes", shard.settings.config.node_id).into();
            let open = Channel::open(sys, &address.host, address.port, client_id, &shard.settings.access.controllers);
            let opened = within(sys, PING_TIMEOUT_MS, open).await;
            outlet.is_down.set(opened.is_err());
            self.progressed.raise();
            let ended = match opened {
                Ok(channel) => self.send(shard, &outlet, channel).await,
                Err(error) => Err(error),
            };
            if let Err(error) = ended {
                tracing::debug!(%voter, %address, %error, "writes with acks=1 cannot be reported");
            }
            let has_worked = !outlet.is_down.get() && sys.now() > begun.plus_ms(SILENCE_MS_MIN);
            sys.sleep_until(begun.plus_ms(backoff_ms)).await;
            backoff_ms = if has_worked { LIVENESS_INTERVAL_MS } else { (backoff_ms * 2).min(SILENCE_MS_MIN) };
        }
    }

    pub(super) fn forget(&self, voter: NodeId) {
        self.outlets.borrow_mut().remove(&voter);
        self.progressed.raise();
    }

    async fn send<S: ShardSys>(&self, shard: &Shard<S>, outlet: &Outlet, channel: Channel<S>) -> io::Result<()> {
        let sys = &shard.sys;
        let mut whole_at = sys.now();
        let mut taken = outlet.sent.get();
        let next = async || {
            outlet.sent.set(taken);
            self.progressed.raise();
            while taken == self.additions.get() && sys.now() < whole_at {
                first_of(self.added.next(), sys.sleep_until(whole_at)).await;
            }
            taken = self.additions.get();
            let unsent = outlet.unsent.take();
            let node = shard.settings.config.node_id;
            let epoch = shard.catalog().broker_epoch;
            if sys.now() < whole_at {
                return to_request(node, epoch, Scope::Addition, &unsent);
            }
            whole_at = sys.now().plus_ms(WRITE_REPORT_INTERVAL_MS);
            self.whole_reports.set(self.whole_reports.get().saturating_add(1));
            to_request(node, epoch, Scope::Whole(self.whole_reports.get()), &self.partitions.borrow())
        };
        channel.send_unanswered(VERSION, PING_TIMEOUT_MS, next).await
    }
}
