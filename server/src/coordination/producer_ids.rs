//! The producer ids that a shard may hand out.
//!
//! A block is recorded in the metadata log before its first id leaves. The next one is fetched in the background before
//! the current one is used up, so requests seldom wait for it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use corelane_core::base::{Monotonic, ProducerId};
use corelane_core::limits::{CONTROLLER_WAIT_MS_MAX, PRODUCER_IDS_LOW};
use corelane_core::metadata::ProducerIdBlock;

use crate::shard::calls::AllocateProducerIds;
use crate::shard::{Shard, ShardSys};
use crate::sys::Class;
use crate::task_sync::{Either, Signal, first_of};

const FULL_DISK_RETRY_MS: u64 = 10_000;

/// The blocks of producer ids that belong to one shard.
pub(crate) struct ProducerIds<S: ShardSys> {
    shard: Rc<Shard<S>>,
    current: RefCell<ProducerIdBlock>,
    next: RefCell<ProducerIdBlock>,
    /// When the fetch in progress began.
    fetching_since: Cell<Option<Monotonic>>,
    /// While this node's disk is full, no fetch begins before. The controllers' disks are likely full too.
    retry_at: Cell<Monotonic>,
    /// Raised when a fetch has ended.
    fetched: Signal,
}

impl<S: ShardSys> ProducerIds<S> {
    pub(super) fn new(shard: &Rc<Shard<S>>) -> Rc<Self> {
        Rc::new(Self {
            shard: Rc::clone(shard),
            current: RefCell::default(),
            next: RefCell::default(),
            fetching_since: Cell::new(None),
            retry_at: Cell::default(),
            fetched: Signal::default(),
        })
    }

    /// Takes an unused id, if one is available without waiting.
    pub(crate) fn take(self: &Rc<Self>) -> Option<ProducerId> {
        if self.current.borrow().is_empty() {
            self.current.swap(&self.next);
        }
        let id = self.current.borrow_mut().take();
        self.fetch_ahead();
        id
    }

    /// As [`take`](Self::take), after [`await_block`](Self::await_block).
    pub(crate) async fn next(self: &Rc<Self>) -> Option<ProducerId> {
        self.await_block().await;
        self.take()
    }

    /// Waits until an id is available or the fetch has failed. Controllers in other processes may be down, so a wait
    /// for them ends when the fetch is older than [`CONTROLLER_WAIT_MS_MAX`].
    pub(crate) async fn await_block(self: &Rc<Self>) {
        self.fetch_ahead();
        while let Some(since) = self.fetching_since.get().filter(|_| self.left() == 0) {
            let deadline = since.plus_ms(CONTROLLER_WAIT_MS_MAX);
            if self.shard.decides_alone() {
                self.fetched.next().await;
            } else if self.shard.sys.now() >= deadline
                || matches!(
                    first_of(self.fetched.next(), self.shard.sys.sleep_until(deadline)).await,
                    Either::Second(())
                )
            {
                return;
            }
        }
    }

    /// Begins to fetch the next block if few ids are left.
    pub(crate) fn fetch_ahead(self: &Rc<Self>) {
        let is_low = self.left() <= PRODUCER_IDS_LOW && self.next.borrow().is_empty();
        if !is_low || self.fetching_since.get().is_some() || self.shard.stopping.get() {
            return;
        }
        if self.shard.sys.now() < self.retry_at.get() && self.shard.directories().metadata().is_full() {
            return;
        }
        self.fetching_since.set(Some(self.shard.sys.now()));
        self.shard.sys.spawn_as(Class::Light, "producer ids", fetch(Rc::clone(self)));
    }

    pub(super) fn left(&self) -> i64 {
        self.current.borrow().left() + self.next.borrow().left()
    }
}

async fn fetch<S: ShardSys>(ids: Rc<ProducerIds<S>>) {
    // A coordinator may have started this in the middle of a step.
    ids.shard.sys.yield_now().await;
    match ids.shard.call(ids.shard.sys.control(), AllocateProducerIds).await {
        Ok(block) => *ids.next.borrow_mut() = block,
        Err(error) => {
            tracing::warn!(%error, "no block of producer ids");
            ids.retry_at.set(ids.shard.sys.now().plus_ms(FULL_DISK_RETRY_MS));
        }
    }
    ids.fetching_since.set(None);
    ids.fetched.raise();
}
