//! The limit on the producers that all partitions of a broker remember.
//!
//! No limit forgets a producer that may still retry. So a broker makes room early, by forgetting silent ones, and a
//! full one refuses those that a partition does not know. It counts the producers of its followers too, but only their
//! leaders can refuse them.
//!
//! | a batch at the limit | in memory | in the page cache and on the device | told |
//! | --- | --- | --- | --- |
//! | of an unknown producer | no offset or sequence | nothing | its producer: NOT_ENOUGH_REPLICAS |
//! | in flight behind that | the same | nothing | its producer: a retriable error, also if room is back |
//! | of a known producer or a leader, for an internal topic, or a marker | as usual | as usual | as usual |

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use corelane_core::config::capacity::BROKER_PRODUCERS;
use corelane_core::limits::PRODUCER_RESERVE_DIVISOR;
use corelane_core::metadata::is_internal_topic;
use corelane_core::partition::Partition;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::AppendError;
use corelane_core::remote::METADATA_TOPIC;

use crate::storage::log::PartitionLog;
use crate::storage::log::append::Incoming;
use crate::storage::state::State;
use crate::sys::Sys;

/// The producers of all logs of a broker.
#[derive(Debug, Default)]
pub(crate) struct ProducerTotal {
    /// The limit that applies if none is configured.
    default_max: usize,
    producers: AtomicUsize,
    logs: AtomicUsize,
    /// Limits the warning to one in a round.
    has_warned: AtomicBool,
}

impl ProducerTotal {
    pub(crate) fn new(default_max: usize) -> Self {
        Self { default_max, ..Self::default() }
    }

    pub(crate) fn producers(&self) -> usize {
        self.producers.load(Ordering::Relaxed)
    }

    pub(crate) fn limit(&self, setting: Option<usize>) -> usize {
        setting.unwrap_or(self.default_max)
    }

    pub(crate) fn allow_warning(&self) {
        self.has_warned.store(false, Ordering::Relaxed);
    }

    /// The producers that each log may have on a full broker, so that a flood of them stops only its own partitions.
    fn reserve(&self, limit: usize) -> usize {
        (limit / PRODUCER_RESERVE_DIVISOR).div_ceil(self.logs.load(Ordering::Relaxed).max(1))
    }
}

/// The share of one log in the [`ProducerTotal`].
pub(in crate::storage) struct CountedProducers {
    total: Arc<ProducerTotal>,
    producers: Cell<usize>,
}

impl CountedProducers {
    pub(in crate::storage) fn new(total: Arc<ProducerTotal>, machine: &Partition) -> Self {
        total.logs.fetch_add(1, Ordering::Relaxed);
        let counted = Self { total, producers: Cell::new(0) };
        counted.update(machine);
        counted
    }

    /// Updates the total. Call it after each change of the producers. It writes to the shared counter only if their
    /// number has changed.
    pub(in crate::storage) fn update(&self, machine: &Partition) {
        let now = machine.producers().len();
        let before = self.producers.replace(now);
        if now != before {
            self.total.producers.fetch_add(now.wrapping_sub(before), Ordering::Relaxed);
        }
    }
}

impl Drop for CountedProducers {
    fn drop(&mut self) {
        self.total.producers.fetch_sub(self.producers.get(), Ordering::Relaxed);
        self.total.logs.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<S: Sys> PartitionLog<S> {
    /// The answer to the batch of a producer that finds no room; `None` if the batch is handled as usual.
    pub(in crate::storage::log) fn producer_refusal(
        &self,
        machine: &Partition,
        batch: &Incoming,
    ) -> Option<AppendError> {
        let Incoming::Valid(batch) = batch else { return None };
        let total = &self.counted_producers.total;
        let limit = total.limit(machine.settings().broker_producers_max);
        let is_refused = batch.header().has_producer()
            && total.producers() >= limit
            && machine.producers().len() >= total.reserve(limit)
            && !machine.producers().contains(batch.header().producer_id())
            && !is_internal_topic(&self.topic)
            && self.topic != METADATA_TOPIC;
        is_refused.then(|| self.too_many_producers(limit))
    }

    #[cold]
    fn too_many_producers(&self, limit: usize) -> AppendError {
        let remedy = format!("reuse producers, or raise {BROKER_PRODUCERS}");
        if !self.counted_producers.total.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(partition = %self.name, limit, "new producers are refused, because the broker remembers too many; {remedy}");
        }
        let message =
            format!("broker {} remembers {limit} producers, and has no room for another; {remedy}", self.node);
        // Kafka knows no such limit. All clients retry this error with the same sequence.
        AppendError::new(ErrorCode::NOT_ENOUGH_REPLICAS, message)
    }

    /// Runs a round, which forgets producers that have been silent for long.
    pub(crate) async fn expire_producers(&self) {
        let mut round = self.machine.change(|machine| {
            let total = &self.counted_producers.total;
            let limit = total.limit(machine.settings().broker_producers_max);
            // Silent producers leave half of the room free, for the new ones that come before the next round.
            let kept = if total.producers() > limit / 2 { total.reserve(limit) } else { usize::MAX };
            machine.begin_producer_round(kept, self.sys.recent_wall())
        });
        while let Some(rest) = round
            && self.state.get() == State::Serving
        {
            round = self.machine.change(|machine| machine.continue_producer_round(rest));
            self.counted_producers.update(&self.machine.borrow());
            self.sys.pace().await;
        }
    }
}
