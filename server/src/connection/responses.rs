//! The responses of one connection, sent in the order of its requests.
//!
//! A request enters the queue when it is read, and gets its response when it is served. The task that completes the
//! first request in the queue sends all responses that are ready, in one go. If another task is sending already, that
//! one goes on with them.
//!
//! If several requests are in the queue, responses that become ready in one iteration of the shard's event loop are
//! sent together. Responses to large requests are sent at once: their client waits for them, and the shard may spend
//! the rest of the iteration writing.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use bytes::Bytes;
use corelane_core::base::Monotonic;
use corelane_core::limits::{PIPELINE_BYTES_MAX, PIPELINE_REQUESTS_MAX, SLOW_PIPELINE_BYTES_MAX, SLOW_PIPELINE_MS};
use corelane_core::protocol::ApiKey;

use super::frames::send_frame;
use super::liveness::Liveness;
use crate::counters::latency::{Stage, Stages};
use crate::counters::requests::Requests;
use crate::request::memory_budget::ResponseMemory;
use crate::request::peer::Peer;
use crate::request::response::Response;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::Signal;
use crate::transport::Transport;

/// A request from its last byte until its response is sent.
struct QueuedRequest<F> {
    key: ApiKey,
    bytes: usize,
    received_at: Monotonic,
    served_at: Monotonic,
    response: Option<Response<F>>,
}

/// A response that is being sent.
struct SentResponse {
    key: ApiKey,
    received_at: Monotonic,
    served_at: Monotonic,
    /// Held until the response is sent.
    memory: Option<ResponseMemory>,
}

/// Names a request among those of its connection, from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestNumber(u64);

/// The requests of one connection that wait for their responses.
pub(crate) struct ResponseQueue<S: ShardSys> {
    pub(super) sys: S,
    pub(super) transport: Rc<Transport<S>>,
    pub(super) listener: usize,
    stages: Rc<Stages>,
    counters: Rc<Requests>,
    /// Number of the first request in `requests`.
    first_number: Cell<u64>,
    /// At most [`PIPELINE_REQUESTS_MAX`].
    requests: RefCell<VecDeque<QueuedRequest<S::File>>>,
    /// The size of their frames.
    request_bytes: Cell<usize>,
    /// Its bound. Only a new request changes it, so one that has got its memory never loses its place.
    request_bytes_max: Cell<usize>,
    /// The time that the last answered request has taken.
    latency_ns: Cell<u64>,
    /// A task is sending.
    is_sending: Cell<bool>,
    /// A task will send at the end of this iteration of the event loop.
    will_send: Cell<bool>,
    /// Nothing more is sent: a send failed, a response closed the connection, or it has moved.
    is_closed: Cell<bool>,
    /// Raised when responses have left the queue, and at the end.
    progress: Signal,
    pub(crate) liveness: Liveness,
    /// The client, once it has logged in.
    pub(super) peer: RefCell<Weak<Peer>>,
}

impl<S: ShardSys> ResponseQueue<S> {
    pub(crate) fn new(shard: &Shard<S>, transport: &Rc<Transport<S>>, listener: usize) -> Rc<Self> {
        let liveness = Liveness::new(shard.sys.now());
        Rc::new(Self {
            sys: shard.sys.clone(),
            transport: Rc::clone(transport),
            listener,
            stages: Rc::clone(&shard.counters.stages),
            counters: Rc::clone(&shard.counters.requests),
            first_number: Cell::new(0),
            requests: RefCell::default(),
            request_bytes: Cell::new(0),
            request_bytes_max: Cell::new(PIPELINE_BYTES_MAX),
            latency_ns: Cell::new(0),
            is_sending: Cell::new(false),
            will_send: Cell::new(false),
            is_closed: Cell::new(false),
            progress: Signal::default(),
            liveness,
            peer: RefCell::default(),
        })
    }

    /// Adds a request whose last byte came at `received_at`.
    pub(crate) fn push(&self, key: ApiKey, bytes: usize, received_at: Monotonic) -> RequestNumber {
        self.request_bytes.update(|sum| sum + bytes);
        let mut requests = self.requests.borrow_mut();
        let waited_ns = requests.front().map_or(0, |oldest| received_at.since_ns(oldest.received_at));
        let is_slow = waited_ns.max(self.latency_ns.get()) > SLOW_PIPELINE_MS * 1_000_000;
        self.request_bytes_max.set(if is_slow { SLOW_PIPELINE_BYTES_MAX } else { PIPELINE_BYTES_MAX });
        requests.push_back(QueuedRequest { key, bytes, received_at, served_at: received_at, response: None });
        RequestNumber(self.first_number.get() + requests.len() as u64 - 1)
    }

    /// Gives a request its response. The next [`flush`](Self::flush) sends it if all earlier ones are ready.
    pub(crate) fn complete(&self, number: RequestNumber, response: Response<S::File>, served_at: Monotonic) {
        let mut requests = self.requests.borrow_mut();
        if self.is_closed.get() {
            return;
        }
        let nth = (number.0 - self.first_number.get()) as usize;
        let request = requests.get_mut(nth).expect("a request is in the queue until its response is sent");
        assert!(request.response.is_none(), "a request gets one response");
        if let Some(bytes) = response.pooled_bytes() {
            self.liveness.sends_large(served_at, bytes);
        }
        request.response = Some(response);
        request.served_at = served_at;
    }

    /// Whether nothing more will be sent.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    /// The number of requests whose responses have not left the queue.
    pub(crate) fn unanswered(&self) -> usize {
        self.requests.borrow().len()
    }

    /// Whether another request may be read now.
    pub(crate) fn has_capacity(&self) -> bool {
        self.is_closed.get()
            || (self.unanswered() < PIPELINE_REQUESTS_MAX && self.request_bytes.get() < self.request_bytes_max.get())
    }

    /// Whether there is anything to send.
    pub(crate) fn has_ready(&self) -> bool {
        !self.is_sending.get() && self.requests.borrow().front().is_some_and(|request| request.response.is_some())
    }

    /// Waits until another request may be read.
    pub(crate) async fn wait_for_capacity(&self) {
        while !self.has_capacity() {
            self.progress.next().await;
        }
    }

    /// Waits until nothing more will be sent.
    pub(crate) async fn until_closed(&self) {
        while !self.is_closed.get() {
            self.progress.next().await;
        }
    }

    /// Waits until the responses to all requests are handed to the socket.
    pub(crate) async fn all_sent(&self) {
        while !self.is_closed.get() && (self.is_sending.get() || !self.requests.borrow().is_empty()) {
            self.progress.next().await;
        }
    }

    /// Sends all responses that are ready, in order. Returns at once if another task does so.
    pub(crate) async fn flush(&self) {
        if self.is_sending.get() || self.is_closed.get() {
            return;
        }
        self.is_sending.set(true);
        let mut slices: Vec<Bytes> = Vec::new();
        let mut sent: Vec<SentResponse> = Vec::new();
        loop {
            let Some(QueuedRequest { key, received_at, served_at, response: Some(response), .. }) = self.pop_ready()
            else {
                if sent.is_empty() {
                    break;
                }
                // Responses that become ready during this send go out in the next round.
                if !slices.is_empty() && self.transport.send(std::mem::take(&mut slices)).await.is_err() {
                    self.close();
                }
                self.record_sent(&mut sent);
                self.progress.raise();
                continue;
            };
            let (pieces, memory) = match response {
                Response::Nothing => (Vec::new(), None),
                Response::Frame(pieces, memory) => (pieces, memory),
                Response::Close | Response::Postponed(_) | Response::AwaitsExcessPermit(_) => {
                    if !slices.is_empty() {
                        // The connection ends either way.
                        let _ = self.transport.send(std::mem::take(&mut slices)).await;
                    }
                    self.close();
                    break;
                }
            };
            sent.push(SentResponse { key, received_at, served_at, memory });
            if send_frame(&self.sys, &self.transport, &mut slices, pieces).await.is_err() {
                self.close();
            }
            if self.is_closed.get() {
                break;
            }
        }
        self.is_sending.set(false);
        self.progress.raise();
    }

    /// Takes the first request off the queue if it has its response.
    fn pop_ready(&self) -> Option<QueuedRequest<S::File>> {
        let mut requests = self.requests.borrow_mut();
        requests.front()?.response.as_ref()?;
        let request = requests.pop_front()?;
        self.request_bytes.update(|sum| sum - request.bytes);
        self.latency_ns.set(request.served_at.since_ns(request.received_at));
        self.first_number.set(self.first_number.get() + 1);
        Some(request)
    }

    /// As [`flush`](Self::flush), but first yields to the other tasks if several requests are in the queue. Appends
    /// that were written together are then acknowledged together.
    pub(crate) async fn flush_together(&self) {
        if !self.has_ready() || self.will_send.get() {
            return;
        }
        if self.requests.borrow().len() > 1 {
            self.will_send.set(true);
            self.sys.yield_now().await;
            self.will_send.set(false);
        }
        self.flush().await;
    }

    fn record_sent(&self, sent: &mut Vec<SentResponse>) {
        let now = self.sys.now();
        self.liveness.active(now);
        for SentResponse { key, received_at, served_at, memory } in sent.drain(..) {
            if memory.is_some_and(|memory| memory.pooled_bytes().is_some()) {
                self.liveness.has_sent_large(now);
            }
            self.stages.add(Stage::Respond, served_at, now);
            self.stages.add(Stage::Whole, received_at, now);
            self.counters.ended(key, received_at, now);
        }
    }

    /// Whether the responses to all requests are handed to the socket.
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_closed.get() && !self.is_sending.get() && self.requests.borrow().is_empty()
    }

    /// Leaves the idle connection to another shard: nothing more is sent from here.
    pub(crate) fn leave(&self) {
        assert!(self.is_idle(), "responses are still to be sent");
        self.is_closed.set(true);
    }

    /// Closes the connection. Nothing more is sent, and the task that reads requests ends.
    pub(crate) fn close(&self) {
        if !self.is_closed.replace(true) {
            self.requests.borrow_mut().clear();
            self.transport.disconnect();
            self.progress.raise();
        }
    }
}
