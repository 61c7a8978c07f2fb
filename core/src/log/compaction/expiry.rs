//! Decides when tombstones and transaction markers may go, so that every replica gives a reader the same result.
//!
//! Time alone is not enough: a replica that is away keeps the records that they decide. Nor is it enough that every
//! replica has them: a new replica could copy an old value from one leader, and miss its tombstone under the next. So
//! they stay until every replica has compacted as far as this one had when their time ran out. No log has the old
//! records then.

use crate::base::{Offset, Timestamp};
use crate::protocol::ErrorCode;
use crate::protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;

/// In a replica's ListOffsets: the offset up to which the log is compacted. Kafka does not have this query, so an
/// answer repeats the value as its timestamp.
pub const CLEANED_TIMESTAMP: Timestamp = Timestamp(-1_000);

/// Stands for a replica that holds no tombstone back.
pub const ALL_CLEANED: Offset = Offset(i64::MAX);

/// How far an in-sync replica has compacted, by its answer to [`CLEANED_TIMESTAMP`]. A broker that does not know the
/// query counts as done, or no tombstone would ever go beside it.
///
/// # Errors
/// The replica cannot tell now.
pub fn cleaned_by_answer(answer: &ListOffsetsPartitionResponse) -> Result<Offset, ErrorCode> {
    match answer.error_code {
        _ if answer.timestamp != CLEANED_TIMESTAMP => Ok(ALL_CLEANED),
        ErrorCode::NONE => Ok(answer.offset),
        error => Err(error),
    }
}

/// The tombstones and spent markers that a pass may remove: those below an offset whose time had run out at an instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    pub below: Offset,
    pub at: Timestamp,
}

impl Expiry {
    const NOTHING: Self = Self { below: Offset(0), at: Timestamp::NONE };

    #[must_use]
    pub const fn by_time(now: Timestamp) -> Self {
        Self { below: ALL_CLEANED, at: now }
    }

    pub(super) fn covers(self, last_offset: Offset, horizon: Timestamp) -> bool {
        last_offset < self.below && horizon <= self.at
    }
}

/// An expiry that waits for the other replicas. Without it, a log that always compacts first would never remove any.
#[derive(Debug, Default)]
pub struct PendingExpiry(Option<Expiry>);

impl PendingExpiry {
    /// The expiry of a pass that begins `now`. This log is compacted up to `own`, and all others up to `others`.
    pub fn begin_pass(&mut self, own: Offset, others: Offset, now: Timestamp) -> Expiry {
        let current = if others == ALL_CLEANED { Expiry::by_time(now) } else { Expiry { below: own, at: now } };
        if current.below <= others {
            self.0 = None;
            return current;
        }
        let reached = self.0.take_if(|pending| pending.below <= others);
        self.0.get_or_insert(current);
        reached.unwrap_or(Expiry::NOTHING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_is_always_ahead_follows_the_slowest_replica() {
        let mut pending = PendingExpiry::default();
        let expiry = |below, at| Expiry { below: Offset(below), at: Timestamp(at) };
        for (now, own, others, expected) in [
            (1, 10, 0, Expiry::NOTHING),
            (2, 20, 9, Expiry::NOTHING),
            (3, 30, 10, expiry(10, 1)),
            (4, 40, 35, expiry(30, 3)),
            (5, 50, 0, Expiry::NOTHING),
            (6, 60, 70, expiry(60, 6)),
            (7, 70, ALL_CLEANED.0, Expiry::by_time(Timestamp(7))),
        ] {
            assert_eq!(pending.begin_pass(Offset(own), Offset(others), Timestamp(now)), expected, "pass {now}");
        }
    }

    #[test]
    fn only_a_broker_that_knows_the_query_holds_tombstones_back() {
        for (timestamp, error_code, expected) in [
            (CLEANED_TIMESTAMP, ErrorCode::NONE, Ok(Offset(7))),
            (CLEANED_TIMESTAMP, ErrorCode::KAFKA_STORAGE_ERROR, Err(ErrorCode::KAFKA_STORAGE_ERROR)),
            (Timestamp::NONE, ErrorCode::UNSUPPORTED_VERSION, Ok(ALL_CLEANED)),
            (Timestamp(5), ErrorCode::NONE, Ok(ALL_CLEANED)),
        ] {
            let answer =
                ListOffsetsPartitionResponse { timestamp, error_code, offset: Offset(7), ..Default::default() };
            assert_eq!(cleaned_by_answer(&answer), expected);
        }
    }
}
