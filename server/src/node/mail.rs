//! What arrives at a shard from the others, and where it goes.

use std::rc::Rc;
use std::task::{Context, Waker};

use crate::connection;
use crate::shard::Shard;
use crate::shard::ShardSys;
use crate::shard::calls::{Call, Mail};
use crate::shard::topology::CONTROLLER_SHARD;

/// Serves the messages of other shards, for ever. Appends that come one after the other are written together.
pub(crate) async fn deliver<S: ShardSys>(shard: Rc<Shard<S>>) {
    if shard.sys.shard() == CONTROLLER_SHARD {
        for other in shard.everybody().filter(|other| *other != CONTROLLER_SHARD) {
            shard.outbox.post(other, Mail::RequestPool(shard.request_budget.pool()));
        }
    }
    loop {
        if !shard.sys.holds_mail() || shard.write_batcher.is_full() {
            shard.write_batcher.write_all();
        }
        let (from, mail) = shard.sys.mail().await;
        match mail {
            Mail::Adopt(handover) => connection::adopt(&shard, *handover),
            Mail::Moves(to, handover) => shard.connection_moves(from, to, handover),
            Mail::Ended(origin) => shard.connection_ended(from, origin),
            Mail::Busy(is_busy) => shard.connections.placement.heard(from, is_busy),
            Mail::CloseFiles => shard.open_files.close_unneeded(),
            Mail::RequestPool(pool) => shard.request_budget.share(pool),
            Mail::Reply(ticket, reply) => shard.pending.replied(ticket, reply),
            Mail::Subscribe(subscribe) => shard.subscribe(from, subscribe),
            Mail::Notice(notice) => shard.subscriptions.noticed(from, notice),
            Mail::Unsubscribe(id) => shard.unsubscribe(from, id),
            Mail::Exit => shard.end(),
            Mail::Call(ticket, call) => {
                let is_append = matches!(call, Call::Append(..));
                let mut answered = call.answer(Rc::clone(&shard), from, ticket);
                // Begun in the order of arrival; what cannot be finished at once goes on as a task.
                shard.write_batcher.set_enabled(is_append && shard.sys.holds_mail());
                let is_pending = answered.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending();
                shard.write_batcher.set_enabled(false);
                if is_pending {
                    shard.sys.spawn("call", answered);
                }
            }
        }
    }
}
