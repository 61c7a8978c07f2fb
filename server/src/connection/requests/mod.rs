//! Reads the requests of a connection and begins to serve each.
//!
//! Only Produce, Fetch and ShareFetch are [`pipelined`]. Any other request is [`serial`]: it waits until all earlier
//! ones are answered, and later ones wait for it. Kafka serves one request at a time, and clients may rely on that.
//! Both kinds first pass [`admission`].

mod admission;
mod pipelined;
mod serial;

use std::io;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{Monotonic, ShardId};
use corelane_core::limits::{EXACT_RECEIVE_BYTES_MIN, LIGHT_BYTES_MAX, SHARED_WAKE_UP_REQUEST_BYTES_MAX};
use corelane_core::protocol::wire::{Frame, next_frame};

use self::admission::{Earlier, Mode};
use super::End;
use super::account::Account;
use super::in_progress::InProgress;
use super::large::{LargeRequest, Step, api_of, wait_for_memory};
use super::read_ahead::ReadAhead;
use super::responses::ResponseQueue;
use super::table::Connections;
use super::usage::Usage;
use crate::api;
use crate::counters::latency::Stage;
use crate::request::handover::Handover;
use crate::request::memory_budget::requests::RequestMemory;
use crate::request::peer::Peer;
use crate::request::waiting_writes::WaitingWrites;
use crate::shard::{Shard, ShardSys};
use crate::sys::Class;
use crate::task_sync::LocalBoxFuture;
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
    /// The time of the last receive.
    received_at: Monotonic,
    /// A request has waited for the end of a pause of this node. The requests behind it in the socket may be as old.
    has_waited_through_pause: bool,
    has_produced: bool,
    usage: Usage,
    large: LargeRequest,
    read_ahead: ReadAhead,
    /// A receive that began during a serial request, to notice a close. It cannot be cancelled, so it is the next one.
    begun_receive: Option<LocalBoxFuture<'a, (io::Result<usize>, BytesMut)>>,
    /// Requests whose appends the write batcher has deferred. It is empty whenever the reader has to wait.
    deferred: Vec<InProgress<S>>,
    /// The last reading of the clock.
    now: Monotonic,
}

/// The state of the connection when the frame of a request was complete.
struct Arrival {
    /// The memory that is reserved for the frame, if it is large.
    memory: Vec<RequestMemory>,
    frame_bytes: usize,
    /// Whether at least a part of the next request has arrived too.
    is_next_arriving: bool,
}

/// A connection that is about to move to another shard.
struct Departure<S: ShardSys> {
    to: ShardId,
    socket: Released<S::Socket>,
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
            has_waited_through_pause: false,
            has_produced: false,
            usage: Usage::default(),
            large: LargeRequest::new(&connections.spare_buffers),
            read_ahead: ReadAhead::default(),
            begun_receive: None,
            deferred: Vec::new(),
            now: shard.sys.now(),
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
            if let Some(Departure { to, socket }) = self.release() {
                self.connections.placement.leaves();
                let session =
                    self.connections.services.fetches.sessions.borrow_mut().release(self.peer.fetch_session.get());
                let Self { peer, buffer: received, received_at, .. } = self;
                let origin = peer.origin;
                let principal = peer.principal();
                let software = peer.software();
                let login = peer.login.get();
                let informed_at = peer.informed_at.get();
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
        if let Some(unwritten) = self.shard.storage.write_batcher.write_within_budget() {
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
            let is_next_arriving = !self.buffer.is_empty() || self.transport.holds_more();
            let memory = self.large.complete(&mut self.buffer, self.now);
            if let Some(memory) = memory.first() {
                frame = memory.release_with(frame);
                self.responses.liveness.has_received_large();
            }
            self.wait_for_turn(api).await;
            let arrival = Arrival { memory, frame_bytes: frame.len(), is_next_arriving };
            self.begin(frame, arrival).await?;
            self.shard.sys.scheduler().charge(self.shard.sys.recent());
            self.account.book_if_due();
            if self.responses.is_closed() {
                return Err(End::Client);
            }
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
            Box::pin(self.wait_for_capacity(Earlier::MayBePending)).await;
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

    /// Takes the socket off this shard if another one serves the connection better and nothing is in progress here.
    fn release(&self) -> Option<Departure<S>> {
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
        Some(Departure { to, socket: transport.release()? })
    }

    /// Begins to serve a request, and serves it to its end unless it is pipelined.
    async fn begin(&mut self, frame: Bytes, arrival: Arrival) -> Result<(), End<S>> {
        let Self { shard, responses, .. } = *self;
        let request = api::parse(frame, self.peer, shard).map_err(|error| End::Broker(error.to_string()))?;
        self.account.begin(&request);
        if self.renews_session(request.key)? {
            return Box::pin(self.reauthenticate(request)).await;
        }
        let mode = self.admit(&request).await?;
        if responses.is_closed() {
            return Ok(());
        }
        self.peer.received_at.set(self.received_at);
        shard.counters.stages.add(Stage::Socket, self.received_at, self.now);
        shard.counters.requests.begun(request.key, request.version);
        let number = responses.push(request.key, request.bytes(), self.received_at);
        match mode {
            Mode::Serial => self.serve_serial(request, number, arrival).await,
            Mode::Pipelined => self.begin_pipelined(request, number, arrival).await,
        }
        Ok(())
    }
}
