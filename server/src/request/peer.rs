//! The client of a connection, as its requests see it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use corelane_coordinators::share::session::Sessions;
use corelane_core::base::{Monotonic, ShardId};
use corelane_core::limits::{LOGIN_RENEWAL_MS_MIN, MOVE_AFTER_REQUESTS};
use corelane_core::log::producers::in_flight::InFlightBatches;
use corelane_core::security::Principal;
use corelane_core::security::sasl::{Hash, Mechanism};
use corelane_core::telemetry::ClientSoftware;

use crate::sys::{Class, Flow};
use crate::transport::order::SendTime;

/// The listener and the client address of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// The index of the listener that accepted it. Responses name the addresses of that listener.
    pub listener: usize,
    /// Address of the client.
    pub peer: IpAddr,
    /// Port of the client.
    pub port: u16,
    /// When it was accepted.
    pub opened_at: Monotonic,
}

/// The client of a connection.
pub(crate) struct Peer {
    pub(crate) origin: Origin,
    principal: Arc<Principal>,
    software: RefCell<ClientSoftware>,
    /// Its login, if it has logged in by SASL.
    pub(crate) login: Cell<Option<LoginSession>>,
    has_ended: Cell<bool>,
    /// Tasks that wait for the end, by number. There are at most as many as requests in progress.
    waiting: RefCell<BTreeMap<u64, Waker>>,
    next: Cell<u64>,
    /// The shards that own the partitions of its requests.
    pub(crate) affinity: ShardAffinity,
    /// The share sessions that it has opened. They end with the connection.
    pub(crate) share_sessions: RefCell<Sessions>,
    /// It has fetched as a follower, and had the right to.
    pub(crate) is_follower: Cell<bool>,
    /// It has described a group since its last reset, as tools do before each, and consumers do not.
    pub(crate) has_described_groups: Cell<bool>,
    /// A request has found the pool full since the last fetch began.
    pub(crate) has_awaited_memory: Cell<bool>,
    /// Its request may wait for the last transaction's markers. The connection polls the handler after clearing this.
    pub(crate) may_wait_for_markers: Cell<bool>,
    /// The fetch session that it used last; 0 is none.
    pub(crate) fetch_session: Cell<i32>,
    /// The subscription that its last fetch has left.
    pub(crate) subscription: Cell<Option<SubscriptionId>>,
    /// The end of its throttle time. Nothing is read from the connection until then.
    pub(crate) muted_until: Cell<Option<Monotonic>>,
    /// The client needs no [forced refresh](crate::failover::clients) for a broker that was lost before this time.
    pub(crate) informed_at: Cell<Monotonic>,
    pub(crate) in_flight: RefCell<InFlightBatches>,
    /// Its tasks on this shard. A handler that finds its request large makes them heavy until the next request.
    pub(crate) flow: Rc<Flow>,
    /// A Produce has not posted its batches yet, or a fetch its changes, so no later request may begin.
    pub(crate) blocks_next_request: Cell<bool>,
    /// The arrival of its newest request.
    pub(crate) received_at: Cell<Monotonic>,
    /// When a response was last ready, with no further request at hand.
    pub(crate) answered_at: Cell<Monotonic>,
    /// When a request last began to wait for the close of the connection.
    pub(crate) close_awaited_at: Cell<Monotonic>,
    /// It has sent a request that has a [subject](crate::api::subject).
    pub(crate) has_changed_state: Cell<bool>,
    /// A request has waited for the changes that other connections had received before.
    pub(super) is_in_order: Cell<bool>,
}

impl Peer {
    pub(crate) fn new(origin: Origin, principal: Arc<Principal>, login: Option<LoginSession>) -> Self {
        Self {
            origin,
            principal,
            software: RefCell::default(),
            login: Cell::new(login),
            has_ended: Cell::new(false),
            waiting: RefCell::default(),
            next: Cell::new(0),
            affinity: ShardAffinity::default(),
            share_sessions: RefCell::default(),
            is_follower: Cell::new(false),
            has_described_groups: Cell::new(false),
            has_awaited_memory: Cell::new(false),
            may_wait_for_markers: Cell::new(false),
            fetch_session: Cell::new(0),
            subscription: Cell::new(None),
            muted_until: Cell::new(None),
            informed_at: Cell::default(),
            in_flight: RefCell::default(),
            flow: Flow::new(Class::Light),
            blocks_next_request: Cell::new(false),
            received_at: Cell::default(),
            answered_at: Cell::new(origin.opened_at),
            close_awaited_at: Cell::default(),
            has_changed_state: Cell::new(false),
            is_in_order: Cell::new(false),
        }
    }

    pub(crate) fn in_flow(self, flow: Rc<Flow>) -> Self {
        Self { flow, ..self }
    }

    pub(crate) fn principal(&self) -> Arc<Principal> {
        Arc::clone(&self.principal)
    }

    /// The user and the hash of the SCRAM password by which it has logged in.
    pub(crate) fn password(&self) -> Option<(&str, Hash)> {
        match self.login.get()?.mechanism {
            Mechanism::Scram(hash) if !self.principal.is_by_token => Some((&self.principal.name, hash)),
            _ => None,
        }
    }

    /// The client's software name and version, from ApiVersions.
    pub(crate) fn software(&self) -> ClientSoftware {
        self.software.borrow().clone()
    }

    pub(crate) fn set_software(&self, software: ClientSoftware) {
        self.software.replace(software);
    }

    /// When the request in progress may have been sent.
    pub(crate) fn send_time(&self) -> SendTime {
        SendTime { opened_at: self.origin.opened_at, sent_after: self.answered_at.get() }
    }

    /// Suspends reading from the connection for at least `wait_ms`.
    pub(crate) fn mute(&self, now: Monotonic, wait_ms: u64) {
        if wait_ms > 0 {
            self.muted_until.set(self.muted_until.get().max(Some(now.plus_ms(wait_ms))));
        }
    }

    /// Whether the client has closed the connection, or at least its sending side.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.get()
    }

    /// Resolves when the client closes the connection or its sending side.
    pub(crate) fn ended(&self) -> PeerEnds<'_> {
        let number = self.next.replace(self.next.get() + 1);
        PeerEnds { peer: self, number }
    }

    pub(crate) fn end(&self) {
        self.has_ended.set(true);
        self.waiting.take().into_values().for_each(Waker::wake);
    }
}

/// Future of [`Peer::ended`].
pub(crate) struct PeerEnds<'a> {
    peer: &'a Peer,
    number: u64,
}

impl Future for PeerEnds<'_> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.peer.has_ended() {
            return Poll::Ready(());
        }
        self.peer.waiting.borrow_mut().insert(self.number, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for PeerEnds<'_> {
    fn drop(&mut self) {
        self.peer.waiting.borrow_mut().remove(&self.number);
    }
}

/// The SASL session of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoginSession {
    pub(crate) mechanism: Mechanism,
    /// The deadline for re-authentication, if there is one.
    pub(crate) ends_at: Option<Monotonic>,
    /// The start of the last re-authentication.
    pub(crate) renewed_at: Option<Monotonic>,
}

impl LoginSession {
    /// Whether the client may re-authenticate now. As in Kafka, there is a minimum interval.
    pub(crate) fn is_renewable(&self, now: Monotonic) -> bool {
        let is_early = |at: Monotonic| now < at.plus_ms(LOGIN_RENEWAL_MS_MIN);
        self.ends_at.is_some() && !self.renewed_at.is_some_and(is_early)
    }

    /// Whether the session had expired at `at`.
    pub(crate) fn has_ended(&self, at: Monotonic) -> bool {
        self.ends_at.is_some_and(|ends_at| at > ends_at)
    }
}

/// The shard whose partitions a connection asks for.
#[derive(Default)]
pub(crate) struct ShardAffinity {
    /// A shard, and how many requests in a row needed that shard alone.
    only: Cell<Option<(ShardId, u32)>>,
}

impl ShardAffinity {
    /// Notes the shards that own the partitions of one request.
    pub(crate) fn note(&self, owners: impl IntoIterator<Item = ShardId>) {
        let mut owners = owners.into_iter();
        let Some(first) = owners.next() else { return };
        self.only.set(match (owners.next(), self.only.get()) {
            (Some(_), _) => None,
            (None, Some((only, times))) if only == first => Some((only, times.saturating_add(1))),
            (None, _) => Some((first, 1)),
        });
    }

    /// The shard that the connection should move to.
    pub(crate) fn destination(&self) -> Option<ShardId> {
        self.only.get().filter(|(_, times)| *times >= MOVE_AFTER_REQUESTS).map(|(only, _)| only)
    }
}

/// Names a subscription among those of the reader's shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SubscriptionId(pub(crate) u64);

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[test]
    fn the_end_wakes_tasks_that_wait_for_it_and_dropped_ones_are_forgotten() {
        let origin =
            Origin { listener: 0, peer: std::net::IpAddr::from([127, 0, 0, 1]), port: 1, opened_at: Monotonic(0) };
        let peer = Peer::new(origin, Arc::new(Principal::anonymous()), None);
        let mut context = Context::from_waker(Waker::noop());
        let mut waits = pin!(peer.ended());
        assert!(waits.as_mut().poll(&mut context).is_pending());
        for _ in 0..10 {
            assert!(pin!(peer.ended()).poll(&mut context).is_pending());
        }
        assert_eq!(peer.waiting.borrow().len(), 1);
        peer.end();
        assert!(waits.as_mut().poll(&mut context).is_ready());
        assert!(pin!(peer.ended()).poll(&mut context).is_ready());
    }
}
