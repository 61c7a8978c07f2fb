//! Reads the requests of a connection and begins to serve each.
//!
//! Only Produce and Fetch overlap. Any other request waits until all earlier ones are answered, and later ones wait for
//! it: Kafka serves one request at a time, and clients may rely on that. Overlapping requests begin in the order of
//! their arrival. Each handler is polled before the next frame is read. A Produce is polled until it has put its
//! batches into the queues of their partitions, or into the rings that lead to the owners. A Fetch is polled until it
//! has changed its session.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use corelane_core::base::{Monotonic, ShardId};
use corelane_core::limits::{
    EXACT_RECEIVE_BYTES_MIN, LIGHT_BYTES_MAX, MEMORY_CHECK_INTERVAL_MS, SHARED_WAKE_UP_REQUEST_BYTES_MAX,
};
use corelane_core::protocol::ApiKey;
use corelane_core::protocol::wire::{Frame, next_frame};

use super::End;
use super::account::Account;
use super::changes;
use super::in_progress::InProgress;
use super::large::{LargeRequest, Step, api_of, wait_for_memory};
use super::login::Login;
use super::read_ahead::ReadAhead;
use super::responses::ResponseQueue;
use super::table::Connections;
use super::usage::Usage;
use crate::api;
use crate::api::transactions::may_wait_for_markers;
use crate::counters::latency::Stage;
use crate::request::handover::Handover;
use crate::request::memory_budget::requests::RequestMemory;
use crate::request::peer::Peer;
use crate::request::response::{Response, Serving};
use crate::request::waiting_writes::WaitingWrites;
use crate::request::{Postponed, Request};
use crate::shard::{Shard, ShardSys};
use crate::sys::Class;
use crate::task_sync::{Either, LocalBoxFuture, first_of};
use crate::transport::{Released, Transport};

/// Reads the requests of one connection.
pub(super) struct RequestReader<'a, S: ShardSys> {
    shard: &'a Shard<S>,
    pub(super) connections: &'a Connections<S>,
    transport: &'a Rc<Transport<S>>,
    pub(super) responses: &'a Rc<ResponseQueue<S>>,
    pub(super) peer: &'a Rc<Peer>,
    account: &'a Account<'a>,
    waiting_writes: &'a Rc<WaitingWrites>,
    /// Received bytes of requests that have not begun.
    buffer: BytesMut,
    /// When the last of them came.
    received_at: Monotonic,
    /// A request has waited after a pause of this node. Those behind it in the socket may be as old.
    was_held: bool,
    has_produced: bool,
    usage: Usage,
    large: LargeRequest,
    read_ahead: ReadAhead,
    /// The next receive, if it began during a watched request. A receive cannot be cancelled.
    begun_receive: Option<LocalBoxFuture<'a, (io::Result<usize>, BytesMut)>>,
    /// Requests whose appends the write batcher has deferred. It is empty whenever the reader has to wait.
    deferred: Vec<InProgress<S>>,
    /// The last reading of the clock.
    now: Monotonic,
}

/// A complete frame.
struct ReceivedFrame {
    frame: Bytes,
    /// The memory that it holds if it is a large one.
    memory: Vec<RequestMemory>,
    /// Whether at least a part of the next request has arrived too.
    is_more_at_hand: bool,
}

impl<'a, S: ShardSys> RequestReader<'a, S> {
    /// `received` has the bytes of the next requests that came while another shard served the connection.
    pub(super) fn new(
        connections: &'a Connections<S>,
        transport: &'a Rc<Transport<S>>,
        responses: &'a Rc<ResponseQueue<S>>,
        peer: &'a Rc<Peer>,
        account: &'a Account<'a>,
        received: BytesMut,
        received_at: Monotonic,
    ) -> Self {
        let shard = &*connections.shard;
        let (large, now) = (LargeRequest::default(), shard.sys.now());
        let (read_ahead, deferred) = (ReadAhead::default(), Vec::new());
        Self {
            shard,
            connections,
            transport,
            responses,
            peer,
            account,
            waiting_writes: shard.response_budget.waiting_writes(),
            buffer: received,
            received_at,
            was_held: false,
            has_produced: false,
            usage: Usage::default(),
            large,
            read_ahead,
            begun_receive: None,
            deferred,
            now,
        }
    }

    /// Serves requests until the connection ends or moves.
    pub(super) async fn run(mut self) -> End<S> {
        let end = loop {
            let missing_bytes = match self.serve_received().await {
                Ok(missing_bytes) => missing_bytes,
                Err(end) => break end,
            };
            if !self.receive(missing_bytes).await {
                break End::Client;
            }
            if let Some((to, socket)) = self.release() {
                self.connections.placement.leaves();
                let session =
                    self.connections.services.fetches.sessions.borrow_mut().release(self.peer.fetch_session.get());
                let Self { peer, buffer: received, received_at, .. } = self;
                let origin = peer.origin;
                let principal = peer.principal();
                let software = peer.software();
                let (login, informed_at) = (peer.login.get(), peer.informed_at.get());
                let handover = Handover {
                    socket,
                    origin,
                    principal,
                    software,
                    login,
                    received,
                    received_at,
                    informed_at,
                    in_flight: peer.in_flight.take(),
                    session,
                    share_sessions: peer.share_sessions.take(),
                };
                return End::Moves(to, Box::new(handover));
            }
        };
        self.write_deferred().await;
        end
    }

    /// Has all owners write the deferred appends, and queues the responses that are ready then. A flush must follow.
    async fn write_deferred(&mut self) {
        self.shard.sys.wake_receivers();
        if let Some(unwritten) = self.shard.write_batcher.write_within_budget() {
            self.waiting_writes.hold(self.received_at, unwritten.write()).await;
        }
        for request in self.deferred.drain(..) {
            request.finish_or_spawn(self.shard, self.responses);
        }
    }

    /// Begins all requests that are complete. Returns the number of bytes that are missing of the next one.
    async fn serve_received(&mut self) -> Result<usize, End<S>> {
        loop {
            let api = api_of(&self.buffer);
            let mut frame = match next_frame(&mut self.buffer, self.shard.settings.request_bytes_max()) {
                Ok(Frame::Complete(frame)) => frame,
                Ok(Frame::Incomplete { missing_bytes }) => return Ok(missing_bytes),
                Err(error) => return Err(End::Broker(error.to_string())),
            };
            let is_more_at_hand = !self.buffer.is_empty() || self.transport.holds_more();
            let memory = self.large.complete();
            if let Some(memory) = memory.first() {
                frame = memory.release_with(frame);
                self.responses.liveness.has_received_large();
                // The next request gets a buffer of its own, or it would keep the memory of the large one.
                self.buffer = BytesMut::from(&*self.buffer);
            }
            self.wait_for_turn(api).await;
            self.begin(ReceivedFrame { frame, memory, is_more_at_hand }).await?;
            self.shard.sys.scheduler().charge(self.shard.sys.recent());
            self.account.book_if_due();
            if self.responses.is_closed() {
                return Err(End::Client);
            }
        }
    }

    /// Sets the class of the next request, and waits if the budget of that class is spent.
    async fn wait_for_turn(&mut self, api: Option<ApiKey>) {
        let sys = &self.shard.sys;
        // Votes and heartbeats stay light. The control thread paces its other requests itself.
        if !self.shard.is_control() {
            sys.scheduler().charge(sys.recent());
            self.usage.classify(&self.peer.flow, sys.recent());
        }
        // Markers wait in their handler, where a repetition cannot overtake them.
        if sys.is_budget_spent() && api != Some(ApiKey::WriteTxnMarkers) {
            self.write_deferred().await;
            // Order: no send comes in between. It may wait, and a reconnected producer would overtake.
            self.waiting_writes.hold(self.received_at, sys.scheduler().turn_if(true)).await;
            self.now = sys.now();
        }
    }

    /// Sends the responses that are ready, then receives more of a request that lacks `missing_bytes`. Returns whether
    /// the connection is still open.
    async fn receive(&mut self, missing_bytes: usize) -> bool {
        let Self { shard, connections, transport, responses, peer, .. } = *self;
        if peer.muted_until.get().is_some() && !self.large.holds_memory() && !self.wait_while_muted().await {
            return false;
        }
        if missing_bytes >= EXACT_RECEIVE_BYTES_MIN && !self.large.holds_memory() && !responses.has_capacity() {
            // The request would hold its memory while it waits for earlier ones.
            Box::pin(self.wait_until_admitted(true)).await;
        }
        let mut copied_bytes = 0;
        let step =
            self.large.step(&connections.request_budget, &mut self.buffer, missing_bytes, self.now, &mut copied_bytes);
        let holds_more = transport.holds_more();
        if matches!(step, Step::Wait { .. }) || responses.has_ready() || !holds_more {
            self.write_deferred().await;
        } else if self.buffer.len() + missing_bytes >= SHARED_WAKE_UP_REQUEST_BYTES_MAX {
            shard.sys.wake_receivers();
        }
        if connections.services.fetches.feeds.has_woken_readers.take() && responses.has_ready() {
            // Consumers get new records before their producer gets its response. Otherwise they would wait for this
            // send, and for the next request of the producer.
            shard.sys.yield_now().await;
        }
        responses.flush().await;
        let receivable_bytes = match step {
            // TLS copies each byte anyway.
            Step::Receive { missing } if self.large.holds_memory() || transport.has_tls() => missing,
            Step::Receive { missing } => self.read_ahead.prepare(
                &mut self.buffer,
                missing,
                holds_more,
                responses.unanswered(),
                &mut copied_bytes,
            ),
            Step::Wait { bytes } => {
                peer.has_awaited_memory.set(true);
                let api = api_of(&self.buffer);
                let budget = connections.budget_to_await(api, || peer.is_follower.get());
                let Some(memory) = wait_for_memory(shard, budget, responses, bytes).await else {
                    return false;
                };
                self.large.grow(memory, &mut self.buffer, missing_bytes, shard.sys.now(), &mut copied_bytes)
            }
        };
        shard.counters.copied_bytes.set(shard.counters.copied_bytes.get() + copied_bytes);
        if let Some(since) = self.large.held_since() {
            responses.liveness.receives_large(since, self.buffer.len());
            if missing_bytes > LIGHT_BYTES_MAX && !shard.is_control() {
                peer.flow.set_class(Class::Heavy);
            }
        }
        let (received, buffer) = match self.begun_receive.take() {
            Some(begun) => begun.await,
            None => transport.receive(std::mem::take(&mut self.buffer), receivable_bytes).await,
        };
        self.buffer = buffer;
        self.now = shard.sys.now();
        self.received_at = self.now;
        if !matches!(received, Ok(bytes) if bytes > 0) || responses.is_closed() {
            return false;
        }
        responses.liveness.active(self.now);
        true
    }

    /// Waits until the client's throttle time has passed. Returns whether the connection is still open.
    async fn wait_while_muted(&mut self) -> bool {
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

    /// Takes the socket off this shard if another one serves the connection better and nothing is in progress here.
    fn release(&self) -> Option<(ShardId, Released<S::Socket>)> {
        let Self { shard, transport, responses, peer, .. } = self;
        if self.large.holds_memory() {
            return None;
        }
        let to = self.connections.placement.destination(&peer.affinity)?;
        // On a core-direct listener the client has chosen the shard.
        let is_core_direct = shard.settings.config.is_core_direct(peer.origin.listener);
        if !responses.is_idle() || peer.muted_until.get().is_some() || is_core_direct || shard.stopping.get() {
            return None;
        }
        Some((to, transport.release()?))
    }

    /// Begins to serve a request, and serves it to its end unless it overlaps with others.
    async fn begin(&mut self, received: ReceivedFrame) -> Result<(), End<S>> {
        let Self { shard, connections, responses, .. } = *self;
        let ReceivedFrame { frame, mut memory, is_more_at_hand } = received;
        let is_large = frame.len() >= EXACT_RECEIVE_BYTES_MIN;
        let shares_wake_up = is_more_at_hand && frame.len() < SHARED_WAKE_UP_REQUEST_BYTES_MAX;
        let request = api::parse(frame, self.peer, shard).map_err(|error| End::Broker(error.to_string()))?;
        self.account.begin(&request);
        if let Some(session) = self.peer.login.get() {
            if request.key == ApiKey::SaslHandshake && session.is_renewable(self.now) {
                return Box::pin(self.reauthenticate(request)).await;
            }
            if request.key != ApiKey::SaslHandshake && session.has_ended(self.received_at) {
                return Err(End::Broker("the client did not re-authenticate in time".to_owned()));
            }
        }
        let pause = &connections.services.failover.pause;
        if pause.is_closed(shard, self.now) && !shard.is_control() && request.key != ApiKey::ApiVersions {
            self.write_deferred().await;
            responses.flush().await;
            Box::pin(pause.opened(shard)).await;
            self.was_held = true;
            self.now = shard.sys.now();
            shard.catalog().start.change_order.note_absence(self.now);
        }
        // The client may have committed later offsets elsewhere, and this node may coordinate its group again by now.
        if request.key == ApiKey::OffsetCommit && self.was_held {
            return Err(End::Broker("its OffsetCommit may have waited through a pause of this node".to_owned()));
        }
        if request.key == ApiKey::Produce && !std::mem::replace(&mut self.has_produced, true) {
            let waiting = self.waiting_writes;
            waiting.hold(self.received_at, waiting.until_none_before(self.received_at)).await;
        }
        // A client with a quota gets no pipelining: nothing more is read until its throttle time is known.
        let overlaps = matches!(request.key, ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch)
            && !connections.services.quotas.is_limited(&request);
        // A ShareFetch waits for earlier requests. The socket is read during its long poll, so that nothing is
        // acquired for a client that is gone.
        let follows_at_once = overlaps && request.key != ApiKey::ShareFetch;
        if !follows_at_once || !responses.has_capacity() || !shard.outbox.has_capacity() {
            self.wait_until_admitted(follows_at_once).await;
        }
        if responses.is_closed() {
            return Ok(());
        }

        let begun = self.now;
        self.peer.received_at.set(self.received_at);
        shard.counters.stages.add(Stage::Socket, self.received_at, begun);
        shard.counters.requests.begun(request.key, request.version);
        let number = responses.push(request.key, request.bytes(), self.received_at);
        let is_watched = !overlaps && self.buffer.is_empty() && api::goes_to_controllers(shard, request.key);
        let may_wait = !overlaps && may_wait_for_markers(request.key, request.version);
        // A Fetch writes nothing, but a request behind it may.
        let may_write = request.key != ApiKey::Fetch || is_more_at_hand;
        if !overlaps {
            request.release_early(&memory);
            let handler = changes::serve(&connections.services, self.transport, request);
            let mut response = if is_watched {
                Box::pin(self.serve_watching(handler)).await
            } else if may_wait {
                Box::pin(self.serve_waiting_for_markers(handler)).await
            } else {
                handler.await
            };
            if let Response::Postponed(postponed) = response {
                response = match self.grant(*postponed, &mut memory).await {
                    Ok(request) => changes::serve(&connections.services, self.transport, request).await,
                    Err(refused) => refused,
                };
            }
            if let Response::AwaitsExcessPermit(request) = response {
                response = Box::pin(self.serve_with_excess_permit(*request)).await;
            }
            drop(memory);
            self.now = shard.sys.now();
            if !is_more_at_hand {
                self.peer.answered_at.set(self.now);
            }
            responses.complete(number, response, self.now);
            return Ok(());
        }
        let mut handler = api::serve(Rc::clone(&connections.services), request);
        let mut is_deferred = false;
        // Other connections append during a wait, and nothing would write their deferred appends.
        let mut poll = |handler: &mut Serving<S>, waker: &Waker| {
            let deferred_bytes = shard.write_batcher.deferred_bytes();
            shard.write_batcher.set_enabled(is_more_at_hand);
            shard.sys.defer_wake_ups(shares_wake_up);
            let polled = handler.as_mut().poll(&mut Context::from_waker(waker));
            shard.sys.defer_wake_ups(false);
            shard.write_batcher.set_enabled(false);
            if !shares_wake_up {
                shard.sys.wake_receivers();
            }
            is_deferred = shard.write_batcher.deferred_bytes() > deferred_bytes;
            polled
        };
        let mut is_granted = false;
        let first_poll = loop {
            let mut polled = poll(&mut handler, Waker::noop());
            if self.peer.blocks_next_request.get() {
                self.write_deferred().await;
                let posted = poll_fn(|context| {
                    let polled = poll(&mut handler, context.waker());
                    if self.peer.blocks_next_request.get() { Poll::Pending } else { Poll::Ready(polled) }
                });
                let _in_order = may_write.then(|| self.waiting_writes.enter(self.received_at));
                polled = posted.await;
            }
            let postponed = match polled {
                Poll::Ready(Response::Postponed(postponed)) if !is_granted => postponed,
                polled => break polled,
            };
            match self.grant(*postponed, &mut memory).await {
                Ok(request) => handler = api::serve(Rc::clone(&connections.services), request),
                Err(refused) => break Poll::Ready(refused),
            }
            is_granted = true;
        };
        self.now = shard.sys.now();
        shard.counters.stages.add(Stage::Parse, begun, self.now);
        let request = InProgress { number, handler, memory, is_large };
        match first_poll {
            Poll::Ready(response) => responses.complete(number, response, self.now),
            Poll::Pending if is_deferred => self.deferred.push(request),
            Poll::Pending => request.spawn(shard, responses),
        }
        if !is_more_at_hand {
            self.write_deferred().await;
        } else if shard.write_batcher.is_full() {
            self.write_deferred().await;
            self.now = shard.sys.now();
        }
        Ok(())
    }

    /// Runs a handler, and lets it know if the client closes the connection meanwhile. The buffer must be empty.
    async fn serve_watching(&mut self, mut handler: Serving<S>) -> Response<S::File> {
        let mut receive = Box::pin(self.transport.receive(BytesMut::new(), 0));
        match first_of(&mut handler, &mut receive).await {
            Either::First(response) => {
                self.begun_receive = Some(receive);
                response
            }
            Either::Second(received) => {
                if !matches!(received.0, Ok(bytes) if bytes > 0) {
                    self.peer.end();
                }
                self.begun_receive = Some(Box::pin(std::future::ready(received)));
                handler.await
            }
        }
    }

    /// Runs a handler that may wait for markers. That wait ends with the connection, or once it delays other requests.
    ///
    /// A receive stays begun only while the buffer has at most one request, which comes here too. So the buffer is
    /// empty when [`receive`](Self::receive) takes it over, and no login reads the socket before.
    async fn serve_waiting_for_markers(&mut self, mut handler: Serving<S>) -> Response<S::File> {
        let Self { shard, transport, responses, peer, .. } = *self;
        while self.buffer.is_empty() || is_one_that_may_wait(&self.buffer) {
            let receive = self.begun_receive.get_or_insert_with(|| Box::pin(transport.receive(BytesMut::new(), 0)));
            peer.may_wait_for_markers.set(true);
            let first = first_of(&mut handler, receive).await;
            peer.may_wait_for_markers.set(false);
            match first {
                Either::First(response) => return response,
                Either::Second((Ok(1..), received)) => {
                    self.begun_receive = None;
                    self.buffer.unsplit(received);
                    self.received_at = shard.sys.now();
                    responses.liveness.active(self.received_at);
                }
                Either::Second(end) => {
                    self.begun_receive = Some(Box::pin(std::future::ready(end)));
                    break;
                }
            }
        }
        handler.await
    }

    /// Waits for the memory that a postponed request needs. The error is the response to send if it never gets it.
    async fn grant(
        &mut self,
        postponed: Postponed,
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
                // Its replica id is not decoded yet.
                let may_follow = || connections.services.security.access(&postponed.request).may_follow();
                let budget = connections.budget_to_await(Some(api), may_follow);
                wait_for_memory(shard, budget, responses, bytes).await.ok_or(Response::Close)?
            }
        };
        memory.push(more);
        postponed.request.release_early(memory);
        Ok(postponed.granted())
    }

    /// Serves a request again, once its response may exceed the pool.
    async fn serve_with_excess_permit(&self, request: Request) -> Response<S::File> {
        let Self { shard, connections, responses, .. } = *self;
        let pause = || shard.sys.sleep_until(shard.sys.now().plus_ms(MEMORY_CHECK_INTERVAL_MS));
        match first_of(shard.response_budget.excess_permit(pause), responses.until_closed()).await {
            Either::First(permit) => {
                changes::serve(&connections.services, self.transport, request.with_excess_permit(permit)).await
            }
            Either::Second(()) => Response::Close,
        }
    }

    /// Re-authenticates the client (KIP-368), after all its earlier requests are answered.
    async fn reauthenticate(&mut self, handshake: Request) -> Result<(), End<S>> {
        let Self { shard, transport, responses, peer, .. } = *self;
        self.wait_until_admitted(false).await;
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

    /// Waits for capacity for one more request. A request that does not overlap also waits for all earlier responses.
    async fn wait_until_admitted(&mut self, overlaps: bool) {
        let Self { shard, responses, .. } = *self;
        self.write_deferred().await;
        // Ready responses are sent first, because there may be no other task to free capacity.
        responses.flush().await;
        if !overlaps {
            responses.all_sent().await;
        }
        responses.wait_for_capacity().await;
        // The requests of the control thread need no shard, so a full ring must not hold them.
        if !shard.is_control() {
            shard.outbox.wait_for_capacity().await;
        }
        self.now = shard.sys.now();
    }
}

/// Whether the bytes are exactly one request, which may wait for markers. librdkafka sends two such back to back.
fn is_one_that_may_wait(bytes: &[u8]) -> bool {
    let Some((size, frame @ [_, _, high, low, ..])) = bytes.split_first_chunk() else { return false };
    u32::from_be_bytes(*size) as usize == frame.len()
        && api_of(bytes).is_some_and(|key| may_wait_for_markers(key, i16::from_be_bytes([*high, *low])))
}
