//! Requests to the other brokers of a cluster, apart from those that fetch replicas.
//!
//! A shard has separate connections for each broker and each kind of request, with one request in flight on each.
//! [`peer_queue`](super::peer_queue) decides which requests are merged into one. A request fails if it is not sent
//! within [`PEER_TIMEOUT_MS`], or not answered within as much again. It fails at once when the controllers fence its
//! broker, because an unresponsive broker closes no connection.
//!
//! Each queued request has a transaction, a producer's batch or a share partition waiting for it, which bounds the
//! queues.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use corelane_core::base::{BrokerEpoch, Monotonic, NodeId};
use corelane_core::limits::{PEER_IDLE_MS_MAX, PEER_TIMEOUT_MS};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::{KafkaString, Request};

use super::access::NodeAccess;
use super::channel::{Channel, within};
use super::peer_queue::{PeerQueue, Replicas};
use crate::sys::{Class, Sys};
use crate::task_sync::{Either, Signal, Slot, first_of};

/// Host and port.
pub(crate) type Address = (KafkaString, u16);

/// A request of which several can be sent as one.
pub(crate) trait Merge: Request + Default + 'static {
    /// Adds the parts of another request. Returns false if their results could not be distinguished in the response. An
    /// empty request accepts any other.
    fn merge(&mut self, other: &Self) -> bool;
}

/// The response to a merged request, or its error. All senders share it, and each finds its own part.
pub(crate) type Answer<R> = Result<Rc<<R as Request>::Response>, Rc<PeerError>>;

/// The reason why a request to another broker got no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerError {
    #[error(transparent)]
    NoAddress(io::Error),
    #[error("{}:{}: earlier requests are not answered", address.0, address.1)]
    QueueTimeout { address: Address },
    #[error("{}:{}: {source}", address.0, address.1)]
    Io { address: Address, source: io::Error },
}

/// A request, and the slot for its answer.
type Queued<R> = (R, Rc<Slot<Answer<R>>>);

/// The route from a shard to another broker, according to the current metadata.
pub(crate) struct Route {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) broker_epoch: BrokerEpoch,
    pub(crate) address: Address,
    pub(crate) access: NodeAccess,
}

/// The connections of one shard for one kind of request.
pub(crate) struct Peers<S: Sys, R: Merge>(RefCell<BTreeMap<NodeId, Rc<Peer<S, R>>>>);

/// One registration of another broker.
struct Peer<S: Sys, R: Merge> {
    sys: S,
    broker_epoch: BrokerEpoch,
    address: Address,
    client_id: KafkaString,
    access: NodeAccess,
    queue: RefCell<PeerQueue<Queued<R>>>,
    /// A task is about to dispatch the queue.
    is_dispatch_due: Cell<bool>,
    /// Idle connections, each with the time of its last use. The most recent one is last.
    idle: RefCell<Vec<(Monotonic, Channel<S>)>>,
    /// Counts the requests that have failed.
    failures: Cell<u64>,
    /// The broker was fenced, or has registered again.
    is_gone: Cell<bool>,
    /// One for each request in flight, raised when the broker is gone.
    interrupts: RefCell<Vec<Rc<Signal>>>,
}

impl<S: Sys, R: Merge> Default for Peers<S, R> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

impl<S: Sys, R: Merge> Peers<S, R> {
    /// Sends a request to a broker. `replicas` are the brokers on which the response depends.
    ///
    /// # Errors
    /// The broker is unreachable, does not serve the request, or does not respond in time.
    pub(crate) async fn call(&self, sys: &S, route: Route, replicas: Replicas, request: R) -> Answer<R> {
        let peer = self.peer(sys, route);
        let answer = Rc::new(Slot::default());
        peer.queue.borrow_mut().push(replicas, sys.now(), (request, Rc::clone(&answer)));
        peer.dispatch_soon();
        answer.take().await
    }

    fn peer(&self, sys: &S, route: Route) -> Rc<Peer<S, R>> {
        let mut peers = self.0.borrow_mut();
        let peer = peers.entry(route.to).or_insert_with(|| {
            Rc::new(Peer {
                sys: sys.clone(),
                broker_epoch: route.broker_epoch,
                address: route.address,
                client_id: format!("broker-{}", route.from).into(),
                access: route.access,
                queue: RefCell::default(),
                is_dispatch_due: Cell::new(false),
                idle: RefCell::default(),
                failures: Cell::new(0),
                is_gone: Cell::new(false),
                interrupts: RefCell::default(),
            })
        });
        Rc::clone(peer)
    }

    /// Drops the connections and fails the requests to brokers that are fenced, or have registered again.
    pub(crate) fn metadata_changed(&self, image: &MetadataImage) {
        self.0.borrow_mut().retain(|id, peer| {
            let stays = image.broker(*id).is_some_and(|it| !it.fenced && it.broker_epoch == peer.broker_epoch);
            if !stays {
                peer.is_gone.set(true);
                peer.interrupts.borrow().iter().for_each(|interrupt| interrupt.raise());
            }
            stays
        });
    }
}

impl<S: Sys, R: Merge> Peer<S, R> {
    /// Dispatches the queue after the shard's other tasks have run, so that the verifications of one Produce are
    /// merged.
    fn dispatch_soon(self: &Rc<Self>) {
        if self.is_dispatch_due.replace(true) {
            return;
        }
        let this = Rc::clone(self);
        self.sys.spawn_as(Class::Light, "requests to a broker", async move {
            this.sys.yield_now().await;
            this.is_dispatch_due.set(false);
            this.dispatch();
        });
    }

    fn dispatch(self: &Rc<Self>) {
        let overdue = self.queue.borrow_mut().take_overdue(self.sys.now());
        for (_, answer) in overdue {
            answer.fill(Err(Rc::new(PeerError::QueueTimeout { address: self.address.clone() })));
        }
        loop {
            let mut merged = R::default();
            let next = self.queue.borrow_mut().next_batch(|(request, _)| merged.merge(request));
            let Some((replicas, batch)) = next else { return };
            let this = Rc::clone(self);
            self.sys.spawn_as(Class::Light, "request to a broker", async move {
                let answered = this.send(&merged).await.map(Rc::new).map_err(|error| this.failure(error));
                this.queue.borrow_mut().finished(&replicas);
                batch.into_iter().for_each(|(_, answer)| answer.fill(answered.clone()));
                this.dispatch_soon();
            });
        }
    }

    async fn send(&self, request: &R) -> io::Result<R::Response> {
        let gone = || io::Error::other("the broker is fenced, or has registered anew");
        if self.is_gone.get() {
            return Err(gone());
        }
        let interrupt = Rc::new(Signal::default());
        self.interrupts.borrow_mut().push(Rc::clone(&interrupt));
        let answered = first_of(within(&self.sys, PEER_TIMEOUT_MS, self.exchange(request)), interrupt.next()).await;
        self.interrupts.borrow_mut().retain(|other| !Rc::ptr_eq(other, &interrupt));
        match answered {
            // The leader of a partition knows a repeated marker by its newer connection. Besides, the cause of a
            // failure has probably broken the other connections too.
            Either::First(answered) => answered.inspect_err(|_| {
                self.failures.update(|count| count + 1);
                self.idle.borrow_mut().clear();
            }),
            Either::Second(()) => Err(gone()),
        }
    }

    /// A connection is kept only after an answer. Otherwise a late answer might come on it.
    async fn exchange(&self, request: &R) -> io::Result<R::Response> {
        let now = self.sys.now();
        let failures = self.failures.get();
        self.idle.borrow_mut().retain(|(since, _)| since.plus_ms(PEER_IDLE_MS_MAX) > now);
        let idle = self.idle.borrow_mut().pop();
        let mut channel = match idle {
            Some((_, channel)) => channel,
            None => {
                let (host, port) = &self.address;
                let mut channel = Channel::open(&self.sys, host, *port, self.client_id.clone(), &self.access).await?;
                channel.negotiate().await?;
                channel
            }
        };
        let response = channel.call(request).await?;
        if self.failures.get() == failures {
            self.idle.borrow_mut().push((self.sys.now(), channel));
        }
        Ok(response)
    }

    fn failure(&self, source: io::Error) -> Rc<PeerError> {
        Rc::new(PeerError::Io { address: self.address.clone(), source })
    }
}
