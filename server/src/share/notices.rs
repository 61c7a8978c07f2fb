//! Tells the operator when a group skips or repeats records, or is about to lose some.

use std::cell::Cell;
use std::ops::Range;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::limits::{SHARE_NOTICE_LINES_MAX, SHARE_NOTICE_PERIOD_MS};
use corelane_core::protocol::ErrorCode;

use super::Shares;
use super::state::{Active, Entry};
use crate::logging::Printable;
use crate::shard::ShardSys;
use crate::storage::PartitionLog;

/// Each kind has its own allowance, so that a frequent one hides no other.
#[derive(Default)]
pub(super) struct Notices {
    first_starts: Allowance,
    rewinds: Allowance,
    possible_skips: Allowance,
    retentions: Allowance,
    unreadable: Allowance,
}

#[derive(Default)]
struct Allowance {
    renewed_at: Cell<Monotonic>,
    lines: Cell<u32>,
}

impl Allowance {
    fn take(&self, now: Monotonic) -> bool {
        if self.renewed_at.get() <= now {
            self.renewed_at.set(now.plus_ms(SHARE_NOTICE_PERIOD_MS));
            self.lines.set(SHARE_NOTICE_LINES_MAX);
        }
        self.lines.replace(self.lines.get().saturating_sub(1)) > 0
    }
}

impl<S: ShardSys> Shares<S> {
    pub(super) fn note_first_start(&self, entry: &Entry<S>, log: &PartitionLog<S>, start: Offset) {
        let skipped = start.0 - log.machine().log_start().0;
        if skipped > 0 && self.notices.first_starts.take(self.shard.sys.now()) {
            // The group's id stays out of the command, because a client chooses it and an operator pastes it.
            tracing::warn!(
                group = %Printable::name(&entry.group.id), partition = %log.name, skipped,
                "a new share group skips older records, and a later change of share.auto.offset.reset does not bring \
                 them back; to deliver them, stop its members and run `corelane groups reset-offsets GROUP --topic {} \
                 --to-earliest --execute`",
                log.topic
            );
        }
    }

    pub(super) fn note_rewind(&self, entry: &Entry<S>, log: &PartitionLog<S>, offsets: Range<Offset>) {
        self.counts.borrow_mut().rewinds += 1;
        if self.notices.rewinds.take(self.shard.sys.now()) {
            tracing::warn!(
                group = %Printable::name(&entry.group.id), partition = %log.name,
                "a share group is ahead of its log, and goes back from offset {} to {}; the log has lost its end, or \
                 the group was reset beyond it",
                offsets.end, offsets.start
            );
        }
    }

    pub(super) fn note_possible_skip(&self, entry: &Entry<S>, log: &PartitionLog<S>, offsets: Range<Offset>) {
        if self.notices.possible_skips.take(self.shard.sys.now()) {
            tracing::warn!(
                group = %Printable::name(&entry.group.id), partition = %log.name,
                "the state of a share group covers offsets {} to {}, which are newer than its leader epoch; that is \
                 normal after a reset or a reassignment under Kafka, or before an upgrade; if the log has lost its end \
                 instead, the group skips them: stop its members and run `corelane groups reset-offsets`",
                offsets.start, offsets.end.plus(-1)
            );
        }
    }

    /// Also stops the deliveries from that offset on, until it is time for another read.
    pub(super) fn note_unreadable(&self, entry: &Entry<S>, active: &Active<S>, offset: Offset, message: &str) {
        active.machine.borrow_mut().hold_unreadable(offset, self.shard.sys.now());
        active.log.traffic.fetched(ErrorCode::KAFKA_STORAGE_ERROR);
        if self.notices.unreadable.take(self.shard.sys.now()) {
            tracing::error!(group = %Printable::name(&entry.group.id), partition = %active.log.name, %offset, "{message}");
        }
    }

    /// Warns once for each pair of values.
    pub(super) fn warn_of_short_retention(&self, entry: &Entry<S>) {
        let (catalog, delay_ms) = (self.shard.catalog(), entry.group.settings.get().delay_ms);
        let (Some(topic), Some(active)) = (catalog.topic_by_id(entry.partition.topic), entry.active()) else { return };
        let rules = topic.settings.log.retention;
        let Some(retention_ms) = rules.age_max_ms.filter(|_| rules.deletes).map(i64::unsigned_abs) else { return };
        let values = (delay_ms, retention_ms);
        if retention_ms < delay_ms.saturating_mul(2)
            && entry.warned_of_retention.get() != values
            && self.notices.retentions.take(self.shard.sys.now())
        {
            entry.warned_of_retention.set(values);
            tracing::warn!(
                group = %Printable::name(&entry.group.id), partition = %active.log.name, retention_ms, delay_ms,
                "retention may delete records before a share group gets them; raise retention.ms of the topic to at \
                 least twice corelane.share.delivery.delay.ms"
            );
        }
    }
}
