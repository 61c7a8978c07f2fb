//! Tells why the records of a share partition wait.

use corelane_core::base::Offset;
use corelane_core::share_waits::{Blocker, WaitCause, Waits};

use super::delivery::{Kind, State};
use super::{SharePartition, Takeover};

impl SharePartition {
    /// Whether records before `log_end` find no room in the window.
    #[must_use]
    pub fn is_full(&self, log_end: Offset) -> bool {
        (self.room() == 0 || self.lacks_room_for_keys()) && self.window.end() < log_end
    }

    /// The first offset that the window has not admitted.
    #[must_use]
    pub fn window_end(&self) -> Offset {
        self.window.end()
    }

    /// A quick test. If it fails, the partition has no blocker and no delay.
    #[must_use]
    pub fn may_wait(&self, log_end: Offset) -> bool {
        self.is_full(log_end)
            || self.locks_left() == 0
            || self.window.count(Kind::Waiting) > self.window.count(Kind::Available)
            || self.awaits_former_workers()
            || self.stop.is_some()
            || self.settings.delay_ms > 0
    }

    /// It passes over all open records. `log_end` is the first offset that the group may not see.
    #[must_use]
    pub fn waits(&self, log_end: Offset) -> Waits {
        let count = |kind| self.window.count(kind).unsigned_abs();
        let undelivered = self.window.all(Kind::Waiting).find(|(_, delivery)| delivery.count == 0);
        Waits {
            open: count(Kind::Open),
            locked: count(Kind::Locked),
            pausing: count(Kind::Pausing),
            behind_key: count(Kind::Waiting) - count(Kind::Pausing) - count(Kind::Available),
            is_full: self.is_full(log_end),
            first_undelivered: undelivered.map_or(self.window.end(), |(offsets, _)| offsets.start),
            blocker: if self.may_wait(log_end) { self.blocker(log_end) } else { None },
        }
    }

    fn blocker(&self, log_end: Offset) -> Option<Blocker> {
        let between = |from: Offset, end: Offset| (end - from).max(0).unsigned_abs();
        let stop =
            |cause, offset, behind, until| Blocker { cause, offset, holder: None, delivery_count: 0, behind, until };
        let is_full = self.room() == 0 || self.lacks_room_for_keys();
        let held = |takeover: Takeover| {
            let first = self.window.all(Kind::Waiting).next().map_or(self.window.end(), |(offsets, _)| offsets.start);
            (first < takeover.end || self.holds_all_keys()).then_some((takeover, first))
        };
        if let Some((takeover, start)) = self.takeover().and_then(held) {
            let end = if is_full || self.holds_all_keys() { log_end } else { takeover.end };
            let finished: u64 =
                self.window.within(Kind::Final, start..end).map(|(it, _)| between(it.start, it.end)).sum();
            let behind = between(start.plus(1), end).saturating_sub(finished);
            return Some(stop(WaitCause::Takeover, start, behind, self.takeover_ends_at()));
        }
        let stopped =
            self.stop.map(|it| stop(it.cause, it.offset, between(it.offset.plus(1), log_end), Some(it.until)));
        if stopped.as_ref().is_some_and(|it| it.cause == WaitCause::Unreadable) {
            return stopped;
        }
        let is_stopped = is_full || self.locks_left() == 0;
        let outside = if is_stopped { between(self.window.end(), log_end) } else { 0 };
        let kind = if outside > 0 { Kind::Open } else { Kind::Pausing };
        let first_of = |kind| self.window.all(kind).next().map(|(offsets, _)| (offsets.start, 0));
        let first = self.longest_chain().or_else(|| first_of(kind)).or_else(|| first_of(Kind::DeadLetter));
        let inherited = || self.window.all(Kind::Locked).find(|(_, it)| it.inherited_since().is_some());
        let first = first.or_else(|| inherited().map(|(offsets, _)| (offsets.start, 0)));
        first.map(|(offset, behind)| self.blocker_at(offset, behind + outside)).or(stopped)
    }

    /// The first record of the key with the most records, and the number of the others.
    fn longest_chain(&self) -> Option<(Offset, u64)> {
        let (mut longest, mut current) = (None::<(Offset, u64)>, None::<(u64, Offset, u64)>);
        for &(key, offset) in &self.order.as_ref()?.chains {
            let (head, behind) = current.filter(|it| it.0 == key).map_or((offset, 0), |it| (it.1, it.2 + 1));
            current = Some((key, head, behind));
            if behind > 0 && longest.is_none_or(|(first, most)| behind > most || (behind == most && head < first)) {
                longest = Some((head, behind));
            }
        }
        longest
    }

    fn blocker_at(&self, offset: Offset, behind: u64) -> Blocker {
        let delivery = self.window.at(offset).filter(|delivery| delivery.is(Kind::Open));
        let (cause, lock) = delivery.map_or((WaitCause::StateWrite, None), |delivery| match delivery.state() {
            State::Acquired(_) if delivery.inherited_since().is_some() => (WaitCause::Takeover, None),
            State::Acquired(lock) => (WaitCause::Lock, Some(lock)),
            State::Pausing(lock) => (WaitCause::Backoff, Some(lock)),
            State::Settling(lock, _) => (WaitCause::StateWrite, Some(lock)),
            State::Unlocked(_) if delivery.is(Kind::Available) => (WaitCause::Worker, None),
            State::Unlocked(_) if delivery.is(Kind::DeadLetter) => (WaitCause::DeadLetter, None),
            State::Unlocked(_) => (WaitCause::StateWrite, None),
        });
        let holder = lock.map(|lock| lock.holder.member.clone()).filter(|member| !member.is_empty());
        let (delivery_count, until) = delivery.map_or((0, None), |delivery| (delivery.count, delivery.deadline()));
        Blocker { cause, offset, holder, delivery_count, behind, until }
    }
}
