//! The node's [`RetentionClock`], which one task sets and all logs read.

use std::sync::{Mutex, PoisonError};

use corelane_core::base::Timestamp;
use corelane_core::log::retention_clock::{ClockReading, RetentionClock};

use crate::sys::Sys;

#[derive(Debug, Default)]
pub(crate) struct SharedClock(Mutex<RetentionClock>);

impl SharedClock {
    /// In a cluster, the clock is unconfirmed until it has been compared with those of other nodes.
    pub(crate) fn new(is_cluster: bool) -> Self {
        Self(Mutex::new(if is_cluster { RetentionClock::Unconfirmed } else { RetentionClock::Own }))
    }

    pub(crate) fn get(&self) -> RetentionClock {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set(&self, clock: RetentionClock) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = clock;
    }

    /// The time against which the age of records is measured.
    pub(crate) fn time(&self, sys: &impl Sys) -> Timestamp {
        self.get().time(ClockReading { wall: sys.wall(), at: sys.now() })
    }
}
