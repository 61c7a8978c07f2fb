//! Begins a Produce, Fetch or ShareFetch, and leaves its end to the write batcher or to a task.
//!
//! These requests begin in the order of their arrival, because each handler is polled before the next frame is read. A
//! Produce is polled until it has put its batches into the queues of their partitions, or into the rings that lead to
//! the owners. A Fetch is polled until it has changed its session.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use corelane_core::limits::{EXACT_RECEIVE_BYTES_MIN, SHARED_WAKE_UP_REQUEST_BYTES_MAX};
use corelane_core::protocol::ApiKey;

use super::{Arrival, RequestReader};
use crate::api;
use crate::connection::in_progress::InProgress;
use crate::connection::responses::RequestNumber;
use crate::counters::latency::Stage;
use crate::request::Request;
use crate::request::response::{Response, Serving};
use crate::shard::{Shard, ShardSys};

impl<S: ShardSys> RequestReader<'_, S> {
    /// Polls the handler until the next request may begin. As an `async fn`, the future would hold a copy of the
    /// request.
    pub(super) fn begin_pipelined(
        &mut self,
        request: Request,
        number: RequestNumber,
        arrival: Arrival,
    ) -> impl Future<Output = ()> {
        let Self { shard, connections, responses, .. } = *self;
        let Arrival { mut memory, frame_bytes, is_next_arriving } = arrival;
        let begun = self.now;
        let is_large = frame_bytes >= EXACT_RECEIVE_BYTES_MIN;
        let shares_wake_up = is_next_arriving && frame_bytes < SHARED_WAKE_UP_REQUEST_BYTES_MAX;
        let mut batching = Batching { is_next_arriving, shares_wake_up, has_deferred: false };
        // A Fetch writes nothing, but a request behind it may.
        let may_write = request.key != ApiKey::Fetch || is_next_arriving;
        let mut handler = api::serve(Rc::clone(&connections.services), request);
        async move {
            let mut is_granted = false;
            let first_poll = loop {
                let mut polled = batching.poll(shard, &mut handler, Waker::noop());
                if self.peer.blocks_next_request.get() {
                    self.write_deferred().await;
                    let posted = poll_fn(|context| {
                        let polled = batching.poll(shard, &mut handler, context.waker());
                        if self.peer.blocks_next_request.get() { Poll::Pending } else { Poll::Ready(polled) }
                    });
                    let _in_order = may_write.then(|| self.waiting_writes.enter(self.received_at));
                    polled = posted.await;
                }
                let postponed = match polled {
                    Poll::Ready(Response::Postponed(postponed)) if !is_granted => postponed,
                    polled => break polled,
                };
                match self.grant_memory(postponed, &mut memory).await {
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
                Poll::Pending if batching.has_deferred => self.deferred.push(request),
                Poll::Pending => request.spawn(shard, responses),
            }
            if !batching.is_next_arriving {
                self.write_deferred().await;
            } else if shard.storage.write_batcher.is_full() {
                self.write_deferred().await;
                self.now = shard.sys.now();
            }
        }
    }
}

/// Lets a request share its writes and its wake-ups of other shards with the next request.
struct Batching {
    is_next_arriving: bool,
    shares_wake_up: bool,
    /// The last poll has left appends with the write batcher.
    has_deferred: bool,
}

impl Batching {
    /// Batching is on only during the poll. Other connections append while this one waits, and nothing would write
    /// their deferred appends.
    fn poll<S: ShardSys>(
        &mut self,
        shard: &Shard<S>,
        handler: &mut Serving<S>,
        waker: &Waker,
    ) -> Poll<Response<S::File>> {
        let deferred_bytes = shard.storage.write_batcher.deferred_bytes();
        shard.storage.write_batcher.set_enabled(self.is_next_arriving);
        shard.sys.defer_wake_ups(self.shares_wake_up);
        let polled = handler.as_mut().poll(&mut Context::from_waker(waker));
        shard.sys.defer_wake_ups(false);
        shard.storage.write_batcher.set_enabled(false);
        if !self.shares_wake_up {
            shard.sys.wake_receivers();
        }
        self.has_deferred = shard.storage.write_batcher.deferred_bytes() > deferred_bytes;
        polled
    }
}
