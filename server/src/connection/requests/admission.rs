//! Decides when a request may begin, and whether it is serial or pipelined.
//!
//! A request waits for a turn of the shard, for the end of a pause of the node, and for capacity. Each wait first
//! writes the deferred appends of the connection, because no other task would.

use std::cell::RefCell;

use corelane_core::protocol::ApiKey;

use super::RequestReader;
use crate::connection::End;
use crate::connection::large::wait_for_memory;
use crate::connection::login::Login;
use crate::request::memory_budget::requests::RequestMemory;
use crate::request::response::Response;
use crate::request::{Postponed, Request};
use crate::shard::ShardSys;
use crate::task_sync::{Either, first_of};

/// The way in which an admitted request is served.
pub(super) enum Mode {
    /// The next request waits until this one has its response.
    Serial,
    /// The next request may begin while this one is in progress.
    Pipelined,
}

/// The condition that a request puts on the earlier responses of its connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Earlier {
    MustBeSent,
    MayBePending,
}

impl<S: ShardSys> RequestReader<'_, S> {
    /// Sets the class of the next request, and waits for a turn if that class has spent its CPU time.
    pub(super) async fn wait_for_turn(&mut self, api: Option<ApiKey>) {
        let sys = &self.shard.sys;
        // Votes and heartbeats stay light. The control thread paces its other requests itself.
        if !self.shard.is_control() {
            sys.scheduler().charge(sys.recent());
            self.usage.classify(&self.peer.flow, sys.recent());
        }
        // WriteTxnMarkers waits in its handler instead, where a retry of it cannot overtake it.
        if sys.is_budget_spent() && api != Some(ApiKey::WriteTxnMarkers) {
            self.write_deferred().await;
            // Order: do not flush responses here. A send may block, and the producer's new connection would overtake.
            self.waiting_writes.hold(self.received_at, sys.scheduler().turn_if(true)).await;
            self.now = sys.now();
        }
    }

    /// Whether the request begins a re-authentication. Fails if it has arrived after the end of the SASL session.
    pub(super) fn renews_session(&self, key: ApiKey) -> Result<bool, End<S>> {
        match self.peer.login.get() {
            Some(session) if key == ApiKey::SaslHandshake && session.is_renewable(self.now) => Ok(true),
            Some(session) if key != ApiKey::SaslHandshake && session.has_ended(self.received_at) => {
                Err(End::Broker("the client did not re-authenticate in time".to_owned()))
            }
            _ => Ok(false),
        }
    }

    /// Re-authenticates the client (KIP-368), after all its earlier requests are answered.
    pub(super) async fn reauthenticate(&mut self, handshake: Request) -> Result<(), End<S>> {
        let Self { shard, transport, responses, peer, .. } = *self;
        self.wait_for_capacity(Earlier::MustBeSent).await;
        let sasl = shard.settings.config.sasl(peer.origin.listener).expect("a session begins on a listener with SASL");
        let login = Login {
            shard,
            connections: self.connections,
            transport,
            responses,
            peer,
            sasl,
            memory: RefCell::default(),
            progress: Default::default(),
        };
        peer.login.set(Some(login.renew(handshake, &mut self.buffer).await?));
        self.now = shard.sys.now();
        self.received_at = self.now;
        Ok(())
    }

    /// Waits until the request may begin. The connection may close meanwhile.
    pub(super) async fn admit(&mut self, request: &Request) -> Result<Mode, End<S>> {
        let Self { shard, connections, responses, .. } = *self;
        let pause = &connections.services.failover.pause;
        if pause.is_closed(shard, self.now) && !shard.is_control() && request.key != ApiKey::ApiVersions {
            self.write_deferred().await;
            responses.flush().await;
            Box::pin(pause.opened(shard)).await;
            self.has_waited_through_pause = true;
            self.now = shard.sys.now();
            shard.node().change_order.note_absence(self.now);
        }
        // The client may have committed later offsets elsewhere, and this node may coordinate its group again by now.
        if request.key == ApiKey::OffsetCommit && self.has_waited_through_pause {
            return Err(End::Broker("its OffsetCommit may have waited through a pause of this node".to_owned()));
        }
        // A producer that has reconnected must not overtake the requests of its old connection.
        if request.key == ApiKey::Produce && !std::mem::replace(&mut self.has_produced, true) {
            let waiting = self.waiting_writes;
            waiting.hold(self.received_at, waiting.until_none_before(self.received_at)).await;
        }
        // A client with a quota gets no pipelining: nothing more is read until its throttle time is known.
        let is_pipelined = matches!(request.key, ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch)
            && !connections.services.quotas.is_limited(request);
        // A ShareFetch waits for earlier requests. The socket is read during its long poll, so that nothing is
        // acquired for a client that is gone.
        let may_overlap = is_pipelined && request.key != ApiKey::ShareFetch;
        if !may_overlap || !responses.has_capacity() || !shard.outbox.has_capacity() {
            self.wait_for_capacity(if may_overlap { Earlier::MayBePending } else { Earlier::MustBeSent }).await;
        }
        Ok(if is_pipelined { Mode::Pipelined } else { Mode::Serial })
    }

    /// Waits until the response queue and the rings to other shards have room for one more request.
    pub(super) async fn wait_for_capacity(&mut self, earlier: Earlier) {
        let Self { shard, responses, .. } = *self;
        self.write_deferred().await;
        // Ready responses are sent first, because there may be no other task to free capacity.
        responses.flush().await;
        if earlier == Earlier::MustBeSent {
            responses.all_sent().await;
        }
        responses.wait_for_capacity().await;
        // The requests of the control thread need no shard, so a full ring must not hold them.
        if !shard.is_control() {
            shard.outbox.wait_for_capacity().await;
        }
        self.now = shard.sys.now();
    }

    /// Waits until the client's throttle time has passed. Returns whether the connection is still open.
    pub(super) async fn wait_while_muted(&mut self) -> bool {
        let Self { shard, responses, peer, .. } = *self;
        self.write_deferred().await;
        responses.flush().await;
        // A request in progress may extend the throttle time.
        while let Some(until) = peer.muted_until.get().filter(|until| *until > shard.sys.now()) {
            if let Either::First(()) = first_of(responses.until_closed(), shard.sys.sleep_until(until)).await {
                return false;
            }
        }
        peer.muted_until.set(None);
        self.now = shard.sys.now();
        true
    }

    /// Waits for the memory that a postponed request needs. The error is the response to send if it never gets it.
    pub(super) async fn grant_memory(
        &mut self,
        postponed: Box<Postponed>,
        memory: &mut Vec<RequestMemory>,
    ) -> Result<Request, Response<S::File>> {
        let Self { shard, connections, responses, .. } = *self;
        let bytes = postponed.bytes;
        let api = postponed.request.key;
        if bytes > shard.settings.request_bytes_max() {
            return Err(postponed.refuse());
        }
        let more = match memory
            .iter()
            .find_map(RequestMemory::more)
            .or_else(|| connections.request_budget.take(bytes, false))
            .or_else(|| (api != ApiKey::Produce).then(|| connections.request_budget.take_reserved(bytes))?)
        {
            Some(more) => more,
            None => {
                // The requests that wait for this one may hold the memory.
                postponed.request.unposted.set(None);
                self.write_deferred().await;
                responses.flush().await;
                self.peer.has_awaited_memory.set(true);
                // The replica id is not decoded yet, so the client's rights decide whether it counts as a follower.
                let may_follow = || connections.services.security.access(&postponed.request).may_follow();
                let budget = connections.budget_to_await(Some(api), may_follow);
                wait_for_memory(shard, budget, responses, bytes).await.ok_or(Response::Close)?
            }
        };
        memory.push(more);
        postponed.request.release_early(memory);
        Ok(postponed.granted())
    }
}
