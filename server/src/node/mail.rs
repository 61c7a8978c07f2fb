//! Dispatches the messages that arrive from other shards.

use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use super::serve::serve;
use crate::connection;
use crate::connection::table::Connections;
use crate::shard::ShardSys;
use crate::shard::calls::{Call, Mail};
use crate::shard::topology::FIRST_SHARD;
use crate::task_sync::Slot;

/// Serves the messages of other shards, for ever. Appends that come one after the other are written together.
pub(crate) async fn deliver<S: ShardSys>(connections: Rc<Connections<S>>, exit: Rc<Slot<()>>) {
    let (shard, services) = (&connections.shard, &connections.services);
    if shard.sys.shard() == FIRST_SHARD {
        for other in shard.all_shards().filter(|other| *other != FIRST_SHARD) {
            shard.outbox.post(other, Mail::Pools(connections.request_budget.pool(), shard.response_budget.pool()));
        }
    }
    loop {
        if !shard.sys.holds_mail() || shard.write_batcher.is_full() {
            shard.write_batcher.write_all();
        }
        let (from, mail) = shard.sys.mail().await;
        match mail {
            Mail::Adopt(handover) => connection::adopt(&connections, *handover),
            Mail::Moves(to, handover) => connections.connection_moves(from, to, handover),
            Mail::Ended(origin) => services.node().connection_ended(from, origin),
            Mail::Busy(is_busy) => connections.placement.set_busy(from, is_busy),
            Mail::CloseFiles => shard.open_files.close_unneeded(),
            Mail::Pools(requests, responses) => {
                connections.request_budget.share(requests);
                shard.response_budget.share(responses);
            }
            Mail::Reply(ticket, reply) => shard.calls.replied(ticket, reply),
            Mail::Subscribe(subscribe) => services.fetches.subscribe(from, subscribe),
            Mail::Notice(notice) => services.fetches.subscriptions.noticed(from, notice),
            Mail::Unsubscribe(id) => services.fetches.unsubscribe(from, id),
            Mail::ShareWake(session) => services.shares.wake(session),
            Mail::FastFailover(is_on) => services.failover.is_on.set(is_on),
            Mail::Suspicion(suspicion) => services.failover.note(suspicion),
            Mail::Exit => exit.fill(()),
            Mail::Call(ticket, call) => {
                let is_append = matches!(call, Call::Append(..));
                let mut serving = serve(Rc::clone(&connections), from, call);
                // Calls begin in the order of their arrival. One that cannot finish at once goes on as a task.
                shard.write_batcher.set_enabled(is_append && shard.sys.holds_mail());
                let first_poll = serving.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                shard.write_batcher.set_enabled(false);
                if let Poll::Ready(reply) = first_poll {
                    shard.outbox.post(from, Mail::Reply(ticket, reply));
                } else {
                    let outbox = Rc::clone(&shard.outbox);
                    shard.sys.spawn("call", async move { outbox.post(from, Mail::Reply(ticket, serving.await)) });
                }
            }
        }
    }
}
