//! The bounds of requests to single brokers, and of the pages on health and transactions.

use std::time::Duration;

/// Time that a broker has for a request that it answers from memory.
pub(crate) const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);
/// Time that a broker has to find a timestamp in its logs.
pub(crate) const LOOKUP_TIME_MAX: Duration = Duration::from_secs(20);
