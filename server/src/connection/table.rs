//! The connections of a shard, and on shard 0 how many each shard has.
//!
//! A connection on which nothing happens is closed after `connections.max.idle.ms`; so is one that holds memory for a request
//! that hardly arrives while others wait for that memory. The shard looks at each connection once per idle time, whatever
//! happens on it, so that neither a request nor silence costs anything. Every byte that arrives or leaves counts as activity.
//! While a request is in progress its connection is not idle: the client has to wait. Whether such a client is still there,
//! the kernel finds out (see `sys::linux::socket`).

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use corelane_core::base::{Monotonic, ShardId};
use corelane_core::limits::{CONNECTIONS_MAX, FRAME_LOOK_MS};

use crate::connection::placement::Placement;
use crate::connection::responses::ResponseQueue;
use crate::settings::Settings;
use crate::shard::ShardSys;
use crate::task_sync::{Signal, all_of};

const LOGGER: &str = "corelane_server::shard::connections";

/// Names a connection among those of its shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionNumber(u64);

/// The connections of one shard.
pub(crate) struct Connections<S: ShardSys> {
    /// On shard 0, which accepts: how many connections each shard has.
    counts: RefCell<Vec<usize>>,
    /// Which shard serves a connection.
    pub(crate) placement: Placement,
    /// The connections that this shard serves.
    serving: RefCell<BTreeMap<u64, Rc<ResponseQueue<S>>>>,
    /// How many of them came by each listener.
    by_listener: RefCell<Vec<usize>>,
    next_number: Cell<u64>,
    /// Raised whenever a connection ends.
    ended: Signal,
    /// How long nothing may happen on a connection, if there is a limit.
    idle_ms_max: Option<u64>,
    /// When each connection is looked at next, with its number.
    next_looks: RefCell<BTreeSet<(Monotonic, u64)>>,
    /// When the shard next looks for requests that hardly arrive.
    slow_look_at: Cell<Monotonic>,
}

impl<S: ShardSys> Connections<S> {
    pub(crate) fn new(sys: &S, settings: &Settings) -> Self {
        Self {
            counts: RefCell::new(vec![0; sys.shards().into()]),
            placement: Placement::new(sys.shard(), sys.shards(), settings.config.connections_move, sys.now()),
            serving: RefCell::default(),
            by_listener: RefCell::new(vec![0; settings.config.listeners.len()]),
            next_number: Cell::new(0),
            ended: Signal::default(),
            idle_ms_max: settings.connection_idle_ms_max(),
            next_looks: RefCell::default(),
            slow_look_at: Cell::new(Monotonic(0)),
        }
    }

    /// How many connections this shard serves.
    pub(crate) fn count(&self) -> usize {
        self.serving.borrow().len()
    }

    /// How many connections this shard serves, for each listener.
    pub(crate) fn by_listener(&self) -> Vec<usize> {
        self.by_listener.borrow().clone()
    }

    /// Notes a connection that is served from now on.
    pub(crate) fn begin(&self, listener: usize, responses: &Rc<ResponseQueue<S>>, now: Monotonic) -> ConnectionNumber {
        self.by_listener.borrow_mut()[listener] += 1;
        let number = self.next_number.replace(self.next_number.get() + 1);
        self.serving.borrow_mut().insert(number, Rc::clone(responses));
        self.look_later(number, responses, now);
        ConnectionNumber(number)
    }

    /// Notes that a connection is no longer served.
    pub(crate) fn end(&self, listener: usize, ConnectionNumber(number): ConnectionNumber) {
        self.by_listener.borrow_mut()[listener] -= 1;
        if let Some(responses) = self.serving.borrow_mut().remove(&number) {
            self.next_looks.borrow_mut().remove(&(responses.liveness.look_at(), number));
        }
        self.ended.raise();
    }

    /// On shard 0: the shard that has the fewest connections.
    pub(crate) fn least_connected(&self) -> ShardId {
        let counts = self.counts.borrow();
        let least = counts.iter().enumerate().min_by_key(|(_, count)| **count);
        let (shard, _) = least.expect("at least one shard");
        ShardId(u16::try_from(shard).expect("as many as shards"))
    }

    /// On shard 0: counts a new connection for a shard, unless that one has as many as it may.
    pub(crate) fn accepted_for(&self, shard: ShardId) -> bool {
        let count = &mut self.counts.borrow_mut()[usize::from(shard.0)];
        let has_capacity = *count < CONNECTIONS_MAX;
        *count += usize::from(has_capacity);
        has_capacity
    }

    /// On shard 0: notes that a connection of a shard has ended.
    pub(crate) fn ended_on(&self, shard: ShardId) {
        self.counts.borrow_mut()[usize::from(shard.0)] -= 1;
    }

    /// On shard 0: counts a connection for `to` that `from` has served, and gives the shard that really gets it: `from` again, if
    /// the other has as many as it may.
    pub(crate) fn moved(&self, from: ShardId, to: ShardId) -> ShardId {
        let mut counts = self.counts.borrow_mut();
        let to = if counts[usize::from(to.0)] < CONNECTIONS_MAX { to } else { from };
        counts[usize::from(from.0)] -= 1;
        counts[usize::from(to.0)] += 1;
        to
    }

    /// Ends every connection once its requests are answered.
    pub(crate) async fn stop(&self) {
        let serving: Vec<Rc<ResponseQueue<S>>> = self.serving.borrow().values().cloned().collect();
        let ended = serving.iter().map(|responses| async {
            responses.all_sent().await;
            responses.close();
        });
        all_of(ended.collect()).await;
        while !self.serving.borrow().is_empty() {
            self.ended.next().await;
        }
    }

    /// Looks at a connection again when it can have been idle for too long since `active_at`.
    fn look_later(&self, number: u64, responses: &ResponseQueue<S>, active_at: Monotonic) {
        if let Some(idle_ms_max) = self.idle_ms_max {
            let at = active_at.plus_ms(idle_ms_max);
            responses.liveness.set_look_at(at);
            self.next_looks.borrow_mut().insert((at, number));
        }
    }

    /// Closes the connections that have been idle for too long.
    pub(crate) fn close_idle(&self, now: Monotonic) {
        loop {
            let number = {
                let mut next = self.next_looks.borrow_mut();
                match next.first() {
                    Some((at, _)) if *at <= now => next.pop_first().expect("there is a first").1,
                    _ => break,
                }
            };
            let responses = self.serving.borrow().get(&number).cloned();
            let Some(responses) = responses else { continue };
            let liveness = &responses.liveness;
            let is_busy = !responses.is_idle() || liveness.waits_for_memory();
            let active_at = if is_busy { now } else { liveness.active_at() };
            if self.idle_ms_max.is_some_and(|ms| active_at.plus_ms(ms) <= now) {
                tracing::debug!(target: LOGGER, "connection closed: nothing has happened on it for connections.max.idle.ms");
                responses.close();
            } else {
                self.look_later(number, &responses, active_at);
            }
        }
    }

    /// Closes the connections whose requests arrive too slowly to hold the memory that others wait for.
    pub(crate) fn close_slow(&self, now: Monotonic) {
        if now < self.slow_look_at.get() {
            return;
        }
        self.slow_look_at.set(now.plus_ms(FRAME_LOOK_MS));
        let is_slow = |responses: &&Rc<ResponseQueue<S>>| responses.liveness.is_too_slow(now);
        let slow: Vec<Rc<ResponseQueue<S>>> = self.serving.borrow().values().filter(is_slow).cloned().collect();
        for responses in slow {
            tracing::info!(target: LOGGER, "connection closed: a large request came too slowly while others waited for its memory");
            responses.close();
        }
    }
}
