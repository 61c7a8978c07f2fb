//! The connections of a shard.
//!
//! An idle connection is closed after `connections.max.idle.ms`. So is a connection whose large request or response
//! travels too slowly while others wait for its memory. The shard checks each connection once per idle period, so
//! requests need no timer updates. Every byte received or sent counts as activity. A connection with a request in
//! progress is not idle; the kernel detects whether its client is still there (see `sys::linux::socket`).

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use corelane_core::base::{Monotonic, ShardId};
use corelane_core::limits::{
    FRAME_CHECK_INTERVAL_MS, LOGIN_MEMORY_BYTES_MAX, RESERVE_MEMORY_DIVISOR, SPARE_BUFFER_BYTES_MAX,
};
use corelane_core::protocol::ApiKey;
use corelane_core::security::sasl::Hash;

use super::adopt;
use super::placement::Placement;
use super::responses::ResponseQueue;
use super::spare_buffers::SpareBuffers;
use crate::request::handover::Handover;
use crate::request::memory_budget::requests::RequestBudget;
use crate::request::peer::Origin;
use crate::services::Services;
use crate::shard::calls::Mail;
use crate::shard::{Shard, ShardSys};
use crate::sys::Activity;
use crate::task_sync::{Signal, all_of};
use crate::transport::encrypted::{HandshakeError, HandshakeQueues};

/// Names a connection among those of its shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionNumber(u64);

/// The connections of one shard.
pub(crate) struct Connections<S: ShardSys> {
    pub(crate) shard: Rc<Shard<S>>,
    pub(crate) services: Rc<Services<S>>,
    /// [`adopt`] for [cold code](crate::node::ColdCode), which would get its own copy of all handlers by a direct call.
    pub(crate) adopt: fn(&Rc<Self>, Handover<S::Socket>),
    /// Bounds the memory of large requests while they are received and served.
    pub(crate) request_budget: RequestBudget,
    /// The same for the fetches of followers, while the other is full. Producers wait for them.
    pub(crate) follower_budget: RequestBudget,
    /// The same for the large frames of logins.
    pub(super) login_budget: RequestBudget,
    pub(super) spare_buffers: Rc<SpareBuffers>,
    pub(super) handshakes: HandshakeQueues,
    /// Decides which shard serves a connection.
    pub(crate) placement: Placement,
    /// The connections that this shard serves.
    serving: RefCell<BTreeMap<u64, Rc<ResponseQueue<S>>>>,
    /// The number of connections of each listener.
    by_listener: RefCell<Vec<usize>>,
    next_number: Cell<u64>,
    /// Raised whenever a connection ends.
    ended: Signal,
    /// `connections.max.idle.ms`, unless there is no limit.
    idle_ms_max: Option<u64>,
    /// The time of each connection's next idle check, with its number.
    next_checks: RefCell<BTreeSet<(Monotonic, u64)>>,
    /// The time of the next check for slow requests.
    slow_check_at: Cell<Monotonic>,
}

impl<S: ShardSys> Connections<S> {
    pub(crate) fn new(services: &Rc<Services<S>>) -> Rc<Self> {
        let Shard { sys, settings, .. } = &*services.shard;
        let may_move = settings.config.connections_move && !services.shard.is_control();
        let usual_bytes = if services.shard.is_control() { 0 } else { SPARE_BUFFER_BYTES_MAX };
        let spare_bytes_max = settings.machine.shard_pool_bytes(usual_bytes, sys.shards());
        Rc::new(Self {
            shard: Rc::clone(&services.shard),
            services: Rc::clone(services),
            adopt,
            request_budget: RequestBudget::new(settings.request_memory_bytes_max),
            follower_budget: RequestBudget::new(settings.request_memory_bytes_max / RESERVE_MEMORY_DIVISOR),
            login_budget: RequestBudget::new(LOGIN_MEMORY_BYTES_MAX),
            spare_buffers: Rc::new(SpareBuffers::new(spare_bytes_max)),
            handshakes: HandshakeQueues::default(),
            placement: Placement::new(sys.shard(), sys.shards(), may_move, sys.now()),
            serving: RefCell::default(),
            by_listener: RefCell::new(vec![0; settings.config.listeners.len()]),
            next_number: Cell::new(0),
            ended: Signal::default(),
            idle_ms_max: settings.connection_idle_ms_max(),
            next_checks: RefCell::default(),
            slow_check_at: Cell::new(Monotonic(0)),
        })
    }

    /// The budget in whose queue a request waits if it gets no memory at once.
    pub(super) fn budget_to_await(&self, api: Option<ApiKey>, may_follow: impl FnOnce() -> bool) -> &RequestBudget {
        if api == Some(ApiKey::Fetch) && may_follow() { &self.follower_budget } else { &self.request_budget }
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
        self.schedule_check(number, responses, now);
        ConnectionNumber(number)
    }

    /// Notes that a connection is no longer served.
    pub(crate) fn end(&self, listener: usize, ConnectionNumber(number): ConnectionNumber) {
        self.by_listener.borrow_mut()[listener] -= 1;
        if let Some(responses) = self.serving.borrow_mut().remove(&number) {
            self.next_checks.borrow_mut().remove(&(responses.liveness.check_at(), number));
        }
        self.ended.raise();
    }

    /// Runs on shard 0, and hands a connection from shard `from` to shard `to`. If `to` is at its connection limit, the
    /// connection goes back.
    pub(crate) fn connection_moves(self: &Rc<Self>, from: ShardId, to: ShardId, handover: Box<Handover<S::Socket>>) {
        let to = self.services.node().connection_counts.moved(from, to);
        if to == self.shard.sys.shard() {
            adopt(self, *handover);
        } else {
            self.shard.outbox.post(to, Mail::Adopt(handover));
        }
    }

    pub(crate) fn run_housekeeping(&self) {
        let now = self.shard.sys.now();
        self.close_idle(now);
        self.close_slow(now);
        self.spare_buffers.drop_unused(now);
    }

    /// Notifies the other shards when this one becomes busy or stops being busy.
    pub(crate) fn check_load(&self) {
        let now = self.shard.sys.now();
        let used_ns = || {
            let Activity { cpu_ns, spun_ns, .. } = self.shard.sys.activity();
            cpu_ns.saturating_sub(spun_ns)
        };
        let Some(is_busy) = self.placement.measure(now, used_ns) else { return };
        for other in self.shard.all_shards().filter(|other| *other != self.shard.sys.shard()) {
            self.shard.outbox.post(other, Mail::Busy(is_busy));
        }
    }

    /// Closes the connections whose certificates a key rotation has retired.
    pub(crate) async fn close_untrusted(&self) {
        let serving: Vec<Rc<ResponseQueue<S>>> = self.serving.borrow().values().cloned().collect();
        for responses in serving {
            let listener = self.shard.settings.tls.get(responses.listener);
            if listener.is_some_and(|listener| responses.transport.has_retired_key(listener)) {
                tracing::info!("connection closed: {}", HandshakeError::RetiredKey);
                responses.close();
            }
            self.shard.sys.pace().await;
        }
    }

    /// Closes the connections that have logged in by these passwords, and counts them. Those of followers stay, and so
    /// does the one that asks.
    pub(crate) async fn close_revoked(&self, user: &str, hashes: &[Hash], asker: Origin) -> [usize; 2] {
        let serving: Vec<Rc<ResponseQueue<S>>> = self.serving.borrow().values().cloned().collect();
        let [mut closed, mut followers] = [0; 2];
        for responses in serving {
            let peer = responses.peer.borrow().upgrade().filter(|peer| {
                let asks = (peer.origin.peer, peer.origin.port) == (asker.peer, asker.port);
                let has_password = peer.password().is_some_and(|(name, hash)| name == user && hashes.contains(&hash));
                has_password && !asks && !responses.is_closed()
            });
            match peer.map(|peer| peer.is_follower.get()) {
                Some(true) => followers += 1,
                Some(false) => {
                    responses.close();
                    closed += 1;
                }
                None => {}
            }
            self.shard.sys.pace_small_step().await;
        }
        [closed, followers]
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

    /// Schedules the next idle check for one idle period after `active_at`.
    fn schedule_check(&self, number: u64, responses: &ResponseQueue<S>, active_at: Monotonic) {
        if let Some(idle_ms_max) = self.idle_ms_max {
            let at = active_at.plus_ms(idle_ms_max);
            responses.liveness.set_check_at(at);
            self.next_checks.borrow_mut().insert((at, number));
        }
    }

    /// Closes the connections that have been idle for too long.
    pub(crate) fn close_idle(&self, now: Monotonic) {
        loop {
            let number = {
                let mut next = self.next_checks.borrow_mut();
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
                tracing::debug!("connection closed: nothing has happened on it for connections.max.idle.ms");
                responses.close();
            } else {
                self.schedule_check(number, &responses, active_at);
            }
        }
    }

    /// Closes the connections whose clients are too slow to hold the memory that others wait for.
    fn close_slow(&self, now: Monotonic) {
        let for_requests = self.request_budget.is_awaited() || self.follower_budget.is_awaited();
        let for_responses = self.shard.response_budget.pool().is_exceeded();
        if !(for_requests || for_responses) || now < self.slow_check_at.get() {
            return;
        }
        self.slow_check_at.set(now.plus_ms(FRAME_CHECK_INTERVAL_MS));
        let serving: Vec<Rc<ResponseQueue<S>>> = self.serving.borrow().values().cloned().collect();
        for responses in serving {
            if for_requests && responses.liveness.is_too_slow(now) {
                tracing::info!("connection closed: a large request came too slowly while others waited for its memory");
                responses.close();
            } else if for_responses && responses.liveness.reads_too_slowly(now) {
                tracing::warn!(
                    "connection closed: a large response was read too slowly while responses exceeded corelane.response.max.bytes"
                );
                responses.close();
            }
        }
    }
}
