//! Has the control thread ping the leaders that the Metadata answers of one shard will name.
//!
//! A shard has one such call under way at most. All requests that arrive meanwhile share the next one.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_core::base::NodeId;
use corelane_core::limits::PROBE_MS_MIN;

use crate::shard::calls::CheckNodes;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Signal, first_of};

#[derive(Default)]
pub(crate) struct LeaderCheck {
    /// The brokers for the next call.
    wanted: RefCell<BTreeSet<NodeId>>,
    is_running: Cell<bool>,
    calls_begun: Cell<u64>,
    calls_ended: Cell<u64>,
    ended: Signal,
}

impl LeaderCheck {
    /// Makes sure that a broker which was killed before this call is suspected.
    pub(crate) async fn run<S: ShardSys>(self: &Rc<Self>, shard: &Rc<Shard<S>>, brokers: impl Iterator<Item = NodeId>) {
        let mut others = brokers.filter(|id| *id != shard.settings.config.node_id).peekable();
        if others.peek().is_none() {
            return;
        }
        self.wanted.borrow_mut().extend(others);
        let (sys, call) = (&shard.sys, self.calls_begun.get() + 1);
        if !self.is_running.replace(true) {
            sys.spawn("check of leaders", Rc::clone(self).call_while_wanted(Rc::clone(shard)));
        }
        // The control thread may be busy.
        let deadline = sys.now().plus_ms(PROBE_MS_MIN);
        while self.calls_ended.get() < call && sys.now() < deadline {
            first_of(self.ended.next(), sys.sleep_until(deadline)).await;
        }
    }

    async fn call_while_wanted<S: ShardSys>(self: Rc<Self>, shard: Rc<Shard<S>>) {
        while !self.wanted.borrow().is_empty() {
            self.calls_begun.set(self.calls_begun.get() + 1);
            let check = CheckNodes(self.wanted.take(), shard.sys.now().plus_ms(PROBE_MS_MIN));
            shard.call(shard.sys.control(), check).await;
            self.calls_ended.set(self.calls_begun.get());
            self.ended.raise();
        }
        self.is_running.set(false);
    }
}
