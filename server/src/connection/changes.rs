//! Serves a request that changes state in the [order of connections](crate::transport::order).

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::Monotonic;
use corelane_core::limits::{CLOSE_WAIT_MS, ORDER_CHECK_INTERVAL_MS_MAX};

use crate::api;
use crate::api::subject::{Subject, subject_of};
use crate::request::Request;
use crate::request::response::{Response, Serving};
use crate::services::Services;
use crate::shard::ShardSys;
use crate::task_sync::{Either, first_of};
use crate::transport::Transport;
use crate::transport::order::{Admission, Admitted, Change, ChangeOrder};

/// As [`api::serve`]. A request that is served again is admitted again, so none waits for another one's memory.
pub(super) fn serve<S: ShardSys>(
    services: &Rc<Services<S>>,
    transport: &Rc<Transport<S>>,
    request: Request,
) -> Serving<S> {
    let services = Rc::clone(services);
    match subject_of(&services.shard, &request) {
        Some(subject) => Box::pin(serve_change(services, Rc::clone(transport), request, subject)),
        None => api::serve(services, request),
    }
}

async fn serve_change<S: ShardSys>(
    services: Rc<Services<S>>,
    transport: Rc<Transport<S>>,
    request: Request,
    subject: Subject,
) -> Response<S::File> {
    let shard = &services.shard;
    let order = Arc::clone(&shard.node().change_order);
    let change = Change {
        subject: subject.hash,
        time: request.peer.send_time(),
        received_at: request.peer.received_at.get(),
        port: request.origin.port,
        shard: shard.sys.shard(),
        is_first: !request.peer.has_changed_state.replace(true),
        close_awaited_at: request.peer.close_awaited_at.get(),
    };
    let close_awaited_at = subject.is_awaited.then_some(&request.peer.close_awaited_at);
    let Some(admitted) = await_admission(&shard.sys, &transport, &order, &change, close_awaited_at).await else {
        let client = request.client_id.as_deref().unwrap_or_default();
        tracing::info!(
            api = request.key.name(),
            client,
            "a request was dropped: its client has closed the connection, and it could undo a later change"
        );
        return Response::Close;
    };
    let mut handler = api::serve(Rc::clone(&services), request);
    if !subject.is_awaited {
        drop(admitted);
        return handler.await;
    }
    loop {
        let pause = async { shard.sys.sleep_until(shard.sys.now().plus_ms(CLOSE_WAIT_MS)).await };
        if let Either::First(response) = first_of(&mut handler, pause).await {
            return response;
        }
        let now = shard.sys.now();
        if transport.is_closed_by_peer() {
            admitted.set_open_at(None);
            return handler.await;
        }
        // Other shards do not overtake a change that still waits for turns.
        if !shard.response_budget.waiting_writes().has_any_before(Monotonic(change.received_at.0 + 1)) {
            admitted.set_open_at(Some(now));
        }
    }
}

/// `None` if the request is dropped. Without `close_awaited_at`, it does not wait for a close.
async fn await_admission<'a, S: ShardSys>(
    sys: &S,
    transport: &Transport<S>,
    order: &'a ChangeOrder,
    change: &Change,
    mut close_awaited_at: Option<&Cell<Monotonic>>,
) -> Option<Admitted<'a>> {
    let mut interval_ms = 1;
    loop {
        let may_await_close = close_awaited_at.is_some();
        let pause_ms = match order.admit(change, sys.now(), may_await_close, || transport.is_closed_by_peer()) {
            Admission::Begin(admitted) => return Some(admitted),
            Admission::Drop => return None,
            Admission::AwaitClose => {
                if let Some(at) = close_awaited_at.take() {
                    at.set(sys.now());
                }
                CLOSE_WAIT_MS
            }
            Admission::AwaitEarlier => {
                let next_ms = (2 * interval_ms).min(ORDER_CHECK_INTERVAL_MS_MAX);
                std::mem::replace(&mut interval_ms, next_ms)
            }
        };
        sys.sleep_until(sys.now().plus_ms(pause_ms)).await;
    }
}
