//! Reports a follower's log start offset to its leader. The follower stores it first, while its fetches go on.
//!
//! | step | in memory | in the checkpoint file | the leader knows | DeleteRecords |
//! | --- | --- | --- | --- | --- |
//! | a response raises the start | the new start | the old one | the old one | waits |
//! | the checkpoint is synced | the same | the new one | the old one | waits |
//! | the next fetch | the same | the same | the new one | may succeed |
//!
//! A log has at most one such task, and the logs of a data directory share their writes.

use std::rc::{Rc, Weak};

use corelane_core::limits::RESUME_INTERVAL_MS;

use super::roles::{Following, Leaders};
use crate::shard::calls::WriteCheckpoints;
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::storage::{CheckpointScope, PartitionLog, State};
use crate::sys::Class;

impl<S: ShardSys> Following<S> {
    /// Reports a start that retention may have raised. The leader sends consumers only to replicas that have their
    /// offset.
    pub(crate) fn report_log_start(&self, log: &Rc<PartitionLog<S>>) {
        if self.follows(log.key) {
            report(&self.leaders, log);
            store_if_due(&self.shard, &Rc::downgrade(&self.leaders), log);
        }
    }
}

/// Stores and then reports the start of a log, if it has risen.
pub(super) fn store_if_due<S: ShardSys>(shard: &Rc<Shard<S>>, leaders: &Weak<Leaders>, log: &Rc<PartitionLog<S>>) {
    if log.begin_storing_start() {
        // DeleteRecords waits for it.
        shard.sys.spawn_as(Class::Light, "log start", store(Rc::clone(shard), Weak::clone(leaders), Rc::clone(log)));
    }
}

async fn store<S: ShardSys>(shard: Rc<Shard<S>>, leaders: Weak<Leaders>, log: Rc<PartitionLog<S>>) {
    while log.directory_settled().await {
        let directory = log.disk();
        // The periodic checkpoint warns of a failure that lasts.
        let is_stored = shard.call(FIRST_SHARD, WriteCheckpoints(directory, CheckpointScope::LogStarts)).await.is_ok();
        if !is_stored {
            shard.sys.sleep_until(shard.sys.now().plus_ms(RESUME_INTERVAL_MS)).await;
        }
        log.end_storing_start(is_stored);
        let is_open = matches!(log.state(), State::Serving | State::Paused) && !shard.stopping.get();
        let Some(leaders) = leaders.upgrade().filter(|_| is_open) else { return };
        report(&leaders, &log);
        if !log.begin_storing_start() {
            return;
        }
    }
}

/// Tells every fetcher, because the partition may have got another leader meanwhile.
fn report<S: ShardSys>(leaders: &Leaders, log: &PartitionLog<S>) {
    let start = log.machine().reported_start();
    for leader in leaders.borrow().values() {
        leader.fetcher.borrow_mut().set_log_start(log.key, start);
    }
}
