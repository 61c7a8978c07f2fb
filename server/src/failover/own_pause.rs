//! Holds requests back for a moment after a pause of this process.
//!
//! The others have probably replaced this broker meanwhile. Until it has read that, it would acknowledge records with
//! acks=1 and then truncate them. The wait is bounded, so a broker without controllers goes on serving.
//!
//! A shard may run before the control thread after the pause. So the control thread keeps a deadline ahead of the
//! clock, and the shards compare it with theirs.

use std::cell::Cell;
use std::sync::atomic::Ordering;

use corelane_core::base::Monotonic;
use corelane_core::limits::{FAILOVER_HOLD_MS_MAX, FAILOVER_SETTLE_MS, LIVENESS_INTERVAL_MS};

use super::lease::Lease;
use crate::quorum::Quorum;
use crate::shard::{Shard, ShardSys};

/// The shared value while no pause is looked for.
const NO_DEADLINE: u64 = 0;

/// The deadline, if it has passed.
fn missed_deadline<S: ShardSys>(shard: &Shard<S>, now: Monotonic) -> Option<u64> {
    Some(shard.node().lease.pause_deadline_ns.load(Ordering::Relaxed)).filter(|ns| *ns != NO_DEADLINE && now.0 > *ns)
}

/// The control thread's side.
pub(super) struct PauseDetector {
    pause_ms: u64,
    noticed_at: Option<Monotonic>,
}

impl PauseDetector {
    pub(super) fn new(silence_ms: u64) -> Self {
        // The others count the silence from their last ping, which may precede the pause.
        Self { pause_ms: silence_ms - LIVENESS_INTERVAL_MS, noticed_at: None }
    }

    /// Moves the deadline on. After a pause it first waits until the shards know that this broker is fenced.
    pub(super) fn tick<S: ShardSys>(&mut self, shard: &Shard<S>, quorum: &Quorum<S>, lease: &Lease, is_on: bool) {
        let now = shard.sys.now();
        if let Some(deadline) = missed_deadline(shard, now) {
            if self.noticed_at.is_none() {
                let pause_ms = self.pause_ms + now.since_ns(Monotonic(deadline)) / 1_000_000;
                tracing::warn!(pause_ms, "this node did not run for a while; others may have taken its partitions");
                lease.note_pause(&shard.node().lease, Monotonic(deadline.saturating_sub(self.pause_ms * 1_000_000)));
            }
            let serves = quorum.published_image().broker(shard.settings.config.node_id).is_some_and(|it| !it.fenced);
            if serves && now < self.noticed_at.get_or_insert(now).plus_ms(FAILOVER_HOLD_MS_MAX) {
                return;
            }
        }
        self.noticed_at = None;
        let deadline = if is_on { now.plus_ms(self.pause_ms).0 } else { NO_DEADLINE };
        shard.node().lease.pause_deadline_ns.store(deadline, Ordering::Relaxed);
    }
}

/// A shard's side: the last missed deadline, and the end of the wait for it.
#[derive(Default)]
pub(crate) struct PauseGate(Cell<(u64, Monotonic)>);

impl PauseGate {
    pub(crate) fn is_closed<S: ShardSys>(&self, shard: &Shard<S>, now: Monotonic) -> bool {
        let Some(missed) = missed_deadline(shard, now) else { return false };
        if self.0.get().0 != missed {
            self.0.set((missed, now.plus_ms(FAILOVER_HOLD_MS_MAX)));
        }
        now < self.0.get().1
    }

    pub(crate) async fn opened<S: ShardSys>(&self, shard: &Shard<S>) {
        while self.is_closed(shard, shard.sys.now()) {
            shard.sys.sleep_until(shard.sys.now().plus_ms(FAILOVER_SETTLE_MS)).await;
        }
    }
}
