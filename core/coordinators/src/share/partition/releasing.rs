//! Ends locks without an acknowledgement, and decides on the pause after a failed delivery.

use std::ops::Range;

use corelane_core::base::Monotonic;
use corelane_core::limits::SHARE_BACKOFF_JITTER_PERCENT;
use siphasher::sip::SipHasher13;

use super::delivery::{Delivery, Kind, Outcome, SharedLock, State};
use super::{Holder, SharePartition};
use crate::share::dead_letter::Cause;
use crate::share::settings::DeliverySettings;

/// The way in which a session has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The member has closed it, and so works no more.
    Clean,
    /// Its connection was lost. `oldest` is the [time of its first lock](SharePartition::held_since) in any partition.
    Lost { oldest: Monotonic },
}

impl DeliverySettings {
    pub(super) fn given_up(&self, cause: Cause) -> Outcome {
        if self.has_dead_letters { Outcome::Archiving(cause) } else { Outcome::Archived }
    }

    fn may_spare(&self, delivery: &Delivery) -> bool {
        delivery.count == self.delivery_count_max.max(2) && !delivery.is_spared()
    }

    pub(super) fn released(&self, delivery_count: i16) -> Outcome {
        if delivery_count < self.delivery_count_max { Outcome::Available } else { self.given_up(Cause::DeliveryLimit) }
    }
}

/// The pauses of one event. They share one jitter, so that ranges stay whole.
pub(super) struct Backoff {
    settings: DeliverySettings,
    now: Monotonic,
    percent: u64,
    lock: SharedLock,
}

impl Backoff {
    /// The end of the pause after so many failed deliveries. Jitter only lengthens it, so it is never early.
    pub(super) fn end(&self, failures: i16) -> Monotonic {
        let factor = 2u64.saturating_pow(u32::try_from(failures - 1).unwrap_or(0));
        let pause_ms = self.settings.backoff_ms.saturating_mul(factor).saturating_mul(self.percent) / 100;
        self.now.plus_ms(pause_ms.min(self.settings.backoff_ms_max))
    }

    /// Sets the outcome of a failed delivery. It is in effect after [`Delivery::take_effect`].
    pub(super) fn fail(&mut self, delivery: &mut Delivery) {
        let outcome = self.settings.released(delivery.count);
        delivery.settle(outcome);
        if outcome == Outcome::Available && self.settings.backoff_ms > 0 {
            delivery.pause_afterwards(self.end(delivery.count), &mut self.lock);
        }
    }
}

impl SharePartition {
    pub(super) fn backoff(&self, now: Monotonic) -> Backoff {
        let random = || SipHasher13::new_with_keys(!self.seed, self.seed).hash(&now.0.to_le_bytes());
        let jitter = if self.settings.backoff_ms > 0 { random() % (SHARE_BACKOFF_JITTER_PERCENT + 1) } else { 0 };
        Backoff { settings: self.settings, now, percent: 100 + jitter, lock: None }
    }

    /// No lock, pause or other wait ends before this time. It is exact after [`expire`](Self::expire).
    #[must_use]
    pub fn next_expiry(&self) -> Option<Monotonic> {
        [self.window.deadline(), self.takeover_ends_at(), self.stop.map(|stop| stop.until)].into_iter().flatten().min()
    }

    /// Ends the waits that are over. Returns the number of offsets whose locks have run out.
    pub fn expire(&mut self, now: Monotonic) -> u64 {
        self.stop.take_if(|stop| stop.until <= now);
        self.takeover.take_if(|takeover| takeover.since.plus_ms(self.settings.takeover_ms) <= now);
        self.end_inherited_locks(now);
        let (locked, open) = (self.window.count(Kind::Locked), self.window.count(Kind::Open));
        let mut backoff = self.backoff(now);
        self.window.change_all(Kind::Timed, &mut |delivery| match delivery.state() {
            State::Acquired(lock) if lock.expires_at <= now => {
                backoff.fail(delivery);
                delivery.take_effect();
            }
            State::Pausing(pause) if pause.expires_at <= now => delivery.end_pause(),
            _ => {}
        });
        self.window.renew_deadline();
        self.losses.delivery_limit += (open - self.window.count(Kind::Open)).unsigned_abs();
        (locked - self.window.count(Kind::Locked)).unsigned_abs()
    }

    /// The locks that [`expire`](Self::expire) would end, each with the time for which it was held.
    pub fn overdue(&self, now: Monotonic) -> impl Iterator<Item = (&Holder, Range<Monotonic>)> {
        self.window.all(Kind::Locked).filter_map(move |(_, delivery)| match delivery.state() {
            State::Acquired(lock) if lock.expires_at <= now => Some((&lock.holder, lock.acquired_at..lock.expires_at)),
            _ => None,
        })
    }

    /// Takes back the count of each overdue last attempt that went to a worker which `hung` at that time. Returns
    /// whether another one is about to count.
    pub fn spare_overdue(&mut self, now: Monotonic, hung: &dyn Fn(&Holder, Monotonic) -> bool) -> bool {
        let settings = self.settings;
        let mut counts = false;
        self.window.change_all(Kind::Locked, &mut |delivery| {
            let State::Acquired(lock) = delivery.state() else { return };
            if lock.expires_at > now || !settings.may_spare(delivery) {
                return;
            }
            if hung(&lock.holder, lock.acquired_at) {
                delivery.spare();
                self.has_spared = true;
            } else {
                counts = true;
            }
        });
        counts
    }

    /// The time at which a session has acquired the first of the records that it holds.
    #[must_use]
    pub fn held_since(&self, holder: &Holder) -> Option<Monotonic> {
        let times = self.window.all(Kind::Locked).filter_map(|(_, delivery)| match delivery.state() {
            State::Acquired(lock) if lock.holder == *holder => Some(lock.acquired_at),
            _ => None,
        });
        times.min()
    }

    /// Releases the records of a member whose session has ended. Those of a later session stay: the member may have
    /// reconnected before this partition learns of the end.
    pub fn release(&mut self, ended: &Holder, ending: Ending, now: Monotonic) {
        let (settings, open) = (self.settings, self.window.count(Kind::Open));
        let (mut backoff, mut kept) = (self.backoff(now), None);
        self.window.change_all(Kind::Locked, &mut |delivery| {
            let State::Acquired(lock) = delivery.state() else { return };
            if lock.holder.session > ended.session || lock.holder.member != ended.member {
                return;
            }
            let Ending::Lost { oldest } = ending else { return delivery.unlock(settings.released(delivery.count)) };
            // A member that loses one connection after the other must not keep a lock for ever.
            let latest = if lock.holder == *ended { Monotonic(u64::MAX) } else { lock.expires_at };
            if lock.acquired_at > oldest && settings.may_spare(delivery) {
                // The client has fetched it ahead, and an earlier record is the likely cause of the crash.
                delivery.spare();
                self.has_spared = true;
            }
            if settings.is_ordered {
                // The worker may still run the job.
                delivery.set_expiry(now.plus_ms(settings.takeover_ms).min(latest), &mut kept);
            } else {
                backoff.fail(delivery);
                delivery.take_effect();
            }
        });
        self.losses.delivery_limit += (open - self.window.count(Kind::Open)).unsigned_abs();
    }
}
