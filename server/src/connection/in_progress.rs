//! Drives the handlers of pipelined requests that their first poll did not finish.
//!
//! Most of them wait only for the write batcher. The connection keeps these and polls them again after the write, which
//! saves a task for each. A handler that waits for anything else gets a task.

use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use super::responses::{RequestNumber, ResponseQueue};
use crate::request::memory_budget::requests::RequestMemory;
use crate::request::response::{Response, Serving};
use crate::shard::{Shard, ShardSys};

/// Polls a handler without asking for a wake-up. If it is pending, the caller must poll it again or spawn it.
fn poll_once<S: ShardSys>(handler: &mut Serving<S>) -> Poll<Response<S::File>> {
    handler.as_mut().poll(&mut Context::from_waker(Waker::noop()))
}

/// A request that has begun and has no response yet.
pub(super) struct InProgress<S: ShardSys> {
    pub(super) number: RequestNumber,
    pub(super) handler: Serving<S>,
    /// Held until the handler ends.
    pub(super) memory: Vec<RequestMemory>,
    pub(super) is_large: bool,
}

impl<S: ShardSys> InProgress<S> {
    /// Queues the response if it is ready now; the caller then flushes the queue. Otherwise spawns a task.
    pub(super) fn finish_or_spawn(mut self, shard: &Shard<S>, responses: &Rc<ResponseQueue<S>>) {
        match poll_once::<S>(&mut self.handler) {
            Poll::Ready(response) => responses.complete(self.number, response, shard.sys.recent()),
            Poll::Pending => self.spawn(shard, responses),
        }
    }

    /// Starts a task that waits for the response and sends it.
    pub(super) fn spawn(self, shard: &Shard<S>, responses: &Rc<ResponseQueue<S>>) {
        let Self { number, handler, memory, is_large } = self;
        let responses = Rc::clone(responses);
        shard.sys.spawn("request", async move {
            let response = handler.await;
            drop(memory);
            responses.complete(number, response, responses.sys.now());
            if is_large {
                responses.flush().await;
            } else {
                responses.flush_together().await;
            }
        });
    }
}
