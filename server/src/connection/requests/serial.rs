//! Serves a request to its end before the next one begins.

use bytes::BytesMut;
use corelane_core::limits::MEMORY_CHECK_INTERVAL_MS;

use super::{Arrival, RequestReader};
use crate::api;
use crate::api::transactions::may_wait_for_markers;
use crate::connection::changes;
use crate::connection::large::api_of;
use crate::connection::responses::RequestNumber;
use crate::request::Request;
use crate::request::response::{Response, Serving};
use crate::shard::ShardSys;
use crate::task_sync::{Either, first_of};

impl<S: ShardSys> RequestReader<'_, S> {
    /// Runs the handler, and queues its response. As an `async fn`, the future would hold a copy of the request.
    pub(super) fn serve_serial(
        &mut self,
        request: Request,
        number: RequestNumber,
        arrival: Arrival,
    ) -> impl Future<Output = ()> {
        let Self { shard, connections, transport, responses, .. } = *self;
        let Arrival { mut memory, is_next_arriving, .. } = arrival;
        let watches_for_close = self.buffer.is_empty() && api::goes_to_controllers(shard, request.key);
        let may_wait = may_wait_for_markers(request.key, request.version);
        request.release_early(&memory);
        let handler = changes::serve(&connections.services, transport, request);
        async move {
            let mut response = if watches_for_close {
                Box::pin(self.serve_watching_for_close(handler)).await
            } else if may_wait {
                Box::pin(self.serve_waiting_for_markers(handler)).await
            } else {
                handler.await
            };
            if let Response::Postponed(postponed) = response {
                response = match self.grant_memory(postponed, &mut memory).await {
                    Ok(request) => changes::serve(&connections.services, transport, request).await,
                    Err(refused) => refused,
                };
            }
            if let Response::AwaitsExcessPermit(request) = response {
                response = Box::pin(self.serve_with_excess_permit(*request)).await;
            }
            drop(memory);
            self.now = shard.sys.now();
            if !is_next_arriving {
                self.peer.answered_at.set(self.now);
            }
            responses.complete(number, response, self.now);
        }
    }

    /// Runs a handler, and lets it know if the client closes the connection meanwhile. The buffer must be empty.
    async fn serve_watching_for_close(&mut self, mut handler: Serving<S>) -> Response<S::File> {
        let mut receive = Box::pin(self.transport.receive(BytesMut::new(), 0));
        match first_of(&mut handler, &mut receive).await {
            Either::First(response) => {
                self.begun_receive = Some(receive);
                response
            }
            Either::Second((result, buffer)) => {
                if !matches!(result, Ok(bytes) if bytes > 0) {
                    self.peer.end();
                }
                self.begun_receive = Some(Box::pin(std::future::ready((result, buffer))));
                handler.await
            }
        }
    }

    /// Runs a handler that may wait for markers. That wait ends with the connection, or once it delays other requests.
    ///
    /// The socket is read meanwhile, but only while the buffer is empty or holds one request that is served here too.
    /// So the buffer is empty when [`receive`](Self::receive) takes over the pending receive, and no re-authentication
    /// reads the socket before that.
    async fn serve_waiting_for_markers(&mut self, mut handler: Serving<S>) -> Response<S::File> {
        let Self { shard, transport, responses, peer, .. } = *self;
        while self.buffer.is_empty() || is_single_request_awaiting_markers(&self.buffer) {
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
}

/// Whether the bytes are exactly one request, which may wait for markers. librdkafka sends two such back to back.
fn is_single_request_awaiting_markers(bytes: &[u8]) -> bool {
    let Some((size, frame @ [_, _, high, low, ..])) = bytes.split_first_chunk() else { return false };
    u32::from_be_bytes(*size) as usize == frame.len()
        && api_of(bytes).is_some_and(|key| may_wait_for_markers(key, i16::from_be_bytes([*high, *low])))
}
