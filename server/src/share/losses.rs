//! Counts the records that end without an outcome from a member and without a dead letter, and warns of them.

use std::cell::{Cell, RefCell};
use std::fmt::Display;

use corelane_coordinators::share::partition::{Losses, SharePartition};
use corelane_core::base::Monotonic;
use corelane_core::limits::{SHARE_LOSS_WARNING_MS, SHARE_LOSS_WARNINGS_MAX};
use corelane_core::protocol::KafkaString;

use super::state::{Active, Group};
use crate::sys::Sys;

const RETENTION: &str = "retention or DeleteRecords has removed records that a share group had not finished; raise \
                         retention.ms or retention.bytes of the topic, or add workers";
const COMPACTION: &str = "compaction has removed records that a share group had not finished; if each record counts, \
                          set cleanup.policy=delete or raise min.compaction.lag.ms of the topic";
const MISSING: &str = "records that a share group had not finished are missing from a log that is not compacted; check \
                       the disk, let another replica lead, and reset the group's offsets";
const DELIVERY_LIMIT: &str = "a share group has given up records at share.delivery.count.limit; to keep such records, \
                              set errors.deadletterqueue.topic.name for the group";

/// The losses of one shard.
#[derive(Default)]
pub(super) struct LossLog {
    pub(super) total: RefCell<Losses>,
    /// The groups and warnings of the current period.
    warned: RefCell<Vec<(KafkaString, &'static str)>>,
    period_end: Cell<Monotonic>,
}

impl Group {
    pub(super) fn take_losses<S: Sys>(&self, active: &Active<S>, machine: &mut SharePartition) {
        if machine.losses != Losses::default() {
            if active.log.machine().settings().compaction.is_none() {
                machine.losses.missing = std::mem::take(&mut machine.losses.compaction);
            }
            self.losses.add(&self.id, &active.log.name, std::mem::take(&mut machine.losses), active.log.sys.now());
        }
    }
}

impl LossLog {
    fn add(&self, group: &KafkaString, partition: &dyn Display, losses: Losses, now: Monotonic) {
        let (total, mut warned) = (&mut *self.total.borrow_mut(), self.warned.borrow_mut());
        if self.period_end.get() <= now {
            self.period_end.set(now.plus_ms(SHARE_LOSS_WARNING_MS));
            warned.clear();
        }
        for (sum, offsets, warning) in [
            (&mut total.retention, losses.retention, RETENTION),
            (&mut total.compaction, losses.compaction, COMPACTION),
            (&mut total.missing, losses.missing, MISSING),
            (&mut total.delivery_limit, losses.delivery_limit, DELIVERY_LIMIT),
        ] {
            *sum = sum.saturating_add(offsets);
            if offsets > 0 && warned.len() < SHARE_LOSS_WARNINGS_MAX && !warned.contains(&(group.clone(), warning)) {
                warned.push((group.clone(), warning));
                tracing::warn!(group = ?&**group, %partition, offsets, "{warning}");
            }
        }
    }
}
