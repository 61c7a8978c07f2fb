//! Dispatches the messages that arrive from other shards.

use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use corelane_core::base::ShardId;

use super::serve::{ServeCall, serve};
use crate::connection;
use crate::connection::table::Connections;
use crate::shard::calls::{Call, Mail, ServingCall, Ticket};
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::sys::Class;
use crate::task_sync::Slot;

/// Serves the messages of other shards, for ever. Appends that come one after the other are written together.
pub(super) async fn deliver<S: ShardSys>(
    connections: Rc<Connections<S>>,
    exit: Rc<Slot<()>>,
    serve_control: ServeCall<S>,
) {
    let (shard, services) = (&connections.shard, &connections.services);
    if shard.sys.shard() == FIRST_SHARD {
        for other in shard.all_shards().filter(|other| *other != FIRST_SHARD) {
            let Connections { request_budget, follower_budget, .. } = &*connections;
            shard
                .outbox
                .post(other, Mail::Pools(request_budget.pool(), follower_budget.pool(), shard.response_budget.pool()));
        }
    }
    // Appends that may only wait for the write batcher. They then need no task, and their replies share a wake-up.
    let mut deferred = Vec::new();
    let mut deferred_class = Class::Light;
    loop {
        let is_spent = shard.sys.is_budget_spent();
        if is_spent || !shard.sys.holds_mail() || shard.storage.write_batcher.is_full() {
            write_deferred(shard, deferred_class, &mut deferred);
        }
        if is_spent && shard.sys.holds_mail() {
            // Light mail may be next, so this waits for no turn.
            shard.sys.yield_now().await;
        }
        let (from, mail) = shard.sys.mail().await;
        match mail {
            Mail::Adopt(handover) => connection::adopt(&connections, *handover),
            Mail::Moves(to, handover) => connections.connection_moves(from, to, handover),
            Mail::Ended(origin) => services.node().connection_ended(from, origin),
            Mail::Busy(is_busy) => connections.placement.set_busy(from, is_busy),
            Mail::CloseFiles => shard.storage.open_files.close_unneeded(),
            Mail::Pools(requests, of_followers, responses) => {
                connections.follower_budget.share(of_followers);
                connections.request_budget.share(requests);
                shard.response_budget.share(responses);
            }
            Mail::Reply(ticket, reply) => shard.calls.replied(ticket, reply),
            Mail::Subscribe(subscribe) => services.fetches.subscribe(from, subscribe),
            Mail::Notice(notice) => services.fetches.noticed(from, notice),
            Mail::Unsubscribe(id) => services.fetches.unsubscribe(from, id),
            Mail::ShareWake(session) => services.shares.wake(session),
            Mail::FastFailover(is_on) => services.failover.is_on.set(is_on),
            Mail::Suspicion(suspicion) => services.failover.note(suspicion),
            Mail::Exit => exit.fill(()),
            Mail::Call(ticket, class, call) => {
                if class != deferred_class {
                    write_deferred(shard, deferred_class, &mut deferred);
                    deferred_class = class;
                }
                let defers = matches!(call, Call::Append(..)) && (shard.sys.holds_mail() || !deferred.is_empty());
                let call = Serving { from, ticket, future: serve(Rc::clone(&connections), from, call, serve_control) };
                // Calls begin in the order of their arrival. One that cannot finish at once goes on as a task. The
                // tasks that the control thread starts for a call also serve others.
                shard.sys.with_class(if shard.is_control() { Class::Light } else { class }, || {
                    shard.storage.write_batcher.set_enabled(defers);
                    let pending = call.poll(shard);
                    shard.storage.write_batcher.set_enabled(false);
                    match pending {
                        Some(call) if defers => deferred.push(call),
                        Some(call) => call.spawn(shard),
                        None => {}
                    }
                });
            }
        }
    }
}

/// Writes the appends of these calls, and replies.
fn write_deferred<S: ShardSys>(shard: &Rc<Shard<S>>, class: Class, calls: &mut Vec<Serving<S>>) {
    if calls.is_empty() && shard.storage.write_batcher.deferred_bytes() == 0 {
        return;
    }
    shard.sys.with_class(class, || {
        let Some(unwritten) = shard.storage.write_batcher.write_within_budget() else {
            return reply_to_all(shard, calls);
        };
        let this = Rc::clone(shard);
        let mut calls = std::mem::take(calls);
        shard.sys.spawn("writes", async move {
            unwritten.write().await;
            reply_to_all(&this, &mut calls);
        });
    });
}

fn reply_to_all<S: ShardSys>(shard: &Shard<S>, calls: &mut Vec<Serving<S>>) {
    shard.sys.defer_wake_ups(true);
    let waiting: Vec<_> = calls.drain(..).filter_map(|call| call.poll(shard)).collect();
    shard.sys.defer_wake_ups(false);
    shard.sys.wake_receivers();
    waiting.into_iter().for_each(|call| call.spawn(shard));
}

/// A call of another shard that has no reply yet.
struct Serving<S: ShardSys> {
    from: ShardId,
    ticket: Ticket,
    future: ServingCall<S::File>,
}

impl<S: ShardSys> Serving<S> {
    /// Posts the reply if it is ready. Otherwise returns the call, which asks for no wake-up.
    fn poll(mut self, shard: &Shard<S>) -> Option<Self> {
        match self.future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(reply) => shard.outbox.post(self.from, Mail::Reply(self.ticket, reply)),
            Poll::Pending => return Some(self),
        }
        None
    }

    fn spawn(self, shard: &Shard<S>) {
        let (Self { from, ticket, future }, outbox) = (self, Rc::clone(&shard.outbox));
        shard.sys.spawn("call", async move { outbox.post(from, Mail::Reply(ticket, future.await)) });
    }
}
