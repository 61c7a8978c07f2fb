//! One client connection: reads requests, has them served, and sends the responses in order.
//!
//! Between two requests a connection may move to another shard: see [`placement`].

mod account;
mod changes;
mod frames;
mod in_progress;
mod large;
pub(crate) mod liveness;
mod login;
pub(crate) mod placement;
mod read_ahead;
mod requests;
pub(crate) mod responses;
mod spare_buffers;
pub(crate) mod table;
mod usage;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::BytesMut;
use corelane_core::base::ShardId;
use corelane_core::security::Principal;

use self::account::Account;
use self::login::Login;
use self::requests::RequestReader;
use self::responses::ResponseQueue;
use self::table::Connections;
use crate::request::handover::Handover;
use crate::request::peer::{Origin, Peer};
use crate::shard::calls::Mail;
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::sys::{Class, Flow};
use crate::transport::Transport;
use crate::transport::encrypted::HandshakeError;

/// The reason why this shard no longer serves a connection.
enum End<S: ShardSys> {
    /// The client closed it, or it broke.
    Client,
    /// The broker closes it; the text is the reason for the log.
    Broker(String),
    /// Another shard goes on with it.
    Moves(ShardId, Box<Handover<S::Socket>>),
}

/// Serves a connection on this thread, until it ends or moves on.
pub(crate) fn adopt<S: ShardSys>(connections: &Rc<Connections<S>>, handover: Handover<S::Socket>) {
    let this = Rc::clone(connections);
    // Until it has logged in, a client gets only a share of a shard.
    let flow = Flow::new(if this.shard.is_control() { Class::Light } else { Class::Background });
    let task = async move {
        let Handover {
            socket,
            origin,
            principal,
            software,
            login,
            received,
            received_at,
            informed_at,
            in_flight,
            session,
            mut share_sessions,
        } = handover;
        let scheduler = this.shard.sys.scheduler();
        let account = Account::new(&this.shard.counters.time_use, scheduler.flow(), origin.peer);
        let mut moves = None;
        match Transport::adopt(&this.shard.sys, socket) {
            Ok(transport) => {
                let transport = Rc::new(transport);
                let responses = ResponseQueue::new(&this.shard, &transport, origin.listener);
                let number = this.begin(origin.listener, &responses, this.shard.sys.now());
                if let Some(session) = session {
                    this.services.fetches.sessions.borrow_mut().adopt(session, this.shard.sys.now());
                }
                if !this.shard.stopping.get() {
                    let greeted = match begin_tls(&this, &transport, origin, principal).await {
                        Ok(principal) => {
                            let peer = Rc::new(Peer::new(origin, principal, login).in_flow(scheduler.flow()));
                            peer.set_software(software);
                            peer.informed_at.set(informed_at);
                            peer.in_flight.replace(in_flight);
                            log_in(&this, &transport, &responses, peer, received).await
                        }
                        Err(end) => Err(end),
                    };
                    match greeted {
                        Ok((peer, _)) if is_revoked(&this.shard, &peer) => {
                            finish(&responses, End::Broker("its password was removed".to_owned())).await;
                        }
                        Ok((peer, received)) => {
                            responses.peer.replace(Rc::downgrade(&peer));
                            peer.share_sessions.replace(share_sessions);
                            let requests = RequestReader::new(
                                &this,
                                &transport,
                                &responses,
                                &peer,
                                &account,
                                received,
                                received_at,
                            );
                            moves = serve(requests).await;
                            share_sessions = peer.share_sessions.take();
                        }
                        Err(end) => finish(&responses, end).await,
                    }
                }
                this.end(origin.listener, number);
            }
            Err(error) => tracing::warn!(%error, "connection could not be taken over"),
        }
        this.services.shares.close_sessions(share_sessions).await;
        scheduler.charge(this.shard.sys.recent());
        account.book();
        match moves {
            Some((to, handover)) if this.shard.sys.shard() == FIRST_SHARD => {
                this.connection_moves(FIRST_SHARD, to, handover);
            }
            Some((to, handover)) => this.shard.outbox.post(FIRST_SHARD, Mail::Moves(to, handover)),
            None if this.shard.is_control() => this.services.control().connection_quotas.connection_left(origin),
            None if this.shard.sys.shard() == FIRST_SHARD => this.services.node().connection_ended(FIRST_SHARD, origin),
            None => this.shard.outbox.post(FIRST_SHARD, Mail::Ended(origin)),
        }
    };
    let sys = &connections.shard.sys;
    sys.with_flow(&flow, || sys.spawn("connection", task));
}

/// Performs the TLS handshake if the listener requires it. Returns the client's principal.
async fn begin_tls<S: ShardSys>(
    Connections { shard, handshakes, .. }: &Connections<S>,
    transport: &Transport<S>,
    origin: Origin,
    principal: Arc<Principal>,
) -> Result<Arc<Principal>, End<S>> {
    let Some(listener) = shard.settings.tls.get(origin.listener) else { return Ok(principal) };
    let principal = match transport.has_tls() {
        true => Ok(principal),
        false => Box::pin(transport.begin_tls(listener, handshakes)).await.map(Arc::new),
    };
    // A rotation may have ended during the handshake, or while the connection moved here.
    let principal = if transport.has_retired_key(listener) { Err(HandshakeError::RetiredKey) } else { principal };
    principal.map_err(|error| End::Broker(error.to_string()))
}

/// Performs the SASL login if the listener requires it and it has not happened yet. Returns the authenticated client,
/// and the bytes that arrived after the login.
async fn log_in<S: ShardSys>(
    connections: &Connections<S>,
    transport: &Transport<S>,
    responses: &Rc<ResponseQueue<S>>,
    peer: Rc<Peer>,
    mut received: BytesMut,
) -> Result<(Rc<Peer>, BytesMut), End<S>> {
    let shard = &*connections.shard;
    let sasl = match shard.settings.config.sasl(peer.origin.listener) {
        Some(sasl) if peer.login.get().is_none() => sasl,
        _ => return Ok((peer, received)),
    };
    // The future is large, and most connections do without it.
    let login = Login {
        shard,
        connections,
        transport,
        responses,
        peer: &peer,
        sasl,
        memory: RefCell::default(),
        progress: Default::default(),
    };
    let (principal, session) = Box::pin(login.run(&mut received)).await?;
    let client = Peer::new(peer.origin, Arc::new(principal), Some(session)).in_flow(Rc::clone(&peer.flow));
    client.set_software(peer.software());
    client.informed_at.set(peer.informed_at.get());
    Ok((Rc::new(client), received))
}

/// Whether `users remove --disconnect` has missed this connection during its login or a move.
fn is_revoked<S: ShardSys>(shard: &Shard<S>, peer: &Peer) -> bool {
    peer.password().filter(|_| !shard.is_control()).is_some_and(|(user, hash)| {
        shard.newest_catalog().image.scram_credential(user, hash).is_none()
            && shard.node().revoked_logins.contains(user, hash, shard.sys.now())
    })
}

/// Serves a connection until it ends or moves. Returns the destination of a move.
async fn serve<S: ShardSys>(requests: RequestReader<'_, S>) -> Option<(ShardId, Box<Handover<S::Socket>>)> {
    let RequestReader { connections, responses, peer, .. } = requests;
    let end = requests.run().await;
    peer.subscription.take().inspect(|id| connections.services.fetches.abandon_subscription(*id));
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
