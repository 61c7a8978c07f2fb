//! The order that the offsets and file positions of a partition always have.

use super::{Mark, Partition};

/// Offsets or positions of a log that contradict each other.
#[derive(Debug, thiserror::Error)]
#[error("the offsets or positions of the log are out of order: {0}")]
pub struct Disorder(String);

impl Mark {
    fn is_at_or_before(self, other: Self) -> bool {
        self.offset <= other.offset && (self.segment != other.segment || self.bytes <= other.bytes)
    }
}

impl Partition {
    /// Checks that no start lies beyond the written records, that only those are on the device, and that the last of
    /// them is in the active segment.
    ///
    /// # Errors
    /// That is not so. After a change in memory this is a bug, and after a recovery it is damage.
    #[inline]
    pub fn check_order(&self) -> Result<(), Disorder> {
        let is_ordered = self.local_start() <= self.written.offset
            && self.durable.is_at_or_before(self.written)
            && self.journaled.is_at_or_before(self.written)
            && self.written.is_at_or_before(self.admitted())
            && self.written.segment == self.active().base
            && self.written.segment <= self.written.offset;
        if is_ordered { Ok(()) } else { Err(self.disorder()) }
    }

    fn admitted(&self) -> Mark {
        Mark { offset: self.log_end, segment: self.active().base, bytes: self.active().bytes }
    }

    #[cold]
    fn disorder(&self) -> Disorder {
        let Self { log_start, local_start, durable, journaled, written, .. } = self;
        Disorder(format!(
            "start {log_start}, local start {local_start}, durable {durable:?}, journaled {journaled:?}, \
             written {written:?}, admitted {:?}",
            self.admitted()
        ))
    }
}
