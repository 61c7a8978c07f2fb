//! The speed of a member of an ordered group. It limits the size and the wait of the member's fetches.

use crate::base::Monotonic;
use crate::limits::{SHARE_HOLDER_POLL_MS_MIN, SHARE_PACE_MS};

const NS_PER_MS: u64 = 1_000_000;

#[derive(Debug, Default)]
pub struct Pace {
    /// Thousandths of the records that it has finished in its last second of work.
    finished: u64,
    /// Records that it has got and not acknowledged.
    held: u64,
    /// The last acknowledgement, or the first delivery after it had nothing to do.
    working_since: Monotonic,
}

impl Pace {
    pub fn delivered(&mut self, records: u64, lock_ms: u64, now: Monotonic) {
        // Locks that have run out are never acknowledged.
        if self.held == 0 || self.working_since.plus_ms(lock_ms) < now {
            self.held = 0;
            self.working_since = now;
        }
        self.held = self.held.saturating_add(records);
    }

    pub fn acknowledged(&mut self, records: u64, now: Monotonic) {
        let records = records.min(self.held);
        if records > 0 {
            let worked_ms = now.since_ns(std::mem::replace(&mut self.working_since, now)).div_ceil(NS_PER_MS);
            let earlier = self.finished.saturating_mul(SHARE_PACE_MS.saturating_sub(worked_ms)) / SHARE_PACE_MS;
            self.finished = earlier + records.saturating_mul(1000 * SHARE_PACE_MS) / worked_ms.max(SHARE_PACE_MS);
            self.held -= records;
        }
    }

    /// The most records for its next fetch. A slow member would otherwise hold keys that others could serve.
    #[must_use]
    pub fn records_max(&self) -> i64 {
        i64::try_from((self.finished + 500) / 1000).unwrap_or(i64::MAX).max(1)
    }

    /// The end of a fetch while it holds records. franz-go fetches ahead, and cannot acknowledge until that fetch
    /// returns. The fetch would wait for the very record that the acknowledgement frees.
    #[must_use]
    pub fn poll_end(&self, now: Monotonic) -> Option<Monotonic> {
        let tenth_ms = now.since_ns(self.working_since) / NS_PER_MS / 10;
        (self.held > 0).then(|| now.plus_ms(tenth_ms.max(SHARE_HOLDER_POLL_MS_MIN)))
    }
}
