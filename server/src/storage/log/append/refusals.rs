//! The reasons for which a log refuses a batch before its state machine sees it.

use corelane_core::config::FLOOR_SETTING;
use corelane_core::log::producers::ProducerVerdict;
use corelane_core::metadata::is_internal_topic;
use corelane_core::partition::{Leadership, Partition};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::AppendError;
use corelane_core::remote::METADATA_TOPIC;

use super::queue::QueuedBatch;
use super::{BEHIND_REFUSAL, Incoming};
use crate::storage::log::locks::Appender;
use crate::storage::state::State;
use crate::sys::Sys;

impl<S: Sys> Appender<S> {
    /// Checks a batch at the front of the queue, and counts it against the free space of the disk.
    #[inline]
    pub(super) fn refusal(&self, queued: &QueuedBatch) -> Option<AppendError> {
        if self.state.get() != State::Serving {
            return Some(self.unavailable());
        }
        let machine = self.machine.borrow();
        // Leadership may have changed since the batch was queued.
        let is_led = matches!(machine.leadership(), Leadership::Ours(_));
        if is_led == matches!(queued.batch, Incoming::Replicated { .. }) {
            return Some(self.led_elsewhere());
        }
        if queued.follows && queued.header().is_some_and(|it| machine.producers().may_lack_predecessor(&it)) {
            return Some(AppendError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, BEHIND_REFUSAL));
        }
        if let Some(error) = self.producer_refusal(&machine, &queued.batch) {
            return Some(error);
        }
        let fits = self.local.files.disk().credit.spend(queued.batch.bytes() as u64);
        if fits { None } else { self.floor_refusal(&machine, &queued.batch) }
    }

    /// The error for a batch while the disk is below its minimum free space; `None` if it is handled as usual.
    #[cold]
    fn floor_refusal(&self, machine: &Partition, batch: &Incoming) -> Option<AppendError> {
        let Incoming::Valid(batch) = batch else { return None };
        // Tiered logs free space only after they have written to their metadata topic.
        let is_exempt = is_internal_topic(&self.topic) || self.topic == METADATA_TOPIC;
        if is_exempt || machine.producers().check(batch.header()) != ProducerVerdict::Append {
            return None;
        }
        let message = format!(
            "the disk of {} on broker {} is nearly full, and takes records again once {} bytes are free; delete \
             topics or records, lower their retention, enlarge the disk, or lower {FLOOR_SETTING}; for a tiered \
             topic, check the store instead",
            self.name,
            self.node,
            self.local.files.disk().floor().resume_bytes()
        );
        Some(AppendError::new(ErrorCode::KAFKA_STORAGE_ERROR, message))
    }
}
