//! One client connection: reads requests, has them served, and sends the responses in order.
//!
//! Between two requests a connection may move to another shard: see [`placement`].

mod in_progress;
mod large;
pub(crate) mod liveness;
mod login;
pub(crate) mod placement;
mod read_ahead;
mod requests;
pub(crate) mod responses;
pub(crate) mod table;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::BytesMut;
use corelane_core::base::{Monotonic, ShardId};
use corelane_core::security::Principal;
use corelane_core::telemetry::ClientSoftware;

use self::login::{Login, LoginSession};
use self::placement::{Handover, ShardAffinity};
use self::requests::RequestReader;
use self::responses::ResponseQueue;
use crate::shard::calls::{Mail, Origin};
use crate::shard::notices::SubscriptionId;
use crate::shard::topology::CONTROLLER_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::transport::Transport;

/// The reason why this shard no longer serves a connection.
enum End<S: ShardSys> {
    /// The client closed it, or it broke.
    Client,
    /// The broker closes it; the text is the reason for the log.
    Broker(String),
    /// Another shard goes on with it.
    Moves(ShardId, Box<Handover<S::Socket>>),
}

/// The client of a connection.
pub(crate) struct Peer {
    pub(crate) origin: Origin,
    principal: Arc<Principal>,
    software: RefCell<ClientSoftware>,
    /// Its login, if it has logged in by SASL.
    login: Cell<Option<LoginSession>>,
    has_ended: Cell<bool>,
    /// Tasks that wait for the end, by number. There are at most as many as requests in progress.
    waiting: RefCell<BTreeMap<u64, Waker>>,
    next: Cell<u64>,
    /// The shards that its requests ask.
    pub(crate) affinity: ShardAffinity,
    /// The fetch session that it used last; 0 is none.
    pub(crate) fetch_session: Cell<i32>,
    /// The subscription that its last fetch has left.
    pub(crate) subscription: Cell<Option<SubscriptionId>>,
    /// Until when nothing is read from it, because it is over a quota.
    muted_until: Cell<Option<Monotonic>>,
}

impl Peer {
    fn new(origin: Origin, principal: Arc<Principal>, login: Option<LoginSession>) -> Self {
        Self {
            origin,
            principal,
            software: RefCell::default(),
            login: Cell::new(login),
            has_ended: Cell::new(false),
            waiting: RefCell::default(),
            next: Cell::new(0),
            affinity: ShardAffinity::default(),
            fetch_session: Cell::new(0),
            subscription: Cell::new(None),
            muted_until: Cell::new(None),
        }
    }

    /// As whom the client acts.
    pub(crate) fn principal(&self) -> Arc<Principal> {
        Arc::clone(&self.principal)
    }

    /// What the client has said of its software.
    pub(crate) fn software(&self) -> ClientSoftware {
        self.software.borrow().clone()
    }

    pub(crate) fn set_software(&self, software: ClientSoftware) {
        self.software.replace(software);
    }

    /// Has the connection not be read for a while.
    pub(crate) fn mute(&self, now: Monotonic, wait_ms: u64) {
        if wait_ms > 0 {
            self.muted_until.set(self.muted_until.get().max(Some(now.plus_ms(wait_ms))));
        }
    }

    /// Whether the client has closed the connection, or at least its sending side.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.get()
    }

    /// Resolves when the client does so.
    pub(crate) fn ended(&self) -> PeerEnds<'_> {
        let number = self.next.replace(self.next.get() + 1);
        PeerEnds { peer: self, number }
    }

    fn end(&self) {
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

/// Serves a connection that shard 0 hands to this shard, until it ends or moves on.
pub(crate) fn adopt<S: ShardSys>(shard: &Rc<Shard<S>>, handover: Handover<S::Socket>) {
    let this = Rc::clone(shard);
    shard.sys.spawn("connection", async move {
        let Handover { socket, origin, principal, software, login, received, received_at, session } = handover;
        let mut moves = None;
        match Transport::adopt(&this.sys, socket) {
            Ok(transport) => {
                let transport = Rc::new(transport);
                let responses = ResponseQueue::new(&this, &transport);
                let number = this.connections.begin(origin.listener, &responses, this.sys.now());
                if let Some(session) = session {
                    this.sessions.borrow_mut().adopt(session, this.sys.now());
                }
                if !this.stopping.get() {
                    let greeted = match begin_tls(&this, &transport, origin, principal).await {
                        Ok(principal) => {
                            let peer = Rc::new(Peer::new(origin, principal, login));
                            peer.set_software(software);
                            log_in(&this, &transport, &responses, peer, received).await
                        }
                        Err(end) => Err(end),
                    };
                    match greeted {
                        Ok((peer, received)) => {
                            let requests =
                                RequestReader::new(&this, &transport, &responses, &peer, received, received_at);
                            moves = serve(requests).await;
                        }
                        Err(end) => finish(&responses, end).await,
                    }
                }
                this.connections.end(origin.listener, number);
            }
            Err(error) => tracing::warn!(%error, "connection could not be taken over"),
        }
        match moves {
            Some((to, handover)) if this.sys.shard() == CONTROLLER_SHARD => {
                this.connection_moves(CONTROLLER_SHARD, to, handover);
            }
            Some((to, handover)) => this.outbox.post(CONTROLLER_SHARD, Mail::Moves(to, handover)),
            None if this.sys.shard() == CONTROLLER_SHARD => this.connection_ended(CONTROLLER_SHARD, origin),
            None => this.outbox.post(CONTROLLER_SHARD, Mail::Ended(origin)),
        }
    });
}

/// Has the client begin TLS if its listener wants that. Gives as whom it acts.
async fn begin_tls<S: ShardSys>(
    shard: &Shard<S>,
    transport: &Transport<S>,
    origin: Origin,
    principal: Arc<Principal>,
) -> Result<Arc<Principal>, End<S>> {
    match shard.catalog().tls.get(origin.listener) {
        Some(listener) if !transport.has_tls() => {
            Box::pin(transport.begin_tls(listener)).await.map(Arc::new).map_err(End::Broker)
        }
        _ => Ok(principal),
    }
}

/// Has the client log in if its listener wants that and it has not done so. Gives the client as whom it now acts, and the
/// bytes that have come after the login.
async fn log_in<S: ShardSys>(
    shard: &Rc<Shard<S>>,
    transport: &Transport<S>,
    responses: &Rc<ResponseQueue<S>>,
    peer: Rc<Peer>,
    mut received: BytesMut,
) -> Result<(Rc<Peer>, BytesMut), End<S>> {
    let sasl = match shard.settings.config.sasl(peer.origin.listener) {
        Some(sasl) if peer.login.get().is_none() => sasl,
        _ => return Ok((peer, received)),
    };
    // The future is large, and most connections do without it.
    let login = Login { shard, transport, responses, peer: &peer, sasl, memory: RefCell::default() };
    let (principal, session) = Box::pin(login.run(&mut received)).await?;
    let client = Peer::new(peer.origin, Arc::new(principal), Some(session));
    client.set_software(peer.software());
    Ok((Rc::new(client), received))
}

/// Serves a connection until it ends. Gives the shard that it moves to, if it does not end.
async fn serve<S: ShardSys>(requests: RequestReader<'_, S>) -> Option<(ShardId, Box<Handover<S::Socket>>)> {
    let RequestReader { shard, responses, peer, .. } = requests;
    let end = requests.run().await;
    peer.subscription.take().inspect(|id| shard.abandon_subscription(*id));
    if let End::Moves(to, handover) = end {
        responses.leave();
        return Some((to, handover));
    }
    // Long polls are answered now. The client may have closed only its sending side, and still listen.
    peer.end();
    finish(responses, end).await;
    None
}

/// Closes a connection once its requests are answered.
async fn finish<S: ShardSys>(responses: &ResponseQueue<S>, end: End<S>) {
    // Responses that the reader has queued have no task that sends them.
    responses.flush().await;
    // Requests in progress run to their end, so that their effects are complete, even if the client gets no responses.
    responses.all_sent().await;
    responses.close();
    if let End::Broker(why) = end {
        tracing::info!(%why, "connection closed");
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[test]
    fn the_end_wakes_tasks_that_wait_for_it_and_dropped_ones_are_forgotten() {
        let origin = Origin { listener: 0, peer: std::net::IpAddr::from([127, 0, 0, 1]), port: 1 };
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
